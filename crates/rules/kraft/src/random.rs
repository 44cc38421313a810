//! The random numbers of the election timeouts.

/// A xorshift generator. The same seed gives the same timeouts, so that a failed test can run again.
/// The seed 0 gives only zeros.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        // Spreads small seeds over all bits.
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// Returns a number below the limit, or 0 if the limit is 0.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % limit.max(1)
    }
}
