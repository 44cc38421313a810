//! Kafka's rules for deleting old segments: `retention.ms`, `retention.bytes`, and segments below the log start offset
//! (KIP-107). Pure.
//!
//! Only whole segments are deleted, from the oldest on, and only if all their records are below the high watermark. If
//! the active segment has expired too, an empty one replaces it. Unlike in Kafka, the [`Arrival`] of its records can
//! hold a segment whose timestamps have expired.

use protocol::{Arrival, ErrorCode};

/// Stands for the high watermark in a DeleteRecords request.
const HIGH_WATERMARK: i64 = -1;
/// The timestamp of a batch stands for its arrival if it is at most this old, and at most 1% of the retention.
const ON_TIME_MS_MAX: i64 = 60_000;
/// Arrivals roll a segment at most this often, however short the retention is.
const ROLL_MS_MIN: i64 = 1_000;

/// The retention settings of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionRules {
    /// Whether `cleanup.policy` contains `delete`. If not, `ms` and `bytes` are ignored.
    pub delete: bool,
    /// `retention.ms`; `None` means no limit.
    pub ms: Option<i64>,
    /// `retention.bytes`; `None` means no limit.
    pub bytes: Option<u64>,
    /// `yeoul.retention.arrival.enable`.
    pub counts_arrival: bool,
}

impl RetentionRules {
    /// Deletes no segment because of its age or the size of the log.
    pub const KEEP: RetentionRules = RetentionRules { delete: false, ms: None, bytes: None, counts_arrival: false };

    /// Returns the retention if an arrival can prolong it.
    fn arrival_retention_ms(&self) -> Option<i64> {
        if self.delete && self.counts_arrival { self.ms } else { None }
    }

    /// Returns whether records with this arrival cannot expire by age yet.
    pub(crate) fn holds(&self, arrival: Arrival, now_ms: i64) -> bool {
        self.arrival_retention_ms().is_some_and(|retention_ms| arrival.holds(retention_ms, now_ms))
    }

    /// Returns whether a batch is too old for its timestamp to stand for its arrival.
    pub(super) fn is_late(&self, timestamp: i64, arrival_ms: i64) -> bool {
        arrival_ms.saturating_sub(timestamp) > self.ms.map_or(ON_TIME_MS_MAX, |ms| ON_TIME_MS_MAX.min(ms / 100))
    }

    /// Returns whether a batch must start a new segment, `age_ms` after the first late batch of the active one.
    ///
    /// A segment rolls when its timestamps are `segment.ms` apart, which takes years if they count seconds. Each batch
    /// that has already expired would meanwhile hold all earlier ones.
    pub(super) fn ends_segment(&self, age_ms: i64, segment_ms: i64, timestamp: i64, arrival_ms: i64) -> bool {
        let Some(retention_ms) = self.arrival_retention_ms() else { return false };
        let has_expired = arrival_ms.saturating_sub(timestamp) > retention_ms;
        has_expired && age_ms > segment_ms.min(retention_ms).max(ROLL_MS_MIN)
    }
}

/// The size and end of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentExtent {
    /// Size in bytes.
    pub(crate) size: u64,
    /// End offset, exclusive: the base offset of the next segment, or the log end offset.
    pub(crate) end_offset: i64,
    pub(crate) arrival: Arrival,
}

impl SegmentExtent {
    /// Returns an extent with an unknown arrival.
    pub(super) fn new(size: u64, end_offset: i64) -> SegmentExtent {
        SegmentExtent { size, end_offset, arrival: Arrival::default() }
    }
}

/// The size and offsets of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogBounds {
    /// Log start offset.
    pub(crate) log_start: i64,
    /// High watermark, exclusive.
    pub(crate) high_watermark: i64,
    /// Size of the log in bytes.
    pub(crate) size: u64,
}

/// Records arrive while retention runs, and clocks differ a little.
/// Only a timestamp that is further ahead counts as one in the future.
const FUTURE_TOLERANCE_MS: i64 = 60_000;

/// Numbers of segments to delete, from the oldest on, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expired {
    pub(crate) below_start: usize,
    pub(crate) by_size: usize,
    pub(crate) by_age: usize,
    /// The next segment is kept only because its largest timestamp is in the future.
    pub(crate) is_next_in_future: bool,
}

impl Expired {
    pub(super) fn count(&self) -> usize {
        self.below_start + self.by_size + self.by_age
    }

    /// Keeps the segments that end above an offset, because the tier lacks their records.
    pub(super) fn below(self, segments: &[SegmentExtent], end_offset: i64) -> Expired {
        let allowed = segments[self.below_start..].partition_point(|segment| segment.end_offset <= end_offset);
        let by_size = self.by_size.min(allowed);
        Expired { by_size, by_age: self.by_age.min(allowed - by_size), ..self }
    }
}

/// Decides which segments to delete. `largest_timestamp` returns the largest timestamp of a segment in milliseconds, or
/// its modification time if its records have no timestamps. It is called only for segments whose age matters. Segments
/// with timestamps in the future are kept.
pub(super) fn expired<E>(
    segments: &[SegmentExtent],
    rules: &RetentionRules,
    bounds: &LogBounds,
    now_ms: i64,
    mut largest_timestamp: impl FnMut(usize) -> Result<i64, E>,
) -> Result<Expired, E> {
    let below_start = count_below_start(segments, bounds);
    if !rules.delete {
        return Ok(Expired { below_start, ..Expired::default() });
    }

    let by_size = count_by_size(segments, below_start, rules, bounds);
    let mut by_age = 0;
    let mut is_next_in_future = false;
    if let Some(retention_ms) = rules.ms {
        let old = |number: usize| {
            let largest = largest_timestamp(number)?;
            is_next_in_future = largest.saturating_sub(now_ms) > FUTURE_TOLERANCE_MS;
            Ok(now_ms.saturating_sub(largest) > retention_ms && !rules.holds(segments[number].arrival, now_ms))
        };
        by_age = count_while(segments, below_start + by_size, bounds, old)?;
    }
    Ok(Expired { below_start, by_size, by_age, is_next_in_future })
}

fn count_below_start(segments: &[SegmentExtent], bounds: &LogBounds) -> usize {
    let inactive = &segments[..segments.len().saturating_sub(1)];
    inactive.iter().take_while(|segment| segment.end_offset <= bounds.log_start).count()
}

/// Counts segments to delete while the rest of the log is at least as large as the limit.
fn count_by_size(segments: &[SegmentExtent], from: usize, rules: &RetentionRules, bounds: &LogBounds) -> usize {
    let Some(bytes_max) = rules.bytes else { return 0 };
    let expired_bytes: u64 = segments[..from].iter().map(|segment| segment.size).sum();
    let Some(mut excess) = bounds.size.saturating_sub(expired_bytes).checked_sub(bytes_max) else { return 0 };

    let too_much = |number: usize| {
        let fits = segments[number].size <= excess;
        excess = excess.saturating_sub(segments[number].size);
        Ok::<bool, std::convert::Infallible>(fits)
    };
    count_while(segments, from, bounds, too_much).unwrap_or(0)
}

fn count_while<E>(
    segments: &[SegmentExtent],
    from: usize,
    bounds: &LogBounds,
    mut is_expired: impl FnMut(usize) -> Result<bool, E>,
) -> Result<usize, E> {
    let mut count = 0;
    for (number, segment) in segments.iter().enumerate().skip(from) {
        let empty_and_active = number + 1 == segments.len() && segment.size == 0;
        if empty_and_active || segment.end_offset > bounds.high_watermark || !is_expired(number)? {
            break;
        }
        count += 1;
    }
    Ok(count)
}

/// The reason to reject a DeleteRecords request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionRefusal {
    /// The offset is negative or above the high watermark.
    OffsetOutOfRange,
    /// `cleanup.policy` of the topic is only `compact`.
    Policy,
}

impl DeletionRefusal {
    /// Returns the error code of the response.
    pub fn code(self) -> ErrorCode {
        match self {
            DeletionRefusal::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
            DeletionRefusal::Policy => ErrorCode::PolicyViolation,
        }
    }
}

/// Returns the new log start offset that a DeleteRecords request asks for.
pub(super) fn requested_start(offset: i64, compacted_only: bool, high_watermark: i64) -> Result<i64, DeletionRefusal> {
    if compacted_only {
        return Err(DeletionRefusal::Policy);
    }
    match offset {
        HIGH_WATERMARK => Ok(high_watermark),
        offset if (0..=high_watermark).contains(&offset) => Ok(offset),
        _ => Err(DeletionRefusal::OffsetOutOfRange),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELETE: RetentionRules = RetentionRules { delete: true, ..RetentionRules::KEEP };

    /// Four segments of ten records and 100 bytes each. The last one is active.
    fn segments() -> Vec<SegmentExtent> {
        (1..=4).map(|number| SegmentExtent::new(100, number * 10)).collect()
    }

    fn bounds() -> LogBounds {
        LogBounds { log_start: 0, high_watermark: 40, size: 400 }
    }

    /// Counts the expired segments, given the largest timestamp of each.
    fn count(rules: RetentionRules, bounds: LogBounds, now_ms: i64, timestamps: [i64; 4]) -> Expired {
        let largest = |number: usize| Ok::<i64, std::convert::Infallible>(timestamps[number]);
        expired(&segments(), &rules, &bounds, now_ms, largest).expect("no clock fails")
    }

    fn by_age(ms: i64, bounds: LogBounds, now_ms: i64, timestamps: [i64; 4]) -> usize {
        count(RetentionRules { ms: Some(ms), ..DELETE }, bounds, now_ms, timestamps).by_age
    }

    fn by_size(bytes: u64, bounds: LogBounds) -> usize {
        count(RetentionRules { bytes: Some(bytes), ..DELETE }, bounds, 0, [0; 4]).by_size
    }

    #[test]
    fn segments_expire_in_order_until_the_first_that_is_not_old_enough() {
        let at = |now_ms| by_age(100, bounds(), now_ms, [10, 50, 30, 60]);
        assert_eq!([110, 111, 150, 151, 160, 161].map(at), [0, 1, 1, 3, 3, 4]);
    }

    #[test]
    fn a_timestamp_in_the_future_keeps_its_segment_and_all_later_segments() {
        assert_eq!(by_age(100, bounds(), 1_000, [10, 5_000, 20, 30]), 1);
        assert_eq!(by_age(0, bounds(), 1_000, [1_000; 4]), 0);
    }

    #[test]
    fn a_timestamp_in_the_future_is_reported_only_for_the_segment_that_it_keeps() {
        let rules = RetentionRules { ms: Some(100), ..DELETE };
        let is_next_in_future = |timestamps| count(rules, bounds(), 1_000, timestamps).is_next_in_future;
        assert!(is_next_in_future([10, 61_001, 20, 30]));
        assert!(!is_next_in_future([10, 1_001, 20, 30]), "the record has arrived after retention read the clock");
        assert!(!is_next_in_future([10, 1_000, 500_000, 30]));
        assert!(!is_next_in_future([10; 4]));
    }

    #[test]
    fn extreme_clock_values_do_not_overflow() {
        assert_eq!(by_age(i64::MAX, bounds(), i64::MAX, [0; 4]), 0);
        assert_eq!(by_age(100, bounds(), i64::MAX, [-1; 4]), 4);
        assert_eq!(by_age(0, bounds(), i64::MIN, [i64::MAX; 4]), 0);
        assert_eq!(by_age(100, bounds(), 0, [1_000; 4]), 0);
    }

    #[test]
    fn deletion_by_size_never_leaves_less_than_the_limit() {
        let sizes = [0, 99, 100, 101, 200, 399, 400, 401, u64::MAX];
        assert_eq!(sizes.map(|bytes| by_size(bytes, bounds())), [4, 3, 3, 2, 2, 0, 0, 0, 0]);
    }

    #[test]
    fn each_segment_is_counted_for_one_reason_only() {
        let rules = RetentionRules { ms: Some(100), bytes: Some(200), ..DELETE };
        let started = LogBounds { log_start: 15, ..bounds() };
        let expired = count(rules, started, 1_000, [0, 0, 0, 1_000]);
        assert_eq!(expired, Expired { below_start: 1, by_size: 1, by_age: 1, is_next_in_future: false });
    }

    #[test]
    fn uncommitted_records_do_not_expire() {
        let uncommitted = LogBounds { high_watermark: 25, ..bounds() };
        assert_eq!(by_age(100, uncommitted, 1_000, [0; 4]), 2);
        assert_eq!(by_size(0, uncommitted), 2);
    }

    #[test]
    fn inactive_segments_below_the_log_start_offset_expire_under_any_policy() {
        let rules = RetentionRules { delete: false, ms: Some(0), bytes: Some(0), ..DELETE };
        let at = |log_start| count(rules, LogBounds { log_start, ..bounds() }, 1_000, [0; 4]).count();
        assert_eq!([0, 9, 10, 29, 30, 40].map(at), [0, 0, 1, 2, 3, 3]);
    }

    #[test]
    fn an_empty_active_segment_does_not_expire() {
        let empty = [SegmentExtent::new(0, 10)];
        let rules = RetentionRules { ms: Some(0), bytes: Some(0), ..DELETE };
        let bounds = LogBounds { log_start: 0, high_watermark: 10, size: 0 };
        let old = |_| Ok::<i64, std::convert::Infallible>(0);
        assert_eq!(expired(&empty, &rules, &bounds, 1_000, old), Ok(Expired::default()));
        let nothing: Result<Expired, ()> = expired(&[], &rules, &bounds, 1_000, |_| Err(()));
        assert_eq!(nothing, Ok(Expired::default()));
    }

    #[test]
    fn delete_records_accepts_offsets_up_to_the_high_watermark() {
        let at = |offset| requested_start(offset, false, 40);
        assert_eq!([-1, 0, 39, 40].map(at), [Ok(40), Ok(0), Ok(39), Ok(40)]);
        assert_eq!([-2, 41, i64::MIN].map(at), [Err(DeletionRefusal::OffsetOutOfRange); 3]);
        assert_eq!(requested_start(-1, true, 40), Err(DeletionRefusal::Policy));
    }
}
