//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455, KIP-860). Yeoul cannot add replicas to a partition yet, so a
//! reassignment either completes immediately or is rejected.

use metadata::{Image, Partition, Topic};
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRecord,
};

use crate::partition_change::{Cause, TopicRules};
use crate::placement::check_manual;
use crate::{Context, Decision, Refusal};

/// Decides a request for reassignments. Each partition has its own result.
pub fn alter_partition_reassignments(
    context: &Context<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let mut records = Vec::new();
    let may_change_factor = request.allow_replication_factor_change;
    let mut partition = |topic: &str, requested: &ReassignablePartition| {
        let decided = reassign(context, topic, requested, may_change_factor);
        let refusal = decided.map(|record| records.extend(record)).err();
        ReassignablePartitionResponse {
            partition_index: requested.partition_index,
            error_code: refusal.as_ref().map_or(0, |refusal| refusal.error.code()),
            error_message: refusal.map(|refusal| refusal.message).filter(|message| !message.is_empty()),
        }
    };
    let mut topic = |requested: &ReassignableTopic| ReassignableTopicResponse {
        name: requested.name.clone(),
        partitions: requested.partitions.iter().map(|one| partition(&requested.name, one)).collect(),
    };
    let responses = request.topics.iter().map(&mut topic).collect();
    let reply = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor,
        error_message: None,
        responses,
        ..Default::default()
    };
    Decision { records, reply }
}

fn reassign(
    context: &Context<'_>,
    topic: &str,
    requested: &ReassignablePartition,
    may_change_factor: bool,
) -> Result<Option<MetadataRecord>, Refusal> {
    let (image, number) = (context.image, requested.partition_index);
    let unknown = |message: String| Refusal::new(ErrorCode::UnknownTopicOrPartition, message);
    let known = image.topics.by_name(topic).ok_or_else(|| unknown(format!("Unable to find a topic named {topic}.")))?;
    let partition =
        known.partition(number).ok_or_else(|| unknown(format!("Unable to find partition {topic}:{number}.")))?;
    let Some(target) = &requested.replicas else {
        return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, ""));
    };
    check_manual(image, target, None)?;
    if !may_change_factor && target.len() != partition.replicas.len() {
        let message =
            format!("The replication factor is changed from {} to {}", partition.replicas.len(), target.len());
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if let Some(other) = target.iter().find(|id| !partition.replicas.contains(id)) {
        let message = format!(
            "Partition {topic}:{number} cannot be copied to broker {other}: Yeoul cannot add replicas to a partition yet."
        );
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    shrink(&TopicRules::new(context, known), number, partition, target)
}

/// Removes replicas from a partition and changes their order. Returns no record if nothing changes.
fn shrink(
    rules: &TopicRules<'_>,
    partition_id: i32,
    partition: &Partition,
    target: &[i32],
) -> Result<Option<MetadataRecord>, Refusal> {
    if partition.replicas == target {
        return Ok(None);
    }
    if !target.iter().any(|id| partition.isr.contains(id)) {
        let message = "None of the remaining replicas is in sync.";
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(rules.change(partition_id, partition, Cause::Replicas(target)).map(Into::into))
}

/// Lists the reassignments in progress. They can exist only in a metadata log that Apache Kafka wrote.
pub fn list_partition_reassignments(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics = match &request.topics {
        None => image.topics.iter().filter_map(|topic| ongoing(topic, None)).collect(),
        Some(requested) => requested
            .iter()
            .filter_map(|requested| ongoing(image.topics.by_name(&requested.name)?, Some(&requested.partition_indexes)))
            .collect(),
    };
    ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }
}

fn ongoing(topic: &Topic, wanted: Option<&[i32]>) -> Option<OngoingTopicReassignment> {
    let is_ongoing = |number: i32, partition: &Partition| {
        let changes = !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty();
        changes && wanted.is_none_or(|wanted| wanted.contains(&number))
    };
    let partitions: Vec<OngoingPartitionReassignment> = topic
        .partitions()
        .filter(|(number, partition)| is_ongoing(*number, partition))
        .map(|(partition_index, partition)| OngoingPartitionReassignment {
            partition_index,
            replicas: partition.replicas.clone(),
            adding_replicas: partition.adding_replicas.clone(),
            removing_replicas: partition.removing_replicas.clone(),
        })
        .collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment { name: topic.name.to_string(), partitions })
}
