//! Errors of appends, reads and deletions.

use std::fmt;

use bytes::BytesMut;
use protocol::ErrorCode;
use protocol::records::{BatchError, InvalidRecords, RecordError};
use thiserror::Error;

use super::{DeletionRefusal, LeadershipError};
use crate::error::StorageError;
use crate::producers::ProducerError;
use crate::segment::SegmentError;

/// An append or a truncation failed. None of the records were appended.
#[derive(Clone, Debug, Error)]
pub enum AppendError {
    /// The records are invalid for this topic. Contains the error code, a message and the invalid records.
    #[error("{}", .0.message)]
    Invalid(InvalidRecords),
    /// A batch is larger than `max.message.bytes` allows.
    #[error("the batch size of {size} bytes exceeds max.message.bytes ({size_max})")]
    MessageTooLarge {
        /// Batch size in bytes.
        size: usize,
        /// `max.message.bytes` of the topic.
        size_max: usize,
    },
    /// The records do not fit into one segment.
    #[error("the records need {size} bytes, which exceeds segment.bytes ({size_max})")]
    RecordListTooLarge {
        /// Size of the records in bytes.
        size: usize,
        /// `segment.bytes`.
        size_max: usize,
    },
    /// The records do not fit into the journal.
    #[error(
        "the records need {size} bytes, but the journal of the log directory accepts at most {size_max} bytes at once: raise \
         yeoul.journal.bytes.max"
    )]
    LargerThanJournal {
        /// Size of the records in bytes.
        size: usize,
        /// The largest size that the journal accepts.
        size_max: usize,
    },
    /// The producer's epoch or sequence number is wrong.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The replica has another role or another leader epoch.
    #[error(transparent)]
    Leadership(#[from] LeadershipError),
    /// The log is [frozen](crate::Log::freeze) for a moment. Returns the records to the caller.
    #[error("the log is moving to another log directory")]
    Frozen(BytesMut),
    /// A record of this batch has no schema id that the topic accepts.
    #[error("a record has no registered schema id")]
    UnknownSchema(BytesMut),
    /// The log does not end at the offset of [`append_at`](crate::Log::append_at).
    #[error("the log ends at another offset")]
    OtherEnd,
    /// The disk failed, or the log was closed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl AppendError {
    /// Returns the error code of the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::Invalid(invalid) => invalid.error,
            // With this error code, Kafka's producers split the batch and send the parts.
            AppendError::MessageTooLarge { .. } | AppendError::LargerThanJournal { .. } => ErrorCode::MessageTooLarge,
            AppendError::RecordListTooLarge { .. } => ErrorCode::RecordListTooLarge,
            AppendError::Producer(error) => error.code(),
            AppendError::Leadership(error) => error.code(),
            AppendError::UnknownSchema(_) => ErrorCode::InvalidRecord,
            AppendError::OtherEnd => ErrorCode::OffsetOutOfRange,
            AppendError::Frozen(_) => ErrorCode::KafkaStorageError,
            AppendError::Storage(error) => error.code(),
        }
    }

    /// Returns the error message of the response for a partition.
    pub fn message_for(&self, partition: &dyn fmt::Display) -> String {
        match self {
            AppendError::Invalid(invalid) => invalid.message_for(partition),
            other => other.to_string(),
        }
    }

    /// Returns the invalid records. Empty if the batch as a whole is invalid.
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            AppendError::Invalid(invalid) => &invalid.record_errors,
            _ => &[],
        }
    }
}

impl From<InvalidRecords> for AppendError {
    fn from(invalid: InvalidRecords) -> AppendError {
        AppendError::Invalid(invalid)
    }
}

impl From<BatchError> for AppendError {
    fn from(error: BatchError) -> AppendError {
        AppendError::Invalid(error.into())
    }
}

/// A read failed.
#[derive(Clone, Debug, Error)]
pub enum ReadError {
    /// The offset is below the log start offset or above the log end offset.
    #[error("offset {offset} is not within {log_start_offset}..={log_end_offset}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// First offset of the log.
        log_start_offset: i64,
        /// End offset of the log, exclusive.
        log_end_offset: i64,
    },
    /// The log was deleted: with its topic, or because the replica has moved to another log directory or broker.
    #[error("the log was deleted")]
    Deleted,
    /// The disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ReadError {
    /// Returns the error code of the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Deleted => ErrorCode::UnknownTopicOrPartition,
            ReadError::Storage(error) => error.code(),
        }
    }
}

/// DeleteRecords failed. No record was deleted.
#[derive(Clone, Debug, Error)]
pub enum DeletionError {
    /// The request is invalid for this partition.
    #[error("{}", .0.code().name())]
    Refused(DeletionRefusal),
    /// The disk failed, or the log was closed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl DeletionError {
    /// Returns the error code of the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            DeletionError::Refused(refusal) => refusal.code(),
            DeletionError::Storage(error) => error.code(),
        }
    }
}

impl From<DeletionRefusal> for DeletionError {
    fn from(refusal: DeletionRefusal) -> DeletionError {
        DeletionError::Refused(refusal)
    }
}

impl From<SegmentError> for ReadError {
    fn from(error: SegmentError) -> ReadError {
        ReadError::Storage(error.into())
    }
}
