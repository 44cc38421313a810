//! Restores the segments after a failed write or flush. Unlike a truncation, this removes no acknowledged record.

use std::sync::Arc;

use super::flush::trim;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::segment::Segment;

impl LogSegments {
    /// Removes the bytes of lost appends from the segments, because new records will have the same offsets.
    pub(in crate::log) fn remove_unacknowledged_writes(&self) -> Result<(), StorageError> {
        let mut locked = self.lock();
        if self.state.status.is_deleted() {
            return Ok(());
        }

        locked.truncate_segments(i64::MAX)?;
        if locked.destage.has_failed_write {
            locked.discard_failed_write()?;
        }
        Ok(())
    }
}

impl LockedSegments<'_> {
    /// Removes what a failed write has left after the last batch. Otherwise, a start after a crash could find these
    /// records instead of later ones with the same offsets. After this, all records in the segments are flushed.
    pub(super) fn discard_failed_write(&mut self) -> Result<(), StorageError> {
        self.rewind_if_necessary()?;
        let Some(active) = self.trim_last_segment()? else { return Ok(()) };

        self.flush_earlier_segments(&active)?;
        self.flush_dirs()?;
        self.state.offsets.note_flushed(&self.destage, self.state.offsets.destaged_end());
        self.destage.has_failed_write = false;
        Ok(())
    }

    /// Truncates the segments to the flushed records if a flush has failed.
    /// Later batches are still in memory and are written again.
    pub(super) fn rewind_if_necessary(&mut self) -> Result<(), StorageError> {
        if self.destage.must_rewind {
            self.rewind()?;
            self.destage.must_rewind = false;
        }
        Ok(())
    }

    fn rewind(&mut self) -> Result<(), StorageError> {
        let flushed_end = self.state.offsets.flushed_end();
        // Otherwise the next start reads them from the journal.
        self.state.check_in_memory(flushed_end)?;

        self.truncate_segments(flushed_end)?;
        self.state.tail.write().undestage_from(flushed_end);

        // The failed flush can have been that of a truncation.
        if let Some(last) = self.trim_last_segment()? {
            last.finish_index_truncation()?;
        }
        Ok(())
    }

    /// Removes all bytes after the last batch of the log, and flushes that. Returns the last segment.
    fn trim_last_segment(&mut self) -> Result<Option<Arc<Segment>>, StorageError> {
        self.destage.allocated_end = 0;
        let Some(last) = self.segments.active() else { return Ok(None) };
        trim(&last)?;
        self.sync_segment(&last)?;
        Ok(Some(last))
    }
}
