//! The broker state that all API handlers share.

use std::sync::Arc;

use protocol::{ApiKey, ErrorCode, Uuid};

use crate::api::CreationFailures;
use crate::api::telemetry::client_metrics::ClientMetrics;
use crate::coordinators::groups::{Groups, RegexResolver};
use crate::coordinators::share::StateChannel;
use crate::coordinators::share::coordinators::ShareStates;
use crate::coordinators::share::dead_letters::DeadLetters;
use crate::coordinators::share::deliveries::Deliveries;
use crate::coordinators::topic_creation::TopicCreations;
use crate::coordinators::transactions::producer_ids::ProducerIds;
use crate::coordinators::transactions::{HangingTransactions, Transactions};
use crate::log_dirs::LogDirs;
use crate::membership::Membership;
use crate::meters::Meters;
use crate::meters::traces::Tracer;
use crate::monitoring::changes::ChangeLog;
use crate::monitoring::sampling::Start;
use crate::network::Peer;
use crate::node::Node;
use crate::partitions::fetch_sessions::FetchSessions;
use crate::partitions::moves::Moves;
use crate::partitions::replication::Replicas;
use crate::partitions::{Partition, Partitions};
use crate::security::access::{Access, Authorizer};
use crate::security::audit::AuditTrail;
use crate::security::certificates::Certificates;
use crate::security::client_state::ClientState;
use crate::security::logins::Logins;
use crate::security::quotas::Quotas;

/// The broker state that all API handlers share.
pub struct Broker {
    pub(crate) node: Arc<Node>,
    /// The listeners that use TLS.
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) membership: Arc<Membership>,
    /// None if every client has all permissions.
    pub(crate) authorizer: Option<Arc<Authorizer>>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) moves: Arc<Moves>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) share_states: Arc<ShareStates>,
    pub(crate) share_state_channel: StateChannel,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) hanging_transactions: HangingTransactions,
    /// Matches the regular expressions of consumer groups.
    pub(crate) regex_resolver: RegexResolver,
    /// Requests with a regular expression take turns, so that they use at most one core.
    pub(crate) pattern_turn: tokio::sync::Mutex<()>,
    /// The permits of requests that search records by their timestamp.
    pub(crate) timestamp_lookups: Arc<tokio::sync::Semaphore>,
    pub(crate) topic_creations: TopicCreations,
    pub(crate) creation_failures: CreationFailures,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) client_state: ClientState,
    pub(crate) fetch_sessions: Arc<FetchSessions>,
    pub(crate) deliveries: Deliveries,
    pub(crate) client_metrics: ClientMetrics,
    /// None if the audit trail is off.
    pub(crate) audit: Option<Arc<AuditTrail>>,
    /// None if the program has no console.
    pub(crate) changes: Option<Arc<ChangeLog>>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) logins: Logins,
    pub(crate) meters: Meters,
    pub(crate) start: Start,
    /// The exporter of request spans. None if tracing is disabled.
    pub(crate) tracer: Option<Tracer>,
}

impl Broker {
    /// Returns the current permissions of a client. A denial names `api` in the log.
    pub(crate) fn access(&self, peer: &Arc<Peer>, api: ApiKey) -> Access {
        Access::of(&self.node, self.authorizer.as_ref(), peer, api)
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

    fn partition_of(&self, topic: &metadata::Topic, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        if let Some(partition) = self.partitions.get(topic.id, number) {
            return Ok(partition);
        }
        let known = topic.partition(number).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // The publisher ends a leadership before it publishes the image with the new leader, or without the topic.
        let committed = self.node.quorum.image();
        let latest = committed.image.topics.by_id(topic.id).and_then(|topic| topic.partition(number));
        if latest.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader_epoch != known.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // The partition has no usable log here: either the log cannot be opened or created, or its log directory is offline.
        let own = known.leader == self.node.id;
        let is_offline = known.leader == -1 && !self.is_directory_online(known);
        Err(if own || is_offline { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower })
    }

    /// Whether the log directory of this broker's replica is online. Also true if no directory is assigned.
    fn is_directory_online(&self, partition: &metadata::Partition) -> bool {
        let directory = partition.directory_of(self.node.id);
        metadata::DirectoryId::is_reserved(directory) || self.log_dirs.directories.online_ids().contains(&directory)
    }
}
