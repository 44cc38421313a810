//! Messages of formats 0 and 1, which producers wrote before Kafka 0.11 and which old segments may contain.
//!
//! A message is a batch with one record. A compressed message is a wrapper: its value contains several compressed
//! messages. The layout, with big-endian numbers:
//!
//! | at | field | | at | field |
//! |---|---|---|---|---|
//! | 0 | offset, i64 | | 16 | magic 0 or 1, i8 |
//! | 8 | length of the rest, i32 | | 17 | attributes, i8 |
//! | 12 | CRC-32 from 16 to the end, u32 | | 18 | timestamp, i64, in format 1 only |
//!
//! The key and the value follow, each after its length as i32, which is -1 for null. A wrapper has the offset of its
//! last inner message. Inner messages have absolute offsets in format 0, and offsets relative to the first one in
//! format 1 (KIP-31).

use std::borrow::Cow;

use bytes::Bytes;

use super::cursor::Cursor;
use super::header::{COMPRESSION_MASK, LOG_APPEND_TIME, MAGIC, MAGIC_AT};
use super::{
    BatchBuilder, BatchError, BatchHeader, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
    NO_TIMESTAMP, TimestampType,
};
use crate::compression::{Compression, decompress};

/// Minimum value of the length field in format 0.
const LENGTH_MIN: usize = 14;
/// Size of the fields before the key in format 0.
const HEADER_BYTES_MIN: usize = 18;
/// The first four bytes of an LZ4 frame.
const LZ4_MAGIC_BYTES: usize = 4;

/// Whether this is format 0 or 1.
pub(super) fn is_legacy(magic: i8) -> bool {
    (0..MAGIC).contains(&magic)
}

fn timestamp_bytes(magic: i8) -> usize {
    if magic == 0 { 0 } else { size_of::<i64>() }
}

/// Converts the header of a message to a batch header. It has the last offset and a record count of 1. Only the content
/// of a wrapper shows its first offset and its record count.
pub(super) fn header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = Cursor(bytes).header();
    let header = header.ok_or(BatchError::Short { needed: HEADER_BYTES_MIN, remaining: bytes.len() })?;
    match usize::try_from(header.batch_length) {
        Ok(length) if length >= LENGTH_MIN + timestamp_bytes(header.magic) => Ok(header),
        Ok(LENGTH_MIN..) => Err(BatchError::InvalidRecord("the message is too short for its timestamp")),
        _ => Err(BatchError::InvalidLength(header.batch_length)),
    }
}

impl Cursor<'_> {
    /// Returns `None` if the header is incomplete.
    fn header(&mut self) -> Option<BatchHeader> {
        let offset = self.array().ok()?;
        let length = self.array().ok()?;
        let crc = self.array().ok()?;
        let magic = self.byte().ok()? as i8;
        let attributes = i16::from(self.byte().ok()?);
        let (timestamp, flags) = match magic {
            0 => (NO_TIMESTAMP, COMPRESSION_MASK),
            _ => (i64::from_be_bytes(self.array().ok()?), COMPRESSION_MASK | LOG_APPEND_TIME),
        };

        Some(BatchHeader {
            base_offset: i64::from_be_bytes(offset),
            batch_length: i32::from_be_bytes(length),
            partition_leader_epoch: NO_LEADER_EPOCH,
            magic,
            crc: u32::from_be_bytes(crc),
            attributes: attributes & flags,
            last_offset_delta: 0,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            records_count: 1,
        })
    }
}

/// Reads a key or a value: a 32-bit length, negative for null, and this many bytes.
fn nullable<'a>(cursor: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, BatchError> {
    match usize::try_from(i32::from_be_bytes(cursor.array()?)) {
        Ok(len) => cursor.take(len).map(Some),
        Err(_) => Ok(None),
    }
}

/// Computes the checksum of a message.
pub(super) fn checksum(message: &[u8]) -> u32 {
    append_checksum(0, &message[MAGIC_AT..])
}

/// Continues a CRC-32 with further bytes.
pub(super) fn append_checksum(crc: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(crc);
    hasher.update(bytes);
    hasher.finalize()
}

/// A parsed message.
struct Message<'a> {
    header: BatchHeader,
    /// The whole message.
    bytes: &'a [u8],
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Parses the message at the start of `bytes`. Returns it with the remaining bytes.
    fn read(bytes: &'a [u8]) -> Result<(Message<'a>, &'a [u8]), BatchError> {
        let header = header(bytes)?;
        if !is_legacy(header.magic) {
            return Err(BatchError::UnsupportedMagic(header.magic));
        }

        let size = header.size_in_bytes();
        let short = BatchError::Short { needed: size, remaining: bytes.len() };
        let (message, rest) = bytes.split_at_checked(size).ok_or(short)?;

        let mut cursor = Cursor(&message[HEADER_BYTES_MIN + timestamp_bytes(header.magic)..]);
        let key = nullable(&mut cursor)?;
        let value = nullable(&mut cursor)?;
        Ok((Message { header, bytes: message, key, value }, rest))
    }

    fn compression(&self) -> Result<Compression, BatchError> {
        match self.header.compression()? {
            Compression::Zstd => Err(BatchError::InvalidRecord("formats 0 and 1 do not support zstd")),
            compression => Ok(compression),
        }
    }

    /// Decompresses the inner messages of a wrapper.
    fn decompress(&self, compression: Compression, bytes_max: usize) -> Result<Vec<u8>, BatchError> {
        let value = self.value.ok_or(BatchError::InvalidRecord("a compressed message has no value"))?;
        let value = match (compression, self.header.magic) {
            (Compression::Lz4, 0) => with_lz4_header_checksum(value),
            _ => Cow::Borrowed(value),
        };
        Ok(decompress(compression, &value, bytes_max)?)
    }
}

/// Producers of format 0 wrote an incorrect checksum in the LZ4 frame header (KIP-57).
/// Returns the frame with the correct one.
fn with_lz4_header_checksum(frame: &[u8]) -> Cow<'_, [u8]> {
    const CONTENT_SIZE: u8 = 0x08;
    const DICTIONARY_ID: u8 = 0x01;
    let flags = frame.get(LZ4_MAGIC_BYTES).copied().unwrap_or_default();
    let if_set = |flag: u8, len: usize| if flags & flag != 0 { len } else { 0 };
    let checksum_at = LZ4_MAGIC_BYTES + 2 + if_set(CONTENT_SIZE, 8) + if_set(DICTIONARY_ID, 4);
    if checksum_at >= frame.len() {
        return Cow::Borrowed(frame);
    }

    let checksum = twox_hash::XxHash32::oneshot(0, &frame[LZ4_MAGIC_BYTES..checksum_at]);
    let mut frame = frame.to_vec();
    frame[checksum_at] = (checksum >> 8) as u8;
    frame.into()
}

/// Converts a message of format 0 or 1 to an uncompressed batch of format 2 with the same offsets. Decompresses at most
/// `decompressed_bytes_max` bytes.
pub(super) fn convert(message: &[u8], decompressed_bytes_max: usize) -> Result<Bytes, BatchError> {
    let (wrapper, _) = Message::read(message)?;
    let compression = wrapper.compression()?;
    if compression == Compression::None {
        let mut builder = Converted::new(&wrapper.header, wrapper.header.base_offset)?;
        builder.push(&wrapper, 0)?;
        return Ok(builder.finish());
    }

    let decompressed = wrapper.decompress(compression, decompressed_bytes_max)?;
    let (first, last) = ends(&decompressed)?;
    let added = match (wrapper.header.magic, wrapper.header.base_offset) {
        // Some producers set the offset of the wrapper to 0.
        (0, _) | (_, 0) => 0,
        (_, offset) => offset.checked_sub(last).filter(|added| *added >= 0).ok_or(OFFSETS)?,
    };

    let mut builder = Converted::new(&wrapper.header, first.checked_add(added).ok_or(OFFSETS)?)?;
    for message in Messages(&decompressed) {
        builder.push(&message?, added)?;
    }
    Ok(builder.finish())
}

/// Returns the checksum of each record in a message of format 0 or 1, and whether it is correct. Decompresses at most
/// `decompressed_bytes_max` bytes.
///
/// # Errors
/// [`BatchError::TooLarge`] beyond this limit. Otherwise if the bytes are no complete message of these formats, or
/// cannot be decompressed. A wrong checksum is no error.
pub fn legacy_checksums(message: &[u8], decompressed_bytes_max: usize) -> Result<Vec<(u32, bool)>, BatchError> {
    let checked = |message: &Message<'_>| (message.header.crc, checksum(message.bytes) == message.header.crc);
    let (wrapper, _) = Message::read(message)?;
    match wrapper.compression()? {
        Compression::None => Ok(vec![checked(&wrapper)]),
        compression => {
            let decompressed = wrapper.decompress(compression, decompressed_bytes_max)?;
            Messages(&decompressed).map(|message| Ok(checked(&message?))).collect()
        }
    }
}

const OFFSETS: BatchError = BatchError::InvalidRecord("the offsets of a compressed message do not ascend");

/// Iterates over the inner messages of a wrapper. An incomplete message ends the iteration, as in Kafka.
/// So does an error.
struct Messages<'a>(&'a [u8]);

impl<'a> Iterator for Messages<'a> {
    type Item = Result<Message<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        match Message::read(std::mem::take(&mut self.0)) {
            Err(BatchError::Short { .. }) => None,
            Err(error) => Some(Err(error)),
            Ok((message, rest)) => {
                self.0 = rest;
                Some(Ok(message))
            }
        }
    }
}

/// Returns the offsets of the first and the last inner message, as written in the wrapper.
fn ends(decompressed: &[u8]) -> Result<(i64, i64), BatchError> {
    let mut ends = None;
    for message in Messages(decompressed) {
        let message = message?;
        if message.compression()? != Compression::None {
            return Err(BatchError::InvalidRecord("a compressed message contains another compressed message"));
        }
        let offset = message.header.base_offset;
        ends = Some((ends.map_or(offset, |(first, _)| first), offset));
    }
    ends.ok_or(BatchError::InvalidRecord("a compressed message is empty"))
}

/// Builds the batch of format 2 for a converted message.
struct Converted {
    builder: BatchBuilder,
    first_offset: i64,
    /// The timestamp of all records, if the broker set it.
    append_time: Option<i64>,
}

impl Converted {
    fn new(wrapper: &BatchHeader, first_offset: i64) -> Result<Converted, BatchError> {
        let builder = BatchBuilder::new(first_offset, Compression::None);
        if first_offset < 0 {
            return Err(OFFSETS);
        }
        Ok(match wrapper.timestamp_type() {
            TimestampType::CreateTime => Converted { builder, first_offset, append_time: None },
            TimestampType::LogAppendTime => {
                let append_time = Some(wrapper.max_timestamp);
                Converted { builder: builder.log_append_time(), first_offset, append_time }
            }
        })
    }

    fn push(&mut self, message: &Message<'_>, added: i64) -> Result<(), BatchError> {
        let offset = message.header.base_offset.checked_add(added).ok_or(OFFSETS)?;
        let is_close = offset.checked_sub(self.first_offset).is_some_and(|delta| i32::try_from(delta).is_ok());
        if offset < self.builder.next_offset() || !is_close {
            return Err(OFFSETS);
        }

        let timestamp = self.append_time.unwrap_or(message.header.max_timestamp);
        self.builder.push_at(offset, timestamp, message.key, message.value, &[]);
        Ok(())
    }

    fn finish(self) -> Bytes {
        self.builder.build()
    }
}
