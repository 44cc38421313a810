//! Adds, changes and removes members, and moves them towards their targets.

use std::sync::Arc;

use protocol::{ApiError, ErrorCode};

use super::memory::ReportedOffsets;
use super::reconcile::{Assignment, Grant, MemberState, Step};
use super::record::Member;
use super::settings::GroupSettings;
use super::task::{OwnedTasks, Role, Task};
use super::{JOIN_EPOCH, STATIC_LEAVE_EPOCH, StreamsGroup, StreamsRecord};
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::rejection::{self, check_static_member};
use crate::{Cause, LiveGroups, Rebalance};

/// The changelog offsets that a member has last reported, sorted by their tasks.
#[derive(Debug, Default)]
pub(super) struct TaskOffsets {
    pub current: ReportedOffsets,
    pub end: ReportedOffsets,
}

impl LiveGroups {
    /// Removes a member of a streams group if it has missed a deadline.
    pub(crate) fn streams_timer_fired(&mut self, group_id: &str, member_id: &Arc<str>, context: &mut Context) {
        if let Some(group) = self.streams_groups.get_mut(group_id)
            && let Some(cause) = group.sessions.timer_fired(member_id, context)
        {
            group.remove(member_id, cause, context);
        }
    }
}

impl StreamsGroup {
    /// Finds a member by its instance id if there is one, and checks its member id.
    pub(super) fn find(&self, member_id: &str, instance_id: Option<&str>) -> Result<Arc<str>, ApiError> {
        if let Some(instance_id) = instance_id {
            check_static_member(self.index.static_members.get(instance_id).map(Arc::as_ref), member_id, instance_id)?;
        }
        let found = self.saved.members.get_key_value(member_id).map(|(id, _)| id.clone());
        found.ok_or_else(|| rejection::unknown_member(member_id, &self.id))
    }

    /// Returns the id of the member that a joining client continues: the owner of its instance id, or else its own id.
    pub(super) fn predecessor(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        context: &Context,
    ) -> Result<Arc<str>, ApiError> {
        let owner = instance_id.and_then(|instance_id| self.index.static_members.get(instance_id));
        let id = owner.cloned().unwrap_or_else(|| member_id.into());

        let members_max = context.settings.streams.members_max;
        if self.saved.members.len() >= members_max && !self.saved.members.contains_key(&id) {
            let message = format!("The streams group has reached its maximum capacity of {members_max} members.");
            return Err(ApiError::truncated(ErrorCode::GroupMaxSizeReached, message));
        }
        if *id != *member_id && self.saved.assignment(&id).epoch != STATIC_LEAVE_EPOCH {
            return Err(rejection::unreleased_instance(member_id, instance_id.unwrap_or_default(), &id));
        }
        Ok(id)
    }

    /// Stores a new or changed member. A static member with a new id takes over the tasks of `old_id`. Returns the
    /// rebalance that must follow.
    pub(super) fn admit(
        &mut self,
        old_id: &Arc<str>,
        id: &Arc<str>,
        member: Arc<Member>,
        context: &mut Context,
    ) -> Option<Rebalance> {
        let known = self.saved.members.get(old_id).cloned();
        if old_id == id && known.as_ref() == Some(&member) {
            return None;
        }

        if known.as_ref().and_then(|known| known.user_endpoint.as_ref()) != member.user_endpoint.as_ref() {
            self.note_endpoint_change();
        }

        // The tasks of an id that a static member takes over need a new owner.
        let displaces = old_id != id && self.saved.members.contains_key(id);
        if displaces {
            self.write_member_tombstones(id, context);
        }

        let cause = match &known {
            Some(known) if !displaces => needs_rebalance(known, &member).then_some(Cause::MemberRejoined),
            _ => Some(Cause::MemberJoined),
        };
        self.replace(old_id, id, member, context);
        cause.map(|cause| self.caused_by(cause, id))
    }

    fn replace(&mut self, old_id: &Arc<str>, id: &Arc<str>, member: Arc<Member>, context: &mut Context) {
        let record = StreamsRecord::Member(id.clone(), Some(member));
        if old_id == id {
            return self.write(record, context);
        }

        let target = self.saved.targets.get(old_id).cloned().unwrap_or_default();
        let assignment =
            Assignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..self.saved.assignment(old_id).clone() };
        self.write_member_tombstones(old_id, context);
        self.write(record, context);
        self.write(StreamsRecord::Target(id.clone(), Some(target)), context);
        self.write(StreamsRecord::Assignment(id.clone(), Some(Arc::new(assignment))), context);
    }

    fn caused_by(&self, cause: Cause, member_id: &str) -> Rebalance {
        match self.saved.members.get(member_id) {
            Some(member) => Rebalance::of_member(cause, member_id, &member.client_id, &member.client_host),
            None => Rebalance::new(cause),
        }
    }

    /// Keeps the assigned tasks of a static member that has left, until it returns or its session ends.
    pub(super) fn suspend(&mut self, id: &Arc<str>, context: &mut Context) {
        let current = self.saved.assignment(id);
        let assigned = current.assigned.iter().map(|(task, grant)| (task.clone(), Grant::new(grant.role, JOIN_EPOCH)));
        let assignment =
            Assignment { epoch: STATIC_LEAVE_EPOCH, assigned: assigned.collect(), revoking: [].into(), ..*current };
        self.write(StreamsRecord::Assignment(id.clone(), Some(Arc::new(assignment))), context);
        self.sessions.stop_rebalance_timeout(id);
    }

    /// Removes a member and starts a rebalance.
    pub(super) fn remove(&mut self, id: &Arc<str>, cause: Cause, context: &mut Context) {
        let rebalance = self.caused_by(cause, id);
        let poll_interval_ms = self.saved.members.get(id).map_or(i32::MAX, |member| member.rebalance_timeout_ms);
        context.report_dropout(&self.id, &rebalance, &self.sessions.presence(id), poll_interval_ms, None);

        if self.has_endpoint(id) {
            self.note_endpoint_change();
        }
        self.write_member_tombstones(id, context);
        self.next_epoch(self.saved.group_epoch.clone().unwrap_or_default(), rebalance, context);
        if self.is_empty() {
            self.shutdown_requester = None;
            self.write_assignment_epoch(0, context);
        }
    }

    /// Apache Kafka fails to load these records in another order.
    pub(super) fn write_member_tombstones(&mut self, id: &Arc<str>, context: &mut Context) {
        self.write(StreamsRecord::Assignment(id.clone(), None), context);
        self.write(StreamsRecord::Target(id.clone(), None), context);
        self.write(StreamsRecord::Member(id.clone(), None), context);
        self.sessions.end(id, context);
        self.task_offsets.remove(id);
    }

    /// Extends the session of a member. If it must revoke tasks, also starts its rebalance timeout, unless that already
    /// runs.
    pub(super) fn renew_session(&mut self, id: &Arc<str>, context: &mut Context) {
        let Some(member) = self.saved.members.get(id) else { return };
        self.sessions.renew(id, GroupSettings::of(&self.id, context).session_timeout_ms(), context);
        if !self.saved.assignment(id).revoking.is_empty() {
            self.sessions.start_rebalance_timeout(id, member.rebalance_timeout_ms, context);
        }
    }

    /// Moves a member towards its target. Returns whether its assigned tasks have changed.
    pub(super) fn reconcile(&mut self, id: &Arc<str>, owned: Option<&OwnedTasks>, context: &mut Context) -> bool {
        let current = self.saved.assignment(id);
        if current.has_reached(self.saved.assignment_epoch()) {
            return false;
        }

        let Some(next) = self.next_assignment(id, owned).filter(|next| next != current) else { return false };
        let has_new_tasks = next.assigned != current.assigned;

        // Each revocation gets the whole timeout.
        if current.state == MemberState::Unrevoked {
            self.sessions.stop_rebalance_timeout(id);
        }
        self.write(StreamsRecord::Assignment(id.clone(), Some(Arc::new(next))), context);
        if has_new_tasks && self.has_endpoint(id) {
            self.note_endpoint_change();
        }
        has_new_tasks
    }

    fn next_assignment(&self, id: &str, owned: Option<&OwnedTasks>) -> Option<Assignment> {
        let current = self.saved.assignment(id);
        let holders = self.index.holders_in(&self.saved.members.get(id)?.process_id);
        let is_free = |task: &Task, role: Role| {
            holders.map_or(0, |holders| holders.of(task)) == usize::from(current.holds(task))
                && (role != Role::Active
                    || self.index.active.of(task) == usize::from(current.active_since(task).is_some()))
        };
        current.next(&Step {
            target: self.saved.target(id),
            target_epoch: self.saved.assignment_epoch(),
            owned,
            is_free: &is_free,
        })
    }
}

/// A static member restarts without a rebalance, unless an input of assignors has changed.
fn needs_rebalance(old: &Member, new: &Member) -> bool {
    new.instance_id.is_none()
        || (old.topology_epoch, &old.rack_id, &old.process_id, &old.client_tags)
            != (new.topology_epoch, &new.rack_id, &new.process_id, &new.client_tags)
}
