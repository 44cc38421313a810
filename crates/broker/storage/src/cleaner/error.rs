//! Errors of log compaction.

use protocol::records::BatchError;
use thiserror::Error;

use crate::error::StorageError;
use crate::files::FileError;
use crate::segment::SegmentError;

/// The reason why cleaning a log failed. Segments that were already replaced stay compacted.
#[derive(Debug, Error)]
pub(crate) enum CleanError {
    /// The log was closed, deleted or changed, its topic is no longer compacted, or the cleaner stops.
    #[error("the cleaning was canceled")]
    Canceled,
    /// A segment cannot be read to its end.
    #[error("cannot read segment {segment} from offset {offset} on: {source}")]
    Unreadable {
        /// Base offset of the segment.
        segment: i64,
        /// End of the readable batches.
        offset: i64,
        /// What is wrong with the next batch.
        source: BatchError,
    },
    /// An abort marker ends records that the transaction index lacks.
    #[error("the transaction index lacks the aborted transaction that ends at offset {0}, so the broker rebuilds it")]
    IncompleteIndex(i64),
    /// The compacted segment would be too large.
    #[error("the compacted segment {segment} would be larger than 2 GiB")]
    TooLarge {
        /// Base offset of the segment.
        segment: i64,
    },
    /// Replacing segments failed. The next start completes it.
    #[error("cannot replace segments: {0}")]
    Replace(StorageError),
    /// The disk is full or failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl CleanError {
    /// Returns whether another attempt would fail too.
    pub(super) fn is_lasting(&self) -> bool {
        match self {
            CleanError::Unreadable { .. } | CleanError::TooLarge { .. } | CleanError::Replace(_) => true,
            CleanError::Storage(StorageError::Segment(error)) => {
                !matches!(**error, SegmentError::Io { .. } | SegmentError::Index(FileError::Io { .. }))
            }
            CleanError::Canceled | CleanError::IncompleteIndex(_) | CleanError::Storage(_) => false,
        }
    }
}

impl From<SegmentError> for CleanError {
    fn from(error: SegmentError) -> CleanError {
        CleanError::Storage(error.into())
    }
}
