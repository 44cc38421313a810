//! Messages for a task. A newer message replaces an older message with the same key, so the number of keys limits the
//! memory.

use std::collections::BTreeMap;

use host::threads::Mutex;
use tokio::sync::Notify;

pub(crate) struct Inbox<K, V> {
    messages: Mutex<BTreeMap<K, V>>,
    added: Notify,
}

impl<K, V> Default for Inbox<K, V> {
    fn default() -> Self {
        Inbox { messages: Mutex::default(), added: Notify::new() }
    }
}

impl<K: Ord, V> Inbox<K, V> {
    pub(crate) fn put(&self, key: K, message: V) {
        self.messages.lock().insert(key, message);
        self.added.notify_one();
    }

    pub(crate) fn take(&self) -> BTreeMap<K, V> {
        std::mem::take(&mut *self.messages.lock())
    }

    /// Waits until the inbox has a message. Only a single task may wait.
    pub(crate) async fn filled(&self) {
        while self.messages.lock().is_empty() {
            self.added.notified().await;
        }
    }
}
