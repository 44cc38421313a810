//! The effects of a reset, and its form. [`admin::groups::reset`] determines the new offsets.

use admin::groups::reset::{PartitionOffsets, Scenario, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The new offset of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(super) struct OffsetChange {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The committed offset before the reset; `null` if there is none.
    pub(super) current_offset: Option<i64>,
    pub(super) new_offset: i64,
}

/// The new offset of a partition, with its effect. Compaction and transaction markers make the real numbers smaller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct OffsetEffect {
    #[serde(flatten)]
    pub(super) change: OffsetChange,
    /// The number of unread messages that the group skips. Messages that are already deleted do not count.
    pub(super) skipped: u64,
    /// The number of messages that the group reads again.
    pub(super) repeated: u64,
    /// The number of messages that the group has to read after the reset.
    pub(super) remaining: u64,
    /// Whether the requested offset is outside the log, so that the nearest valid offset replaces it.
    pub(super) is_adjusted: bool,
}

/// Returns the effect of a scenario. `None` for a shift without a committed offset.
pub(super) fn effect(
    topic: String,
    partition: i32,
    known: PartitionOffsets,
    scenario: Scenario,
) -> Option<OffsetEffect> {
    let target = known.target(scenario)?;
    let new_offset = target.offset();
    let start = known.committed.map_or(new_offset, |offset| known.nearest(offset));
    Some(OffsetEffect {
        change: OffsetChange { topic, partition, current_offset: known.committed, new_offset },
        skipped: distance(start, new_offset),
        repeated: distance(new_offset, start),
        remaining: distance(new_offset, known.latest),
        is_adjusted: matches!(target, Target::Nearest(..)),
    })
}

fn distance(from: i64, to: i64) -> u64 {
    to.saturating_sub(from).max(0).unsigned_abs()
}

/// Encodes changes for a form: for each topic its name and three numbers for each partition.
/// Forms do not escape these separators.
pub(super) fn encode(effects: &[OffsetEffect]) -> String {
    let mut topics = Vec::new();
    for of_topic in effects.chunk_by(|a, b| a.change.topic == b.change.topic) {
        let mut text = of_topic[0].change.topic.clone();
        for OffsetEffect { change, .. } in of_topic {
            text += &format!(" {} {} {}", change.partition, change.current_offset.unwrap_or(-1), change.new_offset);
        }
        topics.push(text);
    }
    topics.join("*")
}

/// Decodes the result of [`encode`].
pub(super) fn decode(text: &str) -> Option<Vec<OffsetChange>> {
    let mut changes = Vec::new();
    for part in text.split('*') {
        let (topic, numbers) = part.split_once(' ').filter(|(topic, _)| topic.len() <= TOPIC_BYTES_MAX)?;
        let mut numbers = numbers.split(' ').map(|word| word.parse::<i64>().ok());
        while let Some(partition) = numbers.next() {
            let partition = partition?.try_into().ok()?;
            let current = numbers.next()??;
            let new_offset = numbers.next()??;
            let current_offset = (current >= 0).then_some(current);
            changes.push(OffsetChange { topic: topic.to_owned(), partition, current_offset, new_offset });
            if changes.len() > PARTITIONS_MAX {
                return None;
            }
        }
    }
    Some(changes)
}

/// The number of partitions in a reset. Its form fits into a request.
pub(super) const PARTITIONS_MAX: usize = 100_000;
const TOPIC_BYTES_MAX: usize = 249;

/// Parses a list such as `0, 2`. Returns each number once, in ascending order.
pub(super) fn parse_partitions(text: &str) -> Option<Vec<i32>> {
    let mut numbers: Vec<i32> = text.split(',').map(|word| word.trim().parse().ok()).collect::<Option<_>>()?;
    numbers.sort_unstable();
    numbers.dedup();
    Some(numbers)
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
    fn encoded_changes_can_be_decoded() {
        let effect = |topic: &str, partition, committed| {
            effect(topic.to_owned(), partition, PartitionOffsets { committed, ..POSITION }, Scenario::ToLatest).unwrap()
        };
        let effects = [effect("a.b", 0, Some(0)), effect("a.b", 1, None), effect("7", 3, Some(i64::MAX))];
        assert_eq!(decode(&encode(&effects)), Some(effects.map(|effect| effect.change).to_vec()));
    }

    #[test]
    fn damaged_changes_are_rejected() {
        for text in ["", "t", "t ", "t 0 1", "t 0 1 2 3", "t 0 1 x", "t 0 1 2*", "t 9999999999 1 2"] {
            assert_eq!(decode(text), None, "{text}");
        }
    }

    #[test]
    fn a_list_of_partitions_contains_only_numbers() {
        assert_eq!(parse_partitions("2, 0,2"), Some(vec![0, 2]));
        assert_eq!(parse_partitions("1-3"), None);
    }
}
