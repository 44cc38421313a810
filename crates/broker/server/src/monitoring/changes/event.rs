//! The changes as the console shows them.

use authorizer::{Operation, ResourceType};
use metadata::ConfigResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::monitoring::inspection::Permissions;

/// The recent changes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Changes {
    /// At most 1,000 changes, newest first.
    pub list: Vec<Change>,
    /// The list has all changes of topics, settings and brokers from this time on, in milliseconds since 1970.
    pub since_ms: Option<i64>,
    /// The brokers that did not answer. Their changes of groups, and the names of their clients, can be missing.
    pub silent_brokers: Vec<i32>,
    /// Whether the broker has not read its whole metadata log yet.
    pub is_loading: bool,
}

/// A change with its time and its author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// The principal, such as `User:mina`. Missing without a login, and after a restart of the broker that received the request.
    pub by: Option<String>,
    /// The kind of change with its details.
    #[serde(flatten)]
    pub event: Event,
}

/// A kind of change with its details. `partitions` is a count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[allow(missing_docs, reason = "the comment of each variant describes its fields")]
pub enum Event {
    /// A topic was created.
    TopicCreated { topic: String, partitions: i32 },
    /// A topic was deleted.
    TopicDeleted { topic: String },
    /// The partition count of a topic has grown.
    PartitionsAdded { topic: String, from: i32, to: i32 },
    /// A dynamic setting was changed. A missing value is the default. A sensitive setting has no values.
    SettingChanged { owner: SettingOwner, name: String, from: Option<String>, to: Option<String>, is_sensitive: bool },
    /// DeleteRecords has removed the oldest messages of some partitions.
    RecordsDeleted { topic: String, partitions: i32 },
    /// An erasure of this number of messages has begun. `erasure` is the id of its receipt.
    RecordsErased { topic: String, messages: usize, erasure: String },
    /// The coordinator has accepted that a group skips the offsets from `from` on, and continues at `to`.
    /// Without an earlier commit, `from` is null.
    RecordsSkipped { group: String, topic: String, partition: i32, from: Option<i64>, to: i64 },
    /// A client outside of the group has moved its offsets. The group skips and repeats these numbers of messages.
    OffsetsReset { group: String, topic: String, partitions: i32, skipped: i64, repeated: i64 },
    /// Committed offsets were deleted.
    OffsetsDeleted { group: String, topic: String, partitions: i32 },
    /// A group was deleted.
    GroupDeleted { group: String },
    /// The first member with this client id has joined the group. The name omits the numbers at the end of the id.
    ApplicationJoined { group: String, application: String },
    /// A SCRAM credential was created or replaced.
    PasswordSet { user: String, mechanism: String },
    /// A SCRAM credential was deleted.
    PasswordDeleted { user: String, mechanism: String },
    /// An ACL was created. `rule` has its other fields, such as `ALLOW READ TOPIC:LITERAL:orders host=*`.
    AclCreated { principal: String, rule: String },
    /// An ACL was deleted.
    AclDeleted { principal: String, rule: String },
    /// A quota was set, or removed if it has no value. An example of `entity` is `client-id=<default>,user=shop`.
    QuotaChanged { entity: String, name: String, to: Option<String> },
    /// A broker has registered for the first time.
    BrokerAdded { broker: i32 },
    /// A new process of a broker has registered.
    BrokerRestarted { broker: i32 },
    /// The controller has fenced one of several brokers, after a failure or a shutdown.
    BrokerDown { broker: i32 },
    /// The controller has unfenced the same process again.
    BrokerReturned { broker: i32 },
    /// A broker was unregistered.
    BrokerRemoved { broker: i32 },
    /// A new process of the witness has registered.
    WitnessStarted { witness: i32 },
    /// The witness was unregistered.
    WitnessRemoved { witness: i32 },
}

/// The resource that has a setting.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", content = "name", rename_all = "snake_case")]
pub enum SettingOwner {
    /// A topic.
    Topic(String),
    /// A broker, by its id.
    Broker(String),
    /// The defaults of all brokers.
    AllBrokers,
    /// A group.
    Group(String),
    /// A subscription to client metrics.
    ClientMetrics(String),
}

impl SettingOwner {
    pub(super) fn of(resource: ConfigResource) -> Option<SettingOwner> {
        Some(match resource.resource_type {
            _ if resource == ConfigResource::default_minimum_marker() => return None,
            metadata::ResourceType::TOPIC => SettingOwner::Topic(resource.name),
            metadata::ResourceType::BROKER => SettingOwner::broker(resource.name),
            metadata::ResourceType::GROUP => SettingOwner::Group(resource.name),
            metadata::ResourceType::CLIENT_METRICS => SettingOwner::ClientMetrics(resource.name),
            _ => return None,
        })
    }

    pub(super) fn broker(name: String) -> SettingOwner {
        if name.is_empty() { SettingOwner::AllBrokers } else { SettingOwner::Broker(name) }
    }

    /// Whether the brokers keep their own state in a setting, so that its change is not that of a user.
    pub(super) fn is_state(&self, key: &str) -> bool {
        matches!(self, SettingOwner::Topic(_))
            && config::setting(config::Scope::Topic, key).is_some_and(|it| it.is_state())
    }

    pub(super) fn is_sensitive(&self, key: &str) -> bool {
        let scope = match self {
            SettingOwner::Topic(_) => config::Scope::Topic,
            SettingOwner::Broker(_) | SettingOwner::AllBrokers => config::Scope::Broker,
            SettingOwner::Group(_) => config::Scope::Group,
            SettingOwner::ClientMetrics(_) => config::Scope::ClientMetrics,
        };
        config::is_sensitive(scope, key)
    }
}

impl Event {
    /// Returns the topic that the change affects.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Event::TopicCreated { topic, .. }
            | Event::TopicDeleted { topic }
            | Event::PartitionsAdded { topic, .. }
            | Event::SettingChanged { owner: SettingOwner::Topic(topic), .. }
            | Event::RecordsDeleted { topic, .. }
            | Event::RecordsErased { topic, .. }
            | Event::RecordsSkipped { topic, .. }
            | Event::OffsetsReset { topic, .. }
            | Event::OffsetsDeleted { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// Returns the group that the change affects.
    pub fn group(&self) -> Option<&str> {
        match self {
            Event::SettingChanged { owner: SettingOwner::Group(group), .. }
            | Event::RecordsSkipped { group, .. }
            | Event::OffsetsReset { group, .. }
            | Event::OffsetsDeleted { group, .. }
            | Event::GroupDeleted { group }
            | Event::ApplicationJoined { group, .. } => Some(group),
            _ => None,
        }
    }

    /// Whether Kafka's requests would show the viewer the same names and values.
    /// Metadata lists the brokers for every client.
    pub(crate) fn is_visible(&self, permissions: &Permissions) -> bool {
        let resources = [(ResourceType::Topic, self.topic()), (ResourceType::Group, self.group())];
        let allows_all = |operation| {
            resources.iter().all(|(resource, name)| name.is_none_or(|it| permissions.allows(operation, *resource, it)))
        };
        match self {
            Event::SettingChanged { owner: SettingOwner::Topic(_) | SettingOwner::Group(_), .. } => {
                allows_all(Operation::Describe) && allows_all(Operation::DescribeConfigs)
            }
            Event::PasswordSet { .. }
            | Event::PasswordDeleted { .. }
            | Event::AclCreated { .. }
            | Event::AclDeleted { .. } => permissions.allows(Operation::Describe, ResourceType::Cluster, ""),
            Event::SettingChanged { .. } | Event::QuotaChanged { .. } => {
                permissions.allows(Operation::DescribeConfigs, ResourceType::Cluster, "")
            }
            _ => allows_all(Operation::Describe),
        }
    }
}
