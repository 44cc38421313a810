//! Writes durable batches to the segments, and flushes the segments.

use std::io;
use std::sync::Arc;

use host::File;
use host::threads::Mutex;
use protocol::records::BatchHeader;

use super::flush::sync_segment;
use super::gaps::crosses_boundary;
use crate::error::StorageError;
use crate::files::leader_epochs::EpochStart;
use crate::files::names;
use crate::log::state::TailBatch;
use crate::log::{DESTAGE_BYTES, Log};
use crate::pacing::WriteThrottle;
use crate::segment::Segment;

/// Writes of at least this size reserve disk space for later writes.
const RESERVING_BYTES_MIN: usize = 16 * 1024;

/// The state of the last segments.
#[derive(Default)]
pub(in crate::log) struct DestageState {
    /// Segments with writes that are not flushed.
    pub(in crate::log) unsynced: Vec<Arc<Segment>>,
    /// The offsets of the files that [mark](super::unflushed) unflushed segments.
    pub(in crate::log) unflushed_ends: Vec<i64>,
    /// The directory has new entries that are not flushed.
    pub(in crate::log) dir_unsynced: bool,
    /// `partition.metadata` exists but is not flushed.
    pub(in crate::log) metadata_unsynced: bool,
    /// First and last entry of the leader epoch file.
    pub(in crate::log) stored_epochs: Option<(EpochStart, EpochStart)>,
    /// The log directory has the new entry of this log, which is not flushed.
    pub(in crate::log) root_unsynced: bool,
    /// Size of the active segment's file, including the preallocated space. 0 if it is unknown.
    pub(in crate::log) allocated_end: u64,
    pub(in crate::log) written_bytes: usize,
    /// The end of the records in the last flush, which can still be running.
    pub(in crate::log) flushing_end: i64,
    /// The files are in the same state as after a clean shutdown of Kafka.
    pub(in crate::log) finished: bool,
    /// A flush has failed. The kernel drops data that it could not write, and a second flush would succeed although the data is lost.
    pub(in crate::log) must_rewind: bool,
    /// A flush that releases the lock of this state holds this inner lock. It leaves its error here, until a thread sets `must_rewind`.
    pub(in crate::log) unlocked_flush: Option<Arc<Mutex<Option<io::ErrorKind>>>>,
    /// A failed write can have left whole batches after the end of the active segment.
    pub(in crate::log) has_failed_write: bool,
    /// Offsets of the last two producer snapshots that do not belong to a segment.
    pub(in crate::log) kept_snapshots: [Option<i64>; 2],
    /// Rises whenever the segments lose their last batches: in a truncation, and also after a failed flush.
    pub(in crate::log) segment_truncations: u64,
}

/// Extends the file of a growing segment if it is too small for the next `bytes`. Reserves space for later writes, too: the blocks of the file
/// are then contiguous, and flushes do not have to store a new size.
pub(super) fn extend(
    log: &Log,
    segment: &Segment,
    file: &dyn File,
    bytes: usize,
    state: &mut DestageState,
) -> io::Result<()> {
    let end = segment.size() + bytes as u64;
    if end <= state.allocated_end {
        return Ok(());
    }
    let growth = log.growth(end, state.written_bytes + bytes);
    let target = end + growth.ahead_bytes(log.context.space_limits.segment_ahead_bytes);
    match file.extend(target) {
        // Continue without a reserve. The write itself only needs its own space.
        Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
        extended => extended?,
    }
    state.allocated_end = target;
    Ok(())
}

impl Log {
    /// Writes all acknowledged batches to the segments.
    pub(crate) fn destage(&self, throttle: &mut WriteThrottle) -> Result<(), StorageError> {
        let mut state = self.destage.lock();
        self.backlog.destage.set(false);
        while !self.is_deleted() {
            self.rewind_if_necessary(&mut state)?;
            let limit = self.acknowledged_end();
            let chunk_bytes = self.context.chunk_bytes(throttle).map(|bytes| bytes.min(DESTAGE_BYTES));
            let run = self.tail.read().next_to_destage(limit, chunk_bytes.unwrap_or(DESTAGE_BYTES));
            if run.is_empty() {
                self.backlog.clear_ready();
                return Ok(());
            }
            let segment = self.begin_write(&mut state, &run[0])?;
            let size = self.destage_run(&mut state, &segment, &run)?;
            // Otherwise the checkpoint would send all chunks to the disk at once. A small rest can wait for it.
            if chunk_bytes.is_some_and(|bytes| size >= bytes / 2) {
                sync_segment(&mut state, &segment)?;
            }
            self.context.pause_after_write(throttle, size);
        }
        Ok(())
    }

    /// Writes batches at the end of a segment, and returns their size.
    fn destage_run(
        &self,
        state: &mut DestageState,
        segment: &Segment,
        run: &[TailBatch],
    ) -> Result<usize, StorageError> {
        let buffers: Vec<&[u8]> = run.iter().map(|batch| &batch.bytes[..]).collect();
        let size: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        let mut write = || {
            let file = segment.log_file().map_err(io::Error::other)?;
            if size >= RESERVING_BYTES_MIN {
                extend(self, segment, &*file, size, state)?;
            }
            file.write_buffers_at(&buffers, segment.size())
        };
        let written = write();
        state.has_failed_write |= written.is_err();
        written.map_err(|source| StorageError::io(&segment.path(names::LOG), source))?;
        self.note_written(state, segment, run)?;
        Ok(size)
    }

    /// Returns the segment for the next write, which starts with this batch.
    pub(in crate::log) fn begin_write(
        &self,
        state: &mut DestageState,
        first: &TailBatch,
    ) -> Result<Arc<Segment>, StorageError> {
        state.finished = false;
        let segment = self.segment_for(state, first)?;
        if !state.unsynced.iter().any(|known| Arc::ptr_eq(known, &segment)) {
            state.unsynced.push(segment.clone());
        }
        Ok(segment)
    }

    /// Adds written batches to their segment. After this, readers can look for them in the file.
    pub(in crate::log) fn note_written(
        &self,
        state: &mut DestageState,
        segment: &Segment,
        run: &[TailBatch],
    ) -> Result<(), StorageError> {
        let index_interval_bytes = self.config.load().index_interval_bytes;
        let mut bytes = 0;
        for batch in run {
            let header = BatchHeader::parse(&batch.bytes).map_err(|source| invalid_batch(&source))?;
            segment.append(&header, index_interval_bytes);
            bytes += batch.bytes.len();
        }
        let end = run.last().map_or(0, |last| last.last_offset + 1);
        self.hand_over_aborted(segment, run.first().map_or(end, |first| first.base_offset), end);
        self.offsets.set_destaged_end(state, end);
        self.tail.write().note_destaged(run.len());
        state.written_bytes += bytes;
        self.backlog.subtract_ready(bytes);
        Ok(())
    }

    /// Returns the segment for a batch: the last one, or a new one.
    fn segment_for(&self, state: &mut DestageState, first: &TailBatch) -> Result<Arc<Segment>, StorageError> {
        let (active, base_offset) = (self.segments.read().last().cloned(), first.segment_base_offset());
        let previous_base_offset = active.as_ref().map_or(first.base_offset, |active| active.base_offset());
        match active {
            Some(active) if base_offset < active.base_offset() => {
                // The log is empty, and its first batch starts before the log start offset.
                assert_eq!(active.size(), 0, "batches are written in the order of their offsets");
                self.remove_segments_above(base_offset - 1)?;
            }
            Some(active) if !first.rolls || active.base_offset() == base_offset => return Ok(active),
            Some(active) => self.end_segment(state, &active)?,
            // The name of the first segment shows where the log starts.
            None if first.base_offset < base_offset => self.add_segment(state, first.base_offset)?.empty_indexes()?,
            None => {}
        }
        if crosses_boundary(previous_base_offset, base_offset) {
            self.flush_records(state)?;
        }
        self.add_segment(state, base_offset)
    }

    fn add_segment(&self, state: &mut DestageState, base_offset: i64) -> Result<Arc<Segment>, StorageError> {
        let created_ms = self.context.host.clock.now_ms();
        let segment = Arc::new(Segment::create(self.partition_dir.clone(), base_offset, created_ms)?);
        state.dir_unsynced = true;
        state.allocated_end = 0;
        self.segments.write().push(segment.clone());
        Ok(segment)
    }
}

fn invalid_batch(source: &protocol::records::BatchError) -> StorageError {
    StorageError::Failing(source.to_string().into())
}
