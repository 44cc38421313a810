//! Splits a file into batches, and treats invalid bytes like Apache Kafka. Pure.

use std::borrow::Cow;

use protocol::records::{BatchError, BatchHeader, MAGIC, verify};

/// The bytes of a batch before the part that its length counts.
const OVERHEAD_BYTES: usize = 12;
/// The bytes up to the magic number, inclusive.
const PREFIX_BYTES: usize = 17;
/// The minimum length: the overhead of a record in format 0.
const LENGTH_MIN: i32 = 14;
/// The position of the magic number.
const MAGIC_AT: usize = 16;

/// A batch with any checksum.
#[derive(Clone, Debug)]
pub struct Batch<'a> {
    pub header: BatchHeader,
    /// All bytes of the batch. An unknown magic number is replaced with the latest known one.
    pub bytes: Cow<'a, [u8]>,
}

impl Batch<'_> {
    /// Returns whether the checksum is correct.
    pub fn is_valid(&self) -> bool {
        !matches!(verify(&self.bytes), Err(BatchError::CorruptCrc { .. } | BatchError::Short { .. }))
    }
}

/// Returns whether the rest of a file is space that a broker has reserved for later batches. Apache Kafka's tool fails
/// there, even on its own segments with `log.preallocate=true`. A rest that is too short for a batch does not count,
/// because that tool reports it.
pub fn is_reserved_space(rest: &[u8]) -> bool {
    rest.len() > PREFIX_BYTES && rest.iter().all(|byte| *byte == 0)
}

/// Returns the batch at this position, or `None` if the file ends before the batch does or continues with reserved
/// space.
///
/// # Errors
/// A message about an invalid length or format.
pub fn batch_at(bytes: &[u8], position: usize) -> Result<Option<Batch<'_>>, String> {
    let rest = bytes.get(position..).ok_or_else(|| format!("position {position} is beyond the end of the file"))?;
    let prefix = match rest.first_chunk::<PREFIX_BYTES>() {
        Some(prefix) if rest.len() > PREFIX_BYTES => prefix,
        _ => return Ok(None),
    };

    let length = i32::from_be_bytes([prefix[8], prefix[9], prefix[10], prefix[11]]);
    if length == 0 && is_reserved_space(rest) {
        return Ok(None);
    }
    if length < LENGTH_MIN {
        return Err(format!("Found record size {length} smaller than minimum record overhead ({LENGTH_MIN})"));
    }
    let size = OVERHEAD_BYTES.saturating_add(length.unsigned_abs() as usize);
    let Some(batch) = rest.get(..size) else { return Ok(None) };

    let magic = prefix[MAGIC_AT] as i8;
    if magic < 0 {
        return Err(format!("Invalid magic found in record: {magic}"));
    }

    let mut bytes = Cow::Borrowed(batch);
    if magic > MAGIC {
        bytes.to_mut()[MAGIC_AT] = MAGIC as u8;
    }
    let header = BatchHeader::parse(&bytes).map_err(|error| error.to_string())?;
    Ok(Some(Batch { header: BatchHeader { magic, ..header }, bytes }))
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    fn batch() -> Vec<u8> {
        let mut builder = BatchBuilder::new(7, Compression::None);
        builder.push(1, None, Some(b"v"), &[]);
        builder.build().to_vec()
    }

    fn with(at: usize, changed: &[u8]) -> Vec<u8> {
        let mut bytes = batch();
        bytes[at..at + changed.len()].copy_from_slice(changed);
        bytes
    }

    #[test]
    fn a_truncated_batch_is_none_and_an_invalid_length_is_an_error() {
        let whole = batch();
        assert!(batch_at(&whole, 0).unwrap().unwrap().is_valid());
        for cut in 0..whole.len() {
            assert!(batch_at(&whole[..cut], 0).unwrap().is_none(), "{cut}");
        }
        assert!(batch_at(&whole, whole.len()).unwrap().is_none());
        assert!(batch_at(&whole, whole.len() + 1).is_err());
        for length in [0, 13, -5, 14, 48] {
            assert!(batch_at(&with(8, &i32::to_be_bytes(length)), 0).is_err(), "{length}");
        }
        assert!(batch_at(&with(8, &i32::MAX.to_be_bytes()), 0).unwrap().is_none());
    }

    #[test]
    fn a_newer_format_is_parsed_like_the_latest_known_one() {
        let later = with(MAGIC_AT, &[9]);
        let read = batch_at(&later, 0).unwrap().unwrap();
        assert_eq!((read.header.magic, read.is_valid()), (9, true));
        assert!(batch_at(&with(MAGIC_AT, &[0xff]), 0).unwrap_err().contains("-1"));
    }

    #[test]
    fn a_batch_is_valid_if_its_checksum_is_correct() {
        let last = batch().len() - 1;
        assert!(!batch_at(&with(last, &[9]), 0).unwrap().unwrap().is_valid());
    }
}
