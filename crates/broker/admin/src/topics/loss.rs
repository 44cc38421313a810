//! The messages that a change deletes, and the groups that have not read them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::Cluster;
use config::keys::topic::REMOTE_STORAGE_ENABLE;
use diagnostics::GroupType;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::extents::{Extents, Unavailable};
use super::readers::{Doubt, Reader, Readers};
use super::settings::Settings;
use super::{Failure, Refusal, refuse};
use crate::count::length;
use crate::{Count, Tally};

/// The messages that a change deletes.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Loss {
    /// Their number.
    #[serde(flatten)]
    pub count: Count,
    /// The number of all messages in the partitions of the change.
    pub total_messages: u64,
    /// Whether `total_messages` is exact. Otherwise it is an upper limit.
    pub is_total_exact: bool,
    /// An estimate from the average size of a message, for a single replica. It needs `Describe` on the cluster.
    pub bytes: Option<u64>,
    /// The size of the partitions of the change.
    pub total_bytes: Option<u64>,
    /// The groups that have not read all these messages, with the largest loss first.
    pub groups: Vec<GroupLoss>,
    /// The reasons why further groups can lose messages.
    pub doubts: BTreeSet<Doubt>,
    /// The partitions that are missing in these figures.
    pub unavailable: Vec<Unavailable>,
    /// The deleted offsets, by partition.
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// For each group, the number of these offsets at or after its position. Only a move backward raises it.
    unread_offsets: BTreeMap<String, u64>,
}

/// The deleted messages that a group has not read.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GroupLoss {
    /// The group id.
    pub group: String,
    /// In a partition without a commit, all deleted messages count.
    #[serde(flatten)]
    pub count: Count,
    #[serde(skip)]
    is_active: bool,
}

/// All that decides a loss.
#[derive(Default)]
pub(super) struct Survey {
    pub extents: Extents,
    pub readers: Readers,
    pub tally: Tally,
    /// By partition, where it is known.
    pub sizes: BTreeMap<i32, u64>,
}

impl Survey {
    pub async fn take(cluster: &Cluster, extents: Extents, settings: &Settings) -> Survey {
        let mut survey = Survey { readers: Readers::gather(cluster, &extents.topic).await, ..Survey::default() };
        // A reading would wait for the missing leader once more.
        if extents.unavailable.is_empty() {
            survey.tally = Tally::read(cluster, &extents.topic, &extents.offsets).await;
        }
        if settings.get(REMOTE_STORAGE_ENABLE) == Some(false) {
            survey.sizes = extents.sizes(cluster).await.unwrap_or_default();
        }
        Survey { extents, ..survey }
    }

    /// Computes the loss if each partition of `starts` gets this log start offset. Pure.
    pub fn loss(&self, starts: &BTreeMap<i32, i64>) -> Loss {
        let mut offsets = BTreeMap::new();
        let mut bytes = 0;
        for (partition, extent) in &self.extents.offsets {
            let deleted = extent.start..starts.get(partition).map_or(extent.start, |start| extent.end.min(*start));
            if !deleted.is_empty() {
                let share = length(&deleted) as f64 / length(extent) as f64;
                bytes += (self.sizes.get(partition).copied().unwrap_or(0) as f64 * share) as u64;
                offsets.insert(*partition, deleted);
            }
        }

        let mut groups = Vec::new();
        let mut unread_offsets = BTreeMap::new();
        for (id, reader) in &self.readers.groups {
            let count = offsets.iter().map(|(partition, deleted)| self.unread(reader, *partition, deleted)).sum();
            groups.push(GroupLoss { group: id.clone(), count, is_active: reader.is_active });
            unread_offsets.insert(id.clone(), count_unread_offsets(reader, &offsets));
        }
        groups.retain(|loss| loss.count.messages > 0);
        groups.sort_by_key(|loss| Reverse(loss.count.messages));

        let total = self.count(&self.extents.offsets);
        let total_bytes = self.extents.offsets.keys().map(|partition| self.sizes.get(partition)).sum::<Option<u64>>();
        Loss {
            count: self.count(&offsets),
            total_messages: total.messages,
            is_total_exact: total.is_exact && self.extents.unavailable.is_empty(),
            bytes: total_bytes.and(Some(bytes)),
            total_bytes,
            groups,
            doubts: self.readers.doubts.clone(),
            unavailable: self.extents.unavailable.clone(),
            offsets,
            unread_offsets,
        }
    }

    pub fn count(&self, offsets: &BTreeMap<i32, Range<i64>>) -> Count {
        offsets.iter().map(|(partition, offsets)| self.tally.count(*partition, offsets)).sum()
    }

    fn unread(&self, reader: &Reader, partition: i32, deleted: &Range<i64>) -> Count {
        let count = self.tally.count(partition, &after_position(reader, partition, deleted));
        if reader.group_type == GroupType::Share {
            Count::up_to(reader.lags.get(&partition).map_or(count.messages, |lag| count.messages.min(*lag)))
        } else if reader.offsets.contains_key(&partition) {
            count
        } else {
            // The group can start at the end, or can have read without a commit.
            Count::up_to(count.messages)
        }
    }
}

fn after_position(reader: &Reader, partition: i32, deleted: &Range<i64>) -> Range<i64> {
    reader.offsets.get(&partition).map_or(deleted.start, |offset| deleted.start.max(*offset))..deleted.end
}

fn count_unread_offsets(reader: &Reader, deleted: &BTreeMap<i32, Range<i64>>) -> u64 {
    deleted.iter().map(|(partition, deleted)| length(&after_position(reader, *partition, deleted))).sum()
}

impl Loss {
    /// Whether the change deletes messages, or can do so in a partition without an answer.
    pub fn is_possible(&self) -> bool {
        self.count.messages > 0 || !self.unavailable.is_empty()
    }

    /// Turns each count into an upper limit.
    pub(super) fn at_most(mut self) -> Loss {
        self.count = Count::up_to(self.count.messages);
        for loss in &mut self.groups {
            loss.count = Count::up_to(loss.count.messages);
        }
        self
    }

    /// Fails if new messages have brought a loss where this one has none. A group with members is exempt, because its
    /// lag comes and goes, so that no preview would hold.
    pub(super) fn check_arrivals(&self, now: &Loss) -> Result<(), Failure> {
        let named = BTreeSet::from_iter(self.groups.iter().map(|it| &it.group));
        match now.groups.iter().find(|it| !it.is_active && !named.contains(&it.group)) {
            Some(unnamed) => refuse(Refusal::FurtherLoss { group: unnamed.group.clone() }),
            None if now.is_possible() && !self.is_possible() => refuse(Refusal::Changed),
            None => Ok(()),
        }
    }

    /// Fails if a new group, or one that has moved backward, would now lose more than this loss says.
    pub(super) async fn check_groups(&self, cluster: &Cluster, topic: &str) -> Result<(), Failure> {
        if self.offsets.is_empty() {
            return Ok(());
        }
        for (group, reader) in Readers::gather(cluster, topic).await.groups {
            if count_unread_offsets(&reader, &self.offsets) > self.unread_offsets.get(&group).copied().unwrap_or(0) {
                return refuse(Refusal::FurtherLoss { group });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the loss of a group if two partitions lose the offsets 10 to 19.
    fn unread(reader: Reader) -> u64 {
        let mut survey = Survey::default();
        survey.extents.offsets = [(0, 10..30), (1, 10..30)].into();
        survey.readers.groups.insert("readers".to_owned(), reader);
        survey.loss(&[(0, 20), (1, 20)].into()).groups.first().map_or(0, |loss| loss.count.messages)
    }

    #[test]
    fn a_group_loses_only_the_deleted_messages_at_or_after_its_offset() {
        let at = |committed| unread(Reader { offsets: [(0, committed), (1, 20)].into(), ..Reader::default() });
        assert_eq!([0, 10, 14, 20, 99].map(at), [10, 10, 6, 0, 0]);
    }

    #[test]
    fn a_group_loses_all_deleted_messages_of_a_partition_without_a_commit() {
        assert_eq!(unread(Reader { offsets: [(0, 30)].into(), ..Reader::default() }), 10);
        assert_eq!(unread(Reader { is_active: true, ..Reader::default() }), 20);
    }

    #[test]
    fn a_share_group_loses_a_message_that_newer_ones_have_passed() {
        let at = |start| {
            let offsets = [(0, start), (1, 30)].into();
            unread(Reader { group_type: GroupType::Share, offsets, lags: [(0, 1)].into(), ..Reader::default() })
        };
        assert_eq!([10, 19, 20].map(at), [1, 1, 0]);
    }
}
