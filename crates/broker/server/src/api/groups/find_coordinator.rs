//! FindCoordinator (KIP-98, KIP-699, KIP-932): returns the broker that coordinates a group, a transactional id or a
//! share partition.

use std::borrow::Cow;
use std::sync::Arc;

use authorizer::{Check, checks};
use coordinator::share_state::SharePartitionKey;
use protocol::ErrorCode;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use crate::Broker;
use crate::api::topics::automatic_topics;
use crate::api::{Call, Handle};
use crate::coordinators::groups::group_replicas::groups_wait;
use crate::coordinators::shell::partition_in;
use crate::network::Started;
use crate::node::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::security::access::Access;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version with several keys.
const KEYS_SINCE: i16 = 4;
/// The first version with keys of share partitions.
const SHARE_SINCE: i16 = 6;

impl Handle for FindCoordinatorRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // A consumer of librdkafka commits on a separate connection, and its admin client does not.
        if call.peer.software.get().is_some_and(|software| software.is_librdkafka()) {
            call.note_admin();
        }
        let Some(topic) = topic_of(self.key_type, call.version)
            .ok()
            .filter(|topic| should_create(broker, topic) && allows_any_key(broker, &call, &self))
        else {
            return call.done(&respond(broker, &call, self));
        };

        call.needing_controller(broker, |broker, call| async move {
            automatic_topics::create(&broker, &call, automatic_topics::Creator::Broker, vec![topic.to_owned()]).await;
            call.respond(&respond(&broker, &call, self))
        })
    }
}

fn topic_of(key_type: i8, version: i16) -> Result<&'static str, ErrorCode> {
    match key_type {
        GROUP => Ok(CONSUMER_OFFSETS),
        TRANSACTION => Ok(TRANSACTION_STATE),
        SHARE if version >= SHARE_SINCE => Ok(SHARE_GROUP_STATE),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// Returns the text whose hash selects the partition. A share partition has several spellings.
fn hashed_text(key_type: i8, key: &str) -> Result<Cow<'_, str>, ErrorCode> {
    match key_type {
        SHARE => Ok(SharePartitionKey::parse(key).ok_or(ErrorCode::InvalidRequest)?.to_string().into()),
        _ => Ok(key.into()),
    }
}

fn check_of(key_type: i8, version: i16) -> Option<Check> {
    match key_type {
        GROUP => Some(checks::find_coordinator::GROUP),
        TRANSACTION => Some(checks::find_coordinator::TRANSACTION),
        SHARE if version >= SHARE_SINCE => Some(checks::find_coordinator::SHARE),
        _ => None,
    }
}

fn allows_any_key(broker: &Broker, call: &Call, request: &FindCoordinatorRequest) -> bool {
    let keys =
        if call.version >= KEYS_SINCE { &request.coordinator_keys[..] } else { std::slice::from_ref(&request.key) };
    let access = call.access(broker);
    let mut valid = keys.iter().filter(|key| hashed_text(request.key_type, key).is_ok());
    check_of(request.key_type, call.version).is_some_and(|check| valid.any(|key| access.allows(check, key)))
}

fn should_create(broker: &Broker, topic: &str) -> bool {
    let is_missing = broker.node.published().image.topics.by_name(topic).is_none();
    is_missing && !(topic == CONSUMER_OFFSETS && groups_wait(&broker.node, &broker.meters))
}

fn respond(broker: &Broker, call: &Call, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let access = call.access(broker);
    let find = |key| find(broker, call, &access, request.key_type, key);
    if call.version >= KEYS_SINCE {
        let coordinators = request.coordinator_keys.into_iter().map(find).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let found = find(request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        // Kafka sends a message here even for a success.
        error_message: Some(ErrorCode::from(found.error_code).message().to_owned()),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    }
}

fn find(broker: &Broker, call: &Call, access: &Access, key_type: i8, key: String) -> Coordinator {
    let checked = check_of(key_type, call.version).map_or(Ok(()), |check| access.check(check, &key));
    let topic = checked.and_then(|()| topic_of(key_type, call.version));
    match topic.and_then(|topic| coordinator_of(broker, call, topic, &hashed_text(key_type, &key)?)) {
        Ok(found) => Coordinator { key, ..found },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: error.code(),
            error_message: Some(key_message(key_type, error).to_owned()),
            ..Default::default()
        },
    }
}

/// Returns the error message for a key. Clients show it. Like Kafka, it is empty except for unknown types.
fn key_message(key_type: i8, error: ErrorCode) -> &'static str {
    match key_type {
        GROUP | TRANSACTION | SHARE => "",
        _ => error.message(),
    }
}

/// Returns the leader of the key's partition, with its endpoint for this client.
fn coordinator_of(broker: &Broker, call: &Call, topic: &str, key: &str) -> Result<Coordinator, ErrorCode> {
    let image = &broker.node.published().image;
    let find = || {
        let cluster = call.view(broker, image);
        let partition = partition_in(image, topic, key)?;
        let leader = cluster.leader(partition).ok()?;
        let endpoint = cluster.endpoint(leader)?;
        Some(Coordinator {
            node_id: leader,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            error_message: Some(String::new()),
            ..Default::default()
        })
    };
    find().ok_or(ErrorCode::CoordinatorNotAvailable)
}
