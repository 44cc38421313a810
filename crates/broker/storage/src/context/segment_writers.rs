//! Threads that write large appends straight to their segments.
//!
//! A log is in the queue at most once, so each log has one write at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use host::threads::{Condvar, Mutex};

use super::{Context, Member};
use crate::journal::{FRAME_BYTES_MAX, Lsn, Progress, StallDetector};
use crate::pacing::DiskSpeed;

/// Number of threads for each log directory that flush their writes.
/// A disk flushes several files in about the time of one.
pub(crate) const FLUSHING_THREADS: usize = 16;
/// Number of threads for each log directory that only write to the page cache.
pub(crate) const MEMORY_THREADS: usize = 2;
/// With writes of this size, the flushing threads together move as much for each flush as a frame of the journal.
const BULK_BYTES: usize = FRAME_BYTES_MAX / FLUSHING_THREADS;

/// The queue of the segment writers.
pub(crate) struct SegmentWriters<L> {
    queue: Mutex<Queue<L>>,
    /// Wakes the writers.
    changed: Condvar,
    /// Wakes the caller of `stop`.
    drained: Condvar,
    /// Bytes written since the last checkpoint.
    written_bytes: AtomicU64,
    stalls: Mutex<StallDetector>,
}

impl<L> Default for SegmentWriters<L> {
    fn default() -> Self {
        SegmentWriters {
            queue: Mutex::new(Queue { logs: VecDeque::new(), busy: 0, ended_count: 0, is_closing: false }),
            changed: Condvar::default(),
            drained: Condvar::default(),
            written_bytes: AtomicU64::new(0),
            stalls: Mutex::default(),
        }
    }
}

/// The size from which on appends are written straight to their segments.
pub(crate) struct LargeWrites {
    speed: Mutex<DiskSpeed>,
    threshold_bytes: AtomicUsize,
    is_fixed: bool,
}

impl LargeWrites {
    /// Uses a fixed threshold, or measures the disk.
    pub(crate) fn new(threshold_bytes: Option<usize>) -> LargeWrites {
        let speed = DiskSpeed::default();
        LargeWrites {
            speed: Mutex::new(speed),
            threshold_bytes: AtomicUsize::new(threshold_bytes.unwrap_or(speed.threshold_bytes())),
            is_fixed: threshold_bytes.is_some(),
        }
    }

    /// Records the size and the duration of a write, including the flush.
    pub(crate) fn note(&self, bytes: u64, took: Duration) {
        if !self.is_fixed {
            let mut speed = self.speed.lock();
            speed.note(bytes, took);
            self.threshold_bytes.store(speed.threshold_bytes(), Ordering::Relaxed);
        }
    }

    /// Returns the time of a flush, if it is measured.
    pub(crate) fn flush_time(&self) -> Option<Duration> {
        self.speed.lock().flush_time()
    }

    /// Returns the threshold in bytes.
    pub(crate) fn threshold_bytes(&self) -> usize {
        self.threshold_bytes.load(Ordering::Relaxed)
    }

    /// Returns the size from which on the records of a log are bulk. It does not follow the measurements.
    pub(crate) fn bulk_bytes(&self) -> usize {
        if self.is_fixed { self.threshold_bytes() } else { BULK_BYTES }
    }
}

struct Queue<L> {
    logs: VecDeque<Arc<L>>,
    /// Number of threads that are writing.
    busy: u64,
    /// Number of writes that have ended.
    ended_count: u64,
    is_closing: bool,
}

impl<L> SegmentWriters<L> {
    /// Queues a log with batches to write.
    fn add(&self, log: Arc<L>) {
        self.queue.lock().logs.push_back(log);
        self.changed.notify_one();
    }

    /// Runs a thread until the writers are [stopped](SegmentWriters::stop).
    /// `write` makes one write of a log, and returns whether the log needs another.
    pub(crate) fn run(&self, write: impl Fn(&Arc<L>) -> bool) {
        while let Some(log) = self.next() {
            let continues = write(&log);

            let mut queue = self.queue.lock();
            queue.busy -= 1;
            queue.ended_count += 1;
            if continues {
                queue.logs.push_back(log);
            }
            let is_idle = queue.busy == 0 && queue.logs.is_empty();
            drop(queue);

            if is_idle {
                self.drained.notify_all();
            }
        }
    }

    /// Waits for a log. Returns `None` when the writers are stopped.
    fn next(&self) -> Option<Arc<L>> {
        let mut queue = self.queue.lock();
        loop {
            if queue.is_closing {
                return None;
            }
            if let Some(log) = queue.logs.pop_front() {
                queue.busy += 1;
                return Some(log);
            }
            self.changed.wait(&mut queue);
        }
    }

    /// Stops the threads, after they have written all batches if `drain` is set.
    pub(crate) fn stop(&self, drain: bool) {
        let mut queue = self.queue.lock();
        while drain && (queue.busy > 0 || !queue.logs.is_empty()) {
            self.drained.wait(&mut queue);
        }

        queue.is_closing = true;
        let left = std::mem::take(&mut queue.logs);
        drop(queue);
        self.changed.notify_all();
        drop(left);
    }

    /// Returns how long no write has ended although some have begun, once for each stall.
    pub(crate) fn find_stall(&self, now: Duration) -> Option<Duration> {
        let Queue { busy, ended_count, .. } = *self.queue.lock();
        let submitted = Lsn(ended_count + busy);
        let durable = Lsn(ended_count);
        self.stalls.lock().note(now, Progress { submitted, durable, written_bytes: self.written_bytes() })
    }

    pub(crate) fn stalled_for(&self) -> Duration {
        self.stalls.lock().stalled_for()
    }

    /// Returns the bytes written since the last checkpoint.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Acquire)
    }

    /// Starts to count from 0 again, because a checkpoint begins.
    pub(crate) fn begin_checkpoint(&self) {
        self.written_bytes.store(0, Ordering::Release);
    }
}

impl<L: Member> Context<L> {
    /// Queues a log with batches to write. Appends that are acknowledged from memory have their own threads, so that
    /// they do not wait for the flushes of other logs.
    pub(crate) fn write_to_segment(&self, log: Arc<L>, acks_from_memory: bool) {
        if acks_from_memory { self.memory_writers.add(log) } else { self.segment_writers.add(log) }
    }

    /// Returns whether the waiting records of a log are so large that they should bypass the journal.
    /// `new_bytes` is the part of them that is not in the journal's queue.
    pub(crate) fn is_large_write(&self, waiting_bytes: usize, new_bytes: usize) -> bool {
        // A flush of the segment is cheaper than writing these records twice.
        if waiting_bytes >= self.large_writes.threshold_bytes() {
            return true;
        }

        // Each further frame would delay all later small appends by a flush, whereas segment writes overlap.
        waiting_bytes >= self.large_writes.bulk_bytes() && !self.journal.fits_next_frame(new_bytes)
    }

    /// Counts a segment write. Readers of old data take turns with it, and a checkpoint starts after enough bytes.
    /// `flushed` is the duration if the write includes a flush.
    pub(crate) fn note_segment_write(&self, bytes: u64, flushed: Option<Duration>) {
        if let Some(took) = flushed {
            self.cold_reads.note(bytes, took);
            self.large_writes.note(bytes, took);
            self.journal.note_segment_write(took);
        }

        let before = self.segment_writers.written_bytes.fetch_add(bytes, Ordering::AcqRel);
        if before < self.checkpoint_bytes && before + bytes >= self.checkpoint_bytes {
            self.work.request_checkpoint();
        }
    }
}
