//! The entries for settings. They never contain a secret value.

use config::{LogLevel, Scope, is_sensitive};
use metadata::{ConfigResource, ResourceType};
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::{Audited, Before, Results, cut};
use crate::security::audit::{Change, Entries, Resource, Setting, SettingOperation};

const HIDDEN: &str = "[hidden]";

impl Audited for AlterConfigsRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &AlterConfigsResponse, before: &Before, entries: &mut Entries<'_>) {
        let results = response.responses.iter();
        let results = Results::new(0, results.map(|it| ((it.resource_type, &it.resource_name), it.error_code)));
        for altered in &self.resources {
            let kind = altered.resource_type;
            let name = &altered.resource_name;
            let changes = altered.configs.iter().map(|it| (&*it.name, SettingOperation::Set, it.value.as_deref()));
            let (resource, settings) = changed(before, ResourceType(kind), name, changes);
            entries.add(resource, Change::ReplaceSettings { settings }, results.of((kind, name)));
        }
    }
}

impl Audited for IncrementalAlterConfigsRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &IncrementalAlterConfigsResponse, before: &Before, entries: &mut Entries<'_>) {
        let results = response.responses.iter();
        let results = Results::new(0, results.map(|it| ((it.resource_type, &it.resource_name), it.error_code)));
        for altered in &self.resources {
            let kind = altered.resource_type;
            let name = &altered.resource_name;
            let changes =
                altered.configs.iter().map(|it| (&*it.name, operation(it.config_operation), it.value.as_deref()));
            let (resource, settings) = changed(before, ResourceType(kind), name, changes);
            entries.add(resource, Change::AlterSettings { settings }, results.of((kind, name)));
        }
    }
}

fn operation(code: i8) -> SettingOperation {
    match code {
        0 => SettingOperation::Set,
        1 => SettingOperation::Delete,
        2 => SettingOperation::Append,
        3 => SettingOperation::Subtract,
        _ => SettingOperation::Unknown,
    }
}

fn changed<'a>(
    before: &Before,
    resource_type: ResourceType,
    name: &str,
    changes: impl Iterator<Item = (&'a str, SettingOperation, Option<&'a str>)>,
) -> (Resource, Vec<Setting>) {
    let stored = ConfigResource { resource_type, name: name.to_owned() };
    let previous = |key| before.image().configs.get(&stored, key);
    let settings = changes.map(|(key, operation, value)| setting(resource_type, key, operation, value, previous(key)));
    (resource(resource_type, cut(name)), settings.collect())
}

fn resource(kind: ResourceType, name: String) -> Resource {
    match kind {
        ResourceType::TOPIC => Resource::Topic { name },
        ResourceType::BROKER => Resource::Broker { name },
        ResourceType::BROKER_LOGGER => Resource::BrokerLogger { name },
        ResourceType::CLIENT_METRICS => Resource::ClientMetrics { name },
        ResourceType::GROUP => Resource::Group { name },
        _ => Resource::Unknown { name },
    }
}

pub(super) fn setting(
    kind: ResourceType,
    key: &str,
    operation: SettingOperation,
    value: Option<&str>,
    previous: Option<&str>,
) -> Setting {
    let shown = |value: &str| if is_secret(kind, key, value) { HIDDEN.to_owned() } else { cut(value) };
    Setting { name: cut(key), operation, value: value.map(shown), previous: previous.map(shown) }
}

fn is_secret(kind: ResourceType, key: &str, value: &str) -> bool {
    match kind {
        ResourceType::TOPIC => is_sensitive(Scope::Topic, key),
        ResourceType::BROKER => is_sensitive(Scope::Broker, key),
        ResourceType::CLIENT_METRICS => is_sensitive(Scope::ClientMetrics, key),
        ResourceType::GROUP => is_sensitive(Scope::Group, key),
        ResourceType::BROKER_LOGGER => LogLevel::from_name(value).is_none(),
        _ => true,
    }
}
