//! CreateTopics (KIP-4, KIP-464, KIP-525), with the rules of Apache Kafka.

use std::collections::BTreeMap;

use config::keys::topic::YEOUL_REGISTRY_HIGHEST_ID;
use config::{Overrides, describe_topic, validate_topic_configs};
use metadata::{Image, Partition, ResourceType};
use protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse};
use protocol::messages::{ConfigRecord, MetadataRecord, TierTopicRecord, TopicRecord};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::partition_change::{initial_min_insync_replicas, set_initial_elrs};
use crate::placement::{check_manual, new_partition, place_replicas};
use crate::replica_minimum::{self, Purpose};
use crate::topic_name::{check_collision, check_topic_case, duplicate_names, validate_topic_name};
use crate::{Context, Decision, RECORDS_MAX, default_replication_factor, puts, tiers, too_many_records, views};

const METADATA_TOPIC: &str = "__cluster_metadata";
/// Maximum number of new partitions in one request.
pub(crate) const PARTITIONS_MAX: usize = 10_000;

/// Decides a request for new topics. Each topic has its own result.
///
/// The results are in the order of the request. As in Kafka, duplicate names and the name of the metadata topic come
/// last.
pub fn create_topics(context: &mut Context<'_>, request: &CreateTopicsRequest) -> Decision<CreateTopicsResponse> {
    match decide(context, request) {
        Ok((records, topics)) => {
            let records = puts::with_feature(context, records);
            let records = views::with_feature(context.image, records);
            let records = if request.validate_only { Vec::new() } else { tiers::with_feature(context, records) };
            Decision { records, reply: CreateTopicsResponse { topics, ..Default::default() } }
        }
        Err(refusal) => {
            let topics = request.topics.iter().map(|topic| refused(&topic.name, &refusal)).collect();
            Decision::unchanged(CreateTopicsResponse { topics, ..Default::default() })
        }
    }
}

type Created = (Vec<MetadataRecord>, Vec<CreatableTopicResult>);

/// Returns an error if the whole request is rejected.
fn decide(context: &mut Context<'_>, request: &CreateTopicsRequest) -> Result<Created, ApiError> {
    let duplicates = duplicate_names(request.topics.iter().map(|topic| &*topic.name));
    let allowed = |topic: &&CreatableTopic| topic.name != METADATA_TOPIC && !duplicates.contains(&*topic.name);
    let topics: Vec<&CreatableTopic> = request.topics.iter().filter(allowed).collect();
    check_partition_count(&topics, context)?;

    let mut records = Vec::new();
    let mut results = Vec::with_capacity(request.topics.len());
    for topic in topics {
        match create_topic(context, topic, &mut records) {
            Ok(result) => results.push(result),
            Err(refusal) => results.push(refused(&topic.name, &refusal)),
        }
        if records.len() > RECORDS_MAX {
            return Err(too_many_records());
        }
    }

    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    results.extend(duplicates.iter().map(|name| refused(name, &duplicate)));
    if !duplicates.contains(METADATA_TOPIC) && request.topics.iter().any(|topic| topic.name == METADATA_TOPIC) {
        let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        results.push(refused(METADATA_TOPIC, &ApiError::new(ErrorCode::InvalidRequest, message)));
    }
    Ok((records, results))
}

fn check_partition_count(topics: &[&CreatableTopic], context: &Context<'_>) -> Result<(), ApiError> {
    let count = |topic: &&CreatableTopic| match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => usize::try_from(context.config.topics.partitions).unwrap_or(0),
        (0, requested) => usize::try_from(requested).unwrap_or(0),
        (assigned, _) => assigned,
    };
    if topics.iter().map(count).fold(0, usize::saturating_add) > PARTITIONS_MAX {
        let message = "Excessively large number of partitions per request.";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

/// Checks a topic and adds its records.
fn create_topic(
    context: &mut Context<'_>,
    topic: &CreatableTopic,
    records: &mut Vec<MetadataRecord>,
) -> Result<CreatableTopicResult, ApiError> {
    validate_topic_name(&topic.name)?;
    let topics = &context.image.topics;
    if topics.by_name(&topic.name).is_some() {
        let message = format!("Topic '{}' already exists.", topic.name);
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    check_collision(&topic.name, topics)?;
    check_topic_case(&topic.name, context.image, records)?;

    let overrides = overrides(context, topic)?;
    let tier = tiers::first_record(context, &topic.name, &overrides)?;
    let mut partitions = partitions(context, topic)?;
    puts::check_new(context, &overrides, partitions.len())?;
    views::check_new(context, &overrides, partitions.len())?;
    set_initial_elrs(context.image, &mut partitions, initial_min_insync_replicas(context, &overrides));

    let topic_id = context.random_uuid();
    let result = created(context, topic, topic_id, &partitions, &overrides);

    records.push(TopicRecord { name: topic.name.clone(), topic_id }.into());
    records.extend(config_records(context.image, &topic.name, overrides));
    let numbered = (0..).zip(&partitions);
    records.extend(numbered.map(|(number, partition)| partition.to_record(topic_id, number).into()));
    records.extend(tier.map(|tier| TierTopicRecord { topic_id, ..tier }.into()));
    Ok(result)
}

/// Returns the requested settings of a topic. The last value of a duplicate setting wins.
fn overrides(context: &Context<'_>, topic: &CreatableTopic) -> Result<Overrides, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidConfig, message);
    let settings: BTreeMap<&str, Option<&str>> =
        topic.configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect();
    let nulls: Vec<&str> = settings.iter().filter_map(|(name, value)| value.is_none().then_some(*name)).collect();
    if !nulls.is_empty() {
        return Err(invalid(format!("Null value not supported for topic configs: {}", nulls.join(","))));
    }

    let mut settings: Overrides =
        settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect();
    puts::add_lags(context, &mut settings);
    crate::coordinator_topics::check_lookups(&topic.name, &settings).map_err(invalid)?;
    validate_topic_configs(context.config, &settings).map_err(invalid)?;
    Ok(settings)
}

fn partitions(context: &mut Context<'_>, topic: &CreatableTopic) -> Result<Vec<Partition>, ApiError> {
    if !topic.assignments.is_empty() {
        return assigned_partitions(context, topic);
    }
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }

    let defaults = &context.config.topics;
    let count = if topic.num_partitions == -1 { defaults.partitions } else { topic.num_partitions };
    let replication_factor = if topic.replication_factor == -1 {
        default_replication_factor(context.config, context.image)
    } else {
        topic.replication_factor
    };
    replica_minimum::check(context, &topic.name, replication_factor.unsigned_abs().into(), Purpose::NewTopic)?;

    let placed = place_replicas(context, usize::try_from(count).unwrap_or(0), replication_factor)?;
    // `new_partition` returns `None` only without an active replica, and the first replica is active.
    Ok(placed.into_iter().filter_map(|replicas| new_partition(context.image, replicas)).collect())
}

fn assigned_partitions(context: &Context<'_>, topic: &CreatableTopic) -> Result<Vec<Partition>, ApiError> {
    let not_default = |field| {
        let message = format!("A manual partition assignment was specified, but {field} was not set to -1.");
        Err(ApiError::new(ErrorCode::InvalidRequest, message))
    };
    if topic.replication_factor != -1 {
        return not_default("replication factor");
    }
    if topic.num_partitions != -1 {
        return not_default("numPartitions");
    }

    let invalid = |message: String| ApiError::new(ErrorCode::InvalidReplicaAssignment, message);
    let mut partitions = BTreeMap::new();
    let mut replication_factor = None;
    for assignment in &topic.assignments {
        let number = assignment.partition_index;
        let replicas = &assignment.broker_ids;
        if partitions.contains_key(&number) {
            let message = format!("Found multiple manual partition assignments for partition {number}");
            return Err(invalid(message));
        }
        check_manual(context.image, replicas, replication_factor)?;
        replica_minimum::check(context, &topic.name, replicas.len(), Purpose::NewTopic)?;
        replication_factor = Some(replicas.len());

        let partition = new_partition(context.image, replicas.clone()).ok_or_else(|| {
            invalid(format!(
                "All brokers specified in the manual partition assignment for partition {number} are fenced or in \
                 controlled shutdown."
            ))
        })?;
        partitions.insert(number, partition);
    }

    if !partitions.keys().copied().eq((0..).take(partitions.len())) {
        return Err(invalid("partitions should be a consecutive 0-based integer sequence".into()));
    }
    Ok(partitions.into_values().collect())
}

/// Returns the records for the settings of a new topic. A higher schema id of a deleted topic with this name stays.
pub(crate) fn config_records(image: &Image, topic: &str, settings: Overrides) -> impl Iterator<Item = MetadataRecord> {
    let kept = settings.into_iter().filter(move |(name, value)| !frees_schema_ids(image, topic, name, value));
    kept.map(move |(name, value)| config_record(topic, name, value))
}

/// Whether this setting would lower `yeoul.registry.highest.id`.
pub(crate) fn frees_schema_ids(image: &Image, topic: &str, name: &str, value: &str) -> bool {
    let is_lower = |id: i32| Some(id) < image.configs.of_topic(topic).get(YEOUL_REGISTRY_HIGHEST_ID);
    name == YEOUL_REGISTRY_HIGHEST_ID.name && value.trim().parse().is_ok_and(is_lower)
}

pub(crate) fn config_record(topic: &str, name: String, value: String) -> MetadataRecord {
    let resource_type = ResourceType::TOPIC.0;
    let resource_name = topic.to_owned();
    ConfigRecord { resource_type, resource_name, name, value: Some(value) }.into()
}

fn created(
    context: &Context<'_>,
    topic: &CreatableTopic,
    topic_id: Uuid,
    partitions: &[Partition],
    overrides: &Overrides,
) -> CreatableTopicResult {
    let rows = describe_topic(context.config, overrides).into_iter();
    let configs = rows.map(|row| CreatableTopicConfigs {
        name: row.name,
        value: row.value,
        read_only: row.read_only,
        config_source: row.source.code(),
        is_sensitive: row.is_sensitive,
    });

    let replicas = partitions.first().map_or(0, |partition| partition.replicas.len());
    CreatableTopicResult {
        name: topic.name.clone(),
        topic_id,
        error_message: None,
        num_partitions: i32::try_from(partitions.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        configs: Some(configs.collect()),
        ..Default::default()
    }
}

fn refused(name: &str, refusal: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.to_owned(),
        error_code: refusal.code.code(),
        error_message: refusal.message.clone(),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}
