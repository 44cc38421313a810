//! The header of a batch.

use super::{BatchError, NO_PRODUCER_ID, legacy};
use crate::compression::Compression;

/// Size of a batch header in bytes. The records follow.
pub const HEADER_BYTES: usize = 61;
/// The bytes that the length field does not count: the base offset and the length field itself.
pub const BATCH_OVERHEAD: usize = LENGTH_END;
/// End of the length field. These bytes are enough to know the size of a batch.
pub const LENGTH_END: usize = 12;
/// The current message format.
pub const MAGIC: i8 = 2;

pub(super) const EPOCH_AT: usize = 12;
pub(super) const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;
pub(super) const ATTRIBUTES_AT: usize = 21;
pub(super) const MAX_TIMESTAMP_AT: usize = 35;

pub(super) const COMPRESSION_MASK: i16 = 0x07;
pub(super) const LOG_APPEND_TIME: i16 = 0x08;
pub(super) const TRANSACTIONAL: i16 = 0x10;
pub(super) const CONTROL: i16 = 0x20;
pub(super) const DELETE_HORIZON: i16 = 0x40;

/// Minimum size of a record: length, attributes, two deltas, two lengths and the number of headers.
const RECORD_BYTES_MIN: usize = 7;

/// The meaning of the timestamps in a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The time at which the producer created the record.
    #[default]
    CreateTime,
    /// The time at which the leader appended the batch. All records have the max timestamp of the batch.
    LogAppendTime,
}

/// The fields of a batch header, as on the wire and on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record. Compaction keeps it even if it removes that record.
    pub base_offset: i64,
    /// Number of bytes after this field: the size of the batch minus 12.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch.
    pub partition_leader_epoch: i32,
    /// The message format: 2, or 0 or 1 for messages written before Kafka 0.11.
    pub magic: i8,
    /// CRC-32C of all bytes from the attributes to the end.
    pub crc: u32,
    /// Compression type, timestamp type, and three flags.
    pub attributes: i16,
    /// Offset of the last record, relative to the base offset.
    pub last_offset_delta: i32,
    /// Timestamp of the first record in milliseconds, or the delete horizon.
    pub base_timestamp: i64,
    /// Maximum timestamp of the records in milliseconds.
    pub max_timestamp: i64,
    /// The producer id, or -1.
    pub producer_id: i64,
    /// The producer epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// Number of records.
    pub records_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, which does not need to contain the records. A message of format 0 or
    /// 1 [counts as a batch](BatchHeader::is_legacy).
    ///
    /// # Errors
    /// - [`BatchError::Short`] if the bytes end within the header. More bytes can make it valid.
    /// - [`BatchError::UnsupportedMagic`] for a format other than 0, 1 and 2.
    /// - [`BatchError::InvalidLength`] if the length field is too small for a header, or [`BatchError::InvalidRecord`]
    ///   if it is too small for the timestamp of format 1.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let short = |needed| BatchError::Short { needed, remaining: bytes.len() };
        let magic = *bytes.get(MAGIC_AT).ok_or(short(HEADER_BYTES))? as i8;
        if legacy::is_legacy(magic) {
            return legacy::header(bytes);
        }
        if magic != MAGIC {
            return Err(BatchError::UnsupportedMagic(magic));
        }

        let header = BatchHeader::read(bytes.first_chunk().ok_or(short(HEADER_BYTES))?);
        if header.batch_length < (HEADER_BYTES - BATCH_OVERHEAD) as i32 {
            return Err(BatchError::InvalidLength(header.batch_length));
        }
        Ok(header)
    }

    fn read(bytes: &[u8; HEADER_BYTES]) -> BatchHeader {
        let mut fields = Fields(bytes);
        BatchHeader {
            base_offset: i64::from_be_bytes(fields.take()),
            batch_length: i32::from_be_bytes(fields.take()),
            partition_leader_epoch: i32::from_be_bytes(fields.take()),
            magic: i8::from_be_bytes(fields.take()),
            crc: u32::from_be_bytes(fields.take()),
            attributes: i16::from_be_bytes(fields.take()),
            last_offset_delta: i32::from_be_bytes(fields.take()),
            base_timestamp: i64::from_be_bytes(fields.take()),
            max_timestamp: i64::from_be_bytes(fields.take()),
            producer_id: i64::from_be_bytes(fields.take()),
            producer_epoch: i16::from_be_bytes(fields.take()),
            base_sequence: i32::from_be_bytes(fields.take()),
            records_count: i32::from_be_bytes(fields.take()),
        }
    }

    /// Encodes the header.
    pub fn to_bytes(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.partition_leader_epoch.to_be_bytes());
        bytes[16..17].copy_from_slice(&self.magic.to_be_bytes());
        bytes[17..21].copy_from_slice(&self.crc.to_be_bytes());
        bytes[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        bytes[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        bytes[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        bytes[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        bytes[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        bytes[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        bytes[57..61].copy_from_slice(&self.records_count.to_be_bytes());
        bytes
    }

    /// Whether this is a message of format 0 or 1. It has no producer and no leader epoch. A compressed one has no base
    /// offset; its header contains the last offset instead. Brokers reject these formats from clients.
    pub fn is_legacy(&self) -> bool {
        legacy::is_legacy(self.magic)
    }

    /// Returns the header of a batch that follows this log end offset. A compressed message of format 0 or 1 contains
    /// only its last offset, so it starts at the log end offset.
    pub fn following(self, log_end_offset: i64) -> BatchHeader {
        let is_wrapper = self.is_legacy() && self.attributes & COMPRESSION_MASK != 0;
        if !is_wrapper {
            return self;
        }

        match self.base_offset.checked_sub(log_end_offset).map(i32::try_from) {
            Some(Ok(last_offset_delta @ 0..)) => BatchHeader { base_offset: log_end_offset, last_offset_delta, ..self },
            _ => self,
        }
    }

    /// Returns the size of the whole batch including its header: at least 61 bytes in format 2, and 26 bytes in older
    /// formats.
    pub fn size_in_bytes(&self) -> usize {
        self.batch_length as usize + BATCH_OVERHEAD
    }

    /// Returns the offset of the last record, inclusive.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.wrapping_add(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().wrapping_add(1)
    }

    /// Returns the sequence number of the last record, or -1 if there is none. It wraps to 0 after 2147483647.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 { -1 } else { self.base_sequence.wrapping_add(self.last_offset_delta) & i32::MAX }
    }

    /// Returns the compression type of the records.
    ///
    /// # Errors
    /// [`BatchError::UnknownCompression`] for the types 5 to 7. Neither [`parse`](BatchHeader::parse) nor
    /// [`verify`](super::verify) rejects them.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        let id = (self.attributes & COMPRESSION_MASK) as u8;
        Compression::from_id(id).ok_or(BatchError::UnknownCompression(id))
    }

    /// Returns the timestamp type.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.has(LOG_APPEND_TIME) { TimestampType::LogAppendTime } else { TimestampType::CreateTime }
    }

    /// Whether the batch is transactional. Transaction markers are too.
    pub fn is_transactional(&self) -> bool {
        self.has(TRANSACTIONAL)
    }

    /// Whether this is a control batch, which consumers do not return to the application.
    pub fn is_control(&self) -> bool {
        self.has(CONTROL)
    }

    /// Whether an idempotent or transactional producer wrote the batch.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    /// Returns the time in milliseconds from which compaction may remove tombstones and transaction markers of this
    /// batch (KIP-534). `None` if it is not set.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        self.has(DELETE_HORIZON).then_some(self.base_timestamp)
    }

    fn has(&self, flag: i16) -> bool {
        self.attributes & flag != 0
    }

    /// Checks that the record count is plausible. Compacted batches have fewer records than offsets, and may be empty.
    pub(super) fn verify_count(&self) -> Result<(), BatchError> {
        if self.is_legacy() {
            return Ok(());
        }

        let payload_bytes = self.size_in_bytes() - HEADER_BYTES;
        let count = i64::from(self.records_count);
        let within_offsets = self.last_offset_delta >= 0
            && (0..=i64::from(self.last_offset_delta) + 1).contains(&count)
            && self.base_offset.checked_add(i64::from(self.last_offset_delta)).is_some();
        let plain = self.attributes & COMPRESSION_MASK == 0;
        let within_bytes = !plain || count as usize <= payload_bytes / RECORD_BYTES_MIN;
        if within_offsets && within_bytes {
            return Ok(());
        }

        let records_count = self.records_count;
        let last_offset_delta = self.last_offset_delta;
        Err(BatchError::InvalidCount { records_count, last_offset_delta, payload_bytes })
    }
}

/// Reads fixed-size fields from a header.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (field, rest) = self.0.split_first_chunk().expect("the fields add up to the size of a header");
        self.0 = rest;
        *field
    }
}
