//! The thread that rebuilds transaction indexes. It reads one segment at a time, and no consumer waits for it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use host::threads::{Condvar, Mutex};

use super::context::Context;
use crate::TopicPartition;
use crate::segment::Segment;

/// The segments whose indexes a reader has found without a proof.
#[derive(Default)]
pub(crate) struct Rebuilds {
    queue: Mutex<VecDeque<(TopicPartition, Weak<Segment>)>>,
    changed: Condvar,
    pub(crate) is_stopping: AtomicBool,
}

impl Rebuilds {
    pub(crate) fn add(&self, partition: TopicPartition, segment: &Arc<Segment>) {
        self.queue.lock().push_back((partition, Arc::downgrade(segment)));
        self.changed.notify_all();
    }

    /// Cancels the running rebuild, and stops the thread.
    pub(super) fn stop(&self) {
        let _queue = self.queue.lock();
        self.is_stopping.store(true, Ordering::Release);
        self.changed.notify_all();
    }

    /// Waits for the next segment. Returns `None` when the thread must stop.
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
        while let Some((partition, segment)) = self.rebuilds.next() {
            let log = self.logs.read().get(&partition).cloned();
            let Some((log, segment)) = log.zip(segment.upgrade()) else { continue };
            if let Err(error) = log.prove_index(&segment, &|_| {}) {
                tracing::warn!(log = %log.id(), %error, "the broker cannot rebuild a transaction index now");
                log.handle_disk_error(&error);
            }
        }
    }
}
