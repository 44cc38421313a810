//! Transactions, as seen by their coordinators and by partition logs (KIP-664, KIP-1152).

use std::collections::BTreeMap;

use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::{DescribeProducersResponse, ProducerState};
use protocol::messages::describe_transactions_response::{TopicData, TransactionState as DescribedState};
use protocol::messages::list_transactions_response::TransactionState;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};
use protocol::{ErrorCode, Request, TopicPartition};

use super::{ByPartition, by_topic};
use crate::cluster::{Cluster, Coordinator, CoordinatorType, leader_of, millis};
use crate::connection::Connection;
use crate::error::{ClientError, check, no_response};

/// A transaction in the list of its coordinator: transactional id, producer id and state.
pub type ListedTransaction = TransactionState;

/// A producer in the state of a partition log.
pub type DescribedProducer = ProducerState;

/// Selects the transactions to list.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// Only transactions of these producers; all if empty.
    pub producer_ids: Vec<i64>,
    /// Only transactions that are open for more than this many milliseconds (KIP-994).
    pub longer_than_ms: Option<i64>,
    /// Only transactional ids that match this regular expression. The broker evaluates it (KIP-1152).
    pub id_pattern: Option<String>,
}

/// The description of a transaction by its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedTransaction {
    /// The broker that coordinates the transaction.
    pub coordinator: Coordinator,
    /// The state by Kafka's name, for example `Ongoing`.
    pub state: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// The start time in milliseconds since 1970. `None` before the first transaction.
    pub start_ms: Option<i64>,
    /// The partitions in the transaction.
    pub partitions: Vec<TopicPartition>,
}

/// A hanging transaction: open in a partition, but unknown to its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbortSpec {
    /// The partition.
    pub partition: TopicPartition,
    /// The producer.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The coordinator epoch for the marker. The partition rejects markers with an older epoch than it has seen.
    pub coordinator_epoch: i32,
}

impl Cluster {
    /// Lists the transactions of each coordinator, by broker id.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION for the pattern, or [`ClientError::Encode`] for a filter that a broker is too old
    /// for. One unreachable broker fails the call without a retry, so the list is never partial.
    pub async fn list_transactions(
        &mut self,
        filter: &TransactionFilter,
    ) -> Result<BTreeMap<i32, Vec<ListedTransaction>>, ClientError> {
        let request = ListTransactionsRequest {
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: filter.longer_than_ms.unwrap_or(-1),
            transactional_id_pattern: filter.id_pattern.clone(),
            ..ListTransactionsRequest::default()
        };

        let mut transactions = BTreeMap::new();
        for broker in self.metadata(Some(&[]), false).await?.brokers {
            let response = self.call_broker(broker.node_id, &request, |response| response.error_code).await?;
            check_listing(broker.node_id, response.error_code)?;
            transactions.insert(broker.node_id, response.transaction_states);
        }
        Ok(transactions)
    }

    /// Sends a request to a broker. Retries while the response has a retriable error code.
    async fn call_broker<R: Request>(
        &mut self,
        broker: i32,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let deadline = self.retry_deadline();
        loop {
            let response = self.node(broker).await?.call(request).await?;
            if !ErrorCode::from(code(&response)).is_retriable() || !self.pause(deadline).await {
                return Ok(response);
            }
        }
    }

    /// Describes the transaction of a transactional id.
    ///
    /// # Errors
    /// [`ErrorCode::TransactionalIdNotFound`] if the coordinator does not know the transactional id.
    pub async fn describe_transaction(&mut self, id: &str) -> Result<DescribedTransaction, ClientError> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
        let deadline = self.retry_deadline();
        let (coordinator, response) = self
            .call_coordinator((CoordinatorType::Transaction, id), &request, i16::MAX, deadline, |response| {
                response.transaction_states.first().map_or(0, |state| state.error_code)
            })
            .await?;

        let state = response.transaction_states.into_iter().next().ok_or_else(no_response)?;
        check(state.error_code, None)?;
        Ok(described(state, coordinator))
    }

    /// Returns the active producers of each partition, from the partition's leader or from the given broker.
    ///
    /// # Errors
    /// One partition that is missing or forbidden fails the whole call. With `broker`, so does NOT_LEADER_OR_FOLLOWER
    /// if it has no replica. A lost connection is not retried.
    pub async fn describe_producers(
        &mut self,
        partitions: &[TopicPartition],
        broker: Option<i32>,
    ) -> Result<BTreeMap<TopicPartition, Vec<DescribedProducer>>, ClientError> {
        let deadline = self.retry_deadline();
        let mut producers = BTreeMap::new();
        let mut open = partitions.to_vec();
        while !open.is_empty() {
            let answers = self.describe_producers_once(&open, broker).await?;
            open.clear();
            let mut last_error = None;
            for (tp, answer) in answers {
                match answer {
                    Ok(found) => {
                        producers.insert(tp, found);
                    }
                    // With a given broker there is no retry: that it is not the leader will not change soon.
                    Err(error) if error.is_retriable() && broker.is_none() => {
                        self.forget(&tp.topic);
                        open.push(tp);
                        last_error = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }
            if let Some(error) = last_error
                && !self.pause(deadline).await
            {
                return Err(error);
            }
        }
        Ok(producers)
    }

    async fn describe_producers_once(
        &mut self,
        partitions: &[TopicPartition],
        broker: Option<i32>,
    ) -> Result<ByPartition<Vec<DescribedProducer>>, ClientError> {
        let mut by_broker: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for tp in partitions {
            let broker = match broker {
                Some(broker) => broker,
                None => self.leader(tp).await?,
            };
            by_broker.entry(broker).or_default().push(tp.clone());
        }

        let mut answers = ByPartition::new();
        for (broker, partitions) in by_broker {
            let topic = |(name, partition_indexes)| TopicRequest { name, partition_indexes };
            let topics = by_topic(&partitions).into_iter().map(topic).collect();
            let connection = self.known_node(broker).await?;
            let response = connection.call(&DescribeProducersRequest { topics }).await?;
            answers.extend(producers(response));
        }
        Ok(answers)
    }

    /// Returns a connection to a broker. Requests metadata first if its address is unknown.
    async fn known_node(&mut self, broker: i32) -> Result<Connection, ClientError> {
        match self.node(broker).await {
            Err(error) if error.code() == Some(ErrorCode::BrokerNotAvailable) => {
                self.metadata(Some(&[]), false).await?;
                self.node(broker).await
            }
            connection => connection,
        }
    }

    /// Returns the leader of a partition.
    async fn leader(&mut self, tp: &TopicPartition) -> Result<i32, ClientError> {
        let deadline = self.retry_deadline();
        loop {
            let partitions = self.partitions_until(&tp.topic, false, deadline).await?;
            match leader_of(&partitions, tp.partition) {
                Err(error) if error.code() == Some(ErrorCode::LeaderNotAvailable) && self.pause(deadline).await => {}
                leader => return leader,
            }
        }
    }

    /// Aborts a hanging transaction: the partition leader writes an abort marker.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH or TRANSACTION_COORDINATOR_FENCED if the partition has seen a newer epoch than `spec`
    /// has. No marker is written then.
    pub async fn abort_transaction(&mut self, spec: &AbortSpec) -> Result<(), ClientError> {
        let TopicPartition { topic, partition } = &spec.partition;
        let topics = vec![WritableTxnMarkerTopic { name: topic.to_string(), partition_indexes: vec![*partition] }];
        let marker = WritableTxnMarker {
            producer_id: spec.producer_id,
            producer_epoch: spec.producer_epoch,
            transaction_result: false,
            topics,
            coordinator_epoch: spec.coordinator_epoch,
            ..WritableTxnMarker::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker] };

        let deadline = self.retry_deadline();
        loop {
            match self.write_markers_once(&spec.partition, &request).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => self.forget(topic),
                done => return done,
            }
        }
    }

    async fn write_markers_once(
        &mut self,
        tp: &TopicPartition,
        request: &WriteTxnMarkersRequest,
    ) -> Result<(), ClientError> {
        let leader = self.leader(tp).await?;
        let response = self.node(leader).await?.call(request).await?;

        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let codes: Vec<i16> = topics.flat_map(|topic| topic.partitions.iter().map(|it| it.error_code)).collect();
        match codes[..] {
            [code] => check(code, None),
            _ => Err(no_response()),
        }
    }

    /// Aborts the open transaction of a transactional id, if there is one, and fences its producer. If the
    /// transactional id is new, the coordinator creates it.
    ///
    /// # Errors
    /// TRANSACTIONAL_ID_AUTHORIZATION_FAILED, or CONCURRENT_TRANSACTIONS if the abort has not ended within the time for
    /// retries. The producer may be fenced already then, and repeating the call is safe.
    pub async fn fence_producer(&mut self, id: &str) -> Result<(), ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.to_owned()),
            // No transaction will use this producer, so any valid timeout works.
            transaction_timeout_ms: millis(self.options().request_timeout),
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };

        let deadline = self.retry_deadline();
        let (_, response) = self
            .call_coordinator((CoordinatorType::Transaction, id), &request, i16::MAX, deadline, |response| {
                response.error_code
            })
            .await?;
        check(response.error_code, None)
    }
}

/// Checks the error code of a ListTransactions response. The messages are those of Kafka's client, which names the
/// broker and not the error.
fn check_listing(broker: i32, code: i16) -> Result<(), ClientError> {
    let reason = match ErrorCode::from(code) {
        ErrorCode::CoordinatorNotAvailable => "because the coordinator is shutting down",
        _ => "with an unexpected exception",
    };
    check(code, Some(&format!("ListTransactions request sent to broker {broker} failed {reason}")))
}

fn described(state: DescribedState, coordinator: Coordinator) -> DescribedTransaction {
    let partitions = |topic: TopicData| {
        let name = topic.topic;
        topic.partitions.into_iter().map(move |partition| TopicPartition::new(name.as_str(), partition))
    };
    DescribedTransaction {
        coordinator,
        state: state.transaction_state,
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        timeout_ms: state.transaction_timeout_ms,
        start_ms: Some(state.transaction_start_time_ms).filter(|time| *time >= 0),
        partitions: state.topics.into_iter().flat_map(partitions).collect(),
    }
}

fn producers(response: DescribeProducersResponse) -> ByPartition<Vec<DescribedProducer>> {
    let mut answers = ByPartition::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let answer =
                check(partition.error_code, partition.error_message.as_deref()).map(|()| partition.active_producers);
            answers.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), answer);
        }
    }
    answers
}
