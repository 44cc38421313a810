//! The new offsets of a reset, and their effects. The rules are those of `kafka-consumer-groups --reset-offsets`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The rule for the new offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Oldest,
    Newest,
    Offset(i64),
    /// The committed offset plus this number, which can be negative.
    Shift(i64),
    /// The first message with at least this timestamp.
    Time(i64),
}

/// The offsets of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// The log start offset.
    pub(super) first: i64,
    /// The high watermark.
    pub(super) next: i64,
    pub(super) committed: Option<i64>,
    /// The first offset at or after [`Target::Time`].
    pub(super) at_time: Option<i64>,
}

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

impl Position {
    /// Returns the effect of a target. `None` if the target is a shift and there is no committed offset.
    pub(super) fn effect(self, topic: String, partition: i32, target: Target) -> Option<OffsetEffect> {
        let requested = match target {
            Target::Oldest => self.first,
            Target::Newest => self.next,
            Target::Offset(offset) => offset,
            Target::Shift(count) => self.committed?.saturating_add(count),
            Target::Time(_) => self.at_time.unwrap_or(self.next),
        };
        let new_offset = self.nearest(requested);
        let start = self.committed.map_or(new_offset, |offset| self.nearest(offset));
        Some(OffsetEffect {
            change: OffsetChange { topic, partition, current_offset: self.committed, new_offset },
            skipped: distance(start, new_offset),
            repeated: distance(new_offset, start),
            remaining: distance(new_offset, self.next),
            is_adjusted: new_offset != requested,
        })
    }

    fn nearest(self, offset: i64) -> i64 {
        offset.min(self.next).max(self.first)
    }
}

fn distance(from: i64, to: i64) -> u64 {
    to.saturating_sub(from).max(0).unsigned_abs()
}

/// Encodes changes for a form: for each topic its name and three numbers for each partition. Forms do not escape these separators.
pub(super) fn encode(effects: &[OffsetEffect]) -> String {
    let numbers = |OffsetEffect { change, .. }: &OffsetEffect| {
        format!(" {} {} {}", change.partition, change.current_offset.unwrap_or(-1), change.new_offset)
    };
    let topics = effects.chunk_by(|a, b| a.change.topic == b.change.topic);
    let topics =
        topics.map(|effects| effects[0].change.topic.clone() + &effects.iter().map(numbers).collect::<String>());
    topics.collect::<Vec<_>>().join("*")
}

/// Decodes the result of [`encode`].
pub(super) fn decode(text: &str) -> Option<Vec<OffsetChange>> {
    let mut changes = Vec::new();
    for part in text.split('*') {
        let (topic, numbers) = part.split_once(' ').filter(|(topic, _)| topic.len() <= TOPIC_BYTES_MAX)?;
        let mut numbers = numbers.split(' ').map(|word| word.parse::<i64>().ok());
        while let Some(partition) = numbers.next() {
            let (partition, current, new_offset) = (partition?.try_into().ok()?, numbers.next()??, numbers.next()??);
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

    const POSITION: Position = Position { first: 10, next: 20, committed: Some(15), at_time: Some(12) };

    /// Returns the new offset, and the skipped and repeated messages.
    fn outcome(position: Position, target: Target) -> Option<(i64, u64, u64)> {
        position.effect("t".to_owned(), 0, target).map(|it| (it.change.new_offset, it.skipped, it.repeated))
    }

    #[test]
    fn each_target_determines_the_offset_and_the_effect() {
        assert_eq!(outcome(POSITION, Target::Oldest), Some((10, 0, 5)));
        assert_eq!(outcome(POSITION, Target::Newest), Some((20, 5, 0)));
        assert_eq!(outcome(POSITION, Target::Offset(15)), Some((15, 0, 0)));
        assert_eq!(outcome(POSITION, Target::Shift(1)), Some((16, 1, 0)));
        assert_eq!(outcome(POSITION, Target::Time(7)), Some((12, 0, 3)));
        assert_eq!(outcome(Position { at_time: None, ..POSITION }, Target::Time(7)), Some((20, 5, 0)));
    }

    #[test]
    fn an_offset_outside_the_log_becomes_the_nearest_valid_offset() {
        assert_eq!(outcome(POSITION, Target::Shift(i64::MAX)), Some((20, 5, 0)));
        assert_eq!(outcome(POSITION, Target::Offset(i64::MIN)), Some((10, 0, 5)));
        assert!(POSITION.effect("t".to_owned(), 0, Target::Offset(21)).unwrap().is_adjusted);
    }

    #[test]
    fn messages_that_do_not_exist_are_neither_skipped_nor_repeated() {
        assert_eq!(outcome(Position { committed: Some(3), ..POSITION }, Target::Offset(12)), Some((12, 2, 0)));
        assert_eq!(outcome(Position { committed: Some(99), ..POSITION }, Target::Offset(12)), Some((12, 0, 8)));
    }

    #[test]
    fn a_partition_without_a_committed_offset_cannot_be_shifted() {
        let position = Position { committed: None, ..POSITION };
        assert_eq!(outcome(position, Target::Shift(1)), None);
        assert_eq!(outcome(position, Target::Oldest), Some((10, 0, 0)));
    }

    #[test]
    fn encoded_changes_can_be_decoded() {
        let effect = |topic: &str, partition, committed| {
            Position { committed, ..POSITION }.effect(topic.to_owned(), partition, Target::Newest).unwrap()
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
