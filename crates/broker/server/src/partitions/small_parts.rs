//! Copies small records out of a received frame.
//!
//! The memory of a frame is free when all of its records are. The limit for the log tails counts only the records
//! themselves, so a few bytes must not hold a frame of a megabyte.

use bytes::BytesMut;

/// Records that are smaller than their frame by more than this factor are copied.
const FRAME_FACTOR_MAX: usize = 64;
/// The factor with several log directories. The tails of a quiet directory outlast those of a busy one, and would hold
/// its frames.
const SEVERAL_DIRS_FACTOR_MAX: usize = 2;
/// The smallest batch is about 64 bytes, so a block of this size respects `FRAME_FACTOR_MAX`.
const BLOCK_BYTES: usize = 64 * FRAME_FACTOR_MAX;
/// Copies up to this size share a block, because a separate allocation adds about 50 bytes to each.
const SHARED_BYTES_MAX: usize = 256;

/// Makes the copies for a single frame.
pub(crate) struct SmallParts {
    /// Parts of at least this size stay in the frame.
    large_bytes: usize,
    /// The size of the remaining parts that can share a block.
    shared_bytes: usize,
    block: BytesMut,
}

impl SmallParts {
    /// `sizes` are those of all parts of the frame. `dir_count` is the number of log directories.
    pub(crate) fn new(frame_bytes: usize, sizes: impl Iterator<Item = usize>, dir_count: usize) -> SmallParts {
        let factor = if dir_count > 1 { SEVERAL_DIRS_FACTOR_MAX } else { FRAME_FACTOR_MAX };
        let large_bytes = frame_bytes.div_ceil(factor);
        let shared_bytes = sizes.filter(|size| *size <= SHARED_BYTES_MAX && *size < large_bytes).sum();
        SmallParts { large_bytes, shared_bytes, block: BytesMut::new() }
    }

    /// Returns `None` if the part is so large that a log can keep its slice of the frame.
    pub(crate) fn copy(&mut self, part: &[u8]) -> Option<BytesMut> {
        if part.len() >= self.large_bytes {
            return None;
        }
        let is_shared = (1..=SHARED_BYTES_MAX).contains(&part.len());
        Some(if is_shared { self.copy_to_block(part) } else { part.into() })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_several_log_directories_only_the_major_part_stays_in_its_frame() {
        let is_copied =
            |size, dir_count| SmallParts::new(10_000, [size].into_iter(), dir_count).copy(&vec![0; size]).is_some();
        assert_eq!([is_copied(1_000, 1), is_copied(1_000, 2), is_copied(9_000, 2)], [false, true, false]);
    }

    #[test]
    fn tiny_parts_share_blocks_and_the_last_block_has_no_spare_capacity() {
        let parts: Vec<_> = (0..100).map(|number| vec![number; 100]).collect();
        let mut small = SmallParts::new(10_000, parts.iter().map(Vec::len), 1);
        let copies: Vec<_> = parts.iter().filter_map(|part| small.copy(part)).collect();
        assert_eq!(copies, parts);
        assert_eq!(copies[0].as_ptr_range().end, copies[1].as_ptr());
        assert_eq!(small.block.capacity(), 0);
    }
}
