//! A limited number of connections to another node. Each connection has at most one request in flight.

use std::time::Duration;

use client::{ClientError, Connection};
use host::threads::Mutex;
use protocol::{ErrorCode, Request, Struct};
use quorum::Address;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Node;
use super::outgoing::Route;

/// The time for each step of opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A node in one epoch: the epoch of the quorum's leader, or of a broker's registration.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) epoch: i64,
    pub(crate) address: Address,
}

/// Opens connections on demand, and keeps them for later requests.
pub(crate) struct ConnectionPool {
    route: Route,
    /// `None` stands for the node id.
    client_id: Option<&'static str>,
    /// `None` stands for the client's default.
    response_bytes_max: Option<usize>,
    permits: Semaphore,
    /// Connections without a request in flight.
    idle: Mutex<Vec<(Destination, Connection)>>,
}

impl ConnectionPool {
    pub(crate) fn new(route: Route, connections_max: usize) -> ConnectionPool {
        ConnectionPool {
            route,
            client_id: None,
            response_bytes_max: None,
            permits: Semaphore::new(connections_max),
            idle: Mutex::default(),
        }
    }

    pub(crate) fn with_client_id(self, client_id: &'static str) -> ConnectionPool {
        ConnectionPool { client_id: Some(client_id), ..self }
    }

    pub(crate) fn with_response_limit(self, bytes_max: usize) -> ConnectionPool {
        ConnectionPool { response_bytes_max: Some(bytes_max), ..self }
    }

    /// Returns a connection for one request. Waits while all connections are in use.
    pub(crate) async fn lease(&self, node: &Node, destination: &Destination) -> Result<Lease<'_>, ClientError> {
        let _permit = self.permits.acquire().await.expect("the pool never closes its semaphore");
        let client_id = || self.client_id.map_or_else(|| node.id.to_string(), str::to_owned);
        let options = || {
            let mut options = node.client_options(self.route, client_id(), CONNECT_TIMEOUT);
            options.response_bytes_max = self.response_bytes_max.unwrap_or(options.response_bytes_max);
            options
        };

        let connection = match self.take(destination) {
            Some(connection) => connection,
            None => Connection::open(&destination.address.to_string(), options()).await?,
        };
        Ok(Lease { pool: self, destination: destination.clone(), connection, _permit })
    }

    /// Returns an idle connection to this destination, and closes the connections to previous destinations.
    fn take(&self, destination: &Destination) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(known, connection)| known == destination && connection.is_open());
        idle.pop().map(|(_, connection)| connection)
    }
}

/// A connection for one request. It returns to the pool only after a response.
pub(crate) struct Lease<'a> {
    pool: &'a ConnectionPool,
    destination: Destination,
    connection: Connection,
    _permit: SemaphorePermit<'a>,
}

impl Lease<'_> {
    pub(crate) async fn call<R: Request>(self, request: &R, timeout: Duration) -> Result<R::Response, ClientError> {
        let response = self.connection.call_within(request, R::MAX_VERSION, timeout).await;
        // An unsupported request was not sent.
        if matches!(response, Ok(_) | Err(ClientError::UnsupportedApi(_)))
            && !response.as_ref().is_ok_and(may_be_from_wrong_node)
        {
            self.pool.idle.lock().push((self.destination, self.connection));
        }
        response
    }
}

/// An outdated DNS answer can lead a connection to another node. Only a new connection looks the name up again.
fn may_be_from_wrong_node(response: &impl Struct) -> bool {
    let errors = [ErrorCode::NotController, ErrorCode::NotLeaderOrFollower, ErrorCode::NotCoordinator];
    errors.into_iter().any(|error| super::controller_channel::has_error(response, error))
}
