//! Callbacks for changes of a log's high watermark, and for the appends that followers can read.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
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
    last_number: u64,
    callbacks: BTreeMap<WatcherId, Callback>,
}

/// The followers come first, so that an append finds them without a visit to each consumer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::log) enum WatcherId {
    Follower(u64),
    Other(u64),
}

impl Watchers {
    pub(in crate::log) fn add(&self, is_follower: bool, callback: Callback) -> WatcherId {
        let mut list = self.list.lock();
        let list = Arc::make_mut(list.get_or_insert_default());
        list.last_number += 1;
        let id = if is_follower { WatcherId::Follower(list.last_number) } else { WatcherId::Other(list.last_number) };
        list.callbacks.insert(id, callback);
        self.count.store(list.callbacks.len(), Ordering::SeqCst);
        id
    }

    fn remove(&self, id: WatcherId) {
        let mut guard = self.list.lock();
        let Some(list) = guard.as_mut().map(Arc::make_mut) else { return };
        list.callbacks.remove(&id);
        self.count.store(list.callbacks.len(), Ordering::SeqCst);
        if list.callbacks.is_empty() {
            // Keep counting the ids, so that a handle that is dropped late does not remove another callback.
            list.callbacks = BTreeMap::new();
        }
    }

    pub(in crate::log) fn call(&self) {
        self.call_range(..);
    }

    pub(in crate::log) fn call_followers(&self) {
        self.call_range(..WatcherId::Other(0));
    }

    fn call_range(&self, ids: impl RangeBounds<WatcherId>) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }

        let Some(list) = self.list.lock().clone() else { return };
        for (_, callback) in list.callbacks.range(ids) {
            callback();
        }
    }
}

/// Keeps a callback registered until it is dropped.
pub struct Watch {
    pub(in crate::log) log: Arc<Log>,
    pub(in crate::log) id: WatcherId,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.log.watchers.remove(self.id);
    }
}
