//! Reading batches from a byte slice.

use super::header::{ATTRIBUTES_AT, HEADER_BYTES, MAGIC_AT};
use super::{BatchError, BatchHeader, legacy};

/// Checks one complete batch: length, version, checksum, and record count.
///
/// It does not check the records; use [`validate_records`](super::validate_records) for that.
///
/// # Errors
/// The first of these that applies:
/// - Those of [`BatchHeader::parse`].
/// - [`BatchError::Short`] if the bytes end before the batch.
/// - [`BatchError::CorruptCrc`]. The checksum does not cover the base offset, the length and the leader epoch.
/// - [`BatchError::TrailingBytes`] if bytes follow the batch.
/// - [`BatchError::InvalidCount`] if the offsets or the size cannot hold the record count.
pub fn verify(batch: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let size = header.size_in_bytes();
    if batch.len() < size {
        return Err(BatchError::Short { needed: size, remaining: batch.len() });
    }

    let checksum = if header.is_legacy() { legacy::checksum } else { checksum };
    let computed = checksum(&batch[..size]);
    if computed != header.crc {
        return Err(BatchError::CorruptCrc { stored: header.crc, computed });
    }

    if batch.len() > size {
        return Err(BatchError::TrailingBytes(batch.len() - size));
    }
    header.verify_count()?;
    Ok(header)
}

/// Computes the checksum of a batch. The batch must have a complete header.
pub(super) fn checksum(batch: &[u8]) -> u32 {
    debug_assert!(batch.len() >= HEADER_BYTES, "a batch has a header");
    crc32c::crc32c(&batch[ATTRIBUTES_AT..])
}

/// The checksum of a batch that arrives in chunks.
#[derive(Clone, Debug)]
pub struct Checksum {
    stored: u32,
    computed: u32,
    is_legacy: bool,
    /// The bytes that are still to come before the covered ones.
    uncovered_bytes: usize,
}

impl Checksum {
    /// Starts before the first byte of the batch with this header.
    pub fn new(header: &BatchHeader) -> Checksum {
        let is_legacy = header.is_legacy();
        let uncovered_bytes = if is_legacy { MAGIC_AT } else { ATTRIBUTES_AT };
        Checksum { stored: header.crc, computed: 0, is_legacy, uncovered_bytes }
    }

    /// Adds the next bytes of the batch.
    pub fn update(&mut self, chunk: &[u8]) {
        let (uncovered, covered) = chunk.split_at(chunk.len().min(self.uncovered_bytes));
        self.uncovered_bytes -= uncovered.len();
        let append = if self.is_legacy { legacy::append_checksum } else { crc32c::crc32c_append };
        self.computed = append(self.computed, covered);
    }

    /// Ends after the last byte of the batch.
    ///
    /// # Errors
    /// [`BatchError::CorruptCrc`] if the header has another checksum.
    pub fn verify(self) -> Result<(), BatchError> {
        let Checksum { stored, computed, .. } = self;
        if stored == computed { Ok(()) } else { Err(BatchError::CorruptCrc { stored, computed }) }
    }
}

/// Iterates over the batches in a slice and their headers, without copying and without computing checksums.
///
/// An error ends the iteration. [`BatchError::Short`] may only mean that the slice ends within a batch, as at the end
/// of a fetch response. [`rest`](Batches::rest) returns the unread bytes.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
    failed: bool,
}

impl<'a> Batches<'a> {
    /// Creates an iterator over all batches in these bytes.
    pub fn new(bytes: &'a [u8]) -> Batches<'a> {
        Batches { rest: bytes, failed: false }
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    fn cut(&mut self) -> Result<(BatchHeader, &'a [u8]), BatchError> {
        let header = BatchHeader::parse(self.rest)?;
        let size = header.size_in_bytes();
        let split = self.rest.split_at_checked(size);
        let (batch, rest) = split.ok_or(BatchError::Short { needed: size, remaining: self.rest.len() })?;
        self.rest = rest;
        Ok((header, batch))
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<(BatchHeader, &'a [u8]), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        let item = self.cut();
        self.failed = item.is_err();
        Some(item)
    }
}

impl std::iter::FusedIterator for Batches<'_> {}
