//! Memory that returns to the system as soon as it is free.
//!
//! glibc's allocator returns only the end of its heap, and `malloc_trim` needs `unsafe` code. But glibc and musl give a huge allocation its
//! own mapping, and it stays a mapping when it shrinks. With another allocator, a block is ordinary memory.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::TailBatch;

/// More than the heap usually has free in one piece. It costs only addresses, for a moment.
const HUGE_BYTES: usize = 128 * 1024 * 1024;
/// A smaller mapping would waste much of its last page.
const MAPPED_BYTES_MIN: usize = 16 * 1024;
/// A quarter of the mappings that Linux allows by default. Threads need mappings too.
const MAPPINGS_MAX: usize = 16_000;

static MAPPINGS: AtomicUsize = AtomicUsize::new(0);

/// Copies the batches into one block.
pub(crate) fn block_of(batches: &[TailBatch]) -> Bytes {
    let size = batches.iter().map(|batch| batch.bytes.len()).sum();
    let mut block = Vec::new();
    let may_map = size >= MAPPED_BYTES_MIN && MAPPINGS.load(Ordering::Relaxed) < MAPPINGS_MAX;
    let is_mapped = may_map && block.try_reserve_exact(HUGE_BYTES).is_ok();
    block.shrink_to(size);
    block.reserve_exact(size);
    batches.iter().for_each(|batch| block.extend_from_slice(&batch.bytes));
    if !is_mapped {
        return block.into();
    }
    MAPPINGS.fetch_add(1, Ordering::Relaxed);
    Bytes::from_owner(Mapping(block))
}

struct Mapping(Vec<u8>);

impl AsRef<[u8]> for Mapping {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        MAPPINGS.fetch_sub(1, Ordering::Relaxed);
    }
}
