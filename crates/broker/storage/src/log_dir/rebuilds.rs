//! The thread that rebuilds transaction indexes. It reads one segment at a time, and no read waits for it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::threads::{Condvar, Mutex, sleep, uptime};

use super::context::Context;
use crate::files::TopicPartition;
use crate::pacing::Throttle;
use crate::segment::Segment;

/// After a move from Apache Kafka, no index has a checksum. The scans must leave most of the disk to the clients.
const BYTES_PER_SECOND: f64 = 100e6;
/// Shorter pauses add up, so that small batches do not cost a system call each.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The segments whose indexes a reader has found without a checksum.
#[derive(Default)]
pub(crate) struct Rebuilds {
    queue: Mutex<VecDeque<(TopicPartition, Weak<Segment>)>>,
    changed: Condvar,
    pub(crate) is_stopping: AtomicBool,
}

impl Rebuilds {
    pub(crate) fn add(&self, partition: TopicPartition, segment: Weak<Segment>) {
        self.queue.lock().push_back((partition, segment));
        self.changed.notify_all();
    }

    /// Cancels the running rebuild, and stops the thread.
    pub(super) fn stop(&self) {
        let _queue = self.queue.lock();
        self.is_stopping.store(true, Ordering::Release);
        self.changed.notify_all();
    }

    /// Waits for the next work. Returns `None` when the thread must stop.
    fn next(&self) -> Option<(TopicPartition, Weak<Segment>)> {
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
        let on_progress = |bytes| {
            let wait = throttle.borrow_mut().note(uptime(), bytes, BYTES_PER_SECOND);
            if wait >= PAUSE_MIN {
                sleep(wait);
            }
            true
        };
        while let Some((partition, segment)) = self.rebuilds.next() {
            let Some(log) = self.logs.read().get(&partition).cloned() else { continue };
            let Some(segment) = segment.upgrade() else { continue };
            if let Err(error) = log.verify_transaction_index(&segment, &on_progress) {
                tracing::warn!(log = %log.id(), %error, "the broker cannot rebuild a transaction index now");
                log.handle_disk_error(&error);
            }
        }
    }
}
