//! Sends the requests of the machine to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, ClientOptions, Connection, api_versions_request};
use kraft::messages::{Request, ResponseBody};
use kraft::{KRaftVersions, Listener, RequestId};
use metadata::KRAFT_VERSION;
use protocol::ErrorCode;
use protocol::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest, VoteRequest,
};
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::activity::ChannelMeter;
use crate::wire::{Api, Reply, Sender};
use crate::{Address, QuorumNetwork, QuorumSettings};

/// The limit for remembered nodes. Messages can announce any number of addresses.
const PEERS_MAX: usize = 64;
/// A connection ends after so many responses with an error. An outdated DNS answer can have led it to another node.
const ERRORS_PER_CONNECTION_MAX: u32 = 5;
/// A controller that is unreachable for a shorter time may only restart.
const RESTART_DURATION_MAX: Duration = Duration::from_secs(15);

/// The reason why a request has no usable response.
#[derive(Debug, Error)]
enum Failure {
    #[error(transparent)]
    Connection(#[from] ClientError),
    #[error("{}: {}", .0.name(), .0.message())]
    Response(ErrorCode),
}

/// The state after the last request to an address.
#[derive(Default)]
struct Peer {
    /// A connection without a request in flight.
    idle: Option<Connection>,
    /// The failure that this node has logged, and whether it was brief.
    /// A request is repeated every few milliseconds, but its line is not.
    warning: Option<(String, bool)>,
    /// The times of the first and the last failure in a row.
    failures: Option<(Instant, Instant)>,
    /// The responses with an error since [`ERRORS_PER_CONNECTION_MAX`] last ended a connection.
    refusals: u32,
}

type Exchanged = Result<(Reply, Connection), Failure>;

/// The connections to other nodes. Dropping this cancels all requests.
pub(crate) struct Peers {
    options: ClientOptions,
    sender: Arc<Sender>,
    meter: Arc<ChannelMeter>,
    peers: BTreeMap<Address, Peer>,
    in_flight: JoinSet<(RequestId, Address, Exchanged)>,
}

impl Peers {
    pub(crate) fn new(
        network: &QuorumNetwork,
        settings: &QuorumSettings,
        listeners: Vec<Listener>,
        meter: Arc<ChannelMeter>,
    ) -> Peers {
        let QuorumSettings { node_id, request_timeout_ms, fetch_bytes_max, fetch_snapshot_bytes_max, .. } = *settings;
        let options = ClientOptions {
            client_id: format!("raft-client-{node_id}"),
            connect_timeout: Duration::from_millis(request_timeout_ms),
            request_timeout: Duration::from_millis(request_timeout_ms),
            sockets: network.sockets.clone(),
            security: network.security.clone(),
            ..ClientOptions::default()
        };

        let cluster_id = network.cluster_id.clone();
        let sender = Arc::new(Sender { cluster_id, listeners, fetch_bytes_max, fetch_snapshot_bytes_max });
        Peers { options, sender, meter, peers: BTreeMap::new(), in_flight: JoinSet::new() }
    }

    /// Sends a request in the background. It has a connection for itself, so that a vote never waits behind a fetch
    /// that the leader holds.
    pub(crate) fn send(&mut self, id: RequestId, address: Address, request: Request) {
        let idle = self.peers.get_mut(&address).and_then(|peer| peer.idle.take()).filter(Connection::is_open);
        let options = self.options.clone();
        let sender = self.sender.clone();
        let meter = self.meter.clone();

        self.in_flight.spawn(async move {
            let exchanged = async {
                let connection = match idle {
                    Some(connection) => connection,
                    None => Connection::open(&address.to_string(), options).await?,
                };
                Ok((exchange(&connection, &sender, &meter, &request).await?, connection))
            };
            let exchanged = exchanged.await;
            (id, address, exchanged)
        });
    }

    /// Waits until a request has a response or fails. Returns `None` if no request is in flight.
    /// Canceling loses no response.
    pub(crate) async fn next_answer(&mut self) -> Option<(RequestId, Option<Reply>)> {
        let (id, address, exchanged) = self.in_flight.join_next().await?.ok()?;
        if self.peers.len() >= PEERS_MAX {
            self.peers.clear();
        }

        let peer = self.peers.entry(address.clone()).or_default();
        Some((id, peer.finish(&address, exchanged)))
    }
}

impl Peer {
    fn finish(&mut self, address: &Address, exchanged: Exchanged) -> Option<Reply> {
        let (reply, connection) = match exchanged {
            Ok(exchanged) => exchanged,
            Err(error) => {
                self.warn(address, &error);
                return None;
            }
        };

        let refusals = self.refusals + u32::from(reply.response.error != ErrorCode::None);
        *self = if refusals < ERRORS_PER_CONNECTION_MAX {
            Peer { idle: Some(connection), refusals, ..Peer::default() }
        } else {
            Peer::default()
        };
        Some(reply)
    }

    fn warn(&mut self, address: &Address, error: &Failure) {
        // A follower sends nothing to a former leader, so an old failure says nothing about the time since.
        let recent = self.failures.filter(|(_, last)| last.elapsed() < RESTART_DURATION_MAX);
        let first = recent.map_or_else(Instant::now, |(first, _)| first);
        self.failures = Some((first, Instant::now()));

        let is_brief = matches!(error, Failure::Connection(_)) && first.elapsed() < RESTART_DURATION_MAX;

        // The client logs the failures of TLS and SASL itself.
        if matches!(error, Failure::Connection(ClientError::Security(_))) {
            return;
        }
        let warning = Some((error.to_string(), is_brief));
        if self.warning == warning {
            return;
        }
        self.warning = warning;

        if is_brief {
            tracing::info!(%address, %error, "a controller does not answer; retrying");
        } else {
            tracing::warn!(%address, %error, "a request to a controller failed");
        }
    }
}

async fn exchange(
    connection: &Connection,
    sender: &Sender,
    meter: &ChannelMeter,
    request: &Request,
) -> Result<Reply, Failure> {
    // The machine can continue without pre-votes and without UpdateRaftVoter, if it receives this error.
    let unsupported = |epoch, body| Some(Reply::new(ErrorCode::UnsupportedVersion.code(), epoch, -1, body));
    let reply = match request {
        Request::Vote(vote) => {
            let reply = call::<VoteRequest>(connection, sender, meter, vote).await?;
            // A server without this API is no controller, and must not cause elections.
            connection.version::<VoteRequest>(i16::MAX)?;
            reply.or_else(|| unsupported(vote.epoch, ResponseBody::Vote { granted: false }))
        }
        Request::UpdateVoter(update) => {
            let reply = call::<UpdateRaftVoterRequest>(connection, sender, meter, update).await?;
            reply.or_else(|| unsupported(update.epoch, ResponseBody::UpdateVoter))
        }
        Request::BeginQuorumEpoch(begin) => call::<BeginQuorumEpochRequest>(connection, sender, meter, begin).await?,
        Request::EndQuorumEpoch(end) => call::<EndQuorumEpochRequest>(connection, sender, meter, end).await?,
        Request::Fetch(fetch) => call::<FetchRequest>(connection, sender, meter, fetch).await?,
        Request::FetchSnapshot(fetch) => call::<FetchSnapshotRequest>(connection, sender, meter, fetch).await?,
        Request::AddVoter(add) => call::<AddRaftVoterRequest>(connection, sender, meter, add).await?,
        Request::RemoveVoter(key) => call::<RemoveRaftVoterRequest>(connection, sender, meter, key).await?,
        Request::ApiVersions => Some(kraft_versions(connection).await?),
    };

    reply.ok_or(Failure::Response(ErrorCode::UnsupportedVersion))
}

/// Asks a future voter for its levels of `kraft.version`. A broker reports levels too, but cannot vote.
async fn kraft_versions(connection: &Connection) -> Result<Reply, Failure> {
    let response = connection.call(&api_versions_request()).await?;
    let can_vote = connection.version::<VoteRequest>(i16::MAX).is_ok();
    let feature = response.supported_features.iter().find(|feature| can_vote && feature.name == KRAFT_VERSION);
    let versions = feature.map(|feature| KRaftVersions { min: feature.min_version, max: feature.max_version });
    Ok(Reply::new(response.error_code, -1, -1, ResponseBody::ApiVersions(versions)))
}

/// Sends a request in the newest common version. Returns `None` if no common version can express it.
async fn call<A: Api>(
    connection: &Connection,
    sender: &Sender,
    meter: &ChannelMeter,
    content: &A::Content,
) -> Result<Option<Reply>, Failure> {
    let Ok(version) = connection.version::<A>(A::MAX_VERSION) else { return Ok(None) };
    let Some(request) = A::request(content, sender, version) else { return Ok(None) };

    meter.requests.note(&request, version);
    let response = connection.call(&request).await?;
    meter.responses.note(&response, version);
    A::read_response(response).map(Some).map_err(Failure::Response)
}
