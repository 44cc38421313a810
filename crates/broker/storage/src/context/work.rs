//! The work queue of the destage thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use host::threads::{Condvar, Mutex, Sender, channel, uptime};

use super::wipes::WipeSchedule;
use super::{Context, Member};
use crate::error::StorageError;
use crate::pacing::{RingFill, WriteThrottle};

/// Receives the result of a checkpoint.
pub(crate) type CheckpointWaiter = Sender<Result<(), StorageError>>;

/// The work queue of the destage thread.
pub(crate) struct Work<L> {
    todo: Mutex<Todo<L>>,
    changed: Condvar,
}

impl<L> Default for Work<L> {
    fn default() -> Self {
        Work { todo: Mutex::default(), changed: Condvar::default() }
    }
}

/// The pending work.
pub(crate) struct Todo<L> {
    /// Logs with enough batches for a large write.
    pub(crate) ready: VecDeque<Arc<L>>,
    /// Logs with appends since the last checkpoint.
    pub(crate) dirty: Vec<Arc<L>>,
    /// Logs that lost appends.
    pub(crate) broken: Vec<Arc<L>>,
    /// The journal is filling up or has failed.
    pub(crate) needs_space: bool,
    /// The segment writers have written enough for a checkpoint.
    pub(crate) checkpoint_is_due: bool,
    /// The directory has so many logs that the journal should grow.
    pub(crate) has_many_logs: bool,
    /// The disk was full and may have free space now.
    pub(crate) disk_may_have_space: bool,
    pub(crate) waiters: Vec<CheckpointWaiter>,
    pub(crate) wipes: WipeSchedule,
    /// The log directory has new or renamed entries that are not flushed.
    pub(crate) names_unsynced: bool,
    pub(crate) stopping: bool,
    /// The failure that took the directory offline.
    pub(super) abandoned: Option<StorageError>,
}

impl<L> Default for Todo<L> {
    fn default() -> Self {
        Todo {
            ready: VecDeque::new(),
            dirty: Vec::new(),
            broken: Vec::new(),
            needs_space: false,
            checkpoint_is_due: false,
            has_many_logs: false,
            disk_may_have_space: false,
            waiters: Vec::new(),
            wipes: WipeSchedule::default(),
            names_unsynced: false,
            stopping: false,
            abandoned: None,
        }
    }
}

impl<L> Todo<L> {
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

impl<L> Work<L> {
    fn change(&self, change: impl FnOnce(&mut Todo<L>)) {
        let mut todo = self.todo.lock();
        change(&mut todo);
        drop(todo);
        self.changed.notify_all();
    }

    pub(crate) fn add_ready(&self, log: Arc<L>) {
        self.change(|todo| todo.ready.push_back(log));
    }

    /// Adds a log to the next checkpoint.
    pub(crate) fn add_dirty(&self, log: Arc<L>) {
        let mut todo = self.todo.lock();
        todo.dirty.push(log);
        if todo.dirty.len() == 1 {
            // Wake the thread, so that it starts the checkpoint interval.
            self.changed.notify_all();
        }
    }

    pub(crate) fn add_broken(&self, log: Arc<L>) {
        self.change(|todo| todo.broken.push(log));
    }

    pub(crate) fn name_added(&self) {
        self.todo.lock().names_unsynced = true;
    }

    /// Records that the disk may have free space now, or that some can be freed.
    pub(crate) fn disk_may_have_space(&self) {
        let mut todo = self.todo.lock();
        if !todo.disk_may_have_space {
            todo.disk_may_have_space = true;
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

    pub(crate) fn request_larger_journal(&self) {
        self.change(|todo| todo.has_many_logs = true);
    }

    /// Requests a checkpoint without waiting for it.
    pub(crate) fn request_checkpoint(&self) {
        self.change(|todo| todo.checkpoint_is_due = true);
    }

    /// Schedules a wipe of the journal, because it can contain deleted records.
    pub(crate) fn journal_needs_wipe(&self) {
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

    pub(crate) fn stop(&self) {
        self.change(|todo| todo.stopping = true);
    }

    /// Waits for urgent work, or until a wipe or a checkpoint of dirty logs is due.
    /// Then calls `take` with the pending work.
    pub(crate) fn wait<T>(&self, checkpoint_interval: Duration, take: impl FnOnce(&mut Todo<L>) -> T) -> T {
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
    pub(crate) fn pause<T>(&self, pause: Duration, take: impl FnOnce(&mut Todo<L>) -> T) -> T {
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
    pub(crate) fn clear(&self) {
        let forgotten = std::mem::take(&mut *self.todo.lock());
        drop(forgotten);
    }

    /// Calls `access` with the pending work, without waiting.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut Todo<L>) -> T) -> T {
        access(&mut self.todo.lock())
    }
}

impl<L: Member> Context<L> {
    /// Returns the size of the next flushed chunk of a segment, or `None` if there is no time for such flushes.
    pub(crate) fn chunk_bytes(&self, throttle: &WriteThrottle) -> Option<usize> {
        let bytes = throttle.chunk_bytes()?;
        if self.work.with(|todo| todo.forbids_pauses()) {
            return None;
        }

        // The flush of a smaller chunk would take longer than its write.
        Some(bytes.max(self.large_writes.threshold_bytes()))
    }

    /// Pauses after a write to a segment, unless there is urgent work.
    pub(crate) fn pause_after_write(&self, throttle: &mut WriteThrottle, written: usize) {
        self.journal.note_checkpoint_step();

        let (used, capacity) = self.journal.ring_usage();
        let now = self.host.clock.monotonic();
        throttle.note(now, self.journal.written_bytes(), RingFill { used, capacity });

        let pause = throttle.pause_after(written);
        if !pause.is_zero() && self.journal.failure().is_none() {
            self.work.pause_unless_urgent(pause);
        }
    }
}
