//! The queue of the thread that rebuilds transaction indexes.

use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use host::threads::{Condvar, Mutex};
use protocol::TopicPartition;

use crate::segment::Segment;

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
    pub(crate) fn stop(&self) {
        let _queue = self.queue.lock();
        self.is_stopping.store(true, Ordering::Release);
        self.changed.notify_all();
    }

    /// Waits for the next work. Returns `None` when the thread must stop.
    pub(crate) fn next(&self) -> Option<(TopicPartition, Weak<Segment>)> {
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
