//! Why a session ends.

use std::fmt::Display;
use std::io;

use client::reading::ReadError;
use client::{ClientError, TransactionError};
use protocol::{ApiError, ErrorCode};

pub type Result<T> = std::result::Result<T, Stop>;

#[derive(Debug, thiserror::Error)]
pub enum Stop {
    /// What the session knows is outdated, so the next one begins at once.
    #[error("{0}")]
    Changed(String),
    /// The next session can succeed after a pause.
    #[error("{0}")]
    Temporary(String),
    #[error("another runner has taken over")]
    Fenced,
    /// Only the user can help. The readers of the views get the cause, so only the details have values of records.
    #[error("{cause}{}{details}", if details.is_empty() { "" } else { "\n" })]
    Failed { cause: String, details: String },
}

impl Stop {
    pub fn failed(cause: impl Display) -> Stop {
        Stop::Failed { cause: cause.to_string(), details: String::new() }
    }

    /// Begins the cause with what has failed.
    pub fn about(self, subject: impl Display) -> Stop {
        match self {
            Stop::Temporary(cause) => Stop::Temporary(format!("{subject}: {cause}")),
            Stop::Failed { cause, details } => Stop::Failed { cause: format!("{subject}: {cause}"), details },
            other => other,
        }
    }

    pub fn about_view(self, name: &str) -> Stop {
        self.about(format_args!("view `{name}`"))
    }

    pub fn about_input(self, topic: &str) -> Stop {
        self.about(format_args!("cannot read the topic `{topic}`"))
    }
}

/// A client can also lack the address of a new leader.
pub fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::BrokerNotAvailable)
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Stop {
        if is_temporary(&error) { Stop::Temporary(error.to_string()) } else { Stop::failed(error) }
    }
}

impl From<ReadError> for Stop {
    fn from(error: ReadError) -> Stop {
        match error {
            ReadError::Client(error) => error.into(),
            ReadError::Partition { partition, error, .. } => Stop::from(error).about(format!("partition {partition}")),
            ReadError::Deleted => Stop::Temporary("it does not exist".to_owned()),
            ReadError::Damaged { .. } | ReadError::Denied => Stop::failed(error),
        }
    }
}

impl From<TransactionError> for Stop {
    fn from(error: TransactionError) -> Stop {
        let (TransactionError::Abortable(refusal) | TransactionError::Fatal(refusal)) = &error else {
            return Stop::Temporary(error.to_string());
        };
        let ApiError { code, .. } = *refusal;
        let is_too_large = matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge);
        if matches!(code, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) {
            Stop::Fenced
        } else if is_too_large || ClientError::refused(code).is_denied() {
            Stop::failed(format!("cannot write the views: {error}"))
        } else {
            Stop::Temporary(format!("cannot write the views: {error}"))
        }
    }
}

/// The schema registry, the temporary file, or the pipes of DuckDB.
impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Temporary(error.to_string())
    }
}
