//! Converts changes of settings to records.

use config::{Kind, Preset, Scope, Setting, setting};
use metadata::{ConfigResource, Configs, ResourceType};
use protocol::messages::{ConfigRecord, alter_configs_request, incremental_alter_configs_request};
use protocol::{ApiError, ErrorCode};

/// The operation on a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Operation {
    pub(super) fn from_id(id: i8) -> Option<Operation> {
        [Operation::Set, Operation::Delete, Operation::Append, Operation::Subtract]
            .into_iter()
            .nth(usize::try_from(id).ok()?)
    }
}

/// A requested change of a setting.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) name: &'a str,
    /// The number of the operation, which may be invalid.
    pub(super) operation: i8,
    pub(super) value: Option<&'a str>,
}

impl Change<'_> {
    pub(super) fn operation(&self) -> Result<Operation, ApiError> {
        Operation::from_id(self.operation).ok_or_else(|| {
            ApiError::new(ErrorCode::InvalidRequest, format!("Unknown operations type {}", self.operation))
        })
    }
}

/// A resource of a request, from either API.
#[derive(Debug)]
pub(super) struct RequestedResource<'a> {
    pub(super) resource: ConfigResource,
    pub(super) changes: Vec<Change<'a>>,
    /// Whether settings that the request omits are deleted.
    pub(super) replaces: bool,
}

impl<'a> RequestedResource<'a> {
    pub(super) fn incremental(
        resource: &'a incremental_alter_configs_request::AlterConfigsResource,
    ) -> RequestedResource<'a> {
        let changes = resource.configs.iter().map(|config| Change {
            name: &config.name,
            operation: config.config_operation,
            value: config.value.as_deref(),
        });
        RequestedResource {
            resource: named(resource.resource_type, &resource.resource_name),
            changes: changes.collect(),
            replaces: false,
        }
    }

    pub(super) fn replacing(resource: &'a alter_configs_request::AlterConfigsResource) -> RequestedResource<'a> {
        let changes = resource.configs.iter().map(|config| Change {
            name: &config.name,
            operation: 0,
            value: config.value.as_deref(),
        });
        RequestedResource {
            resource: named(resource.resource_type, &resource.resource_name),
            changes: changes.collect(),
            replaces: true,
        }
    }
}

fn named(resource_type: i8, name: &str) -> ConfigResource {
    ConfigResource { resource_type: ResourceType(resource_type), name: name.to_owned() }
}

/// Returns the records of the requested changes, followed by deletions of the omitted settings if `replaces` is set.
pub(super) fn records(configs: &Configs, requested: &RequestedResource<'_>) -> Result<Vec<ConfigRecord>, ApiError> {
    let resource = &requested.resource;
    let mut records = Vec::with_capacity(requested.changes.len());
    for change in &requested.changes {
        let current = configs.get(resource, change.name);
        let value = new_value(resource, change, current)?;
        // Unchanged values of a broker are written too, because the content of files that they name may have changed.
        if value.as_deref() != current || resource.resource_type == ResourceType::BROKER {
            records.push(record(resource, change.name, value));
        }
    }

    if requested.replaces {
        let named = |name: &str| requested.changes.iter().any(|change| change.name == name);
        // DescribeConfigs marks Yeoul's own settings of a topic as read-only, so a tool omits them without meaning to.
        let is_own = |name: &str| {
            resource.resource_type == ResourceType::TOPIC
                && setting(Scope::Topic, name).is_some_and(Setting::is_extension)
        };
        let removed = configs.of(resource).filter(|(name, _)| !named(name) && !is_own(name));
        records.extend(removed.map(|(name, _)| record(resource, name, None)));
    }
    Ok(records)
}

fn record(resource: &ConfigResource, name: &str, value: Option<String>) -> ConfigRecord {
    ConfigRecord {
        resource_type: resource.resource_type.0,
        resource_name: resource.name.clone(),
        name: name.to_owned(),
        value,
    }
}

fn new_value(
    resource: &ConfigResource,
    change: &Change<'_>,
    current: Option<&str>,
) -> Result<Option<String>, ApiError> {
    let operation = change.operation()?;
    let requested = change.value.unwrap_or_default();
    match operation {
        Operation::Set => Ok(change.value.map(str::to_owned)),
        Operation::Delete => Ok(None),
        Operation::Append | Operation::Subtract => {
            let row = list_row(resource, change.name, operation)?;
            let known = current.or_else(|| default_list(row));
            Ok(Some(edited(known.unwrap_or_default(), requested, operation == Operation::Append)))
        }
    }
}

/// Returns the setting, which must be a list.
fn list_row(resource: &ConfigResource, name: &str, operation: Operation) -> Result<&'static Setting, ApiError> {
    // Kafka's controller knows the types of only these two resources.
    let row = match resource.resource_type {
        ResourceType::TOPIC => setting(Scope::Topic, name),
        ResourceType::BROKER => setting(Scope::Broker, name),
        _ => None,
    };
    row.filter(|row| row.kind == Kind::List).ok_or_else(|| {
        let verb = format!("{operation:?}").to_uppercase();
        let message = format!("Can't {verb} to key {name} because its type is not LIST.");
        ApiError::new(ErrorCode::InvalidConfig, message)
    })
}

fn default_list(row: &Setting) -> Option<&'static str> {
    match row.default {
        Preset::Value(value) => Some(value),
        Preset::Required | Preset::Null => None,
    }
}

/// Appends the elements that the list does not contain, or removes one occurrence of each element.
pub(super) fn edited(list: &str, words: &str, append: bool) -> String {
    let mut elements: Vec<&str> = list.split(',').filter(|word| !word.is_empty()).collect();
    for word in words.split(',') {
        match elements.iter().position(|known| *known == word) {
            None if append => elements.push(word),
            Some(index) if !append => {
                elements.remove(index);
            }
            _ => {}
        }
    }
    elements.join(",")
}
