//! Applies the decisions of retention: advances the log start offset, replaces an expired active segment, and deletes
//! files.

mod arrivals;
mod rules;
mod start;
mod tiered;

use std::sync::Arc;

pub(super) use arrivals::Source;
pub(super) use rules::LogBounds;
pub use rules::{DeletionRefusal, RetentionRules};
pub use tiered::SegmentPart;

use super::Log;
use super::segments::{RetentionFacts, UnwrittenBatches};
use crate::error::StorageError;
use crate::journal::Lsn;
use crate::segment::Segment;
use rules::{Expired, SegmentExtent, expired};

/// What retention must do with a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionPlan {
    pub(crate) expired: Expired,
    /// The new log start offset.
    pub(crate) start: i64,
    /// The end of the log, if all its records have expired.
    /// A new segment starts there, so that the last one can be deleted or tiered.
    pub(crate) rolls_at: Option<i64>,
    /// Some expired records are not flushed to a segment yet, or the replay of a truncation still needs them.
    pub(crate) needs_checkpoint: bool,
}

impl Log {
    /// Returns what has expired at `now_ms`, or `None`.
    pub(crate) fn plan_retention(&self, now_ms: i64) -> Result<Option<RetentionPlan>, StorageError> {
        // A log without a role must not take all its records for committed.
        let committed_end = self.known_high_watermark();
        let RetentionFacts { segments, unwritten, bounds } = self.segments.retention_facts(committed_end, now_ms);
        let mut extents = extents(&segments, &unwritten);
        for (extent, segment) in extents.iter_mut().zip(&segments) {
            extent.arrival = self.arrival(segment.base_offset()..extent.end_offset);
        }

        let is_current = self.state.context.has_current_settings();
        let config = self.state.config.load();
        let rules = if is_current { config.local_retention.unwrap_or(config.retention) } else { RetentionRules::KEEP };

        let largest = |number: usize| {
            let is_active = number + 1 == segments.len();
            let unwritten = if is_active { unwritten.max_timestamp } else { None };
            match segments[number].largest_timestamp()?.max(unwritten.unwrap_or(i64::MIN)) {
                // The tier keeps these records longer, so a producer's wrong clock need not fill the disk
                // (KAFKA-20609).
                largest if largest > now_ms && rules.ms != config.retention.ms => segments[number].modified_ms(),
                largest => Ok(largest),
            }
        };
        let expired = expired(&extents, &rules, &bounds, now_ms, largest)?;
        if expired.is_next_in_future {
            let segment = segments.get(expired.count()).map(|segment| segment.base_offset());
            tracing::warn!(log = %self.state.id, segment, "a timestamp in the future keeps this segment from expiring");
        }

        let end_of = |expired: Expired| extents[..expired.count()].last().map(|last| last.end_offset);
        let rolls_at = if expired.count() == extents.len() { end_of(expired) } else { None };
        let is_tiered = config.local_retention.is_some();
        let limit = if is_tiered { self.state.tier.stored_end().max(bounds.log_start) } else { i64::MAX };
        let expired = expired.below(&extents, limit);

        let start = match end_of(expired) {
            Some(end) => end,
            // No segment may go yet, but the active one must end.
            None if rolls_at.is_some() => bounds.log_start,
            None => return Ok(None),
        };
        Ok(Some(RetentionPlan {
            expired,
            start,
            rolls_at,
            needs_checkpoint: rolls_at.unwrap_or(start) > self.state.deletable_end() || unwritten.is_followed,
        }))
    }

    /// Starts to advance the log start offset, and returns the journal position to wait for. Returns `None` if the log
    /// already starts there, or if new records in the active segment make the plan obsolete.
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

    /// Deletes expired segments that are on disk, and returns their number. Works on a full disk, because it does not
    /// write to the journal. After a crash, the log can therefore start before its first segment, until its role or a
    /// repair raises the start.
    pub(crate) fn drop_expired_segments(&self, now_ms: i64) -> Result<usize, StorageError> {
        let Some(plan) = self.plan_retention(now_ms)? else { return Ok(0) };
        let start = plan.start.min(self.state.deletable_end());
        let bases = self.segments.base_offsets();
        for base in bases.into_iter().rev() {
            if base <= start && self.reserve_snapshot(base) {
                self.state.raise_start(base);
                break;
            }
        }

        self.drop_segments_below_start()
    }

    /// Removes segments below the log start offset from the log, and returns their number. Deletes their files after
    /// `file.delete.delay.ms`, so that readers can finish.
    pub(crate) fn drop_segments_below_start(&self) -> Result<usize, StorageError> {
        let Some(first_kept) = self.segments.first_needed_offset() else { return Ok(0) };
        let has_producers = self.producer_count() > 0;
        // DeleteRecords and followers raise the start without a snapshot.
        if has_producers && !self.reserve_snapshot(first_kept) {
            return Ok(0);
        }
        self.segments.delete_below_start(first_kept, has_producers)
    }
}

fn extents(segments: &[Arc<Segment>], unwritten: &UnwrittenBatches) -> Vec<SegmentExtent> {
    let ends = segments.iter().skip(1).map(|segment| segment.base_offset()).chain([unwritten.end_offset]);
    let extent = |(segment, end_offset): (&Arc<Segment>, i64)| SegmentExtent::new(segment.size(), end_offset);
    let mut extents: Vec<SegmentExtent> = segments.iter().zip(ends).map(extent).collect();

    if let Some(active) = extents.last_mut() {
        active.size += unwritten.bytes;
    }
    if unwritten.is_followed {
        // This segment has no files yet, so it cannot be deleted.
        extents.push(SegmentExtent::new(0, i64::MAX));
    }
    extents
}
