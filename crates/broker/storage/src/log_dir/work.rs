//! The work queue of the destage thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use host::threads::{Condvar, Mutex, Sender, channel, uptime};

use super::wipes::WipeSchedule;
use crate::error::StorageError;
use crate::log::Log;

/// Receives the result of a checkpoint.
pub(super) type CheckpointWaiter = Sender<Result<(), StorageError>>;

/// The work queue of the destage thread.
#[derive(Default)]
pub(crate) struct Work {
    todo: Mutex<Todo>,
    changed: Condvar,
}

/// The pending work.
#[derive(Default)]
pub(super) struct Todo {
    /// Logs with enough batches for a large write.
    pub(super) ready: VecDeque<Arc<Log>>,
    /// Logs with appends since the last checkpoint.
    pub(super) dirty: Vec<Arc<Log>>,
    /// Logs that lost appends.
    pub(super) broken: Vec<Arc<Log>>,
    /// The journal is filling up or has failed.
    pub(super) needs_space: bool,
    /// The segment writers have written enough for a checkpoint.
    pub(super) checkpoint_is_due: bool,
    /// The directory has so many logs that the journal should grow.
    pub(super) has_many_logs: bool,
    /// The disk was full and may have free space now.
    pub(super) disk_may_have_space: bool,
    pub(super) waiters: Vec<CheckpointWaiter>,
    pub(super) wipes: WipeSchedule,
    /// The log directory has new or renamed entries that are not flushed.
    pub(super) names_unsynced: bool,
    pub(super) stopping: bool,
    /// The failure that took the directory offline.
    pub(super) abandoned: Option<StorageError>,
}

impl Todo {
    pub(super) fn forbids_pauses(&self) -> bool {
        self.stopping || !self.waiters.is_empty() || !self.broken.is_empty()
    }

    fn is_urgent(&self) -> bool {
        self.stopping
            || self.needs_space
            || self.checkpoint_is_due
            || self.has_many_logs
            || !self.ready.is_empty()
            || !self.broken.is_empty()
            || !self.waiters.is_empty()
    }
}

impl Work {
    fn change(&self, change: impl FnOnce(&mut Todo)) {
        let mut todo = self.todo.lock();
        change(&mut todo);
        drop(todo);
        self.changed.notify_all();
    }

    pub(crate) fn add_ready(&self, log: Arc<Log>) {
        self.change(|todo| todo.ready.push_back(log));
    }

    /// Adds a log to the next checkpoint.
    pub(crate) fn add_dirty(&self, log: Arc<Log>) {
        let mut todo = self.todo.lock();
        todo.dirty.push(log);
        if todo.dirty.len() == 1 {
            // Wake the thread, so that it starts the checkpoint interval.
            self.changed.notify_all();
        }
    }

    pub(crate) fn add_broken(&self, log: Arc<Log>) {
        self.change(|todo| todo.broken.push(log));
    }

    pub(crate) fn name_added(&self) {
        self.todo.lock().names_unsynced = true;
    }

    /// Records that the disk may have free space now, or that some can be freed.
    pub(crate) fn disk_may_have_space(&self) {
        let mut todo = self.todo.lock();
        if !std::mem::replace(&mut todo.disk_may_have_space, true) {
            self.changed.notify_all();
        }
    }

    /// Records that the journal is filling up.
    pub(super) fn journal_needs_space(&self) {
        let mut todo = self.todo.lock();
        if !todo.needs_space {
            todo.needs_space = true;
            self.changed.notify_all();
        }
    }

    pub(super) fn has_many_logs(&self) {
        self.change(|todo| todo.has_many_logs = true);
    }

    /// Requests a checkpoint without waiting for it.
    pub(super) fn checkpoint_is_due(&self) {
        self.change(|todo| todo.checkpoint_is_due = true);
    }

    /// Schedules a wipe of the journal, because it can contain deleted records.
    pub(super) fn journal_needs_wipe(&self) {
        if self.todo.lock().wipes.request(uptime()) {
            self.changed.notify_all();
        }
    }

    /// Requests a checkpoint and waits for it.
    pub(crate) fn checkpoint_and_wait(&self) -> Result<(), StorageError> {
        let (sender, receiver) = channel();
        let mut todo = self.todo.lock();
        if let Some(error) = &todo.abandoned {
            return Err(error.clone());
        }
        if todo.stopping {
            return Err(StorageError::Closed);
        }
        todo.waiters.push(sender);
        drop(todo);
        self.changed.notify_all();
        receiver.recv().unwrap_or(Err(StorageError::Closed))
    }

    /// Fails all waiters, because the directory is offline.
    pub(super) fn abandon(&self, error: &StorageError) {
        let mut todo = self.todo.lock();
        todo.abandoned = Some(error.clone());
        let waiters = std::mem::take(&mut todo.waiters);
        drop(todo);
        for waiter in waiters {
            let _ = waiter.send(Err(error.clone()));
        }
        self.changed.notify_all();
    }

    pub(super) fn stop(&self) {
        self.change(|todo| todo.stopping = true);
    }

    /// Waits for urgent work, or until a wipe or a checkpoint of dirty logs is due. Then calls `take` with the pending work.
    pub(super) fn wait<T>(&self, checkpoint_interval: Duration, take: impl FnOnce(&mut Todo) -> T) -> T {
        let mut todo = self.todo.lock();
        while !todo.is_urgent() {
            let checkpoint_in = (!todo.dirty.is_empty()).then_some(checkpoint_interval);
            let Some(pause) = checkpoint_in.into_iter().chain(todo.wipes.due_in(uptime())).min() else {
                self.changed.wait(&mut todo);
                continue;
            };
            if self.changed.wait_for(&mut todo, pause).timed_out() {
                break;
            }
        }
        take(&mut todo)
    }

    /// Waits for `pause`, even if there is work. Wakes early for a shutdown, a checkpoint request or free disk space.
    pub(super) fn pause<T>(&self, pause: Duration, take: impl FnOnce(&mut Todo) -> T) -> T {
        let mut todo = self.todo.lock();
        while !todo.stopping && todo.waiters.is_empty() && !todo.disk_may_have_space {
            if self.changed.wait_for(&mut todo, pause).timed_out() {
                break;
            }
        }
        take(&mut todo)
    }

    /// Waits for `pause`, but wakes early for urgent work.
    pub(super) fn pause_unless_urgent(&self, pause: Duration) {
        let end = uptime() + pause;
        let mut todo = self.todo.lock();
        while !todo.forbids_pauses() {
            if self.changed.wait_until(&mut todo, end).timed_out() {
                break;
            }
        }
    }

    /// Drops all pending work.
    pub(super) fn clear(&self) {
        let forgotten = std::mem::take(&mut *self.todo.lock());
        drop(forgotten);
    }

    /// Calls `access` with the pending work, without waiting.
    pub(super) fn with<T>(&self, access: impl FnOnce(&mut Todo) -> T) -> T {
        access(&mut self.todo.lock())
    }
}
