//! Runs the requests of the console's viewers, which have no connection of their own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use protocol::messages::{GetValueRequest, GetValueResponse, PutValuesRequest, PutValuesResponse};
use protocol::{Listener, Reader, decode_request_header};
use tokio::time::{Instant, sleep_until};

use super::records::{get_value, put_values};
use super::{Call, Throttle, report, rows_on};
use crate::Broker;
use crate::monitoring::inspection::Handlers;
use crate::network::{CloseReason, Done, Peer, Started};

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

/// Runs the request of a viewer, and returns the frame of its response without the length.
/// `forwarder` is the broker of the console.
pub(super) async fn run(
    broker: &Arc<Broker>,
    viewer: Arc<Peer>,
    frame: Bytes,
    forwarder: Option<&Peer>,
) -> Result<Bytes, CloseReason> {
    let hold_pass = broker.node.pass_hold().await;
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let mut call = Call::new(decode_request_header(&mut reader)?, viewer, Listener::Broker, request_bytes, hold_pass);
    if report::is_offered(&call, call.key) {
        return response_of(report::start(broker, call, reader)?).await;
    }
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
