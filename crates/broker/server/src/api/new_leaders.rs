//! Names the new leader in a response, so that the client needs no Metadata request after a change of leaders
//! (KIP-951).

use metadata::{Image, Topic};
use protocol::messages::{
    FetchResponse, ProduceResponse, ShareAcknowledgeResponse, ShareFetchResponse, fetch_response, produce_response,
    share_acknowledge_response, share_fetch_response,
};
use protocol::{ErrorCode, Uuid};

use super::Call;
use crate::Broker;

const PRODUCE_SINCE: i16 = 10;
const FETCH_SINCE: i16 = 16;

/// The broker that leads a partition.
struct Leader {
    id: i32,
    epoch: i32,
    host: String,
    port: i32,
    rack: Option<String>,
}

pub(super) fn add_to_produce(broker: &Broker, call: &Call, response: &mut ProduceResponse) {
    if call.version < PRODUCE_SINCE {
        return;
    }
    for topic in response.responses.iter_mut() {
        for partition in topic.partition_responses.iter_mut().filter(|partition| has_moved(partition.error_code)) {
            let found = find(broker, call, (&topic.name, topic.topic_id), partition.index);
            let Some(Leader { id, epoch, host, port, rack }) = found else { continue };
            partition.current_leader = produce_response::LeaderIdAndEpoch { leader_id: id, leader_epoch: epoch };
            if response.node_endpoints.iter().all(|known| known.node_id != id) {
                response.node_endpoints.push(produce_response::NodeEndpoint { node_id: id, host, port, rack });
            }
        }
    }
}

pub(super) fn add_to_fetch(broker: &Broker, call: &Call, response: &mut FetchResponse) {
    if call.version < FETCH_SINCE {
        return;
    }
    for topic in response.responses.iter_mut() {
        for partition in topic.partitions.iter_mut().filter(|partition| has_moved(partition.error_code)) {
            let found = find(broker, call, (&topic.topic, topic.topic_id), partition.partition_index);
            let Some(Leader { id, epoch, host, port, rack }) = found else { continue };
            partition.current_leader = fetch_response::LeaderIdAndEpoch { leader_id: id, leader_epoch: epoch };
            if response.node_endpoints.iter().all(|known| known.node_id != id) {
                response.node_endpoints.push(fetch_response::NodeEndpoint { node_id: id, host, port, rack });
            }
        }
    }
}

/// The responses of ShareFetch and ShareAcknowledge have the same fields, but no common type.
macro_rules! add_to_share_response {
    ($name:ident, $response:ty, $parts:ident) => {
        pub(super) fn $name(broker: &Broker, call: &Call, response: &mut $response) {
            use $parts::{LeaderIdAndEpoch, NodeEndpoint};
            for topic in &mut response.responses {
                for partition in topic.partitions.iter_mut().filter(|partition| has_moved(partition.error_code)) {
                    partition.current_leader = LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 };
                    let found = find_any(broker, call, ("", topic.topic_id), partition.partition_index);
                    let Some(Leader { id, epoch, host, port, rack }) = found else { continue };
                    partition.current_leader = LeaderIdAndEpoch { leader_id: id, leader_epoch: epoch };
                    if response.node_endpoints.iter().all(|known| known.node_id != id) {
                        response.node_endpoints.push(NodeEndpoint { node_id: id, host, port, rack });
                    }
                }
            }
        }
    };
}

add_to_share_response!(add_to_share_fetch, ShareFetchResponse, share_fetch_response);
add_to_share_response!(add_to_share_acknowledge, ShareAcknowledgeResponse, share_acknowledge_response);

fn has_moved(error_code: i16) -> bool {
    matches!(ErrorCode::from(error_code), ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
}

fn find(broker: &Broker, call: &Call, topic: (&str, Uuid), number: i32) -> Option<Leader> {
    find_any(broker, call, topic, number).filter(|leader| leader.id != broker.node.id)
}

/// Includes this broker. It stays the leader when the share coordinator fences its state, and the member must not look
/// for another.
fn find_any(broker: &Broker, call: &Call, topic: (&str, Uuid), number: i32) -> Option<Leader> {
    // The publisher ends a leadership before it publishes the image with the new leader.
    let committed = broker.node.quorum.image();
    let partition = topic_in(&committed.image, topic)?.partition(number)?;
    let id = partition.leading_broker()?;
    let epoch = partition.leader_epoch;
    let leader = committed.image.cluster.broker(id).filter(|leader| !leader.fenced)?;
    let endpoint = broker.node.endpoint_of(leader, call.peer.listener)?;
    Some(Leader { id, epoch, host: endpoint.host.clone(), port: endpoint.port.into(), rack: leader.rack.clone() })
}

fn topic_in<'a>(image: &'a Image, (name, id): (&str, Uuid)) -> Option<&'a Topic> {
    image.topics.by_id(id).or_else(|| image.topics.by_name(name)).map(|topic| &**topic)
}
