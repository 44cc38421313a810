//! Finds the partitions of a broker, and the partitions in an unusual state, without a scan of all partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::PartitionId;

use crate::Partition;
use crate::chunked_set::ChunkedSet;

/// A set of partitions that the image maintains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// The partitions with a replica on this node, and those that have it in their ISR or ELR.
    Broker(i32),
    /// The partitions with an ongoing reassignment.
    Reassigning,
    /// The partitions whose leader is -1.
    Leaderless,
    /// The partitions whose first replica does not lead.
    NonPreferredLeader,
}

impl Index {
    /// Whether a partition belongs to the index.
    pub fn contains(self, partition: &Partition) -> bool {
        match self {
            Index::Broker(id) => partition.replicas.contains(&id) || partition.has_committed_records(id),
            Index::Reassigning => partition.is_reassigning(),
            Index::Leaderless => partition.leader < 0,
            Index::NonPreferredLeader => partition.replicas.first() != Some(&partition.leader),
        }
    }

    fn all_of(partition: &Partition) -> impl Iterator<Item = Index> {
        let states = [Index::Reassigning, Index::Leaderless, Index::NonPreferredLeader].into_iter();
        let holders = partition.replicas.iter().copied().chain(partition.non_replicas());
        holders.map(Index::Broker).chain(states.filter(|index| index.contains(partition)))
    }
}

/// The indexes that are not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indexes(Arc<BTreeMap<Index, Arc<ChunkedSet<PartitionId>>>>);

impl Indexes {
    pub(crate) fn get(&self, index: Index) -> impl Iterator<Item = PartitionId> {
        self.0.get(&index).into_iter().flat_map(|ids| ids.iter())
    }

    /// Follows the change of a partition. `None` means that the partition does not exist.
    pub(crate) fn update(&mut self, id: PartitionId, before: Option<&Partition>, after: Option<&Partition>) {
        for index in difference(before, after) {
            self.remove(index, id);
        }
        for index in difference(after, before) {
            self.get_mut(index).insert(id);
        }
    }

    fn get_mut(&mut self, index: Index) -> &mut ChunkedSet<PartitionId> {
        Arc::make_mut(Arc::make_mut(&mut self.0).entry(index).or_default())
    }

    fn remove(&mut self, index: Index, id: PartitionId) {
        let ids = self.get_mut(index);
        ids.remove(id);
        if ids.is_empty() {
            Arc::make_mut(&mut self.0).remove(&index);
        }
    }
}

/// Returns the indexes that contain the first partition and not the second.
fn difference(first: Option<&Partition>, second: Option<&Partition>) -> impl Iterator<Item = Index> {
    first.into_iter().flat_map(Index::all_of).filter(move |index| !second.is_some_and(|second| index.contains(second)))
}
