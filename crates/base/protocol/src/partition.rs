//! The two ways to identify a partition: by the name of its topic, and by the id of its topic.

use std::fmt;
use std::sync::Arc;

use crate::Uuid;

/// A partition, identified by topic name and number. Sorts by name, then by number. Prints as `orders-3`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Number of the partition, from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates the identifier. Allocates unless `topic` is an `Arc<str>`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A partition, identified by topic id and number. Sorts by id, then by number.
///
/// A topic that is deleted and created again has a new id (KIP-516).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionId {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Number of the partition, from 0.
    pub partition: i32,
}

impl PartitionId {
    /// Creates the identifier.
    pub const fn new(topic_id: Uuid, partition: i32) -> PartitionId {
        PartitionId { topic_id, partition }
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;

    #[test]
    fn partitions_sort_by_topic_and_then_by_number() {
        assert!(TopicPartition::new("a", 2) < TopicPartition::new("a", 10));
        assert!(TopicPartition::new("a", 10) < TopicPartition::new("b", 0));
        assert!(PartitionId::new(Uuid([1; 16]), 10) < PartitionId::new(Uuid([2; 16]), 0));
    }

    #[test]
    fn a_partition_has_the_hash_of_its_pair() {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        assert_eq!(hasher.hash_one(TopicPartition::new("a", 2)), hasher.hash_one(("a", 2)));
        assert_eq!(hasher.hash_one(PartitionId::new(Uuid([1; 16]), 2)), hasher.hash_one((Uuid([1; 16]), 2)));
    }

    #[test]
    fn a_hyphen_separates_the_topic_from_the_number() {
        assert_eq!(TopicPartition::new("orders", 3).to_string(), "orders-3");
        assert_eq!(PartitionId::new(Uuid::ZERO, 3).to_string(), "AAAAAAAAAAAAAAAAAAAAAA-3");
    }
}
