//! The values of the produced records.

const NOISE_BYTES: usize = 4096;
const TEXT_BYTES: usize = 4 << 20;
/// One half of each block is noise, the other half is blank.
const TEXT_BLOCK_BYTES: usize = 64;

/// Values of one size. Each is a slice of a pool of bytes that is created once, so that the client has little work for
/// a value.
pub struct Values {
    pool: Vec<u8>,
    bytes: usize,
    step: u64,
}

impl Values {
    /// Returns values for producers without compression.
    pub fn noise(bytes: usize) -> Self {
        Self { pool: noise(bytes + NOISE_BYTES), bytes, step: 61 }
    }

    /// Returns values that a codec compresses to a little more than half.
    /// The pool is so large that a codec finds no repeated values.
    pub fn half_blank(bytes: usize) -> Self {
        let mut pool = noise(bytes + TEXT_BYTES);
        for block in pool.chunks_exact_mut(TEXT_BLOCK_BYTES) {
            block[TEXT_BLOCK_BYTES / 2..].fill(b' ');
        }
        Self { pool, bytes, step: bytes as u64 }
    }

    /// Returns the value of a record.
    pub fn get(&self, index: u64) -> &[u8] {
        let from = (index * self.step % (self.pool.len() - self.bytes) as u64) as usize;
        &self.pool[from..from + self.bytes]
    }
}

/// Returns bytes that barely compress, from a fixed seed.
pub fn noise(count: usize) -> Vec<u8> {
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    let next = |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    (0..count).map(next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_a_compressible_value_is_blank() {
        let values = Values::half_blank(1024);
        let blank = values.get(5).iter().filter(|byte| **byte == b' ').count();
        assert!((512..540).contains(&blank), "{blank}");
    }

    #[test]
    fn every_record_has_a_value_of_the_requested_size() {
        for values in [Values::noise(100), Values::half_blank(100)] {
            assert!((0..100_000).all(|index| values.get(index).len() == 100));
        }
    }
}
