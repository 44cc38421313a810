//! MoveLeader: a replica asks for another leader. This is not part of Kafka's protocol.
//!
//! The request is an AlterPartition with the [`MoveReason`] in place of the leader recovery state. Its ISR has at most
//! the successor. It needs no further permission or connection. A controller of Apache Kafka answers
//! INVALID_REQUEST, because the ISR lacks the leader.

use std::collections::BTreeMap;

use metadata::{Image, Partition};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData as Proposal};
use protocol::messages::alter_partition_response::PartitionData;
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, MetadataRecord};
use protocol::{ErrorCode, Uuid};
use replica::{LeaderMove, MoveReason};

use crate::alter_partition::{accepted, check_epochs, decide_each};
use crate::partition_change::{Cause, NO_LEADER, TopicRules};
use crate::{Context, Decision};

/// A partition leaves an unreachable or unfit leader once in this time, so that leaders cannot move in circles.
const MOVE_INTERVAL_MS: i64 = 600_000;
/// The same for a damaged leader, which names a whole successor. It leads again if that successor fails, and its
/// clients wait until the next move.
const REPAIR_MOVE_INTERVAL_MS: i64 = 10_000;
/// After a move, the periodic election of the preferred leader skips the partition for this time.
pub const PREFERRED_PAUSE_MS: i64 = 3_600_000;

/// Returns the entry of AlterPartition that asks for another leader.
pub fn leader_move(
    number: i32,
    LeaderMove { reason, successor, leader_epoch, partition_epoch }: LeaderMove,
) -> Proposal {
    let leader_recovery_state = reason as i8;
    let new_isr_with_epochs = Vec::from_iter(successor.map(|broker_id| BrokerState { broker_id, broker_epoch: -1 }));
    Proposal {
        partition_index: number,
        leader_epoch,
        partition_epoch,
        leader_recovery_state,
        new_isr_with_epochs,
        ..Default::default()
    }
}

/// Whether a request is for [`ActiveController::move_leaders`](crate::ActiveController::move_leaders).
pub fn moves_leaders(request: &AlterPartitionRequest) -> bool {
    let mut proposals = request.topics.iter().flat_map(|topic| &topic.partitions);
    proposals.next().is_some_and(|first| MoveReason::from_code(first.leader_recovery_state).is_some())
}

/// The uptimes at which partitions have left an unreachable or unfit leader, by topic id, partition number and whether
/// the leader has named its successor. Such a move has its own limit, because the repair of a damaged leader waits for
/// it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentMoves(BTreeMap<(Uuid, i32, bool), i64>);

impl RecentMoves {
    pub(crate) fn decide(
        &mut self,
        context: &Context<'_>,
        request: &AlterPartitionRequest,
        uptime_ms: i64,
    ) -> Decision<AlterPartitionResponse> {
        self.0.retain(|_, at_ms| uptime_ms - *at_ms < PREFERRED_PAUSE_MS);
        decide_each(context, request, |rules, old, proposal| {
            let reason = MoveReason::from_code(proposal.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
            let names_successor = !proposal.new_isr_with_epochs.is_empty();
            let key = (rules.topic.id, proposal.partition_index, names_successor);

            let is_limited = reason != MoveReason::LacksRecords;
            let interval_ms = if names_successor { REPAIR_MOVE_INTERVAL_MS } else { MOVE_INTERVAL_MS };
            if is_limited && self.0.get(&key).is_some_and(|at_ms| uptime_ms - at_ms < interval_ms) {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }

            let decision = move_leader(rules, old, request.broker_id, reason, proposal)?;
            if is_limited {
                self.0.insert(key, uptime_ms);
            }
            Ok(decision)
        })
    }

    /// Whether the periodic election must omit a change, because the partition could return to the same bad leader.
    pub(crate) fn pauses(&self, election: &MetadataRecord, uptime_ms: i64) -> bool {
        let MetadataRecord::PartitionChange(change) = election else { return false };
        let key = |names_successor| (change.topic_id, change.partition_id, names_successor);
        self.0.range(key(false)..=key(true)).any(|(_, at_ms)| uptime_ms - at_ms < PREFERRED_PAUSE_MS)
    }
}

fn move_leader(
    rules: &TopicRules<'_>,
    old: &Partition,
    sender: i32,
    reason: MoveReason,
    proposal: &Proposal,
) -> Result<Decision<PartitionData>, ErrorCode> {
    check_epochs(old, proposal)?;
    let wanted = proposal.new_isr_with_epochs.first().map(|member| member.broker_id);
    let leader = successor(rules, old, sender, reason, wanted).ok_or(ErrorCode::EligibleLeadersNotAvailable)?;

    let change = rules.change(proposal.partition_index, old, Cause::Move(reason, leader));
    let change = change.ok_or(ErrorCode::UnknownServerError)?;
    let new = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(Decision { records: vec![change.into()], reply: accepted(proposal, &new) })
}

fn successor(
    rules: &TopicRules<'_>,
    old: &Partition,
    sender: i32,
    reason: MoveReason,
    wanted: Option<i32>,
) -> Option<i32> {
    if old.leader == NO_LEADER {
        return None;
    }

    let mut others = online_followers(rules.image, old);
    match reason {
        MoveReason::LacksRecords => others.find(|id| *id == sender && old.has_committed_records(sender)),
        _ if !old.replicas.contains(&sender) => None,
        MoveReason::Unreachable => {
            let min_isr = rules.min_insync_replicas().min(old.replicas.len());
            let can_commit = others.clone().filter(|id| old.replicas.contains(id) || min_isr == 2).count() >= min_isr;
            let is_alone = rules.image.cluster.copies_in_sync(old) == 1;
            others.find(|id| *id == sender && old.elr.contains(id) && is_alone && can_commit)
        }
        MoveReason::Unfit => {
            let is_wanted = |id: i32| old.replicas.contains(&id) && wanted.is_none_or(|wanted| wanted == id);
            others.find(|id| old.leader == sender && old.isr.contains(id) && is_wanted(*id))
        }
    }
}

fn online_followers<'a>(image: &'a Image, partition: &'a Partition) -> impl Iterator<Item = i32> + Clone + 'a {
    let is_online = move |id: &i32| *id != partition.leader && image.cluster.is_replica_online(partition, *id);
    image.cluster.replicas_and_witness(partition).filter(is_online)
}
