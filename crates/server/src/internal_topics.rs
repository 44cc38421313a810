//! Kafka's internal topics and their settings. Pure.

use config::BrokerConfig;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

/// The topic of the metadata log.
pub(crate) const METADATA: &str = "__cluster_metadata";
/// The topic of committed offsets.
pub(crate) const CONSUMER_OFFSETS: &str = "__consumer_offsets";

const INTERNAL: [&str; 3] = [CONSUMER_OFFSETS, "__transaction_state", "__share_group_state"];

/// Whether a topic is internal in Kafka's sense.
pub(crate) fn is_internal(topic: &str) -> bool {
    INTERNAL.contains(&topic)
}

/// Returns the request that creates a topic automatically: with the broker's defaults, or with Kafka's settings for internal topics.
pub(crate) fn creatable(config: &BrokerConfig, name: String) -> CreatableTopic {
    if name == CONSUMER_OFFSETS {
        return consumer_offsets(config);
    }
    // As in Kafka, the controller's defaults apply unless this broker has its own (KIP-1211).
    let is_set = |name| config.values().is_set(name);
    let num_partitions = if is_set("num.partitions") { config.topics.partitions } else { -1 };
    let replication_factor = if is_set("default.replication.factor") { config.topics.replication_factor } else { -1 };
    CreatableTopic { name, num_partitions, replication_factor, ..Default::default() }
}

fn consumer_offsets(config: &BrokerConfig) -> CreatableTopic {
    let offsets = &config.offsets_topic;
    let settings = [
        ("compression.type", "producer".to_owned()),
        ("cleanup.policy", "compact".to_owned()),
        ("segment.bytes", offsets.segment_bytes.to_string()),
    ];
    let setting = |(name, value): (&str, String)| CreatableTopicConfig { name: name.to_owned(), value: Some(value) };
    CreatableTopic {
        name: CONSUMER_OFFSETS.to_owned(),
        num_partitions: offsets.partitions,
        replication_factor: offsets.replication_factor,
        configs: settings.into_iter().map(setting).collect(),
        ..Default::default()
    }
}
