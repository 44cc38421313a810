//! Withholds the new partitions of a topic that has [grown and keeps the order of keys](metadata::growth).

use std::collections::BTreeMap;

use diagnostics::{ShareOffset, WithheldPartition};
use metadata::growth::{Growth, Parent, Reader};
use metadata::{Image, Topic};

use super::{PartitionSet, Withholding};
use crate::SavedGroup;
use crate::context::Context;
use crate::offsets::start_at_zero;

impl Withholding {
    /// The partitions of a topic whose keys have older records that the group has not read.
    pub fn behind_parents(&self, group_id: &str, topic: &Topic, context: &Context) -> Vec<i32> {
        let awaited =
            self.awaited_parents(&context.catalog.image, topic, context.saved.get(group_id), context.now.wall_ms);
        awaited.into_keys().collect()
    }

    /// The same partitions, each with the parent that the group must read first.
    pub(super) fn awaited_parents(
        &self,
        image: &Image,
        topic: &Topic,
        saved: Option<&SavedGroup>,
        now_ms: i64,
    ) -> BTreeMap<i32, Parent> {
        let Some(growth) = Growth::of(image, topic) else { return BTreeMap::new() };
        let offset = |partition| Some(saved?.offsets.get(&topic.name, partition)?.offset);
        let reader = Reader { now_ms, started_ms: self.started_ms, offset: &offset };
        topic.partitions().filter_map(|(number, _)| Some((number, growth.awaited(number, reader)?))).collect()
    }

    /// Without an offset, `auto.offset.reset=latest` would skip the records that arrive while the partition is
    /// withheld.
    pub(super) fn start_withheld_at_zero(&self, group_id: &str, withheld: &PartitionSet, context: &mut Context) {
        let catalog = context.catalog;
        for topic in withheld.topic_names().filter_map(|name| catalog.image.topics.by_name(name)) {
            start_at_zero(group_id, topic, self.behind_parents(group_id, topic, context), context);
        }
    }
}

/// Returns the partitions that wait for a parent in a share group with key order, ordered by topic and number.
/// Their leaders withhold them.
pub fn withheld_share_partitions(image: &Image, progress: &[(String, Vec<ShareOffset>)]) -> Vec<WithheldPartition> {
    let mut withheld = Vec::new();
    for (topic, offsets) in progress.iter().filter_map(|(name, offsets)| Some((image.topics.by_name(name)?, offsets))) {
        let Some(growth) = Growth::of(image, topic) else { continue };

        let starts: BTreeMap<_, _> = offsets.iter().map(|offset| (offset.partition, offset.start_offset)).collect();
        // A leader also waits for a parent without a start offset, so the times do not matter.
        let offset = |partition| Some(starts.get(&partition).copied().flatten().unwrap_or(0));
        let reader = Reader { now_ms: 0, started_ms: 0, offset: &offset };

        for (partition, _) in topic.partitions() {
            let Some(awaited) = growth.awaited(partition, reader) else { continue };
            let parent = Some((awaited.partition, awaited.step.due_ms()));
            withheld.push(WithheldPartition { topic: topic.name.clone(), partition, parent });
        }
    }
    withheld.sort_by(|a, b| a.topic.cmp(&b.topic));
    withheld
}
