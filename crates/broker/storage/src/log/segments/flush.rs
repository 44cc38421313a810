//! Flushes the segments of a log, and the files that belong to them.

use std::io;
use std::sync::Arc;

use host::threads::{Mutex, MutexGuard, unlocked};

use super::destage::DestageState;
use super::space_ahead::Growth;
use crate::error::StorageError;
use crate::files::{leader_epochs, names, partition_metadata};
use crate::log::{DESTAGE_BYTES, Log};
use crate::pacing::WriteThrottle;
use crate::segment::Segment;

impl Log {
    /// Writes all records to the segments that are acknowledged now, and flushes them. The journal can release them after that.
    pub(crate) fn flush_acknowledged(&self, throttle: &Mutex<&mut WriteThrottle>) -> Result<(), StorageError> {
        let end = self.acknowledged_end();
        loop {
            self.destage(&mut throttle.lock())?;
            self.flush()?;
            self.context.journal.note_checkpoint_step();
            // Before the flush, a segment writer whose own flush failed can have removed some of these records from the segments.
            // A truncation lowers the end.
            if self.is_deleted() || self.recovery_point() >= end.min(self.acknowledged_end()) {
                return Ok(());
            }
        }
    }

    /// Flushes the segments and all related files, and advances the recovery point in memory.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        if self.destage.lock().finished && self.is_flushed() {
            return Ok(());
        }
        self.checkpoint_producers()?;
        let mut state = self.destage.lock();
        while !self.is_deleted() {
            let segment_truncations = state.segment_truncations;
            let recovery_point = self.flush_segments(&mut state)?;
            // The kernel reports a lost write only once, perhaps to a thread that has flushed while the lock was released.
            if state.segment_truncations == segment_truncations && !state.must_rewind {
                self.advance_recovery_point(&mut state, recovery_point)?;
                break;
            }
        }
        Ok(())
    }

    fn advance_recovery_point(&self, state: &mut DestageState, recovery_point: i64) -> Result<(), StorageError> {
        // From now on, the journal omits these records, so it cannot restore their files.
        if recovery_point > self.durable_end_offset() {
            self.flush_dirs(state)?;
        }
        self.offsets.note_flushed(state, recovery_point);
        state.unsynced.retain(|segment| segment.next_offset() > recovery_point);
        self.remove_marks(state, recovery_point)?;
        self.flush_names(state)?;
        self.flush_epochs(state)?;
        self.offsets.set_recovery_point(state, recovery_point);
        self.forget_aborted_below(recovery_point);
        Ok(())
    }

    /// Flushes all segments, and returns the end of their records.
    fn flush_segments(&self, state: &mut MutexGuard<'_, DestageState>) -> Result<i64, StorageError> {
        self.rewind_if_necessary(state)?;
        let end_offset = self.offsets.destaged_end();
        state.flushing_end = end_offset;
        self.release_space_ahead(state)?;
        let active = self.segments.read().last().map(|segment| segment.base_offset());
        let is_idle = std::mem::take(&mut state.written_bytes) < DESTAGE_BYTES;
        for segment in state.unsynced.clone() {
            let is_active = active == Some(segment.base_offset());
            segment.flush_indexes(!is_active)?;
            // A segment writer flushes its writes.
            if segment.next_offset() > self.offsets.flushed_end() {
                self.flush_segment(state, &segment)?;
            }
            if is_idle || !is_active {
                segment.release_file();
            }
        }
        Ok(end_offset)
    }

    /// Flushes a segment. Appends that are acknowledged from memory do not wait for this.
    fn flush_segment(&self, state: &mut MutexGuard<'_, DestageState>, segment: &Segment) -> Result<(), StorageError> {
        if !self.config.load().ack_from_memory {
            return sync_segment(state, segment);
        }
        let file = segment.log_file()?;
        let flush = Arc::clone(state.unlocked_flush.get_or_insert_default());
        let synced = unlocked(state, || {
            let mut failure = flush.lock();
            file.sync_data().inspect_err(|error| *failure = Some(error.kind()))
        });
        note_synced(state, segment, synced)
    }

    /// Flushes the log files and their names, but not the indexes.
    pub(in crate::log) fn flush_records(&self, state: &mut DestageState) -> Result<(), StorageError> {
        state.unsynced.clone().iter().try_for_each(|segment| sync_segment(state, segment))?;
        self.flush_dirs(state)
    }

    /// Completes a segment before the next one is created. Its final length must be on disk first. Otherwise recovery finds zeroes after the
    /// last batch and removes the next segment. If the topic acknowledges records from memory, the next checkpoint flushes the segment.
    pub(in crate::log) fn end_segment(&self, state: &mut DestageState, segment: &Segment) -> Result<(), StorageError> {
        trim(segment)?;
        // The recovery point can reach the end of the segment without another flush. A start then trusts the length of the file.
        let is_flushed_later = segment.next_offset() > state.flushing_end.max(self.offsets.flushed_end());
        if self.config.load().ack_from_memory && is_flushed_later {
            self.mark_unflushed(state, segment.next_offset())?;
            segment.complete_indexes();
            return Ok(segment.flush_indexes(false)?);
        }
        segment.seal()?;
        sync_segment(state, segment)
    }

    pub(in crate::log) fn growth(&self, segment_bytes: u64, recent_bytes: usize) -> Growth {
        let segment_bytes_max = u64::from(self.config.load().segment_bytes);
        Growth { segment_bytes, segment_bytes_max, recent_bytes: recent_bytes as u64 }
    }

    /// Releases reserved space that the log will not need soon.
    fn release_space_ahead(&self, state: &mut DestageState) -> Result<(), StorageError> {
        let Some(active) = self.segments.read().last().cloned() else { return Ok(()) };
        let reserved_bytes = state.allocated_end.saturating_sub(active.size());
        let growth = self.growth(active.size(), state.written_bytes);
        let ahead_bytes_max = self.context.space_limits.segment_ahead_bytes;
        if let Some(ahead_bytes) = growth.shrunk_ahead_bytes(reserved_bytes, ahead_bytes_max) {
            let end = active.size() + ahead_bytes;
            let truncated = active.log_file()?.set_len(end);
            truncated.map_err(|source| StorageError::io(&active.path(names::LOG), source))?;
            state.allocated_end = end;
        }
        Ok(())
    }

    /// Returns whether the log still has reserved disk space. Another checkpoint releases it if the log has become idle.
    pub(crate) fn reserves_space(&self) -> bool {
        let state = self.destage.lock();
        self.segments.read().last().is_some_and(|active| state.allocated_end > active.size())
    }

    /// Flushes the names of new files and directories. The records of a large write are not in the journal, which could restore the files.
    pub(in crate::log) fn flush_new_names(&self, state: &mut DestageState) -> Result<(), StorageError> {
        self.flush_names(state)?;
        self.flush_dirs(state)
    }

    /// Flushes the names of the segments and of their directory. Needs no disk space.
    pub(in crate::log) fn flush_dirs(&self, state: &mut DestageState) -> Result<(), StorageError> {
        self.flush_partition_dir(state)?;
        if state.root_unsynced {
            let dir = &self.context.dir;
            self.partition_dir.disk.sync_dir(dir).map_err(|source| StorageError::io(dir, source))?;
            state.root_unsynced = false;
        }
        Ok(())
    }

    fn flush_names(&self, state: &mut DestageState) -> Result<(), StorageError> {
        // The topic id is zero if the file was removed. Apache Kafka restores a missing file, but it rejects that id.
        if state.metadata_unsynced && !self.id.topic_id.is_zero() {
            let path = self.partition_dir.path.join(partition_metadata::NAME);
            partition_metadata::store(&*self.partition_dir.disk, &path, self.id.topic_id)?;
            // The replacement of the file has also flushed its directory.
            (state.metadata_unsynced, state.dir_unsynced) = (false, false);
            self.context.work.name_added();
        }
        self.flush_partition_dir(state)
    }

    fn flush_partition_dir(&self, state: &mut DestageState) -> Result<(), StorageError> {
        if state.dir_unsynced {
            self.sync_partition_dir()?;
            state.dir_unsynced = false;
        }
        Ok(())
    }

    /// Replaces the leader epoch file if it is outdated. It is on disk when this returns.
    pub(in crate::log) fn flush_epochs(&self, state: &mut DestageState) -> Result<(), StorageError> {
        let mut epochs = self.epochs.read().clone();
        let has_committed_record = self.status.has_role() && self.high_watermark() > self.local_log_start_offset();
        if !has_committed_record {
            epochs = epochs.with_last_deleted();
        }
        if epochs.ends() == state.stored_epochs {
            return Ok(());
        }
        let path = self.partition_dir.path.join(leader_epochs::NAME);
        leader_epochs::store(&*self.partition_dir.disk, &path, &epochs)?;
        state.stored_epochs = epochs.ends();
        Ok(())
    }

    /// Leaves the segments in the same state as Kafka after a clean shutdown: no zeroes after the last batch, complete indexes, everything
    /// flushed. All batches must be in the segments.
    pub(crate) fn finish(&self) -> Result<(), StorageError> {
        // The next start must recover a log whose truncation has failed.
        self.check_not_truncating()?;
        if self.segments.read().is_empty() {
            if self.last_deleted_epoch().is_some() {
                self.flush_epochs(&mut self.destage.lock())?;
            }
            return self.create_first_segment();
        }
        if self.destage.lock().finished {
            return Ok(());
        }
        self.flush()?;
        let active = self.segments.read().last().cloned();
        if let Some(active) = active {
            trim(&active)?;
            if active.size() == 0 {
                active.empty_indexes()?;
            } else {
                active.seal()?;
            }
            sync_segment(&mut self.destage.lock(), &active)?;
            active.release_file();
        }
        self.store_last_snapshot()?;
        self.destage.lock().finished = true;
        Ok(())
    }

    /// Creates the files of an empty partition. They need no flush, because a start creates them again.
    pub(in crate::log) fn create_first_segment(&self) -> Result<(), StorageError> {
        let mut state = self.destage.lock();
        let (base_offset, now_ms) = (self.log_end_offset(), self.context.host.clock.now_ms());
        let segment = Segment::create(self.partition_dir.clone(), base_offset, now_ms)?;
        segment.empty_indexes()?;
        segment.release_file();
        self.segments.write().push(Arc::new(segment));
        state.finished = true;
        Ok(())
    }

    /// Returns whether all appended records are flushed in segments.
    pub(crate) fn is_flushed(&self) -> bool {
        self.recovery_point() == self.log_end_offset()
    }
}

/// Flushes a segment while no other thread can write to the log.
pub(in crate::log) fn sync_segment(state: &mut DestageState, segment: &Segment) -> Result<(), StorageError> {
    let synced = segment.log_file()?.sync_data();
    note_synced(state, segment, synced)
}

fn note_synced(state: &mut DestageState, segment: &Segment, synced: io::Result<()>) -> Result<(), StorageError> {
    // The kernel can have reported the lost write to a thread that still waits for the lock.
    let failure = state.unlocked_flush.as_ref().and_then(|flush| flush.lock().take());
    let synced = synced.and(failure.map_or(Ok(()), |kind| Err(kind.into())));
    state.must_rewind |= synced.is_err();
    synced.map_err(|source| StorageError::io(&segment.path(names::LOG), source))
}

/// Truncates the file after the last batch.
pub(in crate::log) fn trim(segment: &Segment) -> Result<(), StorageError> {
    let trimmed = segment.log_file()?.set_len(segment.size());
    trimmed.map_err(|source| StorageError::io(&segment.path(names::LOG), source))
}
