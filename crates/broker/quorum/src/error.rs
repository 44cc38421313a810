//! Errors of the metadata quorum.

use std::path::PathBuf;
use std::sync::Arc;

use metadata::ApplyError;
use protocol::EncodeError;
use storage::files::FileError;
use storage::{AppendError, StorageError};
use thiserror::Error;

/// The metadata log cannot be used, or a change failed.
/// Clones are cheap, because many callers can wait for the same batch.
#[derive(Clone, Debug, Error)]
pub enum QuorumError {
    /// The log directory cannot be read or written.
    #[error("the metadata log cannot be read or written: {0}{advice}", advice = advice_for_log(.0))]
    Storage(#[from] StorageError),
    /// The disk of the metadata log is full. Nothing has changed; retry when space is free.
    #[error("cannot change the metadata while its disk is full: {0}")]
    DiskFull(StorageError),
    /// A file next to the log cannot be read or written.
    #[error("{0}{advice}", advice = advice_for_file(.0))]
    File(Arc<FileError>),
    /// The log contains invalid data.
    #[error("the metadata log {} is damaged at offset {offset}: {reason}{REPLACE_NODE}", dir.display())]
    Damaged {
        /// The directory of the log.
        dir: PathBuf,
        /// The first offset of the batch.
        offset: i64,
        /// The reason.
        reason: String,
    },
    /// A newer or much older program wrote the log.
    /// Its records can contain fields that Yeoul does not know and would lose.
    #[error("Yeoul cannot use the metadata log {}: {reason}; start the program that wrote it, or a newer version of Yeoul", dir.display())]
    UnsupportedLevel {
        /// The directory of the log.
        dir: PathBuf,
        /// The feature and its level.
        reason: ApplyError,
    },
    /// Records between the newest snapshot and the log are missing.
    #[error(
        "the metadata log {} contains offsets {start} to {end}, but its newest valid snapshot ends at {snapshot}: records \
         between them are missing{REPLACE_NODE}",
        dir.display()
    )]
    Gap {
        /// The directory of the log.
        dir: PathBuf,
        /// The log start offset.
        start: i64,
        /// The log end offset, exclusive.
        end: i64,
        /// The end offset of the snapshot, exclusive; 0 if there is none.
        snapshot: i64,
    },
    /// The leader lacks records that this node knows as committed. The log is unchanged.
    #[error(
        "the metadata log {} has committed records up to offset {high_watermark}, but the log of the active controller, node \
         {leader_id}, ends or differs at offset {offset}. This node stops, and keeps its files. Did you run `yeoul storage \
         recover-quorum`, or does the cluster have all topics and settings that you need? Then start this node with --replace: it copies \
         that metadata, and keeps the partitions of these topics. Otherwise, a controller was formatted again or restored from a backup. \
         Stop it, and start this node again. If this error repeats, stop all nodes, and run `yeoul storage recover-quorum` here",
        dir.display()
    )]
    Contradicted {
        /// The directory of the log.
        dir: PathBuf,
        /// The node id of the leader.
        leader_id: i32,
        /// The first offset at which the logs differ.
        offset: i64,
        /// The records of this node below this offset are committed.
        high_watermark: i64,
    },
    /// The voters do not allow this node to start, or cannot move to the log.
    #[error("{0}")]
    Voters(String),
    /// This node is not the active controller. If it was when it decided the change, the next leader may still commit
    /// the change.
    #[error("this node is not the active controller")]
    NotController,
    /// The metadata does not accept the records of a change. Nothing has changed.
    #[error("invalid metadata change: {0}")]
    Unfit(#[from] ApplyError),
    /// The records of a change cannot be encoded. Nothing has changed.
    #[error("cannot encode a metadata change: {0}")]
    Encode(#[from] EncodeError),
    /// The records of a change do not fit into a batch, and the `metadata.version` of the cluster does not support
    /// transactions. Nothing has changed.
    #[error(
        "a change of {records} records and {bytes} bytes exceeds the maximum size of a batch; raise metadata.version to 3.6-IV1 or later"
    )]
    TooLarge {
        /// The number of records.
        records: usize,
        /// Their size.
        bytes: usize,
    },
    /// The quorum has failed and rejects all changes until the node is restarted.
    #[error("the metadata quorum failed: {0}{REPLACE_DISK}")]
    Failed(Arc<str>),
    /// The quorum was stopped.
    #[error("the metadata quorum is stopped")]
    Stopped,
}

impl QuorumError {
    /// Whether the disk works, but the node cannot use its metadata log. A new copy from the leader helps.
    pub fn needs_new_log(&self) -> bool {
        match self {
            QuorumError::Storage(error) => is_damage(error),
            QuorumError::File(error) => matches!(**error, FileError::Malformed { .. }),
            error => matches!(
                error,
                QuorumError::Damaged { .. } | QuorumError::Gap { .. } | QuorumError::Contradicted { .. }
            ),
        }
    }

    pub(crate) fn failed(reason: impl std::fmt::Display) -> QuorumError {
        QuorumError::Failed(reason.to_string().into())
    }

    /// Converts an error that ends the quorum to [`Failed`](QuorumError::Failed), unless another disk would not help.
    pub(crate) fn into_failure(self) -> QuorumError {
        match self {
            QuorumError::Failed(_) | QuorumError::UnsupportedLevel { .. } | QuorumError::Contradicted { .. } => self,
            QuorumError::Storage(ref error) if error.is_damaged_batch() => self,
            QuorumError::File(_) if self.needs_new_log() => self,
            // Their advice would repeat that of `Failed`.
            QuorumError::Storage(error) => QuorumError::failed(error),
            QuorumError::File(error) => QuorumError::failed(error),
            error => QuorumError::failed(error),
        }
    }
}

const REPLACE_DISK: &str = "; free space or repair the disk, then restart the node. If a node of a cluster needs a new disk, \
     do not format it: start the node with --replace";

/// A voter with an older log could elect a leader that lacks committed metadata.
/// With `--replace`, it copies the log before it votes.
const REPLACE_NODE: &str = ". If a majority of the controllers runs, start this node with --replace: it copies the metadata log \
     again, and keeps its partitions. Do not format it or restore a backup, because both can lose acknowledged records. \
     If half or more of the controllers are damaged, see `yeoul storage recover-quorum --help`. \
     If this node is the only controller, keep all files, and read docs/how-to/operate/repair.md#a-damaged-metadata-log";

fn is_damage(error: &StorageError) -> bool {
    match error {
        StorageError::File(error) => matches!(**error, FileError::Malformed { .. }),
        error => matches!(error, StorageError::Segment(_) | StorageError::Unopened { .. }) && !error.is_disk_full(),
    }
}

fn advice_for_log(error: &StorageError) -> &'static str {
    match error {
        error if is_damage(error) => REPLACE_NODE,
        StorageError::Io { .. } | StorageError::Failing(_) | StorageError::Truncating | StorageError::File(_) => {
            REPLACE_DISK
        }
        error if error.is_disk_full() => REPLACE_DISK,
        _ => "",
    }
}

fn advice_for_file(error: &FileError) -> &'static str {
    match error {
        FileError::Malformed { .. } => REPLACE_NODE,
        _ => REPLACE_DISK,
    }
}

impl From<FileError> for QuorumError {
    fn from(error: FileError) -> QuorumError {
        QuorumError::File(Arc::new(error))
    }
}

impl From<AppendError> for QuorumError {
    fn from(error: AppendError) -> QuorumError {
        match error {
            AppendError::Storage(error) => QuorumError::Storage(error),
            error => QuorumError::failed(error),
        }
    }
}
