//! The errors of a start.

use quorum::{QuorumError, VerifyError};
use storage::StorageError;
use thiserror::Error;

use crate::node::ChangeError;
use crate::node::listeners::BindError;

/// The reason why a broker did not start, with advice.
#[derive(Debug, Error)]
pub enum StartError {
    /// The node cannot join its cluster.
    #[error("{0}")]
    Join(String),
    /// [`ServerOptions::interrupt`](crate::ServerOptions::interrupt) ended the start. The node has shut down cleanly.
    #[error("the node was stopped while it waited for its cluster")]
    Interrupted,
    /// The settings of a listener are invalid.
    #[error(transparent)]
    Settings(#[from] config::ConfigError),
    /// The log directories belong to another node.
    #[error(transparent)]
    Directories(#[from] VerifyError),
    /// A log directory cannot be opened.
    #[error("{0}{advice}", advice = advice(.0))]
    Storage(#[from] StorageError),
    /// The metadata log cannot be used.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A listener cannot be bound, for example because its port is in use.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The controller rejected the registration.
    #[error("the controller rejected the broker's registration: {0}")]
    Registration(String),
    /// The file of the audit trail cannot be opened.
    #[error(
        "cannot open the audit trail {path}: {source}; create its directory with write access, or change yeoul.audit.file"
    )]
    Audit {
        /// The value of `yeoul.audit.file`.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

/// Advice for errors whose message contains none.
fn advice(error: &StorageError) -> &'static str {
    match error {
        error if error.is_disk_full() => {
            "; the disk has no free space or no free inodes: free some space and start the broker again"
        }
        // The program explains missing permissions.
        StorageError::Io { source, .. } if source.kind() == std::io::ErrorKind::PermissionDenied => "",
        StorageError::Io { .. } => "; repair or replace the disk, or remove the directory from log.dirs",
        _ => "",
    }
}

impl StartError {
    /// Whether the node could start with a new copy of its metadata log.
    pub fn needs_new_metadata_log(&self) -> bool {
        match self {
            StartError::Quorum(error) => error.needs_new_log(),
            StartError::Storage(StorageError::LostRecords { lost_records, .. }) => lost_records.are_only_metadata(),
            _ => false,
        }
    }

    /// Returns the error of the listener that cannot be bound, if this is the reason.
    pub fn bind_error(&self) -> Option<&BindError> {
        if let StartError::Bind(error) = self { Some(error) } else { None }
    }
}

impl From<ChangeError> for StartError {
    fn from(error: ChangeError) -> StartError {
        StartError::Registration(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_directory_without_permission_needs_no_other_disk() {
        let error = |kind: std::io::ErrorKind| {
            StartError::from(StorageError::Io { path: "/data".into(), source: Arc::new(kind.into()) }).to_string()
        };
        let denied = error(std::io::ErrorKind::PermissionDenied);
        assert!(!denied.contains("disk"), "{denied}");
        assert!(error(std::io::ErrorKind::Other).contains("repair or replace the disk"));
    }
}
