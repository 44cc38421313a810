//! Transactions that hold back the last stable offset.

use std::collections::BTreeMap;

/// Open transactions, and completed ones whose markers are not below the high watermark yet.
/// Both are sorted by first offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    /// Producer ids by first offset.
    open: BTreeMap<i64, i64>,
    /// Offsets of the markers by first offset.
    ended: BTreeMap<i64, i64>,
}

impl Transactions {
    pub(super) fn begin(&mut self, first_offset: i64, producer_id: i64) {
        self.open.insert(first_offset, producer_id);
    }

    /// Ends a transaction, and returns the last stable offset for its index entry: the start of the oldest open
    /// transaction, or the offset after the marker.
    pub(super) fn end(&mut self, first_offset: i64, marker_offset: i64) -> i64 {
        self.open.remove(&first_offset);
        self.ended.insert(first_offset, marker_offset);
        self.open.first_key_value().map_or(marker_offset + 1, |(first_offset, _)| *first_offset)
    }

    pub(super) fn oldest_producer_id(&self) -> Option<i64> {
        self.open.values().next().copied()
    }

    pub(super) fn first_unstable_offset(&self) -> Option<i64> {
        let first = |map: &BTreeMap<i64, i64>| map.first_key_value().map(|(first_offset, _)| *first_offset);
        [first(&self.open), first(&self.ended)].into_iter().flatten().min()
    }

    pub(super) fn forget_ended_below(&mut self, high_watermark: i64) {
        if !self.ended.is_empty() {
            self.ended.retain(|_, marker_offset| *marker_offset >= high_watermark);
        }
    }
}
