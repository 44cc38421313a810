//! The figures of groups.

use std::sync::Arc;

use protocol::Uuid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::history::{Day, Hour, Point, combined};
use crate::merge::{CommitRate, Pace, Tenure};
use crate::topic::{distance, known_sum, known_total, numbered};
use crate::{BEHIND_MS, DAY_MS, Failing, Forecast, GroupIdCollision, Lag, Lookup, Obstacles, Reason, Waits};

/// The progress of a group in a topic, or in all its topics.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Progress {
    /// The largest lag of the partitions.
    pub lag: Lag,
    /// The change of the lag during the last hour, or since the first sample if that is younger. Positive if the lag grew.
    pub last_hour_ms: Option<i64>,
    /// The worst forecast of the topics.
    pub forecast: Forecast,
    /// The sum of the offsets between the committed offsets and the high watermarks, as Kafka's tools count it.
    /// `None` without a committed offset, if a leader did not answer, or if a partition lacks its first commit.
    pub messages_behind: Option<u64>,
    /// Messages a second by which the committed offsets advance.
    pub consumed_per_second: Option<f64>,
    /// Messages a second that producers add to the group's partitions.
    pub produced_per_second: Option<f64>,
}

/// The protocol by which a group's members get their partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GroupType {
    /// A member assigns the partitions, or the group only commits offsets.
    #[default]
    Classic,
    /// The coordinator assigns the partitions (KIP-848).
    Consumer,
    /// Several members can read a partition, and they acknowledge single messages (KIP-932).
    Share,
    /// The coordinator assigns the tasks of Kafka Streams (KIP-1071).
    Streams,
}

/// A consumer group, or another kind of group such as the workers of Kafka Connect.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The group id.
    pub id: Arc<str>,
    /// The type.
    pub group_type: GroupType,
    /// The id of the broker that coordinates the group.
    pub coordinator: i32,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    pub state: Arc<str>,
    /// The time at which the group entered this state.
    pub state_since_ms: Option<i64>,
    /// `consumer`, `connect` or another protocol type; empty for a group that only commits offsets.
    pub protocol_type: Arc<str>,
    /// The progress in all topics.
    pub progress: Progress,
    /// The topics with a committed offset or an assigned partition, ordered by name.
    pub topics: Vec<GroupTopic>,
    /// The members, ordered by client id.
    pub members: Vec<Member>,
    /// The coordinator's finding that two applications use the group.
    pub collision: Option<Box<GroupIdCollision>>,
    /// They can name topics that are missing in `topics`. No diagnosis contains such a topic.
    pub(crate) obstacles: Option<Box<Obstacles>>,
}

/// A topic that a group reads.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupTopic {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// `retention.ms` of the topic; `None` if it does not delete by age.
    pub retention_ms: Option<i64>,
    /// The time for which the topic still deletes nothing by age, because its oldest messages have arrived late.
    pub(crate) held_ms: i64,
    /// The progress in this topic.
    pub progress: Progress,
    /// The partitions with a committed offset or a member, ordered by number. Between two assignments, also others.
    pub partitions: Vec<GroupPartition>,
    /// The partition and the index of each member after the first, in this order. Only share groups have such members.
    pub(crate) further_members: Vec<(i32, u32)>,
    pub(crate) topic_id: Uuid,
    /// The index of the topic in the unrestricted sample.
    pub(crate) topic_index: usize,
    /// The time of the last sample before the group lost messages.
    pub(crate) lost_since_ms: Option<i64>,
    /// The time until the unread messages of a partition reach `retention.bytes`, and that setting.
    pub(crate) size_limit: Option<(i64, u64)>,
    pub(crate) history: LagHistory,
    /// The messages that a share group has recently given up without dead letters.
    pub(crate) dropped: u64,
}

/// The lag of earlier samples, in milliseconds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LagHistory {
    pub(crate) day: Day,
    pub(crate) hour: Hour,
    /// The time and the value of the first known lag.
    pub(crate) first: Option<Point>,
}

/// The place where a leader finds messages, from fast to slow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReadSource {
    /// The broker's own memory.
    Tail,
    /// The kernel's memory.
    PageCache,
    /// A segment file. No recent fetch shows whether it is cached.
    #[default]
    PageCacheOrDisk,
    /// The disk or the tier.
    Disk,
}

impl ReadSource {
    /// Returns the slowest source that has delivered bytes.
    pub fn slowest(tail_bytes: u64, page_cache_bytes: u64, disk_bytes: u64) -> ReadSource {
        match (tail_bytes, page_cache_bytes, disk_bytes) {
            (_, _, 1..) => ReadSource::Disk,
            (_, 1.., 0) => ReadSource::PageCache,
            (1.., 0, 0) => ReadSource::Tail,
            (0, 0, 0) => ReadSource::PageCacheOrDisk,
        }
    }
}

/// A partition that a group reads.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct GroupPartition {
    /// The number of the partition.
    pub partition: i32,
    /// The age of the next message. In a share group, the age of the oldest incomplete message.
    pub lag: Lag,
    /// The offsets between the committed offset and the high watermark.
    pub messages_behind: Option<u64>,
    /// Messages a second by which the committed offset advances.
    pub consumed_per_second: Option<f64>,
    /// Messages a second that producers add.
    pub produced_per_second: Option<f64>,
    /// The committed offset. In a share group, the start offset plus the number of later messages whose delivery is complete.
    pub committed_offset: Option<i64>,
    /// The stored start offset of a share group.
    pub start_offset: Option<i64>,
    /// The time of the last commit. A share group has none.
    pub committed_ms: Option<i64>,
    /// The source of the next message. Outside the tail, it is the slowest source of all the partition's readers in the last minute.
    /// `None` without a committed offset or a leader.
    pub reads_from: Option<ReadSource>,
    /// Whether that source can be the disk.
    pub reads_from_disk: Option<bool>,
    /// The index of the assigned member in the group's members. In a share group, the first of them.
    #[serde(skip)]
    pub member: Option<u32>,
    /// The offset of a share group's oldest incomplete message, if newer messages are complete.
    #[serde(skip)]
    pub overtaken: Option<i64>,
    /// Whether a share group's oldest incomplete message can lie at another offset than `oldest`.
    #[serde(skip)]
    pub(crate) is_estimated: bool,
    /// Whether the share coordinator did not answer.
    #[serde(skip)]
    pub(crate) is_unanswered: bool,
    #[serde(skip)]
    pub(crate) commit_rate: Option<CommitRate>,
    #[serde(skip)]
    pub(crate) pace: Option<Pace>,
    #[serde(skip)]
    pub(crate) tenure: Tenure,
    /// Whether a client has fetched from the partition since about the last commit, and can belong to the group.
    #[serde(skip)]
    pub(crate) is_fetched: bool,
    /// The committed offset, or the log start offset if that is larger. -1 if either is unknown.
    #[serde(skip)]
    pub(crate) position: i64,
    /// Like `position`, but `overtaken` takes the place of the committed offset.
    #[serde(skip)]
    pub(crate) oldest: i64,
    /// The next message at `oldest`.
    #[serde(skip)]
    pub(crate) lookup: Lookup,
    /// The first offset that can hold an unread message. `None` if no sample has seen the log at the committed offset.
    #[serde(skip)]
    pub(crate) first_unread: Option<i64>,
    /// `None` if the leader has not loaded the group's state.
    #[serde(skip)]
    pub(crate) waits: Option<Waits>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// The member id.
    pub member_id: String,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// `client.id`.
    pub client_id: String,
    /// The address of the client, without Kafka's leading slash.
    pub host: String,
    /// The name and version of the client library (KIP-511); `None` if the client sent none, or after the coordinator moved.
    pub software: Option<String>,
    /// The principal; `None` after the coordinator moved, until the member commits or joins.
    /// It travels between brokers, and the console omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub principal: Option<String>,
    /// The time at which the member joined; `None` after the coordinator moved.
    pub joined_ms: Option<i64>,
}

impl Group {
    /// Returns the group's figures for a topic.
    pub fn topic(&self, name: &str) -> Option<&GroupTopic> {
        self.topics.get(self.topics.binary_search_by(|read| (*read.topic).cmp(name)).ok()?)
    }

    /// Returns the member that reads a partition of this group.
    pub fn member_of(&self, partition: &GroupPartition) -> Option<&Member> {
        self.members.get(partition.member? as usize)
    }

    /// Returns the topics and partitions of the member with this index.
    pub fn assignment(&self, member: usize) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let held =
            self.partitions().filter(move |(topic, read)| topic.members_of(read).any(|index| index as usize == member));
        held.map(|(topic, read)| (&topic.topic, read.partition))
    }

    /// Returns the partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&GroupTopic, &GroupPartition)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// Returns the lag in milliseconds during the last 24 hours, oldest first.
    /// The last point is at `now_ms`, the time of the sample.
    pub fn lag_history(&self, now_ms: i64) -> Vec<Point> {
        let mut line = combined(self.topics.iter().flat_map(|topic| topic.history.day.points()), f64::max);
        let first = self.topics.iter().filter_map(|topic| topic.history.first).min_by_key(|first| first.at_ms);
        let is_shown =
            |first: &Point| first.at_ms > now_ms - DAY_MS && line.first().is_none_or(|next| first.at_ms < next.at_ms);
        if let Some(first) = first.filter(is_shown) {
            line.insert(0, first);
        }
        line.retain(|point| point.at_ms < now_ms);
        line.extend(self.progress.lag.ms().map(|ms| Point { at_ms: now_ms, value: ms as f64 }));
        line
    }

    /// Returns the number of failed messages that wait for their retry. `None` if the figure of a leader is missing.
    pub fn waiting(&self) -> Option<u64> {
        let of_partition = |read: &GroupPartition| match read.waits {
            Some(waits) => Some(waits.messages),
            None if self.has_backoff() && read.messages_behind != Some(0) => None,
            None => Some(0),
        };
        self.partitions().try_fold(0_u64, |sum, (_, read)| Some(sum.saturating_add(of_partition(read)?)))
    }

    pub(crate) fn has_backoff(&self) -> bool {
        self.obstacles.as_ref().is_some_and(|obstacles| obstacles.has_backoff)
    }

    /// Returns the topic and the partition with the worst of the messages that keep failing.
    pub(crate) fn most_failing(&self) -> Option<(&Arc<str>, i32, Failing)> {
        let all =
            self.partitions().filter_map(|(topic, read)| Some((&topic.topic, read.partition, read.waits?.failing?)));
        all.max_by_key(|(.., failing)| (failing.stops_partition, failing.deliveries))
    }

    /// Returns the topic in which a share group has recently dropped the most messages.
    pub(crate) fn most_dropped(&self) -> Option<&GroupTopic> {
        self.topics.iter().filter(|read| read.dropped > 0).max_by_key(|read| read.dropped)
    }

    /// Returns the group without the topics that a viewer may not describe.
    pub(crate) fn restricted(&self, is_visible: impl Fn(&str) -> bool) -> Group {
        let topics: Vec<_> = self.topics.iter().filter(|read| is_visible(&read.topic)).cloned().collect();
        Group {
            id: self.id.clone(),
            group_type: self.group_type,
            coordinator: self.coordinator,
            state: self.state.clone(),
            state_since_ms: self.state_since_ms,
            protocol_type: self.protocol_type.clone(),
            progress: Progress::of_topics(&topics, !self.members.is_empty()),
            topics,
            members: self.members.clone(),
            collision: self.collision.as_ref().map(|collision| Box::new(collision.restricted(&is_visible))),
            obstacles: self.obstacles.clone(),
        }
    }
}

impl GroupTopic {
    /// Returns the slowest source of all partitions.
    pub fn reads_from(&self) -> Option<ReadSource> {
        self.partitions.iter().filter_map(|read| read.reads_from).max()
    }

    /// Whether that source can be the disk.
    pub fn reads_from_disk(&self) -> Option<bool> {
        self.partitions.iter().filter_map(|read| read.reads_from_disk).max()
    }

    /// Returns the indexes of all members that read a partition of this topic.
    pub fn members_of(&self, read: &GroupPartition) -> impl Iterator<Item = u32> {
        let start = self.further_members.partition_point(|(number, _)| *number < read.partition);
        let further = self.further_members[start..].iter().take_while(|(number, _)| *number == read.partition);
        read.member.into_iter().chain(further.map(|(_, index)| *index))
    }

    /// Returns a partition by its number.
    pub fn partition(&self, number: i32) -> Option<&GroupPartition> {
        numbered(&self.partitions, number, |read| read.partition)
    }
}

impl GroupPartition {
    /// Returns the number of offsets that retention must keep for the group. It includes complete messages.
    pub(crate) fn needed_offsets(&self) -> Option<u64> {
        Some(self.messages_behind?.saturating_add(distance(self.oldest, self.position)))
    }

    /// Whether the lag comes from stragglers: messages that wait for a retry, or that newer ones have passed.
    /// The other messages are fewer than half of the needed offsets, and would not put the group behind.
    pub(crate) fn has_only_stragglers(&self) -> bool {
        let (Some(behind), Some(needed), Some(lag_ms)) = (self.messages_behind, self.needed_offsets(), self.lag.ms())
        else {
            return false;
        };

        let backlog = behind.saturating_sub(self.waits.map_or(0, |waits| waits.messages));
        let share = backlog as f64 / needed.max(1) as f64;
        behind > 0 && share < 0.5 && share * lag_ms as f64 <= BEHIND_MS as f64
    }
}

/// Returns the sum over the partitions that can have unread messages.
/// An unknown part makes the sum unknown, because it can have any size.
pub(crate) fn messages_behind<'a>(partitions: impl Iterator<Item = &'a GroupPartition>) -> Option<u64> {
    let counts = partitions.filter(|read| read.lag != Lag::NOT_STARTED).map(|read| read.messages_behind);
    counts.reduce(|sum, count| Some(sum?.saturating_add(count?)))?
}

impl Progress {
    pub(crate) const UNKNOWN: Progress = Progress {
        lag: Lag::Unknown { reason: Reason::NotMeasuredYet },
        last_hour_ms: None,
        forecast: Forecast::Unknown { reason: Reason::NotMeasuredYet },
        messages_behind: None,
        consumed_per_second: None,
        produced_per_second: None,
    };

    pub(crate) fn of_topics(topics: &[GroupTopic], has_members: bool) -> Progress {
        let all = || topics.iter().map(|topic| &topic.progress);
        let lag = Lag::worst(all().map(|progress| progress.lag));
        let earlier_ms = all().filter_map(|progress| Some(progress.lag.ms()? - progress.last_hour_ms?)).max();
        let lost = known_total(all().map(|progress| match progress.forecast {
            Forecast::LostMessages { messages } => Some(messages),
            _ => None,
        }));
        let worst = all().map(|progress| progress.forecast).max_by_key(|forecast| forecast.rank());
        let without_topics =
            if has_members { Forecast::Unknown { reason: Reason::NoCommittedOffset } } else { Forecast::NoMembers };
        Progress {
            lag,
            last_hour_ms: lag.ms().zip(earlier_ms).map(|(now, earlier)| now - earlier),
            forecast: lost.map(|messages| Forecast::LostMessages { messages }).or(worst).unwrap_or(without_topics),
            messages_behind: messages_behind(topics.iter().flat_map(|topic| &topic.partitions)),
            consumed_per_second: known_sum(all().map(|progress| progress.consumed_per_second)),
            produced_per_second: known_sum(all().map(|progress| progress.produced_per_second)),
        }
    }
}
