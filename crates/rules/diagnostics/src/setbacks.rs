//! The events that set a group back: members that drop out, and commits that move backward. They happen between two
//! samples, so the broker of the coordinator remembers them.
//! The log does not store them, so a new coordinator starts without any.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Client, DAY_MS, MINUTE_MS, Obstacles, Rebalance, RewoundPartition, TOPIC_NAME_BYTES_MAX};

/// A member that stayed longer than this did not drop out: a deployment replaces such members.
/// Older dropouts are forgotten.
pub const DROPOUT_WINDOW_MS: i64 = 30 * MINUTE_MS;
/// Two dropouts can be a deployment and its rollback.
pub(crate) const DROPOUTS_MIN: usize = 3;
const DROPOUTS_MAX: usize = 16;
/// The limit for the memory of a [`SetbackBook`].
const BOOK_BYTES_MAX: usize = 8 << 20;
/// A dropout or the author of a rewind, with texts of the largest size.
const EVENT_BYTES: usize = 2_048;
/// A rewound partition, without the name of its topic.
const PARTITION_BYTES: usize = 64;

/// A member that left or timed out soon after it had joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropout {
    /// The member, the cause and the time.
    pub event: Rebalance,
    /// The time at which the member joined.
    pub joined_ms: i64,
    /// The time of its last heartbeat.
    pub heard_ms: i64,
    /// Whether the member exceeded `max.poll.interval.ms`, as far as the coordinator can tell.
    pub exceeds_poll_interval: bool,
    /// The topics to which it subscribed. A [`SetbackBook`] keeps only those of the last dropout.
    pub topics: Vec<String>,
}

/// Commits that moved offsets backward.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    /// The client of the last such commit.
    pub author: Client,
    /// Whether that client was a member.
    pub by_member: bool,
    /// The time of that commit.
    pub at_ms: i64,
    /// The partitions. A [`SetbackBook`] orders them by topic and number.
    pub partitions: Vec<RewoundPartition>,
}

/// The recent setbacks of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setbacks {
    /// Oldest first. Each of these members joined after the end of the member before.
    pub dropouts: Vec<Dropout>,
    /// The rewinds since the group last went a day without a setback.
    pub rewind: Option<Rewind>,
}

/// The setbacks of the groups that a broker coordinates.
/// If its memory is full, it forgets the groups with the oldest setbacks.
#[derive(Debug, Default)]
pub struct SetbackBook {
    groups: BTreeMap<Arc<str>, Setbacks>,
    bytes: usize,
}

impl SetbackBook {
    /// Returns the setbacks of a group, unless the last of them is older than a day.
    pub fn of(&self, group: &str, now_ms: i64) -> Option<&Setbacks> {
        self.groups.get(group).filter(|setbacks| setbacks.last_ms() >= now_ms.saturating_sub(DAY_MS))
    }

    /// Adds a dropout, and forgets those outside [`DROPOUT_WINDOW_MS`]. Members that ran at the same time count once,
    /// because a single deployment ends all of them.
    pub fn note_dropout(&mut self, group: Arc<str>, mut dropout: Dropout) {
        dropout.topics.retain(|topic| topic.len() <= TOPIC_NAME_BYTES_MAX);
        let now_ms = dropout.event.at_ms;
        self.change(group, now_ms, |Setbacks { dropouts, .. }| {
            dropouts.retain(|earlier| earlier.event.at_ms >= now_ms.saturating_sub(DROPOUT_WINDOW_MS));
            if dropouts.last().is_none_or(|last| last.heard_ms <= dropout.joined_ms) {
                if let Some(last) = dropouts.last_mut() {
                    last.topics = Vec::new();
                }
                dropouts.push(dropout);
            }
            dropouts.drain(..dropouts.len().saturating_sub(DROPOUTS_MAX));
        });
    }

    /// Adds a rewind. Each member commits its own partitions, so the partitions of earlier rewinds stay, with their
    /// highest offsets.
    pub fn note_rewind(&mut self, group: Arc<str>, mut rewind: Rewind) {
        self.change(group, rewind.at_ms, |setbacks| {
            let all = &mut rewind.partitions;
            all.extend(setbacks.rewind.take().into_iter().flat_map(|earlier| earlier.partitions));
            all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            all.dedup_by(|earlier, newer| {
                let is_same = (&earlier.topic, earlier.partition) == (&newer.topic, newer.partition);
                if is_same {
                    newer.from_offset = newer.from_offset.max(earlier.from_offset);
                }
                is_same
            });
            setbacks.rewind = Some(rewind);
        });
    }

    fn change(&mut self, group: Arc<str>, now_ms: i64, change: impl FnOnce(&mut Setbacks)) {
        let is_recent = self.of(&group, now_ms).is_some();
        let earlier = self.remove(&group);
        let mut setbacks = if is_recent { earlier.unwrap_or_default() } else { Setbacks::default() };
        change(&mut setbacks);

        self.bytes += setbacks.bytes(&group);
        self.groups.insert(group, setbacks);
        if self.bytes > BOOK_BYTES_MAX {
            self.forget_older_half();
        }
    }

    fn forget_older_half(&mut self) {
        let mut by_age: Vec<_> = self.groups.iter().map(|(id, setbacks)| (setbacks.last_ms(), id.clone())).collect();
        by_age.sort_unstable();
        for (_, group) in by_age {
            if self.bytes > BOOK_BYTES_MAX / 2 {
                self.remove(&group);
            }
        }
    }

    fn remove(&mut self, group: &str) -> Option<Setbacks> {
        self.groups.remove(group).inspect(|setbacks| self.bytes -= setbacks.bytes(group))
    }
}

impl Setbacks {
    fn last_ms(&self) -> i64 {
        let rewound_ms = self.rewind.as_ref().map(|rewind| rewind.at_ms);
        self.dropouts.last().map(|dropout| dropout.event.at_ms).max(rewound_ms).unwrap_or(0)
    }

    fn bytes(&self, group: &str) -> usize {
        let partitions = self.rewind.iter().flat_map(|rewind| &rewind.partitions);
        let topics = self.dropouts.iter().flat_map(|dropout| &dropout.topics);
        group.len()
            + topics.map(|topic| size_of::<String>() + topic.len()).sum::<usize>()
            + (self.dropouts.len() + 1) * EVENT_BYTES
            + partitions.map(|rewound| PARTITION_BYTES + rewound.topic.len()).sum::<usize>()
    }

    /// Returns the dropouts of a loop that still continues: the next dropout is not overdue yet. A restart can wait
    /// twice as long as the one before, as in Kubernetes.
    pub(crate) fn current_dropouts(&self, now_ms: i64) -> &[Dropout] {
        let times = || self.dropouts.iter().map(|dropout| dropout.event.at_ms);
        let pause_ms = times().zip(times().skip(1)).map(|(earlier, later)| later.saturating_sub(earlier)).max();
        let due_ms =
            pause_ms.zip(times().next_back()).map(|(ms, last_ms)| last_ms.saturating_add(ms.saturating_mul(2)));
        if due_ms > Some(now_ms.saturating_sub(MINUTE_MS / 4)) { &self.dropouts } else { &[] }
    }
}

impl Obstacles {
    /// Whether nothing shows that the group needs its offsets of a topic.
    /// Members that drop out again and again may never reach their first commit.
    pub(crate) fn is_dormant(&self, topic: &str, now_ms: i64) -> bool {
        self.dormant_topics.iter().any(|it| it == topic) && self.dropout_loop(now_ms).is_none()
    }

    /// Returns the last dropout, if members still drop out again and again.
    pub(crate) fn dropout_loop(&self, now_ms: i64) -> Option<&Dropout> {
        self.setbacks.current_dropouts(now_ms).get(DROPOUTS_MIN - 1..)?.last()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dropout(at_ms: i64) -> Dropout {
        Dropout {
            event: Rebalance { at_ms, ..Rebalance::default() },
            joined_ms: at_ms - 1,
            heard_ms: at_ms,
            ..Dropout::default()
        }
    }

    fn rewind(partition: i32, from_offset: i64, to_offset: i64) -> Rewind {
        Rewind {
            partitions: vec![RewoundPartition { topic: "t".into(), partition, from_offset, to_offset }],
            ..Rewind::default()
        }
    }

    #[test]
    fn a_second_rewind_keeps_the_offsets_before_the_first() {
        let mut book = SetbackBook::default();
        for rewind in [rewind(1, 90, 50), rewind(0, 70, 0), rewind(1, 60, 10)] {
            book.note_rewind("g".into(), rewind);
        }
        let partitions = &book.of("g", 0).unwrap().rewind.as_ref().unwrap().partitions;
        let offsets: Vec<_> = partitions.iter().map(|it| (it.partition, it.from_offset, it.to_offset)).collect();
        assert_eq!(offsets, [(0, 70, 0), (1, 90, 10)]);
    }

    #[test]
    fn a_loop_ends_when_its_next_dropout_is_overdue() {
        let setbacks = Setbacks { dropouts: [0, 10_000, 30_000].map(dropout).into(), rewind: None };
        assert_eq!([80_000, 90_000].map(|now_ms| setbacks.current_dropouts(now_ms).len()), [3, 0]);
    }

    #[test]
    fn a_deployment_is_a_single_dropout() {
        let mut book = SetbackBook::default();
        for at_ms in 1..10 {
            book.note_dropout("g".into(), Dropout { joined_ms: 0, ..dropout(at_ms) });
        }
        assert_eq!(book.of("g", 0).unwrap().dropouts.len(), 1);
    }

    #[test]
    fn many_groups_and_many_dropouts_need_limited_memory() {
        let mut book = SetbackBook::default();
        for at_ms in 0..20_000 {
            book.note_dropout(at_ms.to_string().into(), dropout(at_ms));
            book.note_dropout("loop".into(), dropout(at_ms));
            assert!(book.bytes <= BOOK_BYTES_MAX);
        }
        assert_eq!((book.of("0", 0), book.of("loop", 0).map(|it| it.dropouts.len())), (None, Some(DROPOUTS_MAX)));
    }
}
