//! AlterPartition: a leader changes its in-sync replicas (KIP-497, KIP-841, KIP-903) or ends its recovery (KIP-704).
//!
//! In addition to Kafka's rules, an in-sync replica can remove itself with a [`withdrawal`], and a leader can ask for
//! an [`epoch_renewal`]. A replica that lacks committed records sends a [`loss_report`].

use metadata::{Image, LeaderRecovery, Partition};
use protocol::messages::alter_partition_request::{
    BrokerState, PartitionData as Proposal, TopicData as TopicProposals,
};
use protocol::messages::alter_partition_response::{PartitionData, TopicData};
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, PartitionChangeRecord};
use protocol::{ErrorCode, Uuid};

use crate::brokers::check_epoch;
use crate::draft::Draft;
use crate::partition_change::{Cause, TopicRules};
use crate::{Context, Decision};

/// The broker epoch of a follower whose fetch requests do not contain it.
const UNKNOWN_EPOCH: i64 = -1;
/// Marks an [`epoch_renewal`], in place of the leader recovery state.
const RENEWAL: i8 = -2;
/// Marks a [`loss_report`] in the same way.
const LOSS: i8 = -100;
/// A controller registers this feature if it accepts an [`epoch_renewal`]. Its level stays 0.
pub(crate) const RENEWAL_FEATURE: &str = "yeoul.epoch.renewals";

/// Decides the proposals of a leader. Each partition has its own result, unless the broker epoch of the leader is
/// stale.
pub fn alter_partition(context: &Context<'_>, request: &AlterPartitionRequest) -> Decision<AlterPartitionResponse> {
    decide_each(context, request, |rules, old, proposal| decide(rules, request.broker_id, old, proposal))
}

/// Passes each entry of a request to `decide`, with the current state of its partition.
pub(crate) fn decide_each(
    context: &Context<'_>,
    request: &AlterPartitionRequest,
    mut decide: impl FnMut(&TopicRules<'_>, &Partition, &Proposal) -> Result<Decision<PartitionData>, ErrorCode>,
) -> Decision<AlterPartitionResponse> {
    if let Err(refusal) = check_epoch(context.image, request.broker_id, request.broker_epoch) {
        return Decision::unchanged(AlterPartitionResponse { error_code: refusal.code.code(), ..Default::default() });
    }

    let mut decide = |context: &Context<'_>, topic_id: Uuid, proposal: &Proposal| {
        let topic = context.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let old = topic.partition(proposal.partition_index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        decide(&TopicRules::new(context, topic), old, proposal)
    };

    // A request can contain a partition twice. The second proposal must see the new partition epoch.
    let mut draft = Draft::new(context);
    let of_topic = |topic: &TopicProposals| {
        let of_partition = |proposal: &Proposal| {
            draft.step(|context| {
                let decided = decide(context, topic.topic_id, proposal);
                decided.unwrap_or_else(|error| Decision::unchanged(refused(proposal, error)))
            })
        };
        TopicData { topic_id: topic.topic_id, partitions: topic.partitions.iter().map(of_partition).collect() }
    };
    let topics = request.topics.iter().map(of_topic).collect();
    draft.finish(AlterPartitionResponse { topics, ..Default::default() })
}

fn decide(
    rules: &TopicRules<'_>,
    sender: i32,
    old: &Partition,
    proposal: &Proposal,
) -> Result<Decision<PartitionData>, ErrorCode> {
    if withdrawal(sender, proposal.partition_index, old).as_ref() == Some(proposal) {
        return withdraw(rules, sender, old, proposal);
    }
    if loss_report(sender, proposal.partition_index, old).as_ref() == Some(proposal) {
        return disqualify(rules, sender, old, proposal);
    }

    check_leader(old, sender, proposal)?;
    if *proposal == epoch_renewal(proposal.partition_index, old) {
        return renew_epoch(rules, old, proposal);
    }

    let isr: Vec<i32> = members(proposal).map(|(id, _)| id).collect();
    let recovery = LeaderRecovery::from_code(proposal.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
    check_isr(rules.image, old, &isr, recovery)?;
    check_members(rules.image, old, proposal)?;

    let cause = Cause::Proposal(&isr, recovery);
    let Some(change) = rules.change(proposal.partition_index, old, cause) else {
        return Ok(Decision::unchanged(accepted(proposal, old)));
    };
    let new = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?;

    // The proposal can complete a reassignment that removes the leader, or end the leadership of a witness.
    let reply =
        if new.leader == sender { accepted(proposal, &new) } else { refused(proposal, ErrorCode::NewLeaderElected) };
    Ok(Decision { records: vec![change.into()], reply })
}

/// Returns the proposal with which a broker leaves the ISR and gives up its leadership. `None` if it is not in the ISR,
/// or the last broker there.
///
/// The proposal omits its sender and has the state `RECOVERING`.
/// No Apache Kafka broker sends this, and its controller rejects it.
pub fn withdrawal(broker_id: i32, number: i32, partition: &Partition) -> Option<Proposal> {
    let is_last_broker = partition.brokers_in_sync().eq([broker_id]);
    if is_last_broker || !partition.isr.contains(&broker_id) {
        return None;
    }

    let others = partition.isr.iter().filter(|id| **id != broker_id);
    Some(Proposal {
        partition_index: number,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        new_isr_with_epochs: others.map(|&broker_id| BrokerState { broker_id, broker_epoch: UNKNOWN_EPOCH }).collect(),
        leader_recovery_state: LeaderRecovery::Recovering.code(),
        ..Default::default()
    })
}

/// A withdrawal helps only if the other replicas can continue. If all disks are full, the partition must stay readable.
fn withdraw(
    rules: &TopicRules<'_>,
    sender: i32,
    old: &Partition,
    proposal: &Proposal,
) -> Result<Decision<PartitionData>, ErrorCode> {
    let mut change =
        rules.change(proposal.partition_index, old, Cause::Offline(sender)).ok_or(ErrorCode::InvalidRequest)?;
    // A record with a leader starts a leader epoch.
    // No earlier fetch can then return the sender to the ISR, so it may empty its log.
    change.leader = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?.leader;
    let new = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?;

    let cluster = &rules.image.cluster;
    let can_continue = match cluster.assigned_witness(old) {
        // Producers then get an error at once, and do not wait for a full witness.
        Some(witness) if witness == sender => old.has_committed_records(new.leader),
        witness => {
            let copies = cluster.copies_in_sync(&new);
            let helps = copies == 1 && witness.is_some_and(|id| cluster.is_active(id));
            copies + usize::from(helps) >= rules.min_insync_replicas() && old.isr.contains(&new.leader)
        }
    };
    if !can_continue {
        return Err(ErrorCode::NotEnoughReplicas);
    }
    Ok(Decision { records: vec![change.into()], reply: accepted(proposal, &new) })
}

/// Returns the proposal with which a broker that lacks committed records leaves the ISR and the ELR, also below
/// `min.insync.replicas`. `None` if it is in neither, or if no other broker is. Apache Kafka rejects it.
pub fn loss_report(broker_id: i32, number: i32, partition: &Partition) -> Option<Proposal> {
    let has_other = partition.replicas.iter().any(|id| *id != broker_id && partition.has_committed_records(*id));
    if !has_other || !partition.has_committed_records(broker_id) {
        return None;
    }
    Some(Proposal { leader_recovery_state: LOSS, ..epoch_renewal(number, partition) })
}

fn disqualify(
    rules: &TopicRules<'_>,
    sender: i32,
    old: &Partition,
    proposal: &Proposal,
) -> Result<Decision<PartitionData>, ErrorCode> {
    let cause = Cause::UncleanShutdown(sender);
    let mut change = rules.change(proposal.partition_index, old, cause).ok_or(ErrorCode::InvalidRequest)?;
    // The sender will empty its log, which needs a new leader epoch as after a withdrawal.
    change.leader = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?.leader;
    let new = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(Decision { records: vec![change.into()], reply: accepted(proposal, &new) })
}

/// Whether all controllers accept an [`epoch_renewal`]. Apache Kafka and older versions of Yeoul reject it.
pub fn can_renew_epochs(image: &Image) -> bool {
    let mut controllers = image.cluster.controllers().peekable();
    controllers.peek().is_some() && controllers.all(|it| it.features.iter().any(|known| known.name == RENEWAL_FEATURE))
}

/// Returns the proposal with which a leader ends its epoch, and leads the same ISR in the next one.
/// Apache Kafka rejects its empty ISR.
pub fn epoch_renewal(number: i32, partition: &Partition) -> Proposal {
    Proposal {
        partition_index: number,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        leader_recovery_state: RENEWAL,
        ..Default::default()
    }
}

fn renew_epoch(
    rules: &TopicRules<'_>,
    old: &Partition,
    proposal: &Proposal,
) -> Result<Decision<PartitionData>, ErrorCode> {
    let topic_id = rules.topic.id;
    let partition_id = proposal.partition_index;
    let change = PartitionChangeRecord { topic_id, partition_id, leader: old.leader, ..Default::default() };
    let new = old.merge(&change).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(Decision { records: vec![change.into()], reply: accepted(proposal, &new) })
}

/// The proposed brokers and their epochs. Each version of the request has only one of the two lists.
fn members(proposal: &Proposal) -> impl Iterator<Item = (i32, i64)> {
    let with_epochs = proposal.new_isr_with_epochs.iter().map(|member| (member.broker_id, member.broker_epoch));
    with_epochs.chain(proposal.new_isr.iter().map(|id| (*id, UNKNOWN_EPOCH)))
}

fn check_leader(partition: &Partition, sender: i32, proposal: &Proposal) -> Result<(), ErrorCode> {
    match check_epochs(partition, proposal) {
        Ok(()) | Err(ErrorCode::InvalidUpdateVersion) if sender != partition.leader => Err(ErrorCode::InvalidRequest),
        checked => checked,
    }
}

pub(crate) fn check_epochs(partition: &Partition, proposal: &Proposal) -> Result<(), ErrorCode> {
    if proposal.leader_epoch > partition.leader_epoch || proposal.partition_epoch > partition.partition_epoch {
        // Only a newer controller can have written these epochs.
        Err(ErrorCode::NotController)
    } else if proposal.leader_epoch < partition.leader_epoch {
        Err(ErrorCode::FencedLeaderEpoch)
    } else if proposal.partition_epoch < partition.partition_epoch {
        Err(ErrorCode::InvalidUpdateVersion)
    } else {
        Ok(())
    }
}

fn check_isr(image: &Image, partition: &Partition, isr: &[i32], recovery: LeaderRecovery) -> Result<(), ErrorCode> {
    let has_distinct_replicas =
        image.cluster.replicas_and_witness(partition).filter(|id| isr.contains(id)).count() == isr.len();
    let may_recover = partition.leader_recovery == LeaderRecovery::Recovering && isr.len() == 1;
    let is_valid = has_distinct_replicas
        && isr.contains(&partition.leader)
        && (recovery == LeaderRecovery::Recovered || may_recover);
    if is_valid { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

/// A follower with another epoch has restarted since its last fetch request, and may have lost records.
///
/// A member in an offline directory could not lead, but would keep the eligible replicas from leading.
fn check_members(image: &Image, partition: &Partition, proposal: &Proposal) -> Result<(), ErrorCode> {
    let is_current = |id, epoch| epoch == UNKNOWN_EPOCH || check_epoch(image, id, epoch).is_ok();
    let are_eligible =
        members(proposal).all(|(id, epoch)| image.cluster.is_replica_online(partition, id) && is_current(id, epoch));
    if are_eligible { Ok(()) } else { Err(ErrorCode::IneligibleReplica) }
}

pub(crate) fn accepted(proposal: &Proposal, partition: &Partition) -> PartitionData {
    PartitionData {
        partition_index: proposal.partition_index,
        error_code: ErrorCode::None.code(),
        leader_id: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        leader_recovery_state: partition.leader_recovery.code(),
        partition_epoch: partition.partition_epoch,
    }
}

fn refused(proposal: &Proposal, error: ErrorCode) -> PartitionData {
    PartitionData { partition_index: proposal.partition_index, error_code: error.code(), ..Default::default() }
}
