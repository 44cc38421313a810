//! The checks of a broker before it forwards a request to the controller.

use std::collections::BTreeSet;

use config::{BrokerConfig, Kind, Level, Overrides, Scope, setting, validate_dynamic};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{ApiError, ErrorCode};

use super::change::{Change, Operation, RequestedResource, edited};
use super::loggers;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Checks one resource of a request.
pub(super) fn check(image: &Image, config: &BrokerConfig, requested: &RequestedResource<'_>) -> Result<(), ApiError> {
    check_names(&requested.changes)?;
    check_nulls(&requested.changes)?;
    match requested.resource.resource_type {
        ResourceType::BROKER => check_broker(image, config, requested).map(drop),
        ResourceType::BROKER_LOGGER if !requested.replaces => loggers::check(config.node.id, requested),
        known if known.is_configurable() => Ok(()),
        ResourceType(number) => Err(invalid(format!("Unknown resource type {number}"))),
    }
}

fn check_names(changes: &[Change<'_>]) -> Result<(), ApiError> {
    let names: BTreeSet<&str> = changes.iter().map(|change| change.name).collect();
    if names.len() < changes.len() { Err(invalid("Error due to duplicate config keys")) } else { Ok(()) }
}

fn check_nulls(changes: &[Change<'_>]) -> Result<(), ApiError> {
    let is_null = |change: &&Change<'_>| {
        change.value.is_none() && Operation::from_id(change.operation) != Some(Operation::Delete)
    };
    let nulls: Vec<&str> = changes.iter().filter(is_null).map(|change| change.name).collect();
    if nulls.is_empty() {
        return Ok(());
    }
    Err(invalid(format!("Null value not supported for : {}", nulls.join(", "))))
}

/// Checks the settings of one broker or of all brokers together, as they would be after the change.
/// Returns the settings of this broker after the change.
pub(super) fn check_broker(
    image: &Image,
    config: &BrokerConfig,
    requested: &RequestedResource<'_>,
) -> Result<BrokerConfig, ApiError> {
    let name = &requested.resource.name;
    let level = if name.is_empty() { Level::Cluster } else { Level::Node };
    if level == Level::Node {
        check_node_id(config.node.id, name)?;
    }

    let cluster = of(image, &ConfigResource::all_brokers());
    let node = of(image, &ConfigResource::broker(config.node.id));
    let now = config.with_dynamic(&cluster, &node);
    let mut proposed = match level {
        _ if requested.replaces => Overrides::new(),
        Level::Node => now.values().node.clone(),
        Level::Cluster => now.values().cluster.clone(),
    };
    for change in &requested.changes {
        apply(&mut proposed, change)?;
    }

    validate_dynamic(&now, &proposed, level).map_err(invalid)?;
    Ok(match level {
        Level::Node => config.with_dynamic(&cluster, &proposed),
        Level::Cluster => config.with_dynamic(&proposed, &node),
    })
}

fn check_node_id(own: i32, name: &str) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        Ok(id) if id == own => Ok(()),
        Ok(_) => Err(invalid(format!("Unexpected broker id, expected {own}, but received {name}"))),
        Err(_) => Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
    }
}

fn of(image: &Image, resource: &ConfigResource) -> Overrides {
    let settings = image.configs.of(resource);
    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn apply(proposed: &mut Overrides, change: &Change<'_>) -> Result<(), ApiError> {
    let value = change.value.unwrap_or_default();
    match change.operation()? {
        Operation::Set => {
            proposed.insert(change.name.to_owned(), value.to_owned());
        }
        Operation::Delete => {
            proposed.remove(change.name);
        }
        operation => {
            let default = list_default(change.name, operation)?;
            let known = proposed.get(change.name).map_or(default, String::as_str);
            let edited = edited(known, value, operation == Operation::Append);
            proposed.insert(change.name.to_owned(), edited);
        }
    }
    Ok(())
}

/// Returns the default of a setting, which must be a list.
fn list_default(name: &str, operation: Operation) -> Result<&'static str, ApiError> {
    let Some(row) = setting(Scope::Broker, name).filter(|row| !row.internal) else {
        return Err(ApiError::new(ErrorCode::InvalidConfig, format!("Unknown config name: {name}")));
    };
    if row.kind == Kind::List {
        return Ok(row.default.value().unwrap_or_default());
    }
    let verb = format!("{operation:?}").to_lowercase();
    let message = format!("Config value {verb} is not allowed for config key: {name}");
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}
