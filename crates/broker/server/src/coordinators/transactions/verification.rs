//! Asks the transaction coordinator to confirm partitions before their first write in a transaction (KIP-890).
//!
//! With transaction version 2, the coordinator adds the partitions.
//! With version 1, it checks that the producer has added them.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::transactions::{Partitions, Producer, TransactionalApi, by_topic};
use protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, Message, TopicPartition};
use storage::Log;
use storage::producers::{ProducerError, VerificationGuard};

use super::add_partitions::add_partitions_to_txn;
use crate::coordinators::Coordinators;
use crate::coordinators::shell::partition_in;
use crate::node::Node;
use crate::node::internal_topics::TRANSACTION_STATE;

/// A producer's request that writes in a transaction.
#[derive(Clone)]
pub(crate) struct Verification {
    pub(crate) api: TransactionalApi,
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer: Producer,
}

impl Verification {
    /// Whether the write needs the coordinator. `transaction.partition.verification.enable` applies only to version 1.
    pub(crate) fn is_required(&self, node: &Node) -> bool {
        self.api.is_v2() || node.config().transactions.verifies_partitions
    }

    /// Whether a marker has invalidated the guard of a version 2 write.
    /// The marker of the previous transaction does that regularly.
    pub(crate) fn must_repeat(&self, log: &Log, guard: Option<VerificationGuard>) -> bool {
        let Producer { id, epoch } = self.producer;
        self.api.is_v2() && matches!(log.check_guard(id, epoch, guard), Err(ProducerError::Unverified(_)))
    }

    /// Returns the client's error for a rejected write. If a marker follows [`must_repeat`](Self::must_repeat), the
    /// client repeats the write.
    pub(crate) fn client_error(&self, error: ProducerError) -> ErrorCode {
        match error {
            ProducerError::Unverified(_) if self.api.is_v2() => ErrorCode::ConcurrentTransactions,
            error => error.code(),
        }
    }

    /// Asks the coordinator about all partitions with one request.
    pub(crate) async fn run(&self, node: &Node, coordinators: &Coordinators, partitions: &Partitions) -> Verdict {
        let response = self.ask(node, coordinators, self.request(partitions)).await;

        // A restore point can have read the coordinator before it has admitted this transaction.
        // A restore would then commit the write with the producer's previous transaction.
        node.pass_hold().await;
        Verdict(response.and_then(errors_by_partition))
    }

    async fn ask(
        &self,
        node: &Node,
        coordinators: &Coordinators,
        request: AddPartitionsToTxnRequest,
    ) -> Result<AddPartitionsToTxnResponse, ErrorCode> {
        let coordinator = self.coordinator(node).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let handle =
            |request| add_partitions_to_txn(node, coordinators, None, AddPartitionsToTxnRequest::MAX_VERSION, request);
        node.ask_broker_or_self(coordinator, request, handle).await
    }

    fn coordinator(&self, node: &Node) -> Option<i32> {
        let published = node.published();
        let partition = partition_in(&published.image, TRANSACTION_STATE, &self.transactional_id)?;
        Some(partition.leader).filter(|leader| *leader >= 0)
    }

    fn request(&self, partitions: &Partitions) -> AddPartitionsToTxnRequest {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.transactional_id.to_string(),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            verify_only: !self.api.is_v2(),
            topics: by_topic(partitions, |name, partitions| AddPartitionsToTxnTopic { name, partitions }),
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    }
}

/// The coordinator's error code for each partition, or the error of the whole request.
pub(crate) struct Verdict(Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode>);

impl Verdict {
    /// Fails unless the coordinator has confirmed the partition. Clients need the error's
    /// [`TransactionalApi::client_error`].
    pub(crate) fn check(&self, partition: &TopicPartition) -> Result<(), ErrorCode> {
        match self.0.as_ref().map_err(|error| *error)?.get(partition) {
            Some(ErrorCode::None) => Ok(()),
            // The coordinator's metadata lacks another partition of the request.
            // Clients would not retry after this code.
            Some(ErrorCode::OperationNotAttempted) | None => Err(ErrorCode::CoordinatorNotAvailable),
            Some(error) => Err(*error),
        }
    }
}

fn errors_by_partition(response: AddPartitionsToTxnResponse) -> Result<BTreeMap<TopicPartition, ErrorCode>, ErrorCode> {
    if response.error_code != 0 {
        return Err(response.error_code.into());
    }
    let mut errors = BTreeMap::new();
    for topic in response.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results) {
        let name = Arc::<str>::from(topic.name);
        for result in topic.results_by_partition {
            let partition = TopicPartition::new(Arc::clone(&name), result.partition_index);
            errors.insert(partition, result.partition_error_code.into());
        }
    }
    Ok(errors)
}
