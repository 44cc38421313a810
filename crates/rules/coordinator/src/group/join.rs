//! JoinGroup from a client that is not a member yet.

use std::sync::Arc;

use bytes::Bytes;
use coordinator_runtime::Token;
use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::{AwaitingJoin, Group, Member, Phase, Session, reject_waiting_requests};
use crate::kind::AnyGroup;
use crate::sessions::Presence;
use crate::{Caller, Cause, Rebalance, context::Context};

/// From this version on, a client first receives a member id and then joins with it (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// From this version on, the protocol name in the response can be null.
const PROTOCOL_NULLABLE_FROM: i16 = 7;
/// From this version on, the response can tell the leader to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// Session timeout of a new member until it receives the JoinGroup response.
const NEW_MEMBER_TIMEOUT_MS: i64 = 5 * 60_000;
/// Maximum length of a string in the protocol.
pub(crate) const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// A JoinGroup request that is being processed.
pub(crate) struct Joining {
    pub token: Token,
    pub version: i16,
    pub caller: Caller,
    pub request: JoinGroupRequest,
}

impl Joining {
    pub fn refuse(&self, member_id: &str, error: ErrorCode, context: &mut Context) {
        context.reply_join(self.token, join_error(self.version, member_id, error));
    }

    pub(super) fn awaiting(&self) -> AwaitingJoin {
        AwaitingJoin { token: self.token, version: self.version }
    }

    /// Version 0 has one timeout for the session and the rebalance.
    pub fn rebalance_timeout_ms(&self) -> i32 {
        if self.version == 0 { self.request.session_timeout_ms } else { self.request.rebalance_timeout_ms }
    }

    /// Whether a new dynamic member must first receive its id (KIP-394).
    pub fn must_fetch_member_id(&self) -> bool {
        self.version >= MEMBER_ID_REQUIRED_FROM
            && self.request.member_id.is_empty()
            && self.request.group_instance_id.is_none()
    }

    pub(super) fn causes(&self, cause: Cause, member_id: &str) -> Rebalance {
        let rebalance = Rebalance::of_member(cause, member_id, &self.caller.client_id, &self.caller.client_host);
        rebalance.with_reason(self.request.reason.as_deref())
    }

    fn new_member_id(&self) -> Arc<str> {
        let name = self.request.group_instance_id.as_deref().unwrap_or(&self.caller.client_id);
        format!("{name}-{}", uuid_text(self.caller.random)).into()
    }

    /// Copies the protocols out of the request's frame, which would otherwise stay in memory as long as the member.
    pub fn protocols(&self) -> Vec<JoinGroupRequestProtocol> {
        let copied = self.request.protocols.iter().map(|offered| JoinGroupRequestProtocol {
            name: offered.name.clone(),
            metadata: Bytes::copy_from_slice(&offered.metadata),
        });
        copied.collect()
    }

    fn to_member(&self, id: Arc<str>, context: &Context) -> Member {
        Member {
            id,
            instance_id: self.request.group_instance_id.clone(),
            client_id: self.caller.client_id.clone(),
            client_host: self.caller.client_host.clone(),
            presence: Presence {
                client_software: self.caller.client_software.clone(),
                principal: self.caller.principal.clone(),
                joined_ms: Some(context.now.wall_ms),
                heard_ms: Some(context.now.wall_ms),
            },
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            session_timeout_ms: self.request.session_timeout_ms,
            protocols: self.protocols(),
            assignment: Bytes::new(),
            is_new: true,
            is_sync_missing: false,
            awaiting_join: Some(self.awaiting()),
            awaiting_sync: None,
            session: Session::default(),
        }
    }
}

/// Builds an error response for this version.
pub(crate) fn join_error(version: i16, member_id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        protocol_name: (version < PROTOCOL_NULLABLE_FROM).then(String::new),
        member_id: member_id.to_owned(),
        ..JoinGroupResponse::default()
    }
}

/// Formats a random number as Java formats a random UUID (version 4).
fn uuid_text(random: u128) -> String {
    let bits = random & !(0xf000_u128 << 64) & !(0xc000_u128 << 48) | 0x4000_u128 << 64 | 0x8000_u128 << 48;
    let hex = format!("{bits:032x}");
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

impl Group {
    /// Handles a JoinGroup with a valid session timeout.
    pub fn join(&mut self, joining: Joining, context: &mut Context) {
        let member_id = joining.request.member_id.as_str();
        if !self.accepts_member(member_id, context.settings.group_size_max) {
            self.remove(member_id, context);
            self.remove_pending(member_id, context);
            return joining.refuse("", ErrorCode::GroupMaxSizeReached, context);
        }
        if !self.supports(&joining.request.protocol_type, &joining.request.protocols) {
            return joining.refuse(member_id, ErrorCode::InconsistentGroupProtocol, context);
        }

        if self.members.is_empty() {
            self.withholding.started_ms = context.now.wall_ms;
        }
        if member_id.is_empty() { self.join_new(joining, context) } else { self.join_known(joining, context) }
    }

    /// Whether the group accepts the member. During a rebalance, only members that have joined count, so that a group
    /// above the limit loses its slowest members.
    fn accepts_member(&self, member_id: &str, size_max: usize) -> bool {
        let member = self.members.get(member_id);
        match self.phase {
            Phase::Empty => true,
            Phase::PreparingRebalance => {
                member.is_some_and(|member| member.awaiting_join.is_some()) || self.awaiting_joins < size_max
            }
            Phase::CompletingRebalance | Phase::Stable => member.is_some() || self.members.len() < size_max,
        }
    }

    fn join_new(&mut self, joining: Joining, context: &mut Context) {
        let new_id = joining.new_member_id();
        if new_id.len() > STRING_BYTES_MAX {
            return joining.refuse("", ErrorCode::InvalidRequest, context);
        }

        match &joining.request.group_instance_id {
            Some(instance_id) => match self.static_members.get(instance_id).cloned() {
                Some(old_id) => self.replace_static(&joining, &old_id, new_id, context),
                None => self.add(&joining, new_id, context),
            },
            None if joining.must_fetch_member_id() => {
                joining.refuse(&new_id, ErrorCode::MemberIdRequired, context);
                self.add_pending(new_id, i64::from(joining.request.session_timeout_ms), context);
            }
            None => self.add(&joining, new_id, context),
        }
    }

    fn add_pending(&mut self, member_id: Arc<str>, session_timeout_ms: i64, context: &mut Context) {
        context.set_timer(self.session_timer(&member_id), session_timeout_ms);
        self.take_pending(&member_id);
        self.member_bytes += super::memory::pending_bytes(&member_id);
        self.pending_members.insert(member_id, context.now.uptime_ms + session_timeout_ms);
    }

    /// Adds a member and starts a rebalance. The member cannot send heartbeats until it receives the response, which
    /// can take a whole rebalance, so its first session is long.
    pub(super) fn add(&mut self, joining: &Joining, member_id: Arc<str>, context: &mut Context) {
        if self.phase == Phase::PreparingRebalance && self.is_initial_rebalance {
            self.has_new_member = true;
        }
        self.insert(joining.to_member(member_id.clone(), context), &joining.request.protocol_type);
        self.extend_session(&member_id, NEW_MEMBER_TIMEOUT_MS, context);
        self.rebalance(joining.causes(Cause::MemberJoined, &member_id), context);
    }

    /// Replaces a static member that joins without its old id. The new member gets a new id, and the old id is fenced.
    /// A stable group that would select the same protocol does not rebalance.
    fn replace_static(&mut self, joining: &Joining, old_id: &Arc<str>, new_id: Arc<str>, context: &mut Context) {
        let old_leader = self.leader.clone();
        let Some(index) = self.members.get_index_of(old_id) else { return };
        let restart = self.caused_by(Cause::MemberRejoined, old_id);
        let topics = self.subscription(old_id);
        let Some(old) = self.take(old_id) else { return };

        context.report_dropout(&self.id, &restart, &old.presence, old.rebalance_timeout_ms, topics);
        context.cancel_timer(self.session_timer(&old.id));
        reject_waiting_requests(&old, ErrorCode::FencedInstanceId, old_id, context);
        let was_leader = old_leader.as_ref() == Some(old_id);

        let new_member = Member {
            is_new: old.is_new,
            assignment: old.assignment,
            is_sync_missing: old.is_sync_missing,
            client_id: old.client_id,
            client_host: old.client_host,
            ..joining.to_member(new_id.clone(), context)
        };
        let protocol_type = joining.request.protocol_type.as_str();
        self.insert(new_member, protocol_type);

        // The new member takes the position of the old one. `insert` has put it last.
        let last = self.members.len() - 1;
        self.members.swap_indices(index, last);
        if was_leader {
            self.leader = Some(new_id.clone());
        }

        self.extend_session(&new_id, i64::from(joining.request.session_timeout_ms), context);
        self.continue_after_replacement(joining, &new_id, old_leader, context);
    }

    fn continue_after_replacement(
        &mut self,
        joining: &Joining,
        new_id: &Arc<str>,
        old_leader: Option<Arc<str>>,
        context: &mut Context,
    ) {
        match self.phase {
            Phase::Stable if self.protocol == self.select_protocol() && self.try_save(context) => {
                self.reply_to_replaced(joining.version, new_id, old_leader, context);
            }
            // The leader may already have received the old id, and would not assign partitions to the new one.
            Phase::Stable | Phase::CompletingRebalance => {
                self.rebalance(joining.causes(Cause::MemberJoined, new_id), context)
            }
            Phase::PreparingRebalance | Phase::Empty => self.complete_join_if_all_joined(context),
        }
    }

    /// Up to version 8, the response contains the old leader's id. Otherwise the member would consider itself the
    /// leader and assign partitions in a stable group.
    fn reply_to_replaced(
        &mut self,
        version: i16,
        new_id: &Arc<str>,
        old_leader: Option<Arc<str>>,
        context: &mut Context,
    ) {
        let mut response = self.join_response(new_id);
        if version >= SKIP_ASSIGNMENT_FROM {
            response.skip_assignment = self.is_leader(new_id);
        } else {
            response.leader = old_leader.as_deref().unwrap_or_default().to_owned();
            response.members = Vec::new();
        }
        self.reply_to_join(new_id, response, context);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_number_has_the_format_of_javas_random_uuid() {
        assert_eq!(uuid_text(u128::MAX), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(uuid_text(0), "00000000-0000-4000-8000-000000000000");
    }
}
