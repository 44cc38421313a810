//! The stored state of a transactional id, and its transitions.

use std::collections::BTreeSet;

use protocol::TopicPartition;
use protocol::records::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_TIMESTAMP};

/// The last epoch that a producer receives. The coordinator needs the next one to fence it.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;
/// The timeout that marks a two-phase transaction, which never times out (KIP-939).
pub(super) const TWO_PHASE_TIMEOUT_MS: i32 = i32::MAX;

/// An instance of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
}

impl Producer {
    /// The protocol's value for an absent producer.
    pub const NONE: Producer = Producer::new(NO_PRODUCER_ID, NO_PRODUCER_EPOCH);

    /// Creates a producer from its fields.
    pub const fn new(id: i64, epoch: i16) -> Producer {
        Producer { id, epoch }
    }

    pub(super) fn is_exhausted(self) -> bool {
        self.epoch >= EPOCH_MAX
    }

    pub(super) fn bumped(self) -> Producer {
        Producer::new(self.id, self.epoch.saturating_add(1))
    }
}

/// Partitions, sorted by topic.
pub type Partitions = BTreeSet<TopicPartition>;

/// Groups partitions as Kafka's messages do.
pub fn by_topic<T>(partitions: &Partitions, topic: impl Fn(String, Vec<i32>) -> T) -> Vec<T> {
    let partitions = Vec::from_iter(partitions);
    let runs = partitions.chunk_by(|a, b| a.topic == b.topic);
    runs.map(|run| topic(run[0].topic.to_string(), run.iter().map(|it| it.partition).collect())).collect()
}

/// The state of a transaction, with its number in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The producer has not begun a transaction.
    Empty = 0,
    /// The producer writes to partitions.
    Ongoing = 1,
    /// The coordinator writes commit markers.
    PrepareCommit = 2,
    /// The coordinator writes abort markers.
    PrepareAbort = 3,
    /// The last transaction was committed.
    CompleteCommit = 4,
    /// The last transaction was aborted.
    CompleteAbort = 5,
}

impl Phase {
    pub(super) const ALL: [Phase; 6] = [
        Phase::Empty,
        Phase::Ongoing,
        Phase::PrepareCommit,
        Phase::PrepareAbort,
        Phase::CompleteCommit,
        Phase::CompleteAbort,
    ];

    /// Returns Kafka's name.
    pub fn name(self) -> &'static str {
        ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"][self as usize]
    }

    /// Whether the outcome is decided, but markers are missing.
    pub fn is_preparing(self) -> bool {
        matches!(self, Phase::PrepareCommit | Phase::PrepareAbort)
    }

    /// Whether no transaction is in progress.
    pub fn is_idle(self) -> bool {
        self == Phase::Empty || self.is_complete()
    }

    pub(super) fn is_complete(self) -> bool {
        matches!(self, Phase::CompleteCommit | Phase::CompleteAbort)
    }

    pub(super) fn is_commit(self) -> bool {
        matches!(self, Phase::PrepareCommit | Phase::CompleteCommit)
    }
}

/// The producer of a transactional id, and its current or last transaction. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer. During Prepare, the markers carry this epoch.
    pub producer: Producer,
    /// The producer id before the last transition, or -1. It identifies retries after a change of the id.
    pub previous_producer_id: i64,
    /// The producer id that replaces an exhausted one when the transaction completes.
    pub next_producer_id: Option<i64>,
    /// The coordinator aborts the transaction this long after its start.
    pub timeout_ms: i32,
    /// The state.
    pub phase: Phase,
    /// The partitions that need a marker.
    pub partitions: Partitions,
    /// The time of the first partition, or -1.
    pub start_ms: i64,
    /// The time of the last transition.
    pub update_ms: i64,
    /// Whether the transaction uses version 2.
    pub is_v2: bool,
}

impl Transaction {
    pub(super) fn empty(producer: Producer, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer,
            previous_producer_id: producer.id,
            next_producer_id: None,
            timeout_ms,
            phase: Phase::Empty,
            partitions: Partitions::new(),
            start_ms: NO_TIMESTAMP,
            update_ms: now_ms,
            is_v2: false,
        }
    }

    /// Returns the state after a transition. A transaction starts when it leaves an idle state.
    pub(super) fn enter(&self, phase: Phase, now_ms: i64) -> Transaction {
        let start_ms = match phase {
            Phase::Empty => NO_TIMESTAMP,
            _ if self.phase.is_idle() => now_ms,
            _ => self.start_ms,
        };
        let partitions = if phase.is_idle() { Partitions::new() } else { self.partitions.clone() };
        let previous_producer_id = self.producer.id;
        Transaction {
            phase,
            partitions,
            start_ms,
            update_ms: now_ms,
            previous_producer_id,
            next_producer_id: None,
            ..*self
        }
    }

    pub(super) fn completed(&self, now_ms: i64) -> Transaction {
        assert!(self.phase.is_preparing(), "only a prepared transaction has markers");
        let phase = if self.phase.is_commit() { Phase::CompleteCommit } else { Phase::CompleteAbort };
        Transaction { producer: self.next_producer(), ..self.enter(phase, now_ms) }
    }

    /// Returns the producer of the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_producer_id.map_or(self.producer, |id| Producer::new(id, 0))
    }

    pub(super) fn has_timed_out(&self, now_ms: i64) -> bool {
        self.phase == Phase::Ongoing && self.exceeds_timeout(now_ms)
    }

    pub(super) fn was_aborted_after_timeout(&self) -> bool {
        self.phase == Phase::CompleteAbort && self.exceeds_timeout(self.update_ms)
    }

    fn exceeds_timeout(&self, end_ms: i64) -> bool {
        self.timeout_ms != TWO_PHASE_TIMEOUT_MS && end_ms.saturating_sub(self.start_ms) > i64::from(self.timeout_ms)
    }

    pub(super) fn has_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.phase.is_idle() && now_ms.saturating_sub(self.update_ms) >= expiration_ms
    }
}
