//! Finds the partition that a request names, or the error that explains why this broker does not serve it.

use std::sync::Arc;

use protocol::{ErrorCode, Uuid};

use super::fetch_sessions::{PartitionKey, TopicKey};
use super::tier::TierReader;
use super::{Partition, Partitions};
use crate::membership::health;

impl Partitions {
    /// Returns a reader that continues in the tier.
    pub(crate) fn reader(&self) -> TierReader<'_> {
        TierReader { node: &self.node, tier: &self.tier }
    }

    /// Returns a partition that this broker leads.
    pub(crate) fn by_name(&self, topic: &str, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.node.published();
        let known = published.image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.partition_of(known, number)
    }

    /// Returns a partition that this broker leads, by topic id.
    pub(crate) fn by_id(&self, topic_id: Uuid, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.node.published();
        let known = published.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        self.partition_of(known, number)
    }

    /// Returns a partition that this node leads or follows.
    pub(crate) fn in_any_role(&self, (topic, number): &PartitionKey) -> Result<Arc<Partition>, ErrorCode> {
        let topic_id = match topic {
            TopicKey::Name(name) => self.node.published().image.topics.by_name(name).map(|topic| topic.id),
            TopicKey::Id(id) => Some(*id),
        };
        topic_id.and_then(|id| self.served.in_any_role(id, *number)).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Fails with `NOT_LEADER_OR_FOLLOWER` if a client must not read a partition here, because another broker can have
    /// a newer state.
    pub(crate) fn check_current(&self, partition: &Partition) -> Result<(), ErrorCode> {
        if !health::refuses_reads(&self.node) {
            return Ok(());
        }
        partition.check(|rules| {
            if partition.leads && !rules.has_successor() { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
        })
    }

    fn partition_of(&self, topic: &metadata::Topic, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        if let Some(partition) = self.served.get(topic.id, number) {
            return Ok(partition);
        }

        let known = topic.partition(number).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // The publisher ends a leadership before it publishes the image with the new leader, or without the topic.
        let committed = self.node.quorum.image();
        let latest = committed.image.topics.by_id(topic.id).and_then(|topic| topic.partition(number));
        if latest.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader_epoch != known.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        // The partition has no usable log here: either the log cannot be opened or created, or its log directory is
        // offline.
        let own = known.leading_broker() == Some(self.node.id);
        let is_offline = known.leader == -1 && !self.is_directory_online(known);
        Err(if own || is_offline { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower })
    }

    /// Whether the log directory of this broker's replica is online. Also true if no directory is assigned.
    fn is_directory_online(&self, partition: &metadata::Partition) -> bool {
        let directory = partition.directory_of(self.node.id);
        metadata::DirectoryId::is_reserved(directory) || self.directories.online_ids().contains(&directory)
    }
}
