//! Checks the base offset and the leader epoch of a batch against its neighbors (pure).
//! The CRC of a batch covers neither.

use std::ops::Range;

use protocol::records::{BatchError, BatchHeader, HEADER_BYTES, NO_LEADER_EPOCH};

const WRONG_EPOCH: BatchError =
    BatchError::InvalidRecord("the leader epoch of the batch does not match the adjacent batches");

/// The batches and the known offsets around a batch in its log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Neighbors {
    /// The offset after the previous batch, or the base offset of the segment.
    pub(super) previous_end: i64,
    pub(super) previous_epoch: Option<i32>,
    /// The next batch of the segment, if it is valid.
    pub(super) next: Option<BatchHeader>,
    /// An offset at which a batch ends or a segment starts.
    pub(super) known_end: Option<i64>,
    /// The base offset of the next segment.
    pub(super) next_base: Option<i64>,
    /// The recovery point. The leader epoch file has the epochs below it.
    pub(super) complete_below: i64,
}

/// Checks that all offsets of a batch are in the range that its neighbors leave.
pub(crate) fn check_within(batch: &BatchHeader, range: Range<i64>) -> Result<(), BatchError> {
    let first = batch.base_offset;
    let last = batch.last_offset();
    if range.start <= first && first <= last && last < range.end { Ok(()) } else { Err(BatchError::Misplaced) }
}

/// Checks the record count of an unverified batch.
/// It is the last field, so a damaged sector that begins in the header also covers it.
pub(crate) fn check_count(batch: &BatchHeader) -> Result<(), BatchError> {
    let count_min = i64::from(batch.size_in_bytes() > HEADER_BYTES);
    let is_possible = batch.is_legacy() || (count_min..=offset_count(batch)).contains(&i64::from(batch.records_count));
    if !is_possible {
        return Err(BatchError::InvalidRecord("the record count does not match the batch"));
    }
    Ok(())
}

fn offset_count(batch: &BatchHeader) -> i64 {
    i64::from(batch.last_offset_delta) + 1
}

/// Returns whether the leader epochs would be in order without this one.
/// If the next batch is also below the previous one, a later leader really had a lower epoch.
pub(super) fn breaks_epoch_order(previous: Option<i32>, epoch: i32, next: i32) -> bool {
    let possible = previous.unwrap_or(NO_LEADER_EPOCH)..=next;
    ![epoch, next].contains(&NO_LEADER_EPOCH) && !possible.is_empty() && !possible.contains(&epoch)
}

impl Neighbors {
    /// Moves on to the batch after this one.
    pub(super) fn pass(&mut self, batch: &BatchHeader) {
        self.previous_end = batch.next_offset();
        self.previous_epoch = Some(batch.partition_leader_epoch);
    }

    /// Fails if a batch contradicts a neighbor, although that neighbor can be the damaged one.
    pub(super) fn check(&self, batch: &BatchHeader) -> Result<(), BatchError> {
        self.check_offsets(batch)?;
        if self.contradicts_epoch(batch) { Err(WRONG_EPOCH) } else { Ok(()) }
    }

    /// Compaction leaves real gaps, and a follower copies them. A raised offset looks the same, so a gap is real only
    /// if the rest of the log follows it too.
    fn check_offsets(&self, batch: &BatchHeader) -> Result<(), BatchError> {
        if batch.base_offset == self.previous_end || batch.is_legacy() {
            return check_within(batch, self.previous_end..i64::MAX);
        }

        // A next batch below this end is wrong in any case. A torn write leaves such an offset.
        let lowest_end = self.previous_end.saturating_add(offset_count(batch));
        let next = self.next.map(|next| next.base_offset).filter(|next| *next >= lowest_end);
        let known_end = self.known_end.filter(|end| *end == lowest_end);
        let end = next.or(known_end).or(self.next_base).unwrap_or(i64::MAX);
        check_within(batch, self.previous_end..end)
    }

    fn contradicts_epoch(&self, batch: &BatchHeader) -> bool {
        let epoch = batch.partition_leader_epoch;
        if batch.base_offset < self.complete_below || epoch == NO_LEADER_EPOCH {
            return false;
        }
        if let Some(next) = self.next {
            return breaks_epoch_order(self.previous_epoch, epoch, next.partition_leader_epoch);
        }

        // The previous epoch can be the damaged one. Recovery has not checked it below the recovery point, and would
        // take this batch for a torn write unless a known end follows.
        let is_within_checked = self.previous_end > self.complete_below && self.known_end > Some(self.previous_end);
        is_within_checked && Some(epoch) < self.previous_epoch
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

    #[test]
    fn a_gap_is_real_only_if_the_rest_of_the_log_follows_it() {
        for (stored, next, known_end, is_placed) in [
            (8, Some(9), None, true),
            (0, Some(9), None, false),
            (12, Some(13), None, true),
            (12, None, Some(13), true),
            (12, None, Some(9), false),
            // Either batch can be the damaged one.
            (12, Some(9), None, false),
            // Only the next batch can be the damaged one.
            (8, Some(8), None, true),
            (12, Some(0), None, true),
        ] {
            let neighbors =
                Neighbors { previous_end: 8, next: next.map(|at| batch(at, 3)), known_end, ..Neighbors::default() };
            assert_eq!(neighbors.check(&batch(stored, 3)).is_ok(), is_placed, "{stored} before {next:?}");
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
                neighbors.next = stored.get(index + 1).copied();
                if neighbors.check(&stored[index]).is_err() {
                    break;
                }
                assert_eq!(stored[index], *correct, "bit {bit} of batch {damaged} in {intact:?}, {start:?}");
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
    fn an_epoch_out_of_order_is_damage_unless_the_next_batch_confirms_it() {
        for (stored, next, is_placed) in [
            (6, Some(2), false),
            (0, Some(2), false),
            (0, None, false),
            (3, Some(5), true),
            (1 << 20, None, true),
            (NO_LEADER_EPOCH, Some(2), true),
            // The epochs really fall.
            (2, Some(1), true),
            (1, Some(1), true),
        ] {
            let flushed = Neighbors { previous_end: 8, known_end: Some(9), ..Neighbors::default() };
            let neighbors = Neighbors { previous_epoch: Some(2), next: next.map(|it| batch(9, it)), ..flushed };
            assert_eq!(neighbors.check(&batch(8, stored)).is_ok(), is_placed, "{stored} before {next:?}");
        }
    }
}
