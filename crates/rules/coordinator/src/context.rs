//! The context of a decision.

use std::cell::Cell;
use std::sync::Arc;

use coordinator_runtime::{Decision, Now, Token};
use diagnostics::{DROPOUT_WINDOW_MS, Dropout};
use protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use rpds::RedBlackTreeMapSync;

use crate::catalog::Catalog;
use crate::sessions::Presence;
use crate::{GroupCoordinatorState, GroupType, Notice, Rebalance, Record, Reply, SavedGroup, Settings, Timer};

/// The settings and the time for a decision, and its effects.
pub(crate) struct Context<'a> {
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    /// The stored groups, without the records of this decision.
    pub saved: &'a RedBlackTreeMapSync<String, SavedGroup>,
    /// The bytes by which the decision may still enlarge its group.
    pub room: Cell<usize>,
    pub lacked_room: Cell<bool>,
    /// Whether the decision has rejected a member whose topology differs from that of its streams group.
    pub rejected_topology: Cell<bool>,
    /// The group of a loaded member whose principal and library the decision has learned.
    pub identified: Option<Arc<str>>,
    pub now: Now,
    pub decision: &'a mut Decision<GroupCoordinatorState>,
}

impl Context<'_> {
    /// Returns whether the group may grow by this many bytes. If not, notes that, and the broker logs the rejection.
    pub fn ask_for_room(&self, bytes: usize) -> bool {
        if bytes > self.room.get() {
            self.lacked_room.set(true);
            return false;
        }
        true
    }

    /// Uses the room for a part of the group that changes its size. Returns false if the room is too small.
    pub fn take_room(&self, old_bytes: usize, new_bytes: usize) -> bool {
        let growth = new_bytes.saturating_sub(old_bytes);
        if !self.ask_for_room(growth) {
            return false;
        }
        self.room.set(self.room.get() - growth);
        true
    }

    pub fn append(&mut self, record: Record) {
        self.decision.append(record);
    }

    pub fn reply(&mut self, token: Token, reply: Reply) {
        self.decision.reply(token, reply);
    }

    pub fn reply_join(&mut self, token: Token, response: JoinGroupResponse) {
        self.reply(token, Reply::JoinGroup(response));
    }

    pub fn reply_sync(&mut self, token: Token, response: SyncGroupResponse) {
        self.reply(token, Reply::SyncGroup(response));
    }

    /// Reports the start of a rebalance to the broker, and returns it with the current time.
    pub fn report_rebalance(&mut self, group_id: &Arc<str>, group_type: GroupType, rebalance: Rebalance) -> Rebalance {
        let rebalance = Rebalance { at_ms: self.now.wall_ms, ..rebalance };
        self.decision.send(Notice::Rebalance(group_id.clone(), group_type, rebalance.clone()));
        rebalance
    }

    /// Reports the end of a member to the broker, unless the member has stayed for long.
    pub fn report_dropout(
        &mut self,
        group_id: &Arc<str>,
        end: &Rebalance,
        presence: &Presence,
        poll_interval_ms: i32,
        topics: Option<Vec<String>>,
    ) {
        let now_ms = self.now.wall_ms;
        let Some(joined_ms) = presence.joined_ms.filter(|ms| now_ms - ms <= DROPOUT_WINDOW_MS) else { return };

        let dropout = Dropout {
            event: diagnostics::Rebalance { at_ms: now_ms, ..end.into() },
            joined_ms,
            heard_ms: presence.heard_ms.unwrap_or(now_ms),
            exceeds_poll_interval: end.exceeds_poll_interval(now_ms - joined_ms >= poll_interval_ms.into()),
            topics: topics.unwrap_or_default(),
        };
        self.decision.send(Notice::DroppedOut(group_id.clone(), Box::new(dropout)));
    }

    /// Sets a timer that fires after `after_ms`.
    pub fn set_timer(&mut self, timer: Timer, after_ms: i64) {
        self.decision.set_timer(timer, self.now.uptime_ms.saturating_add(after_ms));
    }

    pub fn cancel_timer(&mut self, timer: Timer) {
        self.decision.cancel_timer(timer);
    }
}
