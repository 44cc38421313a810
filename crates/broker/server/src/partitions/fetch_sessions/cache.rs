//! The sessions by id, with the indexes that find a session to evict. A refused client asks again with each fetch,
//! under a lock that followers need too, so no search visits all sessions.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::HashMap;
use host::threads::Mutex;
use quota::{Slot, Slots};

use super::Session;

/// The lock of the cache is acquired before that of a session.
#[derive(Default)]
pub(super) struct Cache {
    by_id: HashMap<i32, Entry>,
    /// The `listed_ms` and the id of each session.
    by_age: BTreeSet<(i64, i32)>,
    followers: BTreeSet<i32>,
    consumers: Slots<i32>,
}

struct Entry {
    session: Arc<Mutex<Session>>,
    slot: Slot,
    /// Some time at which the session was used. Only an eviction updates it, so that a fetch changes no index.
    listed_ms: i64,
}

impl Cache {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, id: i32) -> Option<&Arc<Mutex<Session>>> {
        self.by_id.get(&id).map(|entry| &entry.session)
    }

    pub(super) fn all(&self) -> Vec<Arc<Mutex<Session>>> {
        self.by_id.values().map(|entry| Arc::clone(&entry.session)).collect()
    }

    /// Adds a session with an unused id.
    pub(super) fn insert(&mut self, session: Session, slot: &Slot) -> Arc<Mutex<Session>> {
        let Session { id, follower_id, last_used_ms: listed_ms, .. } = session;
        if follower_id.is_some() {
            self.followers.insert(id);
        } else {
            self.consumers.insert(&id, slot);
        }
        self.by_age.insert((listed_ms, id));

        let session = Arc::new(Mutex::new(session));
        self.by_id.insert(id, Entry { session: Arc::clone(&session), slot: slot.clone(), listed_ms });
        session
    }

    pub(super) fn remove(&mut self, id: i32) {
        let Some(entry) = self.by_id.remove(&id) else { return };
        self.by_age.remove(&(entry.listed_ms, id));
        if !self.followers.remove(&id) {
            self.consumers.remove(&id, &entry.slot);
        }
    }

    /// Removes the sessions of followers for which `has_ended` holds.
    pub(super) fn remove_followers(&mut self, has_ended: impl Fn(&Session) -> bool) {
        let ended = self.followers.iter().copied().filter(|id| has_ended(&self.by_id[id].session.lock()));
        for id in Vec::from_iter(ended) {
            self.remove(id);
        }
    }

    /// Evicts the session that has been unused longest, if that is long enough.
    pub(super) fn evict_unused(&mut self, uptime_ms: i64, unused_min_ms: i64) -> bool {
        while let Some(&(listed_ms, id)) = self.by_age.first()
            && uptime_ms.saturating_sub(listed_ms) > unused_min_ms
        {
            let entry = self.by_id.get_mut(&id).expect("each listed session exists");
            let last_used_ms = entry.session.lock().last_used_ms;
            if last_used_ms <= listed_ms {
                self.remove(id);
                return true;
            }

            entry.listed_ms = last_used_ms;
            self.by_age.pop_first();
            self.by_age.insert((last_used_ms, id));
        }
        false
    }

    /// Returns the session of a consumer that has more than its share of the sessions.
    pub(super) fn displaced_by(&self, newcomer: &Slot) -> Option<i32> {
        self.consumers.displaced_by(newcomer).copied()
    }
}
