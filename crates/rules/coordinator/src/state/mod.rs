//! The coordinator as a replicated state: passes each request to its rule.

mod errors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::BrokerConfig;
use coordinator_runtime::{Decision, Now, ReplicatedState, Token};
use metadata::Image;
use protocol::messages::{
    GroupMetadataValue, HeartbeatRequest, HeartbeatResponse, LeaveGroupRequest, SyncGroupRequest,
};
use protocol::{ErrorCode, PartitionId};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

pub(crate) use errors::{deletion, of_append};

use crate::catalog::Catalog;
use crate::collision::Watches;
use crate::consumer::{ConsumerGroup, SavedConsumerGroup};
use crate::context::Context;
use crate::group::{Group, Joining, leave_each};
use crate::memory::{group_bytes, metadata_bytes};
use crate::offsets::{OffsetKey, OffsetState, Offsets, PendingOffset};
use crate::reservation::LoggedDenials;
use crate::share::{SavedShareGroup, ShareGroup};
use crate::streams::{Heartbeat, SavedStreamsGroup, StreamsGroup};
use crate::{
    ConsumerRecord, GroupType, Notice, Record, Reply, Request, Settings, ShareRecord, ShareReply, SizeChanges,
    StreamsRecord,
};

/// From this version on, SyncGroup must contain the protocol of the assignment (KIP-559).
const SYNC_NAMES_PROTOCOL_FROM: i16 = 5;

/// The groups of one partition, as stored in the log.
///
/// A clone must take constant time, because a restore point makes one while clients wait.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupCoordinatorState {
    pub(crate) settings: Settings,
    pub(crate) catalog: Catalog,
    pub(crate) groups: RedBlackTreeMapSync<String, SavedGroup>,
    /// The keys of all pending offsets, after their producer ids. A marker names only the producer.
    pub(crate) pending_keys: RedBlackTreeSetSync<(i64, OffsetKey)>,
    /// The bytes by which a decision may enlarge a group.
    pub(crate) room: usize,
}

/// The stored state of a group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SavedGroup {
    /// The last generation of a classic group; `None` for a group that only commits offsets.
    pub metadata: Option<GroupMetadataValue>,
    /// The records of a consumer group.
    pub(crate) consumer: Option<Box<SavedConsumerGroup>>,
    /// The records of a share group.
    pub(crate) share: Option<Box<SavedShareGroup>>,
    /// The records of a streams group.
    pub(crate) streams: Option<Box<SavedStreamsGroup>>,
    /// The committed offsets, by topic and partition.
    pub offsets: Offsets,
    /// The offsets of open transactions. Each list is in log order, and not empty.
    pub(crate) pending: Offsets<Vec<PendingOffset>>,
    /// The estimated memory of all other fields.
    pub(crate) bytes: usize,
}

/// The part of the state that a record overwrites.
pub enum Inverse {
    Group(String, Option<GroupMetadataValue>),
    Consumer(Arc<str>, ConsumerRecord),
    Share(Arc<str>, ShareRecord),
    Streams(Arc<str>, StreamsRecord),
    Offsets(Vec<(OffsetKey, OffsetState)>),
}

/// The state in the leader's memory: groups with their waiting requests and sessions. No id is in two maps.
#[derive(Debug, Default)]
pub struct LiveGroups {
    /// The classic groups, and those that only commit offsets.
    pub(crate) groups: BTreeMap<Arc<str>, Group>,
    pub(crate) consumer_groups: BTreeMap<Arc<str>, ConsumerGroup>,
    pub(crate) share_groups: BTreeMap<Arc<str>, ShareGroup>,
    pub(crate) streams_groups: BTreeMap<Arc<str>, StreamsGroup>,
    pub(crate) watches: Watches,
    pub(crate) logged_denials: LoggedDenials,
    /// For groups with only start offsets: when a check first found records behind them, in milliseconds since 1970.
    pub(crate) records_seen_ms: BTreeMap<Arc<str>, i64>,
    /// For groups with a [`Timer::Unstarted`]: the partitions whose leader has not answered.
    pub(crate) unanswered: BTreeMap<Arc<str>, BTreeSet<PartitionId>>,
    /// When this coordinator took over, in milliseconds since 1970.
    pub(crate) loaded_ms: i64,
    /// The broker takes these notes after each input.
    pub resized: SizeChanges,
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
    /// The timeout of the join phase, or the initial rebalance delay of a streams group.
    Join {
        /// The group id.
        group: Arc<str>,
    },
    /// The timeout for SyncGroup requests.
    Sync {
        /// The group id.
        group: Arc<str>,
    },
    /// The next review of the partitions that a group must not read.
    Withheld {
        /// The group id.
        group: Arc<str>,
    },
    /// The next review of a group for a second application.
    Collision {
        /// The group id.
        group: Arc<str>,
    },
    /// The next query for the partitions without an offset whose leader has not answered.
    Unstarted {
        /// The group id.
        group: Arc<str>,
    },
    /// The next check for expired offsets.
    Retention,
}

impl GroupCoordinatorState {
    /// Creates the state of an empty log.
    pub fn new(settings: Settings) -> Self {
        GroupCoordinatorState {
            settings,
            catalog: Catalog::default(),
            groups: RedBlackTreeMapSync::new_sync(),
            pending_keys: RedBlackTreeSetSync::new_sync(),
            room: usize::MAX,
        }
    }

    /// The settings of the groups.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the maximum size of a batch.
    pub fn set_batch_bytes_max(&mut self, batch_bytes_max: usize) {
        self.settings.batch_bytes_max = batch_bytes_max;
    }

    /// Applies the broker's settings of consumer groups, share groups and streams groups, which can change at run time.
    pub fn reconfigure(&mut self, config: &BrokerConfig) {
        self.settings.consumer.clone_from(&config.consumer_groups);
        self.settings.share.clone_from(&config.share_groups);
        self.settings.streams.clone_from(&config.streams_groups);
        self.settings.names.clone_from(&config.group_names);
    }

    /// Replaces the cluster metadata. If topics, their sizes or permissions may have changed, each consumer group
    /// checks its subscriptions at its next heartbeat.
    pub fn set_image(&mut self, image: Arc<Image>, affects_subscriptions: bool) {
        self.catalog.image = image;
        self.catalog.version += u64::from(affects_subscriptions);
    }

    /// The stored state of a group, if it exists.
    pub fn group(&self, group_id: &str) -> Option<&SavedGroup> {
        self.groups.get(group_id)
    }

    fn context<'a>(&'a self, now: Now, decision: &'a mut Decision<Self>) -> Context<'a> {
        let room = self.room.into();
        let lacked_room = false.into();
        Context {
            settings: &self.settings,
            catalog: &self.catalog,
            saved: &self.groups,
            room,
            lacked_room,
            rejected_topology: false.into(),
            identified: None,
            now,
            decision,
        }
    }

    /// Passes a request to its rule. Returns `None` if the rule replies by itself, now or later.
    fn answer(&self, live: &mut LiveGroups, token: Token, request: Request, context: &mut Context) -> Option<Reply> {
        let reply = match request {
            Request::JoinGroup { version, caller, request } => {
                live.join(Joining { token, version, caller, request }, context);
                return None;
            }
            Request::SyncGroup { version, request } => {
                live.sync(token, version, request, context);
                return None;
            }
            Request::Heartbeat(request) => Reply::Heartbeat(live.heartbeat(&request, context)),
            Request::LeaveGroup { version, request } => live.leave(version, request, context),
            Request::ConsumerGroupHeartbeat { caller, request } => live.consumer_heartbeat(&caller, request, context),
            Request::DescribeConsumerGroup { group_id } => {
                Reply::DescribeConsumerGroup(self.describe_consumer_group(live, group_id))
            }
            Request::RegexResolved { group_id, regex, topics, metadata_offset } => {
                if let Some(group) = live.consumer_groups.get_mut(group_id.as_str()) {
                    group.regex_resolved(regex, topics, metadata_offset, context);
                }
                Reply::RegexResolved
            }
            Request::Share(request) => Reply::Share(self.decide_share(live, token, request, context)),
            Request::StreamsGroupHeartbeat { version, caller, request } => {
                live.streams_heartbeat(Heartbeat { version, caller, request: *request }, context)
            }
            Request::DescribeStreamsGroup { group_id } => {
                Reply::DescribeStreamsGroup(self.describe_streams_group(live, group_id))
            }
            Request::OffsetCommit { version, caller, request } => live.commit(version, &caller, None, request, context),
            Request::TxnOffsetCommit { version, caller, producer, request } => {
                live.commit(version, &caller, Some(producer), request, context)
            }
            Request::Skip(request) => live.skip(&request, context),
            Request::RecoverOffsets(request) => live.recover_offsets(request, context),
            Request::TopicsGrown(growths) => live.start_new_partitions(&growths, context),
            Request::LogsFound(report) => self.apply_report(live, &report, context),
            Request::WriteMarker(producer, end) => {
                context.append(Record::Marker(producer, end));
                Reply::WriteMarker(ErrorCode::None)
            }
            Request::OffsetFetch { request, require_stable } => {
                Reply::OffsetFetch(self.fetch_offsets(request, require_stable))
            }
            Request::OffsetDelete(request) => self.delete_offsets(live, request, context),
            Request::DescribeGroup { version, group_id } => live.describe(version, group_id),
            Request::ListGroups(request) => Reply::ListGroups(live.list(&request)),
            Request::DeleteGroup { group_id } => match live.delete_share_state(token, &group_id, context) {
                Some(change) => Reply::Share(Ok(ShareReply::Change(change))),
                None => self.delete_group(live, group_id, context),
            },
            Request::TopicsDeleted { topics } => {
                live.forget_deleted_share_topics(context);
                self.delete_topic_offsets(&topics, context)
            }
        };
        Some(reply)
    }

    fn set_metadata(&mut self, group_id: &str, metadata: Option<GroupMetadataValue>) {
        let saved = self.entry(group_id);
        saved.bytes -= saved.metadata.as_ref().map_or(0, metadata_bytes);
        saved.bytes += metadata.as_ref().map_or(0, metadata_bytes);
        saved.metadata = metadata;
        self.remove_if_empty(group_id);
    }

    fn apply_consumer(&mut self, group_id: &str, record: &ConsumerRecord) {
        let SavedGroup { consumer, bytes, .. } = self.entry(group_id);
        let saved = consumer.get_or_insert_default();
        *bytes -= saved.bytes_at(record);
        saved.apply(record);
        *bytes += saved.bytes_at(record);

        if **saved == SavedConsumerGroup::default() {
            *consumer = None;
        }
        self.remove_if_empty(group_id);
    }

    pub(crate) fn consumer_group(&self, group_id: &str) -> Option<&SavedConsumerGroup> {
        self.group(group_id)?.consumer.as_deref()
    }

    fn apply_share(&mut self, group_id: &str, record: &ShareRecord) {
        let SavedGroup { share, bytes, .. } = self.entry(group_id);
        let saved = share.get_or_insert_default();
        *bytes -= saved.bytes_at(group_id, record);
        saved.apply(record);
        *bytes += saved.bytes_at(group_id, record);

        if **saved == SavedShareGroup::default() {
            *share = None;
        }
        self.remove_if_empty(group_id);
    }

    pub(crate) fn share_group(&self, group_id: &str) -> Option<&SavedShareGroup> {
        self.group(group_id)?.share.as_deref()
    }

    fn apply_streams(&mut self, group_id: &str, record: &StreamsRecord) {
        let SavedGroup { streams, bytes, .. } = self.entry(group_id);
        let saved = streams.get_or_insert_default();
        *bytes -= saved.bytes_at(record);
        saved.apply(record);
        *bytes += saved.bytes_at(record);

        if **saved == SavedStreamsGroup::default() {
            *streams = None;
        }
        self.remove_if_empty(group_id);
    }

    pub(crate) fn streams_group(&self, group_id: &str) -> Option<&SavedStreamsGroup> {
        self.group(group_id)?.streams.as_deref()
    }

    pub(crate) fn entry(&mut self, group_id: &str) -> &mut SavedGroup {
        if !self.groups.contains_key(group_id) {
            self.groups.insert_mut(group_id.to_owned(), SavedGroup::default());
        }
        self.groups.get_mut(group_id).expect("it was there or has just been inserted")
    }

    pub(crate) fn remove_if_empty(&mut self, group_id: &str) {
        if self.groups.get(group_id) == Some(&SavedGroup::default()) {
            self.groups.remove_mut(group_id);
        }
    }
}

impl ReplicatedState for GroupCoordinatorState {
    type Record = Record;
    type Request = Request;
    type Reply = Reply;
    type Message = Notice;
    type Inverse = Inverse;
    type Timer = Timer;
    type Live = LiveGroups;

    fn apply(&mut self, record: &Record) {
        match record {
            Record::Group { group_id, value } => self.set_metadata(group_id, value.clone()),
            Record::Consumer(group_id, record) => self.apply_consumer(group_id, record),
            Record::Share(group_id, record) => self.apply_share(group_id, record),
            Record::Streams(group_id, record) => self.apply_streams(group_id, record),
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
            Record::Consumer(group_id, record) => {
                let absent = SavedConsumerGroup::default();
                Inverse::Consumer(group_id.clone(), self.consumer_group(group_id).unwrap_or(&absent).current(record))
            }
            Record::Share(group_id, record) => {
                let absent = SavedShareGroup::default();
                Inverse::Share(group_id.clone(), self.share_group(group_id).unwrap_or(&absent).current(record))
            }
            Record::Streams(group_id, record) => {
                let absent = SavedStreamsGroup::default();
                Inverse::Streams(group_id.clone(), self.streams_group(group_id).unwrap_or(&absent).current(record))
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
            Inverse::Consumer(group_id, record) => self.apply_consumer(group_id, record),
            Inverse::Share(group_id, record) => self.apply_share(group_id, record),
            Inverse::Streams(group_id, record) => self.apply_streams(group_id, record),
            Inverse::Offsets(states) => {
                for (key, state) in states.iter() {
                    self.set_offset_state(key, state.clone());
                }
            }
        }
    }

    fn lead(&self, now: Now, decision: &mut Decision<Self>) -> LiveGroups {
        let mut context = self.context(now, decision);
        let mut live = LiveGroups::default();
        for (group_id, saved) in &self.groups {
            let id: Arc<str> = group_id.as_str().into();
            live.resized.keys.insert(id.clone());

            if let Some(consumer) = &saved.consumer {
                live.consumer_groups.insert(id.clone(), ConsumerGroup::load(id, consumer, &mut context));
                continue;
            }
            if let Some(share) = &saved.share {
                live.share_groups.insert(id.clone(), ShareGroup::load(id, share, &mut context));
                continue;
            }
            if let Some(streams) = &saved.streams {
                live.streams_groups.insert(id.clone(), StreamsGroup::load(id, streams, &mut context));
                continue;
            }

            let mut group = match &saved.metadata {
                Some(metadata) => Group::from_metadata(id.clone(), metadata),
                None => Group::new(id.clone(), now.wall_ms),
            };
            group.start_sessions(&mut context);
            live.groups.insert(id, group);
        }

        live.loaded_ms = now.wall_ms;
        live.repeat_recent_growths(&mut context);
        live.restore_withheld(&mut context);
        for group_id in self.groups.keys() {
            live.schedule_review(group_id, &mut context);
            self.ask_for_unstarted(&live, group_id, &mut context);
        }
        context.set_timer(Timer::Retention, self.settings.offsets_retention_check_interval_ms);
        live
    }

    fn decide(&self, live: &mut LiveGroups, now: Now, token: Token, request: Request, decision: &mut Decision<Self>) {
        let mut context = self.context(now, decision);
        if let Some(denial) = live.denial(&request, &mut context) {
            return context.reply(token, errors::denied(request, &denial));
        }

        live.resized.note_request(&request);
        let applicant = live.note_request(&request, &mut context);
        if let Some(reply) = self.answer(live, token, request, &mut context) {
            context.reply(token, reply);
        }

        if let Some(applicant) = applicant {
            live.note_outcome(applicant, token, &mut context);
        }
        live.note_changes(&mut context);
        self.note_resized(live, &context);
    }

    fn is_read(request: &Request) -> bool {
        use Request::*;
        matches!(
            request,
            OffsetFetch { .. }
                | DescribeGroup { .. }
                | DescribeConsumerGroup { .. }
                | DescribeStreamsGroup { .. }
                | ListGroups(_)
        ) || matches!(request, Share(request) if request.is_read())
    }

    fn read_stalled(committed: Option<&Self>, live: &LiveGroups, request: &Request) -> Option<Reply> {
        match request {
            Request::OffsetFetch { request, require_stable } => {
                Some(Reply::OffsetFetch(committed?.fetch_offsets(request.clone(), *require_stable)))
            }
            Request::DescribeGroup { version, group_id } => Some(live.describe(*version, group_id.clone())),
            Request::DescribeConsumerGroup { group_id } => {
                Some(Reply::DescribeConsumerGroup(committed?.describe_consumer_group(live, group_id.clone())))
            }
            Request::DescribeStreamsGroup { group_id } => {
                Some(Reply::DescribeStreamsGroup(committed?.describe_streams_group(live, group_id.clone())))
            }
            Request::ListGroups(request) => Some(Reply::ListGroups(live.list(request))),
            Request::Share(request) if request.is_read() => Some(Reply::Share(committed?.read_share(live, request))),
            _ => None,
        }
    }

    fn expire(&self, live: &mut LiveGroups, now: Now, timer: Timer, decision: &mut Decision<Self>) {
        let mut context = self.context(now, decision);
        match &timer {
            Timer::Session { group, member } => live.session_timer_fired(group, member, &mut context),
            Timer::Join { group } => {
                if let Some(group) = live.groups.get_mut(group) {
                    group.join_timer_fired(&mut context);
                }
                live.streams_delay_ended(group, &mut context);
            }
            Timer::Sync { group } => {
                if let Some(group) = live.groups.get_mut(group) {
                    group.sync_timer_fired(&mut context);
                }
            }
            Timer::Withheld { group } => {
                live.resized.note(group);
                if let Some(group) = live.reassignable(group) {
                    crate::withholding::review(group, &mut context);
                }
            }
            Timer::Collision { group } => live.review_collision(group, &mut context),
            Timer::Unstarted { group } => self.ask_silent_leaders(live, group, &mut context),
            Timer::Retention => self.expire_offsets(live, &mut context),
        }

        if let Timer::Session { group, .. } | Timer::Join { group } | Timer::Sync { group } = &timer {
            live.resized.note(group);
            live.note_changes(&mut context);
        }
        self.note_resized(live, &context);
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
        self.has_distinct_ids() && self.groups.values().all(Group::is_consistent)
    }

    /// Whether each consumer group equals its stored state, has a single type, and has a single holder for each
    /// partition; for tests.
    pub fn matches(&self, state: &GroupCoordinatorState) -> bool {
        let is_only_consumer =
            |id: &str| !self.groups.contains_key(id) && state.group(id).is_some_and(|saved| saved.metadata.is_none());
        self.streams_groups_match(state)
            && state.groups.values().filter(|saved| saved.consumer.is_some()).count() == self.consumer_groups.len()
            && self
                .consumer_groups
                .iter()
                .all(|(id, group)| is_only_consumer(id) && group.is_consistent_with(state.consumer_group(id)))
    }

    /// Whether each share group equals its stored state, and no other kind has records with its id; for tests.
    pub fn matches_share_groups(&self, state: &GroupCoordinatorState) -> bool {
        let has_only_share = |saved: &SavedGroup| {
            *saved == SavedGroup { share: saved.share.clone(), bytes: saved.bytes, ..SavedGroup::default() }
        };
        let saved = state.groups.iter().filter(|(_, saved)| saved.share.is_some() && has_only_share(saved));
        saved.map(|(id, _)| id.as_str()).eq(self.share_groups.keys().map(|id| &**id))
            && self.share_groups.iter().all(|(id, group)| group.is_consistent_with(state.share_group(id)))
    }

    fn session_timer_fired(&mut self, group_id: &str, member_id: &Arc<str>, context: &mut Context) {
        if let Some(group) = self.groups.get_mut(group_id) {
            return group.session_timer_fired(member_id, context);
        }
        self.share_timer_fired(group_id, member_id, context);
        self.consumer_timer_fired(group_id, member_id, context);
        self.streams_timer_fired(group_id, member_id, context);
    }

    fn join(&mut self, joining: Joining, context: &mut Context) {
        let request = &joining.request;
        let min_ms = context.settings.session_timeout_min_ms;
        let max_ms = context.settings.session_timeout_max_ms;
        if request.group_id.is_empty() {
            return joining.refuse(&request.member_id, ErrorCode::InvalidGroupId, context);
        }
        if !(min_ms..=max_ms).contains(&request.session_timeout_ms) {
            return joining.refuse(&request.member_id, ErrorCode::InvalidSessionTimeout, context);
        }

        match self.find(&request.group_id).map(|group| (group.group_type(), group.is_empty())) {
            Some((GroupType::Consumer, false)) => return self.join_as_classic_member(&joining, context),
            Some((GroupType::Share, _) | (GroupType::Streams, false)) => {
                return joining.refuse("", ErrorCode::InconsistentGroupProtocol, context);
            }
            _ => {}
        }

        let (old_bytes, new_bytes) = match self.groups.get(request.group_id.as_str()) {
            Some(group) => (group.replaced_bytes(&joining), joining.member_bytes()),
            None => (0, group_bytes(GroupType::Classic, &request.group_id) + joining.member_bytes()),
        };
        if !context.take_room(old_bytes, new_bytes) {
            return joining.refuse(&request.member_id, ErrorCode::GroupMaxSizeReached, context);
        }

        match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.join(joining, context),
            None if !request.member_id.is_empty() => {
                joining.refuse(&request.member_id, ErrorCode::UnknownMemberId, context);
            }
            None => self.join_new_group(joining, context),
        }
    }

    /// Creates a group. Its first record precedes the first member; if no member joins, retention removes the group. It
    /// replaces an empty group of another kind.
    fn join_new_group(&mut self, joining: Joining, context: &mut Context) {
        let id: Arc<str> = joining.request.group_id.as_str().into();
        self.remove_group(&id, context);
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

        if let Some(group) = self.consumer_groups.get_mut(request.group_id.as_str()) {
            let response = group.sync(request, context).unwrap_or_else(refuse);
            return context.reply_sync(token, response);
        }
        match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.sync(token, request, context),
            None => context.reply_sync(token, refuse(ErrorCode::UnknownMemberId)),
        }
    }

    fn heartbeat(&mut self, request: &HeartbeatRequest, context: &mut Context) -> HeartbeatResponse {
        let error = if request.group_id.is_empty() {
            ErrorCode::InvalidGroupId
        } else if let Some(group) = self.consumer_groups.get_mut(request.group_id.as_str()) {
            group.classic_heartbeat(request, context).err().unwrap_or(ErrorCode::None)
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
        if self.consumer_groups.contains_key(request.group_id.as_str()) {
            return Reply::LeaveGroup(self.leave_as_classic_member(version, request, context));
        }
        Reply::LeaveGroup(match self.groups.get_mut(request.group_id.as_str()) {
            Some(group) => group.leave(version, request, context),
            None => leave_each(version, request, |_| Err(ErrorCode::UnknownMemberId)),
        })
    }

    fn describe(&self, version: i16, group_id: String) -> Reply {
        Reply::DescribeGroup(match self.groups.get(group_id.as_str()) {
            Some(group) => group.describe(),
            None if self.find(&group_id).is_some() => {
                errors::no_classic_group(version, group_id, "is not a classic group")
            }
            None => errors::no_classic_group(version, group_id, "not found"),
        })
    }
}
