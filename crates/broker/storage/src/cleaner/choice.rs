//! Determines the cleanable part of each log, and the log to clean next. Pure.

use std::cmp::Ordering;

use crate::log::CompactionRules;

/// An inactive segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InactiveSegment {
    pub(crate) base_offset: i64,
    /// Base offset of the next segment.
    pub(crate) end_offset: i64,
    pub(crate) size_bytes: u64,
    /// The largest timestamp, or the modification time if there is none. Only needed for
    /// [`min_compaction_lag_ms`](CompactionRules::min_compaction_lag_ms).
    pub(crate) largest_timestamp: Option<i64>,
    /// The largest timestamp of the first batch. Only needed for
    /// [`max_compaction_lag_ms`](CompactionRules::max_compaction_lag_ms).
    pub(crate) first_timestamp: Option<i64>,
}

/// The facts that determine whether to clean a log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LogFacts {
    pub(crate) rules: CompactionRules,
    /// End of the cleaned part.
    pub(crate) cleaned_offset: Option<i64>,
    pub(crate) local_log_start_offset: i64,
    pub(crate) log_end_offset: i64,
    /// All records below this offset are committed, belong to no open transaction, and are flushed in segments.
    pub(crate) settled_offset: i64,
    /// All segments except the active one, in ascending order.
    pub(crate) segments: Vec<InactiveSegment>,
}

/// The dirty part of a log.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct DirtyPart {
    /// Start of the part that was never cleaned.
    pub(crate) first_dirty_offset: i64,
    /// Start of the part that cannot be cleaned yet. This is the start of a segment.
    pub(crate) first_uncleanable_offset: i64,
    /// Ratio of dirty bytes in the cleanable part, from 0 to 1.
    pub(crate) ratio: f64,
    /// Whether the log should be cleaned now.
    pub(crate) is_due: bool,
}

impl LogFacts {
    /// Returns the dirty part of the log. Like Kafka, only includes whole segments, without open transactions.
    pub(crate) fn dirty_part(&self, now_ms: i64) -> DirtyPart {
        let within = |offset: &i64| (self.local_log_start_offset..=self.log_end_offset).contains(offset);
        let first_dirty_offset = self.cleaned_offset.filter(within).unwrap_or(self.local_log_start_offset);
        let first_uncleanable_offset = self.cleanable_end(first_dirty_offset, now_ms).max(first_dirty_offset);

        let bytes = |wanted: &dyn Fn(&InactiveSegment) -> bool| -> u64 {
            self.segments.iter().filter(|segment| wanted(segment)).map(|segment| segment.size_bytes).sum()
        };
        let clean = bytes(&|segment| segment.base_offset < first_dirty_offset);
        let dirty =
            bytes(&|segment| segment.end_offset > first_dirty_offset && segment.end_offset <= first_uncleanable_offset);
        let ratio = if dirty == 0 { 0.0 } else { dirty as f64 / (clean + dirty) as f64 };

        let is_due =
            dirty > 0 && (ratio > self.rules.min_cleanable_dirty_ratio || self.is_late(first_dirty_offset, now_ms));
        DirtyPart { first_dirty_offset, first_uncleanable_offset, ratio, is_due }
    }

    /// Returns the facts for a log whose records from `offset` on must wait for a table.
    /// The maximum compaction lag ends that wait.
    pub(crate) fn held_at(self, offset: i64, now_ms: i64) -> LogFacts {
        let last_late = self.segments.iter().rfind(|segment| self.exceeds_lag(segment, now_ms));
        let limit = last_late.map_or(offset, |segment| segment.end_offset.max(offset));
        LogFacts { settled_offset: self.settled_offset.min(limit), ..self }
    }

    /// Returns the end of the segments that are settled, and either already clean or old enough.
    fn cleanable_end(&self, first_dirty_offset: i64, now_ms: i64) -> i64 {
        let lag_ms = self.rules.min_compaction_lag_ms;
        let is_young = |segment: &InactiveSegment| {
            lag_ms > 0
                && segment.end_offset > first_dirty_offset
                && segment.largest_timestamp.is_some_and(|largest| largest > now_ms.saturating_sub(lag_ms))
        };
        let cleanable = |segment: &&InactiveSegment| segment.end_offset <= self.settled_offset && !is_young(segment);
        self.segments.iter().take_while(cleanable).last().map_or(i64::MIN, |segment| segment.end_offset)
    }

    /// Returns whether the oldest dirty record has exceeded the maximum compaction lag.
    fn is_late(&self, first_dirty_offset: i64, now_ms: i64) -> bool {
        let mut dirty = self.segments.iter().filter(|segment| segment.end_offset > first_dirty_offset);
        dirty.any(|segment| self.exceeds_lag(segment, now_ms))
    }

    fn exceeds_lag(&self, segment: &InactiveSegment, now_ms: i64) -> bool {
        let lag_ms = self.rules.max_compaction_lag_ms.max(0);
        segment.first_timestamp.is_some_and(|first| first > 0 && first < now_ms.saturating_sub(lag_ms))
    }
}

/// Returns the log with the highest dirty ratio, among those that are due.
pub(super) fn filthiest<T>(logs: impl IntoIterator<Item = (T, DirtyPart)>) -> Option<(T, DirtyPart)> {
    let by_ratio =
        |a: &(T, DirtyPart), b: &(T, DirtyPart)| a.1.ratio.partial_cmp(&b.1.ratio).unwrap_or(Ordering::Equal);
    logs.into_iter().filter(|(_, dirty_part)| dirty_part.is_due).max_by(by_ratio)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates segments of 100 offsets and 1,000 bytes, each with a timestamp at its start and end.
    fn log(count: i64) -> LogFacts {
        let segment = |number: i64| InactiveSegment {
            base_offset: number * 100,
            end_offset: (number + 1) * 100,
            size_bytes: 1_000,
            largest_timestamp: Some(number * 10 + 9),
            first_timestamp: Some(number * 10 + 1),
        };
        LogFacts {
            rules: CompactionRules::default(),
            cleaned_offset: None,
            local_log_start_offset: 0,
            log_end_offset: count * 100 + 50,
            settled_offset: count * 100 + 50,
            segments: (0..count).map(segment).collect(),
        }
    }

    fn offsets(facts: &LogFacts, now_ms: i64) -> (i64, i64) {
        let dirty_part = facts.dirty_part(now_ms);
        (dirty_part.first_dirty_offset, dirty_part.first_uncleanable_offset)
    }

    #[test]
    fn the_dirty_part_extends_from_the_cleaned_part_to_the_active_segment() {
        assert_eq!(offsets(&log(4), 0), (0, 400));
        let facts = LogFacts { cleaned_offset: Some(150), ..log(4) };
        let dirty_part = facts.dirty_part(0);
        assert_eq!((dirty_part.first_dirty_offset, dirty_part.first_uncleanable_offset), (150, 400));
        // A segment counts twice if the last cleaning ended within it.
        assert_eq!(dirty_part.ratio, 3_000.0 / 5_000.0);
        let clean = LogFacts { cleaned_offset: Some(400), ..log(4) }.dirty_part(0);
        assert_eq!((clean.ratio, clean.is_due), (0.0, false));
        assert!(!log(0).dirty_part(0).is_due);
    }

    #[test]
    fn a_checkpoint_outside_of_the_log_is_ignored() {
        for cleaned in [-1, 99, 451] {
            let facts = LogFacts { cleaned_offset: Some(cleaned), local_log_start_offset: 100, ..log(4) };
            assert_eq!(offsets(&facts, 0), (100, 400), "{cleaned}");
        }
    }

    #[test]
    fn a_segment_with_an_open_transaction_is_not_cleaned() {
        let facts = LogFacts { settled_offset: 399, ..log(4) };
        assert_eq!(offsets(&facts, 0), (0, 300));
        let facts = LogFacts { settled_offset: 99, cleaned_offset: Some(0), ..log(4) };
        assert_eq!(offsets(&facts, 0), (0, 0));
        assert!(!facts.dirty_part(0).is_due);
    }

    #[test]
    fn the_compaction_lags_are_respected() {
        let rules = CompactionRules { min_compaction_lag_ms: 20, ..CompactionRules::default() };
        let facts = LogFacts { rules, ..log(4) };
        assert_eq!(offsets(&facts, 38), (0, 100));
        assert_eq!(offsets(&facts, 39), (0, 200));
        assert_eq!(offsets(&facts, 1_000), (0, 400));
        let mut cleaned = LogFacts { cleaned_offset: Some(100), ..facts };
        cleaned.segments[0].largest_timestamp = Some(1_000);
        assert_eq!(offsets(&cleaned, 1_000), (100, 400), "cleaned segments were old enough");
        let rules =
            CompactionRules { min_cleanable_dirty_ratio: 1.0, max_compaction_lag_ms: 50, ..CompactionRules::default() };
        let facts = LogFacts { rules, cleaned_offset: Some(300), ..log(4) };
        assert!(!facts.dirty_part(81).is_due && facts.dirty_part(82).is_due);
    }

    #[test]
    fn a_table_holds_its_unread_segments_until_the_maximum_lag() {
        assert_eq!([0, 199, 200, 999].map(|offset| offsets(&log(4).held_at(offset, 99), 99).1), [0, 100, 200, 400]);
        assert!(!LogFacts { cleaned_offset: Some(200), ..log(4) }.held_at(100, 99).dirty_part(99).is_due);

        let rules = CompactionRules { max_compaction_lag_ms: 50, ..CompactionRules::default() };
        let end = |now_ms| offsets(&LogFacts { rules, ..log(4) }.held_at(100, now_ms), now_ms).1;
        assert_eq!([52, 61, 62, 82].map(end), [100, 100, 200, 400]);
    }

    #[test]
    fn the_dirtiest_log_is_chosen_if_it_is_dirty_enough() {
        let at = |cleaned| LogFacts { cleaned_offset: Some(cleaned), ..log(4) }.dirty_part(0);
        let chosen = filthiest([("a", at(300)), ("b", at(100)), ("c", at(200))]).map(|(name, _)| name);
        assert_eq!(chosen, Some("b"));
        // The ratio must be above one half.
        assert_eq!(filthiest([("a", at(300)), ("c", at(200))]).map(|(name, _)| name), None);
    }
}
