//! The figures of topics and their partitions.

use std::ops::Add;
use std::sync::Arc;

use protocol::Uuid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::history::Day;
use crate::{DAY_MS, ReadSource, WitnessRole};

/// A topic without a message for this long is idle.
const IDLE_MS: i64 = 7 * DAY_MS;
/// Below this many messages a second, chance decides the shares of the partitions.
const HOT_RATE_MIN: f64 = 5.0;

/// Rates of a partition, or their sum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Traffic {
    /// Produced messages a second.
    pub messages_per_second: f64,
    /// Produced bytes a second.
    pub produced_bytes_per_second: f64,
    /// Bytes a second that consumers fetch. Fetches of followers do not count.
    pub consumed_bytes_per_second: f64,
}

impl Add for Traffic {
    type Output = Traffic;

    fn add(self, other: Traffic) -> Traffic {
        Traffic {
            messages_per_second: self.messages_per_second + other.messages_per_second,
            produced_bytes_per_second: self.produced_bytes_per_second + other.produced_bytes_per_second,
            consumed_bytes_per_second: self.consumed_bytes_per_second + other.consumed_bytes_per_second,
        }
    }
}

/// Returns the sum of the known values, or `None` if no value is known.
pub(crate) fn known_sum<T: Add<Output = T>>(values: impl Iterator<Item = Option<T>>) -> Option<T> {
    values.flatten().reduce(Add::add)
}

/// Like [`known_sum`], but saturates, because the values come from other brokers.
pub(crate) fn known_total(values: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    values.flatten().reduce(u64::saturating_add)
}

/// Finds a partition in a list that is ordered by number. The number is usually its index.
pub(crate) fn numbered<T>(list: &[T], number: i32, number_of: impl Fn(&T) -> i32) -> Option<&T> {
    let at_index = list.get(usize::try_from(number).ok()?).filter(|found| number_of(found) == number);
    at_index.or_else(|| list.get(list.binary_search_by_key(&number, number_of).ok()?))
}

/// The rules by which a topic removes messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Retention {
    /// `retention.ms`; `None` if the topic does not delete by age.
    pub ms: Option<i64>,
    /// `retention.bytes` of a partition; `None` if the topic does not delete by size.
    pub bytes: Option<u64>,
    /// Whether `cleanup.policy` contains `compact`.
    pub compacted: bool,
    /// Until this time, the arrivals of messages with old timestamps keep all partitions from deleting by age.
    pub held_until_ms: Option<i64>,
}

impl Retention {
    /// Whether the topic keeps all messages forever.
    pub fn is_forever(self) -> bool {
        self == Retention::default()
    }
}

/// Partitions, counted by the state of their replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Health {
    /// All partitions.
    pub partitions: usize,
    /// Partitions with a leader and all replicas in sync.
    pub in_sync: usize,
    /// Partitions without a running leader.
    pub without_leader: usize,
    /// Partitions with a leader and fewer replicas in sync than `min.insync.replicas`.
    pub refusing_producers: usize,
    /// Other partitions whose leader or in-sync follower accepts no connection.
    pub stalled: usize,
    /// Partitions whose figures are missing in the sums, because no leader reported them.
    pub unreported: usize,
}

impl Health {
    /// Returns the number of partitions that fail for producers with acks=all, or for all clients.
    pub fn failing(&self) -> usize {
        self.without_leader + self.refusing_producers + self.stalled
    }
}

impl Add for Health {
    type Output = Health;

    fn add(self, other: Health) -> Health {
        Health {
            partitions: self.partitions + other.partitions,
            in_sync: self.in_sync + other.in_sync,
            without_leader: self.without_leader + other.without_leader,
            refusing_producers: self.refusing_producers + other.refusing_producers,
            stalled: self.stalled + other.stalled,
            unreported: self.unreported + other.unreported,
        }
    }
}

/// The offsets and the size of a leader's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogExtent {
    /// The log start offset.
    pub first_offset: i64,
    /// The high watermark.
    pub next_offset: i64,
    /// The size of a single replica, including the records that are only in tiered storage.
    pub size_bytes: u64,
    /// `None` unless the topic is tiered.
    pub tier: Option<TierExtent>,
    /// The store has all messages that were committed this long ago. `None` without a copy, or if that is unknown.
    pub backup_lag_ms: Option<i64>,
    /// The time of the last append; `None` if the log is empty or the time is unknown.
    pub last_append_ms: Option<i64>,
    /// The timestamp of the oldest batch in memory; `None` if there is no such batch.
    pub in_memory_since_ms: Option<i64>,
}

/// The two parts of a tiered log. A record can be in both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TierExtent {
    /// The size on the leader's disk.
    pub local_bytes: u64,
    /// The size in the store.
    pub tiered_bytes: u64,
    /// The time since which the oldest segment waits for its upload; `None` if no segment waits.
    pub waiting_since_ms: Option<i64>,
}

impl LogExtent {
    /// Returns the number of offsets in the log. Compaction and transaction markers make the number of messages
    /// smaller.
    pub fn messages(&self) -> u64 {
        distance(self.first_offset, self.next_offset)
    }
}

/// Returns `to - from`, or 0 if that is negative.
pub(crate) fn distance(from: i64, to: i64) -> u64 {
    to.saturating_sub(from).max(0).unsigned_abs()
}

/// The counters of a leader's log. They start at 0 when the broker opens the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Produced messages.
    pub messages: u64,
    /// Produced bytes.
    pub produced_bytes: u64,
    /// Bytes that consumers fetched.
    pub consumed_bytes: u64,
}

/// A partition of a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Partition {
    /// The number of the partition.
    pub partition: i32,
    /// The id of the leader; `None` if no running broker leads the partition.
    pub leader: Option<i32>,
    /// The number of replicas.
    pub replicas: u16,
    /// The number of replicas in sync.
    pub in_sync: u16,
    /// The effective `min.insync.replicas`.
    pub in_sync_min: u16,
    /// Whether the leader or an in-sync follower accepts no connection. The partition then commits nothing, and `in_sync` is outdated.
    pub is_stalled: bool,
    /// Whether all replicas have lost their log directories.
    pub is_lost: bool,
    /// `None` if no witness protects the partition. `replicas` and `in_sync` never count the witness.
    pub witness: Option<WitnessRole>,
    /// The witness that has this role.
    #[serde(skip)]
    pub(crate) witness_id: Option<i32>,
    /// `None` if no leader answered.
    pub log: Option<LogExtent>,
    /// `None` if no leader answered, or before the second sample.
    pub traffic: Option<Traffic>,
    /// The counters at the start of the leader's current window.
    #[serde(skip)]
    pub(crate) baseline: Option<Counters>,
    /// The first offset in the leader's memory.
    #[serde(skip)]
    pub(crate) memory_offset: i64,
    /// The slowest source of the recent fetches.
    #[serde(skip)]
    pub(crate) read_source: ReadSource,
}

impl Partition {
    /// Whether the leader rejects producers with acks=all.
    pub fn refuses_producers(&self) -> bool {
        let copies = self.in_sync.saturating_add((self.witness == Some(WitnessRole::InSync)).into());
        self.leader.is_some() && copies < self.in_sync_min
    }

    /// Whether the leader may be dead, or cut off and still at work. A sum without its rate would then mislead.
    pub(crate) fn hides_traffic(&self) -> bool {
        self.is_stalled && self.log.is_none()
    }

    pub(crate) fn health(&self) -> Health {
        Health {
            partitions: 1,
            in_sync: (self.leader.is_some() && self.in_sync >= self.replicas && !self.is_stalled).into(),
            without_leader: self.leader.is_none().into(),
            refusing_producers: self.refuses_producers().into(),
            stalled: (self.is_stalled && !self.refuses_producers()).into(),
            unreported: self.log.is_none().into(),
        }
    }
}

/// A partition that gets far more than its share of a topic's messages.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct HotPartition {
    /// The number of the partition.
    pub partition: i32,
    /// Its share of the topic's messages, from 0 to 1.
    pub share: f64,
}

/// The setting that gives a topic `min.insync.replicas=1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LowMinimum {
    /// The default for all topics.
    OfCluster,
    /// The topic's own setting.
    OfTopic,
}

/// A topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topic {
    /// The name.
    pub name: Arc<str>,
    /// The id (KIP-516).
    pub id: Uuid,
    /// Whether Kafka itself uses the topic, like `__consumer_offsets`.
    pub is_internal: bool,
    /// Whether `yeoul.backup.enable` gives it a copy in the store.
    pub is_backed_up: bool,
    /// `None` if `min.insync.replicas` is above 1.
    pub(crate) low_minimum: Option<LowMinimum>,
    /// `None` if no leader has answered yet.
    pub retention: Option<Retention>,
    /// The partitions, ordered by number.
    pub partitions: Vec<Partition>,
    /// The state of the replicas.
    pub health: Health,
    /// The sum of the rates of the partitions whose leaders answered; `None` if a leader accepts no connection.
    pub traffic: Option<Traffic>,
    /// The size of the leaders' logs; `None` unless all leaders answered.
    pub size_bytes: Option<u64>,
    /// The sum of [`LogExtent::messages`]; `None` unless all leaders answered.
    pub messages: Option<u64>,
    /// The time of the newest append.
    pub last_append_ms: Option<i64>,
    /// The time of the first sample that contained the topic.
    pub(crate) known_since_ms: i64,
    /// The partition and the broker of each replica that is down or out of sync.
    pub(crate) absent_replicas: Vec<(i32, i32)>,
    pub(crate) history: TrafficHistory,
}

/// The bytes a second of the last 24 hours, as averages of half hours.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TrafficHistory {
    pub(crate) produced: Day,
    pub(crate) consumed: Day,
    /// The time in the current half hour since which the rates are known, and the bytes since then.
    pub(crate) since_ms: Option<i64>,
    pub(crate) produced_bytes: f64,
    pub(crate) consumed_bytes: f64,
}

impl Topic {
    /// Whether a single disk can hold the only copy of a message with acks=all.
    pub(crate) fn has_single_copy(&self) -> bool {
        self.low_minimum.is_some() || self.partitions.iter().any(|partition| partition.replicas == 1)
    }

    /// Returns the sums over the partitions, and the longest wait. `None` unless each leader reports a tiered log.
    pub fn tier(&self) -> Option<TierExtent> {
        self.partitions.iter().try_fold(TierExtent::default(), |sum, partition| {
            let tier = partition.log?.tier?;
            Some(TierExtent {
                local_bytes: sum.local_bytes.saturating_add(tier.local_bytes),
                tiered_bytes: sum.tiered_bytes.saturating_add(tier.tiered_bytes),
                waiting_since_ms: sum.waiting_since_ms.into_iter().chain(tier.waiting_since_ms).min(),
            })
        })
    }

    /// Returns a partition by its number.
    pub fn partition(&self, number: i32) -> Option<&Partition> {
        numbered(&self.partitions, number, |partition| partition.partition)
    }

    /// Whether the topic is known to have no message from the last 7 days.
    /// Without the time of an append, the samples must have contained the empty topic for that long.
    pub fn is_idle(&self, now_ms: i64) -> bool {
        let is_idle = |log: LogExtent| log.last_append_ms.map_or(log.messages() == 0, |at_ms| at_ms < now_ms - IDLE_MS);
        self.last_append_ms.unwrap_or(self.known_since_ms) < now_ms - IDLE_MS
            && self.partitions.iter().all(|partition| partition.log.is_some_and(is_idle))
    }

    /// Returns the partition that gets at least a tenth of the messages, and four times the average of the other
    /// partitions.
    pub fn hot_partition(&self) -> Option<HotPartition> {
        let rate = |partition: &Partition| Some((partition.partition, partition.traffic?.messages_per_second));
        let rates: Vec<_> = self.partitions.iter().map(rate).collect::<Option<_>>()?;
        let total: f64 = rates.iter().map(|(_, rate)| rate).sum();
        let (partition, highest) = rates.iter().copied().max_by(|a, b| a.1.total_cmp(&b.1))?;
        let others = (rates.len() - 1) as f64;
        let is_hot = others > 0.0 && highest >= total / 10.0 && highest * others >= 4.0 * (total - highest);
        (is_hot && total >= HOT_RATE_MIN && !self.is_internal)
            .then(|| HotPartition { partition, share: highest / total })
    }
}
