//! ConsumerGroupHeartbeat (KIP-848, KIP-1082).

use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request, validate_heartbeat};
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::{Call, Handle};
use crate::coordinators::groups;
use crate::coordinators::shell::error_code_of;
use crate::monitoring::changes;
use crate::network::Started;
use crate::node::long_work::run_blocking;
use crate::security::access::Access;

/// A longer regular expression, in bytes, can take milliseconds to compile.
const SHORT_REGEX_BYTES_MAX: usize = 256;

impl Guard for ConsumerGroupHeartbeatRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<ConsumerGroupHeartbeatResponse> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = access.check(checks::consumer_group_heartbeat::GROUP, &self.group_id);
        let checked = checked
            .and_then(|()| topics.try_for_each(|topic| access.check(checks::consumer_group_heartbeat::TOPIC, topic)));
        checked.err().map(|error| ApiError::from(error).into())
    }
}

impl Handle for ConsumerGroupHeartbeatRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if let Err(rejection) = check(&self, broker, &call) {
            return call.done(&ConsumerGroupHeartbeatResponse::from(rejection));
        }

        let group_id = self.group_id.clone();
        let caller = call.caller(broker);
        let newcomer = (self.member_epoch == 0).then(|| Arc::clone(&call.client_id));
        let holder = call.holder();
        let reply = broker
            .coordinators
            .groups
            .request_for(Some(&holder), Request::ConsumerGroupHeartbeat { caller, request: self });

        let broker = Arc::clone(broker);
        let peer = Arc::clone(&call.peer);
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::ConsumerGroupHeartbeat(response, regex)) => {
                    if response.error_code == 0
                        && let Some(client_id) = newcomer
                    {
                        changes::note_join(&broker, &group_id, &client_id);
                    }
                    if response.assignment.is_some()
                        && let Some(member_id) = &response.member_id
                    {
                        super::start_empty_partitions(&broker, &group_id, member_id, &holder).await;
                    }
                    if let Some(regex) = regex {
                        groups::resolve(
                            Arc::clone(&broker.node),
                            broker.security.authorizer.clone(),
                            Arc::clone(&broker.coordinators),
                            peer,
                            holder,
                            group_id,
                            regex,
                        );
                    }
                    response
                }
                other => ConsumerGroupHeartbeatResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}

fn check(request: &ConsumerGroupHeartbeatRequest, broker: &Broker, call: &Call) -> Result<(), ApiError> {
    if let Err(remedy) = groups::check_consumer_protocol(&broker.node) {
        let problem = "the consumer group protocol is disabled";
        let hint = format!("set group.protocol=classic on the consumer, or {remedy}");
        if broker.meters.rejected_protocols.admit(broker.node.host.clock.monotonic()).is_some() {
            let client = call.peer.address;
            let group = &request.group_id;
            tracing::warn!(%client, group, hint, "the broker rejected a consumer, because {problem}");
        }
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, format!("{problem}: {hint}")));
    }

    let validate = || validate_heartbeat(call.version, request, &broker.node.config().consumer_groups.assignors);
    match &request.subscribed_topic_regex {
        Some(regex) if regex.len() > SHORT_REGEX_BYTES_MAX => run_blocking(validate),
        _ => validate(),
    }
}
