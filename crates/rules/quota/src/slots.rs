//! Divides a limited number of sessions. A refused client asks again with each request, so no decision visits all
//! sessions.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::{Holder, LOCAL_PREFIX, is_local};

/// The client of a session.
#[derive(Clone, Debug)]
pub struct Slot {
    /// The holder of the session.
    pub holder: Holder,
    /// The connection that has opened the session.
    pub connection_id: u64,
}

impl Slot {
    /// All local holders are a single principal.
    fn principal(&self) -> Holder {
        if is_local(&self.holder) { LOCAL_PREFIX.into() } else { self.holder.clone() }
    }
}

/// The sessions of all clients. `K` identifies a session.
pub struct Slots<K> {
    principals: Owners<Holder, K>,
    /// Only the local principal has several holders.
    local_holders: Owners<Holder, K>,
    /// By principal.
    connections: BTreeMap<Holder, Owners<u64, K>>,
}

impl<K> Default for Slots<K> {
    fn default() -> Self {
        Slots { principals: Owners::new(), local_holders: Owners::new(), connections: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Slots<K> {
    /// Adds a session.
    pub fn insert(&mut self, key: &K, slot: &Slot) {
        self.change(slot, |keys| _ = keys.insert(key.clone()));
    }

    /// Removes a session that was added with this slot.
    pub fn remove(&mut self, key: &K, slot: &Slot) {
        self.change(slot, |keys| _ = keys.remove(key));
    }

    fn change(&mut self, slot: &Slot, change: impl Fn(&mut BTreeSet<K>)) {
        let principal = slot.principal();
        self.principals.change(&principal, &change);
        if is_local(&slot.holder) {
            self.local_holders.change(&slot.holder, &change);
        }

        let connections = self.connections.entry(principal.clone()).or_insert_with(Owners::new);
        connections.change(&slot.connection_id, &change);
        if connections.keys.is_empty() {
            self.connections.remove(&principal);
        }
    }

    /// Returns the session that must end for a newcomer if the broker has its maximum number of sessions.
    /// `None` if the division is fair.
    ///
    /// The session belongs to the principal with the most sessions. Otherwise it belongs to the newcomer's principal,
    /// and there to the holder or the connection with the most sessions.
    pub fn displaced_by(&self, newcomer: &Slot) -> Option<&K> {
        let principal = newcomer.principal();
        if let Some(key) = self.principals.of_largest(&principal) {
            return Some(key);
        }
        if is_local(&newcomer.holder)
            && let Some(key) = self.local_holders.of_largest(&newcomer.holder)
        {
            return Some(key);
        }
        self.connections.get(&principal)?.of_largest(&newcomer.connection_id)
    }
}

/// Sessions by their owner. Each owner has at least one.
struct Owners<O, K> {
    keys: BTreeMap<O, BTreeSet<K>>,
    by_count: BTreeSet<(usize, O)>,
}

impl<O, K> Owners<O, K> {
    fn new() -> Self {
        Owners { keys: BTreeMap::new(), by_count: BTreeSet::new() }
    }
}

impl<O: Ord + Clone, K: Ord> Owners<O, K> {
    fn change(&mut self, owner: &O, change: impl Fn(&mut BTreeSet<K>)) {
        let mut keys = self.keys.remove(owner).unwrap_or_default();
        self.by_count.remove(&(keys.len(), owner.clone()));
        change(&mut keys);
        if !keys.is_empty() {
            self.by_count.insert((keys.len(), owner.clone()));
            self.keys.insert(owner.clone(), keys);
        }
    }

    /// An owner with only a single further session keeps it. Otherwise two owners would displace each other for ever.
    fn of_largest(&self, newcomer: &O) -> Option<&K> {
        let own_count = self.keys.get(newcomer).map_or(0, BTreeSet::len);
        let (count, largest) = self.by_count.last()?;
        if *count > own_count + 1 { self.keys[largest].first() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_holder;

    fn slot(holder: &str, connection_id: u64) -> Slot {
        Slot { holder: holder.into(), connection_id }
    }

    /// The key of a session is its index.
    fn slots_of(all: &[Slot]) -> Slots<usize> {
        let mut slots = Slots::default();
        for (key, slot) in all.iter().enumerate() {
            slots.insert(&key, slot);
        }
        slots
    }

    #[test]
    fn a_client_id_for_each_session_protects_no_session() {
        let slots = slots_of(&["a", "b"].map(|id| slot(&local_holder(id), 1)));
        for holder in ["User:alice".into(), local_holder("honest")] {
            assert!(slots.displaced_by(&slot(&holder, 2)).is_some());
        }
    }

    #[test]
    fn a_local_client_displaces_the_client_id_with_the_most_sessions() {
        let slots = slots_of(&[("a", 1), ("b", 2), ("b", 3)].map(|(id, at)| slot(&local_holder(id), at)));
        let displaced = ["c", "a", "b"].map(|id| slots.displaced_by(&slot(&local_holder(id), 4)));
        assert_eq!(displaced, [Some(&1), None, None]);
    }

    #[test]
    fn a_newcomer_displaces_only_a_holder_or_a_connection_with_more_sessions() {
        let slots = slots_of(&[slot("a", 1), slot("b", 2), slot("b", 2)]);
        let displaced = [slot("c", 3), slot("b", 3), slot("b", 2), slot("a", 3)].map(|new| slots.displaced_by(&new));
        assert_eq!(displaced, [Some(&1), Some(&1), None, None]);
    }

    #[test]
    fn removed_sessions_no_longer_count_and_leave_nothing_behind() {
        let all = [slot("a", 1), slot("a", 1), slot(&local_holder("b"), 2)];
        let mut slots = slots_of(&all);
        slots.remove(&0, &all[0]);
        assert_eq!(slots.displaced_by(&slot("c", 3)), None);

        slots.remove(&1, &all[1]);
        slots.remove(&2, &all[2]);
        assert!(slots.principals.by_count.is_empty() && slots.local_holders.keys.is_empty());
        assert!(slots.connections.is_empty());
    }
}
