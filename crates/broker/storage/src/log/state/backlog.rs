//! The work that the threads of the log directory still have to do for a log.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The unwritten bytes of a log, and its places in the queues of the threads.
#[derive(Default)]
pub(in crate::log) struct Backlog {
    /// Size of the batches that are not acknowledged.
    waiting_bytes: AtomicUsize,
    /// Size of the batches that are durable but not in a segment.
    ready_bytes: AtomicUsize,
    /// Also set while a segment writer is writing. Changes only while `writer` is held.
    pub(in crate::log) segment_write: Queued,
    /// The destage thread will write the ready batches.
    pub(in crate::log) destage: Queued,
    /// Records were appended or the log start offset advanced since the last checkpoint.
    pub(in crate::log) checkpoint: Queued,
    /// The watchers will be called soon.
    pub(in crate::log) announcement: Queued,
}

impl Backlog {
    pub(in crate::log) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Acquire)
    }

    pub(in crate::log) fn add_waiting(&self, bytes: usize) {
        self.waiting_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    /// Stops at 0, because a segment writer can have [set](Backlog::set_waiting) a size without these bytes.
    pub(in crate::log) fn subtract_waiting(&self, bytes: usize) {
        let without = |waiting: usize| Some(waiting.saturating_sub(bytes));
        let _ = self.waiting_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, without);
    }

    pub(in crate::log) fn set_waiting(&self, bytes: usize) {
        self.waiting_bytes.store(bytes, Ordering::Release);
    }

    pub(in crate::log) fn ready_bytes(&self) -> usize {
        self.ready_bytes.load(Ordering::Acquire)
    }

    /// Returns the new size of the ready batches.
    pub(in crate::log) fn add_ready(&self, bytes: usize) -> usize {
        self.ready_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes
    }

    /// Stops at 0, because a large append was never ready. The caller holds `destage`.
    pub(in crate::log) fn subtract_ready(&self, bytes: usize) {
        let ready = self.ready_bytes.load(Ordering::Acquire);
        self.ready_bytes.fetch_sub(bytes.min(ready), Ordering::AcqRel);
    }

    /// The caller holds `destage`.
    pub(in crate::log) fn clear_ready(&self) {
        self.ready_bytes.store(0, Ordering::Release);
    }
}

/// Whether a log is in the queue of a thread. It keeps the log from entering the queue twice.
#[derive(Default)]
pub(in crate::log) struct Queued(AtomicBool);

impl Queued {
    pub(in crate::log) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(in crate::log) fn set(&self, is_queued: bool) {
        self.0.store(is_queued, Ordering::Release);
    }

    /// Sets the flag. Returns whether it was clear, in which case the caller must add the log to the queue.
    pub(in crate::log) fn enter(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}
