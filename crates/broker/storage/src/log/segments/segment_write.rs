//! Writes new batches straight to their segment, and flushes it before the records are acknowledged.

use std::io;
use std::sync::Arc;

use super::destage::{DestageState, extend};
use super::flush::sync_segment;
use crate::error::StorageError;
use crate::files::names;
use crate::log::Log;
use crate::log::state::TailBatch;
use crate::segment::Segment;

/// Largest size of a write, unless a single batch is larger.
const WRITE_BYTES_MAX: usize = 4 * 1024 * 1024;

impl Log {
    /// Writes the next batches of the tail to their segment, including those that are only in the journal. Returns whether a segment writer
    /// must call this again. Blocks on disk I/O.
    pub(crate) fn write_segment(self: &Arc<Self>) -> bool {
        let written = self.write_next_run();
        self.announce_high_watermark();
        if let Err(error) = &written
            && !self.is_deleted()
        {
            self.context.note_failed_write(error);
        }
        let continues = self.end_segment_write(written.is_err());
        self.context.announcer.announce();
        self.evict_outside_window();
        self.context.sweep_tails_if_due();
        continues
    }

    fn write_next_run(&self) -> Result<(), StorageError> {
        let mut state = self.destage.lock();
        if self.is_deleted() || self.status.is_broken() || self.must_use_journal() {
            return Ok(());
        }
        self.rewind_if_necessary(&mut state)?;
        let run = self.tail.read().next_to_destage(i64::MAX, WRITE_BYTES_MAX);
        if run.is_empty() {
            return Ok(());
        }
        let flushes = !self.config.load().ack_from_memory;
        let written = self.write_run(&mut state, &run, flushes);
        if written.is_err() && !self.is_deleted() {
            state.has_failed_write = true;
            self.discard_failed_write(&mut state).or_else(|error| {
                // The journal would continue after records that the disk may have lost, and a start would take the loss for a legal gap.
                if self.durable_end_offset() < self.acknowledged_end() {
                    self.check_in_memory(self.durable_end_offset())?;
                }
                Err(error)
            })?;
        }
        written
    }

    fn write_run(&self, state: &mut DestageState, run: &[TailBatch], flushes: bool) -> Result<(), StorageError> {
        let segment = self.begin_write(state, &run[0])?;
        if flushes {
            self.flush_new_names(state)?;
            self.flush_earlier_segments(state, &segment)?;
        }
        let begun = self.context.host.clock.monotonic();
        let size = self.write_batches(state, &segment, run)?;
        if flushes {
            sync_segment(state, &segment)?;
        }
        self.note_written(state, &segment, run)?;
        let end = self.offsets.destaged_end();
        if flushes {
            self.offsets.note_flushed(state, end);
        } else if self.context.budget.is_overfull() {
            // The page cache has these batches.
            self.evict(end);
        } else {
            self.evict(self.window_start_offset());
        }
        // Raise it while no other thread can truncate the log. The setting can have changed since the write.
        self.offsets.acknowledge_destaged(state);
        let took = self.context.host.clock.monotonic().saturating_sub(begun);
        self.context.note_segment_write(size as u64, flushes.then_some(took));
        Ok(())
    }

    fn write_batches(
        &self,
        state: &mut DestageState,
        segment: &Segment,
        run: &[TailBatch],
    ) -> Result<usize, StorageError> {
        let buffers: Vec<&[u8]> = run.iter().map(|batch| &batch.bytes[..]).collect();
        let size: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        let mut write = || {
            let file = segment.log_file().map_err(io::Error::other)?;
            extend(self, segment, &*file, size, state)?;
            file.write_buffers_at(&buffers, segment.size())
        };
        write().map_err(|source| StorageError::io(&segment.path(names::LOG), source))?;
        Ok(size)
    }

    /// Flushes the records that are still only in the page cache, in segments before the active one.
    fn flush_earlier_segments(&self, state: &mut DestageState, active: &Segment) -> Result<(), StorageError> {
        let flushed_end = self.offsets.flushed_end();
        let is_unflushed = |segment: &&Arc<Segment>| {
            segment.base_offset() < active.base_offset() && segment.next_offset() > flushed_end
        };
        let earlier: Vec<Arc<Segment>> = state.unsynced.iter().filter(is_unflushed).cloned().collect();
        earlier.iter().try_for_each(|segment| sync_segment(state, segment))
    }

    /// Removes what a failed write has left after the last batch. Otherwise, a start after a crash could find these records instead of later
    /// ones with the same offsets. After this, all records in the segments are flushed.
    pub(in crate::log) fn discard_failed_write(&self, state: &mut DestageState) -> Result<(), StorageError> {
        self.rewind_if_necessary(state)?;
        let Some(active) = self.trim_last_segment(state)? else { return Ok(()) };
        self.flush_earlier_segments(state, &active)?;
        self.flush_dirs(state)?;
        self.offsets.note_flushed(state, self.offsets.destaged_end());
        state.has_failed_write = false;
        Ok(())
    }
}
