//! The broker's client of the share coordinators.
//!
//! Each function finds the coordinator of its share partition, and creates `__share_group_state` if necessary. It
//! retries while the coordinator is unavailable. Concurrent operations on the same share partition therefore have no
//! order.
//!
//! # Errors
//! A function returns the coordinator's error. After [`RETRY_TIME`], it fails with `COORDINATOR_NOT_AVAILABLE`, and the
//! operation may still take effect.

use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{Operation, Outcome, SharePartitionKey, StateSummary, StateUpdate, StoredState};
use protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use protocol::{ApiError, ErrorCode};
use tokio::time::timeout;

use super::state_channel;
use super::state_messages::{StateRequest, StateResult};
use crate::Broker;
use crate::coordinators::shell::partition_in;
use crate::coordinators::topic_creation::request_topic;
use crate::node::Retry;
use crate::node::internal_topics::{self, SHARE_GROUP_STATE};

/// It outlasts the session of a crashed broker, and ends before the 30 seconds for which clients wait.
const RETRY_TIME: Duration = Duration::from_secs(15);
/// New metadata ends a pause.
const RETRY: Retry = Retry::exponential(Duration::from_millis(5), Duration::from_millis(500));

/// Replaces the state with an empty state. `start_offset` is -1 if the partition's leader must choose it.
pub(crate) async fn initialize(
    broker: &Arc<Broker>,
    key: &SharePartitionKey,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), ApiError> {
    let operation = Operation::Initialize { state_epoch, start_offset };
    execute::<InitializeShareGroupStateRequest>(broker, key, operation).await.map(drop)
}

/// Returns the state, and fences the partition's earlier leaders.
pub(crate) async fn read(
    broker: &Arc<Broker>,
    key: &SharePartitionKey,
    leader_epoch: i32,
) -> Result<StoredState, ApiError> {
    match execute::<ReadShareGroupStateRequest>(broker, key, Operation::Read { leader_epoch, include_origin: true })
        .await?
    {
        Outcome::State(state) => Ok(state),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

/// Merges an update into the state. Returns when all in-sync replicas of the coordinator have it.
pub(crate) async fn write(broker: &Arc<Broker>, key: &SharePartitionKey, update: StateUpdate) -> Result<(), ApiError> {
    execute::<WriteShareGroupStateRequest>(broker, key, Operation::Write(update)).await.map(drop)
}

/// Removes the state if it exists.
pub(crate) async fn delete(broker: &Arc<Broker>, key: &SharePartitionKey) -> Result<(), ApiError> {
    execute::<DeleteShareGroupStateRequest>(broker, key, Operation::Delete).await.map(drop)
}

/// Returns the progress, or [`StateSummary::UNINITIALIZED`].
pub(crate) async fn summarize(broker: &Arc<Broker>, key: &SharePartitionKey) -> Result<StateSummary, ApiError> {
    match execute::<ReadShareGroupStateSummaryRequest>(broker, key, Operation::Summarize).await? {
        Outcome::Summary(summary) => Ok(summary),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

async fn execute<R: StateRequest>(broker: &Arc<Broker>, key: &SharePartitionKey, operation: Operation) -> StateResult {
    let retried = timeout(RETRY_TIME, retry::<R>(broker, key, operation)).await;
    retried.ok().flatten().unwrap_or_else(|| Err(unavailable(broker)))
}

/// Returns the error after the last attempt.
fn unavailable(broker: &Broker) -> ApiError {
    let code = ErrorCode::CoordinatorNotAvailable;
    if broker.node.published().image.topics.by_name(SHARE_GROUP_STATE).is_some() {
        return code.into();
    }
    let settings = internal_topics::single_node_settings(SHARE_GROUP_STATE);
    let message = format!(
        "The broker cannot create the topic {SHARE_GROUP_STATE}. Start more brokers. A single node needs {settings}."
    );
    ApiError::new(code, message)
}

/// Returns `None` if this broker stops.
async fn retry<R: StateRequest>(
    broker: &Arc<Broker>,
    key: &SharePartitionKey,
    operation: Operation,
) -> Option<StateResult> {
    let mut retry = RETRY;
    loop {
        let metadata_offset = broker.node.published().offset;
        match attempt::<R>(broker, key, operation.clone()).await {
            Err(error) if is_temporary(broker, key, error.code) => {}
            result => return Some(result),
        }
        let mut stopping = broker.node.stopping.clone();
        let new_metadata = broker.node.await_published(metadata_offset + 1);
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => return None,
            published = timeout(retry.pause(), new_metadata) => published.unwrap_or(Ok(())).ok()?,
        }
        retry.back_off();
    }
}

async fn attempt<R: StateRequest>(broker: &Arc<Broker>, key: &SharePartitionKey, operation: Operation) -> StateResult {
    match find_coordinator(broker, key).ok_or(ErrorCode::CoordinatorNotAvailable)? {
        node_id if node_id == broker.node.id => broker.coordinators.share_states.execute(key.clone(), operation).await,
        node_id => state_channel::send::<R>(broker, node_id, key, operation).await,
    }
}

/// Returns the node id of the coordinator. Requests the topic if it does not exist.
fn find_coordinator(broker: &Arc<Broker>, key: &SharePartitionKey) -> Option<i32> {
    let published = broker.node.published();
    let Some(partition) = partition_in(&published.image, SHARE_GROUP_STATE, &key.to_string()) else {
        let config = broker.node.config();
        let name = SHARE_GROUP_STATE.to_owned();
        request_topic(broker, internal_topics::creatable(&config, &broker.node.published().image.cluster, name));
        return None;
    };
    Some(partition.leader).filter(|leader| *leader >= 0)
}

fn is_temporary(broker: &Broker, key: &SharePartitionKey, error: ErrorCode) -> bool {
    use ErrorCode::*;
    match error {
        CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator | NetworkException => true,
        // The coordinator's metadata can be older than the metadata of this broker.
        UnknownTopicOrPartition => {
            let published = broker.node.published();
            published.image.topics.by_id(key.topic_id).is_some_and(|topic| topic.partition(key.partition).is_some())
        }
        _ => false,
    }
}
