//! The log of a partition. Appended records are first kept in memory and in the journal, and written to segments later.
//!
//! [`Log`] states the order of its locks, and [`LogOffsets`] the order of its offsets.

mod append;
mod counts;
mod erasure;
mod error;
mod evict;
mod export;
mod load;
mod member;
mod patch;
mod producer_state;
mod read;
mod rebuild;
mod repair;
mod replica;
mod request;
mod retention;
mod rewrite;
mod segments;
mod state;
mod truncate;

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use host::threads::{Mutex, RwLock};

pub use append::PendingAppend;
pub use counts::{LogCounts, TailBytes};
pub use erasure::ErasureError;
pub use error::{AppendError, DeletionError, ReadError};
pub use export::{Export, ExportError, Exported, SegmentPart};
pub(crate) use load::{Conflict, LogFiles, LogRecovery, Replay};
pub use patch::RepairResponse;
pub use read::{NextMessage, Watch, timestamp_at};
pub use repair::{AcceptedLoss, Applied, Repair};
pub(crate) use replica::Inactive;
pub use replica::LeadershipError;
pub use request::{AppendInfo, Appended, LogSlice, OffsetSpec, ReadLimit, ReadRequest, SliceData, TimestampOffset};
pub(crate) use retention::RetentionPlan;
pub use retention::{DeletionRefusal, RetentionRules};
pub use segments::Scan;
pub use state::{DECOMPRESSED_BYTES_MAX, LogConfig};
pub(crate) use truncate::finish_truncations;

use crate::context::Context;
use crate::error::StorageError;
use crate::files::TopicIdPartition;
use crate::files::leader_epochs::{EpochStart, LeaderEpochs};
use crate::files::producer_snapshot::ProducerEntry;
use crate::journal::{Lsn, Owner};
use crate::producers::Producers;
use crate::segment::PartitionDir;
use append::{ActiveFacts, Routing};
use counts::Counts;
use producer_state::PendingSnapshot;
use read::{RecentlyAborted, Watchers};
use replica::{Leadership, MoveState};
use retention::TierBounds;
use segments::{DestageState, SegmentList};
use state::{Backlog, LogOffsets, Status, Tail};

/// When this many bytes are durable, a log's batches are written to its segment, unless that happens earlier for another reason.
const DESTAGE_BYTES: usize = 1024 * 1024;

/// The log of a partition.
///
/// # Locks
/// A thread that holds a lock may acquire only locks further down in this table. Only the first three and the last are ever held for long.
///
/// | lock | protects | held |
/// | --- | --- | --- |
/// | `frozen`, in `moving` | whether a move has paused the appends | during an append; never during disk I/O |
/// | `writer` | the order of appends, the role and the producer state | while a batch gets its offsets; during disk I/O only in a truncation |
/// | `destage` | the files, and the end of the segments | while a thread writes, flushes, replaces or removes segments |
/// | `epochs` | the start of each leader epoch | during a lookup or a change |
/// | `tail` | the newest batches, and the log end offset | while pointers to batches are added or cloned |
/// | `segments` | the list of segments | during a search or a change of the list |
/// | `truncations`, in `offsets` | which appends were lost | while ends fall, or the outcome of an append is determined |
/// | `aborted`, `watchers`, `copy` in `moving` | one list or pointer each | alone: their holder acquires no other lock |
/// | `unlocked_flush` in `destage` | the error of a flush that has released `destage` | for that flush. Its holder acquires no other lock |
///
/// A read acquires neither `frozen` nor `writer`. It waits for `destage` only if it needs segments that can change under it: after a failed
/// search, at a gap, or without a transaction index.
pub struct Log {
    id: TopicIdPartition,
    partition_dir: Arc<PartitionDir>,
    context: Arc<Context<Log>>,
    config: ArcSwap<LogConfig>,
    tier: TierBounds,

    moving: MoveState,
    writer: Mutex<Writer>,
    destage: Mutex<DestageState>,
    epochs: RwLock<LeaderEpochs>,
    tail: RwLock<Tail>,
    segments: SegmentList,
    offsets: LogOffsets,
    aborted: RecentlyAborted,
    /// Whether a cleaner has run before the start, which does not know the topic's settings yet.
    was_compacted: bool,
    watchers: Watchers,

    status: Status,
    backlog: Backlog,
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
}

impl Log {
    /// Returns the identifier of the partition.
    pub fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    /// Returns the directory of the partition.
    pub fn dir(&self) -> &Path {
        &self.partition_dir.path
    }

    /// Returns the first offset that can be read from this log. The tier can have earlier records of the partition.
    pub fn local_log_start_offset(&self) -> i64 {
        self.offsets.log_start()
    }

    /// Returns the offset after the last record, in memory or on disk.
    pub fn log_end_offset(&self) -> i64 {
        self.tail.read().end_offset()
    }

    /// Returns the offset after the last record on disk.
    pub fn durable_end_offset(&self) -> i64 {
        self.offsets.durable_end()
    }

    /// Returns the offset below which all records are in segments and flushed.
    pub fn recovery_point(&self) -> i64 {
        self.offsets.recovery_point()
    }

    /// Returns the offset after the last record that consumers can read. All in-sync replicas have stored the earlier records: on disk, or in
    /// the page cache if the topic acknowledges records before the flush.
    pub fn high_watermark(&self) -> i64 {
        self.offsets.high_watermark()
    }

    /// Returns the offset after the last record that this replica has stored: on disk, or in the page cache if the topic acknowledges
    /// records before the flush.
    pub fn acknowledged_end(&self) -> i64 {
        self.offsets.acknowledged_end()
    }

    /// Updates everything that depends on the high watermark after it may have been raised. The caller holds no lock of the log.
    pub(crate) fn announce_high_watermark(self: &Arc<Self>) {
        {
            // Producers see the new end after this block, and the next checkpoint must then include it.
            let truncations = self.offsets.truncations();
            self.offsets.acknowledge_durable(&truncations);
            if self.acknowledged_end() > self.recovery_point() {
                self.mark_dirty();
            }
        }
        let end = self.high_watermark();
        if !self.offsets.note_announced(end) {
            if end < self.acknowledged_end() {
                // The replica waits for this flush, and followers wait for records that are not fetchable yet.
                self.queue_watchers();
            }
            return;
        }
        if self.offsets.has_unstable() {
            // An append may have read the old high watermark while it held this lock.
            self.refresh_last_stable_offset();
        }
        self.mark_dirty();
        self.queue_watchers();
    }

    /// Lets the listener of the log directory call the [watchers](Log::watch), for example after a change of the role.
    pub fn wake_watchers(self: &Arc<Self>) {
        self.queue_watchers();
        self.context.announcer.announce();
    }

    fn queue_watchers(self: &Arc<Self>) {
        if self.backlog.announcement.enter() {
            self.context.announcer.add_changed(self.clone());
        }
    }

    /// Calls the watchers of the high watermark.
    pub(crate) fn call_watchers(&self) {
        self.backlog.announcement.set(false);
        self.watchers.call();
    }

    /// Returns the newest leader epoch in which records were appended.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs.read().latest().map(|latest| latest.epoch)
    }

    /// Returns the leader epoch of the record before the log start offset. A log that has deleted this record knows it at least until it
    /// commits another one.
    pub fn last_deleted_epoch(&self) -> Option<i32> {
        self.epochs.read().last_deleted.map(|last| last.epoch)
    }

    /// Returns the start of each leader epoch, ascending.
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.epochs.read().entries().to_vec()
    }

    /// Returns the largest epoch that is not above `epoch`, and its end offset, exclusive (OffsetForLeaderEpoch).
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.epochs.read().end_offset_for(epoch, self.log_end_offset())
    }

    /// Returns the state of the producers that have written to the log, sorted by producer id.
    pub fn producers(&self) -> Vec<ProducerEntry> {
        self.writer.lock().producers.to_snapshot()
    }

    /// Returns the number of producers and unfinished verifications that the log keeps in memory.
    pub fn producer_count(&self) -> usize {
        self.writer.lock().producers.entry_count()
    }

    /// Returns whether the log keeps a state, an unfinished verification or an attempt of the producer.
    pub fn has_producer(&self, producer_id: i64) -> bool {
        self.writer.lock().producers.has_entry(producer_id)
    }

    /// Returns the producer of the oldest open transaction, which holds back the last stable offset.
    pub fn oldest_open_transaction(&self) -> Option<ProducerEntry> {
        self.offsets.has_unstable().then(|| self.writer.lock().producers.oldest_open_transaction())?
    }

    /// Removes producers that have not written for `expiration_ms` and have no open transaction (KIP-98). Returns their number.
    /// The time counts from the first call after the producer's last batch.
    pub fn expire_producers(&self, uptime_ms: i64, expiration_ms: i64) -> usize {
        self.note_expired(|producers| producers.expire(uptime_ms, expiration_ms))
    }

    /// Like [`expire_producers`](Log::expire_producers), but keeps the producers whose last timestamp is above `timestamp_max`.
    pub fn expire_old_producers(&self, uptime_ms: i64, idle_ms: i64, timestamp_max: i64) -> usize {
        self.note_expired(|producers| producers.expire_old(uptime_ms, idle_ms, timestamp_max))
    }

    /// Lets the shutdown replace the snapshot of an idle log too. Otherwise each start would load the expired producers again.
    fn note_expired(&self, expire: impl FnOnce(&mut Producers) -> usize) -> usize {
        let mut with_history = self.producers_with_history();
        let count = expire(&mut self.writer.lock().producers);
        if count > 0 {
            with_history.retain(|id| !self.has_producer(*id));
            if let Err(error) = self.forget_history(&with_history) {
                tracing::warn!(log = %self.id, %error, "cannot remove expired producers, so the next start loads them again");
            }
            self.destage.lock().finished = false;
        }
        count
    }

    /// Returns the size of all batches, on disk or in memory.
    pub fn size_bytes(&self) -> u64 {
        let (in_segments, segments_end) = self.segments_extent();
        let in_memory: usize = self.tail.read().since(segments_end).map(|batch| batch.bytes.len()).sum();
        in_segments + in_memory as u64
    }

    /// Returns the size of the segments and their end offset. Both are read together, so that a batch moving to a segment is not counted
    /// twice.
    fn segments_extent(&self) -> (u64, i64) {
        let segments = self.segments.read();
        segments
            .iter()
            .map(|segment| segment.extent())
            .fold((0, i64::MIN), |(bytes, _), (size, end)| (bytes + size, end))
    }

    /// Returns the settings.
    pub fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// Changes the settings, starting with the next append.
    pub fn update_config(&self, config: LogConfig) {
        self.config.store(Arc::new(config));
        // The new settings can allow more records to be deleted.
        self.context.work.disk_may_have_space();
    }

    /// Returns whether a read at this offset can block on disk I/O, for its batches or for their aborted transactions. A read that
    /// hides erased records counts too, because it can decompress batches.
    pub fn is_cold(&self, offset: i64) -> bool {
        self.is_below_tail(offset) || self.hidden().is_some()
    }

    pub(crate) fn is_below_tail(&self, offset: i64) -> bool {
        offset < self.tail.read().start_offset()
    }

    /// Registers a callback for changes of the high watermark and the acknowledged end, until the returned handle is dropped. To miss no
    /// change, register before reading. Any thread can call the callback, also without a change, and it must not block.
    pub fn watch(self: &Arc<Self>, callback: Arc<dyn Fn() + Send + Sync>) -> Watch {
        self.watch_up_to(ReadLimit::HighWatermark, callback)
    }

    /// Like [`watch`](Log::watch), for a reader with this limit. Each append that is [fetchable early](Log::set_unflushed_fetchable) calls the callbacks of
    /// followers too, on its own thread.
    pub fn watch_up_to(self: &Arc<Self>, up_to: ReadLimit, callback: Arc<dyn Fn() + Send + Sync>) -> Watch {
        Watch { id: self.watchers.add(up_to == ReadLimit::Follower, callback), log: self.clone() }
    }

    fn check_usable(&self) -> Result<(), StorageError> {
        self.check_intact()?;
        self.check_not_truncating()
    }

    fn check_not_truncating(&self) -> Result<(), StorageError> {
        if self.is_truncating() {
            return Err(StorageError::Truncating);
        }
        Ok(())
    }

    fn is_truncating(&self) -> bool {
        self.offsets.truncating_to().is_some()
    }

    fn check_intact(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(StorageError::Closed);
        }
        if self.status.is_broken() {
            let journal = &self.context.journal;
            let failure = journal.failure().or_else(|| journal.disk_full_error());
            return Err(failure.unwrap_or(StorageError::Failing("appends were lost".into())));
        }
        Ok(())
    }

    /// Takes the log directory offline if the error is a disk failure, as Kafka does. The caller must not hold a lock of the log.
    pub(crate) fn handle_disk_error(&self, error: &StorageError) {
        self.context.handle_disk_error(error);
    }

    /// Does the same for a file that [`read`](Log::read) returned and that could not be read afterwards.
    pub fn note_unreadable(&self, error: &std::io::Error) {
        let code = error.raw_os_error();
        let source = code.map_or_else(|| error.kind().into(), std::io::Error::from_raw_os_error);
        self.handle_disk_error(&StorageError::io(&self.partition_dir.path, source));
    }

    /// Rejects all further appends.
    pub(crate) fn close(&self) {
        let _writer = self.writer.lock();
        self.status.set_closed(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.status.is_closed()
    }

    /// Returns whether the log was deleted. Deletion also calls the watchers of the high watermark.
    pub fn is_deleted(&self) -> bool {
        self.status.is_deleted()
    }

    /// Marks the log as clean, just before a checkpoint.
    pub(crate) fn clear_dirty(&self) {
        self.backlog.checkpoint.set(false);
    }

    /// Frees the memory of the log because it is deleted, and calls `remove_dir` to remove its directory while nothing can write there.
    pub(crate) fn delete<T>(&self, remove_dir: impl FnOnce() -> T) -> T {
        let state = self.destage.lock();
        self.status.mark_deleted();
        let cost = self.tail.write().clear();
        self.context.budget.give_back(cost);
        let done = remove_dir();
        self.watchers.call();
        drop(state);
        self.context.announcer.announce();
        done
    }

    /// Updates the last stable offset after the high watermark has changed or a transaction has ended.
    fn update_last_stable_offset(&self, writer: &mut Writer) {
        writer.producers.high_watermark_moved(self.high_watermark());
        self.offsets.set_first_unstable(writer.producers.first_unstable_offset());
    }

    /// Adds the log to the next checkpoint.
    pub(crate) fn mark_dirty(self: &Arc<Self>) {
        if self.backlog.checkpoint.enter() {
            self.context.work.add_dirty(self.clone());
        }
    }
}

impl Owner for Log {
    fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    fn has_flushed(&self, end_offset: i64) -> bool {
        self.offsets.flushed_end() >= end_offset
    }

    fn advance(self: Arc<Self>, end_offset: i64, bytes: usize) {
        assert!(end_offset <= self.log_end_offset(), "records after the end of the log cannot be on disk");
        self.offsets.note_journaled(end_offset);
        self.backlog.subtract_waiting(bytes);
        self.announce_high_watermark();
        self.mark_dirty();
        if self.backlog.add_ready(bytes) >= DESTAGE_BYTES && self.backlog.destage.enter() {
            self.context.work.add_ready(self.clone());
        }
    }

    fn start_at(self: Arc<Self>, offset: i64) {
        // Appends below this offset may be lost, or all records may be about to be removed.
        let is_broken = self.status.is_broken() || self.is_truncating();
        self.raise_start(if is_broken { offset.min(self.durable_end_offset()) } else { offset });
        self.mark_dirty();
        self.queue_watchers();
        self.context.work.disk_may_have_space();
    }

    fn fail(self: Arc<Self>) {
        if self.status.mark_broken() {
            self.context.work.add_broken(self.clone());
        }
    }

    fn has_failed(&self) -> bool {
        self.status.is_broken()
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Log({} {}..{})", self.id, self.local_log_start_offset(), self.log_end_offset())
    }
}
