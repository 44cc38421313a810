//! `N.index`: the positions of some batches in a segment.
//!
//! Each entry has 8 bytes: the offset of the batch's last record, relative to the segment's base offset, and the
//! position of the batch in the log file. Both are i32 and ascending. While Kafka runs, the file has its full size,
//! with zeroes after the entries.

/// Size of an entry in bytes.
pub const ENTRY_BYTES: usize = 8;

/// An entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    /// Offset of the batch's last record, relative to the segment's base offset.
    pub relative_offset: u32,
    /// Position of the batch in the log file.
    pub position: u32,
}

impl OffsetEntry {
    /// Encodes the entry.
    pub fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        (u64::from(self.relative_offset) << 32 | u64::from(self.position)).to_be_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; ENTRY_BYTES]) -> OffsetEntry {
        let both = u64::from_be_bytes(bytes);
        OffsetEntry { relative_offset: (both >> 32) as u32, position: both as u32 }
    }

    fn may_follow(self, before: Option<OffsetEntry>) -> bool {
        let i32_max = i32::MAX as u32;
        let ascends = match before {
            Some(before) => self.relative_offset > before.relative_offset && self.position > before.position,
            // Kafka never indexes the first batch of a segment.
            None => self.position > 0,
        };
        ascends && self.relative_offset <= i32_max && self.position <= i32_max
    }
}

/// Decodes the entries up to the first invalid one. Used after a crash.
pub fn decode_prefix(bytes: &[u8]) -> Vec<OffsetEntry> {
    let mut entries: Vec<OffsetEntry> = Vec::new();
    for chunk in bytes.as_chunks().0 {
        let entry = OffsetEntry::from_bytes(*chunk);
        if !entry.may_follow(entries.last().copied()) {
            break;
        }
        entries.push(entry);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: &[u8] = include_bytes!("../../tests/fixtures/stopped/plain-0/00000000000000000015.index");

    fn encode(entries: &[OffsetEntry]) -> Vec<u8> {
        entries.iter().flat_map(|entry| entry.to_bytes()).collect()
    }

    #[test]
    fn the_index_has_kafkas_format() {
        let entries = decode_prefix(INDEX);
        assert_eq!(entries, [OffsetEntry { relative_offset: 11, position: 5_682 }]);
        assert_eq!(encode(&entries), INDEX);
    }

    #[test]
    fn zeroes_after_the_entries_are_ignored() {
        let padded = [INDEX, &[0; 800]].concat();
        assert_eq!(decode_prefix(&padded), decode_prefix(INDEX));
        assert_eq!(decode_prefix(&[0; 80]), []);
    }

    #[test]
    fn entries_that_do_not_ascend_or_fit_are_rejected() {
        let entry = |relative_offset, position| OffsetEntry { relative_offset, position };
        let good = [entry(1, 100), entry(5, 200)];
        assert_eq!(decode_prefix(&encode(&good)), good);
        assert_eq!(decode_prefix(&encode(&good)[..15]), good[..1]);
        for bad in [entry(5, 300), entry(6, 200), entry(0x8000_0000, 300), entry(6, 0x8000_0000), entry(0, 1)] {
            assert_eq!(decode_prefix(&encode(&[good[0], good[1], bad])), good, "{bad:?}");
        }
    }
}
