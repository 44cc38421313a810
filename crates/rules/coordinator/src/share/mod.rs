//! A share group (KIP-932): the coordinator assigns the partitions, and several members can read the same partition.
//!
//! Members revoke nothing, so each gets its target with its next heartbeat. The share coordinator stores the progress
//! of the group. A partition must have its state there before a member gets it:
//!
//! ```text
//!            subscription, AlterShareGroupOffsets                 state is stored
//!   absent ──────────────────────────────────────> initializing ─────────────────> initialized
//!      ^                                                 │                              │
//!      └───────────────── deleting <─────────────────────┴──────────────────────────────┘
//!        state is deleted            DeleteGroups, DeleteShareGroupOffsets
//! ```

mod assignor;
mod describe;
mod heartbeat;
mod memory;
mod offsets;
mod record;
mod request;
mod state_change;
mod target;

use std::sync::Arc;

use protocol::messages::OffsetCommitRequest;
use protocol::{ApiError, ErrorCode};

pub use heartbeat::validate_share_heartbeat;
pub(crate) use record::SavedShareGroup;
pub use record::ShareRecord;
pub use request::{ShareReply, ShareRequest};
pub use state_change::{StateAction, StateChange, TopicChange};

use self::state_change::Attempts;
use crate::catalog::Catalog;
use crate::collision::TOPICS_MAX;
use crate::context::Context;
use crate::counts::{Counts, Sign};
use crate::kind::AnyGroup;
use crate::rebalance_timing::RebalanceTiming;
use crate::sessions::Sessions;
use crate::{GroupSummary, GroupType, LiveGroups, Rebalance, Record};

/// A share group in the memory of its coordinator.
#[derive(Debug)]
pub(crate) struct ShareGroup {
    id: Arc<str>,
    /// The stored state, with the records of the current decision. Only [`ShareGroup::write`] changes it.
    saved: SavedShareGroup,
    /// The members that subscribe to each topic.
    topics: Counts<String>,
    sessions: Sessions,
    timing: RebalanceTiming,
    attempts: Attempts,
    /// The version of the catalog for which the stored metadata hash is correct.
    hashed_version: Option<u64>,
    /// The version of the catalog for which all subscribed partitions are initialized.
    initialized_version: Option<u64>,
    /// Whether partitions may have been initialized since the last assignment.
    has_new_state: bool,
    /// A group epoch whose target assignment is too large for the log.
    oversized_epoch: Option<i32>,
    /// The start of the current state, in milliseconds since 1970. The log does not store it.
    state_since_ms: Option<i64>,
    last_rebalance: Option<Rebalance>,
}

impl LiveGroups {
    /// Finds a group. Kafka's messages call an unknown group by different nouns.
    fn share_group(&mut self, group_id: &str, noun: &str) -> Result<&mut ShareGroup, ApiError> {
        if self.share_groups.contains_key(group_id) {
            return self.share_groups.get_mut(group_id).ok_or_else(|| ErrorCode::GroupIdNotFound.into());
        }
        Err(self.no_such_group(group_id, GroupType::Share, noun))
    }

    /// Runs a decision on a group, and creates the group if its id is free.
    /// A new group exists only if the decision writes a record.
    fn with_share_group<T>(
        &mut self,
        group_id: &str,
        context: &mut Context,
        decide: impl FnOnce(&mut ShareGroup, &mut Context) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        if self.find(group_id).is_some() {
            return decide(self.share_group(group_id, "Group")?, context);
        }

        let mut group = ShareGroup::new(group_id.into(), context);
        let result = decide(&mut group, context);
        if group.saved != SavedShareGroup::default() {
            self.share_groups.insert(group.id.clone(), group);
        }
        result
    }
}

impl ShareGroup {
    fn new(id: Arc<str>, context: &Context) -> ShareGroup {
        ShareGroup {
            sessions: Sessions::new(id.clone()),
            id,
            saved: SavedShareGroup::default(),
            topics: Counts::default(),
            timing: RebalanceTiming::new(context),
            attempts: Attempts::default(),
            hashed_version: None,
            initialized_version: None,
            has_new_state: true,
            oversized_epoch: None,
            state_since_ms: None,
            last_rebalance: None,
        }
    }

    /// Restores a group from its records, and starts the sessions of its members.
    /// Their heartbeats repeat unfinished initializations.
    pub fn load(id: Arc<str>, saved: &SavedShareGroup, context: &mut Context) -> ShareGroup {
        let mut group = ShareGroup {
            saved: saved.clone(),
            topics: subscribers(saved),
            attempts: Attempts::inherited(saved.state_partitions(), context),
            ..ShareGroup::new(id, context)
        };

        // A crash can cut a decision that needs several batches.
        for id in saved.assignments.keys().chain(saved.targets.keys()).filter(|id| !saved.members.contains_key(*id)) {
            group.write_member_tombstones(id, context);
        }
        for id in saved.members.keys() {
            group.renew_session(id, context);
        }
        group
    }

    /// Whether the group equals its stored state, and its sums are correct.
    pub fn is_consistent_with(&self, saved: Option<&SavedShareGroup>) -> bool {
        saved == Some(&self.saved)
            && self.topics == subscribers(&self.saved)
            && self.sessions.ids().eq(self.saved.members.keys())
    }

    fn write(&mut self, record: ShareRecord, context: &mut Context) {
        let was_empty = self.is_empty();
        let lost_topics = self.topics.count(self.saved.current(&record).subscription(), Sign::Minus);
        let gained_topics = self.topics.count(record.subscription(), Sign::Plus);
        if lost_topics || gained_topics {
            self.hashed_version = None;
            self.initialized_version = None;
        }

        self.saved.apply(&record);
        if self.is_empty() != was_empty {
            self.state_since_ms = Some(context.now.wall_ms);
        }
        self.timing.note_record(context);
        context.append(Record::Share(self.id.clone(), record));
    }

    /// Whether a record fits into a batch. A larger record would fail the requests of all groups in the partition.
    fn fits(&self, record: &ShareRecord, context: &Context) -> bool {
        Record::Share(self.id.clone(), record.clone()).fits_into(context.settings.batch_bytes_max)
    }
}

impl AnyGroup for ShareGroup {
    fn group_type(&self) -> GroupType {
        GroupType::Share
    }

    fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    fn is_empty(&self) -> bool {
        self.saved.members.is_empty()
    }

    fn size(&self) -> usize {
        self.saved.members.len()
    }

    fn subscription(&self, member_id: &str) -> Option<Vec<String>> {
        Some(&self.saved.members.get(member_id)?.subscribed_topic_names).filter(|all| all.len() <= TOPICS_MAX).cloned()
    }

    fn summary(&self, catalog: &Catalog) -> GroupSummary {
        self.summarize(catalog)
    }

    fn last_rebalance(&self) -> Option<&Rebalance> {
        self.last_rebalance.as_ref()
    }

    fn check_commit(&self, _: i16, _: &OffsetCommitRequest, _: bool) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }

    fn check_offset_deletion(&self) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.of(topic) > 0
    }

    /// The share coordinator would keep the state of an expired group for ever.
    fn may_expire(&self) -> bool {
        false
    }

    fn delete(&self, context: &mut Context) {
        for record in self.saved.tombstones() {
            context.append(Record::Share(self.id.clone(), record));
        }
        self.sessions.cancel_timers(context);
    }
}

fn subscribers(saved: &SavedShareGroup) -> Counts<String> {
    let mut topics = Counts::default();
    topics.count(saved.members.values().flat_map(|member| &member.subscribed_topic_names), Sign::Plus);
    topics
}
