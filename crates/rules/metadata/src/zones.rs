//! Zones: in a cluster with a witness, the brokers of one `broker.rack` can fail together.
//! `docs/internals/decisions/replication.md#two-zones` has the reasons.

use std::collections::BTreeSet;

use crate::{Cluster, Partition, WITNESS_VERSION, ZONES_LEVEL};

impl Cluster {
    /// Returns the `broker.rack` of a broker or a witness.
    pub fn rack(&self, id: i32) -> Option<&str> {
        self.broker(id)?.rack.as_deref()
    }

    /// Whether the brokers are in exactly two zones, and the witnesses in neither.
    pub fn has_two_zones(&self) -> bool {
        if !self.has_witness() {
            return false;
        }

        let zones = BTreeSet::from_iter(self.brokers().map(|broker| self.zone(broker.broker_id)));
        zones.len() == 2 && !zones.contains(&None) && self.witnesses().all(|id| !zones.contains(&self.rack(id)))
    }

    /// Returns the zone of a broker. `None` for a node that counts as a separate zone: a witness, a broker without a
    /// rack, a broker that would ignore zones as a leader, and each broker of a cluster without a witness.
    pub fn zone(&self, id: i32) -> Option<&str> {
        if !self.has_witness() || self.is_witness(id) {
            return None;
        }

        let rack = self.rack(id)?;
        let mut features = self.broker(id)?.features.iter();
        features.any(|it| it.name == WITNESS_VERSION && it.max_supported_version >= ZONES_LEVEL).then_some(rack)
    }

    /// Whether all these nodes have the same [zone](Cluster::zone).
    pub fn share_zone(&self, ids: impl IntoIterator<Item = i32>) -> bool {
        let mut zones = ids.into_iter().map(|id| self.zone(id));
        let Some(Some(first)) = zones.next() else { return false };
        zones.all(|zone| zone == Some(first))
    }

    /// Returns how much these nodes count for `min.insync.replicas` of a partition: their number, or 1 if they share a
    /// zone. A partition whose replicas all share a zone cannot do better, so each of them counts.
    pub fn copies(&self, partition: &Partition, ids: impl Iterator<Item = i32> + Clone) -> usize {
        let count = ids.clone().count();
        let fail_together = count > 1 && self.share_zone(ids) && !self.share_zone(partition.original_replicas());
        if fail_together { 1 } else { count }
    }

    /// Returns the [copies](Cluster::copies) of the ISR.
    pub fn copies_in_sync(&self, partition: &Partition) -> usize {
        self.copies(partition, partition.isr.iter().copied())
    }

    /// Returns the [copies](Cluster::copies) of the ISR without the witness. From two on, no witness is needed.
    pub fn copies_on_brokers(&self, partition: &Partition) -> usize {
        self.copies(partition, partition.brokers_in_sync())
    }

    /// Returns the other replicas that add no [copy](Cluster::copies) to the replica of this broker.
    pub fn neighbors(&self, partition: &Partition, id: i32) -> Vec<i32> {
        let is_neighbor = |other: &i32| *other != id && self.copies(partition, [id, *other].into_iter()) == 1;
        partition.replicas.iter().copied().filter(is_neighbor).collect()
    }
}
