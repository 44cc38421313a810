//! The causes of lag, with the figures that their remedies need.
//! [`Sample::diagnosis`](crate::Sample::diagnosis) has the rules.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The reason why a group is behind.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Diagnosis {
    /// No consumer runs.
    NoMembers {
        /// The time of the group's last commit.
        committed_ms: Option<i64>,
    },
    /// The group waits at the last stable offset. With `isolation.level=read_committed`, it cannot read on until a transaction ends.
    OpenTransaction {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The last stable offset, at which the transaction starts.
        offset: i64,
        /// The id of the transaction's producer.
        producer_id: i64,
        /// `None` if no coordinator knows the transaction, or if the viewer may not describe the id.
        transactional_id: Option<String>,
        /// The start of the transaction.
        since_ms: Option<i64>,
        /// The time at which the coordinator aborts the transaction. `None` if no coordinator that answered knows the transaction.
        expires_ms: Option<i64>,
    },
    /// A commit moved offsets backward, and the group has not reached the earlier offsets again.
    Rewind {
        /// The client that committed.
        author: Client,
        /// Whether the author was a member of the group. Otherwise, it was a tool or a consumer that assigns its own partitions.
        by_member: bool,
        /// The time of the commit.
        at_ms: i64,
        /// The number of offsets by which the partitions moved back.
        messages: u64,
        /// The part of `messages` that the group has not read again yet.
        messages_left: u64,
        /// The partitions that are still below their earlier offset, ordered by topic and number. Never empty.
        partitions: Vec<RewoundPartition>,
    },
    /// The members wait for a new assignment.
    Rebalancing {
        /// The start of the rebalance.
        since_ms: Option<i64>,
        /// Its cause; `None` after the coordinator moved.
        last: Option<Rebalance>,
    },
    /// At least three members in a row dropped out of the group in half an hour.
    RebalanceLoop {
        /// The number of these dropouts, at most 16.
        dropouts: usize,
        /// The time of the first of them.
        since_ms: i64,
        /// The last of them.
        last: Rebalance,
        /// Whether the member exceeded `max.poll.interval.ms`. Otherwise, it crashed or lost its connection.
        exceeds_poll_interval: bool,
    },
    /// A second application holds partitions, and its committed offsets do not advance. While the finding of the group is only a note,
    /// it can also be a new version with other topics.
    OtherApplication {
        /// The name of that application.
        application: String,
        /// The application that gets the partitions when the second application leaves.
        main_application: String,
    },
    /// The group has committed offsets for a topic, but no member reads the topic.
    Unassigned {
        /// The name of the topic.
        topic: Arc<str>,
    },
    /// The coordinator withholds a partition from the members on purpose.
    #[serde(rename = "held")]
    Withheld {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// After a growth that keeps the order of keys, the old partition that the group must read first. `None` during a skip.
        waits_for_partition: Option<i32>,
        /// The earliest time at which the coordinator releases the partition.
        until_ms: Option<i64>,
    },
    /// Members drop out again and again, and the committed offset stays the same. They crash on a record at this offset or later in
    /// the same poll, or for another reason.
    FailingRecord {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The offset of the next message.
        offset: i64,
        /// The number of members that dropped out since the group reached this offset, at most 16.
        dropouts: usize,
        /// The time at which the committed offset last advanced.
        since_ms: Option<i64>,
    },
    /// A member holds partitions with unread messages, and none of its committed offsets advances.
    StalledMember {
        /// The member with the largest lag.
        #[serde(flatten)]
        member: Client,
        /// Its member id.
        member_id: String,
        /// Its `group.instance.id`. A static member that was closed keeps its partitions until its session ends.
        instance_id: Option<String>,
        /// The topic of its partition with the largest lag.
        topic: Arc<str>,
        /// The number of this partition.
        partition: i32,
        /// The offset of its next message; `None` if the group has never committed there.
        offset: Option<i64>,
        /// The time at which an offset of its stalled partitions last advanced.
        committed_ms: Option<i64>,
        /// The number of its stalled partitions.
        stalled_partitions: usize,
        /// The number of the group's partitions.
        partitions: usize,
    },
    /// A partition has received messages, but the group has never committed there.
    NoFirstCommit {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
    },
    /// A member advances in other partitions, but not in this partition. It has paused the partition, or it retries a record.
    StuckPartition {
        /// The member; `None` if the consumers assign their own partitions.
        member: Option<Client>,
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The offset of the next message.
        offset: i64,
        /// The time at which the committed offset last advanced.
        since_ms: Option<i64>,
    },
    /// The offset stands still at the end of a partition. The consumer commits the offset of its last message instead of the next offset,
    /// or it fails on that message.
    LastMessage {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The offset of the message.
        offset: i64,
    },
    /// The committed offset stands still, and its message is deleted. The consumer hangs, or `auto.offset.reset` has moved it to the end.
    DeletedOffset {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
    },
    /// A quota delays the fetches of a member.
    Throttled {
        /// The member.
        member: Client,
        /// The id of the broker that delays them.
        broker: i32,
        /// The delays as a share of the member's time, from 0 to 1.
        time_share: f64,
        /// The quota; `None` if the viewer may not describe quotas.
        quota: Option<Quota>,
    },
    /// A member spends over half of its time on fetches that wait for the disk.
    SlowDisk {
        /// The member.
        member: Client,
        /// The id of the broker with the disk.
        broker: i32,
        /// The topic with the largest lag among the member's partitions.
        topic: Arc<str>,
        /// The waits as a share of the member's time, from 0 to 1.
        time_share: f64,
    },
    /// A partition gets far more than its share of the messages, and more than a member can read. More members do not help.
    HotPartition {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// Its share of the topic's messages, from 0 to 1.
        share: f64,
        /// The most frequent key of its recent messages; `None` if they have no keys, or if the leader has not counted them yet.
        key: Option<HotKey>,
    },
    /// In a share group with key order, a single key gets more messages than a member reads. More members do not help.
    SerialKey {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The key.
        key: HotKey,
    },
    /// The lag of a share group consists of failed messages that wait for their retry, or of messages behind them.
    /// More members do not help.
    Retries {
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// Whether the waiting messages stop other messages: they block their keys, or fill the limit of locks.
        is_blocking: bool,
    },
    /// Members read more slowly than producers write to their partitions.
    TooSlow {
        /// Consumed messages a second.
        consumed_per_second: f64,
        /// Produced messages a second.
        produced_per_second: f64,
        /// The messages a second that a busy member reads.
        member_per_second: f64,
        /// The number of members.
        members: usize,
        /// The number of members that can get a partition.
        partitions: usize,
        /// The topic with the largest lag.
        topic: Arc<str>,
        /// The change that lets the group catch up.
        capacity: Capacity,
    },
    /// The group is behind, but the figures cannot show the cause yet. A sample in a few seconds can.
    Measuring,
}

impl Diagnosis {
    /// Whether some messages only get older, however fast the group reads its other partitions.
    pub(crate) fn is_standstill(&self) -> bool {
        use Diagnosis::*;
        matches!(self, FailingRecord { .. } | StuckPartition { .. } | StalledMember { .. } | OpenTransaction { .. })
    }
}

/// The members that a slow group needs, if each reads as fast as a busy member does today.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Capacity {
    /// This number of members suffices, although each gets whole partitions.
    Members {
        /// The number, which exceeds the current number.
        needed: usize,
    },
    /// No number of members suffices, because a single partition gets more messages than a member reads.
    Partitions {
        /// The number of partitions and members that the topic needs: a multiple of its current number of partitions.
        needed: usize,
        /// The current number of the topic's partitions.
        current: usize,
    },
}

/// A client, as the broker can tell it from others.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Client {
    /// `client.id`.
    pub client_id: String,
    /// The address, without Kafka's leading slash.
    pub host: String,
}

/// A partition whose committed offset moved backward.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RewoundPartition {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The number of the partition.
    pub partition: i32,
    /// The committed offset before the rewind. A reset to this offset undoes the rewind.
    pub from_offset: i64,
    /// The committed offset directly after the rewind.
    pub to_offset: i64,
}

/// An event that changes the members of a group, or their assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rebalance {
    /// The name of the event as in the log and the metrics, such as `member_left`, `session_timeout` or `rebalance_timeout`.
    pub cause: String,
    /// The responsible member, if there is one.
    pub member: Option<Client>,
    /// The reason that the client gave (KIP-800).
    pub reason: Option<String>,
    /// The time.
    pub at_ms: i64,
}

/// A client quota, with the clients that share it. A quota for exactly these names overrides a default, and affects no other client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Quota {
    /// `consumer_byte_rate` or `request_percentage`.
    pub key: String,
    /// The limit on each broker, rounded up: bytes a second, or percent of a thread.
    pub limit: u64,
    /// The user whose clients share the limit; `None` if the clients of all users share it.
    pub user: Option<String>,
    /// The client id whose clients share the limit; `None` if the clients with all ids share it.
    pub client_id: Option<String>,
}

/// The most frequent key among the recent messages of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HotKey {
    /// The start of the key as printable text; `None` if the viewer may not read the topic.
    pub key: Option<String>,
    /// The number of counted messages with this key.
    pub messages: u32,
    /// The number of counted messages, at most 1,000.
    pub counted: u32,
}

/// The direction in which the number of a group's unread messages moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Trend {
    /// Producers write more than the group reads, or unread messages age while the group or a partition is stuck.
    Growing,
    /// The group has no lag, or reads as much as producers write.
    Steady,
    /// The group reads more than producers write.
    Shrinking,
    /// The lag or the rates are not known yet.
    Unknown,
}
