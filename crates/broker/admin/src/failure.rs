//! Why an operation has no plan, or was not applied.

use client::ClientError;
use thiserror::Error;

/// The failure of an operation. `R` lists the operation's own refusals, so that the console can translate them.
#[derive(Debug, Error)]
pub enum Failure<R> {
    /// The operation's rules forbid it, or its plan has become untrue.
    #[error("{0}")]
    Refused(R),
    /// A request failed. After a [retriable](ClientError::is_retriable) error, the change may have been made.
    #[error(transparent)]
    Request(#[from] ClientError),
}

impl Failure<String> {
    /// Creates the failure of an operation whose refusals nobody translates.
    pub fn refused(reason: impl std::fmt::Display) -> Self {
        Failure::Refused(reason.to_string())
    }
}
