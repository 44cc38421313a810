//! The connection that carries this broker's registration and heartbeats.
//! The active controller takes its end as a sign of death.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, Connection};
use config::keys::broker::BROKER_SESSION_TIMEOUT_MS;
use controller::{HeartbeatConnection, LifecycleRequest};
use protocol::ErrorCode;
use protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationResponse};
use quorum::{Address, Leadership};
use tokio::time::timeout;

use super::{Membership, active_controller};
use crate::node::Node;
use crate::node::outgoing::Route;

/// The broker in the process of the active controller needs no connection.
const LOCAL: HeartbeatConnection = HeartbeatConnection { id: u64::MAX, is_yeoul: true };
/// The first version of BrokerHeartbeat with offline log directories.
const OFFLINE_SINCE: i16 = 1;
/// The first version of BrokerHeartbeat with cordoned log directories.
const CORDONED_SINCE: i16 = 2;

/// The response to a [`LifecycleRequest`].
pub(super) enum LifecycleResponse {
    Registration(BrokerRegistrationResponse),
    Heartbeat(BrokerHeartbeatResponse),
}

impl LifecycleResponse {
    fn error(&self) -> ErrorCode {
        match self {
            LifecycleResponse::Registration(response) => response.error_code.into(),
            LifecycleResponse::Heartbeat(response) => response.error_code.into(),
        }
    }
}

/// Sends one request at a time to the active controller.
pub(super) struct HeartbeatChannel {
    node: Arc<Node>,
    membership: Arc<Membership>,
    /// The last known leader. It may still lead while this node knows no leader, so its connection stays open.
    leader: Leadership,
    connection: Option<Connection>,
    /// The number of heartbeats that have failed while the disk of the metadata log hangs.
    detours: usize,
    timeout: Duration,
}

impl HeartbeatChannel {
    pub(super) fn new(node: Arc<Node>, membership: Arc<Membership>) -> HeartbeatChannel {
        // A second attempt must fit into the session.
        let timeout = Duration::from_millis(node.config().values().long(BROKER_SESSION_TIMEOUT_MS).unsigned_abs() / 2);
        HeartbeatChannel {
            leader: node.quorum.leadership().get(),
            node,
            membership,
            connection: None,
            detours: 0,
            timeout,
        }
    }

    /// Waits until the idle connection closes or the quorum has another leader.
    pub(super) async fn disconnected(&mut self) {
        tokio::select! {
            biased;
            leader = next_leader(&self.node, self.leader.clone()) => self.leader = leader,
            Some(()) = async { self.connection.as_ref()?.closed().await; Some(()) } => {}
        }
        self.connection = None;
    }

    /// Returns the response, or the reason why there is none.
    pub(super) async fn send(&mut self, request: LifecycleRequest) -> Result<LifecycleResponse, String> {
        let node = Arc::clone(&self.node);
        let response = tokio::select! {
            biased;
            leader = next_leader(&node, self.leader.clone()) => {
                self.leader = leader;
                Err("the metadata quorum has a new leader".to_owned())
            }
            response = timeout(self.timeout, self.exchange(request)) => {
                response.unwrap_or_else(|_| Err("the active controller did not respond in time".to_owned()))
            }
        };

        let is_misled = self.node.health.has_hanging_metadata.get();
        let is_refused = matches!(&response, Ok(LifecycleResponse::Heartbeat(response)) if response.error_code != 0);
        if response.is_err() || (is_refused && (is_misled || self.detours > 0)) {
            self.connection = None;
            self.detours = if is_misled { self.detours + 1 } else { 0 };
        } else if response.as_ref().is_ok_and(|response| response.error() == ErrorCode::NotController) {
            // An outdated DNS answer can have led the connection to another controller.
            self.connection = None;
        }
        response
    }

    async fn exchange(&mut self, request: LifecycleRequest) -> Result<LifecycleResponse, String> {
        let detour = self.detour();
        if detour.is_none() && self.leader.leader_id == Some(self.node.id) {
            return Ok(decide_locally(&self.node, &self.membership, &request).await);
        }
        let address = detour.or(self.leader.address.clone()).ok_or("the metadata quorum has no leader")?;
        self.call(&address, request).await.map_err(|error| error.to_string())
    }

    /// A node cannot learn of a new active controller without a write to its disk. While that disk hangs, it tries the
    /// registered controllers in turn. Otherwise its partitions would wait for the end of a whole further session.
    fn detour(&self) -> Option<Address> {
        let is_lost = self.detours > 0 || self.leader.leader_id == Some(self.node.id);
        if !is_lost || !self.node.health.has_hanging_metadata.get() {
            return None;
        }
        let committed = self.node.quorum.image();
        let config = self.node.config();
        let name = config.network.controller_listener_names.first()?;
        let others = committed.image.cluster.controllers().filter(|known| known.controller_id != self.node.id);
        let endpoints: Vec<_> =
            others.flat_map(|known| &known.end_points).filter(|found| found.name == *name).collect();
        let endpoint = endpoints.get(self.detours.checked_rem(endpoints.len())?)?;
        Some(Address { host: endpoint.host.clone(), port: endpoint.port })
    }

    async fn call(&mut self, address: &Address, request: LifecycleRequest) -> Result<LifecycleResponse, ClientError> {
        let options = || self.node.client_options(Route::Controller, self.node.id.to_string(), self.timeout);
        let connection = match &self.connection {
            Some(connection) => connection,
            None => self.connection.insert(Connection::open(&address.to_string(), options()).await?),
        };
        match request {
            LifecycleRequest::Registration(request) => {
                connection.call(&request).await.map(LifecycleResponse::Registration)
            }
            LifecycleRequest::Heartbeat(mut request) => {
                let version = connection.version::<BrokerHeartbeatRequest>(i16::MAX)?;
                if version < OFFLINE_SINCE {
                    request.offline_log_dirs.clear();
                }
                if version < CORDONED_SINCE {
                    request.cordoned_log_dirs = None;
                }
                connection.call(&request).await.map(LifecycleResponse::Heartbeat)
            }
        }
    }
}

async fn decide_locally(node: &Node, membership: &Membership, request: &LifecycleRequest) -> LifecycleResponse {
    match request {
        LifecycleRequest::Registration(request) => {
            LifecycleResponse::Registration(active_controller::register(node, membership, request).await)
        }
        LifecycleRequest::Heartbeat(request) => {
            LifecycleResponse::Heartbeat(active_controller::heartbeat(node, membership, request, LOCAL).await)
        }
    }
}

pub(super) async fn next_leader(node: &Node, known: Leadership) -> Leadership {
    match node.quorum.leadership().wait_for(|next| next.leader_id.is_some() && *next != known).await {
        Ok(next) => next,
        Err(_) => pending().await,
    }
}
