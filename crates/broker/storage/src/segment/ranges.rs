//! Sets of positions in a log file (pure).

use std::ops::Range;

/// A set has at most this many ranges.
const RANGES_MAX: usize = 64;

/// Disjoint ranges of positions. A full set keeps too many positions rather than too few.
#[derive(Debug, Default)]
pub(super) struct Ranges(Box<[Range<u64>]>);

impl Ranges {
    pub(super) fn below(end: u64) -> Ranges {
        Ranges((end > 0).then_some(0..end).into_iter().collect())
    }

    pub(super) fn overlaps(&self, positions: &Range<u64>) -> bool {
        self.count(positions) > 0
    }

    /// Returns how many of these positions are in the set.
    pub(super) fn count(&self, positions: &Range<u64>) -> u64 {
        self.0.iter().map(|range| range.end.min(positions.end).saturating_sub(range.start.max(positions.start))).sum()
    }

    pub(super) fn all(&self) -> &[Range<u64>] {
        &self.0
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() == RANGES_MAX
    }

    pub(super) fn add(&mut self, added: Range<u64>) {
        let joins = |range: &Range<u64>| self.is_full() || (range.start <= added.end && added.start <= range.end);
        let (joined, mut ranges): (Vec<_>, Vec<_>) = self.0.iter().cloned().partition(joins);
        ranges.push(joined.iter().fold(added, |all, range| all.start.min(range.start)..all.end.max(range.end)));
        self.0 = ranges.into();
    }

    pub(super) fn remove(&mut self, removed: &Range<u64>) {
        let rest =
            |range: &Range<u64>| [range.start..range.end.min(removed.start), range.start.max(removed.end)..range.end];
        let ranges: Box<[_]> = self.0.iter().flat_map(rest).filter(|range| !range.is_empty()).collect();
        if ranges.len() <= RANGES_MAX && !removed.is_empty() {
            self.0 = ranges;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_needs_a_check_until_all_its_parts_are_checked() {
        let mut unchecked = Ranges::below(100);
        unchecked.remove(&(20..40));
        unchecked.remove(&(90..120));
        assert_eq!(
            [20..40, 19..40, 20..41, 90..200].map(|range| unchecked.overlaps(&range)),
            [false, true, true, false]
        );
        unchecked.remove(&(0..90));
        assert!(!unchecked.overlaps(&(0..200)));
    }

    #[test]
    fn each_added_position_counts_once_and_stays_in_a_full_set() {
        let mut ranges = Ranges::default();
        for range in [10..20, 30..40, 15..35, 50..60] {
            ranges.add(range);
        }
        assert_eq!([0..100, 35..55].map(|range| ranges.count(&range)), [40, 10]);
        for number in 10..200 {
            ranges.add(number * 10..number * 10 + 1);
        }
        assert!((10..200).all(|number| ranges.overlaps(&(number * 10..number * 10 + 1))));
        assert!(ranges.0.len() <= RANGES_MAX);
    }
}
