//! Identifiers of partitions.

use std::fmt;
use std::sync::Arc;

use protocol::{TopicPartition, Uuid};

/// A partition, identified by topic id as well. A topic that is deleted and created again has a new id (KIP-516).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicIdPartition {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Number of the partition, from 0.
    pub partition: i32,
}

impl TopicIdPartition {
    /// Creates the identifier.
    pub fn new(topic: impl Into<Arc<str>>, topic_id: Uuid, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic: topic.into(), topic_id, partition }
    }

    /// Returns the identifier without the topic id.
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.clone(), partition: self.partition }
    }

    /// Returns the name of the partition's directory.
    pub fn dir_name(&self) -> String {
        super::names::of_partition(&self.topic, self.partition)
    }
}

impl fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
