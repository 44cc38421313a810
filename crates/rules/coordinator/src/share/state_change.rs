//! Initializes and deletes the state of partitions in the share coordinator.
//!
//! The group stores its intent first. The broker then executes a [`StateChange`], and the group stores the outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_runtime::Token;
use metadata::Topic;
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};

use super::memory::state_bytes;
use super::record::StatePartitions;
use super::{ShareGroup, ShareRecord};
use crate::consumer::Partitions;
use crate::context::Context;
use crate::{LiveGroups, Notice};

/// With this start offset, the partition's leader applies `share.auto.offset.reset`.
const UNSET_OFFSET: i64 = -1;
/// The time between a reported failure and the next attempt.
const FAILURE_PAUSE_MS: i64 = 1_000;

/// Requests that the broker must send to the share coordinators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateChange {
    /// The group id.
    pub group_id: Arc<str>,
    /// The request for each partition.
    pub action: StateAction,
    /// The topics, by id.
    pub topics: BTreeMap<Uuid, TopicChange>,
    /// The request that has started the change.
    token: Token,
}

/// The kind of a [`StateChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateAction {
    /// InitializeShareGroupState with this state epoch.
    Initialize(i32),
    /// DeleteShareGroupState.
    Delete,
}

/// A topic of a [`StateChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicChange {
    /// The topic name.
    pub name: String,
    /// The partition numbers with their new start offsets. A deletion has the offset -1.
    pub start_offsets: BTreeMap<i32, i64>,
}

impl TopicChange {
    pub(super) fn of(topic: &Topic, start_offsets: impl IntoIterator<Item = (i32, i64)>) -> TopicChange {
        TopicChange { name: topic.name.to_string(), start_offsets: start_offsets.into_iter().collect() }
    }
}

/// The changes that may still reach the share coordinators.
/// A late change would destroy the progress of members, so their topics wait.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<Option<Token>, Attempt>);

#[derive(Debug)]
struct Attempt {
    action: StateAction,
    topics: BTreeSet<Uuid>,
    until_ms: i64,
}

impl Attempts {
    /// The previous coordinator may still delete topics. That attempt has no token.
    pub fn inherited(state: &StatePartitions, context: &Context) -> Attempts {
        let mut attempts = Attempts::default();
        if !state.deleting.is_empty() {
            let topics = state.deleting.keys().copied().collect();
            attempts.0.insert(None, Attempt { action: StateAction::Delete, topics, until_ms: retry_at_ms(context) });
        }
        attempts
    }

    fn start(&mut self, change: &StateChange, context: &Context) {
        let topics = change.topics.keys().copied().collect();
        self.0.insert(Some(change.token), Attempt { action: change.action, topics, until_ms: retry_at_ms(context) });
        self.0.retain(|_, attempt| attempt.until_ms > context.now.uptime_ms && !attempt.topics.is_empty());
    }

    /// Returns the actions that may still change a topic.
    fn actions(&self, topic_id: Uuid, uptime_ms: i64) -> impl Iterator<Item = StateAction> {
        let running =
            self.0.values().filter(move |attempt| attempt.until_ms > uptime_ms && attempt.topics.contains(&topic_id));
        running.map(|attempt| attempt.action)
    }

    /// Ends an attempt. Its failed topics wait a little longer.
    /// Returns `false` if this coordinator does not know the attempt.
    fn end(&mut self, change: &StateChange, failed: &Partitions, context: &Context) -> bool {
        let Some(attempt) = self.0.get_mut(&Some(change.token)).filter(|attempt| attempt.action == change.action)
        else {
            return false;
        };

        attempt.topics = failed.iter().map(|partition| partition.topic_id).collect();
        attempt.until_ms = attempt.until_ms.min(context.now.uptime_ms + FAILURE_PAUSE_MS);
        self.0.retain(|_, attempt| !attempt.topics.is_empty());
        true
    }
}

fn retry_at_ms(context: &Context) -> i64 {
    context.now.uptime_ms.saturating_add(context.settings.share.initialize_retry_interval_ms)
}

impl LiveGroups {
    /// Removes deleted topics from all share groups. The share coordinators remove their state without a request.
    pub(crate) fn forget_deleted_share_topics(&mut self, context: &mut Context) {
        for group in self.share_groups.values_mut() {
            let state = without_deleted_topics(group.saved.state_partitions().clone(), context);
            group.write_state_partitions(state, context);
        }
    }
}

impl ShareGroup {
    /// Starts to initialize the subscribed partitions that have no state.
    /// `used_epoch` is the group epoch before this decision.
    pub(super) fn initialize_partitions(&mut self, token: Token, used_epoch: i32, context: &mut Context) {
        if self.initialized_version == Some(context.catalog.version) {
            return;
        }

        let state = self.saved.state_partitions();
        let uptime_ms = context.now.uptime_ms;
        let initialized_count = |id| state.initialized.get(id).map_or(0, |(_, numbers)| numbers.len());
        let subscribed = self.topics.keys().filter_map(|name| context.catalog.image.topics.by_name(name));
        let mut incomplete =
            subscribed.filter(|topic| initialized_count(&topic.id) < topic.partition_count()).peekable();
        if incomplete.peek().is_none() {
            self.initialized_version = Some(context.catalog.version);
            return;
        }

        let idle = incomplete.filter(|topic| self.attempts.actions(topic.id, uptime_ms).next().is_none());
        let topics: BTreeMap<_, _> = idle.map(|topic| (topic.id, missing_partitions(topic, state))).collect();
        if topics.is_empty() {
            return;
        }

        // A higher state epoch fences the earlier attempt, if that attempt arrives late.
        if self.saved.group_epoch() == used_epoch && topics.keys().any(|id| state.initializing.contains_key(id)) {
            self.next_epoch(context);
        }

        match self.start_initialization(token, topics, context) {
            Ok(change) => context.decision.send(Notice::ShareState(change)),
            Err(change) => {
                // The attempt keeps later heartbeats from trying again before the retry interval has passed.
                self.attempts.start(&change, context);
                if !context.lacked_room.get() {
                    context.decision.send(Notice::TooLarge(self.id.clone()));
                }
            }
        }
    }

    /// Stores the intent to initialize partitions.
    /// Fails with the change if the record or its memory would be too large.
    pub(super) fn start_initialization(
        &mut self,
        token: Token,
        topics: BTreeMap<Uuid, TopicChange>,
        context: &mut Context,
    ) -> Result<StateChange, StateChange> {
        let mut state = without_deleted_topics(self.saved.state_partitions().clone(), context);
        for (id, topic) in &topics {
            state.deleting.remove(id);
            let (_, numbers) = state.initializing.entry(*id).or_insert_with(|| (topic.name.clone(), BTreeSet::new()));
            numbers.extend(topic.start_offsets.keys());
        }

        let action = StateAction::Initialize(self.saved.group_epoch());
        let change = StateChange { group_id: self.id.clone(), action, topics, token };
        let record = ShareRecord::StatePartitions(Some(Arc::new(state.clone())));
        if !self.fits(&record, context) || !self.take_room(&record, state_bytes(&self.id, &state), context) {
            return Err(change);
        }

        self.write_state_partitions(state, context);
        self.attempts.start(&change, context);
        Ok(change)
    }

    /// Stores the intent to delete the state of these topics. Ignores deleted topics, and topics without state.
    pub(super) fn start_deletion(&mut self, token: Token, ids: &BTreeSet<Uuid>, context: &mut Context) -> StateChange {
        let mut state = without_deleted_topics(self.saved.state_partitions().clone(), context);
        let mut topics = BTreeMap::new();
        for topic in ids.iter().filter_map(|id| context.catalog.image.topics.by_id(*id)) {
            let was_initializing = state.initializing.remove(&topic.id).is_some();
            let was_initialized = state.initialized.remove(&topic.id).is_some();
            if was_initializing || was_initialized || state.deleting.contains_key(&topic.id) {
                state.deleting.insert(topic.id, topic.name.to_string());
                let partitions = topic.partitions().map(|(number, _)| (number, UNSET_OFFSET));
                topics.insert(topic.id, TopicChange::of(topic, partitions));
            }
        }

        self.write_state_partitions(state, context);
        let change = StateChange { group_id: self.id.clone(), action: StateAction::Delete, topics, token };
        self.attempts.start(&change, context);
        change
    }

    pub(super) fn is_deleting(&self, topic_id: Uuid, context: &Context) -> bool {
        self.attempts.actions(topic_id, context.now.uptime_ms).any(|action| action == StateAction::Delete)
    }

    /// Stores the outcome of a change. After an outdated outcome, the sender must repeat its request.
    pub(super) fn complete(
        &mut self,
        change: &StateChange,
        failed: &Partitions,
        context: &mut Context,
    ) -> Result<(), ApiError> {
        if !self.attempts.end(change, failed, context) {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }

        let mut state = self.saved.state_partitions().clone();
        for (id, topic) in &change.topics {
            let has_failed = |number: &i32| failed.contains(&PartitionId::new(*id, *number));
            let is_complete = !topic.start_offsets.keys().any(has_failed);
            match change.action {
                StateAction::Delete if is_complete => drop(state.deleting.remove(id)),
                StateAction::Delete => {}
                StateAction::Initialize(_) => {
                    // A new topic succeeds only as a whole.
                    // Otherwise its failed partitions would later count as added partitions.
                    let is_done = |(number, offset): &(&i32, &i64)| {
                        is_complete || (**offset != UNSET_OFFSET && !has_failed(number))
                    };
                    let done = topic.start_offsets.iter().filter(is_done).map(|(number, _)| *number);
                    mark_initialized(&mut state, *id, done);
                }
            }
        }

        self.write_state_partitions(state, context);
        Ok(())
    }

    fn write_state_partitions(&mut self, state: StatePartitions, context: &mut Context) {
        if state != *self.saved.state_partitions() {
            self.write(ShareRecord::StatePartitions(Some(Arc::new(state))), context);
            self.initialized_version = None;
            self.has_new_state = true;
        }
    }
}

/// A partition that is added to a known topic starts at offset 0, so that the group misses none of its records.
fn missing_partitions(topic: &Topic, state: &StatePartitions) -> TopicChange {
    let known = state.initialized.get(&topic.id).map(|(_, numbers)| numbers);
    let start_offset = if known.is_some() { 0 } else { UNSET_OFFSET };
    let missing = topic.partitions().filter(|(number, _)| !known.is_some_and(|known| known.contains(number)));
    TopicChange::of(topic, missing.map(|(number, _)| (number, start_offset)))
}

/// Ignores partitions whose deletion has started in the meantime.
fn mark_initialized(state: &mut StatePartitions, topic_id: Uuid, numbers: impl Iterator<Item = i32>) {
    let Some((name, waiting)) = state.initializing.get_mut(&topic_id) else { return };
    for number in numbers {
        if waiting.remove(&number) {
            let (_, initialized) = state.initialized.entry(topic_id).or_insert_with(|| (name.clone(), BTreeSet::new()));
            initialized.insert(number);
        }
    }
    if waiting.is_empty() {
        state.initializing.remove(&topic_id);
    }
}

fn without_deleted_topics(mut state: StatePartitions, context: &Context) -> StatePartitions {
    let exists = |id: &Uuid| context.catalog.image.topics.by_id(*id).is_some();
    state.initializing.retain(|id, _| exists(id));
    state.initialized.retain(|id, _| exists(id));
    state.deleting.retain(|id, _| exists(id));
    state
}
