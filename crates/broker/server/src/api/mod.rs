//! The API handlers: the table of supported APIs, one file for each API, and the types that handlers use.
//!
//! An API is enabled only by its row in the table: the table dispatches requests, and the ApiVersions response is built
//! from it. Each request type implements [`Handle`]. [`Call`] encodes the response in the version of the request.
//!
//! The handlers are in a folder for each area: `records`, `topics`, `groups`, `share`, `transactions`, `configs`,
//! `security` and `cluster`. `telemetry` refuses the metrics of clients. The other modules serve several areas:
//!
//! | module | task |
//! |---|---|
//! | `lists`, `guards` | before a handler: the memory of a request, and the permissions for it as a whole |
//! | `throttling`, `auditing`, `finished` | around and after a handler: quotas, the audit trail, metrics |
//! | `forwarding`, `envelope`, `viewers` | requests that another node or the console passes on |
//! | `nodes` | Yeoul's own requests between nodes |
//! | `report` | findings for Yeoul's own commands |
//! | `call_registry` | requests to the schema registry |
//! | `cluster_view`, `new_leaders`, `operations` | parts of responses |

mod cluster;
mod configs;
mod groups;
mod records;
mod security;
mod share;
mod telemetry;
mod topics;
mod transactions;

mod auditing;
mod call_registry;
mod cluster_view;
mod envelope;
mod finished;
mod forwarding;
mod guards;
mod lists;
mod new_leaders;
mod nodes;
mod operations;
mod report;
mod throttling;
pub(crate) mod viewers;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use authorizer::{Operation, ResourceType, checks};
use bytes::Bytes;
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest, AllocateProducerIdsRequest,
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterPartitionRequest,
    AlterReplicaLogDirsRequest, AlterUserScramCredentialsRequest, ApiVersionsRequest, AssignReplicasToDirsRequest,
    BeginQuorumEpochRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest, ControllerRegistrationRequest, CreateAclsRequest, CreateDelegationTokenRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeDelegationTokenRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndQuorumEpochRequest, EndTxnRequest, EnvelopeRequest,
    ExpireDelegationTokenRequest, FetchRequest, FetchSnapshotRequest, FindCoordinatorRequest,
    GetTelemetrySubscriptionsRequest, HeartbeatRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    JoinGroupRequest, LeaveGroupRequest, ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest,
    ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest, ProduceRequest, PushTelemetryRequest,
    RemoveRaftVoterRequest, RenewDelegationTokenRequest, RequestHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
    StreamsGroupTopologyDescriptionUpdateRequest, SyncGroupRequest, TxnOffsetCommitRequest, UnregisterBrokerRequest,
    UnregisterControllerRequest, UpdateFeaturesRequest, UpdateRaftVoterRequest, VoteRequest, WriteTxnMarkersRequest,
};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use protocol::messages::{
    CallRegistryRequest, CommitTierRequest, ConfirmErasureRequest, DescribeErasuresRequest, EraseRecordsRequest,
    GetValueRequest, PutValuesRequest, RestoreTierRequest,
};
use protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use protocol::{
    ApiKey, EncodeError, ErrorCode, Listener, Message, Principal, Reader, Request, VersionRange, Weights, Writer,
    decode_request_header, encode_response_header,
};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use auditing::{Noting, Recording};
use cluster::{api_versions, metadata_quorum};
use cluster_view::ClusterView;
use finished::{RequestInfo, Ticket};
use guards::Guard;
use lists::{Estimator, Listing, OFFSET_WEIGHTS, SETTINGS_BYTES, WEIGHTS};
use records::produce;
use security::sasl;
use throttling::Throttle;
use topics::automatic_topics::CreationFailures;

use crate::Broker;
use crate::membership::active_controller;
use crate::network::{
    CloseReason, Done, FileSlice, Finish, Held, Notes, Peer, Pending, Refusal, Response, Role, Service, Shortage,
    Started, connection_limits,
};
use crate::node::hold::HoldPass;
use crate::node::long_work::{self, LARGE_REQUEST_BYTES};
use crate::node::memory::MemoryShares;
use crate::security::access::Access;

/// The state that belongs to the handlers themselves.
pub(crate) struct ApiState {
    /// The permits of requests that search records by their timestamp.
    timestamp_lookups: Arc<Semaphore>,
    /// The permits for decompressing a new batch.
    decompressions: Arc<Semaphore>,
    /// The permits for writing a report.
    reports: Semaphore,
    creation_failures: CreationFailures,
}

impl Default for ApiState {
    fn default() -> ApiState {
        ApiState {
            timestamp_lookups: Arc::new(Semaphore::new(MemoryShares::of(host::memory_bytes()).timestamp_lookups)),
            decompressions: Arc::new(Semaphore::new(host::cores())),
            reports: Semaphore::new(report::REPORTS_MAX),
            creation_failures: CreationFailures::default(),
        }
    }
}

/// A supported API.
pub(crate) struct Row {
    key: ApiKey,
    /// Whether broker listeners support it.
    on_brokers: bool,
    /// Whether controller listeners support it.
    on_controllers: bool,
    /// Whether the ApiVersions response contains it.
    advertised: bool,
    start: fn(&Arc<Broker>, Call, Reader) -> Started,
    estimate: Estimator,
    weights: Weights,
}

/// All supported APIs, ordered by API key.
// With a `const`, each crate that sends a request through `viewers` would compile all handlers again.
static ROWS: &[Row] = &[
    Row::new::<ProduceRequest>(produce::start),
    row::<FetchRequest>(),
    Row::new::<FetchRequest>(metadata_quorum::start_fetch).only_on_controllers(),
    row::<ListOffsetsRequest>(),
    row::<MetadataRequest>(),
    row::<OffsetCommitRequest>().weighing(OFFSET_WEIGHTS),
    listing::<OffsetFetchRequest>(),
    row::<FindCoordinatorRequest>(),
    row::<JoinGroupRequest>(),
    row::<HeartbeatRequest>(),
    row::<LeaveGroupRequest>(),
    row::<SyncGroupRequest>(),
    listing::<DescribeGroupsRequest>(),
    row::<ListGroupsRequest>(),
    row::<SaslHandshakeRequest>().on_controllers(),
    row::<ApiVersionsRequest>().on_controllers(),
    row::<CreateTopicsRequest>().on_controllers(),
    row::<DeleteTopicsRequest>().on_controllers(),
    row::<DeleteRecordsRequest>(),
    row::<InitProducerIdRequest>(),
    row::<OffsetForLeaderEpochRequest>(),
    row::<AddPartitionsToTxnRequest>(),
    row::<AddOffsetsToTxnRequest>(),
    row::<EndTxnRequest>(),
    row::<WriteTxnMarkersRequest>(),
    row::<TxnOffsetCommitRequest>().weighing(OFFSET_WEIGHTS),
    row::<DescribeAclsRequest>().on_controllers(),
    row::<CreateAclsRequest>().on_controllers(),
    row::<DeleteAclsRequest>().on_controllers(),
    listing::<DescribeConfigsRequest>().weighing(Weights { outer: SETTINGS_BYTES, ..WEIGHTS }).on_controllers(),
    row::<AlterConfigsRequest>().on_controllers(),
    row::<AlterReplicaLogDirsRequest>(),
    row::<DescribeLogDirsRequest>(),
    row::<SaslAuthenticateRequest>().on_controllers(),
    row::<CreatePartitionsRequest>().on_controllers(),
    row::<CreateDelegationTokenRequest>().on_controllers(),
    row::<RenewDelegationTokenRequest>().on_controllers(),
    row::<ExpireDelegationTokenRequest>().on_controllers(),
    row::<DescribeDelegationTokenRequest>().on_controllers(),
    row::<DeleteGroupsRequest>(),
    row::<ElectLeadersRequest>().on_controllers(),
    row::<IncrementalAlterConfigsRequest>().on_controllers(),
    row::<AlterPartitionReassignmentsRequest>().on_controllers(),
    row::<ListPartitionReassignmentsRequest>().on_controllers(),
    row::<OffsetDeleteRequest>(),
    row::<DescribeClientQuotasRequest>(),
    row::<AlterClientQuotasRequest>().on_controllers(),
    row::<DescribeUserScramCredentialsRequest>().on_controllers(),
    row::<AlterUserScramCredentialsRequest>().on_controllers(),
    row::<VoteRequest>().only_on_controllers(),
    row::<BeginQuorumEpochRequest>().only_on_controllers(),
    row::<EndQuorumEpochRequest>().only_on_controllers(),
    row::<DescribeQuorumRequest>().on_controllers(),
    row::<AlterPartitionRequest>().only_on_controllers(),
    row::<UpdateFeaturesRequest>().on_controllers(),
    row::<EnvelopeRequest>().only_on_controllers(),
    row::<FetchSnapshotRequest>().only_on_controllers(),
    row::<DescribeClusterRequest>().on_controllers(),
    listing::<DescribeProducersRequest>(),
    row::<BrokerRegistrationRequest>().only_on_controllers(),
    row::<BrokerHeartbeatRequest>().only_on_controllers(),
    row::<UnregisterBrokerRequest>().on_controllers(),
    row::<DescribeTransactionsRequest>(),
    row::<ListTransactionsRequest>(),
    row::<AllocateProducerIdsRequest>().only_on_controllers(),
    row::<ConsumerGroupHeartbeatRequest>(),
    listing::<ConsumerGroupDescribeRequest>(),
    row::<ControllerRegistrationRequest>().only_on_controllers(),
    row::<GetTelemetrySubscriptionsRequest>().unadvertised(),
    row::<PushTelemetryRequest>().unadvertised(),
    row::<AssignReplicasToDirsRequest>().only_on_controllers(),
    row::<ListConfigResourcesRequest>(),
    row::<DescribeTopicPartitionsRequest>(),
    row::<ShareGroupHeartbeatRequest>(),
    listing::<ShareGroupDescribeRequest>(),
    row::<ShareFetchRequest>(),
    row::<ShareAcknowledgeRequest>(),
    row::<AddRaftVoterRequest>().on_controllers(),
    row::<RemoveRaftVoterRequest>().on_controllers(),
    row::<UpdateRaftVoterRequest>().only_on_controllers(),
    listing::<InitializeShareGroupStateRequest>(),
    listing::<ReadShareGroupStateRequest>(),
    listing::<WriteShareGroupStateRequest>(),
    listing::<DeleteShareGroupStateRequest>(),
    listing::<ReadShareGroupStateSummaryRequest>(),
    row::<StreamsGroupHeartbeatRequest>(),
    listing::<StreamsGroupDescribeRequest>(),
    // Each partition waits for its share coordinator, which needs more memory than a result.
    listing::<DescribeShareGroupOffsetsRequest>().weighing(Weights { outer: 2048, inner: 4096 }),
    row::<AlterShareGroupOffsetsRequest>(),
    row::<DeleteShareGroupOffsetsRequest>(),
    row::<StreamsGroupTopologyDescriptionUpdateRequest>(),
    row::<UnregisterControllerRequest>().on_controllers(),
    // An entry has no result, but the metadata copies it several times.
    row::<RestoreTierRequest>().weighing(Weights { outer: 1024, inner: 256 }).on_controllers(),
    row::<CallRegistryRequest>(),
    row::<GetValueRequest>(),
    row::<PutValuesRequest>(),
    row::<EraseRecordsRequest>().weighing(Weights { outer: 256, inner: 256 }).on_controllers(),
    row::<ConfirmErasureRequest>().on_controllers(),
    row::<DescribeErasuresRequest>(),
    row::<CommitTierRequest>().only_on_controllers(),
];

const fn row<R: Handle + Guard>() -> Row {
    Row::new::<R>(|broker, call, reader| start::<R>(broker, call, reader, |_| Ok(())))
}

/// Like [`row`], and closes the connection if the request repeats too many entries.
const fn listing<R: Handle + Guard + Listing>() -> Row {
    Row::new::<R>(|broker, call, reader| start::<R>(broker, call, reader, lists::check))
}

fn start<R: Handle + Guard>(
    broker: &Arc<Broker>,
    call: Call,
    reader: Reader,
    check: fn(&R) -> Result<(), CloseReason>,
) -> Started {
    match call.admit::<R>(broker, reader) {
        ControlFlow::Continue(request) => match check(&request) {
            Ok(()) => request.start(broker, call),
            Err(reason) => Started::Done(Done::Close(reason)),
        },
        ControlFlow::Break(done) => Started::Done(done),
    }
}

impl Row {
    const fn new<R: Request>(start: fn(&Arc<Broker>, Call, Reader) -> Started) -> Row {
        let key = R::API_KEY;
        let estimate = Reader::estimate::<R>;
        assert!(checks::needs_permission(key).is_some(), "add the checks of this API to schemas/permissions.tsv");
        Row { key, on_brokers: true, on_controllers: false, advertised: true, start, estimate, weights: WEIGHTS }
    }

    const fn weighing(self, weights: Weights) -> Row {
        Row { weights, ..self }
    }

    const fn on_controllers(self) -> Row {
        Row { on_controllers: true, ..self }
    }

    const fn only_on_controllers(self) -> Row {
        Row { on_brokers: false, on_controllers: true, ..self }
    }

    /// Hides the API in the ApiVersions response. Clients push metrics only if it is listed there (KIP-714).
    const fn unadvertised(self) -> Row {
        Row { advertised: false, ..self }
    }

    /// Starts a request, and records it in the audit trail and the list of changes.
    /// `forwarder` is the sender of its envelope.
    fn run(&self, broker: &Arc<Broker>, call: Call, reader: Reader, forwarder: Option<&Peer>) -> Started {
        let noting = Noting::begin(broker, &call, &reader);
        let started = match Recording::begin(broker, &call, &reader, forwarder) {
            Some(recording) => {
                let start = self.start;
                let broker = Arc::clone(broker);
                recording.run(move || start(&broker, call, reader))
            }
            None => (self.start)(broker, call, reader),
        };
        match noting {
            Some(noting) => noting.follow(started),
            None => started,
        }
    }

    /// Like [`run`](Row::run), but a large request does not block the other connections of its worker thread.
    fn run_in_turn(&self, broker: &Arc<Broker>, call: Call, reader: Reader, forwarder: Option<&Peer>) -> Started {
        let is_long = call.request_bytes > LARGE_REQUEST_BYTES && self.key != ApiKey::PRODUCE;
        let start = || self.run(broker, call, reader, forwarder);
        if is_long { long_work::run_blocking(start) } else { start() }
    }

    /// Returns the versions in the schema. An unstable latest version needs `unstable.api.versions.enable`.
    fn versions(&self, broker: &Broker) -> VersionRange {
        let VersionRange { min, max } = self.key.versions().unwrap_or(VersionRange { min: 0, max: -1 });
        let hides_latest =
            self.key.is_latest_version_unstable() && !broker.node.config().limits.allows_unstable_versions;
        VersionRange { min, max: max - i16::from(hides_latest) }
    }
}

/// Returns the APIs that a kind of listener supports.
fn rows_on(listener: Listener) -> impl Iterator<Item = &'static Row> {
    ROWS.iter().filter(move |row| if listener == Listener::Broker { row.on_brokers } else { row.on_controllers })
}

/// How long a consumer's fetch waits for other partitions after a storage error. Many clients repeat it at once, and
/// damage can last for days.
const STORAGE_ERROR_WAIT: Duration = Duration::from_millis(100);

/// Returns how long a fetch can wait. The idle limit also applies, because a client can vanish without closing its
/// connection.
fn wait_max(broker: &Broker, max_wait_ms: i32) -> Duration {
    let idle_max_ms = broker.node.config.load().limits.connection_idle_max_ms.filter(|ms| *ms >= 0);
    Duration::from_millis(u64::try_from(i64::from(max_wait_ms).min(idle_max_ms.unwrap_or(i64::MAX))).unwrap_or(0))
}

/// Handles the requests of one API.
pub(crate) trait Handle: Request {
    /// Starts the request. Must not block: use a future for long work.
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started;
}

/// A future that returns the response of a request.
pub(crate) trait FutureResponse: Future<Output: Message + Send + Sync> + Send + 'static {}

impl<F: Future<Output: Message + Send + Sync> + Send + 'static> FutureResponse for F {}

/// The header of a request and its origin.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    /// Empty if the client sent none.
    pub(crate) client_id: Arc<str>,
    pub(crate) peer: Arc<Peer>,
    /// The kind of listener that received the request.
    pub(crate) listener: Listener,
    /// Whether another node has forwarded the request.
    is_in_envelope: bool,
    hold_pass: HoldPass,
    correlation_id: i32,
    request_bytes: usize,
    /// `None` if no quota applies to the request.
    throttle: Option<Arc<Throttle>>,
}

impl Call {
    fn new(
        header: RequestHeader,
        peer: Arc<Peer>,
        listener: Listener,
        request_bytes: usize,
        hold_pass: HoldPass,
    ) -> Call {
        let RequestHeader { request_api_key, request_api_version: version, correlation_id, client_id } = header;
        let key = ApiKey(request_api_key);
        let client_id = client_id.unwrap_or_default().into();
        Call {
            key,
            version,
            client_id,
            peer,
            listener,
            is_in_envelope: false,
            hold_pass,
            correlation_id,
            request_bytes,
            throttle: None,
        }
    }

    /// Puts the request under its client's quotas. Returns the facts for metrics and logs.
    fn begin(&mut self, broker: &Broker) -> RequestInfo {
        self.throttle = Throttle::of(broker, self);
        let client_id = Arc::clone(&self.client_id);
        let throttle = self.throttle.clone();
        RequestInfo { key: self.key, version: self.version, client_id, request_bytes: self.request_bytes, throttle }
    }

    /// Returns the client's current permissions.
    pub(crate) fn access(&self, broker: &Broker) -> Access {
        broker.access(&self.peer, self.key)
    }

    /// Returns an error message for each item of the response.
    /// `None` for a large request, because the copies would multiply its size.
    fn message_for_items(&self, message: String) -> Option<String> {
        (self.request_bytes <= LARGE_REQUEST_BYTES).then_some(message)
    }

    /// Decodes the request and checks its [`Guard`]. Breaks with the result of a request that must not start.
    fn admit<R: Guard>(&self, broker: &Broker, mut reader: Reader) -> ControlFlow<Done, R> {
        let request = match R::decode(&mut reader, self.version) {
            Ok(request) => request,
            Err(error) => return ControlFlow::Break(Done::Close(error.into())),
        };
        match Some(self.access(broker)).filter(Access::is_restricted).and_then(|access| request.denial(&access, self)) {
            Some(response) => ControlFlow::Break(self.respond(&response)),
            None => ControlFlow::Continue(request),
        }
    }

    /// Whether the request needs ACLs that this node has not loaded yet. Only controller listeners are open that early.
    fn is_premature(&self, broker: &Broker) -> bool {
        self.listener == Listener::Controller
            && checks::needs_permission(self.key) == Some(true)
            && self.access(broker).lacks_acls()
    }

    /// Returns the name under which the state of this client counts.
    pub(crate) fn holder(&self) -> quota::Holder {
        crate::security::client_state::holder(&self.peer.identity.principal, self.peer.address.ip(), &self.client_id)
    }

    /// Returns the client of a session that this request opens.
    fn slot(&self) -> quota::Slot {
        quota::Slot { holder: self.holder(), connection_id: self.peer.connection_id }
    }

    /// Returns the cluster as this client sees it.
    fn view<'a>(&self, broker: &'a Broker, image: &'a metadata::Image) -> ClusterView<'a> {
        ClusterView { image, listener_name: broker.node.listener_name(self.peer.listener) }
    }

    /// Completes the request with this response.
    pub(crate) fn done<R: Message>(&self, response: &R) -> Started {
        Started::Done(self.respond(response))
    }

    /// Completes the request when the future returns the response. The requests behind it wait.
    pub(crate) fn exclusive(self, response: impl FutureResponse) -> Started {
        Started::Exclusive(self.respond_later(response))
    }

    /// Completes the request when the future returns the response.
    /// The request has taken effect, so the requests behind it can start.
    pub(crate) fn pipelined(self, response: impl FutureResponse) -> Started {
        Started::Pipelined(self.respond_later(response))
    }

    /// Like [`exclusive`](Call::exclusive), but the request does not count as in progress.
    /// For a response that copies the state of coordinators, so that a connection has one copy at a time, and for a
    /// request that waits for its turn.
    fn awaiting_broker(self, response: impl FutureResponse) -> Started {
        Started::AwaitingBroker(self.respond_later(response))
    }

    /// Like [`pipelined`](Call::pipelined), for a request that waits for the other members of a group.
    fn awaiting_group(self, response: impl FutureResponse) -> Started {
        Started::AwaitingGroup(self.respond_later(response))
    }

    fn respond_later(self, response: impl FutureResponse) -> Pending {
        Box::pin(async move { self.respond(&response.await) })
    }

    /// Completes a request that may wait for the active controller. The requests behind it wait.
    ///
    /// A wait for another node does not count as work, so that a lost quorum cannot block producers.
    /// Large requests count for their memory.
    fn needing_controller<F>(self, broker: &Arc<Broker>, answer: impl FnOnce(Arc<Broker>, Call) -> F) -> Started
    where
        F: Future<Output = Done> + Send + 'static,
    {
        let is_forwarded = !broker.node.is_active_controller();
        let counts = !is_forwarded || self.request_bytes > LARGE_REQUEST_BYTES;
        let answer = answer(Arc::clone(broker), self);
        let pending = Box::pin(async move { answer.await.noting(|notes| notes.is_forwarded = is_forwarded) });
        if counts { Started::Exclusive(pending) } else { Started::LongPoll(pending) }
    }

    /// Encodes the response as a frame.
    pub(crate) fn respond<R: Message>(&self, response: &R) -> Done {
        self.respond_with_files(response, &[])
    }

    /// Encodes the response as a frame. `files` contains the slices for its
    /// [`Records::External`](protocol::Records::External).
    pub(crate) fn respond_with_files<R: Message>(&self, response: &R, files: &[FileSlice]) -> Done {
        self.respond_in(response, self.version, files)
    }

    fn respond_in<R: Message>(&self, response: &R, version: i16, files: &[FileSlice]) -> Done {
        let throttled = self.throttled(response);
        let response = throttled.as_ref().unwrap_or(response);
        let mut writer = Writer::new();
        let encoded = encode_response_header(self.correlation_id, &mut writer, self.key, version)
            .and_then(|()| response.encode(&mut writer, version));
        finish_response(encoded.map(|()| writer), files).noting(|notes| note_outcome(response, notes))
    }
}

/// A request of `nodes` or `report` before its decoding. Each of their responses has one error code.
struct OwnRequest<'a> {
    call: &'a Call,
    body: Reader,
    /// The error for a sender that may not ask.
    refusal: Option<ErrorCode>,
}

impl OwnRequest<'_> {
    async fn answer<R: Request, F>(mut self, handler: impl FnOnce(R) -> F) -> Done
    where
        F: Future<Output = Result<R::Response, ErrorCode>>,
    {
        let outcome = match self.refusal {
            Some(error) => Err(error),
            None => match R::decode(&mut self.body, self.call.version) {
                Ok(request) => handler(request).await,
                Err(error) => return Done::Close(error.into()),
            },
        };

        self.call.respond(&outcome.unwrap_or_else(|error| {
            let mut response = R::Response::default();
            response.set_error_code(error.code());
            response
        }))
    }
}

/// The part of [`Call::respond`] that is not generic, so that it compiles once for all APIs.
fn finish_response(encoded: Result<Writer, EncodeError>, files: &[FileSlice]) -> Done {
    let response = encoded.and_then(|writer| {
        let own_bytes = writer.copied_len();
        Ok(Response { own_bytes, ..Response::new(writer.finish_frame()?, files) })
    });
    response.map_or_else(|error| Done::Close(error.into()), Done::Response)
}

fn note_outcome<R: Message>(response: &R, notes: &mut Notes) {
    notes.throttled = Duration::from_millis(u64::try_from(response.throttle_time_ms()).unwrap_or(0));
    response.visit_errors(&mut |code| match code {
        0 => notes.successes += 1,
        error => notes.errors.push(error),
    });
}

/// Passes requests from the network to the API handlers.
pub(crate) struct Requests {
    broker: Arc<Broker>,
}

impl Requests {
    pub(crate) fn new(broker: Arc<Broker>) -> Requests {
        Requests { broker }
    }

    fn dispatch(&self, peer: &Arc<Peer>, frame: Bytes, ticket: &mut Ticket) -> Result<Started, CloseReason> {
        let request_bytes = frame.len();
        let mut reader = Reader::new(frame);
        let header = decode_request_header(&mut reader)?;
        let listener = self.broker.node.listener_kind(peer.listener);
        let mut call = Call::new(header, Arc::clone(peer), listener, request_bytes, HoldPass::OF_CONNECTION);
        tracing::trace!(api = %call.key, version = call.version, client = &*call.client_id, "request");

        if let Some(software) = peer.software.get() {
            software
                .round_trip
                .get_or_init(|| self.broker.node.host.clock.monotonic().saturating_sub(software.named_at));
        }

        if nodes::is_offered(&self.broker, &call, call.key) {
            return nodes::start(&self.broker, call, reader);
        }
        if report::is_offered(&call, call.key) {
            *ticket = Some(call.begin(&self.broker));
            return report::start(&self.broker, call, reader);
        }

        let served = rows_on(call.listener).find(|row| row.key == call.key);
        let Some(row) = served else {
            return Err(CloseReason(format!("{} is not supported on this listener", call.key)));
        };
        // Clients connect again after a closed connection, but they give up after a denial.
        if call.is_premature(&self.broker) {
            let principal = &peer.identity.principal;
            return Err(CloseReason(format!(
                "this node has not loaded the ACLs yet; if {principal} is a node of the cluster, add it to super.users"
            )));
        }

        *ticket = Some(call.begin(&self.broker));
        if row.versions(&self.broker).contains(call.version) {
            return Ok(row.run_in_turn(&self.broker, call, reader, None));
        }
        match call.key {
            ApiKey::API_VERSIONS => Ok(Started::Done(api_versions::unsupported(&self.broker, &call))),
            key => Err(api_versions::close_reason(key, call.version, row.versions(&self.broker), &call.client_id)),
        }
    }
}

impl Service for Requests {
    type Ticket = Ticket;

    /// A frame without a known API needs nothing: it belongs to a login, or it closes the connection.
    fn estimate(&self, peer: &Peer, frame: &Bytes) -> Result<usize, CloseReason> {
        let mut body = Reader::new(frame.clone());
        let Ok(header) = decode_request_header(&mut body) else { return Ok(0) };
        let mut rows = rows_on(self.broker.node.listener_kind(peer.listener));
        let Some(row) = rows.find(|row| row.key.0 == header.request_api_key) else { return Ok(0) };
        peer.is_follower.fetch_and(row.key == ApiKey::FETCH, Ordering::Relaxed);
        let client_id = header.client_id.unwrap_or_default();
        peer.client_id.get_or_init(|| client_id.as_str().into());
        let of_call = WEIGHTS.outer + client_id.len();
        Ok(of_call + lists::estimate(&self.broker, row, &body, header.request_api_version)?)
    }

    fn is_trusted(&self, peer: &Arc<Peer>) -> bool {
        if self.broker.security.authorizer.is_none() {
            return connection_limits::role(&self.broker.node.config(), &self.broker.node.listeners, peer.listener)
                == Role::Brokers;
        }
        let access = self.broker.access(peer, ApiKey::ENVELOPE);
        [Operation::ClusterAction, Operation::Alter]
            .into_iter()
            .any(|operation| access.allows_operation(operation, ResourceType::Cluster, ""))
    }

    fn exhausted(&self, shortage: &Shortage) {
        self.broker.meters.shortages.note(shortage, self.broker.node.host.clock.monotonic());
    }

    /// Delays a request while a round takes a restore point. Fetches continue, because they do not change the state in
    /// a point, and the commits need them. The round itself needs the other exceptions.
    fn hold(&self, peer: &Peer, frame: &Bytes) -> Option<Held> {
        let delay = self.broker.node.hold.delay()?;
        let key = ApiKey(i16::from_be_bytes(*frame.first_chunk()?));
        if [ApiKey::FETCH, ApiKey::API_VERSIONS].contains(&key)
            || key.is_between_nodes()
            || self.broker.node.listener_kind(peer.listener) == Listener::Controller
        {
            return None;
        }
        Some(Box::pin(delay))
    }

    fn start(&self, peer: &Arc<Peer>, frame: Bytes) -> (Ticket, Started) {
        if let Some(login) = sasl::intercept(&self.broker, peer, &frame) {
            return (None, login);
        }
        let mut ticket = None;
        let mut started =
            self.dispatch(peer, frame, &mut ticket).unwrap_or_else(|reason| Started::Done(Done::Close(reason)));
        if let Some(RequestInfo { throttle: Some(throttle), .. }) = &ticket {
            started = throttle.measure(started);
        }
        if let Some(request) = &ticket {
            started = sasl::guard_wait(&self.broker, peer, request.key, started);
        }
        (ticket, started)
    }

    fn muted_until(&self, ticket: &Ticket) -> Option<Instant> {
        ticket.as_ref()?.throttle.as_ref()?.muted_until()
    }

    fn admit_connection(&self, listener: usize, address: IpAddr) -> Result<(), Duration> {
        // A default for all addresses must not keep the nodes from reaching the quorum.
        match self.broker.node.listener_kind(listener) {
            Listener::Controller => Ok(()),
            Listener::Broker => self.broker.security.quotas.connect(address),
        }
    }

    fn finished(&self, peer: &Peer, ticket: Ticket, finish: &Finish) {
        let Some(request) = ticket else { return };
        finished::note(&self.broker, peer, &request, finish);
    }

    fn refused(&self, listener: usize, address: Option<SocketAddr>, principal: Option<&Principal>, refusal: &Refusal) {
        // A stopped quorum closes the connections of other nodes, which have done nothing wrong.
        if self.broker.node.stopping.get() {
            return;
        }
        let now = self.broker.node.host.clock.monotonic();
        let name = self.broker.node.listener_name(listener);
        self.broker.meters.refusals.note(name, address, principal, refusal, now);
    }

    fn opened(&self, peer: &Peer) {
        self.broker.meters.connections_changed(peer.listener, 1);
    }

    fn closed(&self, peer: &Peer) {
        self.broker.meters.connections_changed(peer.listener, -1);
        self.broker.partitions.fetch_sessions.disconnect(peer.connection_id);
        self.broker.coordinators.deliveries.with_sessions(|sessions| sessions.disconnect(peer.connection_id));
        if self.broker.node.listener_kind(peer.listener) == Listener::Controller {
            active_controller::connection_closed(&self.broker.node, &self.broker.membership, peer.connection_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_ordered_by_api_key_without_duplicates() {
        for listener in [Listener::Broker, Listener::Controller] {
            assert!(rows_on(listener).is_sorted_by(|a, b| a.key < b.key));
        }
    }

    #[test]
    fn versions_and_listeners_of_each_api_match_kafka() {
        for row in ROWS {
            assert!(row.key.versions().is_some(), "{}", row.key);
            assert!(!row.on_brokers || row.key.is_served_on(Listener::Broker), "{}", row.key);
            assert!(!row.on_controllers || row.key.is_served_on(Listener::Controller), "{}", row.key);
        }
    }
}
