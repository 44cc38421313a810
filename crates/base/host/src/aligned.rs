//! Aligned memory for direct I/O.

use bytemuck::{Pod, Zeroable};

/// Block size in bytes. Addresses, positions and lengths of direct I/O must be multiples of it.
pub const BLOCK_BYTES: usize = 4096;

#[repr(C, align(4096))]
#[derive(Clone, Copy, Pod, Zeroable)]
struct Block([u8; BLOCK_BYTES]);

/// A buffer whose address and length are multiples of [`BLOCK_BYTES`].
///
/// Pages that were never written use no memory.
pub struct AlignedBuffer {
    blocks: Box<[Block]>,
}

impl AlignedBuffer {
    /// Creates a buffer of zeroes, with the size rounded up to whole blocks.
    pub fn zeroed(bytes: usize) -> AlignedBuffer {
        AlignedBuffer { blocks: bytemuck::zeroed_slice_box(bytes.div_ceil(BLOCK_BYTES)) }
    }

    /// Returns the whole buffer.
    pub fn as_slice(&self) -> &[u8] {
        bytemuck::cast_slice(&self.blocks)
    }

    /// Returns the whole buffer for writing.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        bytemuck::cast_slice_mut(&mut self.blocks)
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.blocks.len() * BLOCK_BYTES
    }

    /// Whether the size is zero.
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_aligned_and_rounded_up() {
        let buffer = AlignedBuffer::zeroed(BLOCK_BYTES + 1);
        assert_eq!(buffer.len(), 2 * BLOCK_BYTES);
        assert_eq!(buffer.as_slice().as_ptr() as usize % BLOCK_BYTES, 0);
        assert!(buffer.as_slice().iter().all(|&byte| byte == 0));
    }
}
