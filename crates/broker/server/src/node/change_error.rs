//! The error of a metadata change.

use protocol::{ApiError, ErrorCode};
use quorum::QuorumError;
use thiserror::Error;

/// The error for a metadata change that failed.
#[derive(Debug, Error)]
pub enum ChangeError {
    /// The quorum did not commit the change.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
    /// The active controller did not respond, for this reason. It may still commit the change.
    #[error("no response from the active controller: {0}")]
    Unanswered(String),
    /// The active controller rejected the request as a whole.
    #[error("the active controller rejected the request with {}", .0.name())]
    Rejected(ErrorCode),
    /// The change as a whole exceeds a limit.
    #[error("{0}")]
    Refused(ApiError),
}

impl ChangeError {
    /// Returns the error code for the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            ChangeError::Quorum(QuorumError::NotController | QuorumError::Stopped) | ChangeError::Stopping => {
                ErrorCode::NotController
            }
            ChangeError::Quorum(QuorumError::Voters(_)) => ErrorCode::InvalidUpdateVersion,
            ChangeError::Quorum(_) => ErrorCode::KafkaStorageError,
            ChangeError::Refused(refusal) => refusal.code,
            ChangeError::Unanswered(_) => ErrorCode::RequestTimedOut,
            ChangeError::Rejected(ErrorCode::UnsupportedVersion) => ErrorCode::UnsupportedVersion,
            // Other codes describe this broker, not its client.
            ChangeError::Rejected(_) => ErrorCode::UnknownServerError,
        }
    }
}
