//! Copies small records out of a received frame.
//!
//! The memory of a frame is free when all of its records are. The limit for the log tails counts only the records themselves, so a few
//! bytes must not hold a frame of a megabyte.

use bytes::BytesMut;

/// Records that are smaller than their frame by more than this factor are copied.
const FRAME_FACTOR_MAX: usize = 64;
/// The smallest batch is about 64 bytes, so a block of this size respects the same factor.
const BLOCK_BYTES: usize = 64 * FRAME_FACTOR_MAX;
/// Copies up to this size share a block, because a separate allocation adds about 50 bytes to each.
const SHARED_BYTES_MAX: usize = 256;

/// Makes the copies for a single frame.
pub(crate) struct SmallParts {
    frame_bytes: usize,
    /// The size of the remaining parts that can share a block.
    shared_bytes: usize,
    block: BytesMut,
}

impl SmallParts {
    /// `sizes` are those of all parts of the frame.
    pub(crate) fn new(frame_bytes: usize, sizes: impl Iterator<Item = usize>) -> SmallParts {
        let shared_bytes = sizes.filter(|size| *size <= SHARED_BYTES_MAX && is_small(*size, frame_bytes)).sum();
        SmallParts { frame_bytes, shared_bytes, block: BytesMut::new() }
    }

    /// Returns `None` if the part is so large that a log can keep its slice of the frame.
    pub(crate) fn copy(&mut self, part: &[u8]) -> Option<BytesMut> {
        let is_shared = (1..=SHARED_BYTES_MAX).contains(&part.len());
        is_small(part.len(), self.frame_bytes).then(|| if is_shared { self.copy_to_block(part) } else { part.into() })
    }

    fn copy_to_block(&mut self, part: &[u8]) -> BytesMut {
        if self.block.capacity() < part.len() {
            self.block = BytesMut::with_capacity(self.shared_bytes.min(BLOCK_BYTES));
        }
        self.shared_bytes = self.shared_bytes.saturating_sub(part.len());
        self.block.extend_from_slice(part);
        self.block.split()
    }
}

fn is_small(part_bytes: usize, frame_bytes: usize) -> bool {
    part_bytes.saturating_mul(FRAME_FACTOR_MAX) < frame_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiny_parts_share_blocks_and_the_last_block_has_no_spare_capacity() {
        let parts: Vec<_> = (0..100).map(|number| vec![number; 100]).collect();
        let mut small = SmallParts::new(10_000, parts.iter().map(Vec::len));
        let copies: Vec<_> = parts.iter().filter_map(|part| small.copy(part)).collect();
        assert_eq!(copies, parts);
        assert_eq!(copies[0].as_ptr_range().end, copies[1].as_ptr());
        assert_eq!(small.block.capacity(), 0);
    }
}
