//! Adds, changes and removes members, whichever protocol they use.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::ConsumerGroupTargetAssignmentMetadataValue;
use protocol::{ApiError, ErrorCode, PartitionId};

use super::memory::member_bytes;
use super::reconcile::{Assignment, MemberState, Step};
use super::record::{ConsumerRecord, Member, Partitions, texts_of};
use super::{ConsumerGroup, JOIN_EPOCH, STATIC_LEAVE_EPOCH, fits, is_classic, regex_of};
use crate::context::Context;
use crate::group::STRING_BYTES_MAX;
use crate::kind::AnyGroup;
use crate::{Cause, LiveGroups, Rebalance, rejection};

/// Returns a member before its first request.
pub(super) fn new_member() -> Member {
    Member {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: Some(String::new()),
        server_assignor: None,
        classic_member_metadata: None,
        ..Member::default()
    }
}

pub(super) fn check_size(
    group_id: &Arc<str>,
    member_id: &Arc<str>,
    member: &Arc<Member>,
    context: &Context,
) -> Result<(), ApiError> {
    // The decoder replaces each invalid byte of a text with three bytes.
    let ids = [&**group_id, member_id].into_iter();
    if ids.chain(texts_of(member).map(String::as_str)).any(|text| text.len() > STRING_BYTES_MAX) {
        return Err(rejection::invalid_text());
    }
    if !fits(group_id, &ConsumerRecord::Member(member_id.clone(), Some(member.clone())), context) {
        return Err(rejection::large_subscription());
    }
    Ok(())
}

pub(super) fn group_is_full(members_max: usize) -> ApiError {
    let message = format!("The consumer group has reached its maximum capacity of {members_max} members.");
    ApiError::truncated(ErrorCode::GroupMaxSizeReached, message)
}

impl LiveGroups {
    /// Removes members and rebalances. The group becomes a classic group if only classic members stay.
    pub(super) fn remove_consumers(
        &mut self,
        group_id: &str,
        leaving: &BTreeSet<Arc<str>>,
        rebalance: Rebalance,
        context: &mut Context,
    ) {
        if let Some(group) = self.consumer_groups.get(group_id) {
            for id in leaving.iter() {
                group.report_dropout(id, &rebalance, context);
            }
        }

        if let Some(classic) = self.downgrade(group_id, leaving, context) {
            return classic.prepare_rebalance(rebalance, context);
        }

        let Some(group) = self.consumer_groups.get_mut(group_id) else { return };
        for id in leaving.iter() {
            group.remove(id, context);
        }
        group.next_epoch(rebalance, context);

        if group.is_empty() {
            let assignment_epoch = group.saved.group_epoch();
            let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp: 0 };
            group.write(ConsumerRecord::AssignmentEpoch(Some(value)), context);
        }
    }
}

impl ConsumerGroup {
    pub(super) fn check_capacity(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        context: &Context,
    ) -> Result<(), ApiError> {
        let members_max = context.settings.consumer.members_max;
        let has_room = self.saved.members.len() < members_max
            || self.saved.members.contains_key(member_id)
            || instance_id.is_some_and(|instance_id| self.index.static_members.contains_key(instance_id));
        if has_room { Ok(()) } else { Err(group_is_full(members_max)) }
    }

    /// Returns the member that a joining client continues: the owner of its instance id, the member with its id, or a
    /// new member.
    pub(super) fn predecessor(&self, member_id: &str, instance_id: Option<&str>) -> (Arc<str>, Arc<Member>) {
        let owner = instance_id.and_then(|instance_id| self.index.static_members.get(instance_id));
        let id = owner.cloned().unwrap_or_else(|| member_id.into());
        let member = self.saved.members.get(&id).cloned().unwrap_or_else(|| Arc::new(new_member()));
        (id, member)
    }

    pub(super) fn caused_by(&self, cause: Cause, member_id: &str) -> Rebalance {
        match self.saved.members.get(member_id) {
            Some(member) => Rebalance::of_member(cause, member_id, &member.client_id, &member.client_host),
            None => Rebalance::new(cause),
        }
    }

    fn report_dropout(&self, id: &str, end: &Rebalance, context: &mut Context) {
        let Some(member) = self.saved.members.get(id) else { return };
        let topics = self.subscription(id);
        context.report_dropout(&self.id, end, &self.sessions.presence(id), member.rebalance_timeout_ms, topics);
    }

    /// Stores a new or changed member, and starts a rebalance if necessary.
    /// Returns whether its subscription has changed.
    pub(super) fn admit(
        &mut self,
        id: &Arc<str>,
        member: &Arc<Member>,
        context: &mut Context,
    ) -> Result<bool, ApiError> {
        if self.saved.members.get(id).is_some_and(|known| Arc::ptr_eq(known, member) || known == member) {
            return Ok(false);
        }

        check_size(&self.id, id, member, context)?;
        let (known_id, known) = self.predecessor(id, member.instance_id.as_deref());
        if !context.take_room(self.saved.member_bytes(&known_id), member_bytes(id, member)) {
            return Err(rejection::no_room());
        }

        if self.saved.members.is_empty() {
            self.withholding.started_ms = context.now.wall_ms;
        }

        let is_new = !self.saved.members.contains_key(&known_id);
        let assignor = self.assignor(context.settings);
        let had_regex_topics = self.resolved_topics(&known).is_some();
        // The static member takes over an id that is in use, so the partitions of that id need a new owner.
        let displaces = known_id != *id && self.saved.members.contains_key(id);
        if displaces {
            self.remove(id, context);
        }
        self.replace(&known_id, id, member, context);
        self.remove_unused_regex(&known, context);

        let has_new_names = known.subscribed_topic_names != member.subscribed_topic_names;
        let has_new_regex = regex_of(&known) != regex_of(member);
        // A new regular expression starts a rebalance when it is resolved.
        let has_new_topics =
            has_new_names || (has_new_regex && (had_regex_topics || self.resolved_topics(member).is_some()));
        let cause = if displaces || (has_new_topics && is_new) {
            Some(Cause::MemberJoined)
        } else if has_new_topics {
            Some(Cause::SubscriptionChanged)
        } else if assignor != self.assignor(context.settings) {
            Some(Cause::AssignorChanged)
        } else {
            None
        };
        if let Some(cause) = cause {
            self.next_epoch(self.caused_by(cause, id), context);
        }
        if has_new_regex {
            let cause = if is_new { Cause::MemberJoined } else { Cause::SubscriptionChanged };
            self.expect_resolution(member, self.caused_by(cause, id));
        }
        Ok(has_new_names || has_new_regex)
    }

    /// Stores a member. A static member with a new id takes over the partitions of its old id.
    fn replace(&mut self, old_id: &Arc<str>, id: &Arc<str>, member: &Arc<Member>, context: &mut Context) {
        let record = ConsumerRecord::Member(id.clone(), Some(member.clone()));
        if old_id == id {
            return self.write(record, context);
        }

        let target = self.saved.targets.get(old_id).cloned().unwrap_or_default();
        let assignment =
            Assignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..self.assignment(old_id).clone() };
        self.write_member_tombstones(old_id, context);
        self.write(record, context);
        self.write(ConsumerRecord::Target(id.clone(), Some(target)), context);
        self.write(ConsumerRecord::Assignment(id.clone(), Some(Arc::new(assignment))), context);
    }

    /// Keeps the assigned partitions of a static member that has left, until it returns or its session ends.
    pub(super) fn suspend(&mut self, id: &Arc<str>, context: &mut Context) {
        self.report_dropout(id, &self.caused_by(Cause::MemberLeft, id), context);

        let current = self.assignment(id);
        let assigned = current.assigned.keys().map(|partition| (*partition, JOIN_EPOCH)).collect();
        let assignment = Assignment { epoch: STATIC_LEAVE_EPOCH, assigned, revoking: [].into(), ..current.clone() };
        self.write(ConsumerRecord::Assignment(id.clone(), Some(Arc::new(assignment))), context);
        self.sessions.stop_rebalance_timeout(id);
    }

    fn remove(&mut self, id: &Arc<str>, context: &mut Context) {
        let Some(member) = self.saved.members.get(id).cloned() else { return };
        self.write_member_tombstones(id, context);
        self.remove_unused_regex(&member, context);
    }

    /// Apache Kafka fails to load these records in another order.
    pub(super) fn write_member_tombstones(&mut self, id: &Arc<str>, context: &mut Context) {
        self.write(ConsumerRecord::Assignment(id.clone(), None), context);
        self.write(ConsumerRecord::Target(id.clone(), None), context);
        self.write(ConsumerRecord::Member(id.clone(), None), context);
        self.sessions.end(id, context);
    }

    /// Moves a member towards its target. Returns whether its assigned partitions have changed.
    pub(super) fn reconcile(
        &mut self,
        id: &Arc<str>,
        owned: Option<&Partitions>,
        is_resubscribed: bool,
        context: &mut Context,
    ) -> bool {
        let current = self.assignment(id);
        if current.has_reached(self.saved.assignment_epoch()) && !is_resubscribed {
            return false;
        }

        let Some(next) = self.next_assignment(id, owned, context).filter(|next| next != current) else { return false };
        let has_new_partitions = !next.assigned.keys().eq(current.assigned.keys());
        let has_confirmed = !current.revoking.keys().any(|partition| next.revoking.contains_key(partition));
        let state = next.state;

        self.write(ConsumerRecord::Assignment(id.clone(), Some(Arc::new(next))), context);
        match state {
            // JoinGroup, SyncGroup and Heartbeat manage the timeout of a classic member.
            _ if self.saved.members.get(id).is_some_and(|member| is_classic(member)) => {}
            // Each revocation gets the whole timeout, also if it follows directly on a confirmation.
            MemberState::Unrevoked if has_confirmed => {
                self.sessions.stop_rebalance_timeout(id);
                self.start_rebalance_timeout(id, context);
            }
            MemberState::Unrevoked => self.start_rebalance_timeout(id, context),
            MemberState::Stable | MemberState::Unreleased => self.sessions.stop_rebalance_timeout(id),
        }
        has_new_partitions
    }

    fn next_assignment(&self, id: &str, owned: Option<&Partitions>, context: &Context) -> Option<Assignment> {
        let member = self.saved.members.get(id)?;
        let no_target = Partitions::new();
        let names = [&member.subscribed_topic_names, self.resolved_topics(member).unwrap_or_default()];
        let is_subscribed = |partition: &PartitionId| {
            let topic = context.catalog.image.topics.by_id(partition.topic_id);
            topic.is_some_and(|topic| names.iter().any(|names| contains(names, &topic.name)))
        };
        Some(self.assignment(id).next(&Step {
            target: self.saved.targets.get(id).map_or(&no_target, Arc::as_ref),
            target_epoch: self.saved.assignment_epoch(),
            owned,
            is_subscribed: &is_subscribed,
            is_held: &|partition| self.index.holders.of(partition) > 0,
        }))
    }
}

fn contains(sorted_names: &[String], name: &str) -> bool {
    sorted_names.binary_search_by(|known| known.as_str().cmp(name)).is_ok()
}
