//! The inputs of a sample: the layout of the cluster from the metadata, and a reading from each broker.

use std::sync::Arc;

use protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::{
    Condition, Contact, Counters, DiskState, Drops, FetchDelay, GroupIdCollision, GroupType, LogExtent, Member,
    Process, ReadSource, Rebalance, Retention, Setbacks, WitnessDisk, WitnessRole,
};

/// The brokers and topics in the metadata, and the nodes that answer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Layout {
    /// The id of each registered broker or witness, and whether it is active. Ordered by id.
    pub brokers: Vec<(i32, bool)>,
    /// The ids of the witnesses.
    pub witnesses: Vec<i32>,
    /// Whether one of two machines has taken over.
    pub is_taken_over: bool,
    /// `yeoul.topic.replicas.min`.
    pub replicas_min: usize,
    /// The topics, ordered by name.
    pub topics: Vec<TopicLayout>,
    /// The probes of this sample.
    pub contact: Contact,
    /// The conditions for dead letters.
    pub dead_letters: DeadLetterRules,
}

/// The conditions that a cluster sets for the dead letters of share groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterRules {
    /// `errors.deadletterqueue.topic.name.prefix`.
    pub prefix: String,
    /// Whether the feature `share.version` is too low for dead letters.
    pub needs_upgrade: bool,
}

/// A topic in the metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicLayout {
    /// The name.
    pub name: Arc<str>,
    /// The id.
    pub id: Uuid,
    /// Whether Kafka itself uses the topic.
    pub is_internal: bool,
    /// Whether `yeoul.backup.enable` gives it a copy in the store.
    pub is_backed_up: bool,
    /// `None` if `min.insync.replicas` is above 1.
    pub low_minimum: Option<crate::LowMinimum>,
    /// The partitions, ordered by number.
    pub partitions: Vec<PartitionLayout>,
    /// The partition and the broker of each replica that is down or out of sync.
    pub absent_replicas: Vec<(i32, i32)>,
    /// The partition and the broker of each other replica, including a witness in sync. Ordered by partition.
    pub in_sync_replicas: Vec<(i32, i32)>,
}

/// A partition in the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PartitionLayout {
    /// The number.
    pub partition: i32,
    /// `None` if no running broker leads the partition.
    pub leader: Option<i32>,
    /// The number of replicas.
    pub replicas: u16,
    /// The number of replicas in sync.
    pub in_sync: u16,
    /// `min.insync.replicas`, but at most the number of replicas. With one of two zones in sync, it exceeds `in_sync`.
    pub in_sync_min: u16,
    /// Whether all replicas have lost their log directories, and an unclean election can choose an empty leader.
    pub is_lost: bool,
    /// `None` if no witness protects the partition. `replicas` and `in_sync` never count the witness.
    pub witness: Option<WitnessRole>,
    /// The witness that has this role.
    pub witness_id: Option<i32>,
}

/// The counters and offsets of a broker. A broker needs no memory of earlier readings to take a reading.
///
/// It travels as JSON, and a reader ignores unknown fields. A new field must be an `Option` or have a default, or the
/// brokers of the previous version count as silent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reading {
    /// The process. Another start time means that the counters began again.
    pub process: Process,
    /// The time since the start, from a monotonic clock.
    pub uptime_ms: u64,
    /// The histogram of Produce requests since the start: each bucket's upper bound in nanoseconds, and its count.
    pub produce_latency: Vec<(u64, u64)>,
    /// The log directories.
    pub disks: Vec<DiskReading>,
    /// The topics with a partition that the broker leads.
    pub topics: Vec<TopicReading>,
    /// The groups that the broker coordinates.
    pub groups: Vec<GroupReading>,
    /// Whether groups are missing because a coordinator still loads its log.
    pub is_loading_groups: bool,
    /// The clients whose fetches have waited for a quota or for the disk, ordered by client.
    pub delays: Vec<FetchDelay>,
    /// The faults.
    pub condition: Condition,
    /// `None` unless the node is a witness whose disk works.
    pub witness: Option<WitnessDisk>,
    /// The messages that share groups have recently dropped on this broker.
    pub drops: Vec<Drops>,
    /// The partitions that this broker has loaded for each share group.
    pub waits: Vec<(Arc<str>, Vec<Waits>)>,
}

/// The failed messages of a partition that wait for their retry in a share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    /// The id of the topic.
    pub topic_id: Uuid,
    /// The number of the partition.
    pub partition: i32,
    /// The number of messages.
    pub messages: u64,
    /// Whether they stop other messages: they block their keys, or fill the limit of locks.
    pub is_blocking: bool,
    /// `None` unless messages keep failing.
    pub failing: Option<Failing>,
}

/// The messages of a partition that keep failing in a share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failing {
    /// The offset of the oldest one.
    pub offset: i64,
    /// The number of its failed deliveries.
    pub deliveries: i32,
    /// The number of such messages.
    pub messages: u64,
    /// Whether a delivery limit will end their retries.
    pub has_limit: bool,
    /// Whether the partition delivers no new message until some of them are complete.
    pub stops_partition: bool,
}

/// A log directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DiskReading {
    /// The path.
    pub path: String,
    /// The state. The merge adds the time of a failure.
    pub state: DiskState,
    /// The number of replicas.
    pub partitions: u32,
    /// The total and the free bytes of the file system.
    pub space: Option<(u64, u64)>,
    /// The [`LARGEST_TOPICS`] topics with the most bytes in the directory, with these bytes.
    pub largest_topics: Vec<(Uuid, u64)>,
}

/// The number of topics that a [`DiskReading`] names at most.
pub const LARGEST_TOPICS: usize = 32;

/// The partitions of a topic that a broker leads.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicReading {
    /// The id of the topic.
    pub id: Uuid,
    /// The retention in effect.
    pub retention: Retention,
    /// The logs, ordered by partition.
    pub logs: Vec<LogReading>,
}

/// The log of a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LogReading {
    /// The number of the partition.
    pub partition: i32,
    /// The offsets and the size.
    pub extent: LogExtent,
    /// The first offset in memory.
    pub memory_offset: i64,
    /// The slowest source of the fetches in the last minute.
    pub read_source: ReadSource,
    /// The counters.
    pub counters: Counters,
}

/// A group on its coordinator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupReading {
    /// The group id.
    pub id: Arc<str>,
    /// The type.
    pub group_type: GroupType,
    /// Kafka's name of the state.
    pub state: Arc<str>,
    /// The start of this state.
    pub state_since_ms: Option<i64>,
    /// The protocol type.
    pub protocol_type: Arc<str>,
    /// The members.
    pub members: Vec<MemberReading>,
    /// The committed offsets by topic.
    pub commits: Vec<(String, Vec<Commit>)>,
    /// The progress of a share group by topic. Partitions without a start offset are missing.
    pub share_offsets: Vec<(String, Vec<ShareOffset>)>,
    /// The finding that two applications use the group.
    pub collision: Option<Box<GroupIdCollision>>,
    /// `None` if there are none, as for most groups.
    pub obstacles: Option<Box<Obstacles>>,
}

/// The reasons for lag that only the coordinator of a group knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacles {
    /// The recent dropouts and rewinds.
    pub setbacks: Setbacks,
    /// The start of the rebalance that is in progress.
    pub rebalance: Option<Rebalance>,
    /// The partitions that no member may get yet, ordered by topic and number.
    pub withheld: Vec<WithheldPartition>,
    /// The skips that wait, or that have ended in the last minutes.
    pub skips: Vec<Skip>,
    /// Whether a classic group belongs to Kafka Streams.
    pub is_streams: bool,
    /// Whether a share group has `yeoul.share.order=key`.
    pub orders_keys: bool,
    /// Whether a share group writes dead letters.
    pub has_dead_letters: bool,
    /// Whether the failed messages of a share group wait for their retry.
    pub has_backoff: bool,
    /// The topics whose offsets exist only as a precaution: they have outlived `offsets.retention.minutes`, or the
    /// group has never committed.
    pub dormant_topics: Vec<String>,
}

/// The move of a group by `consumer-groups --skip` in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The committed offset that the group had reached by itself when the skip ended.
    /// `None` before that, or without a commit.
    pub from_offset: Option<i64>,
    /// The next offset to read.
    pub to_offset: i64,
}

/// A partition that the coordinator withholds from the members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithheldPartition {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The number of the partition.
    pub partition: i32,
    /// After a growth that keeps the order of keys: the old partition that the group must read first, and the end of
    /// the growth's delay. `None` during a skip.
    pub parent: Option<(i32, i64)>,
}

/// A member with its assignment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberReading {
    /// The member.
    pub member: Member,
    /// The assigned partitions by topic.
    pub assignment: Vec<(String, Vec<i32>)>,
}

/// A committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The number of the partition.
    pub partition: i32,
    /// The next offset to read.
    pub offset: i64,
    /// The time of the commit.
    pub at_ms: i64,
}

/// The progress of a share group in a partition (KIP-932).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareOffset {
    /// The number of the partition.
    pub partition: i32,
    /// The stored start offset. `None` if the share coordinator did not answer.
    pub start_offset: Option<i64>,
    /// The number of offsets from the start offset on whose delivery is complete (KIP-1226).
    pub complete_count: i32,
    /// The offset of the oldest incomplete message. `None` if Apache Kafka has answered.
    pub first_incomplete: Option<i64>,
}

impl ShareOffset {
    /// Returns the offset at which a consumer group has the same number of messages left.
    ///
    /// The stored start offset cannot serve, because it can stay below the last acknowledged messages until the next
    /// acknowledgement.
    pub fn position(&self) -> Option<i64> {
        Some(self.start_offset?.saturating_add(self.complete_count.max(0).into()))
    }

    /// Returns the offset of the oldest incomplete message, if newer messages are complete.
    pub fn overtaken(&self) -> Option<i64> {
        self.first_incomplete.filter(|offset| Some(*offset) < self.position())
    }
}

/// The result of a lookup at a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    /// The leader did not look, or could not read the log.
    #[default]
    Skipped,
    /// Only transaction markers follow.
    NoMessage,
    /// The next message.
    Message {
        /// Its timestamp; negative if it has none.
        timestamp: i64,
        /// Its offset. It exceeds the position behind transaction markers, aborted messages or a gap.
        offset: i64,
        /// The id of its producer, if the message is at the last stable offset: it starts an open transaction.
        open_producer: Option<i64>,
    },
}

impl Lookup {
    /// Whether the next message starts an open transaction.
    pub(crate) fn is_unstable(self) -> bool {
        matches!(self, Lookup::Message { open_producer: Some(_), .. })
    }
}
