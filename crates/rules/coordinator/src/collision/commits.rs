//! Follows the commits of clients that are not members: rules B and C. Times are uptimes in milliseconds.

use std::collections::BTreeMap;

use protocol::PartitionId;
use protocol::messages::OffsetCommitRequest;

/// Commits belong together if they are at most this far apart.
pub(super) const PAUSE_MS_MAX: i64 = 300_000;
/// Fewer commits can come from a person.
const OUTSIDE_COMMITS_MIN: u8 = 3;
/// A single return can be a late commit of a process that has restarted.
const RETURNS_MIN: u8 = 2;
const PARTITIONS_MAX: usize = 64;
/// An entry of [`Turns`] with its part of a tree node.
const TURN_BYTES: usize = 80;

/// A series of commits from outside a group that has members.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutsideCommits {
    first_ms: i64,
    pub last_ms: i64,
    count: u8,
}

impl OutsideCommits {
    /// Adds a commit to a series, or starts a series.
    pub fn after(before: Option<OutsideCommits>, uptime_ms: i64) -> OutsideCommits {
        let (first_ms, count) = before.map_or((uptime_ms, 0), |before| (before.first_ms, before.count));
        OutsideCommits { first_ms, last_ms: uptime_ms, count: count.saturating_add(1) }
    }

    pub fn has_lasted(self, duration_ms: i64) -> bool {
        self.count >= OUTSIDE_COMMITS_MIN && self.last_ms - self.first_ms >= duration_ms
    }
}

/// The last committers of some partitions.
#[derive(Debug, Default)]
pub(super) struct Turns(BTreeMap<PartitionId, Turn>);

#[derive(Debug)]
struct Turn {
    connection: u64,
    since_ms: i64,
    /// How often an older connection has followed a newer one. After a restart, the older connection never returns.
    returns: u8,
}

/// The meaning of a commit for rule C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Handover {
    /// An older connection has followed a newer one.
    ToOlder,
    /// A newer connection has followed an older one, and they have alternated before.
    Alternation,
}

impl Turns {
    pub fn note(&mut self, connection: u64, request: &OffsetCommitRequest, uptime_ms: i64) -> Option<Handover> {
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| PartitionId::new(topic.topic_id, partition.partition_index))
        });
        partitions.filter_map(|partition| self.take_turn(partition, connection, uptime_ms)).max()
    }

    fn take_turn(&mut self, partition: PartitionId, connection: u64, uptime_ms: i64) -> Option<Handover> {
        if self.0.len() >= PARTITIONS_MAX && !self.0.contains_key(&partition) {
            return None;
        }

        let turn = self.0.entry(partition).or_insert(Turn { connection, since_ms: uptime_ms, returns: 0 });
        if connection == turn.connection {
            return None;
        }

        let is_older = connection < turn.connection;
        *turn = Turn { connection, since_ms: uptime_ms, returns: turn.returns.saturating_add(is_older.into()) };
        if is_older {
            Some(Handover::ToOlder)
        } else if turn.returns >= RETURNS_MIN {
            Some(Handover::Alternation)
        } else {
            None
        }
    }

    pub fn expire(&mut self, uptime_ms: i64) {
        self.0.retain(|_, turn| uptime_ms - turn.since_ms <= PAUSE_MS_MAX);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.0.len() * TURN_BYTES
    }
}
