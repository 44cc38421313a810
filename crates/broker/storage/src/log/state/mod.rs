//! What a log knows without the disk: its newest batches, its offsets, its leader epochs and its settings.

mod aborted;
mod arrivals;
mod backlog;
mod backup_hold;
mod config;
mod offsets;
mod status;
mod tail;
mod tier_bounds;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use host::threads::{Mutex, RwLock};
use protocol::Uuid;
use protocol::records::BatchHeader;

pub(super) use aborted::RecentlyAborted;
pub(super) use arrivals::Arrivals;
pub(super) use backlog::Backlog;
pub(super) use backup_hold::BackupHold;
pub use config::{CompactionRules, DECOMPRESSED_BYTES_MAX, LogConfig};
pub(super) use offsets::LogOffsets;
pub(super) use status::Status;
pub(super) use tail::{Tail, TailBatch};
pub(super) use tier_bounds::TierBounds;

use super::{AppendError, Log};
use crate::context::Context;
use crate::error::StorageError;
use crate::files::TopicIdPartition;
use crate::files::leader_epochs::LeaderEpochs;
use crate::journal::Lsn;

/// The memory that the appends, the reads and the [segments](crate::LogSegments) of a log share. A reader uses it
/// without the lock of the writer or of the files.
pub(super) struct LogState {
    pub(super) id: TopicIdPartition,
    /// From [`next_log_number`].
    pub(super) number: u64,
    pub(super) context: Arc<Context<Log>>,
    pub(super) config: ArcSwap<LogConfig>,
    pub(super) tier: TierBounds,
    pub(super) backup: Mutex<BackupHold>,
    pub(super) epochs: RwLock<LeaderEpochs>,
    pub(super) arrivals: Mutex<Arrivals>,
    pub(super) tail: RwLock<Tail>,
    pub(super) offsets: LogOffsets,
    pub(super) aborted: RecentlyAborted,
    pub(super) status: Status,
    pub(super) backlog: Backlog,
}

/// Returns a number that no other log of the process has. Only the order of the numbers matters, so simulations that
/// share the counter still repeat.
pub(super) fn next_log_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// What the log accepts.
impl LogState {
    pub(super) fn check_usable(&self) -> Result<(), StorageError> {
        self.check_intact()?;
        self.check_not_truncating()
    }

    pub(super) fn check_not_truncating(&self) -> Result<(), StorageError> {
        if self.offsets.is_truncating() {
            return Err(StorageError::Truncating);
        }
        Ok(())
    }

    pub(super) fn check_intact(&self) -> Result<(), StorageError> {
        if self.status.is_closed() {
            return Err(StorageError::Closed);
        }
        if self.status.is_broken() {
            let journal = &self.context.journal;
            let failure = journal.failure().or_else(|| journal.disk_full_error());
            return Err(failure.unwrap_or(StorageError::Failing("appends were lost".into())));
        }
        Ok(())
    }

    /// Returns an error if the disk is full. The metadata log can use the journal's reserve, because it contains
    /// deletions and settings.
    pub(super) fn check_disk_space(&self) -> Result<(), StorageError> {
        match self.context.journal.disk_full_error() {
            Some(error) if !self.is_metadata_log() => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn check_fits_journal(&self, size: usize) -> Result<(), AppendError> {
        let journal = &self.context.journal;
        let size_max = journal.records_bytes_max();
        if size > size_max {
            return Err(AppendError::LargerThanJournal { size, size_max });
        }
        Ok(())
    }

    /// Returns the log start offset that is possible now. A log that lost appends on a full disk must still be able to
    /// advance it, because that frees space.
    pub(super) fn check_start(&self, offset: i64) -> Result<i64, StorageError> {
        let Err(error) = self.check_usable() else { return Ok(offset) };
        if error.is_closed() || self.offsets.is_truncating() || self.context.journal.disk_full_error().is_none() {
            return Err(error);
        }
        Ok(offset.min(self.offsets.durable_end()))
    }

    /// Returns why appends are lost.
    pub(super) fn failure(&self) -> StorageError {
        if self.status.is_deleted() {
            return StorageError::Closed;
        }
        self.context.failure().unwrap_or(StorageError::Failing("appends were lost".into()))
    }

    /// Returns whether the journal must contain all records.
    /// The metadata log can use the journal's reserve on a full disk.
    pub(super) fn must_use_journal(&self) -> bool {
        self.is_metadata_log() || self.status.journal_until() > self.context.journal.released()
    }

    /// Notes that a start repeats a truncation until the journal releases `lsn`. A full truncation has the offset 0.
    /// The caller holds `writer`.
    pub(super) fn note_truncation(&self, offset: i64, lsn: Lsn) {
        let earlier = self.status.journaled_truncation(self.context.journal.released());
        self.status.set_truncated_to(offset.min(earlier.unwrap_or(i64::MAX)));
        self.status.use_journal_until(lsn);
    }

    /// Returns the offset up to which the log may delete segments. The replay of a truncation removes the later
    /// snapshots, and restores the producers from the segment with its offset. The metadata log has no producers.
    pub(super) fn deletable_end(&self) -> i64 {
        let truncated_to = self.status.journaled_truncation(self.context.journal.released());
        let needed_from = if self.is_metadata_log() { None } else { truncated_to };
        self.offsets.recovery_point().min(needed_from.unwrap_or(i64::MAX))
    }

    pub(super) fn is_metadata_log(&self) -> bool {
        self.id.topic_id == Uuid::METADATA_TOPIC_ID
    }
}

/// The tail, whose memory counts against the budget of the log directory.
impl LogState {
    pub(super) fn push(&self, batches: Vec<TailBatch>) {
        let mut tail = self.tail.write();
        for batch in batches {
            let arrival = self.context.budget.take(batch.cost());
            tail.push(batch, arrival);
        }
    }

    pub(super) fn truncate_tail(&self, offset: i64) {
        let cost = self.tail.write().truncate(offset);
        self.context.budget.give_back(cost);
    }

    /// Returns the first offset inside the window of the log directory.
    pub(super) fn window_start_offset(&self) -> i64 {
        self.tail.read().first_offset_since(self.context.budget.window_start())
    }

    /// Evicts batches below `offset` that are flushed in segments.
    pub(super) fn evict_below(&self, offset: i64) {
        self.evict(offset.min(self.offsets.flushed_end()));
    }

    /// Evicts batches below `offset` that are in segments. Unless they are flushed, the caller holds `destage`.
    pub(super) fn evict(&self, offset: i64) {
        let freed = self.tail.write().evict_below(offset);
        self.context.budget.give_back(freed);
    }

    /// Fails for good unless the tail has all records from an offset on, so that they can be written again after a
    /// failed flush.
    pub(super) fn check_in_memory(&self, offset: i64) -> Result<(), StorageError> {
        if self.tail.read().start_offset() > offset {
            let reason = "a flush failed, and its records are no longer in memory";
            return Err(StorageError::Offline { dir: self.context.dir.clone(), reason: reason.into() });
        }
        Ok(())
    }

    /// Removes the transactions whose segments and indexes are flushed.
    /// Keeps those of the tail, whose readers must not wait for the disk.
    pub(super) fn forget_aborted_below(&self, recovery_point: i64) {
        let tail_start = self.tail.read().start_offset();
        self.aborted.forget_below(recovery_point.min(tail_start));
    }
}

/// The leader epochs.
impl LogState {
    /// Starts a new leader epoch at the log end offset. The caller holds `writer`.
    pub(super) fn begin_epoch(&self, leader_epoch: i32) {
        if self.epochs.read().latest().is_none_or(|latest| latest.epoch < leader_epoch) {
            self.epochs.write().assign(leader_epoch, self.tail.read().end_offset());
        }
    }

    /// Records the leader epoch of an appended batch.
    pub(super) fn note_epoch(&self, header: &BatchHeader) {
        let epoch = header.partition_leader_epoch;
        let is_known = self.epochs.read().latest().is_some_and(|latest| latest.epoch == epoch);
        if !is_known {
            self.epochs.write().assign(epoch, header.base_offset);
        }
    }

    /// Advances the log start offset, unless it is already higher.
    pub(super) fn raise_start(&self, offset: i64) {
        if self.offsets.raise_log_start(offset) {
            self.epochs.write().truncate_from_start(offset);
        }
    }

    /// Returns the leader epochs that the batches at these offsets must have.
    pub(super) fn expected_epochs(&self, offsets: &Range<i64>) -> LeaderEpochs {
        // A truncation removes epochs before their batches.
        if self.offsets.is_truncating() { LeaderEpochs::default() } else { self.epochs.read().within(offsets) }
    }

    /// Returns the start of the oldest leader epoch, but at least the local log start offset.
    pub(super) fn epochs_start(&self) -> i64 {
        let first = self.epochs.read().entries().first().map_or(0, |first| first.start_offset);
        first.max(self.offsets.log_start())
    }
}
