//! `N.txnindex`: the aborted transactions of a segment, sorted by last offset.
//!
//! Each entry has 34 bytes: version 0 (i16), and then four i64 fields: producer id, first offset, last offset (that of
//! the marker), and the last stable offset at the time of the marker.
//! The file exists only if the segment has aborted transactions.

/// Size of an entry in bytes.
pub const ENTRY_BYTES: usize = 34;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Producer id.
    pub producer_id: i64,
    /// Offset of the first record.
    pub first_offset: i64,
    /// Offset of the marker that ends the transaction.
    pub last_offset: i64,
    /// The last stable offset, exclusive, when the marker was appended.
    /// Later entries only concern records from there on.
    pub last_stable_offset: i64,
}

impl AbortedTransaction {
    /// Encodes the entry.
    pub fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        let fields = [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset];
        for (place, field) in bytes[2..].as_chunks_mut().0.iter_mut().zip(fields) {
            *place = field.to_be_bytes();
        }
        bytes
    }

    fn from_bytes(bytes: &[u8; ENTRY_BYTES]) -> Option<AbortedTransaction> {
        let (version, fields) = bytes.split_at(2);
        if version != [0, 0] {
            return None;
        }
        let (fields, _) = fields.as_chunks();
        let [producer_id, first_offset, last_offset, last_stable_offset] =
            std::array::from_fn(|at| i64::from_be_bytes(fields[at]));
        Some(AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset })
    }

    /// Returns whether the transaction overlaps a range of offsets. The end is exclusive.
    pub(crate) fn concerns(&self, first_offset: i64, end_offset: i64) -> bool {
        self.last_offset >= first_offset && self.first_offset < end_offset
    }
}

/// Encodes the file.
pub fn encode(entries: &[AbortedTransaction]) -> Vec<u8> {
    entries.iter().flat_map(|entry| entry.to_bytes()).collect()
}

/// Decodes the file of a segment with this base offset, up to the first invalid entry.
pub(crate) fn decode_prefix(bytes: &[u8], base_offset: i64) -> Vec<AbortedTransaction> {
    let mut last_offset = base_offset;
    let ascending = |chunk: &[u8; ENTRY_BYTES]| {
        let entry = AbortedTransaction::from_bytes(chunk)?;
        // The marker of a transaction follows its records. This excludes entries of zeroes.
        if entry.last_offset < last_offset || entry.first_offset >= entry.last_offset {
            return None;
        }
        last_offset = entry.last_offset;
        Some(entry)
    };
    bytes.as_chunks().0.iter().map_while(ascending).collect()
}

/// Adds the transactions that overlap a range of offsets to `found`. Returns `true` if later segments cannot contain
/// more. The end is exclusive.
pub(crate) fn collect_aborted(
    entries: &[AbortedTransaction],
    first_offset: i64,
    end_offset: i64,
    found: &mut Vec<AbortedTransaction>,
) -> bool {
    for entry in entries {
        if entry.concerns(first_offset, end_offset) {
            found.push(*entry);
        }
        if entry.last_stable_offset >= end_offset {
            return true;
        }
    }
    false
}

/// Returns the number of entries that remain after a truncation to `end_offset`.
pub(crate) fn count_below(entries: &[AbortedTransaction], end_offset: i64) -> usize {
    entries.partition_point(|entry| entry.last_offset < end_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: &[u8] = include_bytes!("../../tests/fixtures/stopped/txn-0/00000000000000000004.txnindex");

    #[test]
    fn the_index_has_kafkas_format() {
        let entries = decode_prefix(INDEX, 4);
        let transaction = |producer_id, first_offset, last_offset, last_stable_offset| AbortedTransaction {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset,
        };
        assert_eq!(entries, [transaction(9, 0, 5, 6), transaction(10, 6, 7, 8)]);
        assert_eq!(encode(&entries), INDEX);
        assert_eq!(decode_prefix(INDEX, 6), []);
    }

    #[test]
    fn an_incomplete_entry_or_another_version_ends_the_entries() {
        for len in 0..INDEX.len() {
            assert_eq!(decode_prefix(&INDEX[..len], 4).len(), len / ENTRY_BYTES, "{len} bytes");
        }
        let mut version = INDEX.to_vec();
        version[1] = 1;
        assert_eq!(decode_prefix(&version, 4), []);
    }

    #[test]
    fn invalid_bytes_after_the_entries_are_ignored_after_a_crash() {
        let entries = decode_prefix(INDEX, 4);
        for tail in [&[0; 34][..], &[0; 5], &[0xff; 70], INDEX] {
            assert_eq!(decode_prefix(&[INDEX, tail].concat(), 4), entries);
        }
        assert_eq!(decode_prefix(&[0; 68], 0), []);
    }

    #[test]
    fn transactions_that_overlap_a_range_are_found() {
        let entries = decode_prefix(INDEX, 4);
        let found_in = |first, end| {
            let mut found = Vec::new();
            let complete = collect_aborted(&entries, first, end, &mut found);
            (found.iter().map(|entry| entry.producer_id).collect::<Vec<_>>(), complete)
        };
        assert_eq!(found_in(0, 3), (vec![9], true));
        assert_eq!(found_in(4, 7), (vec![9, 10], true));
        assert_eq!(found_in(6, 20), (vec![10], false));
        assert_eq!(found_in(8, 20), (vec![], false));
        assert_eq!([5, 6, 7, 8].map(|end| count_below(&entries, end)), [0, 1, 1, 2]);
    }
}
