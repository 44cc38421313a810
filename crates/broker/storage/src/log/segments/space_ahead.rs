//! Decides how much disk space a growing segment reserves after its last batch. Pure.
//!
//! Reserved space makes the blocks of a file contiguous and its flushes cheap. But thousands of partitions that grow
//! slowly must not fill the disk with it.

/// The smallest reserve of a segment that grows.
const BYTES_MIN: u64 = 64 * 1024;
/// At its current rate, a segment uses its reserve within this number of checkpoints.
const CHECKPOINTS: u64 = 16;

/// The growth of the active segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    /// Size of the batches in the segment.
    pub(crate) segment_bytes: u64,
    /// The size at which the segment is full (`segment.bytes`).
    pub(crate) segment_bytes_max: u64,
    /// Bytes written to the segment since the last checkpoint.
    pub(crate) recent_bytes: u64,
}

impl Growth {
    /// Returns how many bytes to reserve after the last batch when the previous reserve is used up: at most as many as
    /// the segment contains, and at most `ahead_bytes_max`.
    pub(super) fn ahead_bytes(self, ahead_bytes_max: u64) -> u64 {
        if self.recent_bytes == 0 {
            return 0;
        }
        let useful = self.segment_bytes.min(self.recent_bytes.saturating_mul(CHECKPOINTS)).max(BYTES_MIN);
        useful.min(ahead_bytes_max).min(self.segment_bytes_max.saturating_sub(self.segment_bytes))
    }

    /// Returns the new size of a reserve at a checkpoint, or `None` if it stays as it is. It shrinks if more than half
    /// of it is not useful, so that a steady load never frees space that it needs again.
    pub(super) fn shrunk_ahead_bytes(self, reserved_bytes: u64, ahead_bytes_max: u64) -> Option<u64> {
        let useful = self.ahead_bytes(ahead_bytes_max);
        (reserved_bytes > 2 * useful).then_some(useful)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1024;
    const MIB: u64 = 1024 * KIB;
    const AHEAD_BYTES_MAX: u64 = 16 * MIB;

    /// A segment file with a reserve.
    #[derive(Default)]
    struct File {
        segment_bytes: u64,
        reserved_end: u64,
        recent_bytes: u64,
        reservations: u64,
        releases: u64,
    }

    impl File {
        fn growth(&self) -> Growth {
            let File { segment_bytes, recent_bytes, .. } = *self;
            Growth { segment_bytes, segment_bytes_max: 1024 * MIB, recent_bytes }
        }

        fn write(&mut self, bytes: u64) {
            self.segment_bytes += bytes;
            self.recent_bytes += bytes;
            if self.segment_bytes > self.reserved_end {
                self.reserved_end = self.segment_bytes + self.growth().ahead_bytes(AHEAD_BYTES_MAX);
                self.reservations += 1;
            }
        }

        fn checkpoint(&mut self) {
            if let Some(ahead) = self.growth().shrunk_ahead_bytes(self.reserved_bytes(), AHEAD_BYTES_MAX) {
                self.reserved_end = self.segment_bytes + ahead;
                self.releases += 1;
            }
            self.recent_bytes = 0;
        }

        fn reserved_bytes(&self) -> u64 {
            self.reserved_end - self.segment_bytes
        }
    }

    #[test]
    fn a_fast_partition_reserves_seldom_and_releases_nothing() {
        let mut file = File::default();
        for write in 1..=512 {
            file.write(MIB);
            if write % 4 == 0 {
                file.checkpoint();
            }
        }
        assert_eq!(file.releases, 0);
        assert!(file.reservations <= 512 / 17 + 6, "{} reservations", file.reservations);
    }

    #[test]
    fn a_slow_partition_reserves_little_however_large_its_segment_is() {
        for segment_bytes in [0, MIB, 500 * MIB] {
            let mut file = File { segment_bytes, reserved_end: segment_bytes, ..File::default() };
            for _ in 0..1_000 {
                file.write(10 * KIB);
                file.checkpoint();
                assert!(file.reserved_bytes() <= 160 * KIB);
            }
            assert!(file.reservations <= 1_000 / 6 && file.releases == 0, "{} reservations", file.reservations);
        }
    }

    #[test]
    fn a_partition_that_becomes_slow_or_idle_releases_its_reserve() {
        let mut file = File::default();
        for _ in 0..100 {
            file.write(MIB);
        }
        file.checkpoint();
        assert!(file.reserved_bytes() > 10 * MIB);
        file.write(KIB);
        file.checkpoint();
        assert_eq!(file.reserved_bytes(), BYTES_MIN);
        file.checkpoint();
        assert_eq!(file.reserved_bytes(), 0);
    }

    #[test]
    fn no_reserve_exceeds_the_contents_the_limit_or_the_full_segment() {
        let ahead = |segment_bytes, ahead_bytes_max| {
            Growth { segment_bytes, segment_bytes_max: 100 * MIB, recent_bytes: 9 * MIB }.ahead_bytes(ahead_bytes_max)
        };
        assert_eq!(ahead(KIB, AHEAD_BYTES_MAX), BYTES_MIN);
        assert_eq!(ahead(3 * MIB, AHEAD_BYTES_MAX), 3 * MIB);
        assert_eq!(ahead(50 * MIB, AHEAD_BYTES_MAX), AHEAD_BYTES_MAX);
        assert_eq!(ahead(50 * MIB, 16 * KIB), 16 * KIB);
        assert_eq!(ahead(99 * MIB, AHEAD_BYTES_MAX), MIB);
        assert_eq!(ahead(101 * MIB, AHEAD_BYTES_MAX), 0);
    }
}
