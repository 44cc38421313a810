//! A streams group (KIP-1071): the coordinator derives tasks from a topology and assigns them, and each member
//! reconciles on its own.
//!
//! ```text
//!         member joins             topics exist               assignor runs             all members have their targets
//!   Empty ────────────> NotReady ───────────────> Assigning ───────────────> Reconciling ──────────────────────────────> Stable
//!                          ^                          ^                           │                                        │
//!                          └──────────────────────────┴───────────────────────────┴────────────────────────────────────────┘
//!                                                members, topics or settings change: next group epoch
//! ```

mod admission;
mod assignor;
mod describe;
mod endpoints;
mod heartbeat;
mod index;
mod layout;
mod members;
mod memory;
mod offsets;
mod reconcile;
mod record;
mod settings;
mod status;
mod target;
mod task;
mod topology;
mod validation;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;

pub(crate) use describe::describe_error;
pub(crate) use heartbeat::Heartbeat;
pub use layout::MissingTopics;
pub(crate) use record::SavedStreamsGroup;
pub use record::StreamsRecord;
pub use status::StreamsStatus;
pub use validation::validate_streams_heartbeat;

use self::index::Index;
use self::members::TaskOffsets;
use self::target::Plan;
use crate::catalog::Catalog;
use crate::context::Context;
use crate::counts::Sign;
use crate::kind::AnyGroup;
use crate::rebalance_timing::RebalanceTiming;
use crate::sessions::Sessions;
use crate::{GroupCoordinatorState, GroupSummary, GroupType, LiveGroups, Rebalance, Record, Timer};

/// A heartbeat with this epoch joins the group.
const JOIN_EPOCH: i32 = 0;
/// A static member that leaves with this epoch keeps its tasks until its session ends.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// A streams group in the memory of its coordinator. The log stores only `saved`.
#[derive(Debug)]
pub(crate) struct StreamsGroup {
    id: Arc<str>,
    /// The stored state, with the records of the current decision. Only [`StreamsGroup::write`] changes it.
    saved: SavedStreamsGroup,
    index: Index,
    sessions: Sessions,
    timing: RebalanceTiming,
    /// `None` until the first heartbeat.
    plan: Option<Plan>,
    task_offsets: BTreeMap<Arc<str>, TaskOffsets>,
    /// Whether the initial rebalance delay runs. It ends with [`Timer::Join`].
    is_delayed: bool,
    /// A group epoch whose target assignment is too large for the log.
    oversized_epoch: Option<i32>,
    /// The first member that has requested a shutdown. The request ends when the group is empty.
    shutdown_requester: Option<Arc<str>>,
    /// Changes with the endpoints of members, and with the tasks behind them.
    endpoint_epoch: i32,
    /// The start of the current state, in milliseconds since 1970.
    state_since_ms: Option<i64>,
    last_rebalance: Option<Rebalance>,
}

impl StreamsGroup {
    fn new(id: Arc<str>, context: &Context) -> StreamsGroup {
        StreamsGroup {
            sessions: Sessions::new(id.clone()),
            id,
            saved: SavedStreamsGroup::default(),
            index: Index::default(),
            timing: RebalanceTiming::new(context),
            plan: None,
            task_offsets: BTreeMap::new(),
            is_delayed: false,
            oversized_epoch: None,
            shutdown_requester: None,
            endpoint_epoch: 0,
            state_since_ms: None,
            last_rebalance: None,
        }
    }

    /// Restores a group from its records, and starts the sessions of its members.
    pub fn load(id: Arc<str>, saved: &SavedStreamsGroup, context: &mut Context) -> StreamsGroup {
        let mut group =
            StreamsGroup { saved: saved.clone(), index: Index::of(saved), ..StreamsGroup::new(id, context) };

        // A crash can cut a decision that needs several batches.
        for id in saved.assignments.keys().chain(saved.targets.keys()).filter(|id| !saved.members.contains_key(*id)) {
            group.write_member_tombstones(id, context);
        }

        for id in saved.members.keys() {
            group.renew_session(id, context);
        }
        group.restart_endpoint_epoch(context);
        group
    }

    /// Whether the group equals its stored state, its sums are correct, and each task has at most a single active
    /// member.
    fn is_consistent_with(&self, saved: Option<&SavedStreamsGroup>) -> bool {
        saved == Some(&self.saved)
            && self.index == Index::of(&self.saved)
            && self.sessions.ids().eq(self.saved.members.keys())
            && self.task_offsets.keys().all(|id| self.saved.members.contains_key(id))
            && self.index.active.keys().all(|task| self.index.active.of(task) == 1)
    }

    fn write(&mut self, record: StreamsRecord, context: &mut Context) {
        let state = self.state();
        let member_id = match &record {
            StreamsRecord::Member(id, _) | StreamsRecord::Assignment(id, _) => Some(id),
            _ => None,
        };

        if let Some(id) = &member_id {
            self.index.count(id, &self.saved, Sign::Minus);
        }
        self.saved.apply(&record);
        if let Some(id) = &member_id {
            self.index.count(id, &self.saved, Sign::Plus);
        }

        if self.state() != state {
            self.state_since_ms = Some(context.now.wall_ms);
        }
        self.timing.note_record(context);
        context.append(Record::Streams(self.id.clone(), record));
    }

    /// Whether a record of this group fits into a batch.
    /// A larger record would fail the requests of all groups in the partition.
    fn fits(&self, record: &StreamsRecord, context: &Context) -> bool {
        Record::Streams(self.id.clone(), record.clone()).fits_into(context.settings.batch_bytes_max)
    }

    fn delay_timer(&self) -> Timer {
        Timer::Join { group: self.id.clone() }
    }
}

impl LiveGroups {
    /// Whether the live streams groups are the stored streams groups, and have no records of another kind; for tests.
    pub(crate) fn streams_groups_match(&self, state: &GroupCoordinatorState) -> bool {
        let stored = || state.groups.iter().filter(|(_, saved)| saved.streams.is_some());
        stored().map(|(id, _)| id.as_str()).eq(self.streams_groups.keys().map(|id| &**id))
            && stored().zip(self.streams_groups.values()).all(|((_, saved), group)| {
                saved.metadata.is_none()
                    && saved.consumer.is_none()
                    && saved.share.is_none()
                    && group.is_consistent_with(saved.streams.as_deref())
            })
    }
}

impl AnyGroup for StreamsGroup {
    fn group_type(&self) -> GroupType {
        GroupType::Streams
    }

    fn state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if !self.is_ready() {
            "NotReady"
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
        self.task_offsets.values().map(|offsets| offsets.current.bytes + offsets.end.bytes).sum()
    }

    fn size(&self) -> usize {
        self.saved.members.len()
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
        self.saved.committer(request).check(version, request, is_transactional)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.saved.topology.as_ref().is_some_and(|topology| topology.reader_of(topic).is_some())
    }

    /// Only empty streams groups are deleted.
    fn delete(&self, context: &mut Context) {
        for record in StreamsRecord::GROUP_TOMBSTONES {
            context.append(Record::Streams(self.id.clone(), record));
        }
        context.cancel_timer(self.delay_timer());
    }
}
