//! Callbacks for changes of a log's high watermark.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::threads::Mutex;

type Callback = Arc<dyn Fn() + Send + Sync>;

/// The callbacks of a log.
#[derive(Default)]
pub(super) struct Watchers {
    count: AtomicUsize,
    // A box keeps logs without watchers small.
    list: Mutex<Option<Box<List>>>,
}

#[derive(Default)]
struct List {
    next_id: u64,
    callbacks: Vec<(u64, Callback)>,
}

impl Watchers {
    pub(super) fn add(&self, callback: Callback) -> u64 {
        let mut list = self.list.lock();
        let list = list.get_or_insert_default();
        list.next_id += 1;
        list.callbacks.push((list.next_id, callback));
        self.count.store(list.callbacks.len(), Ordering::SeqCst);
        list.next_id
    }

    pub(super) fn remove(&self, id: u64) {
        let mut guard = self.list.lock();
        let Some(list) = &mut *guard else { return };
        list.callbacks.retain(|(known, _)| *known != id);
        self.count.store(list.callbacks.len(), Ordering::SeqCst);
        if list.callbacks.is_empty() {
            // Keep counting the ids, so that a handle that is dropped late does not remove another callback.
            list.callbacks = Vec::new();
        }
    }

    pub(super) fn call(&self) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let callbacks: Vec<Callback> =
            self.list.lock().iter().flat_map(|list| list.callbacks.iter().map(|(_, call)| call.clone())).collect();
        callbacks.iter().for_each(|call| call());
    }
}

/// Keeps a callback registered until it is dropped.
pub struct Watch {
    pub(super) log: Arc<super::Log>,
    pub(super) id: u64,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.log.watchers.remove(self.id);
    }
}
