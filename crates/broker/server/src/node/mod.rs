//! Layer 1: what every part of a node needs: its identity, settings and metadata, and the way to other nodes.
//! [`Node`] holds them.
//!
//! | module | task |
//! |---|---|
//! | `controller_channel`, `broker_channel` | requests to the active controller and to other brokers |
//! | `connection_pool`, `outgoing` | the connections for these requests, with TLS and SASL |
//! | `hold` | delays all writes while a round takes a restore point |
//! | `health` | whether the disks and the links of this node work |
//! | `tier_store` | opens the store of the tiered topics, and checks its identity and its owner |
//! | `scheduler` | starts, names and stops the background jobs |
//! | `retry` | the pauses and the warnings of a repeated operation |
//! | `listeners` | binds the listeners |
//! | `internal_topics`, `memory` | the settings of Kafka's internal topics, and the shares of the memory (pure) |
//! | `loggers` | the log levels that clients can change |
//! | `long_work`, `inbox` | long work on a tokio worker, and messages for a task |

pub(crate) mod broker_channel;
pub(crate) mod connection_pool;
pub(crate) mod controller_channel;
pub(crate) mod health;
pub(crate) mod hold;
pub(crate) mod inbox;
pub(crate) mod internal_topics;
pub(crate) mod listeners;
pub(crate) mod loggers;
pub(crate) mod long_work;
pub(crate) mod memory;
pub(crate) mod outgoing;
pub(crate) mod tier_store;

mod change_error;
mod retry;
mod scheduler;
mod start_error;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use client::ClientOptions;
use config::{BrokerConfig, Overrides};
use controller::{Context, Decision, Requester};
use host::Host;
use metadata::ConfigResource;
use net::Sockets;
use protocol::Listener;
use protocol::messages::RegisterBrokerRecord;
use protocol::messages::register_broker_record::BrokerEndpoint;
use quorum::{CommittedChange, CommittedImage, Quorum, QuorumError};
use tasks::watch;

use broker_channel::BrokerChannel;
pub use change_error::ChangeError;
use controller_channel::ControllerChannel;
use loggers::Loggers;
use memory::{MemoryShares, Parallelism};
use outgoing::{Outgoing, Route};
pub(crate) use retry::{Rest, Retry};
pub(crate) use scheduler::{LastSuccess, Phase, Scheduler, Shutdown};
pub use start_error::StartError;

/// The identity of this process in its cluster, and its view of the cluster.
pub(crate) struct Node {
    /// `node.id`.
    pub(crate) id: i32,
    pub(crate) cluster_id: String,
    /// The epoch of the broker's registration, or -1.
    pub(crate) epoch: AtomicI64,
    pub(crate) host: Host,
    pub(crate) memory: MemoryShares,
    pub(crate) parallelism: Parallelism,
    pub(crate) config: Arc<ArcSwap<BrokerConfig>>,
    pub(crate) quorum: Arc<Quorum>,
    /// The metadata that this node has applied. It can lag behind the committed metadata in `quorum`.
    pub(crate) published: watch::Receiver<Arc<CommittedImage>>,
    /// The bound listeners by listener index: first the client listeners, then the controller listeners.
    pub(crate) listeners: Vec<(String, Listener)>,
    /// Opens the connections to other nodes.
    pub(crate) sockets: Arc<dyn Sockets>,
    pub(crate) outgoing: Outgoing,
    pub(crate) controller_channel: ControllerChannel,
    pub(crate) broker_channel: BrokerChannel,
    pub(crate) health: health::Health,
    /// Closed while a round takes a restore point. Writers use [`Node::pass_hold`].
    pub(crate) hold: hold::TimedGate,
    /// Use [`Node::tier_store`], which opens it.
    pub(crate) tier_store: tier_store::StoreState,
    /// None if the process log does not belong to the broker.
    pub(crate) loggers: Option<Loggers>,
    pub(crate) scheduler: Arc<Scheduler>,
    /// Becomes true in [`Phase::Broker`] of the shutdown. Requests then stop waiting.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Node {
    /// Whether this node has `process.roles=witness`.
    pub(crate) fn is_witness(&self) -> bool {
        self.config().node.roles.witness
    }

    /// Returns the last metadata image that this broker has applied: its logs exist and its settings are in effect.
    pub(crate) fn published(&self) -> Arc<CommittedImage> {
        self.published.get()
    }

    /// Returns a check of whether the published settings are current. The check does not keep the node alive.
    pub(crate) fn settings_lease(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let lease = self.quorum.lease();
        let published = self.published.clone();
        let clock = Arc::clone(&self.host.clock);
        move || lease.covers(published.get().offset, clock.uptime_ms())
    }

    /// Returns the current configuration.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        self.config.load_full()
    }

    /// Returns the options of a connection to another node. `timeout` limits the connection attempt and each request.
    pub(crate) fn client_options(&self, route: Route, client_id: String, timeout: Duration) -> ClientOptions {
        let sockets = Arc::clone(&self.sockets);
        let security = self.outgoing.security(route);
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

    /// Like [`change`](Node::change), for a request that can leave kept copies. They count for the requester.
    pub(crate) async fn change_for<R: Send>(
        &self,
        requester: Requester<'_>,
        decide: impl FnOnce(&mut Context<'_>, i64) -> Decision<R> + Send,
    ) -> Result<R, ChangeError> {
        let charge = move |context: &Context<'_>, Decision { mut records, reply }| {
            if let Err(refusal) = controller::charge_copies(context.image, &mut records, requester) {
                return Decision { records: Vec::new(), reply: Err(refusal) };
            }
            Decision { records, reply: Ok(reply) }
        };

        let changed = self.commit_checked(decide, charge).await?;
        self.await_published(changed.offset).await?;
        changed.reply.map_err(ChangeError::Refused)
    }

    /// Like [`change`](Node::change), but does not wait for the publisher, which a slow log directory can delay.
    pub(crate) async fn commit<R: Send>(
        &self,
        decide: impl FnOnce(&mut Context<'_>, i64) -> Decision<R> + Send,
    ) -> Result<CommittedChange<R>, QuorumError> {
        self.commit_checked(decide, |_, decision| decision).await
    }

    /// `check` gets the decision with its kept copies, and can replace it.
    async fn commit_checked<R: Send, C: Send>(
        &self,
        decide: impl FnOnce(&mut Context<'_>, i64) -> Decision<R> + Send,
        check: impl FnOnce(&Context<'_>, Decision<R>) -> Decision<C> + Send,
    ) -> Result<CommittedChange<C>, QuorumError> {
        let config = self.config();
        let now_ms = self.host.clock.now_ms();
        let random = Arc::clone(&self.host.random);
        self.quorum
            .change(move |image, next_offset| {
                let mut draw = || random.next_u64();
                let mut context = Context { image, config: &config, random: &mut draw };
                let Decision { records, reply } = decide(&mut context, next_offset);
                let records = controller::keep_copies(&mut context, records, now_ms);
                let checked = check(&context, Decision { records, reply });
                (checked.records, checked.reply)
            })
            .await
    }

    pub(crate) async fn await_published(&self, offset: i64) -> Result<(), ChangeError> {
        let mut published = self.published.clone();
        let reached = published.wait_for(|image| image.offset >= offset).await;
        reached.map(drop).map_err(|_| ChangeError::Stopping)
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

/// Returns the settings that are in effect for a topic. After a takeover, `min.insync.replicas` counts as 1.
pub(crate) fn topic_settings(committed: &CommittedImage, config: &BrokerConfig, topic: &str) -> config::TopicConfig {
    let mut settings = config::TopicConfig::resolve(config, &overrides_in(committed, &ConfigResource::topic(topic)));
    if committed.image.features.is_taken_over() {
        settings.min_insync_replicas = 1;
    }
    settings
}

/// Returns the dynamic configuration of a resource in a metadata image.
pub(crate) fn overrides_in(committed: &CommittedImage, resource: &ConfigResource) -> Overrides {
    let of = committed.image.configs.of(resource);
    of.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
