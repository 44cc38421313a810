//! The state of a producer's transactions (KIP-98; pure). It decides which calls are allowed.
//! [`transactional`](super::transactional) sends the requests.

mod severity;

use std::collections::BTreeSet;

use protocol::{ApiError, ErrorCode, TopicPartition};
use thiserror::Error;

use super::batch::Identity;
use crate::error::ClientError;
pub(super) use severity::{Severity, of_delivery, of_response};

/// Since this level of the feature `transaction.version`, brokers add partitions to a transaction themselves (KIP-890).
/// The end of a transaction then returns the next producer epoch.
const IMPLICIT_FROM: i16 = 2;

/// How to end a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Commit,
    Abort,
}

impl Outcome {
    fn call(self) -> &'static str {
        match self {
            Outcome::Commit => "commit",
            Outcome::Abort => "abort",
        }
    }
}

/// The error of a transactional producer. Its variant says what the caller can do.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum TransactionError {
    /// The transaction must be aborted. The producer can continue after that.
    #[error("{0}")]
    Abortable(ApiError),
    /// The producer cannot continue: another one has fenced it, or it is not authorized.
    #[error("{0}")]
    Fatal(ApiError),
    /// It is unknown whether the transaction has ended. Only the same call may be repeated.
    #[error("the result of the transaction is unknown: {0}")]
    Unknown(ApiError),
    /// The call is not allowed in this state.
    #[error("cannot {call}: {why}")]
    InvalidState {
        /// The call.
        call: &'static str,
        /// Why it is not allowed.
        why: &'static str,
    },
}

/// Converts an error, so that the state can keep and clone it. The code is [`ErrorCode::NetworkException`] if the
/// broker was not reached.
pub(super) fn to_api_error(error: &ClientError) -> ApiError {
    let code = match error {
        error if error.is_retriable() => error.code().unwrap_or(ErrorCode::NetworkException),
        error => error.code().unwrap_or(ErrorCode::UnknownServerError),
    };
    match code {
        ErrorCode::ProducerFenced => ApiError::new(code, FENCED),
        _ => ApiError::new(code, error.to_string()),
    }
}

/// The message of Kafka's producer.
pub(super) const FENCED: &str = "There is a newer producer with the same transactionalId which fences the current one.";

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// No transaction is open.
    Ready,
    /// The transaction accepts records and offsets.
    Open,
    /// The transaction failed and must be aborted.
    Abortable(ApiError),
    /// The transaction is being committed or aborted.
    Ending(Outcome),
    /// The producer cannot continue.
    Fatal(ApiError),
}

/// The transactions of one producer.
#[derive(Debug)]
pub(super) struct Transaction {
    id: String,
    identity: Identity,
    is_implicit: bool,
    state: State,
    /// The partitions in the transaction.
    partitions: BTreeSet<TopicPartition>,
    has_offsets: bool,
    /// Whether the producer needs a new epoch. A failed batch leaves a gap in a sequence, and the coordinator may still
    /// know the failed transaction.
    needs_epoch: bool,
}

impl Transaction {
    /// Creates the state for a producer id and epoch, with the cluster's level of `transaction.version`.
    pub(super) fn new(id: String, identity: Identity, version: i16) -> Transaction {
        Transaction {
            id,
            identity,
            is_implicit: version >= IMPLICIT_FROM,
            state: State::Ready,
            partitions: BTreeSet::new(),
            has_offsets: false,
            needs_epoch: false,
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn identity(&self) -> Identity {
        self.identity
    }

    /// Whether brokers add partitions and groups to a transaction themselves.
    pub(super) fn is_implicit(&self) -> bool {
        self.is_implicit
    }

    /// Begins a transaction.
    pub(super) fn begin(&mut self) -> Result<(), TransactionError> {
        match &self.state {
            State::Ready => self.state = State::Open,
            State::Fatal(refusal) => return Err(TransactionError::Fatal(refusal.clone())),
            _ => return Err(invalid_state("begin a transaction", "the previous transaction has not ended")),
        }
        Ok(())
    }

    /// Checks that the transaction accepts records and offsets.
    pub(super) fn check_open(&self) -> Result<(), TransactionError> {
        match &self.state {
            State::Open => Ok(()),
            State::Ready => Err(invalid_state("send", "no transaction has begun")),
            State::Ending(_) => Err(invalid_state("send", "the transaction is being ended")),
            State::Abortable(refusal) => Err(TransactionError::Abortable(refusal.clone())),
            State::Fatal(refusal) => Err(TransactionError::Fatal(refusal.clone())),
        }
    }

    /// Returns the partitions that must be added to the transaction before records are sent to them.
    ///
    /// # Errors
    /// If the transaction accepts no more records.
    pub(super) fn missing<'a>(&self, partitions: &'a [TopicPartition]) -> Result<Vec<&'a TopicPartition>, ApiError> {
        match &self.state {
            State::Fatal(refusal) => Err(refusal.clone()),
            // Not the original code, which may be retriable.
            State::Abortable(reason) => Err(aborted(reason.message_or_default())),
            State::Ending(Outcome::Abort) => Err(aborted("the transaction was aborted before the record was sent")),
            _ => Ok(partitions.iter().filter(|tp| !self.partitions.contains(*tp)).collect()),
        }
    }

    /// Adds partitions to the transaction.
    pub(super) fn add<'a>(&mut self, partitions: impl IntoIterator<Item = &'a TopicPartition>) {
        self.partitions.extend(partitions.into_iter().cloned());
    }

    /// Records that the transaction contains offsets.
    pub(super) fn add_offsets(&mut self) {
        self.has_offsets = true;
    }

    /// Handles a failed batch.
    pub(super) fn on_batch_failed(&mut self, error: &ClientError) {
        let mut refusal = to_api_error(error);
        if refusal.code == ErrorCode::InvalidProducerEpoch {
            let Identity { id, epoch, .. } = self.identity;
            // The message of Kafka's producer.
            refusal.message = Some(format!(
                "Producer with transactionalId '{}' and (producerId={id}, epoch={epoch}) attempted to produce with an \
                 old epoch",
                self.id
            ));
        }
        self.fail(of_delivery(error), refusal);
    }

    /// Applies an error to the state. An error during an abort changes nothing, and a fatal error is permanent.
    pub(super) fn fail(&mut self, severity: Severity, refusal: ApiError) {
        match (&self.state, severity) {
            (State::Fatal(_), _) => {}
            (_, Severity::Fatal) => self.state = State::Fatal(refusal),
            (State::Open | State::Ending(Outcome::Commit), Severity::Abortable) => {
                self.state = State::Abortable(refusal);
                self.needs_epoch = true;
            }
            (State::Ready | State::Abortable(_) | State::Ending(Outcome::Abort), Severity::Abortable) => {
                self.needs_epoch = true;
            }
        }
    }

    /// Returns the error for the caller, after [`fail`](Transaction::fail) has updated the state.
    pub(super) fn error(&self, refusal: ApiError) -> TransactionError {
        match &self.state {
            State::Fatal(refusal) => TransactionError::Fatal(refusal.clone()),
            State::Ending(_) => TransactionError::Unknown(refusal),
            _ => TransactionError::Abortable(refusal),
        }
    }

    /// Starts to abort. No more records are sent after that.
    pub(super) fn begin_abort(&mut self) -> Result<(), TransactionError> {
        match &self.state {
            State::Open | State::Abortable(_) | State::Ending(Outcome::Abort) => {
                self.state = State::Ending(Outcome::Abort);
                Ok(())
            }
            _ => Err(self.not_now(Outcome::Abort)),
        }
    }

    /// Starts to commit. All records must have a result.
    pub(super) fn begin_commit(&mut self) -> Result<(), TransactionError> {
        match &self.state {
            State::Open | State::Ending(Outcome::Commit) => {
                self.state = State::Ending(Outcome::Commit);
                Ok(())
            }
            State::Abortable(refusal) => Err(TransactionError::Abortable(refusal.clone())),
            _ => Err(self.not_now(Outcome::Commit)),
        }
    }

    fn not_now(&self, wanted: Outcome) -> TransactionError {
        match &self.state {
            State::Fatal(refusal) => TransactionError::Fatal(refusal.clone()),
            State::Ending(_) => invalid_state(wanted.call(), "the result of the previous call is still unknown"),
            _ => invalid_state(wanted.call(), "no transaction has begun"),
        }
    }

    /// Whether the coordinator may know the transaction.
    pub(super) fn is_known(&self) -> bool {
        self.has_offsets || !self.partitions.is_empty()
    }

    /// Ends the transaction and sets the producer epoch for the next one.
    pub(super) fn end(&mut self, identity: Identity) {
        self.needs_epoch &= identity == self.identity;
        self.identity = identity;
        self.partitions.clear();
        self.has_offsets = false;
        if !matches!(self.state, State::Fatal(_)) {
            self.state = State::Ready;
        }
    }

    /// Whether the producer must request a new epoch before it sends again.
    pub(super) fn needs_epoch(&self) -> bool {
        self.needs_epoch
    }
}

fn aborted(why: &str) -> ApiError {
    ApiError::new(ErrorCode::TransactionAbortable, why)
}

fn invalid_state(call: &'static str, why: &'static str) -> TransactionError {
    TransactionError::InvalidState { call, why }
}

#[cfg(test)]
mod tests;
