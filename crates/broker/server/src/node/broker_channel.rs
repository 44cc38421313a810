//! Sends the requests of this broker to other brokers.
//!
//! A request has a connection for itself, because a broker answers the requests of a connection in order. Each API has
//! its own connections, because AddPartitionsToTxn can wait for WriteTxnMarkers. Followers do not use this channel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;
use protocol::messages::NodeProof;
use protocol::{ApiKey, ErrorCode, Message, Request};
use quorum::{Address, CommittedImage};
use tokio::time::timeout;

use super::Node;
use super::connection_pool::{ConnectionPool, Destination};
use super::outgoing::Route;

/// The client id of the connections for the requests of `schemas/nodes.txt`.
pub(crate) const NODE_CLIENT_ID: &str = "yeoul-node";
/// The end of a sentence about a node that lacks such a request.
pub(crate) const OTHER_VERSION: &str = "runs Apache Kafka or another version of Yeoul";
/// The limit for the requests in flight, for each broker and API.
const CONNECTIONS_MAX: usize = 64;
/// The same limit for most of Yeoul's own requests.
const OWN_CONNECTIONS_MAX: usize = 8;
/// The watches over HTTP on one broker. Each can have a fetch that waits at another broker.
pub(crate) const WATCHES_MAX: usize = 480;
/// The time for a request, with the wait for a connection.
/// Clients wait 30 seconds by default, and must receive an error before that.
const TIMEOUT: Duration = Duration::from_secs(25);
/// The error of a request that has got no connection, and so can take no effect. No node answers with this code.
pub(crate) const NOT_SENT: ErrorCode = ErrorCode::BrokerNotAvailable;

/// The connections to other brokers, by node id and API.
#[derive(Default)]
pub(crate) struct BrokerChannel {
    pools: Mutex<BTreeMap<(i32, ApiKey), Arc<ConnectionPool>>>,
}

impl BrokerChannel {
    fn pool(&self, node_id: i32, key: ApiKey) -> Arc<ConnectionPool> {
        Arc::clone(self.pools.lock().entry((node_id, key)).or_insert_with(|| Arc::new(new_pool(key))))
    }
}

fn new_pool(key: ApiKey) -> ConnectionPool {
    let own = |count_max| ConnectionPool::new(Route::InterBroker, count_max).with_client_id(NODE_CLIENT_ID);
    match key {
        // Each topic has its own rounds of lookups, and slow topics must leave connections for the others.
        // A put holds its connection until the commit.
        ApiKey::FIND_VALUES | ApiKey::FORWARD_PUT => own(CONNECTIONS_MAX),
        // These responses have all offsets of a broker, which only `yeoul.state.groups.bytes.max` limits.
        ApiKey::TAKE_POINT | ApiKey::TAKE_READING => own(OWN_CONNECTIONS_MAX).with_response_limit(i32::MAX as usize),
        ApiKey::RUN_AS_VIEWER => own(OWN_CONNECTIONS_MAX + WATCHES_MAX),
        _ if key.is_between_nodes() => own(OWN_CONNECTIONS_MAX),
        _ => ConnectionPool::new(Route::InterBroker, CONNECTIONS_MAX),
    }
}

impl Node {
    /// Sends a request once to the inter-broker listener of another broker.
    ///
    /// # Errors
    /// `NETWORK_EXCEPTION` if there is no response. The request may still take effect.
    pub(crate) async fn ask_broker<R: Request>(&self, node_id: i32, request: &R) -> Result<R::Response, ErrorCode> {
        let pool = self.broker_channel.pool(node_id, R::API_KEY);
        self.ask_through(&pool, node_id, request, TIMEOUT).await.or(Err(ErrorCode::NetworkException))
    }

    /// Returns the `sender` of a request for [`ask_node`](Node::ask_node).
    pub(crate) fn proof(&self) -> NodeProof {
        let registered = self.quorum.image().image.cluster.broker(self.id).map(|own| own.incarnation_id);
        NodeProof { node_id: self.id, incarnation_id: registered.unwrap_or_default() }
    }

    /// Sends a request of `schemas/nodes.txt` once to another broker.
    ///
    /// # Errors
    /// The error code of the response, or [`NOT_SENT`] or `NETWORK_EXCEPTION` without one. `UNSUPPORTED_VERSION` if the
    /// broker lacks the request, which then has no effect.
    pub(crate) async fn ask_node<R: Request>(
        &self,
        node_id: i32,
        request: &R,
        time_limit: Duration,
    ) -> Result<R::Response, ErrorCode> {
        let pool = self.broker_channel.pool(node_id, R::API_KEY);
        let response = self.ask_through(&pool, node_id, request, time_limit).await?;
        if response.error_code() == 0 { Ok(response) } else { Err(response.error_code().into()) }
    }

    /// Like [`ask_broker`](Node::ask_broker), with other connections and another time limit. Fails with
    /// `UNSUPPORTED_VERSION` if the broker lacks the API, and with [`NOT_SENT`] without a connection.
    pub(crate) async fn ask_through<R: Request>(
        &self,
        pool: &ConnectionPool,
        node_id: i32,
        request: &R,
        time_limit: Duration,
    ) -> Result<R::Response, ErrorCode> {
        let destination = self.destination(node_id).ok_or(NOT_SENT)?;
        let mut may_be_sent = false;
        let exchange = async {
            let lease = pool.lease(self, &destination).await?;
            may_be_sent = true;
            lease.call(request, time_limit).await
        };
        let mut published = self.published.clone();
        let mut stopping = self.stopping.clone();

        let reason = tokio::select! {
            biased;
            outcome = timeout(time_limit, exchange) => match outcome {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(client::ClientError::UnsupportedApi(_))) => return Err(ErrorCode::UnsupportedVersion),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "it did not respond in time".to_owned(),
            },
            // A paused or unreachable broker does not close its connections.
            _ = published.wait_for(|image| active_epoch(image, node_id) != Some(destination.epoch)) => "it is fenced".to_owned(),
            _ = stopping.wait_for(|stopping| *stopping) => "this broker is stopping".to_owned(),
        };
        tracing::debug!(api = %R::API_KEY, broker = node_id, reason, "a request to another broker failed");
        Err(if may_be_sent { ErrorCode::NetworkException } else { NOT_SENT })
    }

    /// Like [`ask_broker`](Node::ask_broker), but calls `handle` without a connection if the node is this broker.
    pub(crate) async fn ask_broker_or_self<R: Request, F: Future<Output = R::Response>>(
        &self,
        node_id: i32,
        request: R,
        handle: impl FnOnce(R) -> F,
    ) -> Result<R::Response, ErrorCode> {
        if node_id == self.id { Ok(handle(request).await) } else { self.ask_broker(node_id, &request).await }
    }

    /// Whether a broker accepts a new connection, and answers each step of its handshake in time.
    pub(crate) async fn reaches_broker(&self, node_id: i32, time_limit: Duration) -> bool {
        let Some(address) = self.inter_broker_address(&self.quorum.image(), node_id) else { return false };
        let options = self.client_options(Route::InterBroker, format!("broker-{}-probe", self.id), time_limit);
        client::Connection::open(&address.to_string(), options).await.is_ok()
    }

    fn destination(&self, node_id: i32) -> Option<Destination> {
        let published = self.published();
        let address = self.inter_broker_address(&published, node_id)?;
        Some(Destination { epoch: active_epoch(&published, node_id)?, address })
    }

    /// Returns the address at which this broker reaches another broker.
    pub(crate) fn inter_broker_address(&self, committed: &CommittedImage, node_id: i32) -> Option<Address> {
        let config = self.config();
        let endpoints = &committed.image.cluster.broker(node_id)?.end_points;
        let endpoint = endpoints.iter().find(|endpoint| endpoint.name == config.network.inter_broker_listener)?;
        Some(Address { host: endpoint.host.clone(), port: endpoint.port })
    }
}

/// Returns the epoch of a broker that is registered and not fenced.
fn active_epoch(committed: &CommittedImage, node_id: i32) -> Option<i64> {
    committed.image.cluster.broker(node_id).filter(|known| !known.fenced).map(|known| known.broker_epoch)
}
