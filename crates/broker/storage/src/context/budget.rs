//! The memory of all tails. They keep a *window*: the last `yeoul.tail.bytes.max` bytes that the log directory has
//! received.
//!
//! Batches of several logs share a received frame. They have the same age, so they leave the window together and free
//! the frame. `docs/internals/decisions/the-tail-is-a-window.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use host::threads::Mutex;
use protocol::TopicPartition;

use super::{Context, Member};

/// Segment writers start a sweep only after this many new bytes, so that it evicts many batches of a log at once.
const SWEEP_BYTES: u64 = 8 * 1024 * 1024;

/// The memory budget of all tails together.
#[derive(Default)]
pub(crate) struct Budget {
    used_bytes: AtomicUsize,
    bytes_max: usize,
    /// The memory of all batches since the start. It is the clock by which batches age.
    received_bytes: AtomicU64,
    /// The start of the window at the last sweep of a segment writer, in units of `SWEEP_BYTES`.
    swept_step: AtomicU64,
    /// The logs with flushed batches in memory, by the arrival of the oldest. An entry stays until the window has
    /// passed it, also if its batch or its log is gone.
    evictions: Mutex<BTreeMap<u64, TopicPartition>>,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Budget {
        Budget { bytes_max, ..Budget::default() }
    }

    /// Counts a new batch, and returns its *arrival*: the bytes received before it.
    pub(crate) fn take(&self, bytes: usize) -> u64 {
        self.used_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.received_bytes.fetch_add(bytes as u64, Ordering::AcqRel)
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// Returns the size of the window.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the used bytes and the limit.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.used_bytes.load(Ordering::Acquire), self.bytes_max)
    }

    /// Returns the earliest arrival inside the window.
    pub(crate) fn window_start(&self) -> u64 {
        self.received_bytes.load(Ordering::Acquire).saturating_sub(self.bytes_max as u64)
    }

    /// Whether many batches outside the window still wait for a flush. A few are normal between two sweeps.
    pub(crate) fn is_overfull(&self) -> bool {
        self.used_bytes.load(Ordering::Acquire) > self.bytes_max.saturating_add(self.bytes_max / 2)
    }

    /// Lets a sweep visit a log when the window has passed this arrival.
    pub(crate) fn schedule_eviction(&self, arrival: u64, partition: TopicPartition) {
        self.evictions.lock().insert(arrival, partition);
    }

    fn take_due_evictions(&self) -> BTreeMap<u64, TopicPartition> {
        let mut evictions = self.evictions.lock();
        let later = evictions.split_off(&self.window_start());
        std::mem::replace(&mut evictions, later)
    }
}

impl<L: Member> Context<L> {
    /// Evicts the flushed batches outside the window. The caller holds no lock of a log.
    pub(crate) fn sweep_tails(&self) {
        for partition in self.budget.take_due_evictions().values() {
            let current = self.logs.read().get(partition).cloned();
            if let Some(log) = current.or_else(|| self.futures.read().get(partition).cloned()) {
                log.evict_outside_window();
            }
        }
    }

    /// Does the same if the window has moved far. Large appends do not wait for a slow checkpoint, so their eviction
    /// must not either.
    pub(crate) fn sweep_tails_if_due(&self) {
        let step = self.budget.window_start() / SWEEP_BYTES;
        if self.budget.swept_step.fetch_max(step, Ordering::AcqRel) < step {
            self.sweep_tails();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_visits_a_log_once_and_only_after_the_window_has_passed_it() {
        let budget = Budget::new(100);
        for partition in 0..3 {
            budget.schedule_eviction(budget.take(30), TopicPartition { topic: "t".into(), partition });
        }
        let due = || Vec::from_iter(budget.take_due_evictions().values().map(|due| due.partition));
        assert!(due().is_empty());

        budget.take(41);
        assert_eq!(due(), [0, 1]);
        assert!(due().is_empty());
    }
}
