//! Applies the decisions of retention: advances the log start offset, replaces an expired active segment, and deletes files.

mod rules;
mod start;
mod tiered;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host::OpenMode;

pub use rules::{DeletionRefusal, RetentionRules};
pub(super) use tiered::TierBounds;

use super::Log;
use super::producer_state::{PendingSnapshot, snapshot_path};
use super::segments::{sync_segment, trim};
use crate::error::StorageError;
use crate::files::{is_full, names};
use crate::journal::Lsn;
use crate::segment::{FileState, Segment};
use rules::{Expired, LogBounds, SegmentExtent, expired};

/// What retention must do with a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionPlan {
    pub(crate) expired: Expired,
    /// The new log start offset.
    pub(crate) start: i64,
    /// The end of the log, if all its records have expired. A new segment starts there, so that the last one can be deleted or tiered.
    pub(crate) rolls_at: Option<i64>,
    /// Some expired records are not flushed to a segment yet.
    pub(crate) needs_flush: bool,
}

/// The state of a log, as input for retention.
struct Snapshot {
    segments: Vec<Arc<Segment>>,
    unwritten: Unwritten,
    bounds: LogBounds,
}

/// Batches that belong to the last segment but are not written to it yet.
struct Unwritten {
    /// End offset of the segment, exclusive.
    end_offset: i64,
    bytes: u64,
    /// `None` if there are no such batches.
    max_timestamp: Option<i64>,
    /// Whether another segment starts after them.
    is_followed: bool,
}

impl Log {
    /// Returns what has expired at `now_ms`, or `None`.
    pub(crate) fn plan_retention(&self, now_ms: i64) -> Result<Option<RetentionPlan>, StorageError> {
        let Snapshot { segments, unwritten, bounds } = self.retention_snapshot(now_ms);
        let extents = extents(&segments, &unwritten);
        let config = self.config.load();
        let rules = config.local_retention.unwrap_or(config.retention);
        let largest = |number: usize| {
            let unwritten = unwritten.max_timestamp.filter(|_| number + 1 == segments.len());
            match segments[number].largest_timestamp()?.max(unwritten.unwrap_or(i64::MIN)) {
                // The tier keeps these records longer, so a producer's wrong clock need not fill the disk (KAFKA-20609).
                largest if largest > now_ms && rules.ms != config.retention.ms => segments[number].modified_ms(),
                largest => Ok(largest),
            }
        };
        let expired = expired(&extents, &rules, &bounds, now_ms, largest)?;
        if expired.is_next_in_future {
            let segment = segments.get(expired.count()).map(|segment| segment.base_offset());
            tracing::warn!(log = %self.id, segment, "a timestamp in the future keeps this segment from expiring");
        }
        let end_of = |expired: Expired| extents[..expired.count()].last().map(|last| last.end_offset);
        let rolls_at = end_of(expired).filter(|_| expired.count() == extents.len());
        let limit = config.local_retention.map_or(i64::MAX, |_| self.stored_end().max(bounds.log_start));
        let expired = expired.below(&extents, limit);
        let Some(start) = end_of(expired).or(rolls_at.map(|_| bounds.log_start)) else { return Ok(None) };
        Ok(Some(RetentionPlan {
            expired,
            start,
            rolls_at,
            needs_flush: rolls_at.unwrap_or(start) > self.recovery_point() || unwritten.is_followed,
        }))
    }

    /// Reads the state while no batch can be written to a segment, so that it is consistent.
    fn retention_snapshot(&self, now_ms: i64) -> Snapshot {
        // A log without a role must not take all its records for committed.
        let committed_end = self.known_high_watermark();
        let _state = self.destage.lock();
        let segments = self.segments.read().clone();
        let active = segments.last().map(|segment| segment.base_offset());
        Snapshot {
            unwritten: self.unwritten(active, now_ms),
            segments,
            bounds: LogBounds {
                log_start: self.local_log_start_offset().max(self.tier_start().min(committed_end)),
                high_watermark: self.high_watermark().min(committed_end),
                size: self.size_bytes(),
            },
        }
    }

    /// Returns the batches that belong to the last segment but are not written to it yet.
    fn unwritten(&self, active: Option<i64>, now_ms: i64) -> Unwritten {
        let tail = self.tail.read();
        let mut unwritten =
            Unwritten { end_offset: tail.end_offset(), bytes: 0, max_timestamp: None, is_followed: false };
        for batch in tail.since(self.offsets.destaged_end()) {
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

    /// Starts to advance the log start offset, and returns the journal position to wait for. Returns `None` if the log already starts
    /// there, or if new records in the active segment make the plan obsolete.
    pub(crate) fn begin_retention(self: &Arc<Self>, plan: &RetentionPlan) -> Result<Option<Lsn>, StorageError> {
        if let Some(end) = plan.rolls_at
            && !self.begin_empty_segment(end)?
            && plan.start == end
        {
            return Ok(None);
        }
        // A start without a snapshot would keep `drop_expired_segments` from choosing a lower one that frees space.
        if !self.reserve_snapshot(plan.start) {
            return Ok(None);
        }
        self.submit_start(plan.start)
    }

    /// Creates an empty segment at the end of the log. Returns whether the last segment starts there now. The segment and the producer
    /// snapshot are on disk when this returns.
    pub(super) fn begin_empty_segment(&self, end: i64) -> Result<bool, StorageError> {
        if !self.roll_at(end) {
            return Ok(false);
        }
        if !self.create_empty_segment(end)? {
            return Ok(false);
        }
        self.checkpoint_producers()?;
        Ok(true)
    }

    /// Makes the next append start a new segment if `end` is still the log end offset.
    fn roll_at(&self, end: i64) -> bool {
        let mut writer = self.writer.lock();
        let at_end = self.log_end_offset() == end && self.offsets.destaged_end() == end;
        if at_end && self.check_usable().is_ok() {
            let snapshot = PendingSnapshot::at_roll(end, &writer.producers);
            writer.snapshots.push(snapshot);
            writer.rolls_next = true;
        }
        at_end
    }

    fn create_empty_segment(&self, end: i64) -> Result<bool, StorageError> {
        let mut state = self.destage.lock();
        let Some(active) = self.segments.read().last().cloned() else { return Ok(false) };
        if active.base_offset() >= end || self.is_deleted() {
            return Ok(active.base_offset() == end);
        }
        if self.offsets.destaged_end() != end {
            return Ok(false);
        }
        trim(&active)?;
        active.seal()?;
        sync_segment(&mut state, &active)?;
        let segment = Segment::create(self.partition_dir.clone(), end, self.context.host.clock.now_ms())?;
        segment.release_file();
        self.sync_partition_dir()?;
        state.allocated_end = 0;
        state.finished = false;
        self.segments.write().push(Arc::new(segment));
        Ok(true)
    }

    /// Deletes expired segments that are on disk, and returns their number. Works on a full disk, because it does not write to the journal.
    /// After a crash, the log can therefore start before its first segment, until its role or a repair raises the start.
    pub(crate) fn drop_expired_segments(&self, now_ms: i64) -> Result<usize, StorageError> {
        let Some(plan) = self.plan_retention(now_ms)? else { return Ok(0) };
        let start = plan.start.min(self.recovery_point());
        let bases: Vec<i64> = self.segments.read().iter().map(|segment| segment.base_offset()).collect();
        if let Some(base) = bases.into_iter().rev().find(|base| *base <= start && self.reserve_snapshot(*base)) {
            self.raise_start(base);
        }
        self.drop_segments_below_start()
    }

    /// Removes segments below the log start offset from the log, and returns their number. Deletes their files after
    /// `file.delete.delay.ms`, so that readers can finish.
    pub(crate) fn drop_segments_below_start(&self) -> Result<usize, StorageError> {
        let removed_count = self.segments_below_start().len();
        let first_kept = self.segments.read().get(removed_count).map(|segment| segment.base_offset());
        let has_producers = self.producer_count() > 0;
        // DeleteRecords and followers raise the start without a snapshot.
        if has_producers && first_kept.is_some_and(|base| !self.reserve_snapshot(base)) {
            return Ok(0);
        }
        let mut state = self.destage.lock();
        let mut removed = self.segments_below_start();
        // The start can have passed the reserved snapshot meanwhile.
        removed.retain(|segment| first_kept.is_some_and(|base| segment.base_offset() < base));
        if removed.is_empty() || self.is_deleted() {
            return Ok(0);
        }
        if has_producers {
            // A crash can leave any of them as the first segment. An empty file lets that start notice the loss.
            (1..removed.len()).try_for_each(|index| self.sync_snapshot(index, OpenMode::ReadWrite))?;
        }
        self.sync_snapshot(removed.len(), OpenMode::Existing)?;
        let mut files = Vec::new();
        removed.iter().try_for_each(|segment| self.mark_deleted(segment, &mut files))?;
        self.sync_partition_dir()?;
        self.segments.write().drain(..removed.len());
        self.retry_rebuilds();
        let is_removed = |segment: &Arc<Segment>| removed.iter().any(|removed| Arc::ptr_eq(removed, segment));
        state.unsynced.retain(|segment| !is_removed(segment));
        let delay_ms = u64::try_from(self.config.load().file_delete_delay_ms).unwrap_or(0);
        self.context.remove_after(files, Duration::from_millis(delay_ms));
        Ok(removed.len())
    }

    /// Returns the segments without remaining records whose successors are on disk.
    fn segments_below_start(&self) -> Vec<Arc<Segment>> {
        let start = self.local_log_start_offset().min(self.recovery_point());
        let segments = self.segments.read();
        let count = segments.windows(2).take_while(|pair| pair[1].base_offset() <= start).count();
        segments[..count].to_vec()
    }

    /// Flushes the producer snapshot of the segment with this index. It cannot be rebuilt after the older records are deleted.
    fn sync_snapshot(&self, index: usize, mode: OpenMode) -> Result<(), StorageError> {
        let Some(segment) = self.segments.read().get(index).cloned() else { return Ok(()) };
        let path = snapshot_path(&self.partition_dir, segment.base_offset());
        let synced = match self.partition_dir.disk.open(&path, mode) {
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
        match self.partition_dir.disk.rename(&snapshot, &target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.map_err(|source| StorageError::io(&snapshot, source))?,
        }
        files.extend(names::SEGMENT_FILES.map(|suffix| segment.path(suffix)));
        files.push(target);
        Ok(())
    }

    pub(super) fn sync_partition_dir(&self) -> Result<(), StorageError> {
        let synced = self.partition_dir.disk.sync_dir(&self.partition_dir.path);
        synced.map_err(|source| StorageError::io(&self.partition_dir.path, source))
    }
}

fn extents(segments: &[Arc<Segment>], unwritten: &Unwritten) -> Vec<SegmentExtent> {
    let ends = segments.iter().skip(1).map(|segment| segment.base_offset()).chain([unwritten.end_offset]);
    let extent = |(segment, end_offset): (&Arc<Segment>, i64)| SegmentExtent { size: segment.size(), end_offset };
    let mut extents: Vec<SegmentExtent> = segments.iter().zip(ends).map(extent).collect();
    if let Some(active) = extents.last_mut() {
        active.size += unwritten.bytes;
    }
    if unwritten.is_followed {
        // This segment has no files yet, so it cannot be deleted.
        extents.push(SegmentExtent { size: 0, end_offset: i64::MAX });
    }
    extents
}
