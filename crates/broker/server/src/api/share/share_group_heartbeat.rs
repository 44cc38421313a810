//! ShareGroupHeartbeat (KIP-932).

use std::sync::Arc;

use authorizer::checks;
use coordinator::{ShareReply, ShareRequest, validate_share_heartbeat};
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::{Call, Handle};
use crate::coordinators::groups::{self, share_state};
use crate::monitoring::changes;
use crate::network::Started;
use crate::security::access::Access;

impl Guard for ShareGroupHeartbeatRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<ShareGroupHeartbeatResponse> {
        use checks::share_group_heartbeat::{GROUP, TOPIC};
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = access.check(GROUP, &self.group_id);
        checked.and_then(|()| topics.try_for_each(|topic| access.check(TOPIC, topic))).err().map(refused)
    }
}

impl Handle for ShareGroupHeartbeatRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if let Err(rejection) = check(&self, broker, &call) {
            return call.done(&refused(rejection));
        }

        let newcomer =
            (self.member_epoch == 0).then(|| (Arc::clone(broker), self.group_id.clone(), Arc::clone(&call.client_id)));
        let reply = share_state::request_for(
            &broker.coordinators.groups,
            Some(&call.holder()),
            ShareRequest::Heartbeat(call.caller(broker), self),
        );

        call.pipelined(async move {
            match reply.await {
                Ok(ShareReply::Heartbeat(response)) => {
                    if let Some((broker, group_id, client_id)) = newcomer {
                        changes::note_join(&broker, &group_id, &client_id);
                    }
                    response
                }
                Ok(_) => refused(ErrorCode::UnknownServerError),
                Err(rejection) => refused(rejection),
            }
        })
    }
}

fn check(request: &ShareGroupHeartbeatRequest, broker: &Broker, call: &Call) -> Result<(), ApiError> {
    // Clients replace the message of this error with their own text, so only the log can name the remedy.
    groups::check_share_groups(&broker.node).inspect_err(|rejection| {
        if broker.meters.rejected_protocols.admit(broker.node.host.clock.monotonic()).is_some() {
            let client = call.peer.address;
            let group = &request.group_id;
            let reason = rejection.message_or_default();
            tracing::warn!(%client, group, "the broker rejected a share consumer, because {reason}");
        }
    })?;
    validate_share_heartbeat(request)
}

fn refused(rejection: impl Into<ApiError>) -> ShareGroupHeartbeatResponse {
    let ApiError { code, message } = rejection.into();
    ShareGroupHeartbeatResponse { error_code: code.code(), error_message: message, ..Default::default() }
}
