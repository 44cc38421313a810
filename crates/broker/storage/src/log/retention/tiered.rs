//! The log of a tiered topic. It begins at the local log start offset, and the tier has the earlier records.
//!
//! The producer state at that offset cannot be rebuilt from the local records. A log that starts again there takes it from a *base
//! producer snapshot*, which a full truncation keeps. Recovery repeats the truncation, so the snapshot stays while the journal has that entry.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use crate::error::StorageError;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::files::{load_whole, names, store_whole};
use crate::log::producer_state::snapshot_path;
use crate::log::{AppendError, Log};
use crate::producers::Producers;

/// What the metadata allows retention to delete. Both offsets are 0 after a start.
#[derive(Default)]
pub(in crate::log) struct TierBounds {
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

    pub(in crate::log) fn tier_start(&self) -> i64 {
        self.tier.start.load(Ordering::Acquire)
    }

    pub(in crate::log) fn stored_end(&self) -> i64 {
        self.tier.stored_end.load(Ordering::Acquire)
    }

    /// Returns the leader epoch of an offset, according to the list of epochs.
    pub fn listed_epoch(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_at(offset)
    }

    fn base_snapshot_path(&self, offset: i64) -> PathBuf {
        self.dir().join(names::of_offset(offset, names::BASE_PRODUCER_SNAPSHOT))
    }

    /// Returns the base producer snapshot for a replica that starts at `offset`: the earlier batches that their producers can still retry. Blocks on disk I/O.
    ///
    /// # Errors
    /// A segment is unreadable.
    pub fn base_snapshot_at(&self, offset: i64) -> Result<Vec<ProducerEntry>, StorageError> {
        let mut producers = self.writer.lock().producers.clone();
        // The replica may never get the uncommitted batches, and would then not know their producer.
        if producers.has_merged_from(offset.max(self.high_watermark())) {
            producers = self.rebuild_producers(offset)?;
        }
        let mut producers = Producers::from_snapshot(&producers.to_base_snapshot(offset));
        producers.add_history(&self.partition_dir.load_history(offset));
        Ok(producers.to_base_snapshot(offset))
    }

    /// Stores the producers with which the log starts at `offset` after a [full truncation](Log::truncate_fully_and_start_at). Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error. The records stay unchanged.
    pub fn store_base_snapshot(&self, offset: i64, producers: Vec<ProducerEntry>) -> Result<(), StorageError> {
        self.store_producers(&self.base_snapshot_path(offset), producers)
    }

    /// Like [`store_base_snapshot`](Log::store_base_snapshot), for a follower whose leader has deleted the records below `offset`.
    ///
    /// # Errors
    /// A disk error. On a full disk, the log deletes its committed records below `offset` too, so that the next attempt has space.
    pub fn prepare_full_truncation(
        self: &Arc<Self>,
        offset: i64,
        producers: Vec<ProducerEntry>,
    ) -> Result<(), StorageError> {
        let Err(error) = self.store_base_snapshot(offset, producers) else { return Ok(()) };
        if error.is_disk_full() {
            self.advance_log_start(offset)?;
        }
        Err(error)
    }

    pub(in crate::log) fn store_producers(
        &self,
        path: &Path,
        producers: Vec<ProducerEntry>,
    ) -> Result<(), StorageError> {
        let bytes = producer_snapshot::encode(producers, self.partition_dir.snapshot_fingerprint());
        let store = || -> Result<(), StorageError> {
            let mut state = self.destage.lock();
            // A new log can have the same directory.
            if self.is_deleted() {
                return Err(StorageError::Closed);
            }
            // The journal would restore the directory of a new log, but not the snapshot in it.
            self.flush_new_names(&mut state)?;
            Ok(store_whole(&*self.partition_dir.disk, path, &bytes)?)
        };
        match store() {
            Err(error) if error.is_disk_full() && self.context.free_space_for_small_file() => store(),
            stored => stored,
        }
    }

    /// Returns the producers of a log that has just started again. With a base snapshot, it leaves the same files as the expiry of all records:
    /// an empty segment and its snapshot.
    pub(in crate::log) fn restore_base_snapshot(&self, offset: i64) -> Result<Producers, StorageError> {
        let disk = &*self.partition_dir.disk;
        let Some(snapshot) = load_whole(disk, &self.base_snapshot_path(offset))? else {
            return Ok(Producers::default());
        };
        self.create_first_segment()?;
        self.destage.lock().finished = false;
        store_whole(disk, &snapshot_path(&self.partition_dir, offset), &snapshot)?;
        self.rebuild_producers(offset)
    }

    /// Gives an empty copy in another log directory the producers of the records below its start.
    pub(in crate::log) fn copy_base_snapshot_to(&self, copy: &Arc<Log>) -> Result<(), AppendError> {
        if self.lacks_history() && !copy.lacks_history() {
            copy.partition_dir.lose_history();
        }
        let offset = copy.local_log_start_offset();
        if offset == 0 || !copy.is_empty() || copy.producer_count() > 0 {
            return Ok(());
        }
        let is_tiered = self.config.load().local_retention.is_some();
        let snapshot =
            if is_tiered { self.rebuild_producers(offset)?.to_full_snapshot() } else { self.base_snapshot_at(offset)? };
        if snapshot.is_empty() {
            return Ok(());
        }
        copy.store_base_snapshot(offset, snapshot)?;
        copy.truncate_copy_fully(offset)
    }

    /// Restores the snapshot at the next local start, because a crash removes the newest snapshots. No batch can restore it later.
    pub(in crate::log) fn keep_producers_at(&self, offset: i64) -> Result<(), StorageError> {
        // The start of a follower rises before its retention removes the segments.
        let is_later_segment = self.segments.read().iter().skip(1).any(|segment| segment.base_offset() == offset);
        let removes_batches = is_later_segment || offset > self.local_log_start_offset();
        if !removes_batches || self.partition_dir.load_snapshot(offset).is_some() {
            return Ok(());
        }
        let producers = self.rebuild_producers(offset)?.to_full_snapshot();
        self.store_producers(&snapshot_path(&self.partition_dir, offset), producers)
    }

    /// Raises the local start past the [corrupt ranges](Log::corrupt_ranges) whose records the tier has. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`advance_log_start`](Log::advance_log_start).
    pub fn skip_tiered_corrupt_ranges(self: &Arc<Self>) -> Result<(), StorageError> {
        let stored_end = self.stored_end();
        let Some(range) = self.corrupt_ranges().into_iter().rfind(|range| range.start < stored_end) else {
            return Ok(());
        };
        let next_segment = self.segments.read().iter().map(|it| it.base_offset()).find(|base| *base >= range.end);
        self.advance_log_start(next_segment.map_or(stored_end, |base| base.min(stored_end)))
    }
}
