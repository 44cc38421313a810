//! The newest batches of a log in memory. Some of the oldest are already in a segment; the rest are not.

use std::collections::VecDeque;

use bytes::Bytes;

/// A short tail grows by this many batches. Doubling would waste much memory in a broker with thousands of quiet logs.
const GROWTH_BATCHES: usize = 4;
/// A tail of this length doubles its capacity, which keeps the appends of a busy log cheap.
const DOUBLING_BATCHES_MIN: usize = 32;

/// A batch in memory.
#[derive(Clone, Debug)]
pub(crate) struct TailBatch {
    /// Includes a gap before the batch, so the header can contain a higher offset.
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    /// Whether a new segment starts with this batch.
    pub(crate) rolls: bool,
    /// The bytes that the log directory had received before this batch. [`Tail::push`] sets it.
    pub(crate) arrival: u64,
    pub(crate) bytes: Bytes,
}

impl TailBatch {
    /// Returns the memory used by the batch, in bytes.
    pub(super) fn cost(&self) -> usize {
        self.bytes.len() + size_of::<TailBatch>()
    }
}

/// The batches in offset order.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    batches: VecDeque<TailBatch>,
    /// Number of batches, from the oldest, that are also in a segment.
    destaged: usize,
    /// The offset after the last batch.
    end_offset: i64,
    /// The size of all batches since the log was opened, without those that were truncated.
    end_position: u64,
}

impl Tail {
    pub(in crate::log) fn starting_at(end_offset: i64) -> Tail {
        Tail { end_offset, ..Tail::default() }
    }

    /// Returns the log end offset, exclusive.
    pub(in crate::log) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Returns the offset of the first batch, or the log end offset if there are no batches.
    /// The segments hold all earlier records.
    pub(in crate::log) fn start_offset(&self) -> i64 {
        self.batches.front().map_or(self.end_offset, |batch| batch.base_offset)
    }

    /// Returns the largest timestamp of the first batch.
    pub(in crate::log) fn oldest_timestamp(&self) -> Option<i64> {
        self.batches.front().map(|batch| batch.max_timestamp)
    }

    /// Returns the arrival of the first batch, if it ends below `offset`.
    pub(in crate::log) fn oldest_arrival_below(&self, offset: i64) -> Option<u64> {
        self.batches.front().filter(|batch| batch.last_offset < offset).map(|batch| batch.arrival)
    }

    /// Returns the largest timestamp of the last batch.
    pub(in crate::log) fn newest_timestamp(&self) -> Option<i64> {
        self.batches.back().map(|batch| batch.max_timestamp)
    }

    /// Appends a batch. Its arrival must not be below that of the previous batch.
    pub(super) fn push(&mut self, batch: TailBatch, arrival: u64) {
        assert!(batch.base_offset <= self.end_offset, "a batch does not include the gap before it");
        assert!(self.batches.back().is_none_or(|last| last.arrival <= arrival), "a batch arrives before the last one");

        self.end_offset = batch.last_offset + 1;
        self.end_position += batch.bytes.len() as u64;

        if self.batches.len() == self.batches.capacity() && self.batches.len() < DOUBLING_BATCHES_MIN {
            self.batches.reserve_exact(GROWTH_BATCHES);
        }
        self.batches.push_back(TailBatch { arrival, ..batch });
    }

    /// Returns the index of the first batch that ends at or after `offset`.
    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.last_offset < offset)
    }

    /// Returns batches that end below `limit`, starting with the one that contains `offset`. Returns at most
    /// `max_bytes`, but always one batch if `min_one` is set.
    pub(in crate::log) fn read(&self, offset: i64, limit: i64, max_bytes: usize, min_one: bool) -> Vec<Bytes> {
        let start = self.index_of(offset);
        let mut slices = Vec::new();
        let mut bytes = 0;
        for batch in self.batches.range(start..) {
            bytes += batch.bytes.len();
            if batch.last_offset >= limit || bytes > max_bytes {
                break;
            }
            slices.push(batch.bytes.clone());
        }

        if slices.is_empty() && min_one {
            let first = self.batches.get(start).filter(|batch| batch.last_offset < limit);
            slices.extend(first.map(|batch| batch.bytes.clone()));
        }
        slices
    }

    /// Returns the size of the batches before `offset` since the log was opened, or `None` if the offset is before the
    /// tail.
    pub(in crate::log) fn bytes_before(&self, offset: i64) -> Option<u64> {
        if offset < self.start_offset() {
            return None;
        }
        let bytes_after: u64 = self.since(offset).map(|batch| batch.bytes.len() as u64).sum();
        Some(self.end_position - bytes_after)
    }

    /// Returns the size of all batches, and the size of those that are not in a segment yet.
    pub(in crate::log) fn bytes(&self) -> (usize, usize) {
        let sum = |from: usize| self.batches.range(from..).map(|batch| batch.bytes.len()).sum();
        (sum(0), sum(self.destaged))
    }

    /// Returns whether all batches together have less than `bytes`. Stops at the first batch that exceeds this size.
    pub(in crate::log) fn is_smaller_than(&self, bytes: usize) -> bool {
        let rest = self.batches.iter().try_fold(bytes, |rest, batch| rest.checked_sub(batch.bytes.len()));
        rest.is_some_and(|rest| rest > 0)
    }

    /// Returns the batches that end at or after `offset`.
    pub(in crate::log) fn since(&self, offset: i64) -> impl Iterator<Item = &TailBatch> {
        self.batches.range(self.index_of(offset)..)
    }

    /// Returns the next batches to write to the segment. They end below `limit`, belong to one segment and have at most
    /// `max_bytes`, or are a single batch.
    pub(in crate::log) fn next_to_destage(&self, limit: i64, max_bytes: usize) -> Vec<TailBatch> {
        let mut run = Vec::new();
        let mut bytes = 0;
        for batch in self.batches.range(self.destaged..) {
            bytes += batch.bytes.len();
            let fits = run.is_empty() || (bytes <= max_bytes && !batch.rolls);
            if batch.last_offset >= limit || !fits {
                break;
            }
            run.push(batch.clone());
        }
        run
    }

    /// Marks the next `count` batches as written to a segment.
    pub(in crate::log) fn note_destaged(&mut self, count: usize) {
        self.destaged += count;
        assert!(self.destaged <= self.batches.len(), "more batches are written than the tail has");
    }

    /// Returns the offset from which all batches have at least this arrival.
    pub(super) fn first_offset_since(&self, arrival: u64) -> i64 {
        let index = self.batches.partition_point(|batch| batch.arrival < arrival);
        self.batches.get(index).map_or(self.end_offset, |batch| batch.base_offset)
    }

    /// Returns the first offset from which the batches need at most this memory.
    pub(in crate::log) fn start_of_newest(&self, bytes: usize) -> i64 {
        let mut total = 0;
        for batch in self.batches.iter().rev() {
            total += batch.cost();
            if total > bytes {
                return batch.last_offset + 1;
            }
        }
        self.start_offset()
    }

    /// Evicts batches below `offset` that are in a segment. Returns the freed memory.
    pub(super) fn evict_below(&mut self, offset: i64) -> usize {
        let count = self.index_of(offset).min(self.destaged);
        self.destaged -= count;
        let freed = self.batches.drain(..count).map(|batch| batch.cost()).sum();

        if self.batches.len() <= self.batches.capacity() / 4 {
            self.batches.shrink_to_fit();
        }
        freed
    }

    /// Removes all batches, and continues at another offset. Returns the freed memory.
    pub(in crate::log) fn truncate_fully_and_start_at(&mut self, offset: i64) -> usize {
        self.end_offset = offset;
        self.clear()
    }

    /// Removes all batches but keeps the end offset. Returns the freed memory.
    pub(in crate::log) fn clear(&mut self) -> usize {
        self.destaged = 0;
        std::mem::take(&mut self.batches).iter().map(TailBatch::cost).sum()
    }

    /// Marks the batches from `offset` on as not yet written to a segment.
    pub(in crate::log) fn undestage_from(&mut self, offset: i64) {
        self.destaged = self.destaged.min(self.index_of(offset));
    }

    /// Truncates the tail to `end_offset`. Returns the freed memory.
    pub(super) fn truncate(&mut self, end_offset: i64) -> usize {
        let index = self.index_of(end_offset);
        self.destaged = self.destaged.min(index);
        self.end_offset = end_offset;
        self.end_position -= self.since(end_offset).map(|batch| batch.bytes.len() as u64).sum::<u64>();
        self.batches.drain(index..).map(|batch| batch.cost()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base_offset: i64, records: i64, rolls: bool) -> TailBatch {
        let last_offset = base_offset + records - 1;
        TailBatch {
            base_offset,
            last_offset,
            max_timestamp: -1,
            rolls,
            arrival: 0,
            bytes: Bytes::from(vec![base_offset as u8; 10]),
        }
    }

    fn tail() -> Tail {
        let mut tail = Tail::starting_at(10);
        for (base_offset, rolls) in [(10, true), (12, false), (14, true), (16, false)] {
            tail.push(batch(base_offset, 2, rolls), base_offset as u64 * 100);
        }
        tail
    }

    fn firsts(slices: &[Bytes]) -> Vec<u8> {
        slices.iter().map(|bytes| bytes[0]).collect()
    }

    #[test]
    fn reads_return_whole_batches_within_the_limits() {
        let tail = tail();
        assert_eq!(firsts(&tail.read(13, 18, 100, false)), [12, 14, 16]);
        assert_eq!(firsts(&tail.read(13, 16, 100, false)), [12, 14]);
        assert_eq!(firsts(&tail.read(10, 18, 25, false)), [10, 12]);
        assert_eq!(firsts(&tail.read(10, 18, 5, true)), [10]);
        assert!(tail.read(10, 18, 5, false).is_empty() && tail.read(10, 10, 5, true).is_empty());
    }

    #[test]
    fn batches_are_destaged_in_order_and_can_then_be_evicted() {
        let mut tail = tail();
        let run = |tail: &Tail, limit, bytes| {
            tail.next_to_destage(limit, bytes).iter().map(|b| b.base_offset).collect::<Vec<_>>()
        };
        assert_eq!(run(&tail, 18, 100), [10, 12]);
        assert_eq!(run(&tail, 18, 1), [10]);
        assert!(run(&tail, 11, 100).is_empty());
        tail.note_destaged(2);
        assert_eq!(run(&tail, 18, 100), [14, 16]);
        assert!(tail.evict_below(16) > 20);
        assert_eq!((tail.start_offset(), tail.end_offset()), (14, 18));
        assert_eq!(tail.evict_below(16), 0);
    }

    #[test]
    fn positions_continue_after_batches_are_evicted() {
        let mut tail = tail();
        assert_eq!([10, 12, 13, 18].map(|offset| tail.bytes_before(offset)), [Some(0), Some(10), Some(10), Some(40)]);
        tail.note_destaged(2);
        tail.evict_below(14);
        assert_eq!([13, 14, 18].map(|offset| tail.bytes_before(offset)), [None, Some(20), Some(40)]);
        tail.truncate(16);
        assert_eq!(tail.bytes_before(16), Some(30));
    }

    #[test]
    fn the_window_starts_at_the_first_batch_that_arrived_inside_it() {
        assert_eq!([0, 1_200, 1_201, 1_601].map(|arrival| tail().first_offset_since(arrival)), [10, 12, 14, 18]);
    }

    #[test]
    fn the_newest_batches_stay_within_their_memory() {
        let cost = batch(0, 1, false).cost();
        assert_eq!([0, cost, 2 * cost - 1, 9 * cost].map(|bytes| tail().start_of_newest(bytes)), [18, 16, 16, 10]);
    }

    #[test]
    fn a_tail_is_not_smaller_than_its_own_size() {
        assert_eq!([5, 40, 41].map(|bytes| tail().is_smaller_than(bytes)), [false, false, true]);
    }

    #[test]
    fn a_short_tail_has_little_spare_capacity() {
        let mut tail = Tail::starting_at(0);
        for offset in 0..17 {
            tail.push(batch(offset, 1, false), 2_000);
        }
        assert_eq!(tail.batches.capacity(), 20);
        tail.note_destaged(15);
        tail.evict_below(15);
        assert_eq!(tail.batches.capacity(), 2);
    }

    #[test]
    fn a_truncated_tail_ends_at_the_given_offset() {
        let mut tail = tail();
        tail.note_destaged(4);
        tail.truncate(14);
        assert_eq!((tail.start_offset(), tail.end_offset()), (10, 14));
        assert!(tail.next_to_destage(18, 100).is_empty());
        tail.push(batch(14, 1, false), 2_000);
        assert_eq!(tail.next_to_destage(18, 100).len(), 1);
    }
}
