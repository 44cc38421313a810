//! `N.timeindex`: the largest timestamps up to some offsets in a segment.
//!
//! Each entry has 12 bytes: a timestamp in milliseconds (i64), and the last offset of the batch that contains it,
//! relative to the segment's base offset (i32). No earlier record has a larger timestamp. Both fields are ascending.
//! While Kafka runs, the file has its full size, with zeroes after the entries.

/// Size of an entry in bytes.
pub const ENTRY_BYTES: usize = 12;

/// An entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp so far, in milliseconds.
    pub timestamp: i64,
    /// Offset of the last record in the batch with this timestamp, relative to the segment's base offset.
    pub relative_offset: u32,
}

impl TimeEntry {
    /// Encodes the entry.
    pub fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[..8].copy_from_slice(&self.timestamp.to_be_bytes());
        bytes[8..].copy_from_slice(&self.relative_offset.to_be_bytes());
        bytes
    }

    pub(crate) fn from_bytes(bytes: [u8; ENTRY_BYTES]) -> TimeEntry {
        let [t0, t1, t2, t3, t4, t5, t6, t7, o0, o1, o2, o3] = bytes;
        TimeEntry {
            timestamp: i64::from_be_bytes([t0, t1, t2, t3, t4, t5, t6, t7]),
            relative_offset: u32::from_be_bytes([o0, o1, o2, o3]),
        }
    }

    /// Returns whether Kafka would add this entry after `before`.
    /// This requires a larger timestamp and no smaller offset.
    pub fn may_follow(self, before: Option<TimeEntry>) -> bool {
        let ascends = match before {
            Some(before) => self.timestamp > before.timestamp && self.relative_offset >= before.relative_offset,
            None => self.timestamp > -1,
        };
        ascends && self.relative_offset <= i32::MAX as u32
    }
}

/// Decodes the entries up to the first invalid one. Used after a crash.
pub fn decode_prefix(bytes: &[u8]) -> Vec<TimeEntry> {
    let mut entries: Vec<TimeEntry> = Vec::new();
    for chunk in bytes.as_chunks().0 {
        let entry = TimeEntry::from_bytes(*chunk);
        // A first entry of zeroes is not valid: it means that the file was never written.
        let is_unwritten = entries.is_empty() && *chunk == [0; ENTRY_BYTES];
        if is_unwritten || !entry.may_follow(entries.last().copied()) {
            break;
        }
        entries.push(entry);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: &[u8] = include_bytes!("../../tests/fixtures/stopped/plain-0/00000000000000000015.timeindex");

    fn entry(timestamp: i64, relative_offset: u32) -> TimeEntry {
        TimeEntry { timestamp, relative_offset }
    }

    fn encode(entries: &[TimeEntry]) -> Vec<u8> {
        entries.iter().flat_map(|entry| entry.to_bytes()).collect()
    }

    #[test]
    fn the_index_has_kafkas_format() {
        let entries = decode_prefix(INDEX);
        assert_eq!(entries, [entry(1_790_000_008_002, 11)]);
        assert_eq!(encode(&entries), INDEX);
        assert_eq!(decode_prefix(&[INDEX, &[0; 1_200]].concat()), entries);
        assert_eq!(decode_prefix(&[0; 1_200]), []);
    }

    #[test]
    fn entries_that_do_not_ascend_or_fit_are_rejected() {
        let good = [entry(100, 4), entry(200, 9)];
        assert_eq!(decode_prefix(&encode(&good)), good);
        assert_eq!(decode_prefix(&encode(&good)[..23]), good[..1]);
        for bad in [entry(200, 10), entry(150, 10), entry(300, 8), entry(300, 0x8000_0000)] {
            assert_eq!(decode_prefix(&encode(&[good[0], good[1], bad])), good, "{bad:?}");
        }
    }
}
