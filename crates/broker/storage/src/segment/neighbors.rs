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

/// Returns the base offsets that differ from the stored one in one bit, and with which the batch lies within a range.
fn variants_within(batch: BatchHeader, range: Range<i64>) -> impl Iterator<Item = i64> {
    let fits = move |offset: &i64| *offset >= range.start && offset.saturating_add(offset_count(&batch)) <= range.end;
    (0..i64::BITS).map(move |bit| batch.base_offset ^ (1 << bit)).filter(fits)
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
        let expected_end = expected.saturating_add(offset_count(batch));
        match (self.fills_range(batch, expected_end), self.can_follow_gap(batch, expected_end)) {
            (true, false) => Some(expected),
            (false, true) => Some(stored),
            (false, false) => self.only_variant(batch),
            (true, true) => None,
        }
    }

    /// Returns the offset that one flipped bit explains, unless another flipped bit of this batch or of the next one
    /// explains the order too.
    fn only_variant(&self, batch: &BatchHeader) -> Option<i64> {
        let [limit, next_limit] = self.next.map(|next| next.map(|next| next.base_offset).or(self.next_base));
        let after_stored = batch.next_offset()..next_limit.unwrap_or(i64::MAX);
        let next_can_move = self.next[0].is_some_and(|next| variants_within(next, after_stored).next().is_some());
        if batch.base_offset > self.previous_end && next_can_move {
            return None;
        }
        let mut variants = variants_within(*batch, self.previous_end..limit?);
        variants.next().filter(|_| variants.next().is_none())
    }

    /// Returns whether the batch exactly fills the range between its neighbors.
    fn fills_range(&self, batch: &BatchHeader, expected_end: i64) -> bool {
        match self.next[0] {
            Some(next) => next.base_offset == expected_end,
            None => {
                let can_be_compacted = self.next_base.is_some() || self.previous_end < self.complete_below;
                let is_own = !can_be_compacted && self.led_epoch == Some(batch.partition_leader_epoch);
                let is_flipped = differs_in_one_bit(batch.base_offset, self.previous_end);
                is_flipped && (is_own || self.known_end == Some(expected_end))
            }
        }
    }

    /// Returns whether the stored offset can be right: the next batch follows it, or is the misplaced one.
    fn can_follow_gap(&self, batch: &BatchHeader, expected_end: i64) -> bool {
        let end = batch.next_offset();
        batch.base_offset > self.previous_end
            && match self.next {
                [None, _] => !self.fills_range(batch, expected_end) && self.next_base.is_none_or(|base| end <= base),
                [Some(next), after] => {
                    let next_fills =
                        after.is_some_and(|after| after.base_offset == end.wrapping_add(offset_count(&next)));
                    !(expected_end..end).contains(&next.base_offset) || next_fills
                }
            }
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
            (14, &[11, 16], Some(14)),
            // Either batch can be the damaged one.
            (12, &[9, 14], None),
            (12, &[11, 20], None),
            (0, &[], None),
        ] {
            let next = next(later.iter().map(|offset| batch(*offset, 3)));
            let neighbors = Neighbors { previous_end: 8, next, ..Neighbors::default() };
            assert_eq!(neighbors.base_offset(&batch(stored, 3)), expected, "{stored} before {later:?}");
        }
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
