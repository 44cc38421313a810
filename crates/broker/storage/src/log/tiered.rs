//! The log of a tiered topic. Its log start offset is the first local offset, and the tier has the earlier records.
//!
//! The producer state at that offset cannot be rebuilt from the local records. A log that starts again there takes it from a *seed*: a
//! producer snapshot that the restart does not remove. Recovery repeats the restart, so the seed stays while the journal has that entry.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::producer_files::{PendingSnapshot, snapshot_path};
use super::{Log, Writer};
use crate::files::producer_snapshot;
use crate::files::{load_whole, names, store_whole};
use crate::producers::{Producers, sequences_below};
use crate::{AppendError, ProducerEntry, StorageError};

/// What the metadata allows retention to delete. Both offsets are 0 after a start.
#[derive(Default)]
pub(super) struct TierBounds {
    start: AtomicI64,
    stored_end: AtomicI64,
}

impl Log {
    /// Lets retention delete all committed records below `start`, and those below `stored_end` by
    /// [`local_retention`](crate::LogConfig::local_retention). The caller has checked that the tier has the latter records of this log.
    pub fn set_tier(&self, start: i64, stored_end: i64) {
        self.tier.start.store(start, Ordering::Release);
        self.tier.stored_end.store(stored_end, Ordering::Release);
        self.context.work.disk_may_have_space();
    }

    pub(super) fn tier_start(&self) -> i64 {
        self.tier.start.load(Ordering::Acquire)
    }

    pub(super) fn stored_end(&self) -> i64 {
        self.tier.stored_end.load(Ordering::Acquire)
    }

    /// Returns the leader epoch of an offset, according to the list of epochs.
    pub fn listed_epoch(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_at(offset)
    }

    fn seed_path(&self, offset: i64) -> PathBuf {
        self.dir().join(names::of_offset(offset, names::PRODUCER_SEED))
    }

    /// Returns the offset from which the log of a witness has all records.
    pub fn history_end(&self) -> i64 {
        self.epochs().first().map_or(0, |first| first.start_offset).max(self.log_start_offset())
    }

    /// Adds the leader's seed at `offset` to the producers, if the history still [ends](Log::history_end) there. Only the next producer
    /// snapshot stores it.
    pub fn add_history(&self, offset: i64, seed: Vec<ProducerEntry>) {
        let mut writer = self.writer.lock();
        if !self.is_truncating() && self.history_end() == offset {
            writer.producers.add_history(&sequences_below(seed, offset));
        }
    }

    /// Returns the seed for a replica that starts at `offset`: the earlier batches that their producers can still retry.
    pub fn seed_at(&self, offset: i64) -> Vec<ProducerEntry> {
        sequences_below(self.writer.lock().producers.to_full_snapshot(), offset)
    }

    /// Stores the producers with which a [restart](Log::restart_at) at `offset` begins. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error. The records stay unchanged.
    pub fn store_seed(&self, offset: i64, producers: Vec<ProducerEntry>) -> Result<(), StorageError> {
        // The journal would restore the directory of a new log, but not the seed in it.
        self.flush_new_names(&mut self.destage.lock())?;
        let bytes = producer_snapshot::encode(producers, self.partition_dir.snapshot_stamp());
        Ok(store_whole(&*self.partition_dir.disk, &self.seed_path(offset), &bytes)?)
    }

    /// Like [`store_seed`](Log::store_seed), but keeps the seed in memory after an error. A full disk must not prevent the restart, which
    /// frees space.
    pub fn keep_seed(&self, offset: i64, producers: Vec<ProducerEntry>) {
        let has_failed = self.store_seed(offset, producers.clone()).is_err();
        self.writer.lock().unstored_seed = has_failed.then_some((offset, producers));
    }

    /// Tries again to store a [kept seed](Log::keep_seed) after the removal of the segments. Returns its producers if that fails too.
    pub(super) fn unstored_producers(&self, writer: &mut Writer, offset: i64) -> Option<Producers> {
        let is_missing = || !self.partition_dir.disk.exists(&self.seed_path(offset));
        let (_, seed) = writer.unstored_seed.take().filter(|(at, _)| *at == offset && is_missing())?;
        let error = self.store_seed(offset, seed.clone()).err()?;
        tracing::warn!(%error, "cannot store the producers of deleted records, so a retried batch can appear twice after a crash");
        let producers = Producers::from_snapshot(&seed);
        // A later step of the restart can fail, and the follower then repeats it.
        writer.unstored_seed = Some((offset, seed));
        Some(producers)
    }

    /// Returns the producers of a log that has just started again. With a seed, it leaves the same files as the expiry of all records:
    /// an empty segment and its snapshot.
    pub(super) fn seeded_producers(&self, offset: i64) -> Result<Producers, StorageError> {
        let disk = &*self.partition_dir.disk;
        let Some(seed) = load_whole(disk, &self.seed_path(offset))? else { return Ok(Producers::default()) };
        if producer_snapshot::decode(&seed).is_err() {
            tracing::warn!(log = %self.id, offset, "the producer state at the log start offset is damaged, so a retried batch can appear twice");
        }
        self.create_first_segment()?;
        self.destage.lock().finished = false;
        store_whole(disk, &snapshot_path(&self.partition_dir, offset), &seed)?;
        self.rebuild_producers(offset)
    }

    /// Gives an empty copy in another log directory the producers of the records below its start.
    pub(super) fn seed_copy(&self, copy: &Arc<Log>) -> Result<(), AppendError> {
        let offset = copy.log_start_offset();
        if offset == 0 || !copy.is_empty() || copy.producer_count() > 0 {
            return Ok(());
        }
        let is_tiered = self.config.load().local_retention.is_some();
        let seed = if is_tiered { self.rebuild_producers(offset)?.to_full_snapshot() } else { self.seed_at(offset) };
        if seed.is_empty() {
            return Ok(());
        }
        copy.store_seed(offset, seed)?;
        copy.restart_copy(offset)
    }

    /// Restores the snapshot at the next local start, because a crash removes the newest snapshots. No batch can restore it later.
    pub(super) fn keep_producers_at(&self, offset: i64) -> Result<(), StorageError> {
        // The start of a follower rises before its retention removes the segments.
        let is_later_segment = self.segments.read().iter().skip(1).any(|segment| segment.base_offset() == offset);
        let removes_batches = is_later_segment || offset > self.log_start_offset();
        if !removes_batches || self.partition_dir.load_snapshot(offset).is_some() {
            return Ok(());
        }
        let bytes = PendingSnapshot::at_roll(offset, &self.rebuild_producers(offset)?).encode(&self.partition_dir);
        Ok(store_whole(&*self.partition_dir.disk, &snapshot_path(&self.partition_dir, offset), &bytes)?)
    }

    /// Raises the local start past the [holes](Log::holes) whose records the tier has. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`advance_log_start`](Log::advance_log_start).
    pub fn skip_tiered_holes(self: &Arc<Self>) -> Result<(), StorageError> {
        let stored_end = self.stored_end();
        let Some(hole) = self.holes().into_iter().rfind(|hole| hole.start < stored_end) else { return Ok(()) };
        let next_segment = self.segments.read().iter().map(|it| it.base_offset()).find(|base| *base >= hole.end);
        self.advance_log_start(next_segment.map_or(stored_end, |base| base.min(stored_end)))
    }
}
