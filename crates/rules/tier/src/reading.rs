//! Finds tiered records by offset, by timestamp and by leader epoch.

use std::cmp::Reverse;
use std::ops::Range;

use protocol::messages::{TierAbort, TierChunk, TierEpoch, TierIndex, TierObject};

use crate::chunks_from;

/// Returns the chunks that end above an offset, with the offsets that they cover.
/// A chunk without bytes covers a gap at the object's end.
pub fn spans(object: &TierObject, index: &TierIndex, offset: i64) -> Vec<(Range<i64>, TierChunk)> {
    let later = chunks_from(index, offset);
    let earlier = &index.chunks[..index.chunks.len() - later.len()];
    let mut start = earlier.last().map_or(object.base_offset, |chunk| chunk.end_offset);
    let gap = TierChunk { end_offset: object.end_offset, ..Default::default() };
    let span = |chunk: TierChunk| (std::mem::replace(&mut start, chunk.end_offset)..chunk.end_offset, chunk);
    later.iter().cloned().chain([gap]).map(span).filter(|(offsets, _)| !offsets.is_empty()).collect()
}

/// Returns the transactions that overlap the offsets.
/// An earlier one would make a consumer drop the committed records of its producer.
pub fn aborted_in(aborted: &[TierAbort], offsets: Range<i64>) -> impl Iterator<Item = &TierAbort> {
    aborted.iter().filter(move |abort| abort.first_offset < offsets.end && abort.last_offset >= offsets.start)
}

/// Returns the largest epoch up to `epoch`, and its end.
/// `offsets` reach from the log start to the first epoch that the local log knows.
pub fn end_of_epoch(epochs: &[TierEpoch], epoch: i32, offsets: Range<i64>) -> (i32, i64) {
    let (earlier, later) = epochs.split_at(epochs.partition_point(|known| known.epoch <= epoch));
    let end = later.first().map_or(offsets.end, |next| next.start_offset);
    (earlier.last().map_or(epoch, |known| known.epoch), end.max(offsets.start))
}

/// A search by timestamp. It visits objects and chunks in the order of their best possible rank, until none can improve
/// the result. Their largest timestamps are only upper limits, because the records can be deleted or erased.
#[derive(Clone, Debug)]
pub struct TimeSearch {
    /// Finds the first record at or after this time in milliseconds.
    /// `None` finds the first record with the largest timestamp.
    pub from_ms: Option<i64>,
    /// The offsets to search.
    pub offsets: Range<i64>,
    /// The best record so far: its timestamp, offset and leader epoch.
    pub found: Option<(i64, i64, i32)>,
}

impl TimeSearch {
    /// Returns a key that is lower for better records.
    pub fn rank(&self, timestamp: i64, offset: i64) -> (Reverse<i64>, i64) {
        (Reverse(self.from_ms.unwrap_or(timestamp)), offset)
    }

    /// Whether some records can improve the result.
    pub fn wants(&self, max_timestamp: i64, offsets: Range<i64>) -> bool {
        let is_better = |(timestamp, offset, _)| self.rank(max_timestamp, offsets.start) < self.rank(timestamp, offset);
        offsets.start.max(self.offsets.start) < offsets.end.min(self.offsets.end)
            && self.from_ms <= Some(max_timestamp)
            && self.found.is_none_or(is_better)
    }

    /// Keeps a record if it improves the result.
    pub fn offer(&mut self, timestamp: i64, offset: i64, leader_epoch: i32) {
        if self.wants(timestamp, offset..offset.saturating_add(1)) {
            self.found = Some((timestamp, offset, leader_epoch));
        }
    }
}
