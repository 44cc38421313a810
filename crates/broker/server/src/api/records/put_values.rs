//! PutValues: Yeoul's own API for conditional writes to several keys.

use std::sync::Arc;

use authorizer::{Operation, checks};
use protocol::messages::{PutValuesRequest, PutValuesResponse, RequestHeader};
use protocol::{ApiKey, ErrorCode, Listener};
use text::shell_word;

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::{Call, Handle, Throttle, viewers};
use crate::lookups::puts::{self, Sender, not_written};
use crate::monitoring::inspection::CLIENT_ID;
use crate::network::{Peer, Started};
use crate::security::access::Access;

/// What a put over HTTP costs in the quota beside its writes: about the header of its batch.
const OVERHEAD_BYTES: usize = 64;

impl Guard for PutValuesRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<PutValuesResponse> {
        // Sums and refusals show values, so a put also reads.
        let read = access.check(checks::put_values::READ, &self.topic);
        let error = read.and_then(|()| access.check(checks::put_values::WRITE, &self.topic)).err()?;

        let topic = shell_word(&self.topic[..self.topic.floor_char_boundary(249)]);
        let principal = call.peer.identity.principal.as_str();
        let remedy = access.topic_remedy(principal, &self.topic, &[Operation::Read, Operation::Write]);
        let reason = format!("a put needs Read and Write on the topic {topic}. {remedy}");
        Some(not_written(error, &reason))
    }
}

impl Handle for PutValuesRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        let sender = call.clone();
        call.awaiting_broker(async move { charge_and_put(&broker, &sender, &self).await })
    }
}

/// Answers a request that has arrived over HTTP, with the same permissions and quotas.
pub(crate) async fn of_viewer(
    broker: &Arc<Broker>,
    viewer: Arc<Peer>,
    request: &PutValuesRequest,
) -> PutValuesResponse {
    let client_id = Some(CLIENT_ID.to_owned());
    let header = RequestHeader { request_api_key: ApiKey::PUT_VALUES.0, client_id, ..RequestHeader::default() };
    let request_bytes = OVERHEAD_BYTES + lookup::put::size_bytes(&request.writes);
    let mut call = Call::new(header, viewer, Listener::Broker, request_bytes, broker.node.pass_hold().await);
    if let Some(denial) = request.denial(&call.access(broker), &call) {
        return denial;
    }

    call.throttle = Throttle::of(broker, &call);
    let response = charge_and_put(broker, &call, request).await;
    viewers::delay(call.throttle).await;
    response
}

/// The quotas refuse only before the put, because a later refusal would deny a written one.
async fn charge_and_put(broker: &Broker, call: &Call, request: &PutValuesRequest) -> PutValuesResponse {
    if let Some(throttle) = &call.throttle {
        if throttle.time_for_earlier_bytes() > viewers::THROTTLE_MAX {
            let reason = "the puts exceed this user's producer_byte_rate, or their reads exceed its \
                          consumer_byte_rate. Send fewer, or raise the quota with `yeoul configs`";
            return not_written(ErrorCode::ThrottlingQuotaExceeded, reason);
        }
        throttle.charge_bytes(call.request_bytes);
    }

    let sender = Sender { principal: call.peer.identity.principal.as_str(), holder: call.holder() };
    let response = puts::put(&broker.lookups, &sender, request).await;
    if let Some(throttle) = &call.throttle {
        // A put of a few bytes can read megabytes, and its refusal shows a value.
        throttle.charge_put_reads(usize::try_from(response.read_bytes).unwrap_or(0));
    }
    response
}
