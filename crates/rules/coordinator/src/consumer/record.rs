//! The records of consumer groups in Kafka's formats, and the state that they add up to.
//!
//! Each record sets or deletes a single key, and no key depends on another. A log therefore loads after any compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use protocol::messages::consumer_group_target_assignment_member_value::TopicPartition;
use protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
    ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue, CoordinatorRecordKey as Key,
    CoordinatorRecordValue as Value,
};
use protocol::{PartitionId, Uuid};

use super::classic::protocols_of;
use super::reconcile::{Assignment, MemberState};

/// The group epoch and the assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// Upper limit for the id and the length fields of a topic in an assignment.
const TOPIC_BYTES: usize = 32;
/// A partition's number and its assignment epoch.
const PARTITION_BYTES: usize = 8;
/// Upper limit for the length field of a string.
const LENGTH_BYTES: usize = 5;

/// Partitions, sorted by topic id.
pub(crate) type Partitions = BTreeSet<PartitionId>;
/// The client and the subscription of a member. The topic names are sorted and unique.
pub(crate) type Member = ConsumerGroupMemberMetadataValue;

/// A record of a consumer group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ConsumerRecord {
    /// The group epoch, and the hash of the subscribed topics.
    GroupEpoch(Option<ConsumerGroupMetadataValue>),
    /// The subscribed topics, as Kafka 4.0 stored them. Yeoul writes only the tombstone.
    PartitionMetadata,
    /// The client and the subscription of a member.
    Member(Arc<str>, Option<Arc<Member>>),
    /// The group epoch for which the target assignment was computed.
    AssignmentEpoch(Option<ConsumerGroupTargetAssignmentMetadataValue>),
    /// The partitions that a member must get.
    Target(Arc<str>, Option<Arc<Partitions>>),
    /// The partitions that a member holds.
    Assignment(Arc<str>, Option<Arc<Assignment>>),
    /// The sorted topics that match a regular expression.
    Regex(Arc<str>, Option<Arc<ConsumerGroupRegularExpressionValue>>),
}

/// The newest record of each key of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SavedConsumerGroup {
    pub group_epoch: Option<ConsumerGroupMetadataValue>,
    pub assignment_epoch: Option<ConsumerGroupTargetAssignmentMetadataValue>,
    pub members: BTreeMap<Arc<str>, Arc<Member>>,
    pub targets: BTreeMap<Arc<str>, Arc<Partitions>>,
    pub assignments: BTreeMap<Arc<str>, Arc<Assignment>>,
    pub regexes: BTreeMap<Arc<str>, Arc<ConsumerGroupRegularExpressionValue>>,
}

impl SavedConsumerGroup {
    pub fn group_epoch(&self) -> i32 {
        self.group_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.epoch)
    }

    pub fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.assignment_epoch)
    }

    pub fn apply(&mut self, record: &ConsumerRecord) {
        match record {
            ConsumerRecord::GroupEpoch(value) => self.group_epoch.clone_from(value),
            ConsumerRecord::PartitionMetadata => {}
            ConsumerRecord::Member(id, value) => set(&mut self.members, id, value),
            ConsumerRecord::AssignmentEpoch(value) => self.assignment_epoch.clone_from(value),
            ConsumerRecord::Target(id, value) => set(&mut self.targets, id, value),
            ConsumerRecord::Assignment(id, value) => set(&mut self.assignments, id, value),
            ConsumerRecord::Regex(regex, value) => set(&mut self.regexes, regex, value),
        }
    }

    /// Returns the current record with the key of `record`.
    pub fn current(&self, record: &ConsumerRecord) -> ConsumerRecord {
        use ConsumerRecord::*;
        match record {
            GroupEpoch(_) => GroupEpoch(self.group_epoch.clone()),
            PartitionMetadata => PartitionMetadata,
            Member(id, _) => Member(id.clone(), self.members.get(id).cloned()),
            AssignmentEpoch(_) => AssignmentEpoch(self.assignment_epoch.clone()),
            Target(id, _) => Target(id.clone(), self.targets.get(id).cloned()),
            Assignment(id, _) => Assignment(id.clone(), self.assignments.get(id).cloned()),
            Regex(regex, _) => Regex(regex.clone(), self.regexes.get(regex).cloned()),
        }
    }

    /// Returns the records that delete the group. Apache Kafka fails to load them in another order.
    pub fn tombstones(&self) -> impl Iterator<Item = ConsumerRecord> {
        let ids = || self.members.keys().cloned();
        (ids().map(|id| ConsumerRecord::Assignment(id, None)))
            .chain(ids().map(|id| ConsumerRecord::Target(id, None)))
            .chain([ConsumerRecord::AssignmentEpoch(None)])
            .chain(ids().map(|id| ConsumerRecord::Member(id, None)))
            .chain(self.regexes.keys().map(|regex| ConsumerRecord::Regex(regex.clone(), None)))
            .chain([ConsumerRecord::PartitionMetadata, ConsumerRecord::GroupEpoch(None)])
    }
}

/// Applies a record or a tombstone.
pub(crate) fn set<T>(map: &mut BTreeMap<Arc<str>, Arc<T>>, key: &Arc<str>, value: &Option<Arc<T>>) {
    match value {
        Some(value) => map.insert(key.clone(), value.clone()),
        None => map.remove(key),
    };
}

impl ConsumerRecord {
    pub(crate) fn to_messages(&self, group_id: &str) -> (Key, Option<Value>) {
        let group_id = group_id.to_owned();
        match self {
            Self::GroupEpoch(value) => (ConsumerGroupMetadataKey { group_id }.into(), value.clone().map(Value::from)),
            Self::PartitionMetadata => (ConsumerGroupPartitionMetadataKey { group_id }.into(), None),
            Self::Member(id, value) => (
                ConsumerGroupMemberMetadataKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().cloned().map(Value::from),
            ),
            Self::AssignmentEpoch(value) => {
                (ConsumerGroupTargetAssignmentMetadataKey { group_id }.into(), value.clone().map(Value::from))
            }
            Self::Target(id, value) => (
                ConsumerGroupTargetAssignmentMemberKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|target| target_message(target).into()),
            ),
            Self::Assignment(id, value) => (
                ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|assignment| assignment_message(assignment).into()),
            ),
            Self::Regex(regex, value) => (
                ConsumerGroupRegularExpressionKey { group_id, regular_expression: regex.to_string() }.into(),
                value.as_deref().cloned().map(Value::from),
            ),
        }
    }

    /// Returns the group id and the tombstone for a key. `None` if the key does not belong to a consumer group.
    pub(crate) fn tombstone_of(key: Key) -> Option<(String, ConsumerRecord)> {
        Some(match key {
            Key::ConsumerGroupMetadata(key) => (key.group_id, Self::GroupEpoch(None)),
            Key::ConsumerGroupPartitionMetadata(key) => (key.group_id, Self::PartitionMetadata),
            Key::ConsumerGroupMemberMetadata(key) => (key.group_id, Self::Member(key.member_id.into(), None)),
            Key::ConsumerGroupTargetAssignmentMetadata(key) => (key.group_id, Self::AssignmentEpoch(None)),
            Key::ConsumerGroupTargetAssignmentMember(key) => (key.group_id, Self::Target(key.member_id.into(), None)),
            Key::ConsumerGroupCurrentMemberAssignment(key) => {
                (key.group_id, Self::Assignment(key.member_id.into(), None))
            }
            Key::ConsumerGroupRegularExpression(key) => {
                (key.group_id, Self::Regex(key.regular_expression.into(), None))
            }
            _ => return None,
        })
    }

    /// Turns a tombstone into the record with the value of its key.
    pub(crate) fn with_value(self, value: Option<Value>) -> ConsumerRecord {
        match (self, value) {
            (Self::GroupEpoch(_), Some(Value::ConsumerGroupMetadata(value))) => Self::GroupEpoch(Some(value)),
            (Self::Member(id, _), Some(Value::ConsumerGroupMemberMetadata(mut value))) => {
                value.subscribed_topic_names = sorted(value.subscribed_topic_names);
                Self::Member(id, Some(Arc::new(value)))
            }
            (Self::AssignmentEpoch(_), Some(Value::ConsumerGroupTargetAssignmentMetadata(value))) => {
                Self::AssignmentEpoch(Some(value))
            }
            (Self::Target(id, _), Some(Value::ConsumerGroupTargetAssignmentMember(value))) => {
                let topics = value.topic_partitions.iter();
                let target = topics.flat_map(|topic| of_topic(topic.topic_id, &topic.partitions));
                Self::Target(id, Some(Arc::new(target.collect())))
            }
            (Self::Assignment(id, _), Some(Value::ConsumerGroupCurrentMemberAssignment(value))) => {
                Self::Assignment(id, Some(Arc::new(assignment_of(&value))))
            }
            (Self::Regex(regex, _), Some(Value::ConsumerGroupRegularExpression(mut value))) => {
                value.topics = sorted(value.topics);
                Self::Regex(regex, Some(Arc::new(value)))
            }
            (tombstone, _) => tombstone,
        }
    }

    /// Upper limit for the variable fields. A target counts as the assignment that follows from it.
    pub(crate) fn bytes_max(&self) -> usize {
        match self {
            Self::Member(id, Some(member)) => id.len() + member_bytes_max(member),
            Self::Target(id, Some(target)) => {
                id.len() + by_topic(target.iter().copied()).len() * 2 * TOPIC_BYTES + target.len() * PARTITION_BYTES
            }
            Self::Regex(regex, Some(value)) => regex.len() + texts_bytes_max(&value.topics),
            _ => 0,
        }
    }
}

/// Returns all texts in the record of a member.
pub(crate) fn texts_of(member: &Member) -> impl Iterator<Item = &String> {
    let optional = [&member.instance_id, &member.rack_id, &member.subscribed_topic_regex, &member.server_assignor];
    let texts = optional.into_iter().flatten().chain([&member.client_id, &member.client_host]);
    texts.chain(&member.subscribed_topic_names).chain(protocols_of(member).iter().map(|protocol| &protocol.name))
}

fn member_bytes_max(member: &Member) -> usize {
    let metadata = protocols_of(member).iter().map(|protocol| protocol.metadata.len() + 2 * LENGTH_BYTES);
    texts_bytes_max(texts_of(member)) + metadata.sum::<usize>()
}

pub(crate) fn texts_bytes_max<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| text.len() + LENGTH_BYTES).sum()
}

/// Sorts names and removes duplicates.
pub(crate) fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort_unstable();
    names.dedup();
    names
}

pub(crate) fn of_topic(topic_id: Uuid, numbers: &[i32]) -> impl Iterator<Item = PartitionId> {
    numbers.iter().map(move |number| PartitionId::new(topic_id, *number))
}

/// Groups the numbers of sorted partitions by their topics.
pub(crate) fn by_topic(partitions: impl IntoIterator<Item = PartitionId>) -> Vec<(Uuid, Vec<i32>)> {
    let mut topics: Vec<(Uuid, Vec<i32>)> = Vec::new();
    for PartitionId { topic_id, partition } in partitions {
        match topics.last_mut() {
            Some((last, numbers)) if *last == topic_id => numbers.push(partition),
            _ => topics.push((topic_id, vec![partition])),
        }
    }
    topics
}

fn target_message(target: &Partitions) -> ConsumerGroupTargetAssignmentMemberValue {
    let topics = by_topic(target.iter().copied()).into_iter();
    let topic_partitions = topics.map(|(topic_id, partitions)| TopicPartition { topic_id, partitions }).collect();
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
}

fn assignment_message(assignment: &Assignment) -> ConsumerGroupCurrentMemberAssignmentValue {
    let topics = |epochs: &BTreeMap<PartitionId, i32>| {
        let topic = |(topic_id, partitions): (Uuid, Vec<i32>)| {
            let assignment_epochs = Some(of_topic(topic_id, &partitions).map(|id| epochs[&id]).collect());
            TopicPartitions { topic_id, partitions, assignment_epochs }
        };
        by_topic(epochs.keys().copied()).into_iter().map(topic).collect()
    };
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: assignment.epoch,
        previous_member_epoch: assignment.previous_epoch,
        state: assignment.state as i8,
        assigned_partitions: topics(&assignment.assigned),
        partitions_pending_revocation: topics(&assignment.revoking),
    }
}

fn assignment_of(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Assignment {
    // Records from before KIP-1251 have no assignment epochs.
    let epochs = |topics: &[TopicPartitions]| {
        let each = topics.iter().flat_map(|topic| {
            let epochs = topic.assignment_epochs.iter().flatten().copied();
            let epochs = epochs.chain(std::iter::repeat(value.member_epoch.max(0)));
            of_topic(topic.topic_id, &topic.partitions).zip(epochs)
        });
        each.collect()
    };
    Assignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state),
        assigned: epochs(&value.assigned_partitions),
        revoking: epochs(&value.partitions_pending_revocation),
    }
}
