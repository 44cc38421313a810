//! Splits the entries of one group into frames, and calculates the necessary ring size.

use host::BLOCK_BYTES;

use super::entry;
use super::frame::{FRAME_BYTES_MAX, HEADER_BYTES};

/// Kafka's limit for topic names, in bytes.
const TOPIC_BYTES_MAX: usize = 249;

/// The frames of a group of entries. All frames except the last one are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    payload_bytes: usize,
    /// Largest payload of a frame.
    pub(super) frame_payload_bytes: usize,
}

impl Layout {
    /// Returns the frames for `payload_bytes` of entries in a ring of this size. If the ring is too small, the frames
    /// are those of the larger ring that will replace it.
    pub(super) fn new(payload_bytes: usize, ring_bytes: u64) -> Layout {
        Layout { payload_bytes, frame_payload_bytes: frame_payload_bytes(ring_bytes.max(payload_bytes as u64)) }
    }

    /// Returns the frames for an entry with `records_bytes` of records and the longest possible topic name.
    pub(super) fn of_records(records_bytes: usize, ring_bytes: u64) -> Layout {
        Layout::new(records_bytes + entry::FIXED_BYTES + TOPIC_BYTES_MAX, ring_bytes)
    }

    /// Returns the size of each frame in the ring, in bytes.
    pub(super) fn frames(self) -> impl Iterator<Item = u64> {
        let full_frames = self.payload_bytes.saturating_sub(1) / self.frame_payload_bytes;
        let rest = self.payload_bytes - full_frames * self.frame_payload_bytes;
        std::iter::repeat_n(frame_bytes(self.frame_payload_bytes), full_frames).chain([frame_bytes(rest)])
    }

    /// Returns how much free space these frames must leave for entries that free space.
    /// Large entries can use the whole ring.
    pub(super) fn reserve_bytes(self, ring_bytes: u64) -> u64 {
        if self.payload_bytes as u64 > ring_bytes / 4 { 0 } else { ring_bytes / 8 }
    }

    /// Returns the ring size at which all frames fit into an empty ring, at any start position. The wrap at the end of
    /// the ring can waste almost the size of a frame.
    pub(super) fn ring_bytes(self) -> u64 {
        self.frames().sum::<u64>() + frame_bytes(self.frame_payload_bytes)
    }
}

/// Returns the size in the ring of a frame with this payload, in bytes.
pub(super) fn frame_bytes(payload_bytes: usize) -> u64 {
    (HEADER_BYTES + payload_bytes).next_multiple_of(BLOCK_BYTES) as u64
}

/// Returns the largest payload of a frame in a ring of this size. The ring always holds several frames.
pub(super) fn frame_payload_bytes(ring_bytes: u64) -> usize {
    let frame_bytes = (ring_bytes as usize / 4).clamp(BLOCK_BYTES, FRAME_BYTES_MAX);
    frame_bytes - frame_bytes % BLOCK_BYTES - HEADER_BYTES
}

/// Returns the largest size of the records in an entry, if the ring can grow to `ring_bytes_max`. The size of two
/// frames is left over for the gap at the end of the ring, the headers and the other fields of the entry.
pub(super) fn records_bytes_max(ring_bytes_max: u64) -> usize {
    (ring_bytes_max as usize).saturating_sub(2 * FRAME_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_largest_entry_that_is_accepted_fits_into_the_largest_ring() {
        for ring_bytes_max in [4 * MIB, 4 * MIB + 4096, 5 * MIB, 64 * MIB, 256 * MIB, 3 * 1024 * MIB] {
            for ring_bytes in [8 * 4096, MIB, 4 * MIB, ring_bytes_max] {
                let layout = Layout::of_records(records_bytes_max(ring_bytes_max), ring_bytes);
                assert!(layout.ring_bytes() <= ring_bytes_max, "{layout:?} in {ring_bytes_max}");
            }
        }
    }

    #[test]
    fn a_payload_is_split_into_full_frames_and_the_rest() {
        let sizes = |payload_bytes| Layout::new(payload_bytes, 64 * 1024).frames().collect::<Vec<_>>();
        let full = 16 * 1024 - HEADER_BYTES;
        assert_eq!(sizes(100), [4096]);
        assert_eq!(sizes(full), [16 * 1024]);
        assert_eq!(sizes(full + 1), [16 * 1024, 4096]);
        assert_eq!(sizes(2 * full + 5000), [16 * 1024, 16 * 1024, 8192]);
    }

    #[test]
    fn half_the_size_of_the_ring_always_fits() {
        for ring_bytes in (16..600).map(|blocks| blocks * 4096) {
            let layout = Layout::new(ring_bytes as usize / 2, ring_bytes);
            assert!(layout.ring_bytes() <= ring_bytes, "{layout:?} in {ring_bytes}");
        }
    }
}
