//! Heartbeats and session timeouts.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::HeartbeatRequest;

use super::{Group, Member, Phase};
use crate::{Caller, Cause, Rebalance, Timer, context::Context};

impl Group {
    pub fn heartbeat(&mut self, request: &HeartbeatRequest, context: &mut Context) -> ErrorCode {
        if let Err(error) = self.check_member(&request.member_id, request.group_instance_id.as_deref()) {
            return error;
        }
        if request.generation_id != self.generation {
            return ErrorCode::IllegalGeneration;
        }

        self.renew_session(&request.member_id, context);
        match self.phase {
            Phase::Empty => ErrorCode::UnknownMemberId,
            Phase::PreparingRebalance => ErrorCode::RebalanceInProgress,
            Phase::CompletingRebalance | Phase::Stable => ErrorCode::None,
        }
    }

    /// Restarts the session of a member.
    pub fn renew_session(&mut self, member_id: &str, context: &mut Context) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.presence.heard_ms = Some(context.now.wall_ms);
            extend(&self.id, member, i64::from(member.session_timeout_ms), context);
        }
    }

    /// Restores the principal and the software of a loaded member from its join or its commit.
    pub fn identify(&mut self, member_id: &str, caller: &Caller, context: &mut Context) {
        let is_anonymous = |member: &&mut Member| member.presence.principal.is_none() && caller.principal.is_some();
        let Some(member) = self.members.get_mut(member_id).filter(is_anonymous) else { return };

        self.member_bytes -= member.bytes();
        member.presence.principal = caller.principal.clone();
        member.presence.client_software = caller.client_software.clone();
        self.member_bytes += member.bytes();
        context.identified = Some(self.id.clone());
    }

    /// Sets the end of a session to `timeout_ms` from now.
    pub(super) fn extend_session(&mut self, member_id: &str, timeout_ms: i64, context: &mut Context) {
        if let Some(member) = self.members.get_mut(member_id) {
            extend(&self.id, member, timeout_ms, context);
        }
    }

    /// Restarts the sessions of some members.
    pub(super) fn extend_sessions(&mut self, which: impl Fn(&Member) -> bool, context: &mut Context) {
        for member in self.members.values_mut().filter(|member| which(member)) {
            extend(&self.id, member, i64::from(member.session_timeout_ms), context);
        }
    }

    /// Handles the session timer, which can fire before the session ends.
    pub fn session_timer_fired(&mut self, member_id: &Arc<str>, context: &mut Context) {
        if let Some(deadline_ms) = self.pending_members.get(member_id) {
            if *deadline_ms <= context.now.uptime_ms {
                self.take_pending(member_id);
                self.complete_join_if_all_joined(context);
            }
            return;
        }

        let Some(member) = self.members.get_mut(member_id) else { return };
        member.session.timer_ms = None;
        if member.session.deadline_ms > context.now.uptime_ms {
            let left_ms = member.session.deadline_ms - context.now.uptime_ms;
            extend(&self.id, member, left_ms, context);
        } else if !member.is_awaiting_response() {
            let rebalance = self.drop_out(Cause::SessionTimeout, member_id, None, context);
            self.rebalance_after_removal(rebalance, context);
        }
    }

    /// Rebalances after members were removed.
    pub(super) fn rebalance_after_removal(&mut self, rebalance: Rebalance, context: &mut Context) {
        match self.phase {
            Phase::Stable | Phase::CompletingRebalance => self.rebalance(rebalance, context),
            Phase::PreparingRebalance => self.complete_join_if_all_joined(context),
            Phase::Empty => {}
        }
    }
}

/// Moves the end of a session. The timer is set only if it would fire too late.
fn extend(group: &Arc<str>, member: &mut Member, timeout_ms: i64, context: &mut Context) {
    let deadline_ms = context.now.uptime_ms.saturating_add(timeout_ms);
    member.session.deadline_ms = deadline_ms;
    if member.session.timer_ms.is_none_or(|timer_ms| timer_ms > deadline_ms) {
        member.session.timer_ms = Some(deadline_ms);
        context.set_timer(Timer::Session { group: group.clone(), member: member.id.clone() }, timeout_ms);
    }
}
