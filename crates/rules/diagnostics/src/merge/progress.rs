//! Derives the lag of groups from the leaders' lookups, or estimates it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::Pace;
use super::groups::{DraftGroup, earlier_read};
use crate::forecast::{forecast, size_limit};
use crate::group::{LagHistory, messages_behind};
use crate::history::{Day, Hour};
use crate::topic::{distance, known_sum, known_total};
use protocol::messages::LogPosition;

use crate::{
    Forecast, Group, GroupPartition, GroupTopic, HOUR_MS, Lag, LogExtent, Lookup, Point, Progress, Reason, Topic,
};

/// A position to look up, and the partition of a group that needs the result.
pub(super) struct Question {
    pub(super) position: LogPosition,
    /// The indexes of the group, of its topic and of the partition.
    place: [usize; 3],
    /// The rank within the group, and whether the previous sample had the timestamp.
    priority: (usize, bool),
}

impl Question {
    pub(super) fn answer(&self, groups: &mut [DraftGroup], lookup: Lookup) {
        let [group, topic, partition] = self.place;
        groups[group].group.topics[topic].partitions[partition].lookup = lookup;
    }
}

/// Returns the questions by leader. A leader limits its reads from disk, so each group's worst partition precedes all
/// second worst.
pub(super) fn questions(groups: &[DraftGroup], topics: &[Arc<Topic>]) -> BTreeMap<i32, Vec<Question>> {
    let mut by_leader = BTreeMap::<i32, Vec<Question>>::new();
    let mut open = Vec::new();
    for (group_index, draft) in groups.iter().enumerate() {
        open.extend(unanswered(&draft.group));
        open.sort_by_key(|(_, _, read)| Reverse(read.messages_behind));
        for (rank, (topic_index, index, read)) in open.drain(..).enumerate() {
            let topic = &topics[draft.group.topics[topic_index].topic_index];
            let Some(leader) = topic.partition(read.partition).and_then(|partition| partition.leader) else { continue };
            let before = || earlier_read(draft.before.as_deref(), topic)?.partition(read.partition);
            let was_known = || before().is_some_and(|before| before.lookup != Lookup::Skipped);
            let is_cold = topic.partition(read.partition).is_some_and(|it| read.oldest < it.memory_offset);
            by_leader.entry(leader).or_default().push(Question {
                position: LogPosition { topic_id: topic.id, partition: read.partition, offset: read.oldest },
                place: [group_index, topic_index, index],
                priority: if is_cold { (rank + 1, was_known()) } else { (0, false) },
            });
        }
    }

    for questions in by_leader.values_mut() {
        questions.sort_by_key(|question| question.priority);
    }
    by_leader
}

fn unanswered(group: &Group) -> impl Iterator<Item = (usize, usize, &GroupPartition)> {
    let all = group.topics.iter().enumerate().flat_map(|(topic_index, topic)| {
        topic.partitions.iter().enumerate().map(move |(index, read)| (topic_index, index, read))
    });
    all.filter(|(_, _, read)| read.lookup == Lookup::Skipped && read.messages_behind.is_some())
}

/// Completes a group. `before_ms` is the time of the previous sample.
pub(super) fn finish(draft: DraftGroup, topics: &[Arc<Topic>], before_ms: i64, now_ms: i64) -> Group {
    let DraftGroup { mut group, before } = draft;
    let has_members = !group.members.is_empty();
    for read in &mut group.topics {
        let topic = &topics[read.topic_index];
        let before = earlier_read(before.as_deref(), topic);
        set_lags(read, topic, before, now_ms - before_ms, now_ms);
        sum(read, before, before_ms, now_ms);

        read.size_limit = size_limit(read, topic);
        read.progress.forecast = match lost_messages(read) {
            0 => forecast(read, has_members, now_ms),
            messages => Forecast::LostMessages { messages },
        };
        read.lost_since_ms = before.and_then(|before| match before.progress.forecast {
            Forecast::LostMessages { .. } => before.lost_since_ms,
            _ => Some(before_ms),
        });
    }

    group.progress = Progress::of_topics(&group.topics, has_members);
    group
}

fn set_lags(read: &mut GroupTopic, topic: &Topic, before: Option<&GroupTopic>, elapsed_ms: i64, now_ms: i64) {
    for read in &mut read.partitions {
        let log = topic.partition(read.partition).and_then(|partition| partition.log.as_ref());
        let before = before.and_then(|before| before.partition(read.partition));
        let unmoved = before.filter(|before| before.committed_offset == read.committed_offset);
        read.first_unread = first_unread(read, log, unmoved);
        read.pace = Pace::next(read, before, now_ms);

        // A new commit can be younger than the reading of its log.
        let is_beyond_end = unmoved.is_some() && log.is_some_and(|log| read.position > log.next_offset);
        read.lag = match (read.committed_offset, read.messages_behind, read.lookup) {
            _ if read.is_unanswered => Lag::Unknown { reason: Reason::ShareCoordinatorUnavailable },
            // The draft has decided what the missing commit means.
            (None, ..) => read.lag,
            (_, None, _) => Lag::Unknown { reason: Reason::LeaderUnavailable },
            _ if is_beyond_end => Lag::Unknown { reason: Reason::OffsetBeyondEnd },
            (.., Lookup::NoMessage) => Lag::Exact { ms: 0 },
            (.., Lookup::Message { timestamp: ..0, .. }) => Lag::Unknown { reason: Reason::NoTimestamp },
            (.., Lookup::Message { timestamp, .. }) => {
                let ms = now_ms.saturating_sub(timestamp).max(0);
                match read.pace.and_then(|pace| pace.since_append_ms(timestamp, now_ms)) {
                    Some(ms) => Lag::About { ms },
                    None if read.is_estimated => Lag::About { ms },
                    None => Lag::Exact { ms },
                }
            }
            (.., Lookup::Skipped) => {
                let estimate = log.and_then(|log| estimate_ms(read, log, before, elapsed_ms, now_ms));
                estimate.map_or(Lag::Unknown { reason: Reason::NotMeasuredYet }, |ms| Lag::About { ms })
            }
        };
        if is_beyond_end {
            read.messages_behind = None;
        }
    }
}

/// Most consumers commit the offset after their last message, which can be a transaction marker.
/// Its deletion is no loss.
fn first_unread(read: &GroupPartition, log: Option<&LogExtent>, unmoved: Option<&GroupPartition>) -> Option<i64> {
    let earlier = unmoved.and_then(|before| before.first_unread);
    let has_gap = earlier.max(read.committed_offset) < Some(read.position);
    match read.lookup {
        Lookup::NoMessage if !has_gap => earlier.max(log.map(|log| log.next_offset)),
        Lookup::Message { .. } if !has_gap => earlier.max(Some(read.position)),
        _ => earlier,
    }
}

/// Scales the previous lag, or divides the unread messages by the rate.
/// The next message is never younger than the last append.
fn estimate_ms(
    read: &GroupPartition,
    log: &LogExtent,
    before: Option<&GroupPartition>,
    elapsed_ms: i64,
    now_ms: i64,
) -> Option<i64> {
    let unread = distance(read.oldest, log.next_offset) as f64;
    let scaled = before.filter(|before| before.messages_behind > Some(0)).and_then(|before| {
        let since_then = distance(before.oldest, log.next_offset).max(1) as f64;
        Some((before.lag.ms()? as f64 + elapsed_ms as f64) * unread / since_then)
    });
    let by_rate = || read.produced_per_second.filter(|rate| *rate > 0.0).map(|rate| unread * 1e3 / rate);
    let at_least = log.last_append_ms.map(|at_ms| now_ms.saturating_sub(at_ms));
    scaled.or_else(by_rate).map(|ms| ms as i64).max(at_least).map(|ms| ms.max(0))
}

fn sum(read: &mut GroupTopic, before: Option<&GroupTopic>, before_ms: i64, now_ms: i64) {
    let all = || read.partitions.iter();
    let lag = Lag::worst(all().map(|partition| partition.lag));
    let history = before.map(|before| before.history.clone()).unwrap_or_default().with(lag, before_ms, now_ms);
    read.progress = Progress {
        lag,
        last_hour_ms: lag.ms().zip(history.an_hour_before(now_ms)).map(|(ms, earlier)| ms - earlier as i64),
        messages_behind: messages_behind(all()),
        consumed_per_second: known_sum(all().map(|partition| partition.consumed_per_second)),
        produced_per_second: known_sum(all().map(|partition| partition.produced_per_second)),
        ..Progress::UNKNOWN
    };
    read.history = history;
}

fn lost_messages(read: &GroupTopic) -> u64 {
    let lost = |partition: &GroupPartition| {
        let gap = distance(partition.committed_offset?.max(partition.first_unread.unwrap_or(0)), partition.position);
        // A single offset that no sample has seen is probably a transaction marker.
        let unread = Some(gap).filter(|gap| *gap > 1 || partition.first_unread.is_some());
        // No figure says how many further messages a share group had left among the complete ones.
        let has_lost_oldest = partition.overtaken.is_some_and(|offset| offset < partition.oldest);
        unread.max(has_lost_oldest.then_some(1))
    };
    known_total(read.partitions.iter().map(lost)).unwrap_or(0)
}

impl LagHistory {
    fn with(mut self, lag: Lag, before_ms: i64, now_ms: i64) -> LagHistory {
        let value = lag.ms().map(|ms| ms as f64);
        if self.first.is_none() {
            self.first = value.map(|value| Point { at_ms: now_ms, value });
            return self;
        }
        if Hour::is_due(before_ms, now_ms) {
            self.hour = self.hour.with(now_ms, value);
        }
        if Day::is_due(before_ms, now_ms) {
            self.day = self.day.with(now_ms, value);
        }
        self
    }

    fn an_hour_before(&self, now_ms: i64) -> Option<f64> {
        let first = self.first.filter(|first| first.at_ms < now_ms)?;
        Some(if first.at_ms > now_ms - HOUR_MS { first.value } else { self.hour.points().next()?.value })
    }
}
