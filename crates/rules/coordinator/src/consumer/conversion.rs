//! Converts a group between the classic and the consumer protocol, while its members keep their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{
    ConsumerGroupTargetAssignmentMetadataValue, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use protocol::{ApiError, ErrorCode};

use super::classic::{classic_member, owned_partitions, protocols_of, with_ids};
use super::members::{check_size, group_is_full};
use super::reconcile::{Assignment, MemberState};
use super::record::{ConsumerRecord, Member, Partitions};
use super::{ConsumerGroup, fits, is_classic};
use crate::context::Context;
use crate::group::{self, Group, Phase};
use crate::kind::AnyGroup;
use crate::subscription::decode_embedded;
use crate::{Cause, LiveGroups, Record};

/// With this assignor, librdkafka copies the user data of a subscription into the assignment, and never reads it there.
const COOPERATIVE_STICKY: &str = "cooperative-sticky";
const MALFORMED: &str = "the embedded consumer protocol is malformed.";
const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                               assignor before re-attempting the upgrade.";

/// A classic member on its way into a consumer group.
struct Upgraded {
    id: Arc<str>,
    member: Arc<Member>,
    assigned: Partitions,
    /// The partitions that the member reported in its last JoinGroup.
    owned: Partitions,
}

impl LiveGroups {
    /// Creates a consumer group for a joining member.
    /// It replaces a classic group with the same id, and takes over its members.
    pub(super) fn create_consumer_group(
        &mut self,
        id: Arc<str>,
        instance_id: Option<&str>,
        context: &mut Context,
    ) -> Result<(), ApiError> {
        let mut group = ConsumerGroup::new(id.clone(), context);
        if let Some(classic) = self.groups.get_mut(&id) {
            let members = upgraded_members(classic, instance_id, context)?;
            let generation = classic.generation.max(1);
            let is_rebalancing = !matches!(classic.phase, Phase::Empty | Phase::Stable);
            group.interrupted_rebalance = if is_rebalancing { classic.last_rebalance.clone() } else { None };
            group.last_rebalance.clone_from(&classic.last_rebalance);
            group.withholding = std::mem::take(&mut classic.withholding);

            let waiting =
                self.groups.remove(&id).into_iter().flat_map(|old| old.abandon(ErrorCode::RebalanceInProgress));
            for (token, reply) in waiting {
                context.reply(token, reply);
            }

            context.append(Record::Group { group_id: id.to_string(), value: None });
            if !members.is_empty() {
                group.adopt(members, generation, context);
            }
        }
        self.consumer_groups.insert(id, group);
        Ok(())
    }

    /// Replaces a consumer group with a classic group without the leaving members, if all other members are classic.
    pub(super) fn downgrade(
        &mut self,
        group_id: &str,
        leaving: &BTreeSet<Arc<str>>,
        context: &mut Context,
    ) -> Option<&mut Group> {
        let mut classic = self.consumer_groups.get(group_id)?.to_classic(leaving, context)?;
        let old = self.consumer_groups.remove(group_id)?;

        old.delete(context);
        classic.withholding = old.withholding;
        classic.save(context);
        for id in leaving.iter() {
            classic.remove(id, context);
        }
        classic.start_sessions(context);
        Some(self.groups.entry(classic.id.clone()).or_insert(classic))
    }
}

/// Converts the members of a classic group, or explains why that is impossible.
fn upgraded_members(classic: &Group, instance_id: Option<&str>, context: &Context) -> Result<Vec<Upgraded>, ApiError> {
    if classic.phase == Phase::Empty {
        return Ok(Vec::new());
    }

    let refusal = |reason: &str| {
        let message = format!("Cannot upgrade classic group {} to consumer group because {reason}", classic.id);
        ApiError::truncated(ErrorCode::GroupIdNotFound, message)
    };
    let settings = &context.settings.consumer;
    if !settings.migration_policy.allows_upgrade() {
        return Err(refusal("online upgrade is disabled."));
    }
    if !classic.is_consumer_group() {
        return Err(refusal("the group does not use the consumer embedded protocol."));
    }

    let size = classic.members.len();
    if size > settings.members_max {
        return Err(refusal("the group size exceeds the consumer group maximum size."));
    }
    let is_replacement = instance_id.is_some_and(|instance_id| classic.has_static_member(instance_id));
    if size == settings.members_max && !is_replacement {
        return Err(group_is_full(size));
    }

    let members = classic.members.values().map(|member| upgraded(classic, member, context));
    let members = members.collect::<Result<Vec<_>, _>>().map_err(refusal)?;
    checked_sizes(&classic.id, with_single_owners(members), context).map_err(refusal)
}

fn upgraded(classic: &Group, member: &group::Member, context: &Context) -> Result<Upgraded, &'static str> {
    // A group has no protocol before its first generation.
    let selected = member.protocols.iter().find(|protocol| Some(&protocol.name) == classic.protocol.as_ref());
    let metadata = &selected.or(member.protocols.first()).ok_or(MALFORMED)?.metadata;
    let subscription: ConsumerProtocolSubscription = decode_embedded(metadata).ok_or(MALFORMED)?;
    let assignment: ConsumerProtocolAssignment = if member.assignment.is_empty() {
        ConsumerProtocolAssignment::default()
    } else {
        decode_embedded(&member.assignment).ok_or(MALFORMED)?
    };

    let is_sticky = classic.protocol.as_deref() == Some(COOPERATIVE_STICKY);
    if !is_sticky && assignment.user_data.is_some_and(|data| !data.is_empty()) {
        return Err(CUSTOM_ASSIGNOR);
    }

    let topics = assignment.assigned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions));
    Ok(Upgraded {
        id: member.id.clone(),
        assigned: with_ids(topics, context.catalog),
        owned: owned_partitions(&subscription, context.catalog),
        member: Arc::new(Member {
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            ..classic_member(subscription, member.session_timeout_ms, &member.protocols)
        }),
    })
}

/// Gives each partition to a single member. During a cooperative rebalance, members still read partitions that no
/// assignment contains.
fn with_single_owners(mut members: Vec<Upgraded>) -> Vec<Upgraded> {
    let mut taken = Partitions::new();
    for member in &mut members {
        member.assigned.retain(|partition| taken.insert(*partition));
    }
    for member in &mut members {
        member.assigned.extend(member.owned.iter().filter(|partition| taken.insert(**partition)));
    }
    members
}

fn checked_sizes(
    group_id: &Arc<str>,
    members: Vec<Upgraded>,
    context: &Context,
) -> Result<Vec<Upgraded>, &'static str> {
    let is_small = |Upgraded { id, member, assigned, .. }: &Upgraded| {
        check_size(group_id, id, member, context).is_ok()
            && fits(group_id, &ConsumerRecord::Target(id.clone(), Some(Arc::new(assigned.clone()))), context)
    };
    if members.iter().all(is_small) {
        Ok(members)
    } else {
        Err("a member exceeds max.message.bytes of __consumer_offsets.")
    }
}

impl ConsumerGroup {
    /// The record of a downgrade keeps the leaving member, so that its timeout repeats an interrupted rebalance. If
    /// that member returns and upgrades the group, the rebalance must start now.
    pub(super) fn resume_rebalance(&mut self, joining_id: &str, context: &mut Context) {
        if self.saved.members.contains_key(joining_id) {
            let rebalance = self.caused_by(Cause::MemberJoined, joining_id);
            self.next_epoch(rebalance, context);
        }
    }

    /// Stores the members of a classic group. Its generation becomes their epoch.
    fn adopt(&mut self, members: Vec<Upgraded>, epoch: i32, context: &mut Context) {
        for Upgraded { id, member, assigned: target, .. } in members {
            let state = MemberState::Stable;
            let assigned = target.iter().map(|partition| (*partition, epoch)).collect();
            let assignment = Assignment { epoch, previous_epoch: epoch, state, assigned, revoking: [].into() };
            self.write(ConsumerRecord::Member(id.clone(), Some(member)), context);
            self.write(ConsumerRecord::Target(id.clone(), Some(Arc::new(target))), context);
            self.write(ConsumerRecord::Assignment(id, Some(Arc::new(assignment))), context);
        }

        let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch: epoch, assignment_timestamp: 0 };
        self.write(ConsumerRecord::AssignmentEpoch(Some(value)), context);
        self.write_group_epoch(epoch, context);
        self.start_sessions(context);
    }

    /// Builds the classic group, if the policy and its limits allow it.
    ///
    /// It still contains the leaving members. If the coordinator fails before the rebalance ends, their sessions expire
    /// at the next coordinator and start the rebalance again. Otherwise their partitions would have no reader.
    fn to_classic(&self, leaving: &BTreeSet<Arc<str>>, context: &Context) -> Option<Group> {
        let staying_count = self.saved.members.len() - leaving.len();
        let leaving_classic =
            leaving.iter().filter_map(|id| self.saved.members.get(id)).filter(|member| is_classic(member));
        if !context.settings.consumer.migration_policy.allows_downgrade()
            || self.index.classic_members - leaving_classic.count() != staying_count
            || !(1..=context.settings.group_size_max).contains(&staying_count)
        {
            return None;
        }

        let staying = || self.saved.members.iter().filter(|(id, _)| !leaving.contains(*id));
        // The group epoch can be newer than each member.
        // With it as generation, all members would lose their partitions without a commit.
        let generation = staying().map(|(id, _)| self.assignment(id).epoch).max()?;
        let (_, model) = staying().next()?;

        let session_timeout_ms = context.settings.session_timeout_min_ms;
        let gone = leaving.iter().filter_map(|id| {
            let member = downgraded(id, self.saved.members.get(id)?);
            let protocols = downgraded(id, model).protocols;
            Some(group::Member { instance_id: None, session_timeout_ms, protocols, ..member })
        });

        let members = staying().map(|(id, member)| downgraded(id, member)).chain(gone);
        let mut classic = Group::of_consumers(self.id.clone(), generation, members, context)?;
        for member in classic.members.values_mut() {
            let subscription = member.metadata(classic.protocol.as_deref());
            member.assignment = self.embedded_assignment(&member.id, &subscription, context.catalog);
        }
        classic.last_rebalance.clone_from(&self.last_rebalance);

        let fits = classic.to_record(context).fits_into(context.settings.batch_bytes_max);
        fits.then_some(classic)
    }
}

fn downgraded(id: &Arc<str>, member: &Member) -> group::Member {
    let protocols = protocols_of(member).iter();
    let protocols =
        protocols.map(|known| JoinGroupRequestProtocol { name: known.name.clone(), metadata: known.metadata.clone() });

    group::Member {
        id: id.clone(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.classic_member_metadata.as_ref().map_or(0, |classic| classic.session_timeout_ms),
        protocols: protocols.collect(),
        ..group::Member::default()
    }
}
