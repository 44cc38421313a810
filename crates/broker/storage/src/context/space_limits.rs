//! Limits for preallocated disk space, so that most of a small file system is left for records.

const MIB: u64 = 1024 * 1024;

/// Limits for preallocated disk space, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpaceLimits {
    /// Largest size of the journal, which overrides the configured one.
    pub(crate) journal_bytes_max: u64,
    /// Space allocated beyond the end of a growing segment.
    pub(crate) segment_ahead_bytes: u64,
    /// Space reserved for writes that free more space.
    pub(crate) reserve_bytes: u64,
}

impl SpaceLimits {
    /// Returns the limits for a file system of `total_bytes`.
    pub(crate) fn of(total_bytes: u64) -> SpaceLimits {
        SpaceLimits {
            journal_bytes_max: (total_bytes / 8).max(4 * MIB),
            segment_ahead_bytes: (total_bytes / 256).min(16 * MIB),
            reserve_bytes: (total_bytes / 128).clamp(MIB / 8, 8 * MIB),
        }
    }
}

/// Returns the bytes that a log directory can need for its journal and its reserve, on a file system of `total_bytes`.
pub fn overhead_bytes(total_bytes: u64, journal_bytes_max: u64) -> u64 {
    let limits = SpaceLimits::of(total_bytes);
    journal_bytes_max.min(limits.journal_bytes_max) + limits.reserve_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_volumes_have_small_limits_and_large_volumes_have_fixed_ones() {
        for (total, journal, ahead, reserve) in [
            (16 * MIB, 4 * MIB, MIB / 16, MIB / 8),
            (64 * MIB, 8 * MIB, MIB / 4, MIB / 2),
            (1024 * MIB, 128 * MIB, 4 * MIB, 8 * MIB),
            (8 << 40, 1 << 40, 16 * MIB, 8 * MIB),
        ] {
            let space_limits = SpaceLimits::of(total);
            assert_eq!(space_limits.journal_bytes_max, journal, "{total}");
            assert_eq!((space_limits.segment_ahead_bytes, space_limits.reserve_bytes), (ahead, reserve), "{total}");
        }
    }
}
