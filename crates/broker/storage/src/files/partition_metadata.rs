//! `partition.metadata`: the topic id of a partition directory (KIP-516).

use std::path::Path;

use host::Disk;
use protocol::Uuid;

use super::{FileError, Malformed, whole};

/// Name of the file.
pub const NAME: &str = "partition.metadata";

/// Encodes the file, which has no newline at its end.
pub(crate) fn encode(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Decodes the topic id.
pub(crate) fn decode(text: &str) -> Result<Uuid, Malformed> {
    let mut lines = text.lines();
    let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(": ").map(str::trim);
    if field("version") != Some("0") {
        return Err(Malformed::because("the version of partition.metadata is not 0"));
    }

    let id: Option<Uuid> = field("topic_id").and_then(|id| id.parse().ok());
    match id {
        Some(id) if !id.is_zero() => Ok(id),
        _ => Err(Malformed::because("partition.metadata contains no valid topic id")),
    }
}

/// Returns the number of bytes in which the files of two topic ids differ.
pub(crate) fn differing_bytes(first: Uuid, second: Uuid) -> usize {
    encode(first).bytes().zip(encode(second).bytes()).filter(|(first, second)| first != second).count()
}

/// Reads the file, if it exists.
///
/// # Errors
/// `Io` if the file is unreadable. `Malformed` if its version is not 0, or its topic id is invalid or zero.
pub fn load(disk: &dyn Disk, path: &Path) -> Result<Option<Uuid>, FileError> {
    whole::load_text(disk, path, decode)
}

/// Replaces the file. It is on disk when this returns.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store(disk: &dyn Disk, path: &Path, topic_id: Uuid) -> Result<(), FileError> {
    whole::store_whole(disk, path, encode(topic_id).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_kafkas_format() {
        for text in [
            include_str!("../../tests/fixtures/stopped/plain-0/partition.metadata"),
            include_str!("../../tests/fixtures/stopped/__cluster_metadata-0/partition.metadata"),
        ] {
            assert_eq!(encode(decode(text).unwrap()), text);
        }
        let metadata = include_str!("../../tests/fixtures/stopped/__cluster_metadata-0/partition.metadata");
        assert_eq!(decode(metadata), Ok(Uuid::METADATA_TOPIC_ID));
    }

    #[test]
    fn a_truncated_file_is_rejected() {
        let text = encode(Uuid::METADATA_TOPIC_ID);
        for len in 0..text.len() {
            assert!(decode(&text[..len]).is_err(), "{len} bytes");
        }
        assert!(decode(&encode(Uuid::ZERO)).is_err());
    }
}
