//! Announces new high watermarks to everything that waits for them.

use std::sync::{Arc, OnceLock};

use host::threads::Mutex;

use super::{AppendPosition, AppendWaiters, Member};
use crate::error::StorageError;

type Callback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// The callbacks that wait for a log directory.
pub(crate) struct Announcer<L: Member> {
    waiting: Mutex<AppendWaiters<(L::PendingAppend, Callback)>>,
    /// Logs whose watchers must be called.
    changed: Mutex<Vec<Arc<L>>>,
    listener: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl<L: Member> Default for Announcer<L> {
    fn default() -> Self {
        Announcer { waiting: Mutex::default(), changed: Mutex::default(), listener: OnceLock::new() }
    }
}

impl<L: Member> Announcer<L> {
    /// Runs a callback when the outcome of an append is known.
    pub(crate) fn add(&self, position: AppendPosition, pending: L::PendingAppend, callback: Callback) {
        // `announce` takes the lock after the outcome has changed.
        // So it either finds the callback, or the outcome is known here.
        let mut waiting = self.waiting.lock();
        match L::outcome(&pending) {
            None => waiting.add(position, (pending, callback)),
            Some(outcome) => {
                drop(waiting);
                callback(outcome);
            }
        }
    }

    /// Adds a log whose high watermark has changed.
    pub(crate) fn add_changed(&self, log: Arc<L>) {
        self.changed.lock().push(log);
    }

    /// Runs all callbacks whose outcome is known. Then tells the listener to call the watchers, or calls them if there
    /// is no listener.
    pub(crate) fn announce(&self) {
        self.settle();
        match self.listener.get() {
            Some(listener) => listener(),
            None => self.call_watchers(),
        }
    }

    fn settle(&self) {
        let decided = self.waiting.lock().take_decided(|(pending, _)| L::outcome(pending));
        for ((_, callback), outcome) in decided {
            callback(outcome);
        }
    }

    pub(crate) fn set_listener(&self, listener: Box<dyn Fn() + Send + Sync>) {
        // A second listener would miss changes.
        assert!(self.listener.set(listener).is_ok(), "the log directory already has a listener");
    }

    pub(crate) fn call_watchers(&self) {
        let changed = std::mem::take(&mut *self.changed.lock());
        for log in changed.iter() {
            log.call_watchers();
        }
    }

    /// Drops everything, to break reference cycles.
    pub(crate) fn clear(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let changed = std::mem::take(&mut *self.changed.lock());
        drop((waiting, changed));
    }
}
