//! The offsets of the tier that local retention needs.

use std::sync::atomic::{AtomicI64, Ordering};

/// What the metadata allows retention to delete. Both offsets are 0 after a start.
/// They have no order: the stored end is also 0 while this log may differ from the tier.
#[derive(Default)]
pub(in crate::log) struct TierBounds {
    start: AtomicI64,
    stored_end: AtomicI64,
}

impl TierBounds {
    pub(in crate::log) fn set(&self, start: i64, stored_end: i64) {
        self.start.store(start, Ordering::Release);
        self.stored_end.store(stored_end, Ordering::Release);
    }

    /// Returns the first offset of the partition, in the tier or here.
    pub(in crate::log) fn start(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    /// Returns the end of this log's records that the tier has.
    pub(in crate::log) fn stored_end(&self) -> i64 {
        self.stored_end.load(Ordering::Acquire)
    }
}
