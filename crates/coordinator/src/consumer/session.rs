//! The session timeout and the rebalance timeout of members.

use std::sync::Arc;

use super::ConsumerGroup;
use crate::context::Context;
use crate::{Caller, Cause, LiveGroups, Timer};

/// The client software of a member, and the time of its join in milliseconds since 1970. The log stores neither.
pub(super) type Arrival = (Option<Arc<str>>, i64);

/// The deadlines of a member, as uptimes. A heartbeat leaves the timer unchanged. If the timer fires early, it is set again.
#[derive(Debug, Default)]
pub(super) struct Session {
    heartbeat_by_ms: Option<i64>,
    /// The member must revoke its partitions by then. A classic member must send its next JoinGroup or SyncGroup.
    rebalance_by_ms: Option<i64>,
    timer_ms: Option<i64>,
    arrival: Option<Arrival>,
}

impl Session {
    fn expired(&self, now_ms: i64) -> Option<Cause> {
        let deadlines =
            [(self.heartbeat_by_ms, Cause::SessionTimeout), (self.rebalance_by_ms, Cause::RebalanceTimeout)];
        deadlines.into_iter().find_map(|(by_ms, cause)| (by_ms? <= now_ms).then_some(cause))
    }
}

impl LiveGroups {
    /// Removes a member of a consumer group if it has missed a deadline.
    pub(crate) fn consumer_timer_fired(&mut self, group_id: &str, member_id: &Arc<str>, context: &mut Context) {
        let Some(group) = self.consumer_groups.get_mut(group_id) else { return };
        let Some(session) = group.sessions.get(member_id) else { return };
        match session.expired(context.now.uptime_ms) {
            Some(cause) => {
                let rebalance = group.caused_by(cause, member_id);
                self.remove_consumers(group_id, &[member_id.clone()].into(), rebalance, context);
            }
            None => group.change_session(member_id, |session| session.timer_ms = None, context),
        }
    }
}

impl ConsumerGroup {
    pub(super) fn start_sessions(&mut self, context: &mut Context) {
        for id in self.saved.members.keys().cloned().collect::<Vec<_>>() {
            self.renew_session(&id, context);
            if !self.assignment(&id).revoking.is_empty() {
                self.start_rebalance_timeout(&id, context);
            }
        }
    }

    pub(super) fn renew_session(&mut self, id: &Arc<str>, context: &mut Context) {
        let Some(member) = self.saved.members.get(id) else { return };
        let timeout_ms = (member.classic_member_metadata.as_ref().map(|classic| classic.session_timeout_ms))
            .or_else(|| context.catalog.group_config(&self.id, "consumer.session.timeout.ms"))
            .unwrap_or(context.settings.consumer.session_timeout_ms);
        let by_ms = context.now.uptime_ms + i64::from(timeout_ms);
        self.change_session(id, |session| session.heartbeat_by_ms = Some(by_ms), context);
    }

    pub(super) fn note_arrival(&mut self, id: &str, caller: &Caller, context: &Context) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.arrival.get_or_insert_with(|| (caller.client_software.clone(), context.now.wall_ms));
        }
    }

    pub(super) fn arrival(&self, id: &str) -> Option<&Arrival> {
        self.sessions.get(id)?.arrival.as_ref()
    }

    /// Starts the rebalance timeout, unless it already runs.
    pub(super) fn start_rebalance_timeout(&mut self, id: &Arc<str>, context: &mut Context) {
        let Some(member) = self.saved.members.get(id) else { return };
        let by_ms = context.now.uptime_ms + i64::from(member.rebalance_timeout_ms);
        self.change_session(id, |session| session.rebalance_by_ms = session.rebalance_by_ms.or(Some(by_ms)), context);
    }

    pub(super) fn stop_rebalance_timeout(&mut self, id: &str) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.rebalance_by_ms = None;
        }
    }

    pub(super) fn end_session(&mut self, id: &Arc<str>, context: &mut Context) {
        self.sessions.remove(id);
        context.cancel_timer(self.session_timer(id));
    }

    pub(super) fn session_timer(&self, id: &Arc<str>) -> Timer {
        Timer::Session { group: self.id.clone(), member: id.clone() }
    }

    /// Changes the deadlines, and sets the timer if it would fire too late.
    fn change_session(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Session), context: &mut Context) {
        let session = self.sessions.entry(id.clone()).or_default();
        change(session);
        let next_ms = session.heartbeat_by_ms.into_iter().chain(session.rebalance_by_ms).min();
        if let Some(next_ms) = next_ms.filter(|next_ms| session.timer_ms.is_none_or(|timer_ms| timer_ms > *next_ms)) {
            session.timer_ms = Some(next_ms);
            context.decision.set_timer(self.session_timer(id), next_ms);
        }
    }
}
