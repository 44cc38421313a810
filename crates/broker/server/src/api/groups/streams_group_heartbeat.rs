//! StreamsGroupHeartbeat (KIP-1071).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use coordinator::{MissingTopics, Reply, Request, StreamsStatus, validate_streams_heartbeat};
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::topics::automatic_topics;
use crate::api::{Call, Handle};
use crate::coordinators::groups;
use crate::coordinators::shell::error_code_of;
use crate::monitoring::changes;
use crate::network::Started;
use crate::node::internal_topics;
use crate::security::access::Access;

/// A status names this many topics whose creation has failed.
const NAMED_FAILURES_MAX: usize = 3;

impl Guard for StreamsGroupHeartbeatRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<StreamsGroupHeartbeatResponse> {
        let error = access.check(checks::streams_group_heartbeat::GROUP, &self.group_id).err()?;
        Some(ApiError::from(error).into())
    }
}

impl Handle for StreamsGroupHeartbeatRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if let Err(rejection) = check(&self, broker, &call) {
            return call.done(&StreamsGroupHeartbeatResponse::from(rejection));
        }

        let group_id = self.group_id.clone();
        let is_join = self.member_epoch == 0;
        let request = Request::StreamsGroupHeartbeat {
            version: call.version,
            caller: call.caller(broker),
            request: Box::new(self),
        };
        let reply = broker.coordinators.groups.request_for(Some(&call.holder()), request);

        let broker = Arc::clone(broker);
        let sender = call.clone();
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::StreamsGroupHeartbeat(mut response, missing)) => {
                    if response.error_code == 0 && is_join {
                        changes::note_join(&broker, &group_id, &sender.client_id);
                    }
                    if response.active_tasks.is_some() {
                        super::start_empty_partitions(&broker, &group_id, &response.member_id, &sender.holder()).await;
                    }
                    if let Some(problem) = missing.and_then(|missing| create(&broker, &sender, &missing)) {
                        add_to_status(&mut response, &problem);
                    }
                    response
                }
                other => ApiError::from(ErrorCode::from(error_code_of(&other))).into(),
            }
        })
    }
}

fn check(request: &StreamsGroupHeartbeatRequest, broker: &Broker, call: &Call) -> Result<(), ApiError> {
    if let Err(remedy) = groups::check_streams_protocol(&broker.node) {
        let problem = "the streams group protocol is disabled";
        let hint = format!("set group.protocol=classic in the application, or {remedy}");
        if broker.meters.rejected_protocols.admit(broker.node.host.clock.monotonic()).is_some() {
            let client = call.peer.address;
            let group = &request.group_id;
            tracing::warn!(%client, group, hint, "the broker rejected a Kafka Streams application, because {problem}");
        }
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, format!("{problem}: {hint}")));
    }

    if request.topology.is_some() {
        check_topics(&topics(request), &call.access(broker))?;
    }
    validate_streams_heartbeat(request)
}

/// Returns the topics of the topology in their order, without repetitions.
fn topics(request: &StreamsGroupHeartbeatRequest) -> Vec<&str> {
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let names = subtopologies.flat_map(|subtopology| {
        let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        (subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics))
            .chain(internal.map(|topic| &topic.name))
    });
    let mut known = BTreeSet::new();
    names.map(String::as_str).filter(|name| known.insert(*name)).collect()
}

fn check_topics(topics: &[&str], access: &Access) -> Result<(), ApiError> {
    let listed = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = topics.iter().copied().filter(|name| is_wrong(name)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let message = if let Some(names) = listed(internal_topics::is_internal) {
        format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited.")
    } else if let Some(names) = listed(|name| controller::validate_topic_name(name).is_err()) {
        format!("Topic names {names} are not valid topic names.")
    } else {
        return Ok(topics.iter().try_for_each(|name| access.check(checks::streams_group_heartbeat::TOPIC, name))?);
    };
    Err(ApiError::truncated(ErrorCode::StreamsInvalidTopology, message))
}

/// Starts the creation of the internal topics. Returns a sentence if the client lacks permissions, or if an earlier
/// attempt has failed.
fn create(broker: &Arc<Broker>, call: &Call, missing: &MissingTopics) -> Option<String> {
    let access = call.access(broker);
    let names = missing.topics.iter().map(|topic| topic.name.as_str());
    let denied: Vec<&str> =
        names.filter(|name| access.check(checks::streams_group_heartbeat::CREATE, name).is_err()).collect();
    if !denied.is_empty() {
        return Some(format!("Unauthorized to CREATE on topics {}.", denied.join(", ")));
    }

    let retry_after = Duration::from_millis(missing.retry_after_ms);
    let failures = automatic_topics::create_in_background(broker, call, &missing.topics, retry_after);
    let named: Vec<String> =
        failures.iter().take(NAMED_FAILURES_MAX).map(|(topic, error)| format!("{topic} ({error})")).collect();
    match failures.len() - named.len() {
        _ if named.is_empty() => None,
        0 => Some(format!("Creation failed: {}.", named.join(", "))),
        unnamed => Some(format!("Creation failed: {} and {unnamed} more.", named.join(", "))),
    }
}

fn add_to_status(response: &mut StreamsGroupHeartbeatResponse, problem: &str) {
    let code = StreamsStatus::MissingInternalTopics;
    if let Some(status) = response.status.iter_mut().flatten().find(|status| code.matches(status)) {
        *status = code.with_detail(format!("{}; {problem}", status.status_detail));
    }
}
