//! The interface between the console and the broker.
//!
//! The console reads the metadata and the sample directly, and filters them with [`Permissions`]. Everything else is a
//! Kafka request that [`Inspector::send`] passes to the normal handlers. ACLs, quotas and the audit trail therefore
//! apply as to any other client.
//!
//! 1. `send` encodes the request, and `api::viewers` runs it with the viewer's principal and address.
//! 2. For another broker, the request travels in the private request RunAsViewer.
//!    That broker accepts it only from a registered broker.
//! 3. `monitoring::changes` notes the author of each successful change.
//!
//! The futures that reach deep into the broker are boxed. Otherwise, the console would compile their code again, and
//! prove for each of its routes that they are `Send`.

mod login;
mod login_mode;
mod send;
mod sockets;

use std::net::SocketAddr;
use std::sync::Arc;

use authorizer::{Check, Operation, ResourceType};
use config::{BrokerConfig, ConfigError};
use futures::future::BoxFuture;
use host::Host;
use metadata::Image;
use protocol::{ApiKey, Principal, UserGroups};
use tokio::sync::Semaphore;

pub use crate::monitoring::changes::{Change, Changes, Event, SettingOwner};
pub use login::{AcceptedLogin, BEARER_CHALLENGE, Credential, LoginError};
pub use login_mode::{LoginMode, NoLogin, is_secured, listener_without_groups, scram_mechanisms};
pub(crate) use login_mode::{authenticates, has_tls};
pub use sasl::http::{basic_login, bearer_token};
pub(crate) use send::Handlers;
pub use send::{CLIENT_ID, SendError};

use crate::Broker;
use crate::monitoring::status::{BrokerStatus, Serving, Stage};
use crate::network::{Identity, Peer};
use crate::security::access::Access;

/// The other end of an HTTP connection. Each request has it as an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpPeer {
    /// The address of the browser, or of a proxy.
    pub address: SocketAddr,
    /// Whether the connection uses HTTPS.
    pub uses_tls: bool,
}

/// A user of the console, as ACLs, quotas and the audit trail see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Viewer {
    /// `User:ANONYMOUS` without a login.
    pub principal: Principal,
    /// The groups in its OAuth token. `None` for any other login.
    pub groups: Option<Arc<UserGroups>>,
    /// The address of the HTTP connection.
    pub address: SocketAddr,
}

impl Viewer {
    /// Returns a viewer without a login.
    pub fn anonymous(address: SocketAddr) -> Viewer {
        Viewer { principal: Principal::anonymous(), groups: None, address }
    }

    /// Returns the viewer as a client of the inter-broker listener, which is the only listener that all brokers have.
    pub(crate) fn peer(&self, broker: &Broker) -> Arc<Peer> {
        let identity = Identity::new(self.principal.clone(), self.groups.clone(), false);
        Arc::new(Peer::without_connection(
            self.address,
            broker.node.inter_broker_listener().unwrap_or_default(),
            identity,
        ))
    }
}

/// Whether the node can show the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The broker loads its logs, or waits for the controllers.
    Starting,
    /// The broker serves clients.
    Serving,
    /// The broker shuts down.
    Stopping,
    /// The node is not a broker, so it never shows the cluster.
    ControllerOnly,
    /// The same for a witness.
    Witness,
}

/// The permissions of a viewer at one moment. The checks take no lock and log nothing.
#[derive(Clone)]
pub struct Permissions(pub(super) Option<Access>);

impl Permissions {
    /// Whether the ACLs allow an operation, directly or by implication. The cluster needs no name.
    pub fn allows(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.0.as_ref().is_some_and(|access| access.allows_operation(operation, resource, name))
    }

    /// Whether an ACL denies an operation, so that no further ACL can allow it. The cluster needs no name.
    pub fn is_denied(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.0.as_ref().is_some_and(|access| access.is_denied(operation, resource, name))
    }

    /// Whether a check from [`authorizer::checks`] passes.
    pub fn passes(&self, check: Check, name: &str) -> bool {
        self.0.as_ref().is_some_and(|access| access.allows(check, name))
    }

    /// Returns a number that changes when the permissions of this viewer may have changed.
    pub fn fingerprint(&self) -> u128 {
        self.0.as_ref().map_or(0, Access::fingerprint)
    }

    /// Whether a check can fail. False without an authorizer, and for super users.
    pub fn is_restricted(&self) -> bool {
        self.0.as_ref().is_none_or(Access::is_restricted)
    }
}

/// The console's access to a node, from its start to its shutdown. Clones are cheap.
#[derive(Clone)]
pub struct Inspector(Arc<Shared>);

struct Shared {
    host: Host,
    status: Arc<BrokerStatus>,
    /// The settings of the properties file.
    initial_config: Arc<BrokerConfig>,
    is_loopback: bool,
    login_mode: LoginMode,
    /// The name of the listener whose rules verify OAuth tokens.
    token_listener: Option<String>,
    /// Has one permit, so that the signatures of tokens use at most one core.
    token_turn: Semaphore,
    password_checks: login::PasswordChecks,
}

impl Inspector {
    /// `address` is the bound address of the HTTP listener.
    pub(crate) fn new(
        host: &Host,
        config: &BrokerConfig,
        status: &Arc<BrokerStatus>,
        address: SocketAddr,
    ) -> Result<Inspector, ConfigError> {
        let is_loopback = address.ip().to_canonical().is_loopback();
        Ok(Inspector(Arc::new(Shared {
            host: host.clone(),
            status: Arc::clone(status),
            initial_config: Arc::new(config.clone()),
            is_loopback,
            login_mode: LoginMode::of(config, is_loopback)?,
            token_listener: login_mode::token_listener(config).map(|listener| listener.name.clone()),
            token_turn: Semaphore::new(1),
            password_checks: login::PasswordChecks::new(&*host.random),
        })))
    }

    /// Returns the state of the node. Outside of [`State::Serving`], the metadata is empty, and all requests and
    /// permission checks fail.
    pub fn state(&self) -> State {
        match self.0.status.stage() {
            _ if !self.0.initial_config.node.roles.broker => State::ControllerOnly,
            _ if self.0.initial_config.node.roles.witness => State::Witness,
            Stage::Starting => State::Starting,
            Stage::Serving(_) => State::Serving,
            Stage::Stopping => State::Stopping,
        }
    }

    pub(crate) fn serving(&self) -> Option<Arc<Serving>> {
        let Stage::Serving(serving) = self.0.status.stage() else { return None };
        self.0.initial_config.node.roles.broker.then_some(serving)
    }

    fn broker(&self) -> Option<Arc<Broker>> {
        self.serving().map(|serving| Arc::clone(&serving.broker))
    }

    /// Returns `node.id`.
    pub fn node_id(&self) -> i32 {
        self.0.initial_config.node.id
    }

    /// Returns the cluster id, while the broker serves clients.
    pub fn cluster_id(&self) -> Option<String> {
        self.broker().map(|broker| broker.node.cluster_id.clone())
    }

    /// Returns the current settings of this node. They contain passwords: show only the result of DescribeConfigs.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.broker().map_or_else(|| Arc::clone(&self.0.initial_config), |broker| broker.node.config())
    }

    /// Returns the metadata that this broker has applied. The copy shares its memory with the broker.
    pub fn image(&self) -> Image {
        self.broker().map(|broker| broker.node.published().image.clone()).unwrap_or_default()
    }

    /// Returns `yeoul.topic.replicas.min`: the fewest replicas of a new topic.
    pub fn replicas_min(&self) -> usize {
        controller::replicas_min(&self.config(), &self.image()).unsigned_abs().into()
    }

    /// Returns whether a topic is protected from deletion, by `yeoul.deletion.protection` or by default.
    pub fn is_protected(&self, topic: &str) -> bool {
        controller::refuses_deletion(&self.image(), topic)
    }

    /// Returns for how many milliseconds the store would keep a topic's copy after its deletion.
    pub fn kept_retention_ms(&self, topic: &metadata::Topic) -> i64 {
        controller::kept_retention_ms(&self.image(), &self.config(), topic)
    }

    /// Returns the clock and the source of random bytes.
    pub fn host(&self) -> &Host {
        &self.0.host
    }

    /// Returns the current time in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.0.host.clock.now_ms()
    }

    /// Whether only programs on this machine can connect to the HTTP listener.
    pub fn is_loopback(&self) -> bool {
        self.0.is_loopback
    }

    /// Returns how viewers log in. It does not change while the node runs.
    pub fn login_mode(&self) -> &LoginMode {
        &self.0.login_mode
    }

    /// Returns the listener that the commands on a page should use, with the address that this broker advertises for
    /// it.
    pub fn bootstrap_listener(&self) -> Option<config::Listener> {
        let image = self.image();
        let config = self.config();
        let name = login_mode::command_listener(&config)?.name.clone();
        let endpoint = image.cluster.broker(self.node_id())?.end_points.iter().find(|it| it.name == name)?;
        let protocol = config.network.listeners.iter().find(|listener| listener.name == name)?.protocol;
        Some(config::Listener { name, host: endpoint.host.clone(), port: endpoint.port, protocol })
    }

    /// Returns the current permissions of a viewer. Use one result for all rows of a page.
    pub fn permissions(&self, viewer: &Viewer) -> Permissions {
        Permissions(self.broker().map(|broker| broker.access(&viewer.peer(&broker), ApiKey::METADATA)))
    }

    /// Returns the last 1,000 changes in the cluster, without those of resources that the viewer may not describe.
    ///
    /// Waits up to 50 ms for the other brokers and the metadata log, or up to 1 s if no recent call has loaded them.
    pub fn changes<'a>(&'a self, viewer: &'a Viewer) -> BoxFuture<'a, Changes> {
        Box::pin(async move {
            let Some(broker) = self.broker() else { return Changes::default() };
            let mut changes = crate::monitoring::changes::of_cluster(&broker).await;
            let permissions = self.permissions(viewer);
            changes.list.retain(|change| change.event.is_visible(&permissions));
            changes
        })
    }
}

pub(crate) use login_mode::tls_listener;
