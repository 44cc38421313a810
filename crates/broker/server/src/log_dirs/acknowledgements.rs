//! Waits until the records of requests are acknowledged.
//!
//! Waking a task from a storage thread costs a lock and often a system call. The log directory therefore wakes a single
//! task after each write. That task notifies the waiting requests and calls the watchers of the logs.

use std::sync::{Arc, Weak};

use host::threads::Mutex;
use storage::{AppendWaiters, LogDir, Lsn, PendingAppend};
use tokio::sync::{Notify, oneshot};

/// The requests that wait for a log directory.
pub(crate) struct Acknowledgements {
    log_dir: Arc<LogDir>,
    waiting: Mutex<AppendWaiters<Waiting>>,
    changed: Arc<Notify>,
}

struct Waiting {
    /// The appends whose outcome is unknown. The request is listed under the last.
    appends: Vec<PendingAppend>,
    sender: oneshot::Sender<bool>,
}

impl Waiting {
    /// Notifies the request if its outcome is known. Otherwise, adds it to the waiters.
    /// A request can have thousands of appends, so the decided ones need no lock.
    fn notify_or_wait(mut self, waiters: &Mutex<AppendWaiters<Waiting>>) {
        while let Some(pending) = self.appends.last() {
            match pending.outcome() {
                Some(Ok(())) => drop(self.appends.pop()),
                Some(Err(_)) => break,
                None => {
                    // The task takes the lock after an outcome has changed.
                    // So it either finds the request, or the outcome is known here.
                    let mut waiters = waiters.lock();
                    if pending.outcome().is_none() {
                        return waiters.add(pending.position(), self);
                    }
                }
            }
        }
        // The client may have disconnected.
        let _ = self.sender.send(self.appends.is_empty());
    }
}

impl Acknowledgements {
    /// Starts the task for a log directory. Must be called within a tokio runtime.
    pub(crate) fn start(log_dir: Arc<LogDir>) -> Arc<Acknowledgements> {
        let changed = Arc::new(Notify::new());
        let listener = Arc::clone(&changed);
        log_dir.set_listener(Box::new(move || listener.notify_one()));
        let started = Arc::new(Acknowledgements { log_dir, waiting: Mutex::default(), changed: Arc::clone(&changed) });
        tokio::spawn(notify_waiting(changed, Arc::downgrade(&started)));
        started
    }

    /// Returns a receiver for the outcome: true if all appends are acknowledged, false if some are lost.
    pub(crate) fn wait(&self, appends: Vec<PendingAppend>) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        Waiting { appends, sender }.notify_or_wait(&self.waiting);
        receiver
    }

    /// Returns a receiver for the outcome of a journal entry: true if it is on disk, false if it is lost.
    pub(crate) fn wait_for_journal(&self, lsn: Lsn) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        // The client may have disconnected.
        let notify = move |outcome: Result<(), _>| sender.send(outcome.is_ok()).unwrap_or_default();
        self.log_dir.journal().when_durable(lsn, Box::new(notify));
        receiver
    }

    /// Notifies each request whose outcome is known.
    fn settle(&self) {
        let decided = self.waiting.lock().take_decided(|waiting| waiting.appends.last()?.outcome());
        for (waiting, _) in decided {
            waiting.notify_or_wait(&self.waiting);
        }
    }
}

impl Drop for Acknowledgements {
    fn drop(&mut self) {
        self.changed.notify_one();
    }
}

async fn notify_waiting(changed: Arc<Notify>, acknowledgements: Weak<Acknowledgements>) {
    loop {
        changed.notified().await;
        let Some(acknowledgements) = acknowledgements.upgrade() else { return };
        acknowledgements.settle();
        acknowledgements.log_dir.call_watchers();
    }
}
