//! The checks of the controller: the settings of a resource as they would be after the change.

use authorizer::Hosts;
use config::keys::broker::MIN_INSYNC_REPLICAS;
use config::keys::group::{ERRORS_DEADLETTERQUEUE_TOPIC_NAME, YEOUL_GROUP_ALLOWED_HOSTS, YEOUL_GROUP_OWNER};
use config::keys::topic::YEOUL_GET_EXPIRED_MS;
use config::{Overrides, Scope, setting, validate_client_metrics, validate_group_configs, validate_topic_configs};
use metadata::{ConfigResource, ResourceType};
use protocol::messages::{ConfigRecord, MetadataRecord};
use protocol::{ApiError, ErrorCode};

use crate::create_topics::{config_record, frees_schema_ids};
use crate::topic_name::validate_topic_name;
use crate::{Context, backups, protection, puts, replica_minimum, tiers, views};

/// Maximum length of a value in UTF-16 units, as Kafka counts.
const VALUE_LENGTH_MAX: usize = i16::MAX as usize;
/// A message quotes this much of an owner.
const OWNER_CHARS_MAX: usize = 255;

/// Checks the settings that a resource would have after these records.
/// Returns further records if they switch tiering on or off, lengthen the retention of a topic with lookups, or
/// shorten or delete a lag of compaction.
pub(super) fn check(
    context: &mut Context<'_>,
    resource: &ConfigResource,
    records: &[ConfigRecord],
    now_ms: i64,
) -> Result<Vec<MetadataRecord>, ApiError> {
    for record in records.iter() {
        check_record(context, resource, record)?;
    }

    let stored = context.image.configs.of(resource).filter(|(name, _)| !is_obsolete(resource, name));
    let before: Overrides = stored.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let mut settings = before.clone();
    for record in records {
        match &record.value {
            Some(value) => settings.insert(record.name.clone(), value.clone()),
            None => settings.remove(&record.name),
        };
    }

    if resource.resource_type == ResourceType::TOPIC {
        // The next check would advise `cleanup.policy=delete`, with which an internal topic loses its records.
        tiers::check_internal(&resource.name, &settings)?;
        puts::check_change(&before, &settings)?;
        views::check_change(&before, &settings)?;
    }
    check_settings(context, resource, &settings)?;
    check_existence(context, resource)?;

    if resource.resource_type != ResourceType::TOPIC {
        return Ok(Vec::new());
    }
    let Some(topic) = context.image.topics.by_name(&resource.name) else { return Ok(Vec::new()) };
    protection::check_retention(context, topic, &before, &settings)?;

    let switch = tiers::switch(context, &topic.name, &settings)?;
    let mut further = switch.map(|is_tiered| tiers::switch_records(context, topic.id, is_tiered)).unwrap_or_default();
    if topic.partition_count() > 1
        && let Some(expired_ms) = config::next_expired_ms(&before, &settings, now_ms)
    {
        further.push(config_record(&topic.name, YEOUL_GET_EXPIRED_MS.to_string(), expired_ms.to_string()));
    }
    further.extend(puts::reset_lags(&topic.name, &before, &mut settings));
    further.extend(puts::note_lowest_lag(&topic.name, &before, &settings));
    Ok(further)
}

/// Whether a stored setting no longer exists, such as `message.format.version` of Apache Kafka 3.9.
/// It must not prevent other changes.
fn is_obsolete(resource: &ConfigResource, name: &str) -> bool {
    let scope = match resource.resource_type {
        ResourceType::TOPIC => Scope::Topic,
        ResourceType::GROUP => Scope::Group,
        ResourceType::CLIENT_METRICS => Scope::ClientMetrics,
        _ => return false,
    };
    setting(scope, name).is_none()
}

fn check_record(context: &Context<'_>, resource: &ConfigResource, record: &ConfigRecord) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    let of_broker = resource.resource_type == ResourceType::BROKER && record.name == MIN_INSYNC_REPLICAS.name;
    if of_broker && context.image.features.elr_enabled() {
        if !resource.name.is_empty() {
            return invalid("Broker-level min.insync.replicas cannot be altered while ELR is enabled.");
        }
        if record.value.is_none() {
            return invalid("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.");
        }
    }

    if resource.resource_type == ResourceType::BROKER {
        tiers::check_default(context.image, record)?;
    }
    backups::check_record(context, resource, record)?;
    replica_minimum::check_record(&context.image.cluster, resource, record)?;

    // A late request of the registry's former writer must not free ids again.
    if record.value.as_ref().is_some_and(|value| frees_schema_ids(context.image, &resource.name, &record.name, value)) {
        return invalid(
            "yeoul.registry.highest.id cannot decrease, because new schemas would get the ids of deleted ones.",
        );
    }

    let length = |value: &String| value.encode_utf16().count();
    if record.value.as_ref().map_or(0, length) > VALUE_LENGTH_MAX {
        return invalid(
            "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.",
        );
    }
    Ok(())
}

fn check_settings(context: &Context<'_>, resource: &ConfigResource, settings: &Overrides) -> Result<(), ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidConfig, message);
    let default_refused = |kind: &str| {
        let message = format!("Default {kind} resources are not allowed.");
        Err(ApiError::new(ErrorCode::InvalidRequest, message))
    };
    match resource.resource_type {
        ResourceType::TOPIC if resource.name.is_empty() => default_refused("topic"),
        ResourceType::TOPIC => {
            validate_topic_name(&resource.name)?;
            crate::coordinator_topics::check_lookups(&resource.name, settings).map_err(invalid)?;
            validate_topic_configs(context.config, settings).map_err(invalid)
        }
        ResourceType::GROUP if resource.name.is_empty() => default_refused("group"),
        ResourceType::GROUP => validate_group_configs(context.config, settings)
            .and_then(|()| check_dead_letter_topic(settings))
            .and_then(|()| check_reservation(context, &resource.name, settings))
            .map_err(invalid),
        ResourceType::CLIENT_METRICS if resource.name.is_empty() => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "Subscription name can't be empty"))
        }
        ResourceType::CLIENT_METRICS => validate_client_metrics(settings).map_err(refused),
        _ => check_broker_name(&resource.name),
    }
}

/// Kafka rejects some invalid settings with INVALID_REQUEST instead of INVALID_CONFIG.
fn refused(fault: config::Fault) -> ApiError {
    match fault {
        config::Fault::Config(message) => ApiError::new(ErrorCode::InvalidConfig, message),
        config::Fault::Request(message) => ApiError::new(ErrorCode::InvalidRequest, message),
    }
}

fn check_broker_name(name: &str) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    match name.parse::<i32>() {
        _ if name.is_empty() => Ok(()),
        Ok(0..) => Ok(()),
        Ok(_) => invalid("Invalid negative broker ID."),
        Err(_) => invalid("Unable to parse broker name as a base 10 number."),
    }
}

fn check_existence(context: &Context<'_>, resource: &ConfigResource) -> Result<(), ApiError> {
    let name = &resource.name;
    match resource.resource_type {
        ResourceType::TOPIC if context.image.topics.by_name(name).is_none() => {
            let message = format!("The topic '{name}' does not exist.");
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message))
        }
        ResourceType::BROKER if !name.is_empty() => check_node_exists(context, name),
        _ => Ok(()),
    }
}

fn check_node_exists(context: &Context<'_>, name: &str) -> Result<(), ApiError> {
    let id = name.parse().unwrap_or(-1);
    let cluster = &context.image.cluster;
    if cluster.broker(id).is_some() || cluster.controllers().any(|known| known.controller_id == id) {
        return Ok(());
    }
    let message = format!("No node with id {name} found.");
    Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message))
}

/// Two teams can reserve a name at the same time. The second must fail.
fn check_reservation(context: &Context<'_>, group_id: &str, settings: &Overrides) -> Result<(), String> {
    let text = |name| settings.get(name).map_or("", |text| text.trim());
    let old = context.image.configs.of_group(group_id).text(YEOUL_GROUP_OWNER);
    let new = text(YEOUL_GROUP_OWNER.name);
    if let Some(old) = old.filter(|old| !old.is_empty() && !new.is_empty() && *old != new) {
        let old: String = old.chars().take(OWNER_CHARS_MAX).collect();
        return Err(format!("The group is reserved for {old}. Its owner can end that with `yeoul groups release`."));
    }

    let hosts = text(YEOUL_GROUP_ALLOWED_HOSTS.name);
    if !hosts.is_empty() && hosts.split(',').any(|host| Hosts::parse(host.trim()) == Hosts::Nothing) {
        return Err(format!(
            "{YEOUL_GROUP_ALLOWED_HOSTS} must contain IP addresses or ranges such as 10.1.0.0/16, not host names."
        ));
    }
    Ok(())
}

/// The broker checks the other rules for the topic when it writes a letter, because they depend on settings that can
/// change.
fn check_dead_letter_topic(settings: &Overrides) -> Result<(), String> {
    match settings.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name) {
        Some(topic) if topic.trim().starts_with("__") => {
            Err(format!("{ERRORS_DEADLETTERQUEUE_TOPIC_NAME}: DLQ topic name must not start with '__'"))
        }
        _ => Ok(()),
    }
}
