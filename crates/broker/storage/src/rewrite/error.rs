//! Errors of a rewrite.

use protocol::records::BatchError;
use thiserror::Error;

use crate::error::StorageError;
use crate::files::FileError;
use crate::log::ReplaceError;
use crate::segment::SegmentError;

/// The reason why a rewrite failed. The segments that it has committed stay in the log.
#[derive(Debug, Error)]
pub(crate) enum RewriteError {
    /// The log is busy, closed, deleted or changed, its topic is no longer compacted, or the cleaner stops.
    /// Erasures and repairs get this too, but never show its message.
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
    /// The disk has failed among the renames of a commit. The next rewrite continues them first.
    #[error("cannot replace segments: {0}")]
    Interrupted(StorageError),
    /// The disk is full or failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl RewriteError {
    /// Returns whether another attempt would fail too.
    pub(crate) fn is_lasting(&self) -> bool {
        match self {
            RewriteError::Unreadable { .. } | RewriteError::TooLarge { .. } => true,
            RewriteError::Interrupted(error) => !error.is_disk_full(),
            RewriteError::Storage(StorageError::Segment(error)) => {
                !matches!(**error, SegmentError::Io { .. } | SegmentError::Index(FileError::Io { .. }))
            }
            RewriteError::Canceled | RewriteError::IncompleteIndex(_) | RewriteError::Storage(_) => false,
        }
    }
}

impl From<SegmentError> for RewriteError {
    fn from(error: SegmentError) -> RewriteError {
        RewriteError::Storage(error.into())
    }
}

impl From<ReplaceError> for RewriteError {
    fn from(error: ReplaceError) -> RewriteError {
        match error {
            ReplaceError::Outdated => RewriteError::Canceled,
            ReplaceError::Storage(error) => RewriteError::Storage(error),
            ReplaceError::Interrupted(error) => RewriteError::Interrupted(error),
        }
    }
}
