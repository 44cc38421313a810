//! A classic group: its members and its state.
//!
//! ```text
//!            first member           all joined, or timeout         assignment from the leader
//!   Empty ────────────> PreparingRebalance ────────> CompletingRebalance ────────> Stable
//!     ^                    │        ^                        │                        │
//!     └────────────────────┘        └────────────────────────┴────────────────────────┘
//!        no members left            a member joined, left, expired or changed
//! ```

mod describe;
mod join;
mod join_known;
mod kind;
mod leave;
mod member;
mod memory;
mod rebalance;
mod session;
mod stored;
mod sync;
mod withholding;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_runtime::Token;
use indexmap::IndexMap;
use protocol::ErrorCode;
use protocol::messages::SyncGroupResponse;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

pub(crate) use join::{Joining, STRING_BYTES_MAX, join_error};
pub(crate) use leave::leave_each;
pub(crate) use member::{AwaitingJoin, Member, Session};

use crate::kind::AnyGroup;
use crate::subscription::subscribed_topics;
use crate::withholding::Withholding;
use crate::{Cause, Rebalance, Record, Timer, context::Context};

/// The protocol type of consumers. The coordinator can parse their metadata.
pub(crate) const CONSUMER: &str = "consumer";

/// The state of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No members.
    Empty,
    /// Waits for the members to join.
    PreparingRebalance,
    /// Waits for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment or can request it.
    Stable,
}

impl Phase {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Empty => "Empty",
            Phase::PreparingRebalance => "PreparingRebalance",
            Phase::CompletingRebalance => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }
}

/// The reason for which the group waits in `PreparingRebalance`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinWait {
    /// The group was empty. While new members join, it continues to wait for at most `remaining_ms`.
    Initial { delay_ms: i64, remaining_ms: i64 },
    /// Members that have not joined when the timer fires are removed.
    Final,
}

/// A group in the memory of its coordinator.
#[derive(Debug)]
pub(crate) struct Group {
    pub id: Arc<str>,
    pub phase: Phase,
    /// The start of this state, in milliseconds since 1970; -1 if unknown.
    pub phase_since_ms: i64,
    /// `None` for a group that only commits offsets.
    pub protocol_type: Option<String>,
    /// The protocol of this generation.
    pub protocol: Option<String>,
    pub generation: i32,
    pub leader: Option<Arc<str>>,
    pub members: IndexMap<Arc<str>, Member>,
    /// Ids of clients that have not joined with them yet (KIP-394), with the ends of their sessions.
    pub pending_members: BTreeMap<Arc<str>, i64>,
    static_members: BTreeMap<String, Arc<str>>,
    /// The number of members that support each protocol.
    supporters: BTreeMap<String, usize>,
    /// The memory of the members and the pending members.
    member_bytes: usize,
    awaiting_joins: usize,
    missing_syncs: usize,
    join_wait: JoinWait,
    /// Whether the group was empty before the current rebalance.
    is_initial_rebalance: bool,
    /// Whether a member has joined since the initial delay was last extended.
    has_new_member: bool,
    pub withholding: Withholding,
    pub last_rebalance: Option<Rebalance>,
    /// The connection of the last commit without a member.
    pub committer: Option<u64>,
}

impl Group {
    /// Creates a group without members.
    pub fn new(id: Arc<str>, now_ms: i64) -> Self {
        Group {
            id,
            phase: Phase::Empty,
            phase_since_ms: now_ms,
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: IndexMap::new(),
            pending_members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            supporters: BTreeMap::new(),
            member_bytes: 0,
            awaiting_joins: 0,
            missing_syncs: 0,
            join_wait: JoinWait::Final,
            is_initial_rebalance: false,
            has_new_member: false,
            withholding: Withholding::default(),
            last_rebalance: None,
            committer: None,
        }
    }

    pub fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub fn has_static_member(&self, instance_id: &str) -> bool {
        self.static_members.contains_key(instance_id)
    }

    fn caused_by(&self, cause: Cause, member_id: &str) -> Rebalance {
        match self.members.get(member_id) {
            Some(member) => Rebalance::of_member(cause, member_id, &member.client_id, &member.client_host),
            None => Rebalance::new(cause),
        }
    }

    /// Removes a member that leaves or has missed a deadline, and returns the cause for the rebalance.
    fn drop_out(&mut self, cause: Cause, member_id: &str, reason: Option<&str>, context: &mut Context) -> Rebalance {
        let end = self.caused_by(cause, member_id).with_reason(reason);
        if let Some(member) = self.members.get(member_id) {
            let topics = self.subscription(member_id);
            context.report_dropout(&self.id, &end, &member.presence, member.rebalance_timeout_ms, topics);
        }
        self.remove(member_id, context);
        end
    }

    pub fn enter(&mut self, phase: Phase, context: &Context) {
        self.phase = phase;
        self.phase_since_ms = context.now.wall_ms;
    }

    /// Checks that the member id is known and belongs to the instance id, if there is one.
    pub fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if **known != *member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Whether a member subscribes to the topic. A consumer group with an unreadable subscription counts as subscribed
    /// to every topic.
    fn has_subscriber(&self, topic: &str) -> bool {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return false;
        }

        let Some(protocol) = self.protocol.as_deref() else {
            return !self.members.is_empty();
        };
        self.members.values().any(|member| {
            subscribed_topics(member.metadata(Some(protocol)))
                .is_none_or(|topics| topics.iter().any(|known| known == topic))
        })
    }

    pub fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    fn supports(&self, protocol_type: &str, protocols: &[JoinGroupRequestProtocol]) -> bool {
        if self.phase == Phase::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|offered| self.is_supported_by_all(&offered.name))
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.supporters.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    fn add_supporter(&mut self, protocols: &[JoinGroupRequestProtocol]) {
        for protocol in protocols {
            match self.supporters.get_mut(&protocol.name) {
                Some(count) => *count += 1,
                None => drop(self.supporters.insert(protocol.name.clone(), 1)),
            }
        }
    }

    fn remove_supporter(&mut self, protocols: &[JoinGroupRequestProtocol]) {
        for protocol in protocols {
            if let Some(count) = self.supporters.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supporters.remove(&protocol.name);
                }
            }
        }
    }

    /// Adds a member. The first member becomes the leader and sets the protocol type of the group.
    fn insert(&mut self, member: Member, protocol_type: &str) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.take_pending(&member.id);

        self.member_bytes += member.bytes();
        self.awaiting_joins += usize::from(member.awaiting_join.is_some());
        self.missing_syncs += usize::from(member.is_sync_missing);
        self.add_supporter(&member.protocols);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member from the maps. If it was the leader, another member becomes the leader.
    fn take(&mut self, member_id: &str) -> Option<Member> {
        let member = self.members.swap_remove(member_id)?;

        self.member_bytes -= member.bytes();
        self.remove_supporter(&member.protocols);
        self.awaiting_joins -= usize::from(member.awaiting_join.is_some());
        self.missing_syncs -= usize::from(member.is_sync_missing);

        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Removes a member and rejects its waiting requests with UNKNOWN_MEMBER_ID.
    pub fn remove(&mut self, member_id: &str, context: &mut Context) {
        if let Some(member) = self.take(member_id) {
            context.cancel_timer(self.session_timer(&member.id));
            reject_waiting_requests(&member, ErrorCode::UnknownMemberId, "", context);
        }
    }

    fn session_timer(&self, member_id: &Arc<str>) -> Timer {
        Timer::Session { group: self.id.clone(), member: member_id.clone() }
    }

    fn take_pending(&mut self, member_id: &str) -> Option<Arc<str>> {
        let (id, _) = self.pending_members.remove_entry(member_id)?;
        self.member_bytes -= memory::pending_bytes(&id);
        Some(id)
    }

    fn remove_pending(&mut self, member_id: &str, context: &mut Context) -> bool {
        let Some(id) = self.take_pending(member_id) else { return false };
        context.cancel_timer(self.session_timer(&id));
        true
    }

    /// Registers a JoinGroup that waits for the rebalance. An earlier waiting one of the same member is rejected,
    /// because its connection was probably lost.
    fn await_join(&mut self, member_id: &str, awaiting: AwaitingJoin, context: &mut Context) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        match member.awaiting_join.replace(awaiting) {
            Some(older) => {
                context.reply_join(older.token, join_error(older.version, member_id, ErrorCode::RebalanceInProgress))
            }
            None => self.awaiting_joins += 1,
        }
    }

    fn has_all_joined(&self) -> bool {
        self.members.len() == self.awaiting_joins && self.pending_members.is_empty()
    }

    /// The longest rebalance timeout of all members.
    fn rebalance_timeout_ms(&self) -> i64 {
        self.members.values().map(|member| i64::from(member.rebalance_timeout_ms)).max().unwrap_or(0).max(0)
    }

    /// Appends a record with the state of the group.
    pub fn save(&self, context: &mut Context) {
        let record = self.to_record(context);
        context.append(record);
    }

    /// Like [`Group::save`], but returns false without a record if the members' data exceeds a batch.
    fn try_save(&self, context: &mut Context) -> bool {
        let record = self.to_record(context);
        let fits = record.fits_into(context.settings.batch_bytes_max);
        if fits {
            context.append(record);
        }
        fits
    }

    pub fn to_record(&self, context: &Context) -> Record {
        Record::Group { group_id: self.id.to_string(), value: Some(self.to_metadata(context.now.wall_ms)) }
    }

    /// Whether the counters match the members, and waiting requests match the state.
    pub fn is_consistent(&self) -> bool {
        let count = |which: fn(&Member) -> bool| self.members.values().filter(|member| which(member)).count();
        let joins = count(|member| member.awaiting_join.is_some());
        let supported = self.members.values().flat_map(|member| &member.protocols).count();

        joins == self.awaiting_joins
            && self.member_bytes == self.count_member_bytes()
            && (joins == 0 || self.phase == Phase::PreparingRebalance)
            && (count(|member| member.awaiting_sync.is_some()) == 0 || self.phase == Phase::CompletingRebalance)
            && count(|member| member.is_sync_missing) == self.missing_syncs
            && count(Member::is_static) == self.static_members.len()
            && supported == self.supporters.values().sum::<usize>()
            && self.leader.as_ref().is_none_or(|leader| self.members.contains_key(leader))
            && (self.phase != Phase::Empty || self.members.is_empty())
    }

    /// Rejects all waiting requests.
    pub fn abandon(self, error: ErrorCode) -> Vec<(Token, crate::Reply)> {
        let mut replies = Vec::new();
        for member in self.members.into_values() {
            if let Some(AwaitingJoin { token, version }) = member.awaiting_join {
                replies.push((token, crate::Reply::JoinGroup(join_error(version, &member.id, error))));
            }
            if let Some(token) = member.awaiting_sync {
                replies.push((token, crate::Reply::SyncGroup(sync_error(error))));
            }
        }
        replies
    }
}

/// Rejects the waiting requests of a removed member.
fn reject_waiting_requests(member: &Member, error: ErrorCode, member_id: &str, context: &mut Context) {
    if let Some(AwaitingJoin { token, version }) = member.awaiting_join {
        context.reply_join(token, join_error(version, member_id, error));
    }
    if let Some(token) = member.awaiting_sync {
        context.reply_sync(token, sync_error(error));
    }
}

pub(crate) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..SyncGroupResponse::default() }
}
