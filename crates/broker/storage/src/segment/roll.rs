//! Decides when a log rolls its active segment. Pure.

use crate::files::{offset_index, time_index};

/// The settings that limit a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RollRules {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// Random part of `segment.jitter.ms`, by which this segment rolls earlier.
    pub jitter_ms: i64,
    /// `segment.index.bytes`.
    pub index_bytes: u32,
}

/// The batch to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncomingBatch {
    /// Size of the batch.
    pub size_in_bytes: u64,
    /// Largest timestamp of the batch, in milliseconds.
    pub max_timestamp: i64,
    /// Offset of the last record.
    pub last_offset: i64,
}

/// The state of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentFacts {
    /// Base offset.
    pub base_offset: i64,
    /// Size of the appended batches in bytes.
    pub size: u64,
    /// Time when the segment was created or opened, in milliseconds.
    pub created_ms: i64,
    /// Largest timestamp of the first batch, if there is one.
    pub first_timestamp: Option<i64>,
    /// Number of offset index entries.
    pub offset_entries: u32,
    /// Number of time index entries.
    pub time_entries: u32,
}

impl SegmentFacts {
    /// Returns whether an index can be larger than `segment.index.bytes` once it has the largest timestamp.
    pub fn exceeds_index_bytes(&self, index_bytes: u32) -> bool {
        self.offset_entries > index_bytes / offset_index::ENTRY_BYTES as u32
            || self.time_entries >= index_bytes / time_index::ENTRY_BYTES as u32
    }
}

/// The reason to roll a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollReason {
    /// The batch does not fit.
    Size,
    /// The segment is older than `segment.ms`.
    Age,
    /// An index is full.
    IndexFull,
    /// The offset is too large for an index entry.
    OffsetRange,
}

/// Returns why the segment must be rolled before this batch is appended, or `None`. The age of a segment depends on the
/// timestamps of its records, if they have any.
pub fn must_roll(
    segment: &SegmentFacts,
    rules: &RollRules,
    incoming: &IncomingBatch,
    now_ms: i64,
) -> Option<RollReason> {
    if segment.size.saturating_add(incoming.size_in_bytes) > rules.segment_bytes {
        // Never roll an empty segment, because the next one would be empty too.
        return (segment.size > 0).then_some(RollReason::Size);
    }

    let age_ms = match segment.first_timestamp {
        Some(first) if first >= 0 => incoming.max_timestamp.saturating_sub(first),
        _ => now_ms.saturating_sub(segment.created_ms),
    };
    if segment.size > 0 && age_ms > rules.segment_ms.saturating_sub(rules.jitter_ms) {
        return Some(RollReason::Age);
    }

    let offsets_max = rules.index_bytes / offset_index::ENTRY_BYTES as u32;
    let times_max = rules.index_bytes / time_index::ENTRY_BYTES as u32;
    // One entry of the time index is reserved for the largest timestamp.
    if segment.offset_entries >= offsets_max || segment.time_entries >= times_max.saturating_sub(1) {
        return (segment.size > 0).then_some(RollReason::IndexFull);
    }

    let relative = incoming.last_offset.checked_sub(segment.base_offset);
    let fits = relative.is_some_and(|relative| (0..=i64::from(i32::MAX)).contains(&relative));
    (!fits).then_some(RollReason::OffsetRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: RollRules = RollRules { segment_bytes: 1_000, segment_ms: 500, jitter_ms: 0, index_bytes: 96 };
    const SEGMENT: SegmentFacts = SegmentFacts {
        base_offset: 10,
        size: 600,
        created_ms: 0,
        first_timestamp: Some(1_000),
        offset_entries: 3,
        time_entries: 2,
    };
    const INCOMING: IncomingBatch = IncomingBatch { size_in_bytes: 400, max_timestamp: 1_500, last_offset: 50 };

    fn roll(segment: SegmentFacts, rules: RollRules, incoming: IncomingBatch) -> Option<RollReason> {
        must_roll(&segment, &rules, &incoming, 9_000_000)
    }

    #[test]
    fn a_segment_rolls_when_the_batch_does_not_fit() {
        assert_eq!(roll(SEGMENT, RULES, INCOMING), None);
        let larger = IncomingBatch { size_in_bytes: 401, ..INCOMING };
        assert_eq!(roll(SEGMENT, RULES, larger), Some(RollReason::Size));
        let empty = SegmentFacts { size: 0, first_timestamp: None, ..SEGMENT };
        assert_eq!(roll(empty, RULES, IncomingBatch { size_in_bytes: 5_000, ..INCOMING }), None);
    }

    #[test]
    fn the_age_depends_on_record_timestamps_or_else_on_the_clock() {
        let later = IncomingBatch { max_timestamp: 1_501, ..INCOMING };
        assert_eq!(roll(SEGMENT, RULES, later), Some(RollReason::Age));
        assert_eq!(roll(SEGMENT, RollRules { jitter_ms: 1, ..RULES }, INCOMING), Some(RollReason::Age));
        let timeless = SegmentFacts { first_timestamp: Some(-1), ..SEGMENT };
        assert_eq!(must_roll(&timeless, &RULES, &INCOMING, 500), None);
        assert_eq!(must_roll(&timeless, &RULES, &INCOMING, 501), Some(RollReason::Age));
        assert_eq!(roll(SegmentFacts { size: 0, ..timeless }, RULES, INCOMING), None);
    }

    #[test]
    fn a_full_index_or_a_distant_offset_rolls_the_segment() {
        assert_eq!(roll(SegmentFacts { offset_entries: 12, ..SEGMENT }, RULES, INCOMING), Some(RollReason::IndexFull));
        assert_eq!(roll(SegmentFacts { time_entries: 7, ..SEGMENT }, RULES, INCOMING), Some(RollReason::IndexFull));
        let far = |last_offset| roll(SEGMENT, RULES, IncomingBatch { last_offset, ..INCOMING });
        assert_eq!(far(10 + i64::from(i32::MAX)), None);
        assert_eq!(far(11 + i64::from(i32::MAX)), Some(RollReason::OffsetRange));
        assert_eq!(far(9), Some(RollReason::OffsetRange));
    }
}
