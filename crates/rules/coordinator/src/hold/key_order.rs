//! Holds the new partitions of a topic that has [grown and keeps the order of keys](metadata::growth).

use metadata::Topic;
use metadata::growth::{Growth, Reader};

use super::{Hold, PartitionSet};
use crate::context::Context;
use crate::offsets::start_at_zero;

impl Hold {
    /// The partitions of a topic whose keys have older records that the group has not read.
    pub(super) fn behind_parents(&self, group_id: &str, topic: &Topic, context: &Context) -> Vec<i32> {
        let Some(growth) = Growth::of(&context.catalog.image, topic) else { return Vec::new() };
        let saved = context.saved.get(group_id);
        let offset = |partition| Some(saved?.offsets.get(&topic.name, partition)?.offset);
        let reader = Reader { now_ms: context.now.wall_ms, started_ms: self.started_ms, offset: &offset };
        topic
            .partitions()
            .map(|(number, _)| number)
            .filter(|number| growth.awaited(*number, reader).is_some())
            .collect()
    }

    /// Without an offset, `auto.offset.reset=latest` would skip the records that arrive during the hold.
    pub(super) fn start_held_at_zero(&self, group_id: &str, withheld: &PartitionSet, context: &mut Context) {
        let catalog = context.catalog;
        for topic in withheld.topic_names().filter_map(|name| catalog.image.topics.by_name(name)) {
            start_at_zero(group_id, topic, self.behind_parents(group_id, topic, context), context);
        }
    }
}
