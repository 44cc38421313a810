//! The memory of committed and pending offsets.

use super::{OffsetKey, Offsets};
use crate::context::Context;
use crate::{CommittedOffset, Record, SavedGroup};

/// The tree for the partitions of a topic.
const TOPIC_BYTES: usize = 1_024;
/// A committed offset without its metadata.
const OFFSET_BYTES: usize = 144;
/// The list of a pending offset, and its key in the index of transactions.
const PENDING_BYTES: usize = 512;
/// Shorter metadata counts with this size, so that small changes need no room.
const METADATA_BYTES_MIN: usize = 32;

fn offset_bytes(offset: &CommittedOffset) -> usize {
    OFFSET_BYTES + offset.metadata.len().max(METADATA_BYTES_MIN)
}

fn pending_bytes(group_id: &str, topic: &str, offset: Option<&CommittedOffset>) -> usize {
    PENDING_BYTES + group_id.len() + topic.len() + offset.map_or(0, offset_bytes)
}

impl<T> Offsets<T> {
    fn topic_bytes(&self, topic: &str) -> usize {
        if self.0.contains_key(topic) { TOPIC_BYTES + topic.len() } else { 0 }
    }
}

impl SavedGroup {
    /// Returns the memory that a change of this key can affect.
    pub(super) fn offset_bytes_at(&self, OffsetKey { group_id, topic, partition }: &OffsetKey) -> usize {
        let pending = self.pending.get(topic, *partition).into_iter().flatten();
        self.offsets.topic_bytes(topic)
            + self.pending.topic_bytes(topic)
            + self.offsets.get(topic, *partition).map_or(0, offset_bytes)
            + pending.map(|pending| pending_bytes(group_id, topic, pending.offset.as_ref())).sum::<usize>()
    }
}

/// Returns the most bytes that the records of a commit add to their group.
pub(super) fn growth(group_id: &str, records: &[Record], context: &Context) -> usize {
    let absent = SavedGroup::default();
    let saved = context.saved.get(group_id).unwrap_or(&absent);

    let mut bytes = 0;
    let mut previous_topic = None;
    for record in records {
        let Record::Offset { topic, partition, value: Some(offset), producer, .. } = record else { continue };
        let (topic_bytes, added) = if producer.is_some() {
            (saved.pending.topic_bytes(topic), pending_bytes(group_id, topic, Some(offset)))
        } else {
            let replaced = saved.offsets.get(topic, *partition).map_or(0, offset_bytes);
            (saved.offsets.topic_bytes(topic), offset_bytes(offset).saturating_sub(replaced))
        };

        bytes += added;
        if topic_bytes == 0 && previous_topic != Some(topic) {
            bytes += TOPIC_BYTES + topic.len();
        }
        previous_topic = Some(topic);
    }
    bytes
}
