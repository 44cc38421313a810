//! The producer of a performance test, with or without transactions.

use std::time::Duration;

use client::{
    Cluster, Producer, ProducerOptions, ProducerRecord, Receipt, TransactionError, TransactionOptions,
    TransactionalProducer,
};
use protocol::ErrorCode;
use tokio::time::Instant;

use crate::terminal::failure::Failure;

/// The options for transactions.
#[derive(Clone, Debug)]
pub struct Transactions {
    pub options: TransactionOptions,
    /// The duration of each transaction.
    pub duration: Duration,
}

/// A producer with or without transactions.
pub enum Sender {
    Plain(Producer),
    InTransactions {
        producer: Box<TransactionalProducer>,
        duration: Duration,
        /// The start of the open transaction.
        since: Option<Instant>,
    },
}

impl Sender {
    /// Starts a producer. With transactions, it fences other producers with the same transactional ID.
    pub async fn start(
        cluster: Cluster,
        options: ProducerOptions,
        transactions: Option<Transactions>,
    ) -> Result<Sender, Failure> {
        let Some(Transactions { options: transaction, duration }) = transactions else {
            return Ok(Sender::Plain(Producer::new(cluster, options)));
        };

        let timeout = cluster.options().retry_for;
        let id = transaction.transactional_id.clone();
        let producer = TransactionalProducer::start(cluster, options, transaction).await;
        let producer = producer.map_err(|error| not_started(error, &id, timeout))?;
        Ok(Sender::InTransactions { producer: Box::new(producer), duration, since: None })
    }

    /// Sends a record. If no transaction is open, it starts one. If that fails, the receipt contains the error.
    pub async fn send(&mut self, record: ProducerRecord, now: Instant) -> Receipt {
        match self {
            Sender::Plain(producer) => producer.send(record).await,
            Sender::InTransactions { producer, since, .. } => {
                if since.is_none() && producer.begin().is_ok() {
                    *since = Some(now);
                }
                producer.send(record).await
            }
        }
    }

    /// Commits the transaction if its duration has passed.
    pub async fn commit_after(&mut self, now: Instant) -> Result<(), Failure> {
        match self {
            Sender::InTransactions { since: Some(since), duration, .. } if now - *since >= *duration => {
                self.commit().await
            }
            _ => Ok(()),
        }
    }

    /// Commits the open transaction, if any.
    pub async fn commit(&mut self) -> Result<(), Failure> {
        let Sender::InTransactions { producer, since, .. } = self else { return Ok(()) };
        match since.take() {
            Some(_) => producer.commit().await.map_err(failure),
            None => Ok(()),
        }
    }

    /// Waits for the results of all records and closes the producer. An open transaction is aborted.
    pub async fn close(self) {
        match self {
            Sender::Plain(producer) => producer.close().await,
            Sender::InTransactions { producer, .. } => producer.close().await,
        }
    }
}

/// Returns the message of Kafka's producer if transactions cannot be initialized.
fn not_started(error: TransactionError, id: &str, timeout: Duration) -> Failure {
    Failure::Failed(match error {
        // Only FindCoordinator returns this error.
        TransactionError::Fatal(refusal) if refusal.code == ErrorCode::UnsupportedVersion => format!(
            "Could not find a coordinator with type TRANSACTION with key {id} due to unexpected error: {refusal}"
        ),
        TransactionError::Fatal(refusal) if !refusal.code.is_retriable() => {
            format!("Unexpected error in InitProducerIdResponse; {refusal}")
        }
        _ => format!(
            "Timeout expired after {}ms while awaiting InitProducerId. InitTransactions timed out - did not complete \
             coordinator discovery or receive the InitProducerId response within max.block.ms.",
            timeout.as_millis()
        ),
    })
}

fn failure(error: TransactionError) -> Failure {
    Failure::Failed(match error {
        TransactionError::Fatal(refusal) | TransactionError::Abortable(refusal) if is_fenced(refusal.code) => {
            refusal.into_message()
        }
        // The message of Kafka's producer.
        error => format!("Cannot execute transactional method because we are in an error state: {error}"),
    })
}

/// Returns whether another producer uses the transactional ID. Kafka prints the message of this error without a prefix.
fn is_fenced(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch)
}

#[cfg(test)]
mod tests {
    use protocol::ApiError;

    use super::*;

    #[test]
    fn a_fenced_producer_and_a_lost_record_have_kafkas_messages() {
        let refusal = |code| ApiError::new(code, "why");
        let message = |error| match failure(error) {
            Failure::Failed(words) => words,
            other => format!("{other:?}"),
        };
        assert_eq!(message(TransactionError::Fatal(refusal(ErrorCode::ProducerFenced))), "why");
        assert_eq!(message(TransactionError::Abortable(refusal(ErrorCode::InvalidProducerEpoch))), "why");
        let words = "Cannot execute transactional method because we are in an error state: why";
        assert_eq!(message(TransactionError::Abortable(refusal(ErrorCode::MessageTooLarge))), words);
    }

    #[test]
    fn a_timeout_without_a_coordinator_is_reported_with_its_duration() {
        let failure = |code| {
            let refusal = ApiError::new(code, "why");
            not_started(TransactionError::Fatal(refusal), "t", Duration::from_secs(1))
        };
        let refused = Failure::failed("Unexpected error in InitProducerIdResponse; why");
        assert_eq!(failure(ErrorCode::InvalidTransactionTimeout), refused);
        let words = "Could not find a coordinator with type TRANSACTION with key t due to unexpected error: why";
        assert_eq!(failure(ErrorCode::UnsupportedVersion), Failure::failed(words));
        let Failure::Failed(words) = failure(ErrorCode::NotCoordinator) else { panic!("it failed") };
        assert!(words.starts_with("Timeout expired after 1000ms while awaiting InitProducerId."), "{words}");
    }
}
