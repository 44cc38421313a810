//! The requests of the console: those of viewers on this broker, and Inspect from the console of another broker.
//!
//! Inspect can name any principal, so its sender must pass three checks. It must use the inter-broker listener, have
//! ClusterAction, and know the incarnation id of a registered broker. Without the last check, any user of a cluster
//! without ACLs could forge audit entries.
//!
//! A controller listener accepts only pings, and questions for the end of its log. Their sender can also be a
//! registered controller.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use bytes::Bytes;
use futures::future::BoxFuture;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::{EnvelopeRequest, GetValueRequest, GetValueResponse, PutValuesRequest, PutValuesResponse};
use protocol::{ErrorCode, Listener, Message, Reader, Secret, decode_request_header};
use tokio::time::{Instant, sleep_until};

use super::records::{get_value, put_values};
use super::{Call, Throttle, rows_on};
use crate::membership::{pings, quorum_read};
use crate::monitoring::inspection::Handlers;
use crate::monitoring::{changes, sampling};
use crate::network::envelope::{decode_address, decode_principal};
use crate::network::{CloseReason, Done, Peer, Started};
use crate::node::inspect::{BROKER_CLIENT_ID, INSPECT, InspectRequest, InspectResponse, Kind};
use crate::partitions::scrub::peer_reads;
use crate::{Broker, lookups, points, schemas};

/// The longest delay of a response because of a quota. A longer one would turn a completed change into a timeout.
pub(super) const THROTTLE_MAX: Duration = Duration::from_secs(5);

/// The handlers, as the viewers of this broker reach them.
pub(crate) struct ViewerRequests;

impl Handlers for ViewerRequests {
    fn run<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CloseReason>> {
        Box::pin(run(broker, viewer, frame, None))
    }

    fn get_value<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        request: &'a GetValueRequest,
    ) -> BoxFuture<'a, GetValueResponse> {
        Box::pin(get_value::of_viewer(broker, viewer, request))
    }

    fn put_values<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        request: &'a PutValuesRequest,
    ) -> BoxFuture<'a, PutValuesResponse> {
        Box::pin(put_values::of_viewer(broker, viewer, request))
    }
}

/// Whether a call comes from a connection that another broker has opened for Inspect, as far as its header shows.
pub(super) fn is_offered(broker: &Broker, call: &Call) -> bool {
    &*call.client_id == BROKER_CLIENT_ID
        && (call.listener == Listener::Controller || broker.node.inter_broker_listener() == Some(call.peer.listener))
}

/// Returns the entry of Inspect for an ApiVersions response.
pub(super) fn advertised(broker: &Broker, call: &Call) -> Option<ApiVersion> {
    is_offered(broker, call).then_some(ApiVersion { api_key: INSPECT.0, min_version: 0, max_version: 0 })
}

/// Starts an Inspect request.
pub(super) fn start(broker: &Arc<Broker>, call: Call, mut reader: Reader) -> Result<Started, CloseReason> {
    let request = InspectRequest::decode(&mut reader, call.version)?;
    let refused = |error: ErrorCode| InspectResponse { error_code: error.code(), payload: Bytes::new() };
    if let Err(error) = check_sender(broker, &call, &request) {
        return Ok(call.done(&refused(error)));
    }
    let broker = Arc::clone(broker);
    Ok(Started::AwaitingBroker(Box::pin(async move {
        let answered = answer(&broker, &call.peer, request).await;
        call.respond(&answered.map_or_else(refused, |payload| InspectResponse { error_code: 0, payload }))
    })))
}

fn check_sender(broker: &Broker, call: &Call, request: &InspectRequest) -> Result<(), ErrorCode> {
    let is_for_controller = matches!(Kind::from_code(request.kind), Some(Kind::Ping | Kind::MetadataEnd));
    if is_for_controller != (call.listener == Listener::Controller) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    // A denial by a starting controller would be a false entry in its audit trail.
    if is_for_controller && call.access(broker).lacks_acls() {
        return Err(ErrorCode::NotController);
    }
    call.access(broker).check_cluster(checks::envelope::CLUSTER)?;

    let committed = broker.node.quorum.image();
    let registered = committed.image.cluster.broker(request.broker_id).map(|known| known.incarnation_id);
    let controller = if is_for_controller { committed.image.cluster.controller(request.broker_id) } else { None };
    let mut ids = registered.into_iter().chain(controller.map(|known| known.incarnation_id));
    let is_proven = ids.any(|id| Secret::from(&id.0[..]).matches(&request.incarnation_id.0));
    if is_proven { Ok(()) } else { Err(ErrorCode::ClusterAuthorizationFailed) }
}

async fn answer(broker: &Arc<Broker>, sender: &Peer, request: InspectRequest) -> Result<Bytes, ErrorCode> {
    match Kind::from_code(request.kind).ok_or(ErrorCode::UnsupportedVersion)? {
        Kind::Request => {
            let (viewer, frame) = open(request.payload, sender).ok_or(ErrorCode::InvalidRequest)?;
            run(broker, viewer, frame, Some(sender)).await.map_err(|_| ErrorCode::InvalidRequest)
        }
        Kind::Reading => Ok(sampling::answer_reading(broker).await),
        kind @ (Kind::Lookups | Kind::HotKeys) => sampling::answer_positions(broker, kind, &request.payload),
        Kind::Repair => peer_reads::answer(&broker.node, &broker.partitions.served, request.payload).await,
        Kind::BaseSnapshot => peer_reads::answer_base_snapshot(&broker.partitions.served, request.payload),
        Kind::LogEnd => peer_reads::answer_log_end(&broker.partitions.served, request.payload),
        Kind::TableOffsets => broker.coordinators.tables.answer(&request.payload),
        Kind::SchemaFeed => schemas::feed::answer(&broker.schemas, request.payload).await,
        Kind::SchemaWrite => {
            let (client, request) = open(request.payload, sender).ok_or(ErrorCode::InvalidRequest)?;
            schemas::answer_forwarded(&broker.schemas, client, &request).await.ok_or(ErrorCode::InvalidRequest)
        }
        Kind::Values => lookups::answer(&broker.lookups, request.payload).await,
        Kind::Put => lookups::puts::answer_forwarded(&broker.lookups, request.payload).await,
        Kind::Point => points::answer(&broker.points, request.broker_id, request.payload).await,
        Kind::MetadataEnd => quorum_read::answer_metadata_end(&broker.node, &request.payload),
        Kind::Ping => pings::answer(&broker.node, &broker.membership, &request),
        Kind::Changes => changes::notes_after(broker, &request.payload),
    }
}

fn open(payload: Bytes, sender: &Peer) -> Option<(Arc<Peer>, Bytes)> {
    let sealed = EnvelopeRequest::decode(&mut Reader::new(payload), 0).ok()?;
    let identity = decode_principal(sealed.request_principal?)?;
    let address = SocketAddr::new(decode_address(&sealed.client_host_address)?, 0);
    Some((Arc::new(Peer::without_connection(address, sender.listener, identity)), sealed.request_data))
}

/// Runs the request of a viewer, and returns the frame of its response without the length.
/// `forwarder` is the broker of the console.
async fn run(
    broker: &Arc<Broker>,
    viewer: Arc<Peer>,
    frame: Bytes,
    forwarder: Option<&Peer>,
) -> Result<Bytes, CloseReason> {
    broker.partitions.tier.rounds.hold.pass().await;
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let mut call = Call::new(decode_request_header(&mut reader)?, viewer, Listener::Broker, request_bytes);
    let row = rows_on(call.listener).find(|row| row.key == call.key && row.versions(broker).contains(call.version));
    let row = row.ok_or_else(|| CloseReason(format!("version {} of {} is not supported", call.version, call.key)))?;

    let throttle = Throttle::of(broker, &call);
    call.throttle.clone_from(&throttle);
    let mut started = row.run_in_turn(broker, call, reader, forwarder);
    if let Some(throttle) = &throttle {
        started = throttle.measure(started);
    }

    let response = response_of(started).await?;
    delay(throttle).await;
    Ok(response)
}

/// Waits for the throttle time, because a viewer has no connection that the broker could mute.
pub(super) async fn delay(throttle: Option<Arc<Throttle>>) {
    if let Some(until) = throttle.and_then(|throttle| throttle.muted_until()) {
        sleep_until(until.min(Instant::now() + THROTTLE_MAX)).await;
    }
}

async fn response_of(started: Started) -> Result<Bytes, CloseReason> {
    let mut done = started.done().await;
    loop {
        match done {
            Done::Replicating(replicating) => done = replicating.response.await,
            Done::Response(response) => return Ok(response.load().await?),
            Done::NoResponse => return Err(CloseReason("the request has no response".to_owned())),
            Done::Close(reason) => return Err(reason),
        }
    }
}
