//! A queue that wakes a single task.

use host::threads::Mutex;
use tokio::sync::Notify;

/// The lock is held only for a push or a swap, so that the journal thread never waits for a decision.
pub(super) struct Mailbox<T> {
    items: Mutex<Vec<T>>,
    notify: Notify,
}

impl<T> Mailbox<T> {
    pub(super) fn new() -> Self {
        Mailbox { items: Mutex::default(), notify: Notify::new() }
    }

    /// Adds an item and wakes the task.
    pub(super) fn push(&self, item: T) {
        self.items.lock().push(item);
        self.wake();
    }

    /// Removes and returns all items, oldest first.
    pub(super) fn take(&self) -> Vec<T> {
        std::mem::take(&mut *self.items.lock())
    }

    /// Wakes the task because something has changed.
    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits until the task was woken since the last call.
    pub(super) async fn notified(&self) {
        self.notify.notified().await;
    }
}
