//! The configuration of a node: typed values from the settings table, and the rules that involve several settings.

mod authorization;
mod client_auth;
mod consistency;
mod file;
mod misspelling;
mod monitoring;
mod network;
mod node;
mod replication;
mod sections;
mod share;
mod streams;
mod tier;
mod transactions;
mod unenforced;
mod zookeeper;

pub use authorization::Authorization;
pub use client_auth::{check_client_auth, requires_certificate, verifies_clients};
pub use misspelling::{LISTENER_PREFIX, intended_key, is_of_broker, is_of_listener, is_protection, lacks_protection};
pub use monitoring::Monitoring;
pub use network::Network;
pub use node::{Node, Roles, Voter};
pub use replication::{ReplicaSelector, Replication};
pub use sections::{ConsumerGroups, GroupNames, Groups, Limits, LogCleaner, Logs, OffsetsTopic, Topics};
pub use share::{ShareGroups, ShareTopic};
pub use streams::StreamsGroups;
pub use tier::Tier;
pub use transactions::{TransactionTopic, Transactions};

pub(crate) use consistency::check as check_consistency;
pub(crate) use misspelling::check_line as check_spelling;

use std::path::Path;

use crate::dynamic::{Level, in_effect};
use crate::error::{ConfigError, Notice};
use crate::keys::broker::{LOG_DIR, LOG_DIRS, METADATA_LOG_DIR};
use crate::keys::{Key, OfBroker, ValueType};
use crate::layers::{Layers, Overrides};
use crate::properties::Properties;

/// The checked configuration with which a node starts.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    /// Node id, roles, quorum voters and directories.
    pub node: Node,
    /// Listeners and advertised addresses.
    pub network: Network,
    /// `None` without an authorizer: every client then has all permissions.
    pub authorization: Option<Authorization>,
    /// Limits on connections, requests and sessions.
    pub limits: Limits,
    /// Metrics listener and slow request log.
    pub monitoring: Monitoring,
    /// Defaults for new topics.
    pub topics: Topics,
    /// Log settings that apply to all topics.
    pub logs: Logs,
    /// Leaders and followers.
    pub replication: Replication,
    /// Tiered storage.
    pub tier: Tier,
    /// Log compaction.
    pub log_cleaner: LogCleaner,
    /// Limits and timeouts of groups.
    pub groups: Groups,
    /// The rules for unknown group ids, and for group id collisions.
    pub group_names: GroupNames,
    /// Consumer groups (KIP-848).
    pub consumer_groups: ConsumerGroups,
    /// Share groups (KIP-932).
    pub share_groups: ShareGroups,
    /// `__share_group_state`.
    pub share_topic: ShareTopic,
    /// Streams groups (KIP-1071).
    pub streams_groups: StreamsGroups,
    /// `__consumer_offsets`.
    pub offsets_topic: OffsetsTopic,
    /// Limits and timeouts of transactions.
    pub transactions: Transactions,
    /// `__transaction_state`.
    pub transaction_topic: TransactionTopic,
    layers: Layers,
}

impl BrokerConfig {
    /// Returns whether the settings show that the cluster has other nodes. The only controller cannot tell.
    pub fn has_peers(&self) -> bool {
        self.node.voters.len().max(self.node.bootstrap_servers.len()) > 1 || !self.node.roles.controller
    }

    /// Reads a properties file's settings, and returns all errors together. Settings that are unknown or have no effect
    /// are notices; protections that the node would ignore are errors.
    pub fn new(properties: &Properties) -> Result<(BrokerConfig, Vec<Notice>), Vec<ConfigError>> {
        zookeeper::check(properties)?;

        let layers = layers_of(properties);
        let read = BrokerConfig::of_stopped_node(properties);
        let of_listeners = read.iter().flat_map(|(config, _)| config.client_auth_errors()).collect();
        let unenforced =
            [authorization::check(&layers), unenforced::check(&layers), misspelling::check(&layers), of_listeners]
                .concat();
        match read {
            Ok((config, _)) if let Some(error) = tier::check(&config) => Err([vec![error], unenforced].concat()),
            Ok(read) if unenforced.is_empty() => Ok(read),
            Ok(_) => Err(unenforced),
            Err(errors) => Err([errors, unenforced].concat()),
        }
    }

    /// Reads the settings of a node that is not started, as for work on its log directories. They may contain what this
    /// broker does not support, such as Java classes for policies.
    pub fn of_stopped_node(properties: &Properties) -> Result<(BrokerConfig, Vec<Notice>), Vec<ConfigError>> {
        zookeeper::check(properties)?;

        let layers = layers_of(properties);
        let (errors, mut notices) = file::check(properties, &layers.file);
        let errors = if errors.is_empty() { consistency::check_start(&layers) } else { errors };
        if !errors.is_empty() {
            return Err(errors);
        }

        let config = BrokerConfig::read(layers).map_err(|error| vec![error])?;
        notices.extend(config.network.notices());
        notices.extend(file::unused_prefixes(&config.layers));
        notices.extend(authorization::notice(&config.layers));
        notices.extend(tier::notice(&config.layers));
        Ok((config, notices))
    }

    /// Returns an error for each listener that would accept more clients than the settings for certificates say.
    pub fn client_auth_errors(&self) -> Vec<ConfigError> {
        let listeners = self.network.listeners.iter().chain(&self.network.controller_listeners);
        listeners.filter_map(|listener| check_client_auth(&self.layers, listener).err()).collect()
    }

    /// Fails if this node may not be part of a cluster with ACLs. An empty `authorizer.class.name` lets it ignore them.
    pub fn check_accepts_acls(&self) -> Result<(), ConfigError> {
        authorization::check_accepts_acls(&self.layers)
    }

    /// Fails if a format would choose Kafka's default directory, which a restart can empty.
    pub fn check_names_log_dirs(&self) -> Result<(), ConfigError> {
        let is_named = |name: &str| self.layers.file.get(name).is_some_and(|text| !text.is_empty());
        let has_only_metadata = !self.node.roles.broker && is_named(METADATA_LOG_DIR.name);
        if is_named(LOG_DIRS.name) || is_named(LOG_DIR.name) || has_only_metadata {
            return Ok(());
        }

        let default = self.get(LOG_DIR).join(",");
        let message = format!("`{LOG_DIRS}` is not set, and a restart can delete all records in the default {default}");
        Err(ConfigError::new(message).with_hint(format!("choose a directory, for example `{LOG_DIRS}=/var/lib/yeoul`")))
    }

    /// Returns this configuration with the dynamic settings from the metadata log, for the whole cluster and for this
    /// node. Listeners and other read-only settings keep the values of the file. Invalid dynamic settings are ignored.
    pub fn with_dynamic(&self, cluster: &Overrides, node: &Overrides) -> BrokerConfig {
        let layers = Layers {
            node: in_effect(node, Level::Node),
            cluster: in_effect(cluster, Level::Cluster),
            file: self.layers.file.clone(),
        };
        BrokerConfig {
            node: self.node.clone(),
            network: self.network.clone(),
            authorization: self.authorization.clone(),
            limits: Limits::read(&layers),
            monitoring: self.monitoring.with_dynamic(&layers),
            tier: Tier::read(&layers),
            topics: Topics::read(&layers),
            logs: Logs::read(&layers),
            replication: Replication::read(&layers),
            log_cleaner: LogCleaner::read(&layers),
            groups: Groups::read(&layers),
            group_names: GroupNames::read(&layers),
            consumer_groups: ConsumerGroups::read(&layers),
            share_groups: ShareGroups::read(&layers),
            share_topic: ShareTopic::read(&layers),
            streams_groups: StreamsGroups::read(&layers),
            offsets_topic: OffsetsTopic::read(&layers),
            transactions: Transactions::read(&layers),
            transaction_topic: TransactionTopic::read(&layers),
            layers,
        }
    }

    fn read(layers: Layers) -> Result<BrokerConfig, ConfigError> {
        let node = Node::read(&layers)?;
        let network = Network::read(&layers, &node)?;
        Ok(BrokerConfig {
            monitoring: Monitoring::read(&layers, &network)?,
            network,
            node,
            authorization: Authorization::read(&layers),
            limits: Limits::read(&layers),
            tier: Tier::read(&layers),
            topics: Topics::read(&layers),
            logs: Logs::read(&layers),
            replication: Replication::read(&layers),
            log_cleaner: LogCleaner::read(&layers),
            groups: Groups::read(&layers),
            group_names: GroupNames::read(&layers),
            consumer_groups: ConsumerGroups::read(&layers),
            share_groups: ShareGroups::read(&layers),
            share_topic: ShareTopic::read(&layers),
            streams_groups: StreamsGroups::read(&layers),
            offsets_topic: OffsetsTopic::read(&layers),
            transactions: Transactions::read(&layers),
            transaction_topic: TransactionTopic::read(&layers),
            layers,
        })
    }

    /// The effective value of a setting, for settings without a field in this struct.
    pub fn get<T: ValueType>(&self, key: Key<OfBroker, T>) -> T {
        self.layers.get(key)
    }

    /// The layers from which the values come.
    pub fn values(&self) -> &Layers {
        &self.layers
    }

    /// The properties of a node without a properties file: broker and controller in one process, on the loopback
    /// interface, with replication factors of 1.
    pub fn standalone(data: &Path) -> Properties {
        BrokerConfig::standalone_on(9092, data)
    }

    /// Like [`BrokerConfig::standalone`], with another port for clients. The controller listens on the next port.
    /// With 0, both take free ports.
    pub fn standalone_on(port: u16, data: &Path) -> Properties {
        let data = data.to_string_lossy();
        let controller = if port == 0 { 0 } else { port + 1 };
        Properties::from_iter([
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("listeners", &*format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}")),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", &*format!("1@127.0.0.1:{controller}")),
            ("log.dirs", &data),
            ("offsets.topic.replication.factor", "1"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "1"),
            ("share.coordinator.state.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.min.isr", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
        ])
    }
}

fn layers_of(properties: &Properties) -> Layers {
    Layers { file: file::with_synonyms(properties), ..Layers::default() }
}

#[cfg(test)]
mod tests;
