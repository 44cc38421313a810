//! What the rounds that await their commit have decided. The index lacks it, so the next round decides on both.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use lookup::put::Values;
use tokio::time::Instant;

use crate::partitions::Partition;

/// A slower commit is a stall. Further puts then wait without an append, so their senders learn that none is written.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(1);

/// What must stay the same, so that the appends of earlier rounds still describe the end of the log.
#[derive(Clone)]
pub(super) struct Basis {
    pub(super) partition: Arc<Partition>,
    truncation_count: u64,
    /// The digest of the topic's erasures.
    pub(super) erasures: u128,
}

impl Basis {
    pub(super) fn of(partition: Arc<Partition>, erasures: u128) -> Basis {
        Basis { truncation_count: partition.log.truncation_count(), partition, erasures }
    }

    /// Whether the log has lost records since, for example on a full disk.
    pub(super) fn is_truncated(&self) -> bool {
        self.partition.log.truncation_count() != self.truncation_count
    }

    fn equals(&self, other: &Basis) -> bool {
        Arc::ptr_eq(&self.partition, &other.partition)
            && (self.truncation_count, self.erasures) == (other.truncation_count, other.erasures)
    }
}

/// The state after a round.
pub(super) struct Decided {
    pub(super) basis: Basis,
    pub(super) appended_at: Instant,
    pub(super) end_offset: i64,
    pub(super) timestamp: i64,
    /// All keys that it has read or written.
    pub(super) values: Values,
    pub(super) ids: BTreeSet<String>,
}

/// Rounds whose records follow each other without a gap, from the oldest on. All earlier records are committed.
#[derive(Default)]
pub(super) struct Uncommitted(VecDeque<Decided>);

impl Uncommitted {
    /// Returns the end of the log if these rounds lead up to it, and none has stalled. Otherwise it forgets them.
    pub(super) fn end_offset(&mut self, basis: &Basis, now: Instant) -> Option<i64> {
        let log = &basis.partition.log;
        let stable_end = log.last_stable_offset();
        while self.0.pop_front_if(|round| round.end_offset <= stable_end).is_some() {}

        let has_stalled = now - self.0.front()?.appended_at > COMMIT_TIME_MAX;
        let last = self.0.back()?;
        if !has_stalled && last.basis.equals(basis) && last.end_offset == log.log_end_offset() {
            return Some(last.end_offset);
        }
        self.0.clear();
        None
    }

    /// Adds a round that began at the [end](Uncommitted::end_offset), or at a stable one.
    pub(super) fn push(&mut self, round: Decided) {
        self.0.push_back(round);
    }

    /// Returns the timestamp of the last record, or `None` without a round.
    pub(super) fn timestamp(&self) -> Option<i64> {
        self.0.back().map(|round| round.timestamp)
    }

    /// Returns the newest values of those keys that these rounds know.
    pub(super) fn values<'a>(&self, keys: impl Iterator<Item = &'a String>) -> Values {
        let value_of = |key: &String| self.0.iter().rev().find_map(|round| round.values.get(key).cloned());
        keys.filter_map(|key| value_of(key).map(|value| (key.clone(), value))).collect()
    }

    pub(super) fn has_id(&self, id: &str) -> bool {
        self.0.iter().any(|round| round.ids.contains(id))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
