//! Transactional producer (KIP-98). Sends the requests to the coordinators; [`transaction`](super::transaction) has the
//! state.

mod requests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::{ApiError, ErrorCode, TopicPartition};
use tokio::time::Instant;

use super::batch::Identity;
use super::transaction::{Outcome, Severity, Transaction, TransactionError, of_response, to_api_error};
use super::{Producer, ProducerOptions, ProducerRecord, Receipt};
use crate::cluster::Cluster;
use crate::error::ClientError;
pub use requests::GroupMember;
use requests::TRANSACTION_VERSION;

/// The last version of Produce for which the producer adds partitions to the transaction (KIP-890).
const PRODUCE_VERSION_EXPLICIT: i16 = 11;
/// The last version of Produce that uses topic names.
const PRODUCE_VERSION_IMPLICIT: i16 = 12;

/// Settings of a transactional producer.
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// The transactional id. A new producer with the same id aborts the open transaction of the old one and fences it.
    pub transactional_id: String,
    /// Maximum duration of a transaction. After that, the coordinator aborts it.
    pub timeout: Duration,
}

/// A producer that sends records in transactions. A `read_committed` consumer reads either all records of a transaction
/// or none.
///
/// After a record fails, the transaction must be [aborted](TransactionalProducer::abort).
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    cluster: Cluster,
    options: TransactionOptions,
    transaction: SharedTransaction,
}

impl TransactionalProducer {
    /// Initializes the transactional id (InitProducerId) and starts the producer.
    ///
    /// # Errors
    /// [`TransactionError::Fatal`] if the coordinator rejects the request or cannot be reached within the time for
    /// retries.
    pub async fn start(
        mut cluster: Cluster,
        producer: ProducerOptions,
        options: TransactionOptions,
    ) -> Result<TransactionalProducer, TransactionError> {
        let identity = requests::init(&mut cluster, &options, None).await;
        let start = async {
            let identity = identity?;
            let features = cluster.describe_features().await?.features;
            let version = features.iter().find(|feature| feature.name == TRANSACTION_VERSION);
            let version = version.map_or(0, |feature| feature.level);
            let transaction = Transaction::new(options.transactional_id.clone(), identity, version);
            Ok((transaction, cluster.duplicate().await?))
        };

        let fatal = |error: ClientError| TransactionError::Fatal(to_api_error(&error));
        let (transaction, twin) = start.await.map_err(fatal)?;
        let transaction = SharedTransaction(Arc::new(Mutex::new(transaction)));
        let producer = Producer::start(twin, producer, Some(transaction.clone()));
        Ok(TransactionalProducer { producer, cluster, options, transaction })
    }

    /// Begins a transaction. The coordinator learns about it with the first record.
    ///
    /// # Errors
    /// [`TransactionError::InvalidState`] until the previous transaction is committed or aborted, or
    /// [`TransactionError::Fatal`] after such an error of an earlier call.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        self.transaction.locked().begin()
    }

    /// Appends a record, like [`Producer::send`]. Outside of a transaction, the result is an error.
    pub async fn send(&self, record: ProducerRecord) -> Receipt {
        let open = self.transaction.locked().check_open();
        let receipt = match open {
            Ok(()) => self.producer.send(record).await,
            Err(error) => return Receipt::of_failure(refused(&error)),
        };
        // A record that was rejected immediately also fails the transaction.
        if let Some(Err(error)) = receipt.try_result() {
            self.transaction.on_batch_failed(&error);
        }
        receipt
    }

    /// Commits offsets of a consumer group as part of the transaction, for exactly-once processing.
    ///
    /// # Errors
    /// [`TransactionError::InvalidState`] outside of a transaction. [`TransactionError::Abortable`] if the transaction
    /// has failed before, or the coordinator does not accept the offsets, for example after a rebalance.
    /// [`TransactionError::Fatal`] if the producer is fenced.
    pub async fn send_offsets(
        &mut self,
        offsets: &[(TopicPartition, i64)],
        member: &GroupMember,
    ) -> Result<(), TransactionError> {
        self.transaction.locked().check_open()?;
        if offsets.is_empty() {
            return Ok(());
        }

        let transaction = &self.transaction;
        let cluster = &mut self.cluster;
        let producer = transaction.member();
        let fail = |error: ClientError| transaction.fail(of_response(&error), &error);

        if !producer.is_implicit {
            requests::add_group(cluster, &producer, &member.group_id).await.map_err(fail)?;
        }
        transaction.locked().add_offsets();
        requests::commit_offsets(cluster, &producer, offsets, member).await.map_err(fail)
    }

    /// Sends all batches and commits the transaction.
    ///
    /// # Errors
    /// - [`TransactionError::Abortable`]: a record failed or the coordinator refused. Call
    ///   [`abort`](TransactionalProducer::abort).
    /// - [`TransactionError::Unknown`]: the transaction may be committed.
    ///   Call this again, because an abort is no longer allowed.
    /// - [`TransactionError::Fatal`]: close the producer.
    ///   The transaction may be committed, if an earlier response was lost.
    /// - [`TransactionError::InvalidState`]: no transaction has begun, or an abort has not ended.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.producer.flush().await;
        self.transaction.locked().begin_commit()?;
        self.end(Outcome::Commit).await
    }

    /// Aborts the transaction and discards records that were not sent yet.
    ///
    /// # Errors
    /// [`TransactionError::Unknown`] if the coordinator has not confirmed the abort: call this again.
    /// [`TransactionError::InvalidState`] if no transaction has begun, or the result of a commit is unknown. After
    /// [`TransactionError::Fatal`], close the producer.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.transaction.locked().begin_abort()?;
        self.producer.flush().await;
        self.end(Outcome::Abort).await
    }

    async fn end(&mut self, outcome: Outcome) -> Result<(), TransactionError> {
        let member = self.transaction.member();
        let mut identity = member.identity;
        if self.transaction.locked().is_known() {
            let ended = requests::end(&mut self.cluster, &member, outcome).await;
            identity = ended.map_err(|error| self.transaction.fail_to_end(&error))?;
        }

        self.transaction.locked().end(identity);
        let needs_epoch = self.transaction.locked().needs_epoch();
        if needs_epoch { self.renew(identity).await } else { Ok(()) }
    }

    /// Requests a new epoch, which restarts the sequence numbers.
    async fn renew(&mut self, identity: Identity) -> Result<(), TransactionError> {
        let renewed = requests::init(&mut self.cluster, &self.options, Some(identity)).await;
        let renewed = renewed.map_err(|error| self.transaction.fail(Severity::Fatal, &error))?;
        self.transaction.locked().end(renewed);
        Ok(())
    }

    /// Aborts the open transaction if possible, and stops the producer.
    pub async fn close(mut self) {
        let _ = self.abort().await;
        self.producer.close().await;
    }
}

fn refused(error: &TransactionError) -> ClientError {
    match error {
        TransactionError::Abortable(refusal)
        | TransactionError::Fatal(refusal)
        | TransactionError::Unknown(refusal) => refusal.clone().into(),
        TransactionError::InvalidState { .. } => {
            ClientError::Refused(ApiError::new(ErrorCode::InvalidTxnState, error.to_string()))
        }
    }
}

/// The producer fields of transactional requests.
#[derive(Clone, Debug)]
struct Member {
    id: String,
    identity: Identity,
    is_implicit: bool,
}

/// The state of the transaction, shared with the background task that sends the records.
#[derive(Clone, Debug)]
pub(super) struct SharedTransaction(Arc<Mutex<Transaction>>);

impl SharedTransaction {
    fn locked(&self) -> MutexGuard<'_, Transaction> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn member(&self) -> Member {
        let transaction = self.locked();
        Member {
            id: transaction.id().to_owned(),
            identity: transaction.identity(),
            is_implicit: transaction.is_implicit(),
        }
    }

    pub(super) fn id(&self) -> String {
        self.locked().id().to_owned()
    }

    pub(super) fn identity(&self) -> Identity {
        self.locked().identity()
    }

    pub(super) fn produce_version_max(&self) -> i16 {
        if self.locked().is_implicit() { PRODUCE_VERSION_IMPLICIT } else { PRODUCE_VERSION_EXPLICIT }
    }

    /// Adds partitions to the transaction before records are sent to them. A single attempt.
    pub(super) async fn add_partitions(
        &self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        let missing: Vec<TopicPartition> = self.locked().missing(partitions)?.into_iter().cloned().collect();
        let member = self.member();

        if !missing.is_empty() && !member.is_implicit {
            let added = requests::add_partitions(cluster, &member, &missing, Instant::now()).await;
            if let Err(error) = added {
                if !error.is_retriable() {
                    self.fail(of_response(&error), &error);
                }
                return Err(error);
            }
        }

        self.locked().add(&missing);
        Ok(())
    }

    /// Handles a failed record.
    pub(super) fn on_batch_failed(&self, error: &ClientError) {
        self.locked().on_batch_failed(error);
    }

    /// Applies an error and returns the error for the caller.
    fn fail(&self, severity: Severity, error: &ClientError) -> TransactionError {
        let refusal = to_api_error(error);
        let mut transaction = self.locked();
        transaction.fail(severity, refusal.clone());
        transaction.error(refusal)
    }

    /// Like [`fail`](SharedTransaction::fail), for errors at the end of a transaction.
    /// After a retriable error the result is unknown.
    fn fail_to_end(&self, error: &ClientError) -> TransactionError {
        if error.is_retriable() {
            return self.locked().error(to_api_error(error));
        }
        self.fail(of_response(error), error)
    }
}
