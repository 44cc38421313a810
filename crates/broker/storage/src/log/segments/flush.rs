//! Flushes the segments of a log, and the files that belong to them.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::threads::unlocked;

use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::{arrivals, names, partition_metadata};
use crate::segment::Segment;

/// A log keeps its file open if it has written this much since the last checkpoint. Only some hundred logs can do so
/// at a time, which matters because a broker can have more partitions than file descriptors.
const BUSY_BYTES_MIN: usize = 128 * 1024;

impl LogSegments {
    /// Flushes the written batches and all related files, and advances the recovery point in memory.
    pub(in crate::log) fn flush(&self) -> Result<(), StorageError> {
        let mut locked = self.lock();
        while !self.state.status.is_deleted() {
            let before = self.version.load();
            let recovery_point = locked.flush_segments()?;
            // While the lock was released, a deletion can have taken the directory away.
            if self.state.status.is_deleted() {
                break;
            }
            // The kernel reports a lost write only once, perhaps to a thread that flushed while the lock was released.
            if !self.version.load().were_segments_truncated_since(before) && !locked.destage.must_rewind {
                return locked.advance_recovery_point(recovery_point);
            }
        }
        Ok(())
    }

    /// Flushes the recovered segments, unless the journal contains all their records above the recovery point. Some of
    /// these records can be only in the page cache, and the journal must not continue after records that a power
    /// failure can still remove.
    pub(in crate::log) fn flush_recovered(
        &self,
        is_in_journal: impl FnOnce(Range<i64>) -> bool,
    ) -> Result<(), StorageError> {
        let mut locked = self.lock();
        if is_in_journal(self.state.offsets.flushed_end()..self.state.offsets.destaged_end()) {
            return Ok(());
        }
        locked.flush_destaged()
    }

    /// Returns whether the last flush has left a file open. Another checkpoint closes it if the log has become idle.
    pub(crate) fn keeps_file(&self) -> bool {
        let locked = self.lock();
        locked.destage.keeps_file && !locked.destage.finished
    }

    pub(super) fn sync_partition_dir(&self) -> Result<(), StorageError> {
        let synced = self.partition_dir.disk().sync_dir(&self.partition_dir.path);
        synced.map_err(|source| StorageError::io(&self.partition_dir.path, source))
    }
}

/// A clean shutdown.
impl LogSegments {
    /// Returns whether the files are in the same state as after a clean shutdown of Kafka.
    pub(in crate::log) fn is_finished(&self) -> bool {
        self.lock().destage.finished
    }

    /// A shutdown skips a finished log. Each write makes the log unfinished.
    pub(in crate::log) fn set_finished(&self, is_finished: bool) {
        self.lock().destage.finished = is_finished;
    }

    /// Finishes a log without a segment.
    pub(in crate::log) fn finish_empty(&self) -> Result<(), StorageError> {
        if self.state.epochs.read().last_deleted.is_some() {
            self.lock().flush_epochs()?;
        }
        self.create_first_segment()
    }

    /// Removes the zeroes after the last batch, completes the indexes, and flushes both.
    pub(in crate::log) fn finish_active(&self) -> Result<(), StorageError> {
        let Some(active) = self.active() else { return Ok(()) };
        trim(&active)?;

        if active.size() == 0 {
            active.empty_indexes()?;
        } else {
            active.seal()?;
        }

        self.lock().sync_segment(&active)?;
        active.release_file();
        Ok(())
    }
}

impl LockedSegments<'_> {
    fn advance_recovery_point(&mut self, recovery_point: i64) -> Result<(), StorageError> {
        // From now on, the journal can omit these records or note them as flushed, so their files must survive.
        if recovery_point > self.state.offsets.flushed_end() {
            self.flush_dirs()?;
        }
        self.state.offsets.note_flushed(&self.destage, recovery_point);
        self.destage.unsynced.retain(|segment| segment.next_offset() > recovery_point);

        self.remove_marks(recovery_point)?;
        self.flush_names()?;
        self.flush_epochs()?;
        self.flush_arrivals()?;
        // The recovery point rises last, because it promises that the other files match these records too.
        self.state.offsets.set_recovery_point(&self.destage, recovery_point);
        self.state.forget_aborted_below(recovery_point);
        Ok(())
    }

    /// Replaces the file of the arrivals if it is outdated. On a full disk, a later flush does so, because retention
    /// needs the recovery point to free space.
    fn flush_arrivals(&mut self) -> Result<(), StorageError> {
        if !self.state.arrivals.lock().is_changed {
            return Ok(());
        }

        let bases = self.segments.base_offsets();
        let log_start = self.state.offsets.log_start();
        let mut known = self.state.arrivals.lock();
        let spans = known.prune(log_start, &bases);
        known.is_changed = false;
        drop(known);

        let dir = &self.segments.partition_dir;
        let Err(error) = arrivals::store(dir.disk(), &dir.path.join(names::ARRIVALS), &spans) else { return Ok(()) };
        self.state.arrivals.lock().is_changed = true;
        if error.is_disk_full() { Ok(()) } else { Err(error.into()) }
    }

    /// Flushes all segments, and returns the end of their records.
    fn flush_segments(&mut self) -> Result<i64, StorageError> {
        self.rewind_if_necessary()?;
        let end_offset = self.state.offsets.destaged_end();
        self.destage.flushing_end = end_offset;
        self.release_space_ahead()?;

        let active = self.segments.active();
        let is_idle = std::mem::take(&mut self.destage.written_bytes) < BUSY_BYTES_MIN;
        self.destage.keeps_file = !is_idle;
        for segment in self.destage.unsynced.clone() {
            // The flush of the previous segment can have released the lock.
            if self.state.status.is_deleted() {
                break;
            }
            let is_active = active.as_ref().is_some_and(|active| active.base_offset() == segment.base_offset());
            if is_active {
                segment.flush_transaction_index()?
            } else {
                segment.flush_indexes(true)?
            }
            // A segment writer flushes its writes.
            if segment.next_offset() > self.state.offsets.flushed_end() {
                self.flush_segment(&segment)?;
            }
            if !is_active {
                segment.release_file();
            }
        }

        // A recovery reads the batches after the last snapshot anyway, so it also restores their index entries.
        if self.destage.indexes_are_due
            && !self.state.status.is_deleted()
            && let Some(segment) = self.segments.active()
        {
            segment.flush_sparse_indexes()?;
            self.destage.indexes_are_due = false;
        }

        // The file can be open without new records: the last checkpoint kept it, or this one has released its space.
        if is_idle && let Some(segment) = active {
            segment.release_file();
        }
        Ok(end_offset)
    }

    /// Flushes a segment. Appends that are acknowledged from memory do not wait for this.
    fn flush_segment(&mut self, segment: &Segment) -> Result<(), StorageError> {
        if !self.state.config.load().ack_from_memory {
            return self.sync_segment(segment);
        }

        let file = segment.log_file()?;
        let flush = Arc::clone(self.destage.unlocked_flush.get_or_insert_default());
        let synced = unlocked(&mut self.destage, || {
            let mut failure = flush.lock();
            file.sync_data().inspect_err(|error| *failure = Some(error.kind()))
        });
        self.note_synced(segment, synced)
    }

    /// Flushes a segment, and keeps the lock meanwhile.
    pub(super) fn sync_segment(&mut self, segment: &Segment) -> Result<(), StorageError> {
        let synced = segment.log_file()?.sync_data();
        self.note_synced(segment, synced)
    }

    fn note_synced(&mut self, segment: &Segment, synced: io::Result<()>) -> Result<(), StorageError> {
        // The kernel can have reported the lost write to a thread that still waits for the lock.
        let failure = self.destage.unlocked_flush.as_ref().and_then(|flush| flush.lock().take());
        let synced = match failure {
            Some(kind) if synced.is_ok() => Err(io::Error::from(kind)),
            _ => synced,
        };

        self.destage.must_rewind |= synced.is_err();
        synced.map_err(|source| StorageError::io(&segment.path(names::LOG), source))
    }

    /// Flushes the log files and their names, but not the indexes.
    pub(super) fn flush_records(&mut self) -> Result<(), StorageError> {
        for segment in self.destage.unsynced.clone() {
            self.sync_segment(&segment)?;
        }
        self.flush_dirs()
    }

    /// Does the same, and then counts all records of the segments as flushed.
    pub(super) fn flush_destaged(&mut self) -> Result<(), StorageError> {
        self.flush_records()?;
        self.state.offsets.note_flushed(&self.destage, self.state.offsets.destaged_end());
        Ok(())
    }

    /// Flushes the names of new files and directories.
    /// The records of a large write are not in the journal, which could restore the files.
    pub(super) fn flush_new_names(&mut self) -> Result<(), StorageError> {
        self.flush_names()?;
        self.flush_dirs()
    }

    /// Flushes the names of the segments and of their directory. Needs no disk space.
    pub(super) fn flush_dirs(&mut self) -> Result<(), StorageError> {
        self.flush_partition_dir()?;
        if self.destage.root_unsynced {
            let dir = &self.state.context.dir;
            self.segments.partition_dir.disk().sync_dir(dir).map_err(|source| StorageError::io(dir, source))?;
            self.destage.root_unsynced = false;
        }
        Ok(())
    }

    fn flush_names(&mut self) -> Result<(), StorageError> {
        // The topic id is zero if the file was removed. Apache Kafka restores a missing file, but it rejects that id.
        if self.destage.metadata_unsynced && !self.state.id.topic_id.is_zero() {
            let path = self.segments.partition_dir.path.join(partition_metadata::NAME);
            partition_metadata::store(self.segments.partition_dir.disk(), &path, self.state.id.topic_id)?;
            // The replacement of the file has also flushed its directory.
            self.destage.metadata_unsynced = false;
            self.destage.dir_unsynced = false;
            self.state.context.work.name_added();
        }
        self.flush_partition_dir()
    }

    fn flush_partition_dir(&mut self) -> Result<(), StorageError> {
        if self.destage.dir_unsynced {
            self.segments.sync_partition_dir()?;
            self.destage.dir_unsynced = false;
        }
        Ok(())
    }
}

/// Truncates the file after the last batch.
pub(super) fn trim(segment: &Segment) -> Result<(), StorageError> {
    let trimmed = segment.log_file()?.set_len(segment.size());
    trimmed.map_err(|source| StorageError::io(&segment.path(names::LOG), source))
}
