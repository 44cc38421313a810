//! The cluster metadata that groups depend on.

use std::sync::Arc;

use config::keys::{Key, OfGroup};
use metadata::{Image, Topic};
use protocol::PartitionId;
use twox_hash::XxHash3_64;

use crate::Growth;

/// The version of Kafka's hash function for topics.
const TOPIC_HASH_VERSION: u8 = 0;

/// The metadata image of a coordinator. It is not in the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    pub image: Arc<Image>,
    /// Grows when subscriptions may refer to other partitions than before.
    pub version: u64,
    /// The last growths of topics, the oldest first.
    pub growths: Vec<Growth>,
}

/// States are equal if their logs are equal.
impl PartialEq for Catalog {
    fn eq(&self, _: &Catalog) -> bool {
        true
    }
}

impl Catalog {
    /// Returns a numeric setting of a group, if the group overrides the broker's default.
    pub fn group_config(&self, group_id: &str, key: Key<OfGroup, i32>) -> Option<i32> {
        self.image.configs.of_group(group_id).get(key)
    }

    /// Returns the id of a partition, if it exists.
    pub fn partition_id(&self, topic: &str, partition: i32) -> Option<PartitionId> {
        let topic = self.image.topics.by_name(topic)?;
        topic.partition(partition).map(|_| PartitionId::new(topic.id, partition))
    }

    /// Hashes the existing topics among these sorted names (KIP-1101). Apache Kafka computes the same number, so a
    /// group does not rebalance when it moves between the two brokers.
    pub fn metadata_hash<'a>(&self, names: impl Iterator<Item = &'a String>) -> i64 {
        let topics = names.filter_map(|name| self.image.topics.by_name(name));
        let hashes: Vec<u8> = topics.flat_map(|topic| self.topic_hash(topic).to_le_bytes()).collect();
        if hashes.is_empty() { 0 } else { XxHash3_64::oneshot(&hashes).cast_signed() }
    }

    fn topic_hash(&self, topic: &Topic) -> u64 {
        let id = u128::from_be_bytes(topic.id.0);
        let mut bytes = vec![TOPIC_HASH_VERSION];
        bytes.extend([(id >> 64) as u64, id as u64].into_iter().flat_map(u64::to_le_bytes));
        push_text(&mut bytes, &topic.name);
        bytes.extend((topic.partition_count() as u32).to_le_bytes());
        for (number, partition) in topic.partitions() {
            bytes.extend(number.to_le_bytes());
            for rack in self.racks(&partition.replicas) {
                bytes.extend((rack.encode_utf16().count() as u32).to_le_bytes());
                push_text(&mut bytes, rack);
            }
        }
        XxHash3_64::oneshot(&bytes)
    }

    fn racks(&self, brokers: &[i32]) -> Vec<&str> {
        let rack = |id: &i32| self.image.cluster.broker(*id)?.rack.as_deref();
        let mut racks: Vec<&str> = brokers.iter().filter_map(rack).collect();
        racks.sort_unstable();
        racks
    }
}

/// Appends a text as Kafka's hash library does: its UTF-16 units, then their number.
fn push_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    bytes.extend((text.encode_utf16().count() as u32).to_le_bytes());
}
