//! The defaults of a cluster with a witness. Kafka's defaults of 1 would leave the witness without a task. The properties file wins.

use config::keys::broker::*;
use metadata::ConfigResource;
use protocol::messages::{ConfigRecord, MetadataRecord};

use crate::Context;

/// Returns the replication factor of a new topic whose request has none.
pub(crate) fn replication_factor(context: &Context<'_>) -> i16 {
    let is_set = context.config.values().is_set(DEFAULT_REPLICATION_FACTOR);
    if !is_set && context.image.cluster.witness().is_some() { 2 } else { context.config.topics.replication_factor }
}

/// Raises the minimums of 1 that the cluster has stored before it had a witness. The eligible leader replicas stay valid: with a minimum
/// of 1, only a partition without an ISR has any.
pub(crate) fn raised_minimums(context: &Context<'_>) -> Vec<MetadataRecord> {
    let (file, name) = (&context.config.values().file, MIN_INSYNC_REPLICAS.name);
    let stored = [
        (ConfigResource::all_brokers(), file.text(MIN_INSYNC_REPLICAS)),
        (ConfigResource::topic("__transaction_state"), file.text(TRANSACTION_STATE_LOG_MIN_ISR)),
        (ConfigResource::topic("__share_group_state"), file.text(SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR)),
    ];
    let is_one = |text: Option<&str>| text.map(str::trim) == Some("1");
    let low =
        stored.into_iter().filter(|(it, of_file)| is_one(context.image.configs.get(it, name)) && !is_one(*of_file));
    low.map(|(resource, _)| minimum_of_two(resource)).collect()
}

fn minimum_of_two(resource: ConfigResource) -> MetadataRecord {
    let (name, value) = (MIN_INSYNC_REPLICAS.to_string(), Some("2".to_owned()));
    ConfigRecord { resource_type: resource.resource_type.0, resource_name: resource.name, name, value }.into()
}
