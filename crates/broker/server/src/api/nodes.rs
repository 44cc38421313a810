//! The requests that only Yeoul's nodes may send to each other. `schemas/nodes.txt` has their messages.
//!
//! ApiVersions lists them only for [`NODE_CLIENT_ID`], and a node sends only listed requests. Clients therefore never
//! see them, and Apache Kafka never receives them.
//!
//! Some of them can name any principal, so each sender must pass three checks. It must use the inter-broker listener or
//! a controller listener, have ClusterAction, and know the incarnation id of a registered node. Only readers of the
//! metadata log know that id. Without the last check, any user of a cluster without ACLs could forge audit entries.

use std::sync::Arc;

use authorizer::checks;
use protocol::messages::{NodeProof, RunAsViewerRequest, RunAsViewerResponse, TakeReadingRequest, WriteSchemasRequest};
use protocol::{ApiKey, ErrorCode, Listener, Message, Reader, Secret};

use super::{Call, OwnRequest, viewers};
use crate::membership::{pings, quorum_read};
use crate::monitoring::{changes, sampling};
use crate::network::envelope::peer_of;
use crate::network::{CloseReason, Done, Started};
use crate::node::broker_channel::NODE_CLIENT_ID;
use crate::partitions::scrub::peer_reads;
use crate::{Broker, lookups, points, schemas};

/// Whether `key` is such a request, and another node has opened the connection for it, as far as the header shows.
pub(super) fn is_offered(broker: &Broker, call: &Call, key: ApiKey) -> bool {
    key.is_between_nodes()
        && key.is_served_on(call.listener)
        && &*call.client_id == NODE_CLIENT_ID
        && (call.listener == Listener::Controller || broker.node.inter_broker_listener() == Some(call.peer.listener))
}

pub(super) fn start(broker: &Arc<Broker>, call: Call, body: Reader) -> Result<Started, CloseReason> {
    let body = body.into_rest();
    let sender = NodeProof::decode(&mut Reader::new(body.clone()), 0)?;
    let refusal = check_sender(broker, &call, &sender).err();
    let broker = Arc::clone(broker);
    Ok(Started::AwaitingBroker(Box::pin(async move {
        answer(&broker, OwnRequest { call: &call, body: Reader::new(body), refusal }).await
    })))
}

fn check_sender(broker: &Broker, call: &Call, sender: &NodeProof) -> Result<(), ErrorCode> {
    let is_for_controller = call.listener == Listener::Controller;
    // A denial by a starting controller would be a false entry in its audit trail.
    if is_for_controller && call.access(broker).lacks_acls() {
        return Err(ErrorCode::NotController);
    }
    call.access(broker).check_cluster(checks::envelope::CLUSTER)?;

    let committed = broker.node.quorum.image();
    let registered = committed.image.cluster.broker(sender.node_id).map(|known| known.incarnation_id);
    let controller = if is_for_controller { committed.image.cluster.controller(sender.node_id) } else { None };
    let mut ids = registered.into_iter().chain(controller.map(|known| known.incarnation_id));
    let is_proven = ids.any(|id| Secret::from(&id.0[..]).matches(&sender.incarnation_id.0));
    if is_proven { Ok(()) } else { Err(ErrorCode::ClusterAuthorizationFailed) }
}

async fn answer(broker: &Arc<Broker>, request: OwnRequest<'_>) -> Done {
    let node = &broker.node;
    let served = &broker.partitions.served;
    let sender = &request.call.peer;

    match request.call.key {
        ApiKey::RUN_AS_VIEWER => {
            let run = async |it: RunAsViewerRequest| {
                let viewer = peer_of(it.viewer, sender)?;
                let frame = viewers::run(broker, viewer, it.request_data, Some(sender)).await;
                Ok(RunAsViewerResponse { error_code: 0, response_data: frame.or(Err(ErrorCode::InvalidRequest))? })
            };
            request.answer(run).await
        }
        ApiKey::WRITE_SCHEMAS => {
            let write = async |it: WriteSchemasRequest| {
                schemas::answer_forwarded(&broker.schemas, peer_of(it.client, sender)?, it.call).await
            };
            request.answer(write).await
        }
        ApiKey::READ_SCHEMAS => request.answer(|it| schemas::feed::answer(&broker.schemas, it)).await,
        ApiKey::READ_CHANGES => request.answer(async |it| changes::notes_after(broker, it)).await,
        ApiKey::TAKE_READING => request.answer(|_: TakeReadingRequest| sampling::answer_reading(broker)).await,
        ApiKey::FIND_NEXT_MESSAGES => request.answer(async |it| sampling::answer_next_messages(broker, it)).await,
        ApiKey::FIND_HOT_KEYS => request.answer(async |it| sampling::answer_hot_keys(broker, it)).await,
        ApiKey::READ_REPLICA => request.answer(|it| peer_reads::answer(node, served, it)).await,
        ApiKey::READ_BASE_SNAPSHOT => request.answer(async |it| peer_reads::answer_base_snapshot(served, it)).await,
        ApiKey::READ_LOG_END => request.answer(async |it| peer_reads::answer_log_end(served, it)).await,
        ApiKey::READ_TABLE_OFFSETS => request.answer(async |it| broker.coordinators.tables.answer(it)).await,
        ApiKey::FIND_VALUES => request.answer(|it| lookups::answer(&broker.lookups, it)).await,
        ApiKey::FORWARD_PUT => request.answer(|it| lookups::puts::answer_forwarded(&broker.lookups, it)).await,
        ApiKey::TAKE_POINT => request.answer(|it| points::answer(&broker.points, it)).await,
        ApiKey::PING => request.answer(async |it| pings::answer(node, &broker.membership, it)).await,
        ApiKey::READ_METADATA_END => request.answer(async |it| quorum_read::answer_metadata_end(node, it)).await,
        key => Done::Close(CloseReason(format!("{key} has no handler"))),
    }
}
