//! The session timeout and the rebalance timeout of members.

use std::sync::Arc;

use config::keys::group::CONSUMER_SESSION_TIMEOUT_MS;

use super::ConsumerGroup;
use crate::LiveGroups;
use crate::context::Context;

impl LiveGroups {
    /// Removes a member of a consumer group if it has missed a deadline.
    pub(crate) fn consumer_timer_fired(&mut self, group_id: &str, member_id: &Arc<str>, context: &mut Context) {
        let Some(group) = self.consumer_groups.get_mut(group_id) else { return };
        if let Some(cause) = group.sessions.timer_fired(member_id, context) {
            let rebalance = group.caused_by(cause, member_id);
            self.remove_consumers(group_id, &[member_id.clone()].into(), rebalance, context);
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
            .or_else(|| context.catalog.group_config(&self.id, CONSUMER_SESSION_TIMEOUT_MS))
            .unwrap_or(context.settings.consumer.session_timeout_ms);
        self.sessions.renew(id, timeout_ms, context);
    }

    /// Starts the rebalance timeout, unless it already runs.
    pub(super) fn start_rebalance_timeout(&mut self, id: &Arc<str>, context: &mut Context) {
        if let Some(member) = self.saved.members.get(id) {
            self.sessions.start_rebalance_timeout(id, member.rebalance_timeout_ms, context);
        }
    }
}
