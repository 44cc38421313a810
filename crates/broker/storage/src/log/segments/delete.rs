//! Deletes the oldest segments, or all of them. `log::retention` decides which ones have expired.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host::OpenMode;

use super::LogSegments;
use super::snapshots::snapshot_path;
use crate::error::StorageError;
use crate::files::{is_full, names};
use crate::log::retention::LogBounds;
use crate::segment::{FileState, Segment};

/// The state of a log, as input for retention.
pub(in crate::log) struct RetentionFacts {
    pub(in crate::log) segments: Vec<Arc<Segment>>,
    pub(in crate::log) unwritten: UnwrittenBatches,
    pub(in crate::log) bounds: LogBounds,
}

/// Batches that belong to the last segment but are not written to it yet.
pub(in crate::log) struct UnwrittenBatches {
    /// End offset of the segment, exclusive.
    pub(in crate::log) end_offset: i64,
    pub(in crate::log) bytes: u64,
    /// `None` if there are no such batches.
    pub(in crate::log) max_timestamp: Option<i64>,
    /// Whether another segment starts after them.
    pub(in crate::log) is_followed: bool,
}

impl LogSegments {
    /// Reads the state while no batch can be written to a segment, so that it is consistent.
    pub(in crate::log) fn retention_facts(&self, committed_end: i64, now_ms: i64) -> RetentionFacts {
        let _locked = self.lock();
        let segments = self.all();
        let active = segments.last().map(|segment| segment.base_offset());
        RetentionFacts {
            unwritten: self.unwritten(active, now_ms),
            segments,
            bounds: LogBounds {
                log_start: self.state.offsets.log_start().max(self.state.tier.start().min(committed_end)),
                high_watermark: self.state.offsets.high_watermark().min(committed_end),
                size: self.size_with_unwritten(),
            },
        }
    }

    /// Returns the batches that belong to the last segment but are not written to it yet.
    fn unwritten(&self, active: Option<i64>, now_ms: i64) -> UnwrittenBatches {
        let tail = self.state.tail.read();
        let mut unwritten =
            UnwrittenBatches { end_offset: tail.end_offset(), bytes: 0, max_timestamp: None, is_followed: false };
        for batch in tail.since(self.state.offsets.destaged_end()) {
            if batch.rolls && active != Some(batch.base_offset) {
                unwritten.end_offset = batch.base_offset;
                unwritten.is_followed = true;
                break;
            }
            unwritten.bytes += batch.bytes.len() as u64;
            // A batch without a timestamp counts as new.
            let timestamp = if batch.max_timestamp < 0 { now_ms } else { batch.max_timestamp };
            unwritten.max_timestamp = unwritten.max_timestamp.max(Some(timestamp));
        }
        unwritten
    }

    /// Returns the base offset of the first segment that the log still needs.
    pub(in crate::log) fn first_needed_offset(&self) -> Option<i64> {
        let removed_count = self.below_start().len();
        self.list.read().get(removed_count).map(|segment| segment.base_offset())
    }

    /// Removes the segments before `first_kept` that end at or below the log start offset, and returns their number.
    pub(in crate::log) fn delete_below_start(
        &self,
        first_kept: i64,
        has_producers: bool,
    ) -> Result<usize, StorageError> {
        let mut locked = self.lock();
        if !self.below_start().is_empty() {
            locked.complete_swap()?;
        }

        let mut removed = self.below_start();
        // The start can have passed the reserved snapshot meanwhile.
        removed.retain(|segment| segment.base_offset() < first_kept);
        if removed.is_empty() || self.state.status.is_deleted() {
            return Ok(0);
        }

        // Compaction or a truncation can have changed the segments since the choice of `first_kept`.
        let next_base = self.list.read()[removed.len()].base_offset();
        if has_producers && next_base != first_kept {
            return Ok(0);
        }

        self.sync_snapshot(next_base)?;
        let needs_mark = has_producers && removed.len() > 1;
        let mark = if needs_mark { Some(self.mark_deletion(&removed, next_base)?) } else { None };

        let mut files = Vec::new();
        for segment in &removed {
            self.mark_deleted(segment, &mut files)?;
        }
        self.sync_partition_dir()?;
        // Remove the mark only after the renames are durable. Until then, a start needs it to finish the deletion.
        if let Some(mark) = mark {
            // After a failure, the next start removes it.
            let _ = self.partition_dir.disk().remove_file(&mark);
        }

        let mut list = self.list.write();
        assert!(removed.len() < list.len(), "retention deletes the active segment of {}", self.state.id);
        list.drain(..removed.len());
        drop(list);
        self.retry_rebuilds();

        let is_removed = |segment: &Arc<Segment>| removed.iter().any(|removed| Arc::ptr_eq(removed, segment));
        locked.destage.unsynced.retain(|segment| !is_removed(segment));
        self.remove_later(files);
        Ok(removed.len())
    }

    /// Returns the segments without remaining records whose successors are on disk, unless a replay needs them.
    fn below_start(&self) -> Vec<Arc<Segment>> {
        let start = self.state.offsets.log_start().min(self.state.deletable_end());
        let segments = self.list.read();
        let count = segments.windows(2).take_while(|pair| pair[1].base_offset() <= start).count();
        segments[..count].to_vec()
    }

    /// Flushes the producer snapshot of a segment. It cannot be rebuilt after the older records are deleted.
    fn sync_snapshot(&self, base_offset: i64) -> Result<(), StorageError> {
        let path = snapshot_path(&self.partition_dir, base_offset);
        let synced = match self.partition_dir.disk().open(&path, OpenMode::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_full(error.kind()) => return Ok(()),
            opened => opened.and_then(|file| file.sync_data()),
        };
        synced.map_err(|source| StorageError::io(&path, source))
    }

    /// Renames the files of a segment and the producer snapshot at its start, with the suffix `.deleted`.
    fn mark_deleted(&self, segment: &Segment, files: &mut Vec<PathBuf>) -> Result<(), StorageError> {
        // A crash must not leave the segment without its snapshot.
        segment.rename_files(FileState::Deleted)?;

        let snapshot = snapshot_path(&self.partition_dir, segment.base_offset());
        let mut target = snapshot.clone().into_os_string();
        target.push(names::DELETED);
        let target = PathBuf::from(target);
        match self.partition_dir.disk().rename(&snapshot, &target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.map_err(|source| StorageError::io(&snapshot, source))?,
        }

        files.extend(names::SEGMENT_FILES.map(|suffix| segment.path(suffix)));
        files.push(target);
        Ok(())
    }

    /// Removes files after `file.delete.delay.ms`, so that their readers can finish.
    pub(super) fn remove_later(&self, files: Vec<PathBuf>) {
        let delay_ms = u64::try_from(self.state.config.load().file_delete_delay_ms).unwrap_or(0);
        self.state.context.remove_after(files, Duration::from_millis(delay_ms));
    }

    /// Marks the log as deleted, frees its tail, and calls `remove_dir` while no thread can write to the directory.
    pub(in crate::log) fn delete_all<T>(&self, remove_dir: impl FnOnce() -> T) -> T {
        let _locked = self.lock();
        self.state.status.mark_deleted();
        self.partition_dir.fence();
        let cost = self.state.tail.write().clear();
        self.state.context.budget.give_back(cost);
        remove_dir()
    }
}
