//! Announces new high watermarks to everything that waits for them.

use std::sync::{Arc, OnceLock};

use host::threads::Mutex;

use super::LogDir;
use crate::error::StorageError;
use crate::log::{Log, PendingAppend};

type Callback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// The callbacks that wait for a log directory.
#[derive(Default)]
pub(crate) struct Announcer {
    waiting: Mutex<Vec<(PendingAppend, Callback)>>,
    /// Logs whose watchers must be called.
    changed: Mutex<Vec<Arc<Log>>>,
    listener: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Announcer {
    /// Runs a callback when the outcome of an append is known.
    pub(crate) fn add(&self, pending: PendingAppend, callback: Callback) {
        // `announce` takes the lock after the outcome has changed. So it either finds the callback, or the outcome is known here.
        let mut waiting = self.waiting.lock();
        match pending.outcome() {
            None => waiting.push((pending, callback)),
            Some(outcome) => {
                drop(waiting);
                callback(outcome);
            }
        }
    }

    /// Adds a log whose high watermark has changed.
    pub(crate) fn add_changed(&self, log: Arc<Log>) {
        self.changed.lock().push(log);
    }

    /// Runs all callbacks whose outcome is known. Then tells the listener to call the watchers, or calls them if there is no listener.
    pub(crate) fn announce(&self) {
        self.settle();
        match self.listener.get() {
            Some(listener) => listener(),
            None => self.call_watchers(),
        }
    }

    fn settle(&self) {
        let mut known = Vec::new();
        let mut waiting = self.waiting.lock();
        for (pending, callback) in std::mem::take(&mut *waiting) {
            match pending.outcome() {
                Some(outcome) => known.push((callback, outcome)),
                None => waiting.push((pending, callback)),
            }
        }
        drop(waiting);
        known.into_iter().for_each(|(callback, outcome)| callback(outcome));
    }

    fn call_watchers(&self) {
        let changed = std::mem::take(&mut *self.changed.lock());
        changed.iter().for_each(|log| log.call_watchers());
    }

    /// Drops everything, to break reference cycles.
    pub(super) fn clear(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let changed = std::mem::take(&mut *self.changed.lock());
        drop((waiting, changed));
    }
}

impl LogDir {
    /// Sets a function that is called after each change of high watermarks or outcomes. It must not block, and must cause another thread
    /// to call [`call_watchers`](LogDir::call_watchers). Without a listener, the writing thread calls the watchers.
    pub fn set_listener(&self, listener: Box<dyn Fn() + Send + Sync>) {
        // A second listener would miss changes.
        assert!(self.context.announcer.listener.set(listener).is_ok(), "the log directory already has a listener");
    }

    /// Calls the watchers of all logs whose high watermark has changed since the last call.
    pub fn call_watchers(&self) {
        self.context.announcer.call_watchers();
    }
}
