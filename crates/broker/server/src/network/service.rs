//! The interface between the network and the request handlers.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::threads::Mutex;
use metadata::ScramId;
use protocol::{Principal, UserGroups};
use sasl::server::Session;
use tokio::time::Instant;

use super::response::{Notes, Response};
use super::timing::Finish;

/// A future with the result of a request that is not done yet.
pub type Pending = Pin<Box<dyn Future<Output = Done> + Send>>;

/// A future that completes when a request may start.
pub type Held = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The result of a request.
#[derive(Debug)]
pub enum Done {
    /// A response to send.
    Response(Response),
    /// No response, for example to a produce request with acks=0.
    NoResponse,
    /// The connection must be closed.
    Close(CloseReason),
    /// This broker has done its work, and the response waits for the flush or the followers.
    Replicating(Replicating),
}

/// A request that waits for the followers. It returns its share of the budgets, because the fetches of the followers
/// need the same budgets.
pub struct Replicating {
    /// Completes the request. The requests behind it can start.
    pub response: Pending,
    /// The bytes of the frame that the logs have taken over.
    pub appended_bytes: usize,
    /// The part of the [estimate](Service::estimate) that the request keeps, in bytes.
    pub result_bytes: usize,
}

impl fmt::Debug for Replicating {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Replicating({} bytes)", self.appended_bytes)
    }
}

impl Done {
    /// Adds details to the response.
    pub fn noting(mut self, note: impl FnOnce(&mut Notes)) -> Done {
        if let Done::Response(response) = &mut self {
            note(&mut response.notes);
        }
        self
    }
}

/// The state of a request after its start.
pub enum Started {
    /// The request is done.
    Done(Done),
    /// The request has taken effect and waits, for example for a flush. The requests behind it can start.
    Pipelined(Pending),
    /// Like `Pipelined`, but the request waits for the other members of a group, perhaps for long.
    /// It ends when its client leaves.
    AwaitingGroup(Pending),
    /// The requests behind it wait until it is done.
    Exclusive(Pending),
    /// Like `Exclusive`, but the request waits for other brokers. It keeps its memory. It does not count as in
    /// progress, because those brokers can need this broker to read their requests.
    AwaitingBroker(Pending),
    /// Like `Exclusive`, but the request waits for other clients, perhaps for long. It does not count as in progress,
    /// and keeps no part of its frame. A wait for records must end with [`Peer::hurried`].
    LongPoll(Pending),
}

impl Started {
    /// Waits until the request is done.
    pub(crate) async fn done(self) -> Done {
        match self {
            Started::Done(done) => done,
            Started::Pipelined(pending)
            | Started::AwaitingGroup(pending)
            | Started::Exclusive(pending)
            | Started::AwaitingBroker(pending)
            | Started::LongPoll(pending) => pending.await,
        }
    }

    /// Replaces the future of a request that is not done.
    pub(crate) fn map_pending(self, map: impl FnOnce(Pending) -> Pending) -> Started {
        match self {
            Started::Done(done) => Started::Done(done),
            Started::Pipelined(pending) => Started::Pipelined(map(pending)),
            Started::AwaitingGroup(pending) => Started::AwaitingGroup(map(pending)),
            Started::Exclusive(pending) => Started::Exclusive(map(pending)),
            Started::AwaitingBroker(pending) => Started::AwaitingBroker(map(pending)),
            Started::LongPoll(pending) => Started::LongPoll(map(pending)),
        }
    }
}

/// The reason for closing a connection, for the log.
#[derive(Debug)]
pub struct CloseReason(pub String);

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<E: std::error::Error> From<E> for CloseReason {
    fn from(error: E) -> CloseReason {
        CloseReason(error.to_string())
    }
}

/// The other end of a connection.
pub struct Peer {
    /// The client's address.
    pub address: SocketAddr,
    /// The index of the listener in the broker's list.
    pub listener: usize,
    /// Unique within this process.
    pub connection_id: u64,
    /// The result of the login. A re-authentication can change only its groups.
    pub identity: Identity,
    /// The name and version of the client software, once the client has sent them (KIP-511).
    pub software: OnceLock<Software>,
    /// The client id of the first request.
    pub client_id: OnceLock<Arc<str>>,
    /// Whether the last request was the Fetch of a follower.
    /// Other requests wait for it, so it can use the reserve for results.
    pub(crate) is_follower: AtomicBool,
    /// See [`hurried`](Peer::hurried).
    pub(crate) is_hurried: AtomicBool,
    /// None on a listener without SASL.
    pub(crate) session: Option<Arc<Mutex<Session>>>,
    /// The commits without a member that have moved offsets forward, in a row. They distinguish consumers from tools.
    pub(crate) forward_commits: AtomicU8,
    /// Whether the connection has sent a request that a consumer does not send to its coordinator.
    pub(crate) is_admin: AtomicBool,
    /// The texts that group coordinators get: the address, the software and the principal.
    pub(crate) group_texts: OnceLock<(String, Option<Arc<str>>, Arc<str>)>,
}

impl Peer {
    const NO_CONNECTION: u64 = u64::MAX;

    /// False for a result of [`Peer::without_connection`].
    pub(crate) fn has_connection(&self) -> bool {
        self.connection_id != Peer::NO_CONNECTION
    }

    /// Returns a client whose request arrives in another request, or from the console.
    pub(crate) fn without_connection(address: SocketAddr, listener: usize, identity: Identity) -> Peer {
        Peer {
            address,
            listener,
            connection_id: Peer::NO_CONNECTION,
            identity,
            software: OnceLock::new(),
            client_id: OnceLock::new(),
            is_follower: AtomicBool::new(false),
            is_hurried: AtomicBool::new(false),
            session: None,
            forward_commits: AtomicU8::new(0),
            is_admin: AtomicBool::new(false),
            group_texts: OnceLock::new(),
        }
    }

    /// Ready when a waiting request must respond at once: its client has left or has sent much behind it, or others
    /// need its memory.
    ///
    /// It needs no waker, because the task of the connection sets the flag and then polls the request.
    pub async fn hurried(&self) {
        let is_hurried = || self.is_hurried.load(Ordering::Relaxed);
        std::future::poll_fn(|_| if is_hurried() { Poll::Ready(()) } else { Poll::Pending }).await;
    }
}

/// The identity of a client.
#[derive(Debug)]
pub struct Identity {
    /// From SASL, or else from the client certificate.
    pub principal: Principal,
    /// Whether the client logged in with a delegation token.
    pub is_from_token: bool,
    groups: Mutex<Option<Arc<UserGroups>>>,
    /// None if only time can end the login. A re-authentication replaces it.
    pub(crate) basis: Mutex<Option<LoginBasis>>,
}

/// The fact in the metadata on which a login depends.
#[derive(Clone, Debug)]
pub(crate) enum LoginBasis {
    /// This credential exists.
    Scram(ScramId),
    /// The delegation token with this id is valid.
    DelegationToken(String),
    /// No denial for a group applies, because the listener has not read the groups in the OAuth token.
    NoGroupDenials,
}

impl Identity {
    pub(crate) fn new(principal: Principal, groups: Option<Arc<UserGroups>>, is_from_token: bool) -> Identity {
        Identity { principal, is_from_token, groups: Mutex::new(groups), basis: Mutex::default() }
    }

    /// Returns the identity of a client without authentication.
    pub fn anonymous() -> Identity {
        Identity::new(Principal::anonymous(), None, false)
    }

    /// Returns the groups in the client's last OAuth token. None for another login, or if the listener reads no groups.
    pub(crate) fn groups(&self) -> Option<Arc<UserGroups>> {
        self.groups.lock().clone()
    }

    pub(crate) fn replace_groups(&self, groups: Option<Arc<UserGroups>>) {
        *self.groups.lock() = groups;
    }
}

/// The client software.
#[derive(Clone, Debug)]
pub struct Software {
    /// The name.
    pub name: String,
    /// The version.
    pub version: String,
    /// The monotonic time of the ApiVersions request with these names.
    pub named_at: Duration,
    /// The time from that request to the next request after the login. It includes at least one round trip.
    pub round_trip: OnceLock<Duration>,
}

impl Software {
    /// Confluent's clients report their own names, and mention librdkafka at most in their versions.
    pub(crate) fn is_librdkafka(&self) -> bool {
        self.name.starts_with("confluent-kafka") || self.name.contains("rdkafka") || self.version.contains("rdkafka")
    }
}

/// The reason why a connection is refused, delayed or closed.
#[derive(Debug)]
pub enum Refusal {
    /// `max.connections` is reached: new connections wait.
    TooMany,
    /// `max.connections.per.ip` is reached: the connection is closed.
    TooManyFromAddress,
    /// `max.connection.creation.rate` is exceeded: the connection is delayed.
    TooFast,
    /// The address exceeds its quota `connection_creation_rate`: the connection is closed after a delay.
    TooFastFromAddress,
    /// The connection limit is reached, and another connection takes precedence: the connection is closed.
    Evicted,
    /// The request arrives too slowly while others need the memory: the connection is closed.
    SlowRequest,
    /// The client does not read its responses while others need the memory: the connection is closed.
    SlowReader,
    /// The connection holds memory while it waits, and others need the memory: the connection is closed.
    Parked,
    /// A disk of the broker hangs, or the broker reaches no other node: the connection is closed.
    OutOfService,
    /// The client sent an invalid or unsupported request, for this reason: the connection is closed.
    Invalid(String),
    /// The TLS handshake failed, for this reason: the connection is closed.
    Handshake(String),
    /// The client has not completed the TLS handshake and the login within `yeoul.login.timeout.ms`: the connection is
    /// closed.
    SlowLogin,
    /// Accepting a connection failed, usually because the process has no free file descriptors.
    AcceptFailed(io::Error),
}

/// An exhausted budget, and the client that holds most of it.
pub struct Shortage {
    /// The name in [`Limits::budgets`](super::Limits::budgets).
    pub budget: &'static str,
    /// The units that all clients hold.
    pub used: usize,
    /// The limit.
    pub max: usize,
    /// The units that the client holds.
    pub holder_used: usize,
    /// The client's connection with the most memory.
    pub peer: Arc<Peer>,
}

/// Handles requests.
pub trait Service: Send + Sync + 'static {
    /// The data that the service keeps for a request until the response is sent.
    type Ticket: Send + 'static;

    /// Returns the memory that a request can need beside its frame.
    /// The request starts when the budget for results has it.
    ///
    /// # Errors
    /// The reason to close the connection. The request does not start then.
    fn estimate(&self, _peer: &Peer, _frame: &Bytes) -> Result<usize, CloseReason> {
        Ok(0)
    }

    /// Whether a client that has logged in is another node or an administrator. They have their own budgets.
    fn is_trusted(&self, _peer: &Arc<Peer>) -> bool {
        false
    }

    /// Called several times a second while a budget is exhausted.
    fn exhausted(&self, _shortage: &Shortage) {}

    /// Returns a short wait, if a request must not start now. The requests behind it wait too.
    fn hold(&self, _peer: &Peer, _frame: &Bytes) -> Option<Held> {
        None
    }

    /// Starts a request. Called in the order of arrival. Must not block.
    fn start(&self, peer: &Arc<Peer>, frame: Bytes) -> (Self::Ticket, Started);

    /// Returns the time until which the connection must start no further request (KIP-219). Called after the start of a
    /// request, and again before its response is sent.
    fn muted_until(&self, _ticket: &Self::Ticket) -> Option<Instant> {
        None
    }

    /// Called for each accepted connection before its admission.
    ///
    /// # Errors
    /// The delay after which the listener closes the connection.
    fn admit_connection(&self, _listener: usize, _address: IpAddr) -> Result<(), Duration> {
        Ok(())
    }

    /// Called when a response was sent, or when a request without a response is done.
    /// Not called for a request that closed its connection.
    fn finished(&self, _peer: &Peer, _ticket: Self::Ticket, _finish: &Finish) {}

    /// Called when a connection is refused, delayed or closed. The address is missing if the connection is not accepted
    /// yet, and the principal if it is not served yet.
    fn refused(
        &self,
        _listener: usize,
        _address: Option<SocketAddr>,
        _principal: Option<&Principal>,
        _refusal: &Refusal,
    ) {
    }

    /// Called when a connection was opened.
    fn opened(&self, _peer: &Peer) {}

    /// Called when a connection was closed.
    fn closed(&self, _peer: &Peer) {}
}
