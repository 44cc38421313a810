//! Dynamic configuration.

use std::marker::PhantomData;

use config::keys::topic::{YEOUL_PUT_ENABLE, YEOUL_TABLE_ENABLE, YEOUL_VIEW_FORM, YEOUL_VIEW_QUERY};
use config::keys::{Key, OfBroker, OfGroup, OfTopic, ValueType};
use protocol::Uuid;
use protocol::messages::{ConfigRecord, MetadataRecord};
use rpds::RedBlackTreeMapSync;

/// The type of a resource that has settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceType(pub i8);

impl ResourceType {
    /// The lake's table of a topic. Apache Kafka calls this type `UNKNOWN` and ignores it, and no request for settings
    /// accepts it.
    pub const TABLE: ResourceType = ResourceType(0);
    /// A topic with copies from other topics, by its id.
    /// Apache Kafka and requests treat it like [`ResourceType::TABLE`].
    pub const COPY: ResourceType = ResourceType(-1);
    /// A topic.
    pub const TOPIC: ResourceType = ResourceType(2);
    /// A broker, or the default of all brokers if the name is empty.
    pub const BROKER: ResourceType = ResourceType(4);
    /// The loggers of a broker. Only the broker itself stores their levels (KIP-412).
    pub const BROKER_LOGGER: ResourceType = ResourceType(8);
    /// A client metrics subscription (KIP-714).
    pub const CLIENT_METRICS: ResourceType = ResourceType(16);
    /// A group (KIP-848).
    pub const GROUP: ResourceType = ResourceType(32);

    /// Whether the metadata stores settings for resources of this type.
    pub fn is_configurable(self) -> bool {
        [ResourceType::TOPIC, ResourceType::BROKER, ResourceType::CLIENT_METRICS, ResourceType::GROUP].contains(&self)
    }
}

/// A resource that has settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Its type.
    pub resource_type: ResourceType,
    /// Its name; empty for the default of all brokers.
    pub name: String,
}

impl ConfigResource {
    /// RestoreTier has a setting with this name for each source in the topic's [`ResourceType::COPY`].
    /// The setting of an indirect source is inherited.
    pub const RESTORED_COPY_SOURCE: &str = "yeoul.copy.source";
    /// The value of a source from which somebody has registered a copy, and of a prefix.
    pub const DIRECT_SOURCE: &str = "true";
    /// The value of a source of a source. Nobody has shown the permission to read it.
    pub const INDIRECT_SOURCE: &str = "indirect";

    /// Returns the resource for a topic.
    pub fn topic(name: impl Into<String>) -> ConfigResource {
        ConfigResource { resource_type: ResourceType::TOPIC, name: name.into() }
    }

    /// Returns the resource for the lake's table of a topic.
    pub fn table(topic: impl Into<String>) -> ConfigResource {
        ConfigResource { resource_type: ResourceType::TABLE, name: topic.into() }
    }

    /// Returns the resource for the sources of a topic with copies.
    pub fn copy(topic_id: Uuid) -> ConfigResource {
        ConfigResource { resource_type: ResourceType::COPY, name: topic_id.to_string() }
    }

    /// Returns the resource for a broker.
    pub fn broker(id: i32) -> ConfigResource {
        ConfigResource { resource_type: ResourceType::BROKER, name: id.to_string() }
    }

    /// Returns the resource for the default of all brokers.
    pub fn all_brokers() -> ConfigResource {
        ConfigResource { resource_type: ResourceType::BROKER, name: String::new() }
    }

    /// A broker that cannot exist. It has `min.insync.replicas` while the cluster's value is only a default.
    pub fn default_minimum_marker() -> ConfigResource {
        ConfigResource::broker(-1)
    }
}

/// The settings of a resource, by name.
type Settings = RedBlackTreeMapSync<String, String>;

/// The dynamic settings of one resource in the scope `S`, without defaults.
pub struct OwnSettings<'a, S> {
    settings: Option<&'a Settings>,
    scope: PhantomData<S>,
}

impl<'a, S> OwnSettings<'a, S> {
    /// Returns the value. `None` if the resource does not set it, or if the text is not of its type.
    pub fn get<T: ValueType>(&self, key: Key<S, T>) -> Option<T> {
        T::from_text(self.text(key)?)
    }

    /// Returns the value as it was written, without the white space around it.
    pub fn text<T>(&self, key: Key<S, T>) -> Option<&'a str> {
        Some(self.settings?.get(key.name)?.trim())
    }
}

/// All dynamic settings. Contains only resources that have settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configs {
    by_resource: RedBlackTreeMapSync<ConfigResource, Settings>,
}

impl Configs {
    /// Returns the settings of a topic.
    pub fn of_topic(&self, name: &str) -> OwnSettings<'_, OfTopic> {
        self.own(&ConfigResource::topic(name))
    }

    /// Whether a topic has `yeoul.put.enable=true`.
    pub fn has_puts(&self, topic: &str) -> bool {
        self.of_topic(topic).get(YEOUL_PUT_ENABLE) == Some(true)
    }

    /// Whether a topic has `yeoul.view.query`.
    pub fn is_view(&self, topic: &str) -> bool {
        self.of_topic(topic).text(YEOUL_VIEW_QUERY).is_some_and(|query| !query.is_empty())
    }

    /// Whether a view counts each record of its input.
    pub fn has_totals(&self, view: &str) -> bool {
        self.of_topic(view).text(YEOUL_VIEW_FORM) == Some("totals")
    }

    /// Whether a lake has registered a table of a topic. It does so before the table's first row.
    pub fn has_registered_table(&self, topic: &str) -> bool {
        self.by_resource.contains_key(&ConfigResource::table(topic))
    }

    /// Whether a topic has `yeoul.table.enable=true` or a registered table. A lake with `--topics` needs no setting.
    pub fn may_have_table(&self, topic: &str) -> bool {
        self.has_registered_table(topic) || self.of_topic(topic).get(YEOUL_TABLE_ENABLE) == Some(true)
    }

    /// Returns the settings of a group.
    pub fn of_group(&self, id: &str) -> OwnSettings<'_, OfGroup> {
        self.own(&ConfigResource { resource_type: ResourceType::GROUP, name: id.to_owned() })
    }

    /// Returns the settings of one broker, without those of all brokers.
    pub fn of_broker(&self, id: i32) -> OwnSettings<'_, OfBroker> {
        self.own(&ConfigResource::broker(id))
    }

    /// Returns the settings that are the default of all brokers.
    pub fn of_all_brokers(&self) -> OwnSettings<'_, OfBroker> {
        self.own(&ConfigResource::all_brokers())
    }

    fn own<S>(&self, resource: &ConfigResource) -> OwnSettings<'_, S> {
        OwnSettings { settings: self.by_resource.get(resource), scope: PhantomData }
    }

    /// Returns the text of a dynamic setting whose name or resource type is known only at runtime.
    pub fn get(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.by_resource.get(resource)?.get(name).map(String::as_str)
    }

    /// Returns the dynamic settings of a resource, ordered by name.
    pub fn of(&self, resource: &ConfigResource) -> impl Iterator<Item = (&str, &str)> {
        let settings = self.by_resource.get(resource);
        settings.into_iter().flat_map(|settings| settings.iter().map(|(name, value)| (&**name, &**value)))
    }

    /// Returns all resources with dynamic settings.
    pub fn resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.by_resource.keys()
    }

    /// Returns all resources of a type with dynamic settings, ordered by name.
    pub fn of_type(&self, resource_type: ResourceType) -> impl Iterator<Item = &ConfigResource> {
        let first = ConfigResource { resource_type, name: String::new() };
        let all = self.by_resource.range(first..).map(|(resource, _)| resource);
        all.take_while(move |resource| resource.resource_type == resource_type)
    }

    /// Sets a setting, or removes it if the record has no value.
    pub(crate) fn apply(&mut self, record: &ConfigRecord) -> ConfigResource {
        let resource =
            ConfigResource { resource_type: ResourceType(record.resource_type), name: record.resource_name.clone() };
        let mut settings = self.by_resource.get(&resource).cloned().unwrap_or_default();
        match &record.value {
            Some(value) => settings.insert_mut(record.name.clone(), value.clone()),
            None => {
                settings.remove_mut(&record.name);
            }
        }

        if settings.is_empty() {
            self.by_resource.remove_mut(&resource);
        } else {
            self.by_resource.insert_mut(resource.clone(), settings);
        }
        resource
    }

    /// Removes all settings of a resource. Returns whether there were any.
    pub(crate) fn forget(&mut self, resource: &ConfigResource) -> bool {
        self.by_resource.remove_mut(resource)
    }

    pub(crate) fn write(&self, records: &mut Vec<MetadataRecord>) {
        for (resource, settings) in &self.by_resource {
            records.extend(settings.iter().map(|(name, value)| {
                MetadataRecord::from(ConfigRecord {
                    resource_type: resource.resource_type.0,
                    resource_name: resource.name.clone(),
                    name: name.clone(),
                    value: Some(value.clone()),
                })
            }));
        }
    }
}
