//! The steps that a repair and an erasure share. Both replace a single segment, which can be the active one.

use protocol::records::BatchHeader;

use super::Log;
use crate::cleaner::{CleanError, Output};
use crate::error::StorageError;
use crate::log_dir::LogDir;
use crate::segment::{Findings, Segment};

impl Log {
    /// Like [`rewriting`](Log::rewriting), and a shutdown waits for the work. Returns `None` if the log is busy or has changed.
    pub(super) fn try_rewriting<T>(
        &self,
        work: impl FnOnce() -> Result<T, CleanError>,
    ) -> Result<Option<T>, StorageError> {
        let _repairing = self.context.repairing.lock();
        match self.rewriting(work) {
            Ok(result) => Ok(Some(result)),
            Err(CleanError::Canceled) if self.backlog.replacement.get() => Err(StorageError::io(
                self.dir(),
                std::io::Error::other("an earlier replacement has failed. Restart the broker"),
            )),
            Err(CleanError::Canceled) => Ok(None),
            Err(CleanError::Replace(error)) => Err(error).inspect_err(|error| self.handle_disk_error(error)),
            Err(CleanError::Storage(error)) => Err(error),
            Err(error) => Err(StorageError::Failing(error.to_string().into())),
        }
    }

    pub(super) fn check_current(&self, truncation_count: u64) -> Result<(), CleanError> {
        let is_gone = self.is_closed() || self.is_deleted();
        if is_gone { Err(CleanError::Canceled) } else { self.check_not_truncated(truncation_count) }
    }

    /// Makes a segment inactive, and independent of the journal. While appends arrive, only a later call succeeds.
    pub(super) fn close_segment(&self, dir: &LogDir, segment: &Segment) -> Result<(), CleanError> {
        let is_closed = || self.segment_after(segment).is_some_and(|next| next.base_offset() <= self.recovery_point());
        if !is_closed() {
            dir.checkpoint()?;
        }
        if self.segment_after(segment).is_none() && !self.begin_empty_segment(self.recovery_point())? {
            self.writer.lock().rolls_next = true;
        }
        if is_closed() { Ok(self.persist_recovery_point()?) } else { Err(CleanError::Canceled) }
    }

    /// Creates the files of a new segment, if the disk has room for it.
    pub(super) fn begin_rewrite(&self, dir: &LogDir, base_offset: i64, size_bytes: u64) -> Result<Output, CleanError> {
        dir.check_room_for_copy(self.dir(), size_bytes)?;
        Output::create(&self.partition_dir, base_offset, self.config().index_interval_bytes)
    }

    /// Passes the batches between the corrupt ranges to `on_batch`. Further damage fails, and makes the segment a suspect.
    pub(super) fn for_each_intact_batch(
        &self,
        segment: &Segment,
        found: &Findings,
        mut on_batch: impl FnMut(&BatchHeader, &[u8]) -> Result<(), CleanError>,
    ) -> Result<(), CleanError> {
        let starts = std::iter::once(0).chain(found.corrupt_ranges.iter().map(|range| range.positions.end));
        let ends = found.corrupt_ranges.iter().map(|range| range.positions.start).chain([segment.size()]);
        let passed = starts.zip(ends).try_for_each(|(start, end)| segment.for_each_verified(start..end, &mut on_batch));
        if let Err(CleanError::Storage(StorageError::Segment(error))) = &passed {
            self.suspect_after(error, segment);
        }
        passed
    }
}
