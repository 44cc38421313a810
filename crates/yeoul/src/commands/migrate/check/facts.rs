//! Everything that the check knows about a cluster.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use client::ClientError;
use config::keys::broker::{BROKER_ID, NODE_ID};
use config::{Layers, Overrides, Properties, Scope};
use protocol::TopicPartition;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::describe_quorum_response::PartitionData;
use protocol::messages::metadata_response::MetadataResponseTopic;

use super::described::NodeSettings;
use super::startup::Startup;
use text::shell_word;

/// The program of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Program {
    Yeoul,
    ApacheKafka,
}

impl Display for Program {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if *self == Program::Yeoul { "Yeoul" } else { "Apache Kafka" })
    }
}

/// The responses of a cluster, and the files of its nodes.
#[derive(Debug, Default)]
pub struct Facts {
    /// The flags that connect the commands in remedies to this cluster.
    pub connection_flags: String,
    /// The finalized levels. A cluster with ZooKeeper has no `metadata.version`.
    pub features: BTreeMap<String, i16>,
    pub nodes: BTreeMap<i32, Node>,
    pub files: Vec<NodeFile>,
    pub acls: Acls,
    pub quorum: Option<PartitionData>,
    pub topics: Vec<MetadataResponseTopic>,
    pub reassignments: Vec<TopicPartition>,
    pub resources: Vec<Resource>,
    /// Whether an ACL denies something to a group of users. False if the cluster does not list its ACLs.
    pub has_group_denials: bool,
    pub samples: Vec<(TopicPartition, Sample)>,
    /// The number of partitions beyond the limit of the sample.
    pub unsampled: usize,
    pub gaps: Vec<Gap>,
}

impl Facts {
    /// Returns the file that replaces the static settings of a node.
    pub fn file_of(&self, id: i32) -> Option<&NodeFile> {
        self.files.iter().find(|file| file.node_id() == Some(id))
    }

    /// Returns the settings with which a node will restart.
    /// They are empty if the node did not describe them and has no file.
    pub fn layers_of(&self, id: i32) -> Layers {
        let described = self.nodes.get(&id).and_then(|node| node.settings.as_ref());
        let layers = described.map(|settings| settings.layers.clone()).unwrap_or_default();
        match self.file_of(id) {
            Some(file) => Layers { file: file.properties.clone(), ..layers },
            None => layers,
        }
    }

    /// Returns the command that changes dynamic settings. `entity` and `change` are flags of `yeoul configs`.
    pub fn alter_command(&self, entity: &str, change: &str) -> String {
        format!("`yeoul configs {} --alter {entity} {change}`", self.connection_flags)
    }

    /// Returns the dynamic settings of a node, each with its subject and its flags for `yeoul configs`.
    pub fn dynamic_settings(id: i32, layers: &Layers) -> [(String, String, &Overrides); 2] {
        [
            (format!("node {id}"), format!("--entity-type brokers --entity-name {id}"), &layers.node),
            ("all nodes".to_owned(), "--entity-type brokers --entity-default".to_owned(), &layers.cluster),
        ]
    }
}

/// Whether the metadata of the cluster has ACLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acls {
    #[default]
    Absent,
    Present,
    /// Only a broker with an authorizer lists them, and the cluster has none.
    Hidden,
}

/// A broker, a voter, or both.
#[derive(Debug, Default)]
pub struct Node {
    pub is_broker: bool,
    pub is_voter: bool,
    pub is_fenced: bool,
    /// Empty if the cluster does not report it.
    pub address: String,
    /// The highest level of `metadata.version` that the program supports. It identifies a release of Apache Kafka.
    pub metadata_version_max: Option<i16>,
    pub settings: Option<NodeSettings>,
    pub log_dirs: Vec<DescribeLogDirsResult>,
}

impl Node {
    /// None if the node did not describe its settings.
    pub fn program(&self) -> Option<Program> {
        self.settings.as_ref().map(|settings| settings.program)
    }
}

/// A file of `--config`.
#[derive(Debug)]
pub struct NodeFile {
    pub path: String,
    /// With the values of its references, unless there is a `reference_error`.
    pub properties: Properties,
    pub reference_error: Option<String>,
    pub startup: Startup,
}

impl NodeFile {
    pub fn node_id(&self) -> Option<i32> {
        self.properties.text(NODE_ID).or_else(|| self.properties.text(BROKER_ID))?.parse().ok()
    }
}

/// A topic, a group or a client metrics subscription.
#[derive(Debug)]
pub struct Resource {
    pub scope: Scope,
    pub name: String,
    /// Its own settings. A hidden value is empty.
    pub overrides: Overrides,
    /// The effective `min.insync.replicas` of a topic.
    pub min_insync_replicas: Option<usize>,
    /// The effective `max.message.bytes` of a topic.
    pub max_message_bytes: Option<i64>,
}

impl Resource {
    pub fn subject(&self) -> String {
        subject(self.scope, &self.name)
    }

    /// Returns its flags for `yeoul configs`.
    pub fn entity(&self) -> String {
        let kind = match self.scope {
            Scope::Topic => "topics",
            Scope::Group => "groups",
            _ => "client-metrics",
        };
        format!("--entity-type {kind} --entity-name {}", shell_word(&self.name))
    }
}

/// Names a resource in a finding.
pub fn subject(scope: Scope, name: &str) -> String {
    match scope {
        Scope::Topic => format!("topic {name}"),
        Scope::Group => format!("group {name}"),
        _ => format!("subscription {name}"),
    }
}

/// The oldest batch of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sample {
    /// Message format 2.
    Current,
    /// Message format 0 or 1.
    Legacy,
    /// Yeoul cannot read the batch, for this reason.
    Unreadable(String),
}

/// A part of the survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The connection to a broker.
    Broker,
    /// The settings of a controller that is not a broker. `is_required` if a flag says how to reach the controllers.
    Controller {
        id: i32,
        is_required: bool,
    },
    BrokerSettings,
    LogDirs,
    Acls,
    Quorum,
    Reassignments,
    /// The names of all topics, groups and subscriptions.
    Names,
    Topics,
    Settings(Scope),
    Batches,
}

/// A part that the survey could not read.
#[derive(Debug)]
pub struct Gap {
    pub part: Part,
    pub subject: String,
    pub error: ClientError,
}
