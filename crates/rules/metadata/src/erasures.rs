//! The erasures of single records, and their progress. `docs/internals/decisions/erasure.md` explains the design.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;
use protocol::messages::{ErasureChangeRecord, ErasurePlace, ErasureRecord, MetadataRecord};
use rpds::RedBlackTreeMapSync;

use crate::{ApplyError, Cluster};

/// An accepted erasure. It outlives its topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Erasure {
    /// The request, which never changes.
    pub request: Arc<ErasureRecord>,
    /// The places that can have a copy, by node id or [`ErasurePlace::TABLE`].
    pub places: BTreeMap<i32, ErasurePlace>,
    /// The time of the completion in milliseconds since 1970. `None` while the erasure is pending.
    pub completed_ms: Option<i64>,
}

impl Erasure {
    /// Whether this registered node, or the table, must still confirm the erasure.
    pub fn awaits(&self, node_id: i32) -> bool {
        self.places.get(&node_id).is_some_and(ErasurePlace::is_pending)
    }

    /// Returns the new state of a node that has registered or was unregistered, if it changes.
    fn state_after_registration(&self, node_id: i32, is_registered: bool) -> Option<i8> {
        match (self.places.get(&node_id).map(|place| place.state), is_registered) {
            (Some(ErasurePlace::PENDING), false) => Some(ErasurePlace::NOT_CHECKED),
            (Some(ErasurePlace::NOT_CHECKED), true) => Some(ErasurePlace::PENDING),
            (None, true) if self.completed_ms.is_none() => Some(ErasurePlace::PENDING),
            _ => None,
        }
    }
}

/// All erasures that are pending, or were completed recently. Clones share their data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Erasures {
    by_id: RedBlackTreeMapSync<Uuid, Erasure>,
}

impl Erasures {
    /// Returns the erasures, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Erasure> {
        self.by_id.values()
    }

    /// Returns the erasures from this id on, ordered by id.
    pub fn iter_from(&self, first: Uuid) -> impl Iterator<Item = &Erasure> {
        self.by_id.range(first..).map(|(_, erasure)| erasure)
    }

    /// Returns an erasure by its id.
    pub fn get(&self, erasure_id: Uuid) -> Option<&Erasure> {
        self.by_id.get(&erasure_id)
    }

    /// Whether there is no erasure.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        let unknown = |erasure_id| ApplyError::UnknownErasure { record: record.name(), erasure_id };
        match record {
            MetadataRecord::Erasure(new) => {
                let erasure = Erasure { request: Arc::new(new.clone()), places: BTreeMap::new(), completed_ms: None };
                self.by_id.insert_mut(new.erasure_id, erasure);
            }
            MetadataRecord::ErasureChange(change) => {
                let erasure = self.by_id.get_mut(&change.erasure_id).ok_or(unknown(change.erasure_id))?;
                erasure.places.extend(change.places.iter().map(|place| (place.node_id, place.clone())));
                erasure.completed_ms = Some(change.completed_ms).filter(|ms| *ms >= 0);
            }
            MetadataRecord::RemoveErasure(old) => {
                let removed = self.by_id.remove_mut(&old.erasure_id);
                if !removed {
                    return Err(unknown(old.erasure_id));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Makes the erasures wait for a node only while it is registered. Returns whether one has changed.
    ///
    /// An unchecked node that returns makes a complete erasure pending again, because its disk can have the records.
    pub(crate) fn follow_registration(&mut self, cluster: &Cluster, node_id: i32) -> bool {
        let is_registered = cluster.broker(node_id).is_some();
        let mut has_changed = false;
        for erasure in self.clone().iter() {
            let Some(state) = erasure.state_after_registration(node_id, is_registered) else { continue };

            let was_witness = erasure.places.get(&node_id).is_some_and(|place| place.is_witness);
            let is_witness = if is_registered { cluster.is_witness(node_id) } else { was_witness };
            let mut changed = Erasure { completed_ms: None, ..erasure.clone() };
            changed.places.insert(node_id, ErasurePlace { node_id, is_witness, state, ..Default::default() });
            self.by_id.insert_mut(erasure.request.erasure_id, changed);
            has_changed = true;
        }
        has_changed
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.iter().flat_map(|Erasure { request, places, completed_ms }| {
            let places = places.values().cloned().collect();
            let completed_ms = completed_ms.unwrap_or(-1);
            let progress = ErasureChangeRecord { erasure_id: request.erasure_id, places, completed_ms };
            [ErasureRecord::clone(request).into(), progress.into()]
        })
    }
}
