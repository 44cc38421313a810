//! The log of a tiered topic. It begins at the local log start offset, and the tier has the earlier records.
//!
//! The producer state at that offset cannot be rebuilt from the local records. A log that starts again there takes it
//! from a *base producer snapshot*, which a full truncation keeps. Recovery repeats the truncation, so the snapshot
//! stays while the journal has that entry.

use std::path::PathBuf;
use std::sync::Arc;

use protocol::Arrival;

use crate::error::StorageError;
use crate::files::producer_snapshot::ProducerEntry;
use crate::files::{load_whole, names, store_whole};
use crate::log::producer_state::{load_history, lose_history};
use crate::log::segments::{LogVersion, snapshot_path};
use crate::log::{AppendError, Log};
use crate::producers::Producers;
use crate::segment::Segment;

/// The part of a segment from some offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentPart {
    /// Exclusive.
    pub end_offset: i64,
    /// The size of the part's batches.
    pub bytes: u64,
    /// Of the whole segment, in milliseconds. The time of the last write if no record has a timestamp.
    pub largest_timestamp: i64,
    /// Of the part's records.
    pub arrival: Arrival,
}

impl Log {
    /// Lets retention delete all committed records below `start`, and those below `stored_end` by
    /// [`local_retention`](crate::LogConfig::local_retention).
    /// The caller has checked that the tier has the latter records of this log.
    pub fn set_tier(&self, start: i64, stored_end: i64) {
        self.state.tier.set(start, stored_end);
        self.state.context.work.disk_may_have_space();
    }

    fn base_snapshot_path(&self, offset: i64) -> PathBuf {
        self.dir().join(names::of_offset(offset, names::BASE_PRODUCER_SNAPSHOT))
    }

    /// Returns the base producer snapshot for a replica that starts at `offset`: the earlier batches that their
    /// producers can still retry. Blocks on disk I/O.
    ///
    /// # Errors
    /// A segment is unreadable.
    pub fn base_snapshot_at(&self, offset: i64) -> Result<Vec<ProducerEntry>, StorageError> {
        let mut producers = self.writer.lock().producers.clone();
        // The replica may never get the uncommitted batches, and would then not know their producer.
        if producers.has_merged_from(offset.max(self.high_watermark())) {
            producers = self.rebuild_producers(offset)?;
        }

        let mut producers = Producers::from_snapshot(&producers.to_base_snapshot(offset));
        producers.add_history(&load_history(self.segments.partition_dir(), offset));
        Ok(producers.to_base_snapshot(offset))
    }

    /// Stores the producers with which the log starts at `offset` after a
    /// [full truncation](Log::truncate_fully_and_start_at). Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error. The records stay unchanged.
    pub fn store_base_snapshot(&self, offset: i64, producers: Vec<ProducerEntry>) -> Result<(), StorageError> {
        self.segments.store_producers(&self.base_snapshot_path(offset), producers)
    }

    /// Like [`store_base_snapshot`](Log::store_base_snapshot), for a follower whose leader has deleted the records
    /// below `offset`.
    ///
    /// # Errors
    /// A disk error. On a full disk, the log deletes its committed records below `offset` too, so that the next attempt
    /// has space.
    pub fn prepare_full_truncation(
        self: &Arc<Self>,
        offset: i64,
        producers: Vec<ProducerEntry>,
    ) -> Result<(), StorageError> {
        let Err(error) = self.store_base_snapshot(offset, producers) else { return Ok(()) };
        if error.is_disk_full() {
            self.advance_log_start(offset)?;
        }
        Err(error)
    }

    /// Returns the producers of a log that has just started again. With a base snapshot, it leaves the same files as
    /// the expiry of all records: an empty segment and its snapshot.
    pub(in crate::log) fn restore_base_snapshot(&self, offset: i64) -> Result<Producers, StorageError> {
        let disk = self.segments.partition_dir().disk();
        let Some(snapshot) = load_whole(disk, &self.base_snapshot_path(offset))? else {
            return Ok(Producers::default());
        };

        self.segments.create_first_segment()?;
        self.segments.set_finished(false);
        store_whole(disk, &snapshot_path(self.segments.partition_dir(), offset), &snapshot)?;
        self.rebuild_producers(offset)
    }

    /// Gives an empty copy in another log directory the producers of the records below its start.
    pub(in crate::log) fn copy_base_snapshot_to(&self, copy: &Arc<Log>) -> Result<(), AppendError> {
        if self.lacks_history() && !copy.lacks_history() {
            lose_history(copy.segments.partition_dir());
        }

        let offset = copy.local_log_start_offset();
        if offset == 0 || !copy.is_empty() || copy.producer_count() > 0 {
            return Ok(());
        }

        let is_tiered = self.state.config.load().local_retention.is_some();
        let snapshot =
            if is_tiered { self.rebuild_producers(offset)?.to_full_snapshot() } else { self.base_snapshot_at(offset)? };
        if snapshot.is_empty() {
            return Ok(());
        }

        copy.store_base_snapshot(offset, snapshot)?;
        copy.truncate_copy_fully(offset)
    }

    /// Restores the snapshot at the next local start, because a crash removes the newest snapshots.
    /// No batch can restore it later.
    pub(in crate::log) fn keep_producers_at(&self, offset: i64, version: LogVersion) -> Result<(), StorageError> {
        // The start of a follower rises before its retention removes the segments.
        let is_later_segment = self.segments.base_offsets().into_iter().skip(1).any(|base| base == offset);
        let removes_batches = is_later_segment || offset > self.local_log_start_offset();
        if !removes_batches || self.segments.partition_dir().load_snapshot(offset).is_some() {
            return Ok(());
        }

        let producers = self.rebuild_producers(offset)?.to_full_snapshot();
        self.segments.store_rebuilt_snapshot(offset, producers, version)
    }

    /// Raises the local start past the [corrupt ranges](Log::corrupt_ranges) whose records the tier has.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`advance_log_start`](Log::advance_log_start).
    pub fn skip_tiered_corrupt_ranges(self: &Arc<Self>) -> Result<(), StorageError> {
        let stored_end = self.state.tier.stored_end();
        let Some(range) = self.corrupt_ranges().into_iter().rfind(|range| range.start < stored_end) else {
            return Ok(());
        };

        let next_segment = self.segments.base_offsets().into_iter().find(|base| *base >= range.end);
        self.advance_log_start(next_segment.map_or(stored_end, |base| base.min(stored_end)))
    }

    /// Describes the segments from an offset on. The last part is the active segment, whose size includes the batches
    /// in memory. Blocks on disk I/O.
    ///
    /// # Errors
    /// A file is unreadable.
    pub fn parts_from(&self, offset: i64) -> Result<Vec<SegmentPart>, StorageError> {
        self.segments.retry_if_replaced(|| {
            let segments = self.segments.since(offset);
            let parts = segments.iter().map(|segment| segment.borrow_file(|| self.part_of(segment, offset)));
            let mut parts = parts.collect::<Result<Vec<_>, _>>()?;

            for (part, next) in parts.iter_mut().zip(segments.iter().skip(1)) {
                part.end_offset = next.base_offset();
            }
            if let Some(active) = parts.last_mut() {
                let tail = self.state.tail.read();
                let unwritten = tail.since(active.end_offset.max(offset));
                active.bytes += unwritten.map(|batch| batch.bytes.len() as u64).sum::<u64>();
            }
            Ok(parts)
        })
    }

    fn part_of(&self, segment: &Segment, offset: i64) -> Result<SegmentPart, StorageError> {
        let (size, end_offset) = segment.extent();
        let position = if offset > segment.base_offset() {
            match segment.locate(offset, size) {
                Ok(first) => first.map_or(size, |first| first.position),
                // Too many bytes would let retention delete too much. One byte lets the upload meet the damage.
                Err(_) => size.saturating_sub(1),
            }
        } else {
            0
        };
        let largest_timestamp = if size == 0 { -1 } else { segment.largest_timestamp()? };
        let arrival = self.arrival(offset.max(segment.base_offset())..end_offset);
        Ok(SegmentPart { end_offset, bytes: size - position, largest_timestamp, arrival })
    }
}
