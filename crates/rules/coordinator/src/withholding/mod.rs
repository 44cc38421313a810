//! Withheld partitions: for a while, no member of a classic group or a consumer group gets them.
//!
//! 1. Each new assignment omits the partitions that [`Withholding::blocked`] returns, and the group remembers them as
//!    withheld.
//! 2. A timer reviews the group. The group rebalances if a withheld partition is no longer blocked, or if a member has
//!    a partition to skip.
//!
//! The log does not store this state. A new coordinator treats each subscribed partition without a member as withheld,
//! so its first review either keeps withholding the partition or releases it.
//! `docs/internals/decisions/consumer-groups.md#withheld-partitions` has the reasons.

mod key_order;
mod skip;

use std::collections::BTreeSet;
use std::sync::Arc;

use diagnostics::WithheldPartition;
use metadata::Topic;

pub use key_order::withheld_share_partitions;
pub use skip::{SKIP_CLAIM_OFFSET, SKIP_MEMBER_ID, SKIP_RELEASE_OFFSET};

use self::skip::Skip;
use crate::catalog::Catalog;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::offsets::start_at_zero;
use crate::{GroupCoordinatorState, LiveGroups, Notice, Offsets, Timer};

/// The time between two reviews of a group with withheld partitions or skips.
const REVIEW_INTERVAL_MS: i64 = 1_000;
/// The tree for the partitions of a topic, without the name.
const TOPIC_BYTES: usize = 512;
/// A withheld partition or a skip.
const PARTITION_BYTES: usize = 64;

/// Partition numbers by topic name.
pub(crate) type PartitionSet = Offsets<()>;

/// The withheld partitions and the skips of a group.
#[derive(Debug, Default)]
pub(crate) struct Withholding {
    skips: Offsets<Skip>,
    /// The uptime at which the [claim](SKIP_CLAIM_OFFSET) of a sender expires.
    claimed_until_ms: Option<i64>,
    /// The partitions that the current assignment omits.
    withheld: PartitionSet,
    /// The time since which the group has members under this coordinator, in milliseconds since 1970.
    pub started_ms: i64,
}

/// A group whose assignment the coordinator can change.
pub(crate) trait Reassignable: AnyGroup {
    fn id(&self) -> &Arc<str>;

    fn withholding_mut(&mut self) -> &mut Withholding;

    /// The topics that members subscribe to.
    fn topics(&self) -> BTreeSet<String>;

    /// The partitions in the current assignment. `None` if the coordinator must not change it, as for Kafka Streams.
    fn assigned(&self, catalog: &Catalog) -> Option<PartitionSet>;

    /// The last partition of a topic that the group knows, given the last one in its assignment. `None` if the
    /// assignment is incomplete.
    fn last_known(&self, topic: &str, last_assigned: i32) -> Option<i32>;

    /// Whether a member may still read a partition that the assignment omits.
    fn is_revoking(&self, topic: &Topic, partition: i32) -> bool;

    /// Starts a rebalance, unless a new assignment is due anyway.
    fn reassign(&mut self, context: &mut Context);
}

impl Withholding {
    /// The partitions of a topic that no member may get now.
    pub fn blocked(&self, group_id: &str, topic: &Topic, context: &Context) -> BTreeSet<i32> {
        self.waiting_skips(&topic.name).chain(self.behind_parents(group_id, topic, context)).collect()
    }

    /// Notes the partitions that a new assignment omits.
    pub fn withhold(&mut self, group_id: &Arc<str>, withheld: PartitionSet, context: &mut Context) {
        if self.withheld != withheld {
            context.decision.send(Notice::Withheld(group_id.clone(), withheld.iter().count()));
        }
        self.start_withheld_at_zero(group_id, &withheld, context);
        self.withheld = withheld;
        self.schedule_review(group_id, context);
    }

    /// The estimated memory in bytes.
    pub fn bytes(&self) -> usize {
        let topics = self.skips.topic_names().chain(self.withheld.topic_names());
        topics.map(|topic| TOPIC_BYTES + topic.len()).sum::<usize>()
            + (self.skips.iter().count() + self.withheld.iter().count()) * PARTITION_BYTES
    }

    fn is_empty(&self) -> bool {
        self.skips.is_empty() && self.withheld.is_empty()
    }

    fn schedule_review(&self, group_id: &Arc<str>, context: &mut Context) {
        if !self.is_empty() {
            context.set_timer(Timer::Withheld { group: group_id.clone() }, REVIEW_INTERVAL_MS);
        }
    }

    /// Whether members may get a withheld partition now.
    fn has_ended(&self, group_id: &str, context: &Context) -> bool {
        self.withheld.topic_names().filter_map(|name| context.catalog.image.topics.by_name(name)).any(|topic| {
            let blocked = self.blocked(group_id, topic, context);
            let is_free = |number| topic.partition(number).is_some() && !blocked.contains(&number);
            self.withheld.partitions_of(&topic.name).any(is_free)
        })
    }
}

impl GroupCoordinatorState {
    /// Returns the partitions that the assignment of a group omits, ordered by topic and number.
    /// `now_ms` is in milliseconds since 1970.
    pub fn withheld_partitions(&self, live: &LiveGroups, group_id: &str, now_ms: i64) -> Vec<WithheldPartition> {
        let Some(withholding) = live.find(group_id).and_then(AnyGroup::withholding) else { return Vec::new() };
        let image = &self.catalog.image;
        let mut withheld = Vec::new();
        for topic in withholding.withheld.topic_names().filter_map(|name| image.topics.by_name(name)) {
            let parents = withholding.awaited_parents(image, topic, self.group(group_id), now_ms);
            withheld.extend(withholding.withheld.partitions_of(&topic.name).map(|partition| WithheldPartition {
                topic: topic.name.clone(),
                partition,
                parent: parents.get(&partition).map(|parent| (parent.partition, parent.step.due_ms())),
            }));
        }
        withheld
    }
}

impl LiveGroups {
    pub(crate) fn reassignable(&mut self, group_id: &str) -> Option<&mut dyn Reassignable> {
        match self.groups.get_mut(group_id) {
            Some(group) => Some(group),
            None => Some(self.consumer_groups.get_mut(group_id)?),
        }
    }

    /// Compares the loaded assignments with the topics.
    /// The previous coordinator may have withheld partitions, or missed new ones.
    pub(crate) fn restore_withheld(&mut self, context: &mut Context) {
        let classic = self.groups.values_mut().map(|group| group as &mut dyn Reassignable);
        for group in classic.chain(self.consumer_groups.values_mut().map(|group| group as &mut dyn Reassignable)) {
            restore(group, context);
        }
    }
}

/// Completes the skips of a group that are ready, and rebalances if it must withhold or release a partition.
pub(crate) fn review(group: &mut dyn Reassignable, context: &mut Context) {
    if group.is_empty() {
        group.withholding_mut().withheld = PartitionSet::default();
    }
    if group.withholding_mut().is_empty() {
        return;
    }

    let id = group.id().clone();
    let must_revoke = skip::advance(group, context);
    if must_revoke || group.withholding_mut().has_ended(&id, context) {
        group.reassign(context);
    }
    group.withholding_mut().schedule_review(&id, context);
}

fn restore(group: &mut dyn Reassignable, context: &mut Context) {
    group.withholding_mut().started_ms = context.now.wall_ms;
    let catalog = context.catalog;
    let Some(assigned) = group.assigned(catalog) else { return };

    let id = group.id().clone();
    let mut withheld = PartitionSet::default();
    for topic in group.topics().iter().filter_map(|name| catalog.image.topics.by_name(name)) {
        let numbers = topic.partitions().map(|(number, _)| number);
        for number in numbers.filter(|number| assigned.get(&topic.name, *number).is_none()) {
            withheld.set(&topic.name, number, Some(()));
        }

        // Partitions after the last one that the group knows are new, and may lack their start offsets.
        let end = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
        let last_assigned = assigned.partitions_of(&topic.name).last().filter(|last| (0..end - 1).contains(last));
        if let Some(last) = last_assigned.and_then(|last| group.last_known(&topic.name, last)) {
            start_at_zero(&id, topic, last.saturating_add(1)..end, context);
        }
    }

    group.withholding_mut().withheld = withheld;
    group.withholding_mut().schedule_review(&id, context);
}
