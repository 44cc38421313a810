//! `N.txnproof`, the index checksum: shows that the transaction index of a segment is complete. Only Yeoul has this
//! file, and Apache Kafka ignores it.
//!
//! The file has 45 bytes: version 0 (u8), the fields of [`LastBatch`] and of [`Digest`] in their order, and the CRC-32C
//! of these bytes (u32). The CRC continues the [`PartitionFingerprint`], because two partitions can have the same
//! marker at the same position.

use bytes::{Buf, BufMut};
use protocol::records::BatchHeader;

use super::transaction_index::ENTRY_BYTES;
use super::{Malformed, PartitionFingerprint};

const VERSION: u8 = 0;
const CRC_AT: usize = 41;

/// The claim that the first entries of an index are all aborted transactions of a segment, up to and including one
/// batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexChecksum {
    /// The last batch that the claim covers.
    pub last_batch: LastBatch,
    /// The entries.
    pub entries: Digest,
}

/// Identifies a batch, and thereby the batches before it.
/// After a truncation or a compaction, another batch is at this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    /// Position of the batch in the log file.
    pub position: u64,
    /// Position after the batch.
    pub end_position: u64,
    /// Offset after its last record.
    pub end_offset: i64,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
    /// The checksum in its header.
    pub crc: u32,
}

impl LastBatch {
    /// Identifies the batch with this header at a position of the log file.
    pub fn at(position: u64, header: &BatchHeader) -> LastBatch {
        LastBatch {
            position,
            end_position: position + header.size_in_bytes() as u64,
            end_offset: header.next_offset(),
            leader_epoch: header.partition_leader_epoch,
            crc: header.crc,
        }
    }
}

/// The number and the CRC-32C of the first entries of a transaction index. The default stands for no entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    count: u32,
    crc: u32,
}

impl Digest {
    /// Returns the digest after these encoded entries are appended.
    pub fn extended(self, entries: &[u8]) -> Digest {
        Digest {
            count: self.count + (entries.len() / ENTRY_BYTES) as u32,
            crc: crc32c::crc32c_append(self.crc, entries),
        }
    }

    /// Returns the size of the entries.
    pub fn size_bytes(self) -> usize {
        self.count as usize * ENTRY_BYTES
    }

    /// Returns the entries at the start of an index file, or `None` if one of them is missing or changed.
    pub fn entries_in(self, index: &[u8]) -> Option<&[u8]> {
        index.get(..self.size_bytes()).filter(|entries| Digest::default().extended(entries) == self)
    }
}

/// Encodes the file.
pub fn encode(IndexChecksum { last_batch, entries }: IndexChecksum, fingerprint: PartitionFingerprint) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.put_u64(last_batch.position);
    bytes.put_u64(last_batch.end_position);
    bytes.put_i64(last_batch.end_offset);
    bytes.put_i32(last_batch.leader_epoch);
    bytes.put_u32(last_batch.crc);
    bytes.put_u32(entries.count);
    bytes.put_u32(entries.crc);
    bytes.put_u32(crc32c::crc32c_append(fingerprint.0, &bytes));
    bytes
}

/// Decodes the file. Ignores bytes after the CRC, because the broker overwrites the file in place.
///
/// # Errors
/// The file is too short, or its version or its CRC is wrong. The file of another partition has a wrong CRC.
pub fn decode(bytes: &[u8], fingerprint: PartitionFingerprint) -> Result<IndexChecksum, Malformed> {
    let (mut fields, crc) =
        bytes.split_at_checked(CRC_AT).ok_or(Malformed::because("the index checksum is too short"))?;
    if !crc.starts_with(&crc32c::crc32c_append(fingerprint.0, fields).to_be_bytes()) || fields.get_u8() != VERSION {
        return Err(Malformed::because("the CRC or the version of the index checksum is wrong"));
    }

    let last_batch = LastBatch {
        position: fields.get_u64(),
        end_position: fields.get_u64(),
        end_offset: fields.get_i64(),
        leader_epoch: fields.get_i32(),
        crc: fields.get_u32(),
    };
    Ok(IndexChecksum { last_batch, entries: Digest { count: fields.get_u32(), crc: fields.get_u32() } })
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: [u8; 3 * ENTRY_BYTES] = [7; 3 * ENTRY_BYTES];

    fn flipped(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..bytes.len() * 8).map(|bit| {
            let mut changed = bytes.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            changed
        })
    }

    #[test]
    fn a_foreign_shortened_or_changed_index_checksum_is_rejected() {
        let last_batch = LastBatch { position: 1, end_position: 2, end_offset: 3, leader_epoch: 4, crc: 5 };
        let checksum = IndexChecksum { last_batch, entries: Digest::default().extended(&INDEX) };
        let bytes = encode(checksum, PartitionFingerprint(1));
        assert!(decode(&bytes, PartitionFingerprint(2)).is_err());
        assert_eq!((bytes.len(), decode(&bytes, PartitionFingerprint(1))), (45, Ok(checksum)));
        assert!((0..bytes.len()).all(|len| decode(&bytes[..len], PartitionFingerprint(1)).is_err()));
        assert!(flipped(&bytes).all(|changed| decode(&changed, PartitionFingerprint(1)).is_err()));
    }

    #[test]
    fn a_digest_accepts_later_entries_but_no_missing_or_changed_one() {
        let first = &INDEX[..ENTRY_BYTES];
        let verified = &INDEX[..2 * ENTRY_BYTES];
        let digest = Digest::default().extended(first).extended(first);
        assert_eq!(
            [&INDEX, verified, first].map(|index| digest.entries_in(index)),
            [Some(verified), Some(verified), None]
        );
        assert!(flipped(verified).all(|changed| digest.entries_in(&changed).is_none()));
    }
}
