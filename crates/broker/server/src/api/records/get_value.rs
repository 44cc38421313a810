//! GetValue: Yeoul's own API for the current value of a key.

use std::sync::Arc;

use authorizer::{Operation, checks};
use protocol::messages::{GetValueRequest, GetValueResponse, RequestHeader};
use protocol::{ApiKey, ErrorCode, Listener};
use quota::Holder;
use text::shell_word;

use crate::api::guards::Guard;
use crate::api::{Call, Handle, Throttle, viewers};
use crate::monitoring::inspection::CLIENT_ID;
use crate::network::{Peer, Started};
use crate::security::access::Access;
use crate::{Broker, lookups};

impl Guard for GetValueRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<GetValueResponse> {
        let error = access.check(checks::get_value::TOPIC, &self.topic).err()?;
        let topic = shell_word(&self.topic[..self.topic.floor_char_boundary(249)]);
        let remedy = access.topic_remedy(call.peer.identity.principal.as_str(), &self.topic, &[Operation::Read]);
        let message = format!("A lookup needs Read on the topic {topic}. {remedy}");
        Some(lookups::refusal(error, message))
    }
}

impl Handle for GetValueRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        let throttle = call.throttle.clone();
        let holder = call.holder();
        call.awaiting_broker(async move { charged(&broker, holder, &self, throttle.as_deref()).await })
    }
}

/// Answers a request that has arrived over HTTP, with the same permission and fetch quota.
pub(crate) async fn of_viewer(broker: &Arc<Broker>, viewer: Arc<Peer>, request: &GetValueRequest) -> GetValueResponse {
    let client_id = Some(CLIENT_ID.to_owned());
    let header = RequestHeader { request_api_key: ApiKey::GET_VALUE.0, client_id, ..RequestHeader::default() };
    let call = Call::new(header, viewer, Listener::Broker, 0, broker.node.pass_hold().await);
    if let Some(denial) = request.denial(&call.access(broker), &call) {
        return denial;
    }

    let holder = call.holder();
    let Some(throttle) = Throttle::of(broker, &call) else {
        return lookups::get(&broker.lookups, holder, request).await.0;
    };
    if let Some(refusal) = quota_refusal(&throttle) {
        return refusal;
    }

    let (response, read_bytes) = lookups::get(&broker.lookups, holder, request).await;
    // Parallel lookups have all passed the first check.
    let response = quota_refusal(&throttle).unwrap_or(response);
    throttle.charge_bytes(read_bytes);
    viewers::delay(Some(throttle)).await;
    response
}

/// Refuses a viewer whom the longest delay cannot slow down to its quota.
fn quota_refusal(throttle: &Throttle) -> Option<GetValueResponse> {
    let message = "The lookups exceed this user's consumer_byte_rate, because each counts its whole batch. Send fewer, \
                   or raise the quota with `yeoul configs`";
    let is_exceeded = throttle.time_for_earlier_bytes() > viewers::THROTTLE_MAX;
    is_exceeded.then(|| lookups::refusal(ErrorCode::ThrottlingQuotaExceeded, message.to_owned()))
}

async fn charged(
    broker: &Arc<Broker>,
    holder: Holder,
    request: &GetValueRequest,
    throttle: Option<&Throttle>,
) -> GetValueResponse {
    let (response, read_bytes) = lookups::get(&broker.lookups, holder, request).await;
    if let Some(throttle) = throttle {
        throttle.charge_bytes(read_bytes);
    }
    response
}
