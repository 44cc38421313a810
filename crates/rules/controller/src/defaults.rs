//! The defaults for replication follow the size of the cluster, unless the file of any node has a value.
//! `docs/internals/decisions/metadata.md#the-defaults-for-replication-follow-the-cluster` has the reasons.

use config::keys::broker::*;
use config::keys::{Key, OfBroker};
use config::{BrokerConfig, Listener};
use metadata::{Cluster, ConfigResource, Image, WITNESS_VERSION};
use protocol::messages::{ConfigRecord, MetadataRecord};

use crate::Context;

/// A node registers the value of its file as the highest level of a feature. The level of the cluster stays 0.
type FileSetting = (Key<OfBroker, i32>, &'static str);
const FACTOR: FileSetting = (DEFAULT_REPLICATION_FACTOR, "yeoul.default.replication.factor");
const MINIMUM: FileSetting = (MIN_INSYNC_REPLICAS, "yeoul.min.insync.replicas");
const REPLICAS_MIN: FileSetting = (YEOUL_TOPIC_REPLICAS_MIN, YEOUL_TOPIC_REPLICAS_MIN.name);

const REPLICAS_MAX: usize = 3;

/// Returns the features with which a node registers the replication settings of its file, each with its lowest and
/// highest level.
pub fn setting_features(config: &BrokerConfig) -> impl Iterator<Item = (&'static str, i16, i16)> {
    let settings = [FACTOR, MINIMUM, REPLICAS_MIN];
    settings.into_iter().filter_map(|(key, feature)| Some((feature, 0, in_file(config, key)?.max(0))))
}

fn in_file(config: &BrokerConfig, key: Key<OfBroker, i32>) -> Option<i16> {
    Some(config.values().file.text(key)?.trim().parse().unwrap_or(i16::MAX))
}

/// Returns the value of this node's file, or else the highest value of the controllers, or else that of the brokers.
fn in_any_file(config: &BrokerConfig, cluster: &Cluster, (key, feature): FileSetting) -> Option<i16> {
    let of_controllers = cluster.controllers().flat_map(|node| &node.features).filter(|it| it.name == feature);
    let of_brokers = cluster.brokers().flat_map(|node| &node.features).filter(|it| it.name == feature);
    in_file(config, key)
        .or_else(|| of_controllers.map(|it| it.max_supported_version).max())
        .or_else(|| of_brokers.map(|it| it.max_supported_version).max())
}

/// Returns `yeoul.topic.replicas.min`: the dynamic value of the cluster, or else that of a node's file, or else 1.
pub fn replicas_min(config: &BrokerConfig, image: &Image) -> i16 {
    // Apache Kafka and older versions store any text.
    let stored = image.configs.of_all_brokers().get(YEOUL_TOPIC_REPLICAS_MIN).filter(|count| *count >= 1);
    match stored {
        Some(count) => i16::try_from(count).unwrap_or(i16::MAX),
        None => in_any_file(config, &image.cluster, REPLICAS_MIN).unwrap_or(1).max(1),
    }
}

/// Returns the replication factor of a new topic whose request has none. It is at least [`replicas_min`].
pub fn default_replication_factor(config: &BrokerConfig, image: &Image) -> i16 {
    let factor = in_any_file(config, &image.cluster, FACTOR).unwrap_or_else(|| replicas_for(&image.cluster, 1));
    factor.max(replicas_min(config, image))
}

/// Returns the replication factor of an internal topic without a setting. A waiting client creates such a topic at the
/// first broker, so it waits for three brokers. Only a combined node that no other machine can join expects a broker
/// for each controller.
pub fn internal_replication_factor(config: &BrokerConfig, cluster: &Cluster) -> i16 {
    let is_local =
        config.node.roles.controller && config.network.controller_listeners.iter().all(Listener::is_loopback);
    let controllers = configured_controllers(config).max(cluster.controllers().count());
    replicas_for(cluster, if is_local { controllers } else { REPLICAS_MAX })
}

/// Returns the number of controllers that the file of this node names.
pub(crate) fn configured_controllers(config: &BrokerConfig) -> usize {
    config.node.voters.len().max(config.node.bootstrap_servers.len())
}

/// Fenced brokers count, because the placement outlasts their outage.
fn replicas_for(cluster: &Cluster, expected_brokers: usize) -> i16 {
    if cluster.has_two_zones() {
        return 2;
    }

    let expected = if cluster.has_witness() { 2 } else { expected_brokers };
    let registered = cluster.brokers().filter(|broker| cluster.accepts_replicas(broker.broker_id)).count();
    registered.max(expected).clamp(1, REPLICAS_MAX) as i16
}

/// Returns the records that store the minimum of a new cluster.
pub(crate) fn first_minimum(config: &BrokerConfig) -> Vec<MetadataRecord> {
    let chosen = in_file(config, MIN_INSYNC_REPLICAS);
    let marker = chosen.is_none().then(|| minimum(ConfigResource::default_minimum_marker(), Some(1)));
    marker.into_iter().chain([minimum(ConfigResource::all_brokers(), chosen.or(Some(1)))]).collect()
}

/// Returns the record that makes the stored minimum final, unless it is final.
pub(crate) fn end_default_minimum(image: &Image) -> Option<MetadataRecord> {
    let marker = ConfigResource::default_minimum_marker();
    let is_default = image.configs.get(&marker, MIN_INSYNC_REPLICAS.name).is_some();
    is_default.then(|| minimum(marker, None))
}

/// Raises stored minimums of 1 after a registration.
/// A witness has no task without that, so it also raises final minimums.
///
/// The eligible leader replicas stay valid: with a minimum of 1, only a partition without an ISR has any.
pub(crate) fn raised_minimums(context: &Context<'_>, has_new_witness: bool) -> Vec<MetadataRecord> {
    let image = context.image;
    let file = &context.config.values().file;
    // Apache Kafka does not register the value of its file.
    let knows_all_files = image.cluster.nodes_without(WITNESS_VERSION).next().is_none();
    let has_spare = has_new_witness || (knows_all_files && image.cluster.brokers().count() >= REPLICAS_MAX);
    let wanted = in_any_file(context.config, &image.cluster, MINIMUM).or(has_spare.then_some(2));

    let is_one = |text: Option<&str>| text.map(str::trim) == Some("1");
    let mut records = Vec::new();
    if wanted.is_some() {
        records.extend(end_default_minimum(image));
    }
    let may_change = has_new_witness || !records.is_empty();
    if may_change && wanted > Some(1) && is_one(image.configs.of_all_brokers().text(MIN_INSYNC_REPLICAS)) {
        records.push(minimum(ConfigResource::all_brokers(), wanted));
    }

    for (topic, of_file) in [
        (ConfigResource::topic("__transaction_state"), file.text(TRANSACTION_STATE_LOG_MIN_ISR)),
        (ConfigResource::topic("__share_group_state"), file.text(SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR)),
    ] {
        if has_new_witness && is_one(image.configs.get(&topic, MIN_INSYNC_REPLICAS.name)) && !is_one(of_file) {
            records.push(minimum(topic, Some(2)));
        }
    }
    records
}

fn minimum(resource: ConfigResource, count: Option<i16>) -> MetadataRecord {
    let name = MIN_INSYNC_REPLICAS.to_string();
    let value = count.map(|count| count.to_string());
    ConfigRecord { resource_type: resource.resource_type.0, resource_name: resource.name, name, value }.into()
}
