//! Finds the partitions of a broker, and the partitions in an unusual state, without a scan of all partitions.

use protocol::Uuid;
use rpds::RedBlackTreeMapSync;

use crate::Partition;
use crate::chunked_set::ChunkedSet;

/// A topic id and a partition number.
type PartitionId = (Uuid, i32);

/// A set of partitions that the image maintains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// The partitions with a replica on this broker.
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
            Index::Broker(id) => partition.replicas.contains(&id),
            Index::Reassigning => !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty(),
            Index::Leaderless => partition.leader < 0,
            Index::NonPreferredLeader => partition.replicas.first() != Some(&partition.leader),
        }
    }

    fn all_of(partition: &Partition) -> impl Iterator<Item = Index> {
        let states = [Index::Reassigning, Index::Leaderless, Index::NonPreferredLeader].into_iter();
        partition.replicas.iter().copied().map(Index::Broker).chain(states.filter(|index| index.contains(partition)))
    }
}

/// The indexes that are not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indexes(RedBlackTreeMapSync<Index, ChunkedSet<PartitionId>>);

impl Indexes {
    pub(crate) fn get(&self, index: Index) -> impl Iterator<Item = PartitionId> {
        self.0.get(&index).into_iter().flat_map(ChunkedSet::iter)
    }

    /// Follows the change of a partition. `None` means that the partition does not exist.
    pub(crate) fn update(&mut self, id: PartitionId, before: Option<&Partition>, after: Option<&Partition>) {
        difference(before, after).for_each(|index| self.remove(index, id));
        difference(after, before).for_each(|index| self.insert(index, id));
    }

    fn insert(&mut self, index: Index, id: PartitionId) {
        if let Some(ids) = self.0.get_mut(&index) {
            return ids.insert(id);
        }
        let mut ids = ChunkedSet::default();
        ids.insert(id);
        self.0.insert_mut(index, ids);
    }

    fn remove(&mut self, index: Index, id: PartitionId) {
        let Some(ids) = self.0.get_mut(&index) else { return };
        ids.remove(id);
        if ids.is_empty() {
            self.0.remove_mut(&index);
        }
    }
}

/// Returns the indexes that contain the first partition and not the second.
fn difference(first: Option<&Partition>, second: Option<&Partition>) -> impl Iterator<Item = Index> {
    first.into_iter().flat_map(Index::all_of).filter(move |index| !second.is_some_and(|second| index.contains(second)))
}
