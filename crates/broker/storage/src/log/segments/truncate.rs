//! Removes the newest batches from the files. `log::truncate` has the steps before and after this one.

use std::sync::Arc;

use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::{names, remove_if_there};
use crate::journal::Lsn;
use crate::segment::Segment;

impl LogSegments {
    /// Checks the headers below `offset` that [`truncate`](Self::truncate) reads from the file. The tail can have
    /// intact copies of them, so other reads prove nothing.
    pub(in crate::log) fn check_kept_headers(&self, offset: i64) -> Result<(), StorageError> {
        self.retry_if_replaced(|| {
            if offset < self.state.offsets.destaged_end()
                && let Some(segment) = self.holding(offset)
            {
                segment.check_headers_below(offset)?;
            }
            Ok(())
        })
    }

    /// Removes the batches from `offset` on, which must lie between two batches. Lowers the offsets and shortens the
    /// tail under the same lock, so that no thread writes these batches again. `lsn` is the truncation's journal entry.
    pub(in crate::log) fn truncate(&self, offset: i64, lsn: Lsn) -> Result<(), StorageError> {
        let mut locked = self.lock();
        locked.note_journaled_truncation(offset, lsn);

        // Lower all ends before the disk can fail, so that checkpoints and another attempt find a consistent log.
        self.state.offsets.truncate(&locked.destage, offset);
        self.state.truncate_tail(offset);
        self.version.count_segment_truncation(&locked.destage);

        let findings = self.holding(offset).and_then(|segment| segment.findings());
        if findings.is_some_and(|found| !found.corrupt_ranges.is_empty()) {
            // A truncated segment forgets its corrupt ranges, so a scan must find the remaining ones again.
            self.suspect(offset);
        }

        locked.flush_unless_in_memory()?;
        let has_removed_snapshots = locked.truncate_snapshots(offset)?;
        locked.destage.dir_unsynced |= has_removed_snapshots;
        locked.keep_missing_start(offset)?;
        locked.truncate_segments(offset)?;

        // An earlier attempt can have failed in its flush. Its removed records must not return beside new ones.
        locked.rewind_if_necessary()?;
        if locked.destage.has_failed_write {
            locked.discard_failed_write()?;
        }
        Ok(())
    }

    /// Removes all segments, producer snapshots and leader epochs. The tail and all offsets then start at `offset`.
    pub(in crate::log) fn truncate_fully_and_start_at(&self, offset: i64, lsn: Lsn) -> Result<(), StorageError> {
        let mut locked = self.lock();
        locked.note_journaled_truncation(0, lsn);
        self.version.count_segment_truncation(&locked.destage);
        self.version.count_replacement(&locked.destage);

        locked.truncate_snapshots(-1)?;
        locked.remove_segments_above(-1)?;
        self.remove_deletion_marks()?;
        // A start after a crash must not read the old epochs together with the new log start offset.
        remove_if_there(self.partition_dir.disk(), &self.partition_dir.path.join(leader_epochs::NAME))?;
        self.sync_partition_dir()?;

        locked.destage.unsynced.clear();
        locked.destage.allocated_end = 0;
        locked.destage.stored_epochs = None;

        *self.state.epochs.write() = LeaderEpochs::default();
        let cost = self.state.tail.write().truncate_fully_and_start_at(offset);
        self.state.context.budget.give_back(cost);
        self.state.offsets.truncate_fully_and_start_at(&locked.destage, offset);
        Ok(())
    }

    /// Flushes what an interrupted truncation has removed only in the page cache. The replay finds nothing to remove
    /// there, and a power failure would bring the old records back in place of new ones.
    pub(in crate::log) fn flush_truncation(&self) -> Result<(), StorageError> {
        self.sync_partition_dir()?;
        let Some(last) = self.active() else { return Ok(()) };
        self.lock().sync_segment(&last)?;
        Ok(last.finish_index_truncation()?)
    }
}

impl LockedSegments<'_> {
    /// A start repeats the truncation while the journal has its entry. It would remove newer records that only the
    /// segments have, so all appends must use the journal until then.
    fn note_journaled_truncation(&mut self, offset: i64, lsn: Lsn) {
        self.destage.finished = false;
        self.state.note_truncation(offset, lsn);
    }

    /// Flushes the records that a rewind could not write again, such as recovered ones. A truncation that meets a full
    /// disk needs a rewind, and would otherwise take the directory offline. Needs no disk space.
    fn flush_unless_in_memory(&mut self) -> Result<(), StorageError> {
        let is_in_memory = self.state.check_in_memory(self.state.offsets.flushed_end()).is_ok();
        // After a failed flush, another one proves nothing.
        if !is_in_memory && !self.destage.must_rewind {
            self.flush_destaged()?;
        }
        Ok(())
    }

    /// Adds an empty segment at the new end, if the log starts below it and the first segment above it. Only a segment
    /// shows that the records before it are [missing](LogSegments::missing_start). Otherwise readers skip them.
    fn keep_missing_start(&self, offset: i64) -> Result<(), StorageError> {
        let end = offset.min(self.state.offsets.destaged_end());
        if self.segments.first_expected_offset() < end && end < self.segments.first_base_offset() {
            let now_ms = self.state.context.host.clock.now_ms();
            let segment = Segment::create(self.segments.partition_dir.clone(), end, now_ms)?;
            self.segments.list.write().insert(0, Arc::new(segment));
            self.segments.sync_partition_dir()?;
        }
        Ok(())
    }

    /// Truncates the segments. This is on disk when it returns.
    pub(super) fn truncate_segments(&mut self, offset: i64) -> Result<(), StorageError> {
        // A failed write after a wide gap can leave an empty segment above the written records.
        let offset = offset.min(self.state.offsets.destaged_end());
        if self.segments.list.read().last().is_none_or(|last| last.next_offset() <= offset) {
            self.state.offsets.set_destaged_end(&self.destage, offset);
            return Ok(());
        }

        self.segments.version.count_segment_truncation(&self.destage);
        // Readers can fail because of removed files, and must then try again.
        self.segments.version.count_replacement(&self.destage);

        let removed = self.remove_segments_above(offset)?;
        self.destage.unsynced.retain(|segment| segment.base_offset() <= offset);
        if removed > 0 {
            // Otherwise, a power failure could leave a gap between the last segment and a removed one.
            self.segments.sync_partition_dir()?;
        }

        self.truncate_last_segment(offset, removed > 0)?;
        self.state.offsets.set_destaged_end(&self.destage, offset);
        Ok(())
    }

    /// Removes the segments that start above an offset, from the last one on, and returns their number.
    pub(super) fn remove_segments_above(&self, offset: i64) -> Result<usize, StorageError> {
        let mut removed = 0;
        let next = || self.segments.list.write().pop_if(|last| last.base_offset() > offset);
        while let Some(last) = next() {
            if let Err(error) = self.remove_segment(&last) {
                self.push(last);
                return Err(error);
            }
            removed += 1;
        }
        Ok(removed)
    }

    /// Truncates the last segment. `reopen` is set if it was complete.
    /// After an error, the next rewind finishes the truncation.
    fn truncate_last_segment(&mut self, offset: i64, reopen: bool) -> Result<(), StorageError> {
        let Some(mut last) = self.segments.active() else { return Ok(()) };
        let base_offset = last.base_offset();
        let now_ms = self.state.context.host.clock.now_ms();
        let index_interval_bytes = self.state.config.load().index_interval_bytes;
        assert!(base_offset <= offset, "a segment of {} remains above its new end {offset}", self.state.id);

        if base_offset == offset {
            // No batch remains, so an empty file replaces it.
            last = Arc::new(Segment::create(self.segments.partition_dir.clone(), base_offset, now_ms)?);
            self.sync_segment(&last)?;
            // The segment also shows where the log starts.
            self.segments.sync_partition_dir()?;
        } else if reopen || !last.is_writable() {
            last.flush_indexes(false)?;
            let partition_dir = self.segments.partition_dir.clone();
            last = Arc::new(Segment::open(partition_dir, base_offset, now_ms, index_interval_bytes)?);
        }

        self.destage.allocated_end = 0;
        self.destage.unsynced.retain(|segment| segment.base_offset() < base_offset);
        // If the segment ended at the offset, it was not truncated, and not flushed either.
        self.destage.unsynced.push(last.clone());
        if let Some(slot) = self.segments.list.write().last_mut() {
            *slot = last.clone();
        }

        if last.next_offset() > offset {
            // The truncation also flushes the remaining records.
            let truncated = last.truncate(offset, index_interval_bytes).map_err(StorageError::from);
            // A rewind would only fail again at a damaged batch.
            if truncated.as_ref().is_err_and(|error| error.disk_error().is_some()) {
                self.destage.must_rewind = true;
            }
            truncated?;
        }
        Ok(())
    }

    fn remove_segment(&self, segment: &Segment) -> Result<(), StorageError> {
        for suffix in names::SEGMENT_FILES {
            remove_if_there(self.segments.partition_dir.disk(), &segment.path(suffix))?;
        }
        Ok(())
    }
}
