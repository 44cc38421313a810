//! The requests of a transactional producer to the coordinators.

use std::collections::BTreeMap;

use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest,
    InitProducerIdRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use protocol::{ApiError, ErrorCode, TopicPartition};
use tokio::time::Instant;

use super::{Identity, Member, TransactionOptions};
use crate::cluster::{Cluster, CoordinatorType, millis};
use crate::error::{ClientError, check};
use crate::producer::transaction::{FENCED, Outcome};

/// The feature that selects the transaction protocol (KIP-890).
pub(super) const TRANSACTION_VERSION: &str = "transaction.version";
/// The last version of AddPartitionsToTxn for clients. Later ones are for brokers.
const ADD_PARTITIONS_VERSION_MAX: i16 = 3;
/// The last version of EndTxn whose response has no new epoch (KIP-890).
const END_VERSION_EXPLICIT: i16 = 4;
/// The last version of TxnOffsetCommit for which the producer adds the group to the transaction (KIP-890).
const COMMIT_VERSION_EXPLICIT: i16 = 4;
/// The last version of TxnOffsetCommit that uses topic names.
const COMMIT_VERSION_IMPLICIT: i16 = 5;

/// The group member that offsets are committed for.
#[derive(Clone, Debug)]
pub struct GroupMember {
    /// The group id.
    pub group_id: String,
    /// The member id; empty for a group without members.
    pub member_id: String,
    /// The generation, or the member epoch with the consumer protocol; -1 for a group without members.
    pub generation: i32,
    /// The `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
}

/// Initializes the transactional id. With an identity, it only increases the epoch (KIP-360).
pub(super) async fn init(
    cluster: &mut Cluster,
    options: &TransactionOptions,
    identity: Option<Identity>,
) -> Result<Identity, ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: Some(options.transactional_id.clone()),
        transaction_timeout_ms: millis(options.timeout),
        producer_id: identity.map_or(-1, |identity| identity.id),
        producer_epoch: identity.map_or(-1, |identity| identity.epoch),
        ..InitProducerIdRequest::default()
    };

    let coordinator = (CoordinatorType::Transaction, options.transactional_id.as_str());
    let deadline = cluster.retry_deadline();
    let (_, response) =
        cluster.call_coordinator(coordinator, &request, i16::MAX, deadline, |response| response.error_code).await?;
    check_fenced(response.error_code)?;
    Ok(Identity { id: response.producer_id, epoch: response.producer_epoch, is_transactional: true })
}

/// Adds partitions to the transaction: all of them or none.
pub(super) async fn add_partitions(
    cluster: &mut Cluster,
    member: &Member,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<(), ClientError> {
    let topic = |(name, partitions): (&str, Vec<i32>)| AddPartitionsToTxnTopic { name: name.to_owned(), partitions };
    let numbers = partitions.iter().map(|tp| (&*tp.topic, tp.partition));
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: member.id.clone(),
        v3_and_below_producer_id: member.identity.id,
        v3_and_below_producer_epoch: member.identity.epoch,
        v3_and_below_topics: by_topic(numbers).into_iter().map(topic).collect(),
        ..AddPartitionsToTxnRequest::default()
    };

    let code = |response: &AddPartitionsToTxnResponse| {
        let topics = response.results_by_topic_v3_and_below.iter();
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        first_error(partitions.map(|partition| partition.partition_error_code))
    };
    let coordinator = (CoordinatorType::Transaction, member.id.as_str());
    let (_, response) =
        cluster.call_coordinator(coordinator, &request, ADD_PARTITIONS_VERSION_MAX, deadline, code).await?;
    check_fenced(code(&response))
}

fn by_topic<'a, T>(items: impl Iterator<Item = (&'a str, T)>) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (topic, item) in items {
        topics.entry(topic).or_default().push(item);
    }
    topics
}

/// Returns the first error code, preferably one that is not `OperationNotAttempted`.
fn first_error(codes: impl Iterator<Item = i16>) -> i16 {
    let untried = ErrorCode::OperationNotAttempted.code();
    codes.filter(|code| *code != 0).min_by_key(|code| *code == untried).unwrap_or(0)
}

/// Adds a group to the transaction, before its offsets are committed.
pub(super) async fn add_group(cluster: &mut Cluster, producer: &Member, group_id: &str) -> Result<(), ClientError> {
    let request = AddOffsetsToTxnRequest {
        transactional_id: producer.id.clone(),
        producer_id: producer.identity.id,
        producer_epoch: producer.identity.epoch,
        group_id: group_id.to_owned(),
    };

    let coordinator = (CoordinatorType::Transaction, producer.id.as_str());
    let deadline = cluster.retry_deadline();
    let (_, response) =
        cluster.call_coordinator(coordinator, &request, i16::MAX, deadline, |response| response.error_code).await?;
    check_fenced(response.error_code)
}

/// Commits offsets as part of the transaction.
pub(super) async fn commit_offsets(
    cluster: &mut Cluster,
    producer: &Member,
    offsets: &[(TopicPartition, i64)],
    member: &GroupMember,
) -> Result<(), ClientError> {
    let request = TxnOffsetCommitRequest {
        transactional_id: producer.id.clone(),
        group_id: member.group_id.clone(),
        producer_id: producer.identity.id,
        producer_epoch: producer.identity.epoch,
        generation_id_or_member_epoch: member.generation,
        member_id: member.member_id.clone(),
        group_instance_id: member.instance_id.clone(),
        topics: commit_topics(offsets),
    };

    let version_max = if producer.is_implicit { COMMIT_VERSION_IMPLICIT } else { COMMIT_VERSION_EXPLICIT };
    let group = (CoordinatorType::Group, member.group_id.as_str());
    let code = |response: &TxnOffsetCommitResponse| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(partitions.map(|partition| partition.error_code))
    };
    let deadline = cluster.retry_deadline();
    let (_, response) = cluster.call_coordinator(group, &request, version_max, deadline, code).await?;
    check_fenced(code(&response))
}

fn commit_topics(offsets: &[(TopicPartition, i64)]) -> Vec<TxnOffsetCommitRequestTopic> {
    let partition = |partition_index, committed_offset| TxnOffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        committed_metadata: Some(String::new()),
        ..TxnOffsetCommitRequestPartition::default()
    };
    let topic = |(name, partitions): (&str, Vec<_>)| TxnOffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions,
        ..TxnOffsetCommitRequestTopic::default()
    };
    let partitions = offsets.iter().map(|(tp, offset)| (&*tp.topic, partition(tp.partition, *offset)));
    by_topic(partitions).into_iter().map(topic).collect()
}

/// Ends the transaction. Returns the producer id and epoch for the next one.
pub(super) async fn end(cluster: &mut Cluster, member: &Member, outcome: Outcome) -> Result<Identity, ClientError> {
    let request = EndTxnRequest {
        transactional_id: member.id.clone(),
        producer_id: member.identity.id,
        producer_epoch: member.identity.epoch,
        committed: outcome == Outcome::Commit,
    };

    let version_max = if member.is_implicit { i16::MAX } else { END_VERSION_EXPLICIT };
    let coordinator = (CoordinatorType::Transaction, member.id.as_str());
    let deadline = cluster.retry_deadline();
    let (_, response) =
        cluster.call_coordinator(coordinator, &request, version_max, deadline, |response| response.error_code).await?;
    check_fenced(response.error_code)?;

    let id = response.producer_id;
    let epoch = response.producer_epoch;
    let next = Identity { id, epoch, is_transactional: true };
    Ok(if id >= 0 { next } else { member.identity })
}

/// Checks an error code. Old brokers report a fenced producer as `InvalidProducerEpoch`, new ones as `ProducerFenced`.
fn check_fenced(code: i16) -> Result<(), ClientError> {
    match ErrorCode::from(code) {
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => {
            Err(ClientError::Refused(ApiError::new(ErrorCode::ProducerFenced, FENCED)))
        }
        _ => check(code, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_errors_take_precedence_over_operation_not_attempted() {
        let untried = ErrorCode::OperationNotAttempted.code();
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        assert_eq!(first_error([untried, denied].into_iter()), denied);
        assert_eq!(first_error([0, untried].into_iter()), untried);
        assert_eq!(first_error([0, 0].into_iter()), 0);
    }

    #[test]
    fn an_old_epoch_means_that_the_producer_is_fenced() {
        let error = check_fenced(ErrorCode::InvalidProducerEpoch.code()).unwrap_err();
        assert_eq!((error.code(), error.to_string()), (Some(ErrorCode::ProducerFenced), FENCED.to_owned()));
        assert!(check_fenced(0).is_ok());
    }

    #[test]
    fn offsets_are_grouped_by_topic() {
        let tp = |topic: &str, partition| (TopicPartition::new(topic, partition), 3);
        let topics = commit_topics(&[tp("a", 0), tp("b", 0), tp("a", 1)]);
        let grouped: Vec<(&str, usize)> =
            topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
        assert_eq!(grouped, [("a", 2), ("b", 1)]);
    }
}
