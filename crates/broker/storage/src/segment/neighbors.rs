//! Determines the base offset and the leader epoch of a batch from its neighbors (pure).
//! The CRC of a batch covers neither.

use std::ops::Range;

use protocol::records::{BatchError, BatchHeader, HEADER_BYTES};

/// The error of a batch whose offsets contradict its neighbors.
pub(crate) const MISPLACED: BatchError =
    BatchError::InvalidRecord("the offsets of the batch do not match the adjacent batches");
/// A partition does not have this many elections between two batches, unless later batches confirm that.
const EPOCH_STEP_MAX: i32 = 65_535;

/// The batches and the known offsets around a batch in its log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Neighbors {
    /// The offset after the previous batch, or the base offset of the segment.
    pub(super) previous_end: i64,
    pub(super) previous_epoch: Option<i32>,
    /// The next two batches of the segment.
    pub(super) next: [Option<BatchHeader>; 2],
    /// An offset at which a batch ends or a segment starts.
    pub(super) known_end: Option<i64>,
    /// The base offset of the next segment.
    pub(super) next_base: Option<i64>,
    /// Compaction can have left gaps below this offset.
    pub(super) complete_below: i64,
    /// A leader epoch in which this broker was the leader, so that its batches follow without gaps.
    pub(super) led_epoch: Option<i32>,
}

/// Checks that all offsets of a batch are in the range that its neighbors leave.
pub(crate) fn check_within(batch: &BatchHeader, range: Range<i64>) -> Result<(), BatchError> {
    let first = batch.base_offset;
    let last = batch.last_offset();
    if range.start <= first && first <= last && last < range.end { Ok(()) } else { Err(MISPLACED) }
}

/// Checks the record count of an unverified batch.
/// It is the last field, so a damaged sector that begins in the header also covers it.
pub(crate) fn check_count(batch: &BatchHeader) -> Result<(), BatchError> {
    let count_min = i64::from(batch.size_in_bytes() > HEADER_BYTES);
    let is_possible = batch.is_legacy() || (count_min..=offset_count(batch)).contains(&i64::from(batch.records_count));
    is_possible.then_some(()).ok_or(BatchError::InvalidRecord("the record count does not match the batch"))
}

fn offset_count(batch: &BatchHeader) -> i64 {
    i64::from(batch.last_offset_delta) + 1
}

fn differs_in_one_bit(stored: i64, correct: i64) -> bool {
    (stored ^ correct).count_ones() == 1
}

/// Returns the base offsets that a damaged batch within a range can have had: the start of a range that it fills
/// exactly, or else those that differ from the stored one in one bit.
fn original_offsets(batch: &BatchHeader, range: Range<i64>) -> Vec<i64> {
    let highest = range.end.saturating_sub(offset_count(batch));
    if highest == range.start {
        return vec![range.start];
    }
    let flipped = (0..i64::BITS).map(|bit| batch.base_offset ^ (1 << bit));
    flipped.filter(|offset| (range.start..=highest).contains(offset)).collect()
}

impl Neighbors {
    /// Moves on to the batch after this one.
    pub(super) fn pass(&mut self, batch: &BatchHeader) {
        self.previous_end = batch.next_offset();
        self.previous_epoch = Some(batch.partition_leader_epoch);
    }

    /// Returns the true base offset of a batch, or `None` if the batch contradicts its neighbors and more than one
    /// offset is possible. Compaction leaves real gaps, and a follower copies them.
    pub(super) fn base_offset(&self, batch: &BatchHeader) -> Option<i64> {
        let stored = batch.base_offset;
        let expected = self.previous_end;
        if stored == expected || batch.is_legacy() {
            return (stored >= expected).then_some(stored);
        }
        if self.next[0].is_none() && differs_in_one_bit(stored, expected) && self.excludes_gap(batch) {
            return Some(expected);
        }
        let limit = self.limit_before(self.next[0]);
        if check_within(batch, expected..limit.unwrap_or(i64::MAX)).is_ok() {
            return Some(stored);
        }
        let mut possible = original_offsets(batch, expected..limit?);
        if stored > expected && self.can_blame_next(batch) {
            possible.push(stored);
        }
        possible.pop().filter(|_| possible.is_empty())
    }

    /// Returns the highest end offset of a batch that `next` follows in the segment.
    fn limit_before(&self, next: Option<BatchHeader>) -> Option<i64> {
        next.map(|next| next.base_offset).or(self.next_base)
    }

    /// Returns whether the last batch of the segment must directly follow the previous one.
    fn excludes_gap(&self, batch: &BatchHeader) -> bool {
        let expected_end = self.previous_end.saturating_add(offset_count(batch));
        self.is_own(batch, self.previous_end) || self.known_end == Some(expected_end)
    }

    /// Returns whether this broker appended a batch as the leader, and compaction cannot have left a gap before it.
    fn is_own(&self, batch: &BatchHeader, previous_end: i64) -> bool {
        let can_be_compacted = self.next_base.is_some() || previous_end < self.complete_below;
        !can_be_compacted && self.led_epoch == Some(batch.partition_leader_epoch)
    }

    /// Returns whether a batch that overlaps the next one can be intact, and follow a real gap.
    fn can_blame_next(&self, batch: &BatchHeader) -> bool {
        let [Some(next), after] = self.next else { return false };
        let end = batch.next_offset();
        if self.is_own(batch, self.previous_end) {
            return false;
        }
        // Unless this batch ends at the known end, the next one or a later one does.
        let known_end = self.known_end.filter(|known| *known > self.previous_end && *known != end);
        let limit = self.limit_before(after).into_iter().chain(known_end).min();
        let possible = original_offsets(&next, end..limit.unwrap_or(i64::MAX));
        if self.is_own(&next, end) { possible.contains(&end) } else { !possible.is_empty() }
    }

    /// Returns the true leader epoch of a batch. Epochs never decrease, so this corrects one that is out of order and
    /// differs from a neighbor in one bit.
    pub(super) fn leader_epoch(&self, batch: &BatchHeader) -> i32 {
        let stored = batch.partition_leader_epoch;
        let [next, after] = self.next.map(|next| next.map(|next| next.partition_leader_epoch));
        let lowest = self.previous_epoch.unwrap_or(-1);
        // One of the next two epochs can be the damaged one.
        let possible = lowest..=next.max(after).unwrap_or(lowest.saturating_add(EPOCH_STEP_MAX));
        if batch.is_legacy() || possible.contains(&stored) || self.led_epoch == Some(stored) {
            return stored;
        }
        // A higher previous epoch can be the damaged one. No batch has an epoch below -1.
        let previous = self.previous_epoch.filter(|previous| *previous < stored || stored < -1);
        let mut known = [previous, next, self.led_epoch].into_iter().flatten();
        let is_flipped = |epoch: &i32| possible.contains(epoch) && (stored ^ epoch).count_ones() == 1;
        known.find(is_flipped).unwrap_or(stored)
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    /// Returns the header of a batch with one record.
    fn batch(base_offset: i64, epoch: i32) -> BatchHeader {
        let builder = BatchBuilder::new(base_offset, Compression::None).leader_epoch(epoch);
        BatchHeader::parse(&builder.append(1, None, None, &[]).build()).unwrap()
    }

    fn next(batches: impl Iterator<Item = BatchHeader>) -> [Option<BatchHeader>; 2] {
        let mut batches = batches.fuse();
        [batches.next(), batches.next()]
    }

    #[test]
    fn an_offset_is_corrected_only_if_no_gap_explains_it() {
        for (stored, later, expected) in [
            (8, &[9, 10][..], Some(8)),
            (12, &[9, 10], Some(8)),
            (0, &[9], Some(8)),
            // A real gap.
            (12, &[13, 14], Some(12)),
            (12, &[], Some(12)),
            // A real gap, and the next batch is the damaged one.
            (12, &[5], Some(12)),
            (15, &[10, 17], Some(15)),
            // Either batch can be the damaged one.
            (12, &[9], None),
            (12, &[9, 14], None),
            (12, &[9, 20], None),
            (14, &[11, 16], None),
            (12, &[11, 20], None),
            (0, &[], None),
        ] {
            let next = next(later.iter().map(|offset| batch(*offset, 3)));
            let neighbors = Neighbors { previous_end: 8, next, ..Neighbors::default() };
            assert_eq!(neighbors.base_offset(&batch(stored, 3)), expected, "{stored} before {later:?}");
        }
    }

    /// Returns all segments that start at `base`, and have `len` batches of 1 to 3 records after gaps of 0 to 4.
    fn segments(base: i64, len: usize) -> Vec<Vec<BatchHeader>> {
        if len == 0 {
            return vec![Vec::new()];
        }
        let template = batch(0, 3);
        let mut all = Vec::new();
        for base_offset in base..base + 5 {
            for last_offset_delta in 0..3 {
                let first = BatchHeader { base_offset, last_offset_delta, ..template };
                for rest in segments(first.next_offset(), len - 1) {
                    all.push([vec![first], rest].concat());
                }
            }
        }
        all
    }

    /// Flips each low bit of each offset. If that contradicts the order, each placed batch must have its true offset.
    fn check_flips(start: Neighbors, intact: &[BatchHeader]) {
        for (damaged, bit) in (0..intact.len()).flat_map(|index| (0..6).map(move |bit| (index, bit))) {
            let mut stored = intact.to_vec();
            stored[damaged].base_offset ^= 1 << bit;
            let is_ordered = stored.is_sorted_by(|first, second| first.next_offset() <= second.base_offset);
            if is_ordered && stored[0].base_offset >= start.previous_end {
                continue;
            }
            let mut neighbors = start;
            for (index, correct) in intact.iter().enumerate() {
                neighbors.next = next(stored[index + 1..].iter().copied());
                let Some(offset) = neighbors.base_offset(&stored[index]) else { break };
                assert_eq!(offset, correct.base_offset, "bit {bit} of batch {damaged} in {intact:?}, {start:?}");
                neighbors.pass(correct);
            }
        }
    }

    #[test]
    fn a_flipped_bit_that_contradicts_the_order_misplaces_no_batch() {
        for (previous_end, len) in [(4, 2), (5, 2), (4, 3), (5, 3)] {
            for intact in segments(previous_end, len) {
                let end = intact[len - 1].next_offset();
                let flushed = intact.iter().map(|batch| (Some(batch.next_offset()), None));
                for (known_end, next_base) in flushed.chain([(None, None), (Some(end + 2), Some(end + 2))]) {
                    check_flips(Neighbors { previous_end, known_end, next_base, ..Neighbors::default() }, &intact);
                }
            }
        }
    }

    #[test]
    fn the_batch_before_the_last_needs_a_known_end_or_must_be_the_leaders_own() {
        let open = Neighbors { previous_end: 8, next: [Some(batch(9, 3)), None], ..Neighbors::default() };
        let offset = |neighbors: Neighbors| neighbors.base_offset(&batch(12, 3));
        assert_eq!([3, 2].map(|epoch| offset(Neighbors { led_epoch: Some(epoch), ..open })), [Some(8), None]);
        assert_eq!(offset(Neighbors { led_epoch: Some(3), complete_below: 9, ..open }), None);
        for (end, expected) in [(8, None), (9, Some(8)), (10, Some(8)), (13, None), (14, None)] {
            assert_eq!(offset(Neighbors { known_end: Some(end), ..open }), expected, "{end}");
        }
        // Both batches end at the known end.
        let flushed = Neighbors { known_end: Some(10), complete_below: 10, ..open };
        assert_eq!(flushed.base_offset(&batch(9, 3)), None);
        assert_eq!(Neighbors { led_epoch: Some(3), ..flushed }.base_offset(&batch(9, 3)), Some(8));
    }

    #[test]
    fn the_last_batch_needs_a_known_end_or_must_be_the_leaders_own() {
        let last = Neighbors { previous_end: 8, ..Neighbors::default() };
        let offset = |neighbors: Neighbors| neighbors.base_offset(&batch(12, 3));
        assert_eq!([3, 2].map(|epoch| offset(Neighbors { led_epoch: Some(epoch), ..last })), [Some(8), Some(12)]);
        assert_eq!([9, 13].map(|end| offset(Neighbors { known_end: Some(end), ..last })), [Some(8), Some(12)]);
    }

    #[test]
    fn an_epoch_is_corrected_only_if_it_is_out_of_order() {
        for (stored, later, expected) in [
            (6, &[2, 2][..], 2),
            (0, &[2], 2),
            (13, &[5, 5], 5),
            (2 + (1 << 20), &[], 2),
            (2 + i32::MIN, &[], 2),
            // New epochs.
            (3, &[], 3),
            (3, &[5], 3),
            (5_000, &[], 5_000),
            (2 + 1_024, &[], 2 + 1_024),
            // The previous epoch can be the damaged one.
            (0, &[], 0),
            (0, &[5], 0),
            // The next epoch is the damaged one.
            (3, &[2, 3], 3),
            (3, &[1], 3),
        ] {
            let next = next(later.iter().map(|epoch| batch(0, *epoch)));
            let neighbors = Neighbors { previous_epoch: Some(2), next, ..Neighbors::default() };
            assert_eq!(neighbors.leader_epoch(&batch(0, stored)), expected, "{stored} before {later:?}");
        }
    }
}
