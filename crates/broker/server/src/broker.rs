//! The broker state that all API handlers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use client::ClientOptions;
use config::{BrokerConfig, Overrides};
use controller::{Context, Decision};
use host::Host;
use metadata::ConfigResource;
use net::Sockets;
use protocol::messages::RegisterBrokerRecord;
use protocol::messages::register_broker_record::BrokerEndpoint;
use protocol::{ErrorCode, Listener, Uuid};
use quorum::{Changed, CommittedImage, Quorum, QuorumError, watch};
use thiserror::Error;

use crate::api::AutomaticTopics;
use crate::api::telemetry::client_metrics::ClientMetrics;
use crate::coordinators::groups::{Groups, RegexResolver};
use crate::coordinators::share::StateChannel;
use crate::coordinators::share::coordinators::ShareStates;
use crate::coordinators::share::dead_letters::DeadLetters;
use crate::coordinators::share::deliveries::Deliveries;
use crate::coordinators::transactions::producer_ids::ProducerIds;
use crate::coordinators::transactions::{HangingTransactions, Transactions};
use crate::log_dirs::directories::Directories;
use crate::log_dirs::producer_memory::ProducerMemory;
use crate::membership::Membership;
use crate::meters::Meters;
use crate::meters::traces::Tracer;
use crate::monitoring::changes::ChangeLog;
use crate::monitoring::sampling::Start;
use crate::node::broker_channel::BrokerChannel;
use crate::node::controller_channel::ControllerChannel;
use crate::node::loggers::Loggers;
use crate::node::memory::MemoryShares;
use crate::node::outgoing::{Outgoing, Route};
use crate::partitions::fetch_sessions::FetchSessions;
use crate::partitions::moves::Moves;
use crate::partitions::replication::Replicas;
use crate::partitions::{Partition, Partitions};
use crate::security::access::Authorizer;
use crate::security::audit::AuditTrail;
use crate::security::certificates::Certificates;
use crate::security::client_state::ClientState;
use crate::security::logins::Logins;
use crate::security::quotas::Quotas;

/// The error for a metadata change that failed.
#[derive(Debug, Error)]
pub enum ChangeError {
    /// The quorum did not commit the change.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
    /// The active controller did not respond, for this reason. It may still commit the change.
    #[error("no response from the active controller: {0}")]
    Unanswered(String),
    /// The active controller rejected the request as a whole.
    #[error("the active controller rejected the request with {}", .0.name())]
    Rejected(ErrorCode),
}

impl ChangeError {
    /// Returns the error code for the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            ChangeError::Quorum(QuorumError::NotController | QuorumError::Stopped) | ChangeError::Stopping => {
                ErrorCode::NotController
            }
            ChangeError::Quorum(QuorumError::Voters(_)) => ErrorCode::InvalidUpdateVersion,
            ChangeError::Quorum(_) => ErrorCode::KafkaStorageError,
            ChangeError::Unanswered(_) => ErrorCode::RequestTimedOut,
            ChangeError::Rejected(ErrorCode::UnsupportedVersion) => ErrorCode::UnsupportedVersion,
            // Other codes describe this broker, not its client.
            ChangeError::Rejected(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// The broker state that all API handlers share.
pub struct Broker {
    pub(crate) host: Host,
    /// Opens the connections to other nodes.
    pub(crate) sockets: Arc<dyn Sockets>,
    pub(crate) outgoing: Outgoing,
    /// The listeners that use TLS.
    pub(crate) certificates: Certificates,
    pub(crate) cluster_id: String,
    pub(crate) node_id: i32,
    pub(crate) quorum: Arc<Quorum>,
    pub(crate) membership: Membership,
    /// None if every client has all permissions.
    pub(crate) authorizer: Option<Arc<Authorizer>>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) directories: Arc<Directories>,
    pub(crate) moves: Moves,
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
    pub(crate) controller_channel: ControllerChannel,
    pub(crate) broker_channel: BrokerChannel,
    pub(crate) automatic_topics: AutomaticTopics,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) client_state: ClientState,
    pub(crate) memory: MemoryShares,
    pub(crate) producer_memory: ProducerMemory,
    pub(crate) fetch_sessions: FetchSessions,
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
    /// None if the process log does not belong to the broker.
    pub(crate) loggers: Option<Loggers>,
    pub(crate) published: watch::Receiver<Arc<CommittedImage>>,
    pub(crate) config: Arc<ArcSwap<BrokerConfig>>,
    /// The bound listeners by listener index: first the client listeners, then the controller listeners.
    pub(crate) listeners: Vec<(String, Listener)>,
    pub(crate) epoch: AtomicI64,
    /// Whether segment files are written, and therefore read, with direct I/O.
    pub(crate) bypass_page_cache: bool,
    /// Becomes true when the broker stops.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Broker {
    /// Returns the last metadata image that this broker has applied: its logs exist and its settings are in effect.
    pub(crate) fn published(&self) -> Arc<CommittedImage> {
        self.published.get()
    }

    /// Returns the current configuration.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        self.config.load_full()
    }

    /// Returns the options of a connection to another node. `timeout` limits the connection attempt and each request.
    pub(crate) fn client_options(&self, route: Route, client_id: String, timeout: Duration) -> ClientOptions {
        let (sockets, security) = (Arc::clone(&self.sockets), self.outgoing.security(route));
        ClientOptions {
            client_id,
            connect_timeout: timeout,
            request_timeout: timeout,
            sockets,
            security,
            ..Default::default()
        }
    }

    /// Returns the dynamic configuration of a resource.
    pub(crate) fn overrides(&self, resource: &ConfigResource) -> Overrides {
        overrides_in(&self.published(), resource)
    }

    /// Returns the epoch of this broker's registration, or -1 before the registration.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Lets the controller decide a change, and waits until the change is committed and applied by this broker.
    pub(crate) async fn change<R: Send>(
        &self,
        decide: impl FnOnce(&mut Context<'_>, i64) -> Decision<R> + Send,
    ) -> Result<R, ChangeError> {
        let changed = self.commit(decide).await?;
        self.await_published(changed.offset).await?;
        Ok(changed.reply)
    }

    /// Like [`change`](Broker::change), but does not wait for the publisher, which a slow log directory can delay.
    pub(crate) async fn commit<R: Send>(
        &self,
        decide: impl FnOnce(&mut Context<'_>, i64) -> Decision<R> + Send,
    ) -> Result<Changed<R>, QuorumError> {
        let (config, random) = (self.config(), Arc::clone(&self.host.random));
        self.quorum
            .change(move |image, next_offset| {
                let mut draw = || random.next_u64();
                let mut context = Context { image, config: &config, random: &mut draw };
                let Decision { records, reply } = decide(&mut context, next_offset);
                (records, reply)
            })
            .await
    }

    pub(crate) async fn await_published(&self, offset: i64) -> Result<(), ChangeError> {
        let mut published = self.published.clone();
        let reached = published.wait_for(|image| image.offset >= offset).await;
        reached.map(drop).map_err(|_| ChangeError::Stopping)
    }

    /// Returns a partition that this broker leads.
    pub(crate) fn partition_by_name(&self, topic: &str, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.published();
        let known = published.image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.partition_of(known, number)
    }

    /// Returns a partition that this broker leads, by topic id.
    pub(crate) fn partition_by_id(&self, topic_id: Uuid, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let published = self.published();
        let known = published.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        self.partition_of(known, number)
    }

    fn partition_of(&self, topic: &metadata::Topic, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        if let Some(partition) = self.partitions.get(topic.id, number) {
            return Ok(partition);
        }
        let known = topic.partition(number).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // The publisher ends a leadership before it publishes the image with the new leader, or without the topic.
        let committed = self.quorum.image();
        let latest = committed.image.topics.by_id(topic.id).and_then(|topic| topic.partition(number));
        if latest.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader_epoch != known.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // The partition has no usable log here: either the log cannot be opened or created, or its log directory is offline.
        let own = known.leader == self.node_id;
        let is_offline = known.leader == -1 && !self.is_directory_online(known);
        Err(if own || is_offline { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower })
    }

    /// Whether the log directory of this broker's replica is online. Also true if no directory is assigned.
    fn is_directory_online(&self, partition: &metadata::Partition) -> bool {
        let directory = partition.directory_of(self.node_id);
        metadata::DirectoryId::is_reserved(directory) || self.directories.online_ids().contains(&directory)
    }

    /// Returns the kind of a listener by its index.
    pub(crate) fn listener_kind(&self, listener: usize) -> Listener {
        self.listeners.get(listener).map_or(Listener::Broker, |(_, kind)| *kind)
    }

    /// Returns the name of a listener by its index.
    pub(crate) fn listener_name(&self, listener: usize) -> &str {
        self.listeners.get(listener).map_or("", |(name, _)| name)
    }

    /// Returns the index of the inter-broker listener. None on a node that is not a broker.
    pub(crate) fn inter_broker_listener(&self) -> Option<usize> {
        let config = self.config.load();
        let is_it = |(name, kind): &(String, Listener)| {
            *kind == Listener::Broker && *name == config.network.inter_broker_listener
        };
        self.listeners.iter().position(is_it)
    }

    /// Returns the endpoint of a broker for clients that connect through this listener.
    pub(crate) fn endpoint_of<'a>(
        &self,
        registered: &'a RegisterBrokerRecord,
        listener: usize,
    ) -> Option<&'a BrokerEndpoint> {
        let name = self.listener_name(listener);
        registered.end_points.iter().find(|endpoint| endpoint.name == name)
    }
}

/// Returns the dynamic configuration of a resource in a metadata image.
pub(crate) fn overrides_in(committed: &CommittedImage, resource: &ConfigResource) -> Overrides {
    let of = committed.image.configs.of(resource);
    of.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
