//! The coordinator as a replicated state: passes each request to its rule.

mod errors;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use engine::{Decision, Now, ReplicatedState, Token};
use protocol::ErrorCode;
use protocol::messages::{
    GroupMetadataValue, HeartbeatRequest, HeartbeatResponse, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse,
    SyncGroupRequest,
};

pub(crate) use errors::{deletion, of_append};

use crate::context::Context;
use crate::group::{Group, Joining, leave_error};
use crate::offsets::{OffsetKey, OffsetState, Offsets, PendingOffset};
use crate::{Record, Reply, Request, Settings};

/// From this version on, SyncGroup must contain the protocol of the assignment (KIP-559).
const SYNC_NAMES_PROTOCOL_FROM: i16 = 5;

/// The groups of one partition, as stored in the log.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupCoordinatorState {
    pub(crate) settings: Settings,
    pub(crate) groups: BTreeMap<String, SavedGroup>,
    /// The keys of all pending offsets, after their producer ids. A marker names only the producer.
    pub(crate) pending_keys: BTreeSet<(i64, OffsetKey)>,
}

/// The stored state of a group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SavedGroup {
    /// The last generation; `None` for a group that only commits offsets.
    pub metadata: Option<GroupMetadataValue>,
    /// The committed offsets, by topic and partition.
    pub offsets: Offsets,
    /// The offsets of open transactions. Each list is in log order, and not empty.
    pub(crate) pending: Offsets<Vec<PendingOffset>>,
}

/// The part of the state that a record overwrites.
pub enum Inverse {
    Group(String, Option<GroupMetadataValue>),
    Offsets(Vec<(OffsetKey, OffsetState)>),
}

/// The state in the leader's memory: groups with their waiting requests and sessions.
#[derive(Debug, Default)]
pub struct LiveGroups {
    pub(crate) groups: BTreeMap<Arc<str>, Group>,
}

/// The timers of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The session timeout of a member.
    Session {
        /// The group id.
        group: Arc<str>,
        /// The member id.
        member: Arc<str>,
    },
    /// The timeout of the join phase.
    Join {
        /// The group id.
        group: Arc<str>,
    },
    /// The timeout for SyncGroup requests.
    Sync {
        /// The group id.
        group: Arc<str>,
    },
    /// The next check for expired offsets.
    Retention,
}

impl GroupCoordinatorState {
    /// Creates the state of an empty log.
    pub fn new(settings: Settings) -> Self {
        GroupCoordinatorState { settings, groups: BTreeMap::new(), pending_keys: BTreeSet::new() }
    }

    /// The settings of the groups.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the maximum size of a batch.
    pub fn set_batch_bytes_max(&mut self, batch_bytes_max: usize) {
        self.settings.batch_bytes_max = batch_bytes_max;
    }

    /// The stored state of a group, if it exists.
    pub fn group(&self, group_id: &str) -> Option<&SavedGroup> {
        self.groups.get(group_id)
    }

    fn context<'a>(&'a self, now: Now, decision: &'a mut Decision<Self>) -> Context<'a> {
        Context { settings: &self.settings, now, decision }
    }

    fn set_metadata(&mut self, group_id: &str, metadata: Option<GroupMetadataValue>) {
        self.entry(group_id).metadata = metadata;
        self.remove_if_empty(group_id);
    }

    pub(crate) fn entry(&mut self, group_id: &str) -> &mut SavedGroup {
        if !self.groups.contains_key(group_id) {
            self.groups.insert(group_id.to_owned(), SavedGroup::default());
        }
        self.groups.get_mut(group_id).expect("it was there or has just been inserted")
    }

    pub(crate) fn remove_if_empty(&mut self, group_id: &str) {
        if self
            .groups
            .get(group_id)
            .is_some_and(|saved| saved.metadata.is_none() && saved.offsets.is_empty() && saved.pending.is_empty())
        {
            self.groups.remove(group_id);
        }
    }
}

impl ReplicatedState for GroupCoordinatorState {
    type Record = Record;
    type Request = Request;
    type Reply = Reply;
    type Message = Infallible;
    type Inverse = Inverse;
    type Timer = Timer;
    type Live = LiveGroups;

    fn apply(&mut self, record: &Record) {
        match record {
            Record::Group { group_id, value } => self.set_metadata(group_id, value.clone()),
            Record::Offset { group_id, topic, partition, value, producer } => {
                self.apply_offset(&OffsetKey::new(group_id, topic, *partition), value.clone(), *producer);
            }
            Record::Marker(producer, end) => self.end_transaction(producer.id, end.committed),
        }
    }

    fn inverse(&self, record: &Record) -> Inverse {
        let with_state = |key| {
            let state = self.offset_state(&key);
            (key, state)
        };
        match record {
            Record::Group { group_id, .. } => {
                Inverse::Group(group_id.clone(), self.group(group_id).and_then(|saved| saved.metadata.clone()))
            }
            Record::Offset { group_id, topic, partition, .. } => {
                Inverse::Offsets(vec![with_state(OffsetKey::new(group_id, topic, *partition))])
            }
            Record::Marker(producer, _) => {
                Inverse::Offsets(self.keys_of_transaction(producer.id).map(with_state).collect())
            }
        }
    }

    fn revert(&mut self, inverse: &Inverse) {
        match inverse {
            Inverse::Group(group_id, metadata) => self.set_metadata(group_id, metadata.clone()),
            Inverse::Offsets(states) => {
                states.iter().for_each(|(key, state)| self.set_offset_state(key, state.clone()))
            }
        }
    }

    fn lead(&self, now: Now, decision: &mut Decision<Self>) -> LiveGroups {
        let mut context = self.context(now, decision);
        let mut live = LiveGroups::default();
        for (group_id, saved) in &self.groups {
            let id: Arc<str> = group_id.as_str().into();
            let mut group = match &saved.metadata {
                Some(metadata) => Group::from_metadata(id.clone(), metadata),
                None => Group::new(id.clone(), now.wall_ms),
            };
            group.start_sessions(&mut context);
            live.groups.insert(id, group);
        }
        context.set_timer(Timer::Retention, self.settings.offsets_retention_check_interval_ms);
        live
    }

    fn decide(&self, live: &mut LiveGroups, now: Now, token: Token, request: Request, decision: &mut Decision<Self>) {
        let mut context = self.context(now, decision);
        let reply = match request {
            Request::JoinGroup { version, caller, request } => {
                return live.join(Joining { token, version, caller, request }, &mut context);
            }
            Request::SyncGroup { version, request } => {
                return live.sync(token, version, request, &mut context);
            }
            Request::Heartbeat(request) => Reply::Heartbeat(live.heartbeat(&request, &mut context)),
            Request::LeaveGroup { version, request } => live.leave(version, request, &mut context),
            Request::OffsetCommit { version, request } => live.commit(version, None, request, &mut context),
            Request::TxnOffsetCommit { version, producer, request } => {
                live.commit(version, Some(producer), request, &mut context)
            }
            Request::WriteMarker(producer, end) => {
                context.append(Record::Marker(producer, end));
                Reply::WriteMarker(ErrorCode::None)
            }
            Request::OffsetFetch { request, require_stable } => {
                Reply::OffsetFetch(self.fetch_offsets(request, require_stable))
            }
            Request::OffsetDelete(request) => self.delete_offsets(live, request, &mut context),
            Request::DescribeGroup { version, group_id } => live.describe(version, group_id),
            Request::ListGroups(request) => Reply::ListGroups(live.list(&request)),
            Request::DeleteGroup { group_id } => self.delete_group(live, group_id, &mut context),
            Request::TopicsDeleted { topics } => self.delete_topic_offsets(&topics, &mut context),
        };
        context.reply(token, reply);
    }

    fn is_read(request: &Request) -> bool {
        matches!(request, Request::OffsetFetch { .. } | Request::DescribeGroup { .. } | Request::ListGroups(_))
    }

    fn read_stalled(committed: Option<&Self>, live: &LiveGroups, request: &Request) -> Option<Reply> {
        match request {
            Request::OffsetFetch { request, require_stable } => {
                Some(Reply::OffsetFetch(committed?.fetch_offsets(request.clone(), *require_stable)))
            }
            Request::DescribeGroup { version, group_id } => Some(live.describe(*version, group_id.clone())),
            Request::ListGroups(request) => Some(Reply::ListGroups(live.list(request))),
            _ => None,
        }
    }

    fn expire(&self, live: &mut LiveGroups, now: Now, timer: Timer, decision: &mut Decision<Self>) {
        let mut context = self.context(now, decision);
        let (Timer::Session { group, .. } | Timer::Join { group } | Timer::Sync { group }) = &timer else {
            return self.expire_offsets(live, &mut context);
        };
        let Some(group) = live.groups.get_mut(group) else { return };
        match &timer {
            Timer::Session { member, .. } => group.session_timer_fired(member, &mut context),
            Timer::Join { .. } => group.join_timer_fired(&mut context),
            Timer::Sync { .. } => group.sync_timer_fired(&mut context),
            Timer::Retention => {}
        }
    }

    fn refuse(&self, request: Request, error: ErrorCode) -> Reply {
        errors::refusal(request, error)
    }

    fn fail(reply: Reply, error: ErrorCode) -> Reply {
        errors::failed(reply, error)
    }

    fn abandon(live: LiveGroups, error: ErrorCode) -> Vec<(Token, Reply)> {
        let error = errors::of_append(error);
        let mut replies: Vec<_> = live.groups.into_values().flat_map(|group| group.abandon(error)).collect();
        replies.sort_unstable_by_key(|(token, _)| *token);
        replies
    }
}

impl LiveGroups {
    /// Whether the counters and states of all groups match their members; for tests.
    pub fn is_consistent(&self) -> bool {
        self.groups.values().all(Group::is_consistent)
    }

    fn join(&mut self, joining: Joining, context: &mut Context) {
        let request = &joining.request;
        let (min_ms, max_ms) = (context.settings.session_timeout_min_ms, context.settings.session_timeout_max_ms);
        if request.group_id.is_empty() {
            return joining.refuse(&request.member_id, ErrorCode::InvalidGroupId, context);
        }
        if !(min_ms..=max_ms).contains(&request.session_timeout_ms) {
            return joining.refuse(&request.member_id, ErrorCode::InvalidSessionTimeout, context);
        }
        match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.join(joining, context),
            None if !request.member_id.is_empty() => {
                joining.refuse(&request.member_id, ErrorCode::UnknownMemberId, context);
            }
            None => self.join_new_group(joining, context),
        }
    }

    /// Creates a group. Its first record precedes the first member; if no member joins, retention removes the group.
    fn join_new_group(&mut self, joining: Joining, context: &mut Context) {
        let id: Arc<str> = joining.request.group_id.as_str().into();
        let mut group = Group::new(id.clone(), context.now.wall_ms);
        group.save(context);
        group.join(joining, context);
        self.groups.insert(id, group);
    }

    fn sync(&mut self, token: Token, version: i16, request: SyncGroupRequest, context: &mut Context) {
        let refuse = |error| crate::group::sync_error(error);
        let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
        if version >= SYNC_NAMES_PROTOCOL_FROM && !names_protocol {
            return context.reply_sync(token, refuse(ErrorCode::InconsistentGroupProtocol));
        }
        if request.group_id.is_empty() {
            return context.reply_sync(token, refuse(ErrorCode::InvalidGroupId));
        }
        match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.sync(token, request, context),
            None => context.reply_sync(token, refuse(ErrorCode::UnknownMemberId)),
        }
    }

    fn heartbeat(&mut self, request: &HeartbeatRequest, context: &mut Context) -> HeartbeatResponse {
        let error = if request.group_id.is_empty() {
            ErrorCode::InvalidGroupId
        } else {
            let group = self.groups.get_mut(request.group_id.as_str());
            group.map_or(ErrorCode::UnknownMemberId, |group| group.heartbeat(request, context))
        };
        HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() }
    }

    fn leave(&mut self, version: i16, request: LeaveGroupRequest, context: &mut Context) -> Reply {
        if request.group_id.is_empty() {
            return errors::refusal(Request::LeaveGroup { version, request }, ErrorCode::InvalidGroupId);
        }
        Reply::LeaveGroup(match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.leave(version, request, context),
            None => leave_error(version, request, ErrorCode::UnknownMemberId),
        })
    }

    fn describe(&self, version: i16, group_id: String) -> Reply {
        Reply::DescribeGroup(match self.groups.get(group_id.as_str()) {
            Some(group) => group.describe(),
            None => errors::no_such_group(version, group_id),
        })
    }

    fn list(&self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let passes = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let listed = self.groups.values().map(Group::list).filter(|group| {
            passes(&request.states_filter, &group.group_state) && passes(&request.types_filter, &group.group_type)
        });
        let mut groups: Vec<_> = listed.collect();
        groups.sort_unstable_by(|a, b| a.group_id.cmp(&b.group_id));
        ListGroupsResponse { groups, ..ListGroupsResponse::default() }
    }
}
