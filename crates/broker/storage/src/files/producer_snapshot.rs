//! `N.snapshot`: the producer state at offset N.
//!
//! The file contains version 1 (i16), the CRC-32C of all later bytes (u32), the number of entries (i32), and entries of
//! 46 bytes. An entry describes one batch. Apache Kafka writes one entry for each producer, and uses the last of
//! several.
//!
//! A log adds its [`PartitionFingerprint`] (u32). Apache Kafka includes these bytes in the CRC, and otherwise ignores
//! them.

use std::path::Path;

use bytes::Bytes;
use host::Disk;
use protocol::messages::ProducerSnapshot;
pub use protocol::messages::producer_snapshot::ProducerEntry;
use protocol::{Message, Reader, Writer};

use super::{FileError, Malformed, PartitionFingerprint, whole};

const VERSION: i16 = 1;
const CRC_AT: usize = 2;
const CRC_END: usize = 6;

/// Encodes the file. Without a fingerprint, it has the same bytes as in Apache Kafka.
pub fn encode(entries: Vec<ProducerEntry>, fingerprint: Option<PartitionFingerprint>) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i16(VERSION);
    let snapshot = ProducerSnapshot { crc: 0, producer_entries: entries };
    snapshot.encode(&mut writer, VERSION).expect("every version can encode integers");
    let mut bytes = Vec::from(writer.into_bytes());
    bytes.extend(fingerprint.iter().flat_map(|fingerprint| fingerprint.0.to_be_bytes()));

    let crc = crc32c::crc32c(&bytes[CRC_END..]);
    bytes[CRC_AT..CRC_END].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Decodes the file of any partition.
///
/// # Errors
/// The file is incomplete, its version is not 1, its CRC is wrong, or other bytes than a fingerprint follow the
/// entries.
pub fn decode(bytes: &[u8]) -> Result<Vec<ProducerEntry>, Malformed> {
    decode_with_fingerprint(bytes).map(|(entries, _)| entries)
}

/// Decodes the file, and returns its fingerprint if it has one.
pub(crate) fn decode_with_fingerprint(
    bytes: &[u8],
) -> Result<(Vec<ProducerEntry>, Option<PartitionFingerprint>), Malformed> {
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    let malformed = |error: protocol::DecodeError| Malformed(error.to_string().into());
    if reader.i16().map_err(malformed)? != VERSION {
        return Err(Malformed::because("the version of the producer snapshot is not 1"));
    }

    let snapshot = ProducerSnapshot::decode(&mut reader, VERSION).map_err(malformed)?;
    if crc32c::crc32c(&bytes[CRC_END..]) != snapshot.crc {
        return Err(Malformed::because("the CRC of the producer snapshot is wrong"));
    }

    let fingerprint = match bytes[bytes.len() - reader.remaining()..] {
        [] => None,
        [a, b, c, d] => Some(PartitionFingerprint(u32::from_be_bytes([a, b, c, d]))),
        _ => return Err(Malformed::because("unknown bytes follow the last entry of the producer snapshot")),
    };
    Ok((snapshot.producer_entries, fingerprint))
}

/// Reads the file, if it exists.
///
/// # Errors
/// `Io` if the file is unreadable. `Malformed` if [`decode`] rejects it.
pub fn load(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<ProducerEntry>>, FileError> {
    let Some(bytes) = whole::load_whole(disk, path)? else { return Ok(None) };
    decode(&bytes).map(Some).map_err(|source| FileError::Malformed { path: path.to_owned(), source })
}

/// Replaces the file with one that has no fingerprint. It is on disk when this returns.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store(disk: &dyn Disk, path: &Path, entries: Vec<ProducerEntry>) -> Result<(), FileError> {
    whole::store_whole(disk, path, &encode(entries, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SNAPSHOT: &[u8] = include_bytes!("../../tests/fixtures/stopped/txn-0/00000000000000000009.snapshot");
    const EMPTY: &[u8] =
        include_bytes!("../../tests/fixtures/stopped/__cluster_metadata-0/00000000000000000143.snapshot");

    #[test]
    fn the_file_has_kafkas_format() {
        let entries = decode(SNAPSHOT).unwrap();
        let open = entries.iter().find(|entry| entry.producer_id == 9).unwrap();
        assert_eq!((open.epoch, open.last_sequence, open.last_offset), (1, 0, 8));
        assert_eq!(open.current_txn_first_offset, 8);
        assert_eq!(encode(entries, None), SNAPSHOT);
        assert_eq!(decode(EMPTY), Ok(vec![]));
        assert_eq!(encode(vec![], None), EMPTY);
    }

    #[test]
    fn a_truncated_or_changed_snapshot_is_rejected() {
        for len in 0..SNAPSHOT.len() {
            assert!(decode(&SNAPSHOT[..len]).is_err(), "{len} bytes");
        }
        for at in 0..SNAPSHOT.len() * 8 {
            let mut bad = SNAPSHOT.to_vec();
            bad[at / 8] ^= 1 << (at % 8);
            assert!(decode(&bad).is_err(), "bit {at}");
        }
        assert!(decode(&[SNAPSHOT, b"x"].concat()).is_err());
    }
}
