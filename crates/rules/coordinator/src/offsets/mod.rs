//! Committed offsets.

mod commit;
mod delete;
mod empty_partitions;
mod fencing;
mod fetch;
mod logs;
mod memory;
mod new_partitions;
mod pending;
mod retention;
mod txn_commit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Topic;

pub(crate) use commit::{commit_error, each_partition};
pub(crate) use fencing::Committer;
pub(crate) use fetch::fetch_error;
pub use fetch::{offset_fetch_groups, offset_fetch_response};
pub use logs::{LogQuery, LogReport, LogState};
pub use new_partitions::Growth;
pub(crate) use new_partitions::start_at_zero;
pub(crate) use pending::{OffsetKey, OffsetState, PendingOffset};
pub use txn_commit::{txn_offset_commit_request, txn_offset_commit_response};

use crate::{CommittedOffset, GroupCoordinatorState, Record, SavedGroup};

/// The offsets of a group, by topic and partition.
///
/// A clone shares the partitions of each topic until they change. After a restore point, a commit clones its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offsets<T = CommittedOffset>(BTreeMap<String, Arc<BTreeMap<i32, T>>>);

impl<T> Default for Offsets<T> {
    fn default() -> Self {
        Offsets(BTreeMap::new())
    }
}

impl<T> Offsets<T> {
    /// The offset of a partition, if there is one.
    pub fn get(&self, topic: &str, partition: i32) -> Option<&T> {
        self.0.get(topic)?.get(&partition)
    }

    /// The partitions of a topic with an offset.
    pub(crate) fn partitions_of(&self, topic: &str) -> impl Iterator<Item = i32> {
        self.0.get(topic).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    /// The topics with an offset.
    pub(crate) fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether there are no offsets.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All offsets, sorted by topic and partition.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &T)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|(partition, offset)| (topic.as_str(), *partition, offset))
        })
    }

    pub(crate) fn set(&mut self, topic: &str, partition: i32, offset: Option<T>)
    where
        T: Clone,
    {
        match (self.0.get_mut(topic).map(Arc::make_mut), offset) {
            (Some(partitions), Some(offset)) => drop(partitions.insert(partition, offset)),
            (Some(partitions), None) => {
                partitions.remove(&partition);
                if partitions.is_empty() {
                    self.0.remove(topic);
                }
            }
            (None, Some(offset)) => {
                self.0.insert(topic.to_owned(), Arc::new(BTreeMap::from([(partition, offset)])));
            }
            (None, None) => {}
        }
    }
}

impl SavedGroup {
    pub(crate) fn is_pending(&self, topic: &str, partition: i32) -> bool {
        self.pending.get(topic, partition).is_some()
    }

    /// Whether the partition has a committed or a pending offset.
    fn has_offset(&self, topic: &str, partition: i32) -> bool {
        self.offsets.get(topic, partition).is_some() || self.is_pending(topic, partition)
    }

    fn has_offsets_of(&self, topic: &str) -> bool {
        self.offsets.0.contains_key(topic) || self.pending.0.contains_key(topic)
    }

    /// The topics with a committed or a pending offset.
    fn topics(&self) -> BTreeSet<&String> {
        self.offsets.0.keys().chain(self.pending.0.keys()).collect()
    }

    /// The records that delete the committed and pending offsets of a topic.
    fn tombstones(&self, group_id: &str, topic: &str) -> impl Iterator<Item = Record> {
        let partitions: BTreeSet<_> =
            self.offsets.partitions_of(topic).chain(self.pending.partitions_of(topic)).collect();
        partitions.into_iter().map(move |partition| tombstone(group_id, topic, partition))
    }
}

impl GroupCoordinatorState {
    /// Returns the committed offsets of each group that has any.
    pub fn committed_offsets(&self) -> impl Iterator<Item = (&str, &Offsets)> {
        let groups = self.groups.iter().filter(|(_, saved)| !saved.offsets.is_empty());
        groups.map(|(group_id, saved)| (group_id.as_str(), &saved.offsets))
    }

    fn offsets(&self, group_id: &str) -> Option<&Offsets> {
        self.groups.get(group_id).map(|saved| &saved.offsets)
    }
}

/// Builds the record of an offset that the coordinator commits itself.
pub(crate) fn own_commit(
    group_id: &str,
    topic: &Topic,
    partition: i32,
    offset: i64,
    metadata: &str,
    now_ms: i64,
) -> Record {
    let value = Some(CommittedOffset {
        offset,
        leader_epoch: -1,
        metadata: metadata.to_owned(),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: None,
        topic_id: topic.id,
    });
    Record::Offset { group_id: group_id.to_owned(), topic: topic.name.to_string(), partition, value, producer: None }
}

fn tombstone(group_id: &str, topic: &str, partition: i32) -> Record {
    Record::Offset { group_id: group_id.to_owned(), topic: topic.to_owned(), partition, value: None, producer: None }
}
