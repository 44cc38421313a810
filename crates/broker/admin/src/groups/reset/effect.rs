//! The effect of a reset in a partition. Pure.

use std::ops::Range;

use protocol::TopicPartition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{PartitionOffsets, Scenario, Target};
use crate::Count;
use crate::count::length;

/// The new offset of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OffsetChange {
    /// The topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The committed offset before the reset; `null` if there is none.
    pub current_offset: Option<i64>,
    /// The offset that the group reads next.
    pub new_offset: i64,
}

/// The new offset of a partition, with its effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct OffsetEffect {
    /// The offsets.
    #[serde(flatten)]
    pub change: OffsetChange,
    /// The number of unread messages that the group skips. Messages that are already deleted do not count.
    pub skipped: u64,
    /// The number of messages that the group reads again.
    pub repeated: u64,
    /// If it is false, `skipped` and `repeated` are upper limits.
    pub is_exact: bool,
    /// An upper limit for the messages that the group has to read after the reset.
    pub remaining: u64,
    /// Whether the requested offset is outside the log, so that the nearest valid offset replaces it.
    pub is_adjusted: bool,
    /// How the new offset relates to the requested one.
    #[serde(skip)]
    pub target: Target,
    /// The offsets between the old position and the new one.
    #[serde(skip)]
    pub(super) passed: Range<i64>,
}

impl OffsetChange {
    /// Returns the topic and the partition.
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

impl OffsetEffect {
    /// Returns `skipped` or `repeated` with its precision.
    pub fn count(&self, messages: u64) -> Count {
        Count { messages, is_exact: self.is_exact || messages == 0 }
    }

    /// Replaces the upper limit with the count of the passed records.
    pub(super) fn narrow(&mut self, passed: Count) {
        self.skipped = self.skipped.min(passed.messages);
        self.repeated = self.repeated.min(passed.messages);
        // Without a commit, the consumer's `auto.offset.reset` decides whether it would have read them.
        self.is_exact = passed.is_exact && (self.change.current_offset.is_some() || passed.messages == 0);
    }
}

/// Returns the effect of a scenario, with upper limits. `None` for a shift without a committed offset.
pub(super) fn effect(
    topic: String,
    partition: i32,
    known: PartitionOffsets,
    scenario: Scenario,
) -> Option<OffsetEffect> {
    let target = known.target(scenario)?;
    let new_offset = target.offset();
    let start = known.nearest(known.committed.unwrap_or(known.earliest));
    let end = known.nearest(new_offset);
    Some(OffsetEffect {
        change: OffsetChange { topic, partition, current_offset: known.committed, new_offset },
        skipped: length(&(start..end)),
        repeated: length(&(end..start)),
        is_exact: false,
        remaining: length(&(end..known.latest)),
        is_adjusted: matches!(target, Target::Nearest(..)),
        target,
        passed: start.min(end)..start.max(end),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: PartitionOffsets =
        PartitionOffsets { earliest: 10, latest: 20, committed: Some(15), at_time: Some(12) };

    /// Returns the new offset, and the skipped and repeated messages.
    fn outcome(position: PartitionOffsets, scenario: Scenario) -> Option<(i64, u64, u64)> {
        effect("t".to_owned(), 0, position, scenario).map(|it| (it.change.new_offset, it.skipped, it.repeated))
    }

    #[test]
    fn each_target_determines_the_offset_and_the_effect() {
        assert_eq!(outcome(POSITION, Scenario::ToEarliest), Some((10, 0, 5)));
        assert_eq!(outcome(POSITION, Scenario::ToLatest), Some((20, 5, 0)));
        assert_eq!(outcome(POSITION, Scenario::ToOffset(15)), Some((15, 0, 0)));
        assert_eq!(outcome(POSITION, Scenario::ShiftBy(1)), Some((16, 1, 0)));
        assert_eq!(outcome(POSITION, Scenario::ToTime(7)), Some((12, 0, 3)));
        assert_eq!(outcome(PartitionOffsets { at_time: None, ..POSITION }, Scenario::ToTime(7)), Some((20, 5, 0)));
    }

    #[test]
    fn an_offset_outside_the_log_becomes_the_nearest_valid_offset() {
        assert_eq!(outcome(POSITION, Scenario::ShiftBy(i64::MAX)), Some((20, 5, 0)));
        assert_eq!(outcome(POSITION, Scenario::ToOffset(i64::MIN)), Some((10, 0, 5)));
        assert!(effect("t".to_owned(), 0, POSITION, Scenario::ToOffset(21)).unwrap().is_adjusted);
    }

    #[test]
    fn messages_that_do_not_exist_are_neither_skipped_nor_repeated() {
        assert_eq!(
            outcome(PartitionOffsets { committed: Some(3), ..POSITION }, Scenario::ToOffset(12)),
            Some((12, 2, 0))
        );
        assert_eq!(
            outcome(PartitionOffsets { committed: Some(99), ..POSITION }, Scenario::ToOffset(12)),
            Some((12, 0, 8))
        );
    }

    #[test]
    fn a_partition_without_a_committed_offset_cannot_be_shifted() {
        let position = PartitionOffsets { committed: None, ..POSITION };
        assert_eq!(outcome(position, Scenario::ShiftBy(1)), None);
        assert_eq!(outcome(position, Scenario::ToEarliest), Some((10, 0, 0)));
    }

    #[test]
    fn a_partition_without_a_committed_offset_can_lose_all_records_before_the_new_one() {
        let position = PartitionOffsets { committed: None, ..POSITION };
        let mut effect = effect("t".to_owned(), 0, position, Scenario::ToLatest).unwrap();
        effect.narrow(Count { messages: 5, is_exact: true });
        assert_eq!(effect.count(effect.skipped), Count::up_to(5));
    }
}
