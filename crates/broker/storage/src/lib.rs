//! A log directory in Apache Kafka's format, and a journal that makes the appends of all its partitions durable with
//! one write.
//!
//! A [`LogDir`] has a [`Log`] for each partition, one [`Journal`], and the threads that write to the disk. A log keeps
//! its newest batches in memory, in its *tail*. Older batches are in [segments](segment), next to the small [`files`]
//! that Kafka also has. The crate knows neither requests nor tokio.
//! An append never blocks on the disk, and a function that can block says so.
//!
//! # Layers
//! A folder uses only lower numbers, and adds no methods to their types. It names their items by folder, never through
//! the re-exports of this file. `server/tests/all/layers.rs` checks these rules.
//!
//! | layer | folder | contents |
//! |---|---|---|
//! | 1 | [`files`] | names and formats of the small files, and the ids of partitions |
//! | 2 | `pacing` | how fast background work may use the disk |
//! | 3 | [`producers`] | sequence numbers and open transactions (pure) |
//! | 4 | [`segment`] | one segment with its indexes: reads, writes and recovery |
//! | 5 | `error` | the error that all higher layers return |
//! | 6 | `journal` | the write-ahead log of all partitions |
//! | 7 | `context` | what logs share: memory, work queues, checkpoint files, health |
//! | 8 | `log` | one partition: appends, reads, flushes and truncations |
//! | 9 | `export` | reads verified records for the tier |
//! | 10 | `index_rebuild` | restores transaction indexes from the batches |
//! | 11 | `log_dir` | all logs of a disk: start, shutdown, threads and deletions |
//! | 12 | `rewrite` | writes a new segment, and commits it in place of others |
//! | 13 | `erasure` | rewrites segments without their erased records |
//! | 14 | `repair` | finds damage, and fills it with the batches of other replicas |
//! | 15 | `cleaner` | compaction |
//!
//! # The life of a batch
//!
//! ```text
//! received frame ── slice ──> tail (memory)
//!   │
//!   ├─ small appends ──> journal (ring buffer on disk, direct write) ──> durable: the broker sends the response
//!   │                      │
//!   │                      └─ after about 1 MiB, after some time, or when the journal needs space
//!   │                         ──> segment file (page cache) ──> flush ──> recovery point advances ──> journal space is free
//!   │
//!   └─ large appends ──> segment file ──> flush ──> durable: the broker sends the response
//! ```
//!
//! 1. [`Log::append`] checks the CRC, the header, the size and the [producer's](producers) sequence number. It writes
//!    the offset and the leader epoch into the batch, adds it to the tail, and chooses its route
//!    (`log::append::route`). It returns a [`PendingAppend`] to wait for.
//! 2. Small appends: the journal thread writes the queued batches of all partitions with one direct write. Large
//!    appends: a segment writer writes the batches to their segment and flushes it. With `yeoul.acks.flush=false`, it
//!    writes them only to the page cache.
//! 3. The same thread raises the log's [acknowledged end](Log::acknowledged_end), and completes the pending appends
//!    below it. The [high watermark](Log::high_watermark) follows, as far as the in-sync replicas have the records.
//!    [Watchers](Log::watch) learn of both.
//! 4. The destage thread copies batches from the tail to their segment if only the journal has them.
//!    Only a start reads the journal.
//! 5. A [checkpoint](LogDir::checkpoint) flushes the segments, stores the [recovery points](Log::recovery_point), and
//!    frees the journal. After a crash, [`LogDir::open`] verifies the batches above the recovery points, and replays
//!    the journal.
//! 6. A flushed batch leaves the tail when the directory has received `yeoul.tail.bytes.max` newer bytes
//!    (`context::budget`). A checkpoint always evicts the batches of followers without consumers, and those of quiet
//!    logs if there are hundreds. The pages of the segment stay in the page cache until the kernel needs the memory.
//!
//! `log::state::offsets` defines the offset that each step advances, and their order.
//!
//! # Reading
//! [`Log::read`] returns whole batches and copies none. New batches come from the tail. For [cold](Log::is_cold)
//! offsets, it returns a range of a segment file. The broker reads that range through the page cache ([`Pages`]), and
//! verifies it ([`ReadCheck`]). Only missing pages need disk reads.
//! While the journal writes, these reads are smaller and take turns with it.
//!
//! # Removing records
//! 1. [`Log::delete_records`] or [`LogDir::apply_retention`] determines the new log start offset
//!    (`log::retention::rules`, pure).
//! 2. The journal stores the offset. It takes effect when it is durable.
//! 3. Retention renames the segments below it to `.deleted`.
//!    Their files stay for `file.delete.delay.ms`, so that readers can finish.
//!
//! A [truncation](Log::truncate) and the [deletion of a log](LogDir::delete_log) also go to the journal first, so a
//! start can complete them. Soon after a deletion, the directory [wipes the journal](LogDir::wipe_journal).
//!
//! `log::truncate` has the steps of a truncation. `rewrite` has those that compaction, erasure and repair share.
//!
//! The [`Cleaner`] compacts only inactive segments below the recovery point. It writes new segments next to the old
//! ones, replaces the old ones by renaming, and removes their batches from the tail.
//! A reader of an old segment keeps its open file.
//!
//! [Erased records](LogDir::set_erased) are hidden from reads at once.
//! [`erase_in_logs`] then replaces their segments in the same way.
//!
//! # Damage
//! A [`Scan`] finds the [corrupt ranges](Log::corrupt_ranges) of a segment, and reads then refuse them. A [`Repair`]
//! collects the [responses](RepairResponse::read) of other replicas, and replaces the segment as the cleaner does.
//!
//! # Threads
//!
//! | name | number in a directory | task |
//! |---|---|---|
//! | `yeoul-journal` | 1 | writes the queued entries to the journal, wakes their waiters, and wipes released frames |
//! | `yeoul-segment` | 4 | the segment writers: write large appends to their segments, and flush them |
//! | `yeoul-memory` | 2 | the segment writers for `yeoul.acks.flush=false`, which must not wait for the flushes of other logs |
//! | `yeoul-destage` | 1 | copies batches to the segments, runs the checkpoints, grows the journal, and resets logs that lost appends |
//! | `yeoul-remove` | 1 | removes deleted files when their delay has passed |
//! | `yeoul-rebuild` | 1 | rebuilds transaction indexes that have no valid checksum |
//! | `yeoul-parallel` | up to 63 for each step | flush or truncate many logs at once |
//! | `yeoul-cleaner-N` | shared by all directories | compacts one log at a time |
//!
//! Appends, reads, truncations and retention run on the caller's thread, and so does a
//! [write in place](LogDir::write_in_place). Callbacks run on the threads that write, so they must not block.
//!
//! # Locks
//! Each log has its own locks, and [`Log`](Log#locks) states their order. Two of them divide the work. `writer` orders
//! the appends, and only a truncation holds it during disk I/O. `destage` protects the log's files, and only
//! [`LogSegments`] takes it. So an append does not wait for a flush, and a read from the tail waits for neither. The
//! offsets are atomics, which any thread reads without a lock.
//!
//! The term *file lock* means `destage`, not the directory's [`LOCK_FILE`].
//!
//! A thread can acquire the locks of the journal and of the work queues while it holds those of a log. It must not wait
//! for the journal then: the journal can be waiting for a checkpoint, which needs the locks of the log.
//!
//! # Failures
//! On a full disk, the directory [rejects appends](LogDir::refusal) until there is space. It still serves reads, and a
//! reserve lets it delete records and write metadata. Any other failed write takes the directory
//! [offline](LogDir::failure) until the broker restarts. In both cases, records that were durable stay so.
//! [`StorageError`] defines the terms that the functions use for their errors.

#![warn(clippy::missing_errors_doc)]

pub mod files;
pub mod producers;
pub mod segment;

mod cleaner;
mod context;
mod erasure;
mod error;
mod export;
mod index_rebuild;
mod journal;
mod log;
mod log_dir;
mod pacing;
mod repair;
mod rewrite;

pub use cleaner::{Cleaner, CleanerSettings, CleaningReport, LiveKeys, Tables, UnreadableBatches};
pub use context::{AppendPosition, AppendWaiters, ErasedTopic, ReadCheck, overhead_bytes};
pub use erasure::{ErasureError, erase_in_logs};
pub use error::{LostOffsets, LostRecords, StorageError};
pub use export::{Export, ExportError, ExportSummary, RunBuffers};
pub use files::TopicIdPartition;
pub use files::producer_snapshot::ProducerEntry;
pub use files::transaction_index::AbortedTransaction;
pub use journal::{Journal, Lsn};
pub use log::{
    AppendError, AppendInfo, AppendResult, CleanerPause, CompactionRules, DECOMPRESSED_BYTES_MAX, DeletionError,
    DeletionRefusal, LeadershipError, Log, LogConfig, LogCounts, LogSegments, LogSlice, NextMessage, OffsetSpec,
    PendingAppend, ReadError, ReadLimit, ReadRequest, RetentionRules, SegmentPart, SliceData, TailBytes,
    TimestampOffset, Watch, timestamp_at,
};
pub use log_dir::{
    FullTruncation, History, KeySnapshot, LOCK_FILE, LogDir, LogDirOptions, LogDirUsage, RecoveryReport, lock, recover,
};
pub use pacing::Throttle;
pub use producers::Origin;
pub use repair::{AcceptedLoss, Repair, RepairOutcome, RepairResponse, Scan};
pub use segment::{BatchChecker, Pages};
