//! Evicts flushed records from the page cache.
//!
//! Consumers read from the tail or with direct I/O, so they do not need these pages. The kernel reuses them for the next writes, which takes
//! much less CPU time than providing new pages.

use std::ops::Range;

use host::{BLOCK_BYTES, OpenMode};

use super::Segment;
use crate::files::names;

/// Fewer bytes are not worth the system calls, because a checkpoint can include thousands of slow partitions.
const EVICTION_BYTES_MIN: u64 = 256 * 1024;
/// The kernel caches files in pieces of up to this size. It keeps a piece that is only partly inside the evicted range.
const FOLIO_BYTES_MAX: u64 = 2 * 1024 * 1024;

impl Segment {
    /// Evicts the first `flushed_bytes` of the log file from the page cache. Only speed depends on this, so it ignores errors.
    pub(crate) fn evict_pages(&self, flushed_bytes: u64) {
        let Some(range) = next_eviction(self.state.read().evicted_bytes, flushed_bytes) else { return };
        self.state.write().evicted_bytes = range.end;
        if let Ok(file) = self.open_file(names::LOG, OpenMode::Read) {
            file.evict_pages(range);
        }
    }
}

/// Returns the positions to evict. The last incomplete block stays cached, because the next write would have to read it from the disk.
fn next_eviction(evicted_bytes: u64, flushed_bytes: u64) -> Option<Range<u64>> {
    let end = flushed_bytes - flushed_bytes % BLOCK_BYTES as u64;
    let is_truncated = end < evicted_bytes;
    let start = if is_truncated { 0 } else { evicted_bytes };
    (end - start >= EVICTION_BYTES_MIN).then_some(start - start % FOLIO_BYTES_MAX..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn an_eviction_overlaps_the_previous_range_and_spares_the_last_incomplete_block() {
        assert_eq!(next_eviction(3 * MIB, 5 * MIB + 100), Some(2 * MIB..5 * MIB));
    }

    #[test]
    fn a_few_new_bytes_wait_for_a_later_eviction() {
        assert_eq!(next_eviction(3 * MIB, 3 * MIB + 100_000), None);
    }

    #[test]
    fn evictions_start_again_after_a_truncation() {
        assert_eq!(next_eviction(9 * MIB, 3 * MIB), Some(0..3 * MIB));
    }
}
