//! IncrementalAlterConfigs (KIP-339) and AlterConfigs (KIP-133), with the rules of Apache Kafka.
//!
//! A broker checks a request before it forwards it to the controller, and has its own error messages. Requests on a
//! controller listener skip these checks.

mod broker;
mod change;
mod loggers;
mod validate;

use std::collections::{BTreeMap, BTreeSet};

use config::BrokerConfig;
use config::keys::broker::MIN_INSYNC_REPLICAS;
use metadata::{ConfigResource, Image, ResourceType, Topic};
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ClearElrRecord, ConfigRecord, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, MetadataRecord, PartitionChangeRecord, alter_configs_response,
    incremental_alter_configs_response,
};
use protocol::{ApiError, ErrorCode, Listener};

use crate::{Context, Decision, RECORDS_MAX, backups, too_many_records};
use change::RequestedResource;

/// The result for each resource, in the order of the request.
type Outcomes = Vec<Result<(), ApiError>>;

/// The result of the checks for one resource on the node that receives a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precheck {
    /// The change is valid and concerns only the loggers of this node.
    Accepted,
    /// The change is invalid.
    Rejected(ApiError),
    /// The active controller must decide.
    Undecided,
}

/// Checks each resource of IncrementalAlterConfigs on a node that is not the active controller.
pub fn precheck_incremental_alter_configs(
    image: &Image,
    config: &BrokerConfig,
    request: &IncrementalAlterConfigsRequest,
    listener: Listener,
) -> Vec<Precheck> {
    let requested: Vec<_> = request.resources.iter().map(RequestedResource::incremental).collect();
    precheck(image, config, &requested, listener)
}

/// Checks each resource of AlterConfigs on a node that is not the active controller.
pub fn precheck_alter_configs(
    image: &Image,
    config: &BrokerConfig,
    request: &AlterConfigsRequest,
    listener: Listener,
) -> Vec<Precheck> {
    let requested: Vec<_> = request.resources.iter().map(RequestedResource::replacing).collect();
    precheck(image, config, &requested, listener)
}

/// A change of this node's TLS or SASL settings. Only the node itself knows its listeners, and can check the files that
/// the settings name.
#[derive(Debug)]
pub struct SecurityChange {
    /// The position of the resource in the request.
    pub index: usize,
    /// The settings of the node after the change.
    pub proposed: BrokerConfig,
}

impl SecurityChange {
    /// Finds the change in IncrementalAlterConfigs. None if there is none, or if other checks reject it.
    pub fn of_incremental(
        image: &Image,
        config: &BrokerConfig,
        request: &IncrementalAlterConfigsRequest,
    ) -> Option<SecurityChange> {
        SecurityChange::find(image, config, request.resources.iter().map(RequestedResource::incremental).collect())
    }

    /// Finds the change in AlterConfigs, which also removes the settings that it does not name.
    pub fn of_replacing(image: &Image, config: &BrokerConfig, request: &AlterConfigsRequest) -> Option<SecurityChange> {
        SecurityChange::find(image, config, request.resources.iter().map(RequestedResource::replacing).collect())
    }

    fn find(image: &Image, config: &BrokerConfig, all: Vec<RequestedResource<'_>>) -> Option<SecurityChange> {
        let own = ConfigResource::broker(config.node.id);
        let mut found = all.iter().enumerate().filter(|(_, requested)| requested.resource == own);
        let (index, requested) = found.next()?;
        // The other checks reject a resource that occurs twice.
        if found.next().is_some() {
            return None;
        }

        let is_security = |name: &str| name.contains("ssl.") || is_sasl_setting(name);
        let names_one = requested.changes.iter().any(|change| is_security(change.name));
        let replaces_one = requested.replaces && config.values().node.keys().any(|name| is_security(name));
        if !names_one && !replaces_one {
            return None;
        }

        let proposed = broker::check_broker(image, config, requested).ok()?;
        Some(SecurityChange { index, proposed })
    }
}

/// Whether a key, with or without the prefix of a listener, is a setting of SASL logins.
pub fn is_sasl_setting(key: &str) -> bool {
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let is_prefixed = |(_, name): (_, &str)| name.contains("sasl.") || name.ends_with("connections.max.reauth.ms");
    key.starts_with("sasl.") || of_listener.is_some_and(is_prefixed)
}

/// Decides an incremental change of settings. Each resource has its own result: if it is rejected, none of its settings
/// change. `now_ms` is the time since 1970.
pub fn incremental_alter_configs(
    context: &mut Context<'_>,
    request: &IncrementalAlterConfigsRequest,
    listener: Listener,
    now_ms: i64,
) -> Decision<IncrementalAlterConfigsResponse> {
    use incremental_alter_configs_response::AlterConfigsResourceResponse;
    let requested: Vec<RequestedResource<'_>> = request.resources.iter().map(RequestedResource::incremental).collect();
    let (records, outcomes) = decide(context, &requested, listener, now_ms);

    let answer = |(requested, outcome): (&RequestedResource<'_>, Result<(), ApiError>)| {
        let ApiError { code, message } = outcome.err().unwrap_or(ErrorCode::None.into());
        AlterConfigsResourceResponse {
            error_code: code.code(),
            error_message: message,
            resource_type: requested.resource.resource_type.0,
            resource_name: requested.resource.name.clone(),
        }
    };
    let responses = requested.iter().zip(outcomes).map(answer).collect();

    let records = if request.validate_only { Vec::new() } else { backups::with_switches(context, records) };
    Decision { records, reply: IncrementalAlterConfigsResponse { responses, ..Default::default() } }
}

/// Decides a request of the older API, which replaces all settings of a resource.
pub fn alter_configs(
    context: &mut Context<'_>,
    request: &AlterConfigsRequest,
    listener: Listener,
    now_ms: i64,
) -> Decision<AlterConfigsResponse> {
    use alter_configs_response::AlterConfigsResourceResponse;
    let requested: Vec<RequestedResource<'_>> = request.resources.iter().map(RequestedResource::replacing).collect();
    let (records, outcomes) = decide(context, &requested, listener, now_ms);

    let answer = |(requested, outcome): (&RequestedResource<'_>, Result<(), ApiError>)| {
        let ApiError { code, message } = outcome.err().unwrap_or(ErrorCode::None.into());
        AlterConfigsResourceResponse {
            error_code: code.code(),
            error_message: message,
            resource_type: requested.resource.resource_type.0,
            resource_name: requested.resource.name.clone(),
        }
    };
    let responses = requested.iter().zip(outcomes).map(answer).collect();

    let records = if request.validate_only { Vec::new() } else { backups::with_switches(context, records) };
    Decision { records, reply: AlterConfigsResponse { responses, ..Default::default() } }
}

fn decide(
    context: &mut Context<'_>,
    requested: &[RequestedResource<'_>],
    listener: Listener,
    now_ms: i64,
) -> (Vec<MetadataRecord>, Outcomes) {
    let mut records = Vec::new();
    let prechecks = precheck(context.image, context.config, requested, listener);
    let mut outcomes = Outcomes::new();
    for (resource, precheck) in requested.iter().zip(prechecks) {
        outcomes.push(match precheck {
            Precheck::Accepted => Ok(()),
            Precheck::Rejected(refusal) => Err(refusal),
            Precheck::Undecided => of_resource(context, resource, now_ms).map(|more| records.extend(more)),
        });
    }

    if context.image.features.elr_enabled() {
        records.extend(cleared_elrs(&records));
    }
    if records.len() > RECORDS_MAX {
        return (Vec::new(), requested.iter().map(|_| Err(too_many_records())).collect());
    }

    records.extend(restored_elrs(context.image, &records));
    let sets_minimum = |it: &ConfigRecord| it.name == MIN_INSYNC_REPLICAS.name && it.resource_name.is_empty();
    if records.iter().any(|record| matches!(record, MetadataRecord::Config(it) if sets_minimum(it))) {
        records.extend(crate::defaults::end_default_minimum(context.image));
    }
    (records, outcomes)
}

fn duplicate_resource(listener: Listener) -> ApiError {
    let message = match listener {
        Listener::Broker => "Each resource must appear at most once.",
        Listener::Controller => "Duplicate resource.",
    };
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn precheck(
    image: &Image,
    config: &BrokerConfig,
    requested: &[RequestedResource<'_>],
    listener: Listener,
) -> Vec<Precheck> {
    let mut counts: BTreeMap<&ConfigResource, usize> = BTreeMap::new();
    for resource in requested {
        *counts.entry(&resource.resource).or_default() += 1;
    }

    let check = |requested: &RequestedResource<'_>| {
        if counts[&requested.resource] > 1 {
            return Precheck::Rejected(duplicate_resource(listener));
        }

        let is_local = requested.resource.resource_type == ResourceType::BROKER_LOGGER && !requested.replaces;
        let checked = match listener {
            Listener::Broker => broker::check(image, config, requested),
            Listener::Controller if is_local => loggers::check(config.node.id, requested),
            Listener::Controller => check_type(requested),
        };
        match checked {
            Err(refusal) => Precheck::Rejected(refusal),
            Ok(()) if is_local => Precheck::Accepted,
            Ok(()) => Precheck::Undecided,
        }
    };
    requested.iter().map(check).collect()
}

/// Returns the records for one resource.
fn of_resource(
    context: &mut Context<'_>,
    requested: &RequestedResource<'_>,
    now_ms: i64,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let records = change::records(&context.image.configs, requested)?;
    crate::protection::check_change(context.image, &requested.resource, &records)?;
    let further = validate::check(context, &requested.resource, &records, now_ms)?;
    Ok(records.into_iter().map(Into::into).chain(further).collect())
}

/// Checks the type of a resource as the controller does.
fn check_type(requested: &RequestedResource<'_>) -> Result<(), ApiError> {
    let ResourceType(number) = requested.resource.resource_type;
    if requested.resource.resource_type.is_configurable() {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::UnsupportedVersion, format!("Unknown resource type {number}.")))
}

/// A change of `min.insync.replicas` clears the eligible leader replicas, which were determined with the old value
/// (KIP-966).
fn cleared_elrs(records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let of_min_insync_replicas = |record: &MetadataRecord| match record {
        MetadataRecord::Config(record) if record.name == MIN_INSYNC_REPLICAS.name => Some(cleared_elr(record)),
        _ => None,
    };
    records.iter().filter_map(of_min_insync_replicas).collect()
}

/// A partition without a broker in sync commits nothing, so its ELR stays valid. In Apache Kafka, it loses the ELR and
/// needs an unclean election.
fn restored_elrs(image: &Image, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let names = records.iter().filter_map(|record| match record {
        MetadataRecord::ClearElr(record) => Some(record.topic_name.as_str()),
        _ => None,
    });
    let names: BTreeSet<&str> = names.collect();
    if names.contains("") {
        return image.topics.iter().flat_map(|topic| restored_elrs_of(topic)).collect();
    }
    names.iter().filter_map(|name| image.topics.by_name(name)).flat_map(|topic| restored_elrs_of(topic)).collect()
}

fn restored_elrs_of(topic: &Topic) -> impl Iterator<Item = MetadataRecord> {
    let without_isr = topic.partitions().filter(|(_, partition)| partition.brokers_in_sync().next().is_none());
    without_isr.map(|(partition_id, partition)| {
        MetadataRecord::from(PartitionChangeRecord {
            topic_id: topic.id,
            partition_id,
            eligible_leader_replicas: Some(partition.elr.clone()),
            last_known_elr: Some(partition.last_known_elr.clone()),
            ..Default::default()
        })
    })
}

fn cleared_elr(record: &ConfigRecord) -> MetadataRecord {
    let of_topic = ResourceType(record.resource_type) == ResourceType::TOPIC;
    let topic_name = if of_topic { record.resource_name.clone() } else { String::new() };
    ClearElrRecord { topic_name }.into()
}
