//! Appends the records of a request on the leader of `_schemas`.
//!
//! An append names the leader epoch and the end offset of the state from which the rules have decided. It fails if the
//! log has any further record: of an earlier leader, of a request that timed out or was cancelled, or of another
//! registry. The rules then decide again.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use config::keys::topic::YEOUL_REGISTRY_HIGHEST_ID;
use coordinator::Reply;
use metadata::ResourceType;
use protocol::compression::Compression;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{CreateTopicsRequest, DescribeGroupsRequest, IncrementalAlterConfigsRequest};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Listener};
use registry::{GROUP, Outcome, PROTOCOL_TYPE, Record, Response, TOPIC};
use replica::Replica;
use storage::{AppendError, AppendInfo, AppendResult, Origin};
use tokio::time::{Instant, sleep, timeout};

use super::feed::Bookmark;
use super::{Job, NOT_PERMITTED, PATIENCE, Schemas, Snapshot, TIMEOUT, Unavailable, catch_up, unknown_outcome};
use crate::coordinators::shell::{error_code_of, partition_in};
use crate::coordinators::topic_creation;
use crate::node::Node;
use crate::node::internal_topics::{self, CONSUMER_OFFSETS};
use crate::partitions::Partition;

/// The time for which the other writes wait for a parser.
const DECISION_TIME_MAX: Duration = Duration::from_secs(1);
/// A batch with several records stays below the default of `max.message.bytes`, which the topic of another registry can
/// have.
const BATCH_BYTES_MAX: usize = 1_000_000;
/// The time for the flush of another writer's records, for which a single replica cannot wait.
const FLUSH_PAUSE: Duration = Duration::from_millis(5);
const RECORD_TOO_LARGE: u32 = 42209;

/// Executes the outcome of a snapshot. An error means that no record was appended.
pub(super) async fn write(
    job: &Job,
    mut snapshot: Arc<Snapshot>,
    mut outcome: Outcome,
) -> Result<Response, Unavailable> {
    let schemas = &job.schemas;
    loop {
        let turn = schemas.writing.lock().await;
        let earlier = std::mem::replace(&mut snapshot, catch_up(schemas).await?);
        if (earlier.position, earlier.state.highest_id()) != (snapshot.position, snapshot.state.highest_id()) {
            // All writes wait for this one, so it skips the queue of its client.
            let Ok(decided) = timeout(DECISION_TIME_MAX, job.decide_with(&snapshot, &*schemas.parsers.parser)).await
            else {
                drop(turn);
                outcome = job.decide(&snapshot).await;
                continue;
            };
            outcome = decided;
        }

        let end = snapshot.position.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        super::backup::check_recovered(schemas, end)?;
        if let Some(response) = execute(schemas, end, &outcome).await? {
            return Ok(response);
        }
    }
}

/// Returns `None` if the log has further records. The rules must then decide again.
pub(super) async fn execute(
    schemas: &Schemas,
    end: Bookmark,
    outcome: &Outcome,
) -> Result<Option<Response>, Unavailable> {
    if outcome.records.is_empty() {
        return Ok(Some(outcome.response.clone()));
    }
    if has_other_registry(schemas).await? {
        let reason = "Another schema registry writes the topic _schemas, so Yeoul only reads it. Send changes to that registry, or \
                      stop it. `yeoul groups list` shows its group schema-registry";
        return Ok(Some(Response::error(NOT_PERMITTED, reason)));
    }

    let pass = schemas.node.pass_hold().await;
    let partition = end.partition(&schemas.partitions)?;
    let now_ms = schemas.node.host.clock.now_ms();
    partition.check(Replica::check_produce)?;
    // With another end, the append fails, and the next attempt would skip the saved id.
    if partition.log.log_end_offset() == end.offset {
        save_id(&schemas.node, outcome.highest_id.unwrap_or_default()).await?;
    }

    let info = AppendInfo { leader_epoch: end.leader_epoch, now_ms, origin: Origin::Coordinator };
    match partition.append_at(pass, end.offset, batches(&outcome.records, now_ms), info) {
        Ok(appended) => Ok(Some(match commit(schemas, &partition, appended).await {
            Ok(()) => outcome.response.clone(),
            Err(error) => unknown_outcome(format_args!("The write to the topic _schemas ended with {}", error.name())),
        })),
        Err(AppendError::OtherEnd) => {
            schemas
                .partitions
                .served
                .committed(&partition, partition.log.log_end_offset(), Instant::now() + PATIENCE)
                .await?;
            sleep(FLUSH_PAUSE).await;
            Ok(None)
        }
        Err(error @ AppendError::MessageTooLarge { .. }) => {
            let remedy =
                "Run `yeoul topics alter _schemas --bootstrap-server HOST:PORT --config max.message.bytes=5000000`";
            Ok(Some(Response::error(RECORD_TOO_LARGE, format_args!("The schema is too large: {error}. {remedy}"))))
        }
        Err(error) => Err(Unavailable::now(error)),
    }
}

/// Waits as a producer with acks=all does.
async fn commit(schemas: &Schemas, partition: &Partition, appended: AppendResult) -> Result<(), ErrorCode> {
    partition.meter.produced();
    if partition.acknowledgements.wait(vec![appended.pending]).await != Ok(true) {
        return Err(ErrorCode::KafkaStorageError);
    }
    schemas.partitions.served.committed(partition, appended.last_offset + 1, Instant::now() + TIMEOUT).await
}

fn batches(records: &[Record], now_ms: i64) -> BytesMut {
    let new = || BatchBuilder::new(0, Compression::None);
    let mut bytes = BytesMut::new();
    let mut batch = new();
    for Record { key, value } in records {
        let size = batch.size_in_bytes() + BatchBuilder::record_bytes_max(Some(key), value.as_deref(), &[]);
        if size > BATCH_BYTES_MAX && !batch.is_empty() {
            bytes.extend_from_slice(&std::mem::replace(&mut batch, new()).build());
        }
        batch.push(now_ms, Some(key), value.as_deref(), &[]);
    }
    bytes.extend_from_slice(&batch.build());
    bytes
}

async fn has_other_registry(schemas: &Schemas) -> Result<bool, Unavailable> {
    let published = schemas.node.published();
    let Some(partition) = partition_in(&published.image, CONSUMER_OFFSETS, GROUP) else { return Ok(false) };
    let described = timeout(PATIENCE, describe_group(schemas, partition.leading_broker())).await.ok().flatten();
    // With an authorizer, only a principal that may write the topic can join with this protocol type.
    let counts = |group: &DescribedGroup| group.protocol_type == PROTOCOL_TYPE || schemas.authorizer.is_none();
    match described.as_ref().map_or(ErrorCode::CoordinatorNotAvailable, |group| group.error_code.into()) {
        ErrorCode::None | ErrorCode::GroupIdNotFound => {
            Ok(described.filter(counts).is_some_and(|group| !group.members.is_empty()))
        }
        error => Err(Unavailable::now(format_args!(
            "another registry may run, and the coordinator of its group {GROUP} has the error {}",
            error.name()
        ))),
    }
}

async fn describe_group(schemas: &Schemas, coordinator: Option<i32>) -> Option<DescribedGroup> {
    if coordinator? != schemas.node.id {
        let request = DescribeGroupsRequest { groups: vec![GROUP.to_owned()], ..Default::default() };
        return schemas.node.ask_broker(coordinator?, &request).await.ok()?.groups.pop();
    }
    match schemas.groups.request(coordinator::Request::DescribeGroup { version: 0, group_id: GROUP.to_owned() }).await {
        Ok(Reply::DescribeGroup(group)) => Some(group),
        other => Some(DescribedGroup { error_code: error_code_of(&other), ..Default::default() }),
    }
}

pub(super) fn saved_id(node: &Node) -> i32 {
    node.quorum.image().image.configs.of_topic(TOPIC).get(YEOUL_REGISTRY_HIGHEST_ID).unwrap_or_default()
}

/// Stores the highest id outside the topic's records.
/// The controller never lowers it, so a late request of a former leader does no harm.
pub(super) async fn save_id(node: &Node, id: i32) -> Result<(), Unavailable> {
    if id <= saved_id(node) {
        return Ok(());
    }

    let setting = AlterableConfig {
        name: YEOUL_REGISTRY_HIGHEST_ID.to_string(),
        value: Some(id.to_string()),
        ..Default::default()
    };
    let topic = AlterConfigsResource {
        resource_type: ResourceType::TOPIC.0,
        resource_name: TOPIC.to_owned(),
        configs: vec![setting],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![topic], validate_only: false };

    let changed = node.change_or_ask(&request, |context| {
        controller::incremental_alter_configs(context, &request, Listener::Controller, node.host.clock.now_ms())
    });
    let result = changed.await.map_err(Unavailable::now)?.responses.pop().ok_or(ErrorCode::UnknownServerError)?;
    match result.error_code.into() {
        // The controller has a higher id, or is Apache Kafka, or denies the change to this broker.
        // The topic still has the id.
        ErrorCode::None | ErrorCode::InvalidConfig | ErrorCode::TopicAuthorizationFailed => Ok(()),
        error => Err(error.into()),
    }
}

/// Creates the topic with the permissions of this broker, and returns its end.
pub(super) async fn create_topic(schemas: &Arc<Schemas>) -> Result<Bookmark, Unavailable> {
    let node = &schemas.node;
    let topic = internal_topics::creatable(&node.config(), &node.published().image, TOPIC.to_owned());
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: topic_creation::TIMEOUT_MS, validate_only: false };
    let created = node.change_or_ask(&request, |context| controller::create_topics(context, &request)).await;
    if let Some(failed) = created.map_err(Unavailable::now)?.topics.into_iter().find(topic_creation::has_failed) {
        let reason = failed.error_message.unwrap_or_else(|| ErrorCode::from(failed.error_code).name().to_owned());
        return Err(Unavailable::lasting(format!(
            "The broker cannot create the topic _schemas with offsets.topic.replication.factor replicas: {reason}"
        )));
    }
    Ok(catch_up(schemas).await?.position.ok_or(ErrorCode::UnknownTopicOrPartition)?)
}
