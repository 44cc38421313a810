//! The session timeouts and rebalance timeouts in consumer groups, share groups and streams groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::context::Context;
use crate::{Caller, Cause, Timer};

/// The sessions of a group's members. Each has a [`Timer::Session`].
#[derive(Debug)]
pub(crate) struct Sessions {
    group_id: Arc<str>,
    members: BTreeMap<Arc<str>, Session>,
}

/// The deadlines of a member, as uptimes. A heartbeat leaves the timer unchanged.
/// If the timer fires early, it is set again.
#[derive(Debug, Default)]
struct Session {
    heartbeat_by_ms: Option<i64>,
    /// The member must revoke its partitions by then. A classic member must send its next JoinGroup or SyncGroup.
    rebalance_by_ms: Option<i64>,
    timer_ms: Option<i64>,
    presence: Presence,
}

/// The facts about a member that the log does not store. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub(crate) struct Presence {
    pub client_software: Option<Arc<str>>,
    pub principal: Option<Arc<str>>,
    pub joined_ms: Option<i64>,
    pub heard_ms: Option<i64>,
}

impl Session {
    fn expired(&self, uptime_ms: i64) -> Option<Cause> {
        let deadlines =
            [(self.heartbeat_by_ms, Cause::SessionTimeout), (self.rebalance_by_ms, Cause::RebalanceTimeout)];
        deadlines.into_iter().find_map(|(by_ms, cause)| (by_ms? <= uptime_ms).then_some(cause))
    }
}

impl Sessions {
    pub fn new(group_id: Arc<str>) -> Sessions {
        Sessions { group_id, members: BTreeMap::new() }
    }

    pub fn ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.members.keys()
    }

    /// Starts or extends a session.
    pub fn renew(&mut self, id: &Arc<str>, timeout_ms: i32, context: &mut Context) {
        let by_ms = context.now.uptime_ms + i64::from(timeout_ms);
        let wall_ms = context.now.wall_ms;
        let renew = |session: &mut Session| {
            session.heartbeat_by_ms = Some(by_ms);
            session.presence.heard_ms = Some(wall_ms);
        };
        self.change(id, renew, context);
    }

    /// Starts the rebalance timeout, unless it already runs.
    pub fn start_rebalance_timeout(&mut self, id: &Arc<str>, timeout_ms: i32, context: &mut Context) {
        let by_ms = context.now.uptime_ms + i64::from(timeout_ms);
        self.change(id, |session| session.rebalance_by_ms = session.rebalance_by_ms.or(Some(by_ms)), context);
    }

    pub fn stop_rebalance_timeout(&mut self, id: &str) {
        if let Some(session) = self.members.get_mut(id) {
            session.rebalance_by_ms = None;
        }
    }

    /// Handles the timer of a member. Returns a cause if the member has missed a deadline: then the group must remove
    /// it.
    pub fn timer_fired(&mut self, id: &Arc<str>, context: &mut Context) -> Option<Cause> {
        let cause = self.members.get(id)?.expired(context.now.uptime_ms);
        if cause.is_none() {
            self.change(id, |session| session.timer_ms = None, context);
        }
        cause
    }

    /// Keeps the data of a member's first join. After a load, the member's next heartbeat restores all but the time.
    pub fn note_caller(&mut self, id: &str, caller: &Caller, is_join: bool, context: &mut Context) {
        let Some(Session { presence, .. }) = self.members.get_mut(id) else { return };
        if is_join {
            presence.joined_ms.get_or_insert(context.now.wall_ms);
        }
        if presence.principal.is_none() && (is_join || caller.principal.is_some()) {
            presence.principal = caller.principal.clone();
            presence.client_software = caller.client_software.clone();
            context.identified = Some(self.group_id.clone());
        }
    }

    pub fn presence(&self, id: &str) -> Presence {
        self.members.get(id).map(|session| session.presence.clone()).unwrap_or_default()
    }

    pub fn end(&mut self, id: &Arc<str>, context: &mut Context) {
        self.members.remove(id);
        context.cancel_timer(self.timer(id));
    }

    /// Cancels all timers, before the group is deleted.
    pub fn cancel_timers(&self, context: &mut Context) {
        for id in self.ids() {
            context.cancel_timer(self.timer(id));
        }
    }

    fn timer(&self, id: &Arc<str>) -> Timer {
        Timer::Session { group: self.group_id.clone(), member: id.clone() }
    }

    /// Changes the deadlines, and sets the timer if it would fire too late.
    fn change(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Session), context: &mut Context) {
        let session = self.members.entry(id.clone()).or_default();
        change(session);

        let next_ms = session.heartbeat_by_ms.into_iter().chain(session.rebalance_by_ms).min();
        if let Some(next_ms) = next_ms
            && session.timer_ms.is_none_or(|timer_ms| timer_ms > next_ms)
        {
            session.timer_ms = Some(next_ms);
            context.decision.set_timer(self.timer(id), next_ms);
        }
    }
}
