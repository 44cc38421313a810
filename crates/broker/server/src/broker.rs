//! The state that handlers, coordinators and monitoring share, and the lookups that need several layers.

use std::sync::Arc;

use protocol::{ApiKey, ErrorCode, Uuid};

use crate::api::ApiState;
use crate::coordinators::Coordinators;
use crate::log_dirs::LogDirs;
use crate::lookups::Lookups;
use crate::membership::{Membership, health};
use crate::meters::Meters;
use crate::monitoring::Monitoring;
use crate::network::Peer;
use crate::node::Node;
use crate::partitions::fetch_sessions::{PartitionKey, TopicKey};
use crate::partitions::tier::TierReader;
use crate::partitions::{Partition, Partitions};
use crate::points::Points;
use crate::schemas::Schemas;
use crate::security::Security;
use crate::security::access::Access;

/// The state of a running node: a field for each folder that has state.
pub(crate) struct Broker {
    pub(crate) node: Arc<Node>,
    pub(crate) meters: Meters,
    pub(crate) security: Security,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) partitions: Partitions,
    pub(crate) coordinators: Coordinators,
    pub(crate) schemas: Schemas,
    pub(crate) lookups: Lookups,
    pub(crate) points: Points,
    pub(crate) monitoring: Monitoring,
    pub(crate) api: ApiState,
}

impl Broker {
    /// Returns the current permissions of a client. A denial names `api` in the log.
    pub(crate) fn access(&self, peer: &Arc<Peer>, api: ApiKey) -> Access {
        Access::of(&self.node, self.security.authorizer.as_ref(), peer, api)
    }

    pub(crate) fn reader(&self) -> TierReader<'_> {
        TierReader { node: &self.node, tier: &self.partitions.tier }
    }

    /// Returns a partition that this broker leads.
    pub(crate) fn partition_by_name(&self, topic: &str, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.node.published();
        let known = published.image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.partition_of(known, number)
    }

    /// Returns a partition that this broker leads, by topic id.
    pub(crate) fn partition_by_id(&self, topic_id: Uuid, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.node.published();
        let known = published.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        self.partition_of(known, number)
    }

    /// Returns a partition that this node leads or follows.
    pub(crate) fn partition_in_any_role(&self, (topic, number): &PartitionKey) -> Result<Arc<Partition>, ErrorCode> {
        let topic_id = match topic {
            TopicKey::Name(name) => self.node.published().image.topics.by_name(name).map(|topic| topic.id),
            TopicKey::Id(id) => Some(*id),
        };
        topic_id.and_then(|id| self.partitions.served.in_any_role(id, *number)).ok_or(ErrorCode::NotLeaderOrFollower)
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
        if let Some(partition) = self.partitions.served.get(topic.id, number) {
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
        metadata::DirectoryId::is_reserved(directory) || self.log_dirs.directories.online_ids().contains(&directory)
    }
}
