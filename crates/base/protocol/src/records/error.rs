//! Errors of record batches.

use thiserror::Error;

use crate::compression::CompressionError;

/// The bytes are not a valid batch of version 2.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The bytes end before the batch does. This is normal at the end of a fetch response or of the active segment.
    #[error("expected {needed} bytes, but only {remaining} remain")]
    Short {
        /// Required bytes (at least).
        needed: usize,
        /// Remaining bytes.
        remaining: usize,
    },
    /// Bytes follow after the batch.
    #[error("{0} bytes follow the batch")]
    TrailingBytes(usize),
    /// The length field is less than the size of a header.
    #[error("Record size {0} is less than the minimum record overhead (14)")]
    InvalidLength(i32),
    /// The message format is not version 2.
    #[error("Invalid magic found in record: {0}")]
    UnsupportedMagic(i8),
    /// The checksum does not match.
    #[error("the CRC is {computed:#010x}, but the batch header has {stored:#010x}")]
    CorruptCrc {
        /// The checksum in the header.
        stored: u32,
        /// The computed checksum.
        computed: u32,
    },
    /// The record count does not match the offsets or the size.
    #[error(
        "record count {records_count} does not match the last offset delta {last_offset_delta} and the size of {payload_bytes} bytes"
    )]
    InvalidCount {
        /// The record count in the header.
        records_count: i32,
        /// The last offset delta in the header.
        last_offset_delta: i32,
        /// Size of the records in bytes.
        payload_bytes: usize,
    },
    /// The attributes contain an unknown compression type.
    #[error("unknown compression type {0}")]
    UnknownCompression(u8),
    /// Decompression failed.
    #[error("{0}")]
    Compression(String),
    /// The decompressed records exceed the limit.
    #[error("the decompressed data exceeds {max_bytes} bytes")]
    TooLarge {
        /// The limit in bytes.
        max_bytes: usize,
    },
    /// A length or another number in a record is invalid.
    #[error("invalid record: {0}")]
    InvalidRecord(&'static str),
    /// The offsets contradict the neighbors of the batch in its log.
    #[error("invalid record: the offsets of the batch do not match the adjacent batches")]
    Misplaced,
}

impl From<CompressionError> for BatchError {
    fn from(error: CompressionError) -> BatchError {
        match error {
            CompressionError::TooLarge { max_bytes } => BatchError::TooLarge { max_bytes },
            other => BatchError::Compression(other.to_string()),
        }
    }
}
