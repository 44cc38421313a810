//! Sends the leaders' changes of the in-sync replicas to the controller (AlterPartition, KIP-497).

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use protocol::{ErrorCode, PartitionId};
use replica::{AlteredIsr, IsrMember};

use super::{Replicas, by_topic};
use crate::node::{Node, Retry};

/// The delay after an error, because a leader repeats its proposal at once.
const RETRY: Retry = Retry::after(Duration::from_millis(50));
/// The limit for a request. The controller writes all changes of a request as a single batch.
pub(super) const PROPOSALS_MAX: usize = 2_000;

/// The fields of [`replica::Effect::AlterPartition`].
pub(super) struct Proposal {
    pub(super) request: u64,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) isr: Vec<IsrMember>,
}

/// Sends a request at a time. The proposals that arrive in the meantime share the next request.
pub(super) async fn run(node: &Node, replicas: &Replicas) {
    let inbox = &replicas.shared.proposals;
    loop {
        inbox.filled().await;
        for proposals in Vec::from_iter(inbox.take()).chunks(PROPOSALS_MAX) {
            if !propose(node, replicas, proposals).await {
                RETRY.wait().await;
            }
        }
    }
}

/// Returns whether the controller accepted all proposals.
async fn propose(node: &Node, replicas: &Replicas, proposals: &[(PartitionId, Proposal)]) -> bool {
    // A replica that replaces another replica in the meantime must not receive its answer.
    let proposers: Vec<_> = proposals.iter().map(|(id, _)| replicas.get(*id)).collect();
    let mut answers = node.ask_controller(&request(node, proposals)).await.map(answers).unwrap_or_default();

    let mut are_accepted = true;
    for ((id, proposal), replica) in proposals.iter().zip(proposers) {
        let Some(replica) = replica else { continue };
        let answer = answers.remove(id).unwrap_or(Err(ErrorCode::RequestTimedOut));
        if let Ok(AlteredIsr { isr, .. }) = &answer {
            tracing::info!(partition = %replica.log().id(), ?isr, "the leader changed the in-sync replicas");
        }
        are_accepted &= answer.is_ok();
        replica.isr_answered(proposal.request, answer);
    }
    are_accepted
}

fn request(node: &Node, proposals: &[(PartitionId, Proposal)]) -> AlterPartitionRequest {
    let member = |&IsrMember { broker_id, broker_epoch }| BrokerState { broker_id, broker_epoch };
    let partitions = proposals.iter().map(|(id, proposal)| {
        let partition = PartitionData {
            partition_index: id.partition,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
            ..Default::default()
        };
        (id.topic_id, partition)
    });
    let topics = by_topic(partitions, |topic_id, partitions| TopicData { topic_id, partitions });
    AlterPartitionRequest { broker_id: node.id, broker_epoch: node.epoch(), topics }
}

pub(super) fn answers(response: AlterPartitionResponse) -> BTreeMap<PartitionId, Result<AlteredIsr, ErrorCode>> {
    let mut answers = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let leader_epoch = partition.leader_epoch;
            let partition_epoch = partition.partition_epoch;
            let answer = match ErrorCode::from(partition.error_code) {
                ErrorCode::None => Ok(AlteredIsr { leader_epoch, partition_epoch, isr: partition.isr }),
                error => Err(error),
            };
            answers.insert(PartitionId::new(topic.topic_id, partition.partition_index), answer);
        }
    }
    answers
}
