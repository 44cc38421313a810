//! `recovery-point-offset-checkpoint`, `log-start-offset-checkpoint`, `replication-offset-checkpoint` and
//! `cleaner-offset-checkpoint`: an offset for each partition in the log directory.
//!
//! Kafka's format has no checksum, although a wrong digit can delete records. So [`store`] adds a last entry with the
//! CRC-32C of all earlier bytes. No topic can have its name.
//! Apache Kafka ignores the entry, and omits it when it writes the file.

use std::fmt::Write;
use std::path::Path;

use host::Disk;

use super::flipped_bit::{FlippedBit, flipped_bit};
use super::{FileError, Malformed, line_file, whole};

/// Recovery points, exclusive.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";
/// Log start offsets. Apache Kafka stores only those that are not the start of a segment.
pub const LOG_START: &str = "log-start-offset-checkpoint";
/// High watermarks, exclusive.
pub const HIGH_WATERMARK: &str = "replication-offset-checkpoint";
/// End offsets of the cleaned parts, exclusive.
pub const CLEANER: &str = "cleaner-offset-checkpoint";

/// The topic of the entry with the checksum.
const CHECKSUM_TOPIC: &str = "#crc32c";
/// Size of the line with the checksum: topic, partition 0, and ten digits.
const CHECKSUM_BYTES: usize = CHECKSUM_TOPIC.len() + 14;
/// The checksum makes an edit look like damage.
const HOW_TO_EDIT: &str =
    "To edit the file by hand, delete the line with #crc32c, and lower the count in the second line by one";

/// An entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOffset {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The offset. Its meaning depends on the file.
    pub offset: i64,
}

/// Encodes the file.
pub(crate) fn encode<'a>(entries: impl ExactSizeIterator<Item = (&'a str, i32, i64)>) -> String {
    line_file::encode(entries, |text, (topic, partition, offset)| {
        let _ = write!(text, "{topic} {partition} {offset}");
    })
}

/// Decodes the file.
pub(crate) fn decode(text: &str) -> Result<Vec<PartitionOffset>, Malformed> {
    line_file::decode(text, |line| {
        let mut words = line.split_whitespace();
        let topic = words.next()?.to_owned();
        let partition = words.next()?.parse().ok()?;
        let offset = words.next()?.parse().ok()?;
        words.next().is_none().then_some(PartitionOffset { topic, partition, offset })
    })
}

fn checksum_line(text: &[u8]) -> String {
    format!("{CHECKSUM_TOPIC} 0 {:010}\n", crc32c::crc32c(text))
}

/// Encodes the file with a checksum, unless it has no entries.
fn encode_checked<'a>(entries: impl ExactSizeIterator<Item = (&'a str, i32, i64)>) -> String {
    let count = entries.len();
    let text = encode(entries);
    if count == 0 {
        return text;
    }

    // The count in the second line includes the entry with the checksum.
    let text = text.replacen(&format!("\n{count}\n"), &format!("\n{}\n", count + 1), 1);
    let checksum = checksum_line(text.as_bytes());
    text + &checksum
}

/// Verifies the checksum if the file has one, and corrects a single flipped bit.
fn correct(bytes: &mut [u8]) -> Result<(), Malformed> {
    let Some((text, line)) = bytes.split_last_chunk_mut::<CHECKSUM_BYTES>() else { return Ok(()) };
    let expected = checksum_line(text);
    let differing_bits: u32 =
        line.iter().zip(expected.bytes()).map(|(stored, correct)| (stored ^ correct).count_ones()).sum();
    if differing_bits <= 1 {
        line.copy_from_slice(expected.as_bytes());
        return Ok(());
    }

    let line = String::from_utf8_lossy(line);
    // A file that Apache Kafka has written has no checksum.
    let Some(rest) = line.strip_prefix(CHECKSUM_TOPIC) else { return Ok(()) };
    let stored = rest.strip_prefix(" 0 ").and_then(|digits| digits.trim().parse().ok());
    match stored.and_then(|stored| flipped_bit(text.len(), stored, crc32c::crc32c(text))) {
        Some(FlippedBit::InMessage { index, mask }) => text[index] ^= mask,
        Some(FlippedBit::InChecksum) => {}
        None => return Err(Malformed(format!("the checksum of the checkpoint is wrong. {HOW_TO_EDIT}").into())),
    }
    Ok(())
}

fn decode_checked(path: &Path, stored: &[u8]) -> Result<Vec<PartitionOffset>, Malformed> {
    let mut bytes = stored.to_vec();
    correct(&mut bytes)?;
    if bytes != stored {
        tracing::warn!(path = %path.display(), "corrected a flipped bit in a checkpoint: check the disk. {HOW_TO_EDIT}");
    }

    let mut entries = decode(&String::from_utf8_lossy(&bytes))?;
    entries.retain(|entry| entry.topic != CHECKSUM_TOPIC);
    Ok(entries)
}

/// Reads the file, and corrects a flipped bit. Returns no entries if the file does not exist.
///
/// # Errors
/// `Io` if the file is unreadable. `Malformed` if the checksum shows more than one flipped bit, the version is not 0,
/// or a line is invalid or missing.
pub fn load(disk: &dyn Disk, path: &Path) -> Result<Vec<PartitionOffset>, FileError> {
    let bytes = whole::load_whole(disk, path)?.unwrap_or_default();
    decode_checked(path, &bytes).map_err(|source| FileError::Malformed { path: path.to_owned(), source })
}

/// Corrects a flipped bit in the file itself. A second one would make the file unreadable.
pub(crate) fn repair(disk: &dyn Disk, path: &Path) -> Result<(), FileError> {
    let stored = whole::load_whole(disk, path)?.unwrap_or_default();
    let mut bytes = stored.clone();
    if correct(&mut bytes).is_ok() && bytes != stored { whole::store_whole(disk, path, &bytes) } else { Ok(()) }
}

/// Replaces the file. It is on disk when this returns.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store<'a>(
    disk: &dyn Disk,
    path: &Path,
    entries: impl ExactSizeIterator<Item = (&'a str, i32, i64)>,
) -> Result<(), FileError> {
    whole::store_whole(disk, path, encode_checked(entries).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_have_kafkas_format() {
        for text in [
            include_str!("../../tests/fixtures/stopped/recovery-point-offset-checkpoint"),
            include_str!("../../tests/fixtures/stopped/replication-offset-checkpoint"),
            include_str!("../../tests/fixtures/stopped/log-start-offset-checkpoint"),
        ] {
            let entries = decode(text).unwrap();
            assert_eq!(encode(entries.iter().map(|e| (&*e.topic, e.partition, e.offset))), text);
        }
        assert_eq!(decode(include_str!("../../tests/fixtures/stopped/cleaner-offset-checkpoint")), Ok(vec![]));
    }

    #[test]
    fn a_truncated_checkpoint_is_rejected() {
        let text = "0\n2\nplain 0 84\nanother-topic 11 12\n";
        assert!(decode(text).is_ok());
        for len in 1..text.len() {
            assert!(decode(&text[..len]).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn the_checksum_corrects_one_flipped_bit_and_rejects_two() {
        let entries = [("plain", 0, 84), ("another-topic", 11, 12)];
        let whole = encode_checked(entries.into_iter()).into_bytes();
        let expected = decode(&encode(entries.into_iter()));
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode_checked(Path::new(CLEANER), &bytes), expected, "bit {bit}");
        }
        let text = String::from_utf8(whole).unwrap();
        assert!(decode_checked(Path::new(CLEANER), text.replace("plain 0 84", "plain 0 95").as_bytes()).is_err());
    }

    #[test]
    fn invalid_checkpoints_are_rejected() {
        for text in [
            "1\n0\n",
            "0\n",
            "0\n-1\n",
            "0\n1\nplain 0\n",
            "0\n1\nplain 0 x\n",
            "0\n1\na b 0 1\n",
            "0\n0\na 0 1\n",
            "0\n9999999999\n",
        ] {
            assert!(decode(text).is_err(), "{text:?}");
        }
    }
}
