//! Sends the replicas' requests for another leader to the controller. `controller::leader_move` describes the request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use protocol::messages::AlterPartitionRequest;
use protocol::messages::alter_partition_request::TopicData;
use protocol::{ErrorCode, PartitionId};
use replica::{LeaderMove, MoveReason};

use super::proposals::{PROPOSALS_MAX, answers};
use super::{LocalReplica, Replicas, by_topic};
use crate::node::Node;

/// A broker that accepts no connection within this time counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The replicas repeat their requests, so a lost or rejected request needs no handling.
pub(super) async fn run(node: &Node, replicas: &Replicas) {
    let inbox = &replicas.shared.leader_moves;
    loop {
        inbox.filled().await;
        let (silent, urgent): (Vec<_>, _) =
            inbox.take().into_iter().partition(|(_, wish)| wish.reason == MoveReason::Unreachable);
        send(node, replicas, &urgent).await;
        send(node, replicas, &confirm_unreachable(node, replicas, silent).await).await;
    }
}

async fn send(node: &Node, replicas: &Replicas, moves: &[(PartitionId, LeaderMove)]) {
    for moves in moves.chunks(PROPOSALS_MAX) {
        let partitions = moves.iter().map(|&(id, wish)| (id.topic_id, controller::leader_move(id.partition, wish)));
        let topics = by_topic(partitions, |topic_id, partitions| TopicData { topic_id, partitions });
        let request = AlterPartitionRequest { broker_id: node.id, broker_epoch: node.epoch(), topics };

        let before = node.quorum.image();
        let answers = node.ask_controller(&request).await.map(answers).unwrap_or_default();
        for (id, wish) in moves {
            match (replicas.get(*id), answers.get(id)) {
                (Some(replica), Some(Ok(_))) => {
                    let known = before.image.topics.by_id(id.topic_id).and_then(|topic| topic.partition(id.partition));
                    // It is no fault that a broker takes over from the witness.
                    let Some(leader) = known.and_then(|known| known.leading_broker()) else { continue };
                    report(&replica, wish.reason);
                    replicas.faults.leader_moved(&replica, leader, wish.reason, node.host.clock.uptime_ms());
                }
                (Some(replica), Some(Err(ErrorCode::InvalidRequest))) => replica.moves_unsupported(),
                _ => {}
            }
        }
    }
}

fn report(replica: &LocalReplica, reason: MoveReason) {
    let message = match reason {
        MoveReason::LacksRecords => {
            "this replica takes over from a leader that has lost committed records. No record is lost"
        }
        MoveReason::Unreachable => {
            "this replica takes over from a leader that accepts no connection. Check the network between the brokers"
        }
        MoveReason::Unfit => {
            "this leader hands over, because its log is damaged or its disk is much slower than those of its followers. Check the disk"
        }
    };
    tracing::warn!(partition = %replica.log().id(), "{message}");
}

/// Keeps the moves whose leaders accept no connection, while enough other replicas do. A follower with a wrong
/// certificate, a broken network or a slow disk must not take over.
async fn confirm_unreachable(
    node: &Node,
    replicas: &Replicas,
    mut moves: Vec<(PartitionId, LeaderMove)>,
) -> Vec<(PartitionId, LeaderMove)> {
    let committed = node.quorum.image();
    let partition = |id: PartitionId| committed.image.topics.by_id(id.topic_id)?.partition(id.partition);

    let brokers = moves
        .iter()
        .filter_map(|(id, _)| partition(*id))
        .flat_map(|known| committed.image.cluster.replicas_and_witness(known));
    let brokers: BTreeSet<i32> = brokers.filter(|id| *id != node.id).collect();
    let probes = join_all(brokers.into_iter().map(async |id| (id, node.reaches_broker(id, PROBE_TIMEOUT).await)));
    let answers = BTreeMap::from_iter(probes.await);
    let is_reachable = |id: &i32| answers.get(id) == Some(&true);

    moves.retain(|(id, _)| {
        let Some((known, replica)) = partition(*id).zip(replicas.get(*id)) else { return false };
        let peers = committed.image.cluster.replicas_and_witness(known);
        !is_reachable(&known.leader) && peers.filter(is_reachable).count() >= replica.peers_needed()
    });
    moves
}
