//! The memory of all tails. They keep a *window*: the last `yeoul.tail.bytes.max` bytes that the log directory has
//! received.
//!
//! Batches of several logs share a received frame. They have the same age, so they leave the window together and free
//! the frame. `docs/internals/decisions/the-tail-is-a-window.md` has the reasons.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::{Context, Member};

/// A sweep visits every log, so segment writers start one only after this many new bytes.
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
}

impl<L: Member> Context<L> {
    /// Evicts the flushed batches outside the window from all logs. The caller holds no lock of a log.
    pub(crate) fn sweep_tails(&self) {
        if self.budget.window_start() > 0 {
            for log in self.all_logs().iter() {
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
