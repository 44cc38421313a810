//! The segments of a log.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::threads::RwLock;

use crate::segment::Segment;

/// The segments in the order of their offsets.
pub(in crate::log) struct SegmentList {
    list: RwLock<Vec<Arc<Segment>>>,
    replacements: AtomicU64,
}

impl SegmentList {
    pub(in crate::log) fn new(segments: Vec<Arc<Segment>>) -> SegmentList {
        SegmentList { list: RwLock::new(segments), replacements: AtomicU64::new(0) }
    }

    pub(in crate::log) fn read(&self) -> impl Deref<Target = Vec<Arc<Segment>>> {
        self.list.read()
    }

    /// The caller holds `destage`.
    pub(in crate::log) fn write(&self) -> impl DerefMut<Target = Vec<Arc<Segment>>> {
        self.list.write()
    }

    /// Returns how often compaction or a truncation has replaced segments. A reader that misses a file tries again if this has changed.
    /// The verification of the producer state counts too, because it replaces the transactions.
    pub(in crate::log) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// The caller holds `destage`.
    pub(in crate::log) fn count_replacement(&self) {
        self.replacements.fetch_add(1, Ordering::AcqRel);
    }
}
