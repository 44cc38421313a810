//! AlterClientQuotas and DescribeClientQuotas (KIP-546, KIP-612), with the rules of Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use config::{Kind, Scope, setting};
use metadata::{Image, QuotaEntity};
use protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ClientQuotaRecord, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, MetadataRecord, alter_client_quotas_response as altered, client_quota_record,
    describe_client_quotas_response as described,
};
use protocol::{ApiError, ErrorCode};

use crate::{Decision, RECORDS_MAX, too_many_records};

const IP: &str = "ip";
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", IP];
const CONNECTION_RATE: &str = "connection_creation_rate";
/// A value that is this close to an integer counts as an integer.
const FRACTION_MAX: f64 = 1e-6;

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// Decides a request that sets or removes quotas. Each entity has a single result.
/// An entity with an error does not change.
///
/// # Errors
/// POLICY_VIOLATION if the request has too many changes for a batch. No entity changes then.
pub fn alter_client_quotas(
    image: &Image,
    request: &AlterClientQuotasRequest,
) -> Result<Decision<AlterClientQuotasResponse>, ApiError> {
    if request.entries.iter().map(|entry| entry.ops.len()).sum::<usize>() > RECORDS_MAX {
        return Err(too_many_records());
    }

    let mut changes = BTreeMap::new();
    for entry in &request.entries {
        let entity = entity_of(entry);
        let change = if changes.contains_key(&entity) || has_duplicate_key(entry) {
            Err(invalid(format!("Ignoring duplicate entity {}", entity_text(&entity))))
        } else {
            records(image, &entity, &entry.ops)
        };
        changes.insert(entity, change);
    }

    let entries = changes.iter().map(|(entity, change)| result(entity, change.as_ref().err())).collect();
    let records = if request.validate_only { Vec::new() } else { changes.into_values().flatten().flatten().collect() };
    Ok(Decision { records, reply: AlterClientQuotasResponse { entries, ..Default::default() } })
}

/// Returns the address that the name of an `ip` entity stands for.
/// Only `localhost` is resolved, so that all nodes agree on the address.
pub fn quota_address(name: &str) -> Option<IpAddr> {
    let literal = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    let address = if name == "localhost" { Some(Ipv4Addr::LOCALHOST.into()) } else { literal.parse().ok() };
    address.as_ref().map(IpAddr::to_canonical)
}

/// Sorts the types. The last name of a repeated type counts.
fn entity_of(entry: &EntryData) -> QuotaEntity {
    let parts = entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone()));
    parts.collect::<BTreeMap<_, _>>().into_iter().collect()
}

fn has_duplicate_key(entry: &EntryData) -> bool {
    let mut keys = BTreeSet::new();
    !entry.ops.iter().all(|op| keys.insert(&op.key))
}

fn entity_text(entity: &QuotaEntity) -> String {
    let parts = entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("null")));
    format!("ClientQuotaEntity(entries={{{}}})", parts.collect::<Vec<_>>().join(", "))
}

/// Returns the records for the values that change.
fn records(image: &Image, entity: &QuotaEntity, ops: &[OpData]) -> Result<Vec<MetadataRecord>, ApiError> {
    check_entity(entity)?;
    let is_address = entity.iter().any(|(kind, _)| kind == IP);
    for op in ops.iter().filter(|op| !op.remove) {
        check_value(is_address, op)?;
    }

    let is_change = |op: &&OpData| {
        let new_value = if op.remove { None } else { Some(op.value) };
        image.quotas.get(entity, &op.key) != new_value
    };
    Ok(ops.iter().filter(is_change).map(|op| record(entity, op)).collect())
}

fn record(entity: &QuotaEntity, op: &OpData) -> MetadataRecord {
    let parts = entity.iter().cloned();
    let entity = parts.map(|(entity_type, entity_name)| client_quota_record::EntityData { entity_type, entity_name });
    let value = if op.remove { 0.0 } else { op.value };
    ClientQuotaRecord { entity: entity.collect(), key: op.key.clone(), value, remove: op.remove }.into()
}

fn check_entity(entity: &QuotaEntity) -> Result<(), ApiError> {
    for (kind, name) in entity {
        if !ENTITY_TYPES.contains(&kind.as_str()) {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if name.as_deref() == Some("") {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }

    match entity.iter().find(|(kind, _)| kind == IP) {
        None if entity.is_empty() => Err(invalid("Invalid empty client quota entity")),
        Some(_) if entity.len() > 1 => {
            Err(invalid("Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"))
        }
        Some((_, Some(name))) if quota_address(name).is_none() => {
            Err(invalid(format!("{name} is not a valid IP or resolvable host.")))
        }
        _ => Ok(()),
    }
}

fn check_value(is_address: bool, OpData { key, value, .. }: &OpData) -> Result<(), ApiError> {
    let kind = if is_address {
        (key == CONNECTION_RATE).then_some(Kind::Int)
    } else {
        setting(Scope::Quota, key).map(|row| row.kind)
    };
    let message = match kind {
        None => format!("Invalid configuration key {key}"),
        _ if !value.is_finite() => format!("Quota {key} must be a finite number"),
        _ if *value <= 0.0 => format!("Quota {key} must be greater than 0"),
        Some(Kind::Int) if *value > f64::from(i32::MAX) => format!("Proposed value for {key} is too large for an INT."),
        Some(Kind::Long) if *value > i64::MAX as f64 => format!("Proposed value for {key} is too large for a LONG."),
        Some(Kind::Int | Kind::Long) if value.fract() > FRACTION_MAX => format!("{key} cannot be a fractional value."),
        _ => return Ok(()),
    };
    Err(invalid(message))
}

fn result(entity: &QuotaEntity, refusal: Option<&ApiError>) -> altered::EntryData {
    let parts = entity.iter().cloned();
    altered::EntryData {
        error_code: refusal.map_or(0, |refusal| refusal.code.code()),
        error_message: refusal.and_then(|refusal| refusal.message.clone()),
        entity: parts.map(|(entity_type, entity_name)| altered::EntityData { entity_type, entity_name }).collect(),
    }
}

/// Returns the quotas of the entities that match all components. A strict filter excludes entities with further types.
///
/// # Errors
/// UNSUPPORTED_VERSION for an unknown entity type. INVALID_REQUEST for an empty or repeated type, an invalid match, or
/// an IP address together with another type.
pub fn describe_client_quotas(
    image: &Image,
    request: &DescribeClientQuotasRequest,
) -> Result<DescribeClientQuotasResponse, ApiError> {
    let components = &request.components;
    check_filter(components)?;

    let is_selected = |entity: &QuotaEntity| {
        components.iter().all(|component| matches(component, entity))
            && (!request.strict || entity.len() == components.len())
    };
    let selected = image.quotas.entities().filter(|(entity, _)| is_selected(entity));
    let entries = selected.map(|(entity, values)| entry(entity, values)).collect();
    Ok(DescribeClientQuotasResponse {
        error_message: Some(String::new()),
        entries: Some(entries),
        ..Default::default()
    })
}

fn matches(component: &ComponentData, entity: &QuotaEntity) -> bool {
    let name = entity.iter().find(|(kind, _)| *kind == component.entity_type).map(|(_, name)| name);
    name.is_some_and(|name| component.match_type == MATCH_ANY || *name == component.r#match)
}

fn check_filter(components: &[ComponentData]) -> Result<(), ApiError> {
    let mut kinds = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return Err(invalid("Invalid empty entity type."));
        }
        if !kinds.insert(kind) {
            return Err(invalid(format!("Entity type {kind} cannot appear more than once in the filter.")));
        }
        if !ENTITY_TYPES.contains(&kind) {
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
        }
        check_match(component)?;
    }

    if kinds.contains(IP) && kinds.len() > 1 {
        return Err(invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
             filter component.",
        ));
    }
    Ok(())
}

fn check_match(component: &ComponentData) -> Result<(), ApiError> {
    let problem = match (component.match_type, &component.r#match) {
        (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_ANY, None) => return Ok(()),
        (MATCH_EXACT, None) => "MATCH_TYPE_EXACT, but set match string to null",
        (MATCH_DEFAULT, Some(_)) => "MATCH_TYPE_DEFAULT, but also specified a match string",
        (MATCH_ANY, Some(_)) => "MATCH_TYPE_SPECIFIED, but also specified a match string",
        (unknown, _) => return Err(invalid(format!("Unknown match type {unknown}"))),
    };
    Err(invalid(format!("Request specified {problem}.")))
}

fn entry<'a>(entity: &QuotaEntity, values: impl Iterator<Item = (&'a str, f64)>) -> described::EntryData {
    let parts = entity.iter().cloned();
    described::EntryData {
        entity: parts.map(|(entity_type, entity_name)| described::EntityData { entity_type, entity_name }).collect(),
        values: values.map(|(key, value)| described::ValueData { key: key.to_owned(), value }).collect(),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
