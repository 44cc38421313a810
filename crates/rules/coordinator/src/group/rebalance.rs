//! Rebalances: the transition of a group to its next generation.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::JoinGroupResponse;
use protocol::messages::join_group_response::JoinGroupResponseMember;

use super::{AwaitingJoin, Group, JoinWait, Phase, sync_error};
use crate::{Cause, GroupType, Rebalance, Timer, context::Context};

/// Up to the version before this one, the protocol name in the response cannot be null.
const PROTOCOL_NULLABLE_FROM: i16 = 7;

/// Adapts a response to the version of its request.
pub(super) trait ForVersion {
    fn for_version(self, version: i16) -> Self;
}

impl ForVersion for JoinGroupResponse {
    fn for_version(mut self, version: i16) -> Self {
        if version < PROTOCOL_NULLABLE_FROM {
            self.protocol_name.get_or_insert_default();
        }
        self
    }
}

impl Group {
    /// Starts a rebalance after a change of the members, or continues the current one.
    pub(super) fn rebalance(&mut self, rebalance: Rebalance, context: &mut Context) {
        match self.phase {
            Phase::PreparingRebalance => self.complete_join_if_all_joined(context),
            Phase::Empty | Phase::CompletingRebalance | Phase::Stable => self.prepare_rebalance(rebalance, context),
        }
    }

    pub fn prepare_rebalance(&mut self, rebalance: Rebalance, context: &mut Context) {
        self.last_rebalance = Some(context.report_rebalance(&self.id, GroupType::Classic, rebalance));

        if self.phase == Phase::CompletingRebalance {
            self.cancel_syncs(ErrorCode::RebalanceInProgress, context);
        }
        self.clear_missing_syncs(context);

        self.is_initial_rebalance = self.phase == Phase::Empty;
        self.has_new_member = false;
        self.enter(Phase::PreparingRebalance, context);

        if self.is_initial_rebalance {
            let delay_ms = context.settings.initial_rebalance_delay_ms;
            let remaining_ms = (self.rebalance_timeout_ms() - delay_ms).max(0);
            self.wait_for_joins(JoinWait::Initial { delay_ms, remaining_ms }, delay_ms, context);
        } else if self.has_all_joined() {
            self.complete_join(context);
        } else {
            self.wait_for_joins(JoinWait::Final, self.rebalance_timeout_ms(), context);
        }
    }

    fn wait_for_joins(&mut self, wait: JoinWait, after_ms: i64, context: &mut Context) {
        self.join_wait = wait;
        context.set_timer(Timer::Join { group: self.id.clone() }, after_ms);
    }

    /// Completes the join phase if all members have joined. An initial rebalance always waits for its delay.
    pub(super) fn complete_join_if_all_joined(&mut self, context: &mut Context) {
        if self.phase == Phase::PreparingRebalance && !self.is_initial_rebalance && self.has_all_joined() {
            self.complete_join(context);
        }
    }

    /// Handles the timeout of the join phase.
    pub fn join_timer_fired(&mut self, context: &mut Context) {
        if self.phase != Phase::PreparingRebalance {
            return;
        }

        match self.join_wait {
            JoinWait::Initial { delay_ms, remaining_ms } if self.has_new_member && remaining_ms > 0 => {
                self.has_new_member = false;
                let next_ms = context.settings.initial_rebalance_delay_ms.min(remaining_ms);
                let wait = JoinWait::Initial { delay_ms: next_ms, remaining_ms: (remaining_ms - delay_ms).max(0) };
                self.wait_for_joins(wait, next_ms, context);
            }
            JoinWait::Initial { .. } | JoinWait::Final => self.complete_join(context),
        }
    }

    /// Ends the join phase. Dynamic members that have not joined are removed; static members stay.
    fn complete_join(&mut self, context: &mut Context) {
        context.cancel_timer(Timer::Join { group: self.id.clone() });
        self.remove_absent_members(context);

        // Only static members are left, and none of them has joined. Nobody could compute an assignment.
        if !self.members.is_empty() && !self.elect_leader() {
            return self.wait_for_joins(JoinWait::Final, self.rebalance_timeout_ms(), context);
        }

        self.generation = self.generation.wrapping_add(1).max(1);
        self.protocol = self.select_protocol();
        if self.members.is_empty() {
            self.enter(Phase::Empty, context);
            self.save(context);
        } else {
            self.enter(Phase::CompletingRebalance, context);
            self.reply_to_joins(context);
        }
    }

    fn remove_absent_members(&mut self, context: &mut Context) {
        let is_absent = |member: &super::Member| member.awaiting_join.is_none() && !member.is_static();
        let absent: Vec<Arc<str>> =
            self.members.values().filter(|member| is_absent(member)).map(|member| member.id.clone()).collect();
        for member_id in absent {
            self.drop_out(Cause::RebalanceTimeout, &member_id, None, context);
        }
    }

    /// Elects a leader from the members that have joined. Returns false if there are none.
    fn elect_leader(&mut self) -> bool {
        let has_joined = |id: &Arc<str>| self.members.get(id).is_some_and(|member| member.awaiting_join.is_some());
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }

        let elected = self.members.values().find(|member| member.awaiting_join.is_some());
        let Some(elected) = elected.map(|member| member.id.clone()) else { return false };
        self.leader = Some(elected);
        true
    }

    /// Selects the protocol with the most votes. Each member votes for its most preferred protocol that all members
    /// support.
    pub(super) fn select_protocol(&self) -> Option<String> {
        let mut votes: Vec<(&str, usize)> = Vec::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|protocol| protocol.name.as_str());
            let Some(vote) = names.find(|name| self.is_supported_by_all(name)) else { continue };
            match votes.iter_mut().find(|(name, _)| *name == vote) {
                Some((_, count)) => *count += 1,
                None => votes.push((vote, 1)),
            }
        }

        // In a tie, the protocol that got its first vote earliest wins.
        let most = votes.iter().map(|(_, count)| *count).max()?;
        votes.iter().find(|(_, count)| *count == most).map(|(name, _)| (*name).to_owned())
    }

    fn reply_to_joins(&mut self, context: &mut Context) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for member_id in &ids {
            let response = self.join_response(member_id);
            self.reply_to_join(member_id, response, context);
            let Some(member) = self.members.get_mut(member_id) else { continue };
            member.is_sync_missing = true;
            let session_timeout_ms = i64::from(member.session_timeout_ms);
            self.extend_session(member_id, session_timeout_ms, context);
        }

        self.missing_syncs = ids.len();
        context.set_timer(Timer::Sync { group: self.id.clone() }, self.rebalance_timeout_ms());
    }

    /// Builds the JoinGroup response for a member. Only the leader receives the list of members.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.as_deref().unwrap_or_default().to_owned(),
            member_id: member_id.to_owned(),
            members: if self.is_leader(member_id) { self.joined_members() } else { Vec::new() },
            ..JoinGroupResponse::default()
        }
    }

    fn joined_members(&self) -> Vec<JoinGroupResponseMember> {
        let listed = self.members.values().map(|member| JoinGroupResponseMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(self.protocol.as_deref()),
        });
        listed.collect()
    }

    /// Sends the response to a waiting JoinGroup of this member.
    pub(super) fn reply_to_join(&mut self, member_id: &str, response: JoinGroupResponse, context: &mut Context) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.is_new = false;
        if let Some(AwaitingJoin { token, version }) = member.awaiting_join.take() {
            self.awaiting_joins -= 1;
            context.reply_join(token, response.for_version(version));
        }
    }

    /// Discards the assignment of this generation and rejects waiting SyncGroup requests.
    pub(super) fn cancel_syncs(&mut self, error: ErrorCode, context: &mut Context) {
        let mut answered = BTreeSet::new();
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            if let Some(token) = member.awaiting_sync.take() {
                context.reply_sync(token, sync_error(error));
                answered.insert(member.id.clone());
            }
        }
        self.extend_sessions(|member| answered.contains(&member.id), context);
    }
}
