//! FindCoordinator (KIP-98, KIP-699, KIP-932): returns the broker that coordinates a group.

use std::sync::Arc;

use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::{Call, Handle, automatic_topics};
use crate::Broker;
use crate::group_replicas::groups_wait;
use crate::internal_topics::CONSUMER_OFFSETS;
use crate::network::Started;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
const NO_TRANSACTIONS: &str = "this broker does not support transactions";
/// The newest version that librdkafka sends.
const LIBRDKAFKA_VERSION_MAX: i16 = 2;
/// The first version with several keys.
const KEYS_SINCE: i16 = 4;

impl Handle for FindCoordinatorRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if self.key_type == TRANSACTION {
            warn_of_transactions(broker, &call);
        }
        let is_missing = broker.published().image.topics.by_name(CONSUMER_OFFSETS).is_none();
        if self.key_type != GROUP || !is_missing || groups_wait(broker) {
            return call.done(&respond(broker, &call, self));
        }
        call.needing_controller(broker, |broker, call| async move {
            automatic_topics::create(&broker, &call, vec![CONSUMER_OFFSETS.to_owned()]).await;
            call.respond(&respond(&broker, &call, self))
        })
    }
}

fn respond(broker: &Broker, call: &Call, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let find = |key| find(broker, call, request.key_type, key);
    if call.version >= KEYS_SINCE {
        let coordinators = request.coordinator_keys.into_iter().map(find).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let found = find(request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: Some(single_key_message(request.key_type, found.error_code.into()).to_owned()),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    }
}

fn find(broker: &Broker, call: &Call, key_type: i8, key: String) -> Coordinator {
    let found = match key_type {
        GROUP => coordinator_of(broker, &broker.published().image, call, &key),
        TRANSACTION => Err(no_transactions(call.version)),
        // Share groups are disabled, and there are no other types.
        _ => Err(ErrorCode::InvalidRequest),
    };
    match found {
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

/// Returns an error that clients treat as final. They would retry `COORDINATOR_NOT_AVAILABLE` until their timeout, and librdkafka retries
/// every error except missing permissions. It sends only old versions.
fn no_transactions(version: i16) -> ErrorCode {
    if version <= LIBRDKAFKA_VERSION_MAX {
        ErrorCode::TransactionalIdAuthorizationFailed
    } else {
        ErrorCode::UnsupportedVersion
    }
}

/// The producer gets a fatal error. Without this line, the operator would not learn why.
fn warn_of_transactions(broker: &Broker, call: &Call) {
    if broker.meters.rejected_transactions.admit(broker.host.clock.monotonic()).is_some() {
        tracing::warn!(
            client = %call.peer.address,
            hint = "remove `transactional.id` from the producer; idempotent producers work",
            "Yeoul does not support transactions yet: a transactional producer was rejected"
        );
    }
}

/// Returns the error message in versions with a single key. Kafka sends a message there even for a success.
fn single_key_message(key_type: i8, error: ErrorCode) -> &'static str {
    if key_type == TRANSACTION { NO_TRANSACTIONS } else { error.message() }
}

/// Returns the error message for a key. Clients show it. Like Kafka, it is empty except for unknown types.
fn key_message(key_type: i8, error: ErrorCode) -> &'static str {
    match key_type {
        GROUP | SHARE => "",
        TRANSACTION => NO_TRANSACTIONS,
        _ => error.message(),
    }
}

/// Returns the leader of the group's partition, with its endpoint for this client.
fn coordinator_of(broker: &Broker, image: &Image, call: &Call, group_id: &str) -> Result<Coordinator, ErrorCode> {
    let find = || {
        let topic = image.topics.by_name(CONSUMER_OFFSETS)?;
        // A broker that leads no partition of the topic knows their number only from the metadata.
        let count = i32::try_from(topic.partition_count()).ok().filter(|count| *count > 0)?;
        let cluster = call.view(broker, image);
        let leader = cluster.leader(topic.partition(coordinator::group_partition(group_id, count))?).ok()?;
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
