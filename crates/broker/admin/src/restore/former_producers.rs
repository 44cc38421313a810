//! Gives the producers of a deleted topic ids that no client has (pure).
//!
//! A producer can outlive the topic, and begin at sequence 0 in the restored one. A follower learns the old sequences
//! from the batches. As a leader, it would then drop new batches as duplicates.

use std::ops::Range;

use bytes::Bytes;
use protocol::records::{BatchError, BatchHeader, Batches, HEADER_BYTES, verify};

/// Far above the ids that a controller gives out.
const RETIRED: i64 = 1 << 62;
/// The position of the checksum in a batch. It covers all later bytes.
const CRC: Range<usize> = 17..21;

pub(super) fn retired_id(producer_id: i64) -> i64 {
    producer_id | RETIRED
}

/// Keeps the size of each batch. Fails for a damaged batch, which a new checksum would hide.
pub(super) fn with_retired_ids(batches: &[u8]) -> Result<Bytes, BatchError> {
    let mut copy: Vec<u8> = Vec::with_capacity(batches.len());
    for batch in Batches::new(batches) {
        let (header, batch) = batch?;
        verify(batch)?;
        let start = copy.len();
        copy.extend_from_slice(batch);
        if header.has_producer_id() {
            set_header(&mut copy[start..], BatchHeader { producer_id: retired_id(header.producer_id), ..header });
        }
    }
    Ok(Bytes::from(copy))
}

/// Also updates the checksum.
fn set_header(batch: &mut [u8], header: BatchHeader) {
    batch[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
    let crc = crc32c::crc32c(&batch[CRC.end..]);
    batch[CRC].copy_from_slice(&crc.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use protocol::records::end_txn_marker;

    use super::*;

    fn markers(ids: [i64; 3]) -> Vec<u8> {
        ids.map(|id| end_txn_marker(1, id, 2, true, 3).to_vec()).concat()
    }

    #[test]
    fn only_the_ids_and_the_checksums_change() {
        let copy = with_retired_ids(&markers([0, 7, RETIRED + 8])).unwrap();
        assert_eq!(copy.to_vec(), markers([RETIRED, RETIRED + 7, RETIRED + 8]));
    }

    #[test]
    fn a_damaged_batch_gets_no_new_checksum() {
        let mut batches = markers([1, 2, 3]);
        batches[HEADER_BYTES] ^= 1;
        assert!(with_retired_ids(&batches).is_err());
    }
}
