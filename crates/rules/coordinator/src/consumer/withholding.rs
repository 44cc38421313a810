//! The [withheld partitions](crate::withholding) of a consumer group: the targets of its members omit them.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::Assignor;
use metadata::Topic;
use protocol::PartitionId;

use super::ConsumerGroup;
use super::record::Partitions;
use crate::catalog::Catalog;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::withholding::{PartitionSet, Reassignable, Withholding};
use crate::{Cause, Rebalance};

impl ConsumerGroup {
    /// Returns the number of partitions that the assignor divides. It excludes the last partitions while they wait for
    /// their parents, because a member with only such partitions would be idle. The range assignor sees all, so that
    /// joined topics keep equal ranges.
    pub(super) fn assignable_count(&self, topic: &Topic, context: &Context) -> usize {
        let count = topic.partition_count();
        if self.assignor(context.settings) == Assignor::Range {
            return count;
        }

        let blocked = self.withholding.behind_parents(&self.id, topic, context);
        let last = blocked.into_iter().rev().zip((0..count).rev());
        count - last.take_while(|(blocked, number)| usize::try_from(*blocked) == Ok(*number)).count()
    }

    /// Removes the partitions to withhold from new targets, and returns them.
    pub(super) fn trim_targets(&self, targets: &mut [Partitions], context: &Context) -> PartitionSet {
        let mut withheld = PartitionSet::default();
        let mut blocked = Partitions::new();
        for topic in self.index.topics.keys().filter_map(|name| context.catalog.image.topics.by_name(name)) {
            for number in self.withholding.blocked(&self.id, topic, context) {
                withheld.set(&topic.name, number, Some(()));
                blocked.insert(PartitionId::new(topic.id, number));
            }
        }

        if !blocked.is_empty() {
            for target in targets.iter_mut() {
                target.retain(|partition| !blocked.contains(partition));
            }
        }
        withheld
    }
}

impl Reassignable for ConsumerGroup {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn withholding_mut(&mut self) -> &mut Withholding {
        &mut self.withholding
    }

    fn topics(&self) -> BTreeSet<String> {
        self.index.topics.keys().cloned().collect()
    }

    fn assigned(&self, catalog: &Catalog) -> Option<PartitionSet> {
        let mut assigned = PartitionSet::default();
        for id in self.saved.targets.values().flat_map(|target| target.iter()) {
            if let Some(topic) = catalog.image.topics.by_id(id.topic_id) {
                assigned.set(&topic.name, id.partition, Some(()));
            }
        }
        Some(assigned)
    }

    /// The target of a member that has left is gone, until the assignor runs again.
    fn last_known(&self, _: &str, last_assigned: i32) -> Option<i32> {
        (!self.is_assigning()).then_some(last_assigned)
    }

    fn is_revoking(&self, topic: &Topic, partition: i32) -> bool {
        self.index.holders.of(&PartitionId::new(topic.id, partition)) > 0
    }

    fn reassign(&mut self, context: &mut Context) {
        if !self.is_empty() && !self.is_assigning() {
            self.next_epoch(Rebalance::new(Cause::PartitionsWithheld), context);
        }
    }
}
