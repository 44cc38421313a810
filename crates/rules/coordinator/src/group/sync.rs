//! SyncGroup: distributes the leader's assignment.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_runtime::Token;
use protocol::ErrorCode;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::{Group, Member, Phase, sync_error};
use crate::{Cause, Rebalance, Timer, context::Context};

impl Group {
    pub fn sync(&mut self, token: Token, request: SyncGroupRequest, context: &mut Context) {
        match self.check_sync(&request) {
            Err(error) => context.reply_sync(token, sync_error(error)),
            Ok(()) => match self.phase {
                Phase::Empty => context.reply_sync(token, sync_error(ErrorCode::UnknownMemberId)),
                Phase::PreparingRebalance => {
                    context.reply_sync(token, sync_error(ErrorCode::RebalanceInProgress));
                }
                Phase::CompletingRebalance => self.await_sync(token, request, context),
                Phase::Stable => {
                    self.record_sync(&request.member_id, context);
                    let assigned =
                        self.members.get(request.member_id.as_str()).map(|member| self.sync_response(member));
                    context.reply_sync(token, assigned.unwrap_or_else(|| sync_error(ErrorCode::UnknownMemberId)));
                }
            },
        }

        // A group that rebalances often is stable only for moments, which the timer of the review would miss.
        if self.phase == Phase::Stable && self.missing_syncs == 0 {
            crate::withholding::review(self, context);
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let differs = |requested: &Option<String>, current: &Option<String>| {
            requested.is_some() && current.is_some() && requested != current
        };

        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            Err(ErrorCode::IllegalGeneration)
        } else if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else {
            Ok(())
        }
    }

    fn await_sync(&mut self, token: Token, request: SyncGroupRequest, context: &mut Context) {
        if self.is_leader(&request.member_id) && !self.take_assignment_room(&request, context) {
            return context.reply_sync(token, sync_error(ErrorCode::GroupMaxSizeReached));
        }

        let Some(member) = self.members.get_mut(request.member_id.as_str()) else { return };
        // An earlier waiting SyncGroup came over a connection that was probably lost.
        if let Some(older) = member.awaiting_sync.replace(token) {
            context.reply_sync(older, sync_error(ErrorCode::RebalanceInProgress));
        }

        self.record_sync(&request.member_id, context);
        if self.is_leader(&request.member_id) {
            self.assign(request.assignments, context);
        }
    }

    /// Stores the leader's assignment, which makes the group stable.
    /// Members without an entry receive an empty assignment.
    fn assign(&mut self, assignments: Vec<SyncGroupRequestAssignment>, context: &mut Context) {
        let by_member: BTreeMap<String, Bytes> =
            assignments.into_iter().map(|given| (given.member_id, given.assignment)).collect();
        for member in self.members.values_mut() {
            let given = by_member.get(&*member.id);
            // Copied, so that the request's frame does not stay in memory.
            member.assignment = given.map_or_else(Bytes::new, |given| Bytes::copy_from_slice(given));
        }
        self.trim_assignments(context);

        if !self.try_save(context) {
            self.cancel_syncs(ErrorCode::UnknownServerError, context);
            return self.rebalance(Rebalance::new(Cause::GroupTooLarge), context);
        }

        self.enter(Phase::Stable, context);
        self.reply_to_syncs(context);
    }

    fn reply_to_syncs(&mut self, context: &mut Context) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(token) = self.members.get_mut(&member_id).and_then(|member| member.awaiting_sync.take()) else {
                continue;
            };
            context.reply_sync(token, self.sync_response(&self.members[&member_id]));
            self.renew_session(&member_id, context);
        }
    }

    fn sync_response(&self, member: &Member) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: member.assignment.clone(),
            ..SyncGroupResponse::default()
        }
    }

    fn record_sync(&mut self, member_id: &str, context: &mut Context) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        if std::mem::take(&mut member.is_sync_missing) {
            self.missing_syncs -= 1;
        }
        if self.missing_syncs == 0 {
            context.cancel_timer(Timer::Sync { group: self.id.clone() });
        }
    }

    pub(super) fn clear_missing_syncs(&mut self, context: &mut Context) {
        if self.missing_syncs > 0 {
            for member in self.members.values_mut() {
                member.is_sync_missing = false;
            }
            self.missing_syncs = 0;
        }
        context.cancel_timer(Timer::Sync { group: self.id.clone() });
    }

    /// Removes members that joined but did not send SyncGroup in time, because they block the others.
    pub fn sync_timer_fired(&mut self, context: &mut Context) {
        let is_waiting_phase = matches!(self.phase, Phase::CompletingRebalance | Phase::Stable);
        if !is_waiting_phase || self.missing_syncs == 0 {
            return;
        }
        let silent: Vec<Arc<str>> =
            self.members.values().filter(|member| member.is_sync_missing).map(|member| member.id.clone()).collect();
        let rebalance = self.caused_by(Cause::RebalanceTimeout, silent.first().map_or("", |id| id));
        for member_id in silent {
            self.drop_out(Cause::RebalanceTimeout, &member_id, None, context);
        }
        self.prepare_rebalance(rebalance, context);
    }
}
