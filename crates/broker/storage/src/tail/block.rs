//! Memory that returns to the system as soon as it is free.
//!
//! glibc's allocator returns only the end of its heap, and `malloc_trim` needs `unsafe` code. But glibc and musl give a huge allocation its
//! own mapping, and it stays a mapping when it shrinks. With another allocator, a block is ordinary memory.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use host::threads::Mutex;

use super::TailBatch;

/// More than the heap usually has free in one piece. It costs only addresses, for a moment.
const HUGE_BYTES: usize = 128 * 1024 * 1024;
/// A smaller mapping would waste much of its last page.
const MAPPED_BYTES_MIN: usize = 16 * 1024;
/// A quarter of the mappings that Linux allows by default. Threads need mappings too.
const MAPPINGS_MAX: usize = 16_000;
/// An idle log directory keeps at most one such block.
const OVERFLOW_BLOCK_BYTES: usize = 4 * 1024 * 1024;

static MAPPINGS: AtomicUsize = AtomicUsize::new(0);

/// Copies the batches into one block.
pub(crate) fn block_of(batches: &[TailBatch]) -> Bytes {
    let size = batches.iter().map(|batch| batch.bytes.len()).sum();
    let is_mapped = size >= MAPPED_BYTES_MIN && MAPPINGS.load(Ordering::Relaxed) < MAPPINGS_MAX;
    let mut block = if is_mapped { mapped(size) } else { Vec::with_capacity(size) };
    batches.iter().for_each(|batch| block.extend_from_slice(&batch.bytes));
    if !is_mapped {
        return block.into();
    }
    MAPPINGS.fetch_add(1, Ordering::Relaxed);
    Bytes::from_owner(Mapping(block))
}

/// Returns an empty buffer for `size` bytes. It is in the heap only if the system refuses the addresses.
fn mapped(size: usize) -> Vec<u8> {
    let mut block = Vec::new();
    let _ = block.try_reserve_exact(HUGE_BYTES);
    block.shrink_to(size);
    block.reserve_exact(size);
    block
}

/// The free rest of a block that the appends of all logs fill in turn.
#[derive(Default)]
pub(crate) struct Overflow(Mutex<BytesMut>);

impl Overflow {
    /// Copies records out of the heap. The copy keeps its whole block in memory.
    pub(crate) fn copy(&self, records: &[u8]) -> Bytes {
        let mut room = self.take_room(records.len());
        room.extend_from_slice(records);
        room.freeze()
    }

    fn take_room(&self, size: usize) -> BytesMut {
        let mut free = self.0.lock();
        if free.capacity() < size {
            *free = Bytes::from(mapped(size.max(OVERFLOW_BLOCK_BYTES))).into();
            // The conversion keeps the capacity, but does not promise that.
            free.reserve(size);
        }
        let rest = free.split_off(size);
        std::mem::replace(&mut free, rest)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_of_any_size_overflow_intact_and_small_ones_share_a_block() {
        let overflow = Overflow::default();
        let appends = [70, 90, OVERFLOW_BLOCK_BYTES, OVERFLOW_BLOCK_BYTES + 1, 80].map(|size| vec![size as u8; size]);
        let copies = appends.each_ref().map(|records| overflow.copy(records));
        assert!(copies == appends);
        assert_eq!(copies[0].as_ptr_range().end, copies[1].as_ptr());
    }
}
