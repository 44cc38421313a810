//! Decides AddPartitionsToTxn, for the handler of the API and for a [verification](super::verification) on this broker.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use coordinator::transactions::{Action, Partitions, Producer, Reply};
use futures::FutureExt;
use metadata::Image;
use protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::{ErrorCode, TopicPartition};
use quota::Holder;

use crate::coordinators::Coordinators;
use crate::log_dirs::producer_memory::ProducerMemory;
use crate::node::Node;
use crate::node::long_work::join_many;

/// The first version with several transactions. Only brokers send it.
pub(crate) const TRANSACTIONS_SINCE: i16 = 4;

/// A producer that sends the request itself. The memory of its markers counts for it.
pub(crate) struct Client<'a> {
    pub(crate) holder: &'a Holder,
    pub(crate) partitions: &'a crate::partitions::Partitions,
    pub(crate) producers: &'a ProducerMemory,
}

/// Passes each transaction to its coordinator on this broker now. The future returns the response. `client` is `None`
/// if a broker sends the request.
pub(crate) fn add_partitions_to_txn(
    node: &Node,
    coordinators: &Coordinators,
    client: Option<&Client<'_>>,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> impl Future<Output = AddPartitionsToTxnResponse> + use<> {
    let transactions =
        if version >= TRANSACTIONS_SINCE { request.transactions } else { vec![only_transaction(request)] };
    let may_wait = transactions.len() == 1;
    let results = join_many(
        transactions.into_iter().map(|transaction| add(node, coordinators, client, version, transaction, may_wait)),
    );
    results.map(move |results| response(version, results))
}

/// Returns the response to a producer whose request has an error for some topics.
/// `errors` is in the order of the topics.
pub(crate) fn refused_topics(
    request: &AddPartitionsToTxnRequest,
    errors: Vec<Option<ErrorCode>>,
) -> AddPartitionsToTxnResponse {
    let names = request.v3_and_below_topics.iter().map(|topic| topic.name.as_str());
    let errors: BTreeMap<&str, Option<ErrorCode>> = names.zip(errors).collect();
    let error = |topic: &str, _| errors.get(topic).copied().flatten().unwrap_or(ErrorCode::OperationNotAttempted);
    response(TRANSACTIONS_SINCE - 1, vec![result(only_transaction(request.clone()), error)])
}

fn only_transaction(request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        verify_only: false,
        topics: request.v3_and_below_topics,
    }
}

fn response(version: i16, results: Vec<AddPartitionsToTxnResult>) -> AddPartitionsToTxnResponse {
    if version >= TRANSACTIONS_SINCE {
        return AddPartitionsToTxnResponse { results_by_transaction: results, ..Default::default() };
    }
    let topics = results.into_iter().flat_map(|result| result.topic_results);
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below: topics.collect(), ..Default::default() }
}

/// Sends the request now, unless a partition is unknown. The future returns the result.
fn add(
    node: &Node,
    coordinators: &Coordinators,
    client: Option<&Client<'_>>,
    version: i16,
    transaction: AddPartitionsToTxnTransaction,
    may_wait: bool,
) -> impl Future<Output = AddPartitionsToTxnResult> + use<> {
    let published = node.published();
    let Some(partitions) = known_partitions(&published.image, &transaction.topics) else {
        return ready(unattempted(&published.image, transaction)).left_future();
    };
    if let Some(Err(error)) = client.map(|client| admit_markers(node, client, &partitions, transaction.producer_id)) {
        return ready(result(transaction, |_, _| error)).left_future();
    }

    let action = if transaction.verify_only {
        Action::VerifyPartitions(partitions)
    } else {
        Action::AddPartitions { partitions, may_wait }
    };
    let producer = Producer::new(transaction.producer_id, transaction.producer_epoch);
    let holder = client.map(|client| client.holder);
    let reply = coordinators.transactions.act(holder, &transaction.transactional_id, producer, version, action);
    reply.map(|reply| result(transaction, |topic, index| error_of(&reply, topic, index))).right_future()
}

/// Reserves the producer's memory in those partitions of a transaction that this broker leads.
fn admit_markers(node: &Node, client: &Client<'_>, partitions: &Partitions, producer_id: i64) -> Result<(), ErrorCode> {
    let mut led = partitions.iter().filter_map(|it| client.partitions.by_name(&it.topic, it.partition).ok());
    led.try_for_each(|partition| client.producers.admit_marker(node, &partition.log, producer_id, client.holder))
}

fn find(image: &Image, topic: &str, index: i32) -> Option<TopicPartition> {
    let topic = image.topics.by_name(topic)?;
    topic.partition(index).map(|_| TopicPartition::new(Arc::clone(&topic.name), index))
}

/// Returns `None` if a partition is unknown.
fn known_partitions(image: &Image, topics: &[AddPartitionsToTxnTopic]) -> Option<Partitions> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| find(image, &topic.name, *index))).collect()
}

fn unattempted(image: &Image, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    result(transaction, |topic, index| match find(image, topic, index) {
        Some(_) => ErrorCode::OperationNotAttempted,
        None => ErrorCode::UnknownTopicOrPartition,
    })
}

fn error_of(reply: &Result<Reply, ErrorCode>, topic: &str, index: i32) -> ErrorCode {
    match reply {
        Ok(Reply::Unverified(missing)) if missing.contains(&TopicPartition::new(topic, index)) => {
            ErrorCode::TransactionAbortable
        }
        Ok(_) => ErrorCode::None,
        Err(error) => *error,
    }
}

fn result(
    transaction: AddPartitionsToTxnTransaction,
    error: impl Fn(&str, i32) -> ErrorCode,
) -> AddPartitionsToTxnResult {
    let topics = transaction.topics.into_iter().map(|AddPartitionsToTxnTopic { name, partitions }| {
        let results = partitions.into_iter().map(|partition_index| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: error(&name, partition_index).code(),
        });
        AddPartitionsToTxnTopicResult { results_by_partition: results.collect(), name }
    });
    AddPartitionsToTxnResult { transactional_id: transaction.transactional_id, topic_results: topics.collect() }
}
