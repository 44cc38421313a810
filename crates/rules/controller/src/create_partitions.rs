//! CreatePartitions (KIP-195, KIP-599), with the rules of Apache Kafka.

use std::collections::BTreeMap;

use config::keys::topic::YEOUL_GROWTH_COMPACTED_MS;
use metadata::growth::{self, Growth, Step};
use metadata::{Image, Partition, ResourceType, Topic};
use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{ConfigRecord, CreatePartitionsRequest, CreatePartitionsResponse, MetadataRecord};
use protocol::{ApiError, ErrorCode};

use crate::coordinator_topics::check_growth;
use crate::create_topics::{PARTITIONS_MAX, config_record};
use crate::partition_change::{TopicRules, set_initial_elrs};
use crate::placement::{check_manual, new_partition, place_replicas};
use crate::replica_minimum::{self, Purpose};
use crate::topic_name::duplicate_names;
use crate::{Context, Decision};

/// Decides a request for more partitions. Each topic has its own result, but a request for too many partitions is
/// rejected as a whole.
///
/// Topics that the request contains twice are rejected. Their results come first, once for each name.
pub fn create_partitions(
    context: &mut Context<'_>,
    request: &CreatePartitionsRequest,
) -> Decision<CreatePartitionsResponse> {
    let duplicates = duplicate_names(request.topics.iter().map(|topic| &*topic.name));
    let unique = || request.topics.iter().filter(|topic| !duplicates.contains(&*topic.name));
    let total = unique().map(|topic| missing_partitions(context.image, topic)).fold(0, usize::saturating_add);
    if total > PARTITIONS_MAX {
        let message = "Excessively large number of additional partitions per request.";
        let refusal = ApiError::new(ErrorCode::PolicyViolation, message);
        let results = request.topics.iter().map(|topic| result(&topic.name, Err(refusal.clone()))).collect();
        return Decision::unchanged(CreatePartitionsResponse { results, ..Default::default() });
    }

    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    let mut results: Vec<_> = duplicates.iter().map(|name| result(name, Err(duplicate.clone()))).collect();
    let mut records = Vec::new();
    for topic in unique() {
        let added = add_partitions(context, topic);
        results.push(result(&topic.name, added.map(|added| records.extend(added))));
    }

    if request.validate_only {
        records.clear();
    }
    Decision { records, reply: CreatePartitionsResponse { results, ..Default::default() } }
}

/// Completes a decision for the compacted topics, and for those whose keys must keep their order. Their settings
/// precede the partitions in the same batch, so no cleaner and no coordinator sees a new partition without them.
pub fn store_growths(
    context: &Context<'_>,
    request: &CreatePartitionsRequest,
    now_ms: i64,
    mut decision: Decision<CreatePartitionsResponse>,
) -> Decision<CreatePartitionsResponse> {
    let image = context.image;
    let ordered = request.topics.iter().filter(|topic| topic.key_order_delay_ms >= 0);
    let ordered: BTreeMap<&str, _> = ordered.map(|topic| (&*topic.name, topic)).collect();
    let mut settings = Vec::new();
    for result in decision.reply.results.iter_mut().filter(|result| result.error_code == 0) {
        let Some(topic) = image.topics.by_name(&result.name) else { continue };
        if TopicRules::new(context, topic).is_compacted() {
            settings.push(config_record(&topic.name, YEOUL_GROWTH_COMPACTED_MS.to_string(), now_ms.to_string()));
        }

        let Some(requested) = ordered.get(&*result.name) else { continue };
        result.keeps_key_order = true;
        let from = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
        let step = Step { from, to: requested.count, at_ms: now_ms, delay_ms: requested.key_order_delay_ms };
        let growth = Growth::of(image, topic).unwrap_or_default();
        for (name, value) in growth.settings_with(topic.id, step) {
            let resource_type = ResourceType::TOPIC.0;
            let resource_name = result.name.clone();
            let record = ConfigRecord { resource_type, resource_name, name: name.to_owned(), value };
            settings.push(MetadataRecord::from(record));
        }
    }

    if !request.validate_only {
        decision.records.splice(..0, settings);
    }
    decision
}

/// The number of additional partitions; 0 if the topic is unknown or has enough.
fn missing_partitions(image: &Image, requested: &CreatePartitionsTopic) -> usize {
    let current = image.topics.by_name(&requested.name).map(|topic| topic.partition_count());
    let count = usize::try_from(requested.count).unwrap_or(0);
    current.map_or(0, |current| count.saturating_sub(current))
}

fn result(name: &str, added: Result<(), ApiError>) -> CreatePartitionsTopicResult {
    let name = name.to_owned();
    match added {
        Ok(()) => CreatePartitionsTopicResult { name, ..Default::default() },
        Err(ApiError { code, message }) => CreatePartitionsTopicResult {
            name,
            error_code: code.code(),
            error_message: message,
            keeps_key_order: false,
        },
    }
}

/// Returns the records of the new partitions of a topic.
fn add_partitions(
    context: &mut Context<'_>,
    requested: &CreatePartitionsTopic,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let unknown = || ApiError::from(ErrorCode::UnknownTopicOrPartition);
    let topic = context.image.topics.by_name(&requested.name).ok_or_else(unknown)?;
    let additional = additional(topic, requested)?;
    check_growth(&topic.name)?;
    crate::puts::check_growth(context.image, &topic.name)?;
    crate::views::check_growth(context.image, &topic.name)?;
    let is_compacted = TopicRules::new(context, topic).is_compacted();
    growth::check(context.image, topic, requested.count, requested.key_order_delay_ms >= 0, is_compacted)
        .map_err(|obstacle| ApiError::new(ErrorCode::InvalidPartitions, obstacle.to_string()))?;

    let first_number = topic.partition_count();
    let mut partitions = match &requested.assignments {
        Some(_) => assigned(context, topic, requested)?,
        None => placed(context, topic, additional)?,
    };
    set_initial_elrs(context.image, &mut partitions, TopicRules::new(context, topic).min_insync_replicas());

    let numbered = (first_number..).zip(partitions);
    let record = |(number, partition): (usize, Partition)| {
        partition.to_record(topic.id, i32::try_from(number).unwrap_or(i32::MAX)).into()
    };
    Ok(numbered.map(record).collect())
}

/// Checks the requested partition count and returns the number of additional partitions.
fn additional(topic: &Topic, requested: &CreatePartitionsTopic) -> Result<usize, ApiError> {
    let count = i64::from(requested.count);
    let current = topic.partition_count() as i64;
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if count == current {
        return invalid(format!("Topic already has {current} partition(s)."));
    }
    if count < current {
        return invalid(format!(
            "The topic {} currently has {current} partition(s); {count} would not be an increase.",
            requested.name
        ));
    }

    let additional = usize::try_from(count - current).unwrap_or(usize::MAX);
    match &requested.assignments {
        Some(assignments) if assignments.len() != additional => {
            let message = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
        }
        _ => Ok(additional),
    }
}

/// New partitions have as many replicas as the first partition of the topic.
fn replication_factor(topic: &Topic) -> usize {
    topic.partitions().next().map_or(1, |(_, first)| first.replicas.len())
}

fn placed(context: &mut Context<'_>, topic: &Topic, additional: usize) -> Result<Vec<Partition>, ApiError> {
    let replicas = i16::try_from(replication_factor(topic)).unwrap_or(i16::MAX);
    let placed = place_replicas(context, additional, replicas)?;
    // `new_partition` returns `None` only without an active replica, and the first replica is active.
    Ok(placed.into_iter().filter_map(|replicas| new_partition(context.image, replicas)).collect())
}

fn assigned(
    context: &Context<'_>,
    topic: &Topic,
    requested: &CreatePartitionsTopic,
) -> Result<Vec<Partition>, ApiError> {
    // Each assignment must have as many replicas as the topic.
    replica_minimum::check(context, &topic.name, replication_factor(topic), Purpose::Growth)?;

    let assignments = requested.assignments.iter().flatten();
    let numbered = (topic.partition_count()..).zip(assignments);
    let partition = |(number, assignment): (usize, &CreatePartitionsAssignment)| {
        check_manual(context.image, &assignment.broker_ids, Some(replication_factor(topic)))?;
        new_partition(context.image, assignment.broker_ids.clone()).ok_or_else(|| {
            let message = format!(
                "All brokers specified in the manual partition assignment for partition {number} are fenced or in \
                 controlled shutdown."
            );
            ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
        })
    };
    numbered.map(partition).collect()
}
