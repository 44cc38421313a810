//! The thread that rebuilds transaction indexes and proves producer states. It reads one segment at a time, and no read waits for it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::threads::{Condvar, Mutex, sleep, uptime};

use super::context::Context;
use crate::TopicPartition;
use crate::segment::Segment;
use crate::throttle::Throttle;

/// The first scan after a move from Apache Kafka reads a whole log, and must leave most of the disk to the clients.
const BYTES_PER_SECOND: f64 = 100e6;
/// Shorter pauses add up, so that small batches do not cost a system call each.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The work that a log can queue.
pub(crate) enum Rebuild {
    /// A reader has found the index of this segment without a proof.
    Index(Weak<Segment>),
    /// Readers scan their batches, because the producer state is unproven.
    Proof,
    /// An unproven transaction holds back the last stable offset. This interrupts the other kinds, which the next read queues again.
    UrgentProof,
}

impl Rebuild {
    pub(crate) fn is_urgent(&self) -> bool {
        matches!(self, Rebuild::UrgentProof)
    }
}

/// The queue of the thread, with the urgent work in front.
#[derive(Default)]
pub(crate) struct Rebuilds {
    queue: Mutex<VecDeque<(TopicPartition, Rebuild)>>,
    changed: Condvar,
    pub(crate) is_stopping: AtomicBool,
}

impl Rebuilds {
    pub(crate) fn add(&self, partition: TopicPartition, rebuild: Rebuild) {
        let mut queue = self.queue.lock();
        let place = if rebuild.is_urgent() { queue.partition_point(|(_, it)| it.is_urgent()) } else { queue.len() };
        queue.insert(place, (partition, rebuild));
        self.changed.notify_all();
    }

    fn has_urgent(&self) -> bool {
        self.queue.lock().front().is_some_and(|(_, rebuild)| rebuild.is_urgent())
    }

    /// Cancels the running rebuild, and stops the thread.
    pub(super) fn stop(&self) {
        let _queue = self.queue.lock();
        self.is_stopping.store(true, Ordering::Release);
        self.changed.notify_all();
    }

    /// Waits for the next work. Returns `None` when the thread must stop.
    fn next(&self) -> Option<(TopicPartition, Rebuild)> {
        let mut queue = self.queue.lock();
        while !self.is_stopping.load(Ordering::Acquire) {
            match queue.pop_front() {
                None => self.changed.wait(&mut queue),
                next => return next,
            }
        }
        None
    }
}

impl Context {
    /// Runs the thread.
    pub(super) fn rebuild_indexes(&self) {
        let throttle = RefCell::new(Throttle::default());
        let pause = |bytes| {
            let wait = throttle.borrow_mut().note(uptime(), bytes, BYTES_PER_SECOND);
            if wait >= PAUSE_MIN {
                sleep(wait);
            }
        };
        while let Some((partition, rebuild)) = self.rebuilds.next() {
            let Some(log) = self.logs.read().get(&partition).cloned() else { continue };
            let pace = |bytes| {
                // With pauses, the scan might never reach the end of a busy log, whose consumers wait for it.
                if rebuild.is_urgent() {
                    return log.waits_for_proof();
                }
                pause(bytes);
                !self.rebuilds.has_urgent()
            };
            if let Err(error) = log.rebuild(&rebuild, &pace) {
                tracing::warn!(log = %log.id(), %error, "the broker cannot rebuild a transaction index now");
                log.handle_disk_error(&error);
            }
        }
    }
}
