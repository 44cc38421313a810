//! Counts the keys of a coordinator in their table of [client state](crate::security::client_state).

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_runtime::Runtime;
use quota::Holder;

use super::CoordinatorState;
use crate::security::client_state::{Lease, Table};

/// The leases of a partition's groups or transactional ids.
pub(super) struct Leases {
    /// `None` if the state counts in no table.
    table: Option<Arc<Table>>,
    by_key: BTreeMap<Arc<str>, Lease>,
}

impl Leases {
    pub(super) fn new(table: Option<Arc<Table>>) -> Leases {
        Leases { table, by_key: BTreeMap::new() }
    }

    /// Gives the next decision the room of its sender.
    /// The sender has more room in an existing key, so that its clients continue.
    pub(super) fn grant<S: CoordinatorState>(
        &self,
        coordinator: &mut Runtime<S>,
        request: &S::Request,
        sender: Option<&Holder>,
    ) {
        let Some((table, sender)) = self.table.as_ref().zip(sender) else { return };
        let lease = S::key(request).and_then(|key| self.by_key.get(key));
        let room = lease.map_or_else(|| table.room(sender), |lease| lease.room(sender));
        coordinator.configure(|state| state.limit_growth(Some(room)));
    }

    /// Gives the next decision the room of a new sender, for state that the coordinator adds without a request.
    pub(super) fn grant_own<S: CoordinatorState>(&self, coordinator: &mut Runtime<S>) {
        if let Some(table) = &self.table {
            coordinator.configure(|state| state.limit_growth(Some(table.room(""))));
        }
    }

    /// Ends the room of the previous sender.
    pub(super) fn revoke<S: CoordinatorState>(&self, coordinator: &mut Runtime<S>) {
        if self.table.is_some() {
            coordinator.configure(|state| state.limit_growth(None));
        }
    }

    /// Counts the keys that have changed since the last call. Their growth counts for `sender`.
    pub(super) fn settle<S: CoordinatorState>(&mut self, coordinator: &mut Runtime<S>, sender: Option<&Holder>) {
        let resized = coordinator.live_mut().map(S::take_resized).unwrap_or_default();
        let Some((table, live)) = self.table.as_ref().zip(coordinator.live()) else { return };
        if resized.lacked_room
            && let Some(sender) = sender
        {
            table.note_rejection(sender);
        }
        for key in resized.keys {
            match coordinator.state().key_bytes(live, &key) {
                0 => drop(self.by_key.remove(&key)),
                bytes => self.by_key.entry(key).or_insert_with(|| table.lease()).resize(bytes, sender),
            }
        }
    }

    /// Frees the keys that a failed append has lost. The other keys keep their holders.
    pub(super) fn forget_lost<S: CoordinatorState>(&mut self, coordinator: &Runtime<S>) {
        if let Some(live) = coordinator.live() {
            self.by_key.retain(|key, _| coordinator.state().key_bytes(live, key) > 0);
        }
    }
}
