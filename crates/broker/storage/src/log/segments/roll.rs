//! Ends the active segment, and begins the next one. The append of a batch has decided whether it rolls.

use std::sync::Arc;

use super::flush::trim;
use super::gaps::crosses_boundary;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::log::state::TailBatch;
use crate::segment::Segment;

impl LogSegments {
    /// Rolls without a batch if the segments end at `end`. Returns whether the last segment starts there now.
    pub(in crate::log) fn create_empty_segment(&self, end: i64) -> Result<bool, StorageError> {
        let mut locked = self.lock();
        let Some(active) = self.active() else { return Ok(false) };
        if active.base_offset() >= end || self.state.status.is_deleted() {
            return Ok(active.base_offset() == end);
        }
        if self.state.offsets.destaged_end() != end {
            return Ok(false);
        }

        // The final length must be on disk before the next segment exists, as in `end_segment`.
        trim(&active)?;
        active.seal()?;
        locked.sync_segment(&active)?;

        let segment = Segment::create(self.partition_dir.clone(), end, self.state.context.host.clock.now_ms())?;
        segment.release_file();
        self.sync_partition_dir()?;

        locked.destage.allocated_end = 0;
        locked.destage.finished = false;
        locked.push(Arc::new(segment));
        Ok(true)
    }

    /// Creates the files of an empty partition. They need no flush, because a start creates them again.
    /// A log that opens them flushes their names before it relies on them.
    pub(in crate::log) fn create_first_segment(&self) -> Result<(), StorageError> {
        let mut locked = self.lock();
        let base_offset = self.state.tail.read().end_offset();
        let now_ms = self.state.context.host.clock.now_ms();
        let segment = Segment::create(self.partition_dir.clone(), base_offset, now_ms)?;
        segment.empty_indexes()?;
        segment.release_file();

        locked.push(Arc::new(segment));
        locked.destage.finished = true;
        Ok(())
    }
}

impl LockedSegments<'_> {
    /// Returns the segment for a batch: the last one, or a new one.
    pub(super) fn segment_for(&mut self, first: &TailBatch) -> Result<Arc<Segment>, StorageError> {
        let active = self.segments.active();
        let base_offset = first.segment_base_offset();
        let previous_base_offset = active.as_ref().map_or(first.base_offset, |active| active.base_offset());
        match active {
            Some(active) if base_offset < active.base_offset() => {
                // The log is empty, and its first batch starts before the log start offset.
                assert_eq!(active.size(), 0, "batches are written in the order of their offsets");
                self.remove_segments_above(base_offset - 1)?;
            }
            Some(active) if !first.rolls || active.base_offset() == base_offset => return Ok(active),
            Some(active) => self.end_segment(&active)?,
            // The name of the first segment shows where the log starts.
            None if first.base_offset < base_offset => self.add_segment(first.base_offset)?.empty_indexes()?,
            None => {}
        }

        // Recovery accepts a gap across a boundary, so the earlier segments must not lose their ends.
        if crosses_boundary(previous_base_offset, base_offset) {
            self.flush_records()?;
        }
        self.add_segment(base_offset)
    }

    fn add_segment(&mut self, base_offset: i64) -> Result<Arc<Segment>, StorageError> {
        let created_ms = self.state.context.host.clock.now_ms();
        let segment = Arc::new(Segment::create(self.segments.partition_dir.clone(), base_offset, created_ms)?);
        self.destage.dir_unsynced = true;
        self.destage.allocated_end = 0;
        self.push(segment.clone());
        Ok(segment)
    }

    /// Adds a segment at the end of the list.
    pub(super) fn push(&self, segment: Arc<Segment>) {
        let mut list = self.segments.list.write();
        let follows = list.last().is_none_or(|last| last.base_offset() < segment.base_offset());
        assert!(follows, "a new segment of {} does not follow the last one", self.state.id);
        list.push(segment);
    }

    /// Completes a segment before the next one is created. Its final length must be on disk first. Otherwise recovery
    /// finds zeroes after the last batch and removes the next segment. If the topic acknowledges records from memory,
    /// the next checkpoint flushes the segment.
    fn end_segment(&mut self, segment: &Segment) -> Result<(), StorageError> {
        trim(segment)?;

        // The recovery point can reach the end of the segment without another flush.
        // A start then trusts the length of the file.
        let is_flushed_later = segment.next_offset() > self.destage.flushing_end.max(self.state.offsets.flushed_end());
        if self.state.config.load().ack_from_memory && is_flushed_later {
            self.mark_unflushed(segment.next_offset())?;
            segment.complete_indexes();
            return Ok(segment.flush_indexes(false)?);
        }

        segment.seal()?;
        self.sync_segment(segment)
    }
}
