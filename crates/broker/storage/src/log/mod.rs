//! The log of a partition. Appended records are first kept in memory and in the journal, and written to segments later.
//!
//! A [`Log`] coordinates three parts:
//!
//! - [`LogState`] has what is in memory: the tail, the [offsets](state::LogOffsets), the leader epochs and the
//!   settings.
//! - [`LogSegments`] has the files and their lock.
//! - [`Writer`] has what only appends need: the role and the producers.
//!
//! | question | folder |
//! | --- | --- |
//! | How does a batch get its offsets, and its way to the disk? | `append` |
//! | Which batches does a read return? | `read` |
//! | Who may change the log, and how does it move to another disk? | `replica` |
//! | How does a follower remove its newest records? | `truncate` |
//! | When do the oldest records go? | `retention` |
//! | How does the log remember its producers? | `producer_state` |
//! | How does the broker load and recover the log? | `load` |
//! | How far have the records come? | `state` |
//! | How do the files change? | `segments` |
//!
//! Compaction, erasure, repair, export and the rebuild of indexes are outside this module, and use only its methods.

mod append;
mod counts;
mod error;
mod evict;
mod flush;
mod load;
mod member;
mod producer_state;
mod read;
mod replica;
mod request;
mod retention;
mod segments;
mod state;
mod truncate;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::threads::Mutex;
use protocol::compression::Compression;

pub use append::PendingAppend;
pub use counts::{LogCounts, TailBytes};
pub use error::{AppendError, DeletionError, ReadError};
pub(crate) use load::{Conflict, LogFiles, LogRecovery, Replay};
pub(crate) use producer_state::is_snapshot_current;
pub(crate) use read::{Load, RUN_BYTES, run_from};
pub use read::{NextMessage, Watch, timestamp_at};
pub use replica::{CleanerPause, LeadershipError};
pub use request::{AppendInfo, AppendResult, LogSlice, OffsetSpec, ReadLimit, ReadRequest, SliceData, TimestampOffset};
pub(crate) use retention::RetentionPlan;
pub use retention::{DeletionRefusal, RetentionRules, SegmentPart};
pub use segments::LogSegments;
pub(crate) use segments::{
    BOUNDARY_OFFSETS, Inactive, LogVersion, PinnedSegment, RepairPlace, ReplaceError, Replacement, finish_deletion,
    finish_replacement,
};
pub use state::{CompactionRules, DECOMPRESSED_BYTES_MAX, LogConfig};
pub(crate) use truncate::Truncation;

use crate::error::StorageError;
use crate::files::TopicIdPartition;
use crate::journal::{Entry, EntryKind, Lsn, Owner};
use crate::producers::Producers;
use append::{ActiveFacts, Routing};
use counts::Counts;
use producer_state::{PendingSnapshot, SnapshotSchedule};
use read::Watchers;
use replica::{Leadership, MoveState};
use state::LogState;

/// When this many bytes are durable, a log's batches are written to its segment, unless that happens earlier for
/// another reason.
const DESTAGE_BYTES: usize = 1024 * 1024;

/// The log of a partition.
///
/// # Locks
/// A thread that holds a lock may acquire only locks further down in this table.
/// Only the first three and the last are ever held for long.
///
/// | lock | protects | held |
/// | --- | --- | --- |
/// | `frozen`, in `moving` | whether a move has paused the appends | during an append; never during disk I/O |
/// | `writer` | the order of appends, the role and the producer state | while a batch gets its offsets; during disk I/O only in a truncation |
/// | `destage`, the file lock in `segments` | the files, and the end of the segments | while a thread writes, flushes, replaces or removes segments |
/// | `epochs`, in `state` | the start of each leader epoch | during a lookup or a change |
/// | `tail`, in `state` | the newest batches, and the log end offset | while pointers to batches are added or cloned |
/// | `list`, in `segments` | the list of segments | during a search or a change of the list |
/// | `truncations`, in `offsets` | which appends were lost | while ends fall, or the outcome of an append is determined |
/// | `aborted`, `arrivals`, `watchers`, `copy` in `moving` | one list or pointer each | alone: their holder acquires no other lock |
/// | `unlocked_flush` in `destage` | the error of a flush that has released `destage` | for that flush. Its holder acquires no other lock |
///
/// A read acquires neither `frozen` nor `writer`. It waits for `destage` only if it needs segments that can change
/// under it: after a failed search, at a gap, or without a transaction index.
pub struct Log {
    state: Arc<LogState>,
    segments: LogSegments,
    writer: Mutex<Writer>,
    moving: MoveState,
    /// Whether a cleaner has run before the start, which does not know the topic's settings yet.
    was_compacted: bool,
    watchers: Watchers,
    counts: Counts,
}

/// State that only appends use.
struct Writer {
    leadership: Leadership,
    producers: Producers,
    active: ActiveFacts,
    /// The next batch starts a new segment in any case.
    rolls_next: bool,
    /// A batch has failed after its append, and no search for late retries has begun since then.
    expects_retries: bool,
    routing: Routing,
    /// The last journal entry that advances the log start offset.
    last_start: Option<Lsn>,
    /// Producer snapshots at offsets that are not in segments yet.
    snapshots: Vec<PendingSnapshot>,
    snapshot_schedule: SnapshotSchedule,
}

impl Log {
    /// Returns the identifier of the partition.
    pub fn id(&self) -> &TopicIdPartition {
        &self.state.id
    }

    /// Returns the directory of the partition.
    pub fn dir(&self) -> &Path {
        &self.segments.partition_dir().path
    }

    /// Returns the segments.
    pub fn segments(&self) -> &LogSegments {
        &self.segments
    }

    /// Returns the first offset that can be read from this log. The tier can have earlier records of the partition.
    pub fn local_log_start_offset(&self) -> i64 {
        self.state.offsets.log_start()
    }

    /// Returns the offset after the last record, in memory or on disk.
    pub fn log_end_offset(&self) -> i64 {
        self.state.tail.read().end_offset()
    }

    /// Returns the offset after the last record on disk.
    pub fn durable_end_offset(&self) -> i64 {
        self.state.offsets.durable_end()
    }

    /// Returns the offset below which all records are in segments and flushed.
    pub fn recovery_point(&self) -> i64 {
        self.state.offsets.recovery_point()
    }

    /// Returns the offset after the last record that consumers can read. All in-sync replicas have stored the earlier
    /// records: on disk, or in the page cache if the topic acknowledges records before the flush.
    pub fn high_watermark(&self) -> i64 {
        self.state.offsets.high_watermark()
    }

    /// Returns the offset after the last record that this replica has stored: on disk, or in the page cache if the
    /// topic acknowledges records before the flush.
    pub fn acknowledged_end(&self) -> i64 {
        self.state.offsets.acknowledged_end()
    }

    /// Updates everything that depends on the high watermark after it may have been raised.
    /// The caller holds no lock of the log.
    pub(crate) fn announce_high_watermark(self: &Arc<Self>) {
        {
            // Producers see the new end after this block, and the next checkpoint must then include it.
            let truncations = self.state.offsets.truncations();
            self.state.offsets.acknowledge_durable(&truncations);
            if self.acknowledged_end() > self.recovery_point() {
                self.mark_dirty();
            }
        }

        let end = self.high_watermark();
        if !self.state.offsets.note_announced(end) {
            if end < self.acknowledged_end() {
                // The replica waits for this flush, and followers wait for records that are not fetchable yet.
                self.queue_watchers();
            }
            return;
        }

        if self.state.offsets.has_unstable() {
            // An append may have read the old high watermark while it held this lock.
            self.refresh_last_stable_offset();
        }

        self.mark_dirty();
        self.queue_watchers();
    }

    /// Lets the listener of the log directory call the [watchers](Log::watch), for example after a change of the role.
    pub fn wake_watchers(self: &Arc<Self>) {
        self.queue_watchers();
        self.state.context.announcer.announce();
    }

    fn queue_watchers(self: &Arc<Self>) {
        if self.state.backlog.announcement.enter() {
            self.state.context.announcer.add_changed(self.clone());
        }
    }

    /// Returns the size of all batches, on disk or in memory.
    pub fn size_bytes(&self) -> u64 {
        self.segments.size_with_unwritten()
    }

    /// Returns the settings.
    pub fn config(&self) -> Arc<LogConfig> {
        self.state.config.load_full()
    }

    /// Returns the codec of `compression.type`. `None` if the log keeps the codec of the producer.
    pub fn compression(&self) -> Option<Compression> {
        self.state.config.load().compression.map(|compressor| compressor.compression)
    }

    /// Changes the settings, starting with the next append.
    pub fn update_config(&self, config: LogConfig) {
        self.state.config.store(Arc::new(config));
        // The new settings can allow more records to be deleted.
        self.state.context.work.disk_may_have_space();
    }

    /// Returns whether a read at this offset can block on disk I/O, for its batches or for their aborted transactions.
    /// A read that hides erased records counts too, because it can decompress batches.
    pub fn is_cold(&self, offset: i64) -> bool {
        self.is_below_tail(offset) || self.hidden().is_some()
    }

    pub(crate) fn is_below_tail(&self, offset: i64) -> bool {
        offset < self.state.tail.read().start_offset()
    }

    /// Registers a callback for changes of the high watermark and the acknowledged end, until the returned handle is
    /// dropped. To miss no change, register before reading.
    /// Any thread can call the callback, also without a change, and it must not block.
    pub fn watch(self: &Arc<Self>, callback: Arc<dyn Fn() + Send + Sync>) -> Watch {
        self.watch_up_to(ReadLimit::HighWatermark, callback)
    }

    /// Like [`watch`](Log::watch), for a reader with this limit. Each append that is
    /// [fetchable early](Log::set_unflushed_fetchable) calls the callbacks of followers too, on its own thread.
    pub fn watch_up_to(self: &Arc<Self>, up_to: ReadLimit, callback: Arc<dyn Fn() + Send + Sync>) -> Watch {
        Watch { id: self.watchers.add(up_to == ReadLimit::Follower, callback), log: self.clone() }
    }

    pub(crate) fn is_truncating(&self) -> bool {
        self.state.offsets.is_truncating()
    }

    /// Takes the log directory offline if the error is a disk failure, as Kafka does.
    /// The caller must not hold a lock of the log.
    pub(crate) fn handle_disk_error(&self, error: &StorageError) {
        self.state.context.handle_disk_error(error);
    }

    /// Does the same for a file that [`read`](Log::read) returned and that could not be read afterwards.
    pub fn note_unreadable(&self, error: &std::io::Error) {
        let code = error.raw_os_error();
        let source = code.map_or_else(|| error.kind().into(), std::io::Error::from_raw_os_error);
        self.handle_disk_error(&StorageError::io(&self.segments.partition_dir().path, source));
    }

    /// Rejects all further appends.
    pub(crate) fn close(&self) {
        let _writer = self.writer.lock();
        self.state.status.set_closed(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.status.is_closed()
    }

    /// Returns whether the log was deleted. Deletion also calls the watchers of the high watermark.
    pub fn is_deleted(&self) -> bool {
        self.state.status.is_deleted()
    }

    /// Marks the log as clean, just before a checkpoint.
    pub(crate) fn clear_dirty(&self) {
        self.state.backlog.checkpoint.set(false);
    }

    /// Frees the memory of the log because it is deleted, and calls `remove_dir` to remove its directory while nothing
    /// can write there.
    pub(crate) fn delete<T>(&self, remove_dir: impl FnOnce() -> T) -> T {
        let done = self.segments.delete_all(|| {
            let done = remove_dir();
            self.watchers.call();
            done
        });
        self.state.context.announcer.announce();
        done
    }

    /// Updates the last stable offset after the high watermark has changed or a transaction has ended.
    fn update_last_stable_offset(&self, writer: &mut Writer) {
        writer.producers.high_watermark_moved(self.high_watermark());
        self.state.offsets.set_first_unstable(writer.producers.first_unstable_offset());
    }

    /// Adds the log to the next checkpoint.
    pub(crate) fn mark_dirty(self: &Arc<Self>) {
        if self.state.backlog.checkpoint.enter() {
            self.state.context.work.add_dirty(self.clone());
        }
    }

    /// Creates a journal entry without records.
    pub(crate) fn entry(self: &Arc<Self>, kind: EntryKind, offset: i64) -> Entry {
        Entry { kind, owner: self.clone(), offset, end_offset: i64::MIN, leader_epoch: -1, records: Bytes::new() }
    }
}

impl Owner for Log {
    fn id(&self) -> &TopicIdPartition {
        &self.state.id
    }

    fn has_flushed(&self, end_offset: i64) -> bool {
        self.state.offsets.flushed_end() >= end_offset
    }

    fn advance(self: Arc<Self>, end_offset: i64, bytes: usize) {
        assert!(end_offset <= self.log_end_offset(), "records after the end of the log cannot be on disk");
        self.state.offsets.note_journaled(end_offset);
        self.state.backlog.subtract_waiting(bytes);
        self.announce_high_watermark();
        self.mark_dirty();

        let ready_bytes = self.state.backlog.add_ready(bytes);
        if ready_bytes >= DESTAGE_BYTES && self.state.backlog.destage.enter() {
            self.state.context.work.add_ready(self.clone());
        }
    }

    fn start_at(self: Arc<Self>, offset: i64) {
        // Appends below this offset may be lost, or all records may be about to be removed.
        let is_broken = self.state.status.is_broken() || self.is_truncating();
        let start = if is_broken { offset.min(self.durable_end_offset()) } else { offset };
        self.state.raise_start(start);

        self.mark_dirty();
        self.queue_watchers();
        self.state.context.work.disk_may_have_space();
    }

    fn fail(self: Arc<Self>) {
        if self.state.status.mark_broken() {
            self.state.context.work.add_broken(self.clone());
        }
    }

    fn has_failed(&self) -> bool {
        self.state.status.is_broken()
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Log({} {}..{})", self.state.id, self.local_log_start_offset(), self.log_end_offset())
    }
}
