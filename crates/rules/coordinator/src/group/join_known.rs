//! JoinGroup from a client that has a member id.

use std::collections::BTreeSet;

use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::rebalance::ForVersion;
use super::{Group, Joining, Phase};
use crate::Cause;
use crate::context::Context;
use crate::subscription::subscribed_topics;

impl Group {
    pub(super) fn join_known(&mut self, joining: Joining, context: &mut Context) {
        let member_id = joining.request.member_id.as_str();
        if let Some((id, _)) = self.pending_members.get_key_value(member_id) {
            let id = id.clone();
            // Only dynamic members receive an id before they join.
            return match joining.request.group_instance_id {
                Some(_) => joining.refuse(member_id, ErrorCode::UnknownServerError, context),
                None => self.add(&joining, id, context),
            };
        }

        match self.check_member(member_id, joining.request.group_instance_id.as_deref()) {
            Err(error) => joining.refuse(member_id, error, context),
            Ok(()) if self.needs_rebalance_for(&joining) => self.rejoin(&joining, context),
            Ok(()) => {
                // Nothing has changed: the member did not receive the response, or requests it again.
                let mut response = self.join_response(member_id);
                if self.phase == Phase::Stable {
                    response.members = Vec::new();
                }
                context.reply_join(joining.token, response.for_version(joining.version));
            }
        }
    }

    /// Whether the request changes the group. The leader of a stable group starts a rebalance by joining again, for
    /// example when topics change. Other members do so when their protocols change.
    fn needs_rebalance_for(&self, joining: &Joining) -> bool {
        let member_id = joining.request.member_id.as_str();
        let changed = self.members.get(member_id).is_some_and(|member| !member.matches(&joining.request.protocols));
        match self.phase {
            Phase::PreparingRebalance | Phase::Empty => true,
            Phase::CompletingRebalance => changed,
            Phase::Stable => changed || self.is_leader(member_id),
        }
    }

    fn rejoin(&mut self, joining: &Joining, context: &mut Context) {
        let request = &joining.request;
        let Some(member) = self.members.get_mut(request.member_id.as_str()) else { return };

        member.presence.heard_ms = Some(context.now.wall_ms);
        self.member_bytes -= member.bytes();
        let old_protocols = std::mem::replace(&mut member.protocols, joining.protocols());
        self.member_bytes += member.bytes();
        member.rebalance_timeout_ms = joining.rebalance_timeout_ms();
        member.session_timeout_ms = request.session_timeout_ms;

        let cause = if topics(&old_protocols) == topics(&member.protocols) {
            Cause::MemberRejoined
        } else {
            Cause::SubscriptionChanged
        };

        self.identify(&request.member_id, &joining.caller, context);
        self.remove_supporter(&old_protocols);
        self.add_supporter(&request.protocols);
        self.await_join(&request.member_id, joining.awaiting(), context);

        self.rebalance(joining.causes(cause, &request.member_id), context);
    }
}

/// The subscribed topics of a consumer. Its metadata also changes with its partitions.
fn topics(protocols: &[JoinGroupRequestProtocol]) -> Option<BTreeSet<String>> {
    Some(subscribed_topics(protocols.first()?.metadata.clone())?.into_iter().collect())
}
