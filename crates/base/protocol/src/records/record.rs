//! The records in a batch.

use std::borrow::Cow;

use bytes::Bytes;

use super::cursor::Cursor;
use super::header::HEADER_BYTES;
use super::{BatchError, BatchHeader, TimestampType, legacy};
use crate::compression::{Compression, decompress};

/// A record. Its fields are slices of the batch or of its decompressed bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its offset in the partition.
    pub offset: i64,
    /// Timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// The key determines the partition. Compaction keeps the last record of each key.
    pub key: Option<Bytes>,
    /// The value. Null is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers in their original order. Keys may repeat.
    pub headers: Vec<Header>,
}

/// A header of a record (KIP-82).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The header key, which should be UTF-8.
    pub key: Bytes,
    /// The header value.
    pub value: Option<Bytes>,
}

/// A record with borrowed fields, relative to its batch.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    /// Timestamp in milliseconds, relative to the base timestamp of the batch.
    pub timestamp_delta: i64,
    /// Offset relative to the base offset of the batch.
    pub offset_delta: i32,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: Option<&'a [u8]>,
    pub(super) headers_count: i32,
    headers: &'a [u8],
}

impl<'a> RecordRef<'a> {
    /// Returns an iterator over the headers.
    pub fn headers(&self) -> HeaderRefs<'a> {
        HeaderRefs { left: self.headers_count, cursor: Cursor(self.headers) }
    }

    #[inline]
    pub(super) fn read(cursor: &mut Cursor<'a>) -> Result<RecordRef<'a>, BatchError> {
        let len = cursor.varint()?;
        let mut body = Cursor(cursor.sized(len)?);
        // Record attributes are unused.
        body.byte()?;
        let record = RecordRef {
            timestamp_delta: body.varlong()?,
            offset_delta: body.varint()?,
            key: body.nullable()?,
            value: body.nullable()?,
            headers_count: body.varint()?,
            headers: body.0,
        };
        record.check_headers()?;
        Ok(record)
    }

    #[inline]
    fn check_headers(&self) -> Result<(), BatchError> {
        // Most records have no headers.
        if self.headers_count == 0 && self.headers.is_empty() { Ok(()) } else { self.check_each_header() }
    }

    fn check_each_header(&self) -> Result<(), BatchError> {
        if self.headers_count < 0 {
            return Err(BatchError::InvalidRecord("its header count is negative"));
        }

        let mut headers = self.headers();
        for header in headers.by_ref() {
            header?;
        }
        match headers.cursor.0 {
            [] => Ok(()),
            _ => Err(BatchError::InvalidRecord("it is shorter than its length field")),
        }
    }
}

/// Iterates over the headers of a record as keys and values.
/// The headers of a [`RecordRef`] are already checked, so they return no errors.
#[derive(Clone, Debug)]
pub struct HeaderRefs<'a> {
    left: i32,
    cursor: Cursor<'a>,
}

impl<'a> Iterator for HeaderRefs<'a> {
    type Item = Result<(&'a [u8], Option<&'a [u8]>), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        let item = self.read();
        self.left = if item.is_ok() { self.left - 1 } else { 0 };
        Some(item)
    }
}

impl<'a> HeaderRefs<'a> {
    fn read(&mut self) -> Result<(&'a [u8], Option<&'a [u8]>), BatchError> {
        let len = self.cursor.varint()?;
        Ok((self.cursor.sized(len)?, self.cursor.nullable()?))
    }
}

/// Iterates over the records in decompressed bytes, without allocating memory.
///
/// Checks every length. An error ends the iteration. Bytes after the last record are an error.
#[derive(Clone, Debug)]
pub struct RecordRefs<'a> {
    left: i32,
    cursor: Cursor<'a>,
}

impl<'a> RecordRefs<'a> {
    /// Creates an iterator over this many records in uncompressed bytes.
    pub fn new(records_count: i32, payload: &'a [u8]) -> RecordRefs<'a> {
        RecordRefs { left: records_count, cursor: Cursor(payload) }
    }

    /// Returns the number of unread bytes.
    pub(super) fn remaining(&self) -> usize {
        self.cursor.0.len()
    }
}

impl<'a> Iterator for RecordRefs<'a> {
    type Item = Result<RecordRef<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            let rest = std::mem::take(&mut self.cursor.0);
            return if rest.is_empty() { None } else { Some(Err(TOO_FEW)) };
        }

        let item = RecordRef::read(&mut self.cursor);
        if item.is_ok() {
            self.left -= 1;
        } else {
            *self = RecordRefs::new(0, &[]);
        }
        Some(item)
    }
}

const TOO_FEW: BatchError = BatchError::InvalidRecord("bytes follow the last record of the batch");

impl BatchHeader {
    /// Returns the timestamp of a record in milliseconds.
    pub fn timestamp_of(&self, record: &RecordRef<'_>) -> i64 {
        self.timestamp_at(record.timestamp_delta)
    }

    /// Returns the timestamp for a timestamp delta.
    pub(super) fn timestamp_at(&self, timestamp_delta: i64) -> i64 {
        match self.timestamp_type() {
            TimestampType::CreateTime => self.base_timestamp.wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => self.max_timestamp,
        }
    }
}

/// Returns the records of a batch. Decompresses it if necessary, to at most `decompressed_bytes_max` bytes.
///
/// The batch should be [verified](super::verify). Otherwise the result may be an error or wrong records, but never a
/// panic.
///
/// # Errors
/// - Those of [`BatchHeader::parse`], and [`BatchError::Short`] if the bytes end before the batch.
/// - Those of [`open_batch`].
///
/// The iterator reports a damaged record of format 2, after the records before it.
pub fn records(batch: &Bytes, decompressed_bytes_max: usize) -> Result<RecordIter, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let size = header.size_in_bytes();
    if batch.len() < size {
        return Err(BatchError::Short { needed: size, remaining: batch.len() });
    }

    if header.is_legacy() {
        return records(&legacy::convert(&batch[..size], decompressed_bytes_max)?, decompressed_bytes_max);
    }

    let payload = batch.slice(HEADER_BYTES..size);
    let payload = match header.compression()? {
        Compression::None => payload,
        compression => decompress(compression, &payload, decompressed_bytes_max)?.into(),
    };
    Ok(RecordIter { header, left: header.records_count, payload, at: 0 })
}

/// Returns the header and the decompressed records of a batch, at most `decompressed_bytes_max` bytes. Converts
/// messages of formats 0 and 1 to format 2.
///
/// # Errors
/// - [`BatchError::TooLarge`] if the records exceed the limit. The batch may be valid.
/// - [`BatchError::UnknownCompression`] or [`BatchError::Compression`] if they cannot be decompressed.
/// - Any other variant for a damaged message of format 0 or 1. Records of format 2 are not parsed here.
pub fn open_batch<'a>(
    header: &BatchHeader,
    batch: &'a [u8],
    decompressed_bytes_max: usize,
) -> Result<(BatchHeader, Cow<'a, [u8]>), BatchError> {
    let compression = header.compression()?;
    if header.is_legacy() {
        let converted = legacy::convert(batch, decompressed_bytes_max)?;
        let mut opened = BatchHeader::parse(&converted)?;
        opened.attributes |= i16::from(compression.id());
        return Ok((opened, converted[HEADER_BYTES..].to_vec().into()));
    }

    let payload = &batch[HEADER_BYTES..];
    let payload: Cow<'a, [u8]> = match compression {
        Compression::None => payload.into(),
        compression => decompress(compression, payload, decompressed_bytes_max)?.into(),
    };
    Ok((*header, payload))
}

/// Iterates over the records of a batch with their offsets and timestamps. An error ends the iteration.
#[derive(Clone, Debug)]
pub struct RecordIter {
    header: BatchHeader,
    left: i32,
    payload: Bytes,
    /// Position of the next record in the payload.
    at: usize,
}

impl RecordIter {
    /// Returns the header of the batch, converted to format 2 if necessary.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    fn record(&self, raw: RecordRef<'_>) -> Record {
        let owned = |slice: &[u8]| self.payload.slice_ref(slice);
        let header = |(key, value): (&[u8], Option<&[u8]>)| Header { key: owned(key), value: value.map(owned) };
        Record {
            offset: self.header.base_offset.wrapping_add(i64::from(raw.offset_delta)),
            timestamp: self.header.timestamp_of(&raw),
            key: raw.key.map(owned),
            value: raw.value.map(owned),
            headers: raw.headers().flatten().map(header).collect(),
        }
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut raw = RecordRefs::new(self.left, &self.payload[self.at..]);
        let item = raw.next()?.map(|record| self.record(record));
        self.left = raw.left;
        self.at = self.payload.len() - raw.remaining();
        Some(item)
    }
}
