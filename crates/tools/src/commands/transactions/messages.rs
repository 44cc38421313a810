//! The error messages of Kafka's tool. Pure.

use client::{AbortSpec, ClientError};
use protocol::{ErrorCode, TopicPartition};

use crate::terminal::failure::Failure;

/// The states of a transaction that Kafka's tool knows.
const STATES: [&str; 7] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence"];

/// Returns the state as Kafka's tool prints it.
pub fn state(name: &str) -> &str {
    if STATES.contains(&name) { name } else { "Unknown" }
}

/// Returns the error of a failed operation with its reason.
pub fn failed(operation: &str, reason: &str) -> Failure {
    Failure::Failed(format!("Failed to {operation}: {reason}. Enable debug logging for additional detail."))
}

/// Returns the error code if a retry would not help. The other errors have their own messages.
fn fatal_code(error: &ClientError) -> Option<ErrorCode> {
    error.code().filter(|code| !code.is_retriable())
}

/// Like `fatal_code`, for requests to a coordinator.
/// An unsupported version comes from FindCoordinator, whose message is printed instead.
fn fatal_coordinator_code(error: &ClientError) -> Option<ErrorCode> {
    fatal_code(error).filter(|code| *code != ErrorCode::UnsupportedVersion)
}

/// Returns why a transaction could not be described.
pub fn of_describe(id: &str, error: &ClientError) -> String {
    let reason = match fatal_coordinator_code(error) {
        None => return error.to_string(),
        Some(ErrorCode::TransactionalIdNotFound) => "because the ID could not be found",
        Some(ErrorCode::TransactionalIdAuthorizationFailed) => "due to authorization failure",
        Some(_) => "due to unexpected error",
    };
    format!("DescribeTransactions request for transactionalId `{id}` failed {reason}")
}

/// Returns why the producers of a partition could not be described.
pub fn of_producers(partition: &TopicPartition, broker: Option<i32>, error: &ClientError) -> String {
    let failure = format!("Failed to describe active producers for partition {partition}");
    match (error.code(), broker) {
        (Some(ErrorCode::NotLeaderOrFollower), Some(broker)) => format!("{failure} on brokerId {broker}"),
        (Some(ErrorCode::TopicAuthorizationFailed), _) => {
            format!("{failure} due to authorization failure on topic `{}`", partition.topic)
        }
        // The message about a missing broker or partition is more helpful than "unexpected error".
        (Some(ErrorCode::BrokerNotAvailable | ErrorCode::UnknownTopicOrPartition), _) => error.to_string(),
        _ if fatal_code(error).is_some() => format!("{failure} due to unexpected error"),
        _ => error.to_string(),
    }
}

/// Formats the specification of an abort like Kafka's tool.
pub fn format_spec(spec: &AbortSpec) -> String {
    let TopicPartition { topic, partition } = &spec.partition;
    format!(
        "AbortTransactionSpec(topicPartition={topic}-{partition}, producerId={}, producerEpoch={}, coordinatorEpoch={})",
        spec.producer_id, spec.producer_epoch, spec.coordinator_epoch
    )
}

/// Returns why a transaction could not be aborted.
pub fn of_abort(spec: &AbortSpec, error: &ClientError) -> String {
    let reason = match fatal_code(error) {
        None => return error.to_string(),
        Some(ErrorCode::ClusterAuthorizationFailed) => "due to cluster authorization error".to_owned(),
        Some(ErrorCode::InvalidProducerEpoch) => "due an invalid producer epoch".to_owned(),
        Some(ErrorCode::TransactionCoordinatorFenced) => format!(
            "since the provided coordinator epoch {} has been fenced by the active coordinator",
            spec.coordinator_epoch
        ),
        Some(_) => format!("due to unexpected error: {error}"),
    };
    format!("WriteTxnMarkers request with {} failed {reason}", format_spec(spec))
}

/// Returns why a producer could not be fenced.
pub fn of_fence(id: &str, error: &ClientError) -> String {
    let reason = match fatal_coordinator_code(error) {
        None => return error.to_string(),
        Some(ErrorCode::ClusterAuthorizationFailed) => "cluster authorization failure",
        Some(ErrorCode::TransactionalIdAuthorizationFailed) => "transactional ID authorization failure",
        Some(_) => "unexpected error",
    };
    format!("InitProducerId request for transactionalId `{id}` failed due to {reason}")
}

#[cfg(test)]
mod tests {
    use protocol::ApiError;

    use super::*;

    fn spec() -> AbortSpec {
        AbortSpec { partition: TopicPartition::new("t", 1), producer_id: 5, producer_epoch: 3, coordinator_epoch: 2 }
    }

    #[test]
    fn the_error_of_an_abort_names_the_transaction() {
        let message = of_abort(&spec(), &ClientError::refused(ErrorCode::InvalidProducerEpoch));
        let words = "WriteTxnMarkers request with AbortTransactionSpec(topicPartition=t-1, producerId=5, \
                     producerEpoch=3, coordinatorEpoch=2) failed due an invalid producer epoch";
        assert_eq!(message, words);
        let fenced = of_abort(&spec(), &ClientError::refused(ErrorCode::TransactionCoordinatorFenced));
        let words = "failed since the provided coordinator epoch 2 has been fenced by the active coordinator";
        assert!(fenced.ends_with(words), "{fenced}");
    }

    #[test]
    fn a_lost_connection_is_reported_without_a_prefix() {
        let disconnected = ClientError::Disconnected("h:1".to_owned());
        let missing = ClientError::UnsupportedApi("WriteTxnMarkers");
        for message in [of_describe("t", &disconnected), of_abort(&spec(), &disconnected), of_fence("t", &disconnected)]
        {
            assert_eq!(message, "the connection to `h:1` was lost");
        }
        assert_eq!(of_abort(&spec(), &missing), "The node does not support WRITE_TXN_MARKERS");
    }

    #[test]
    fn a_missing_coordinator_is_reported_with_the_message_of_the_broker() {
        let message = Some("this broker serves no transactions".to_owned());
        let none = ClientError::Refused(ApiError { code: ErrorCode::UnsupportedVersion, message });
        for message in [of_describe("t", &none), of_fence("t", &none)] {
            assert_eq!(message, "this broker serves no transactions");
        }
    }

    #[test]
    fn a_state_of_a_later_release_is_unknown() {
        assert_eq!((state("Ongoing"), state("Prepared")), ("Ongoing", "Unknown"));
    }
}
