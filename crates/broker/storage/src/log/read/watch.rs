//! Callbacks for changes of a log's high watermark, and for the appends that followers can read.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::threads::Mutex;

use crate::log::Log;

type Callback = Arc<dyn Fn() + Send + Sync>;

/// The callbacks of a log.
#[derive(Default)]
pub(in crate::log) struct Watchers {
    count: AtomicUsize,
    // A call clones only the pointer. A change during a call copies the list.
    list: Mutex<Option<Arc<List>>>,
}

#[derive(Clone, Default)]
struct List {
    next_id: u64,
    watchers: Vec<Watcher>,
}

#[derive(Clone)]
struct Watcher {
    id: u64,
    is_follower: bool,
    callback: Callback,
}

impl Watchers {
    pub(in crate::log) fn add(&self, is_follower: bool, callback: Callback) -> u64 {
        let mut list = self.list.lock();
        let list = Arc::make_mut(list.get_or_insert_default());
        list.next_id += 1;
        list.watchers.push(Watcher { id: list.next_id, is_follower, callback });
        self.count.store(list.watchers.len(), Ordering::SeqCst);
        list.next_id
    }

    fn remove(&self, id: u64) {
        let mut guard = self.list.lock();
        let Some(list) = guard.as_mut().map(Arc::make_mut) else { return };
        list.watchers.retain(|watcher| watcher.id != id);
        self.count.store(list.watchers.len(), Ordering::SeqCst);
        if list.watchers.is_empty() {
            // Keep counting the ids, so that a handle that is dropped late does not remove another callback.
            list.watchers = Vec::new();
        }
    }

    pub(in crate::log) fn call(&self) {
        self.call_if(|_| true);
    }

    pub(in crate::log) fn call_followers(&self) {
        self.call_if(|watcher| watcher.is_follower);
    }

    fn call_if(&self, is_due: impl Fn(&&Watcher) -> bool) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }

        let list = self.list.lock().clone();
        for watcher in list.iter().flat_map(|list| &list.watchers).filter(is_due) {
            (watcher.callback)();
        }
    }
}

/// Keeps a callback registered until it is dropped.
pub struct Watch {
    pub(in crate::log) log: Arc<Log>,
    pub(in crate::log) id: u64,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.log.watchers.remove(self.id);
    }
}
