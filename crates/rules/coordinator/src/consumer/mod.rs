//! A consumer group (KIP-848): the coordinator assigns the partitions, and each member reconciles on its own.
//!
//! ```text
//!          member joins            assignor runs              all members have their targets
//!   Empty ─────────────> Assigning ────────────> Reconciling ───────────────────────────────> Stable
//!                            ^                        │                                          │
//!                            └────────────────────────┴──────────────────────────────────────────┘
//!                                  members, subscriptions or topics change: next group epoch
//! ```

mod assignor;
mod classic;
mod conversion;
mod describe;
mod heartbeat;
mod index;
mod members;
mod memory;
mod offsets;
mod reconcile;
mod record;
mod regex;
mod resolution;
mod session;
mod target;
mod validation;
mod withholding;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::OffsetCommitRequest;
use protocol::{ApiError, ErrorCode};

pub(crate) use describe::describe_error;
pub use record::ConsumerRecord;
pub(crate) use record::{Partitions, SavedConsumerGroup, by_topic, of_topic, set, sorted, texts_bytes_max};
pub use regex::TopicRegex;
pub use validation::validate_heartbeat;

use self::index::Index;
use self::reconcile::{Assignment, UNASSIGNED};
use self::record::Member;
use self::resolution::Resolution;
use crate::catalog::Catalog;
use crate::collision::TOPICS_MAX;
use crate::context::Context;
use crate::counts::Sign;
use crate::kind::AnyGroup;
use crate::rebalance_timing::RebalanceTiming;
use crate::rejection::{self, check_static_member};
use crate::sessions::Sessions;
use crate::withholding::Withholding;
use crate::{GroupSummary, GroupType, Rebalance, Record};

/// A heartbeat with this epoch joins the group.
const JOIN_EPOCH: i32 = 0;
/// A static member that leaves with this epoch keeps its partitions until its session ends.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// A consumer group in the memory of its coordinator.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub id: Arc<str>,
    /// The stored state, with the records of the current decision. Only [`ConsumerGroup::write`] changes it.
    saved: SavedConsumerGroup,
    index: Index,
    sessions: Sessions,
    resolutions: BTreeMap<Arc<str>, Resolution>,
    /// The version of the catalog for which the stored metadata hash is correct.
    hashed_version: Option<u64>,
    timing: RebalanceTiming,
    withholding: Withholding,
    /// A group epoch whose target assignment is too large for the log.
    oversized_epoch: Option<i32>,
    /// The rebalance of a classic group that a conversion has interrupted. The next group epoch completes it.
    interrupted_rebalance: Option<Rebalance>,
    /// The start of the current state, in milliseconds since 1970. The log does not store it.
    state_since_ms: Option<i64>,
    pub last_rebalance: Option<Rebalance>,
}

impl ConsumerGroup {
    fn new(id: Arc<str>, context: &Context) -> ConsumerGroup {
        ConsumerGroup {
            sessions: Sessions::new(id.clone()),
            id,
            saved: SavedConsumerGroup::default(),
            index: Index::default(),
            resolutions: BTreeMap::new(),
            hashed_version: None,
            timing: RebalanceTiming::new(context),
            withholding: Withholding::default(),
            oversized_epoch: None,
            interrupted_rebalance: None,
            state_since_ms: None,
            last_rebalance: None,
        }
    }

    /// Restores a group from its records, and starts the sessions of its members.
    pub fn load(id: Arc<str>, saved: &SavedConsumerGroup, context: &mut Context) -> ConsumerGroup {
        let mut group =
            ConsumerGroup { saved: saved.clone(), index: Index::of(saved), ..ConsumerGroup::new(id, context) };

        // A crash can cut a decision that needs several batches. Partitions without a member would stay blocked.
        for id in saved.assignments.keys().chain(saved.targets.keys()).filter(|id| !saved.members.contains_key(*id)) {
            group.write_member_tombstones(id, context);
        }

        group.restore_epoch(context);
        group.start_sessions(context);
        group
    }

    /// Whether the group equals its stored state, its sums are correct, and each partition has a single holder.
    pub fn is_consistent_with(&self, saved: Option<&SavedConsumerGroup>) -> bool {
        saved == Some(&self.saved)
            && self.index == Index::of(&self.saved)
            && self.sessions.ids().eq(self.saved.members.keys())
            && self.index.holders.keys().all(|partition| self.index.holders.of(partition) == 1)
    }

    fn write(&mut self, record: ConsumerRecord, context: &mut Context) {
        let state = self.state();
        let lost_topics = self.index.count(&self.saved.current(&record), Sign::Minus);
        let gained_topics = self.index.count(&record, Sign::Plus);
        if lost_topics || gained_topics {
            self.hashed_version = None;
        }

        self.saved.apply(&record);
        if self.state() != state {
            self.state_since_ms = Some(context.now.wall_ms);
        }
        self.timing.note_record(context);
        context.append(Record::Consumer(self.id.clone(), record));
    }

    fn assignment(&self, member_id: &str) -> &Assignment {
        self.saved.assignments.get(member_id).map_or(&UNASSIGNED, Arc::as_ref)
    }

    /// Finds a member by its instance id if there is one, and checks its member id.
    fn find(&self, member_id: &str, instance_id: Option<&str>) -> Result<(Arc<str>, Arc<Member>), ApiError> {
        if let Some(instance_id) = instance_id {
            check_static_member(self.index.static_members.get(instance_id).map(Arc::as_ref), member_id, instance_id)?;
        }
        let found = self.saved.members.get_key_value(member_id).map(|(id, member)| (id.clone(), member.clone()));
        found.ok_or_else(|| rejection::unknown_member(member_id, &self.id))
    }
}

impl AnyGroup for ConsumerGroup {
    fn group_type(&self) -> GroupType {
        GroupType::Consumer
    }

    fn state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.is_assigning() {
            "Assigning"
        } else if self.is_stable() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn is_empty(&self) -> bool {
        self.saved.members.is_empty()
    }

    fn live_bytes(&self) -> usize {
        self.withholding.bytes()
    }

    fn withholding(&self) -> Option<&Withholding> {
        Some(&self.withholding)
    }

    fn size(&self) -> usize {
        self.saved.members.len()
    }

    fn subscription(&self, member_id: &str) -> Option<Vec<String>> {
        let member = self.saved.members.get(member_id)?;
        let matched = match regex_of(member) {
            Some(regex) => &self.saved.regexes.get(regex)?.topics[..],
            None => &[],
        };
        let named = &member.subscribed_topic_names[..];
        (named.len() + matched.len() <= TOPICS_MAX).then(|| [named, matched].concat())
    }

    fn summary(&self, catalog: &Catalog) -> GroupSummary {
        self.summarize(catalog)
    }

    fn assignment_of(&self, member_id: &str, catalog: &Catalog) -> Vec<(String, Vec<i32>)> {
        self.named_partitions(member_id, catalog)
    }

    fn state_since_ms(&self) -> Option<i64> {
        self.state_since_ms
    }

    fn last_rebalance(&self) -> Option<&Rebalance> {
        self.last_rebalance.as_ref()
    }

    fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        self.committer(request).check(version, request, is_transactional)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.index.topics.of(topic) > 0
    }

    fn delete(&self, context: &mut Context) {
        for record in self.saved.tombstones() {
            context.append(Record::Consumer(self.id.clone(), record));
        }
        self.sessions.cancel_timers(context);
    }
}

/// Whether a record of this group fits into a batch.
/// A larger record would fail the requests of all groups in the partition.
fn fits(group_id: &Arc<str>, record: &ConsumerRecord, context: &Context) -> bool {
    Record::Consumer(group_id.clone(), record.clone()).fits_into(context.settings.batch_bytes_max)
}

/// Kafka stores an empty text for a member without a regular expression.
fn regex_of(member: &Member) -> Option<&str> {
    member.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty())
}

fn is_classic(member: &Member) -> bool {
    member.classic_member_metadata.is_some()
}
