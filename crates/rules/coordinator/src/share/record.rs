//! The records of share groups in Kafka's formats, and the state that they add up to.
//!
//! Each record sets or deletes a single key, and no key depends on another. A log therefore loads after any compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;
use protocol::messages::share_group_current_member_assignment_value::TopicPartitions;
use protocol::messages::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use protocol::messages::share_group_target_assignment_member_value::TopicPartition;
use protocol::messages::{
    CoordinatorRecordKey as Key, CoordinatorRecordValue as Value, ShareGroupCurrentMemberAssignmentKey,
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue,
    ShareGroupMetadataKey, ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey,
    ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue,
};

use crate::consumer::{Partitions, by_topic, of_topic, set, sorted, texts_bytes_max};

/// The group epoch and the assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// Upper limit for the id and the length fields of a topic.
const TOPIC_BYTES: usize = 32;
/// Kafka's code of the only state that a member of a share group has.
const STABLE: i8 = 0;

/// The client and the subscription of a member. The topic names are sorted and unique.
pub(super) type Member = ShareGroupMemberMetadataValue;

/// The partitions that a member has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub partitions: Partitions,
}

/// The assignment of a member before its first response.
static UNASSIGNED: Assignment = Assignment { epoch: 0, previous_epoch: -1, partitions: Partitions::new() };

/// The partitions of a group in the share coordinator.
/// A partition is in both lists while an administrator changes its start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatePartitions {
    pub initializing: StateTopics,
    pub initialized: StateTopics,
    /// The names of the topics, by id.
    pub deleting: BTreeMap<Uuid, String>,
}

/// The name and the partition numbers of each topic.
pub type StateTopics = BTreeMap<Uuid, (String, BTreeSet<i32>)>;

static NO_STATE: StatePartitions =
    StatePartitions { initializing: BTreeMap::new(), initialized: BTreeMap::new(), deleting: BTreeMap::new() };

/// A record of a share group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    /// The client and the subscription of a member.
    Member(Arc<str>, Option<Arc<Member>>),
    /// The group epoch, and the hash of the subscribed topics.
    GroupEpoch(Option<ShareGroupMetadataValue>),
    /// The group epoch for which the target assignment was computed.
    AssignmentEpoch(Option<ShareGroupTargetAssignmentMetadataValue>),
    /// The partitions that a member must get.
    Target(Arc<str>, Option<Arc<Partitions>>),
    /// The partitions that a member has received.
    Assignment(Arc<str>, Option<Arc<Assignment>>),
    /// The partitions that have state in the share coordinator.
    StatePartitions(Option<Arc<StatePartitions>>),
}

/// The newest record of each key of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SavedShareGroup {
    pub members: BTreeMap<Arc<str>, Arc<Member>>,
    pub group_epoch: Option<ShareGroupMetadataValue>,
    pub assignment_epoch: Option<ShareGroupTargetAssignmentMetadataValue>,
    pub targets: BTreeMap<Arc<str>, Arc<Partitions>>,
    pub assignments: BTreeMap<Arc<str>, Arc<Assignment>>,
    state_partitions: Option<Arc<StatePartitions>>,
}

impl SavedShareGroup {
    pub fn group_epoch(&self) -> i32 {
        self.group_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.epoch)
    }

    pub fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.assignment_epoch)
    }

    pub fn assignment(&self, member_id: &str) -> &Assignment {
        self.assignments.get(member_id).map_or(&UNASSIGNED, Arc::as_ref)
    }

    pub fn target(&self, member_id: &str) -> &Partitions {
        self.targets.get(member_id).map_or(&UNASSIGNED.partitions, Arc::as_ref)
    }

    pub fn state_partitions(&self) -> &StatePartitions {
        self.state_partitions.as_deref().unwrap_or(&NO_STATE)
    }

    pub fn apply(&mut self, record: &ShareRecord) {
        match record {
            ShareRecord::Member(id, value) => set(&mut self.members, id, value),
            ShareRecord::GroupEpoch(value) => self.group_epoch.clone_from(value),
            ShareRecord::AssignmentEpoch(value) => self.assignment_epoch.clone_from(value),
            ShareRecord::Target(id, value) => set(&mut self.targets, id, value),
            ShareRecord::Assignment(id, value) => set(&mut self.assignments, id, value),
            ShareRecord::StatePartitions(value) => self.state_partitions.clone_from(value),
        }
    }

    /// Returns the current record with the key of `record`.
    pub fn current(&self, record: &ShareRecord) -> ShareRecord {
        use ShareRecord as R;
        match record {
            R::Member(id, _) => R::Member(id.clone(), self.members.get(id).cloned()),
            R::GroupEpoch(_) => R::GroupEpoch(self.group_epoch.clone()),
            R::AssignmentEpoch(_) => R::AssignmentEpoch(self.assignment_epoch.clone()),
            R::Target(id, _) => R::Target(id.clone(), self.targets.get(id).cloned()),
            R::Assignment(id, _) => R::Assignment(id.clone(), self.assignments.get(id).cloned()),
            R::StatePartitions(_) => R::StatePartitions(self.state_partitions.clone()),
        }
    }

    /// Returns the records that delete the group. Apache Kafka fails to load them in another order.
    pub fn tombstones(&self) -> impl Iterator<Item = ShareRecord> {
        let of_members = self.members.keys().flat_map(ShareRecord::member_tombstones);
        of_members.chain([
            ShareRecord::AssignmentEpoch(None),
            ShareRecord::StatePartitions(None),
            ShareRecord::GroupEpoch(None),
        ])
    }
}

impl ShareRecord {
    /// Apache Kafka fails to load these records in another order.
    pub(super) fn member_tombstones(id: &Arc<str>) -> [ShareRecord; 3] {
        [Self::Assignment(id.clone(), None), Self::Target(id.clone(), None), Self::Member(id.clone(), None)]
    }

    /// The topics to which this record subscribes a member.
    pub(super) fn subscription(&self) -> &[String] {
        match self {
            Self::Member(_, Some(member)) => &member.subscribed_topic_names,
            _ => &[],
        }
    }

    pub(crate) fn to_messages(&self, group_id: &str) -> (Key, Option<Value>) {
        let group_id = group_id.to_owned();
        match self {
            Self::Member(id, value) => (
                ShareGroupMemberMetadataKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().cloned().map(Value::from),
            ),
            Self::GroupEpoch(value) => (ShareGroupMetadataKey { group_id }.into(), value.clone().map(Value::from)),
            Self::AssignmentEpoch(value) => {
                (ShareGroupTargetAssignmentMetadataKey { group_id }.into(), value.clone().map(Value::from))
            }
            Self::Target(id, value) => (
                ShareGroupTargetAssignmentMemberKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|target| target_message(target).into()),
            ),
            Self::Assignment(id, value) => (
                ShareGroupCurrentMemberAssignmentKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|assignment| assignment.to_message().into()),
            ),
            Self::StatePartitions(value) => (
                ShareGroupStatePartitionMetadataKey { group_id }.into(),
                value.as_deref().map(|partitions| partitions.to_message().into()),
            ),
        }
    }

    /// Returns the group id and the tombstone for a key. `None` if the key does not belong to a share group.
    pub(crate) fn tombstone_of(key: &Key) -> Option<(Arc<str>, ShareRecord)> {
        let id = |text: &String| Arc::from(text.as_str());
        Some(match key {
            Key::ShareGroupMemberMetadata(key) => (id(&key.group_id), Self::Member(id(&key.member_id), None)),
            Key::ShareGroupMetadata(key) => (id(&key.group_id), Self::GroupEpoch(None)),
            Key::ShareGroupTargetAssignmentMetadata(key) => (id(&key.group_id), Self::AssignmentEpoch(None)),
            Key::ShareGroupTargetAssignmentMember(key) => (id(&key.group_id), Self::Target(id(&key.member_id), None)),
            Key::ShareGroupCurrentMemberAssignment(key) => {
                (id(&key.group_id), Self::Assignment(id(&key.member_id), None))
            }
            Key::ShareGroupStatePartitionMetadata(key) => (id(&key.group_id), Self::StatePartitions(None)),
            _ => return None,
        })
    }

    /// Turns a tombstone into the record with the value of its key.
    pub(crate) fn with_value(self, value: Option<Value>) -> ShareRecord {
        match (self, value) {
            (Self::Member(id, _), Some(Value::ShareGroupMemberMetadata(mut value))) => {
                value.subscribed_topic_names = sorted(value.subscribed_topic_names);
                Self::Member(id, Some(Arc::new(value)))
            }
            (Self::GroupEpoch(_), Some(Value::ShareGroupMetadata(value))) => Self::GroupEpoch(Some(value)),
            (Self::AssignmentEpoch(_), Some(Value::ShareGroupTargetAssignmentMetadata(value))) => {
                Self::AssignmentEpoch(Some(value))
            }
            (Self::Target(id, _), Some(Value::ShareGroupTargetAssignmentMember(value))) => {
                let topics = value.topic_partitions.iter();
                let target = topics.flat_map(|topic| of_topic(topic.topic_id, &topic.partitions));
                Self::Target(id, Some(Arc::new(target.collect())))
            }
            (Self::Assignment(id, _), Some(Value::ShareGroupCurrentMemberAssignment(value))) => {
                Self::Assignment(id, Some(Arc::new(Assignment::of(&value))))
            }
            (Self::StatePartitions(_), Some(Value::ShareGroupStatePartitionMetadata(value))) => {
                Self::StatePartitions(Some(Arc::new(StatePartitions::of(value))))
            }
            (tombstone, _) => tombstone,
        }
    }

    /// Upper limit for the variable fields. A target counts as the assignment that follows from it.
    pub(crate) fn bytes_max(&self) -> usize {
        match self {
            Self::Member(id, Some(member)) => id.len() + texts_bytes_max(texts_of(member)),
            Self::Target(id, Some(target)) => {
                id.len() + by_topic(target.iter().copied()).len() * TOPIC_BYTES + target.len() * size_of::<i32>()
            }
            Self::StatePartitions(Some(partitions)) => partitions.bytes_max(),
            _ => 0,
        }
    }
}

/// Returns all texts in the record of a member.
pub(super) fn texts_of(member: &Member) -> impl Iterator<Item = &String> {
    member.rack_id.iter().chain([&member.client_id, &member.client_host]).chain(&member.subscribed_topic_names)
}

fn target_message(target: &Partitions) -> ShareGroupTargetAssignmentMemberValue {
    let topics = by_topic(target.iter().copied()).into_iter();
    let topic_partitions = topics.map(|(topic_id, partitions)| TopicPartition { topic_id, partitions }).collect();
    ShareGroupTargetAssignmentMemberValue { topic_partitions }
}

impl Assignment {
    fn of(value: &ShareGroupCurrentMemberAssignmentValue) -> Assignment {
        let topics = value.assigned_partitions.iter();
        Assignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            partitions: topics.flat_map(|topic| of_topic(topic.topic_id, &topic.partitions)).collect(),
        }
    }

    fn to_message(&self) -> ShareGroupCurrentMemberAssignmentValue {
        let topics = by_topic(self.partitions.iter().copied()).into_iter();
        ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: STABLE,
            assigned_partitions: topics
                .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions })
                .collect(),
        }
    }
}

impl StatePartitions {
    fn of(value: ShareGroupStatePartitionMetadataValue) -> StatePartitions {
        let topics = |topics: Vec<TopicPartitionsInfo>| {
            let topics = topics.into_iter();
            topics.map(|topic| (topic.topic_id, (topic.topic_name, topic.partitions.into_iter().collect()))).collect()
        };
        StatePartitions {
            initializing: topics(value.initializing_topics),
            initialized: topics(value.initialized_topics),
            deleting: value.deleting_topics.into_iter().map(|topic| (topic.topic_id, topic.topic_name)).collect(),
        }
    }

    fn to_message(&self) -> ShareGroupStatePartitionMetadataValue {
        let topics = |topics: &StateTopics| {
            let topics = topics.iter().map(|(id, (name, numbers))| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: name.clone(),
                partitions: numbers.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = self.deleting.iter().map(|(id, name)| TopicInfo { topic_id: *id, topic_name: name.clone() });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: topics(&self.initializing),
            initialized_topics: topics(&self.initialized),
            deleting_topics: deleting.collect(),
        }
    }

    /// A topic counts twice while it initializes, because a partial success puts it into both lists.
    fn bytes_max(&self) -> usize {
        let names = self.initializing.values().chain(self.initializing.values()).chain(self.initialized.values());
        let names = names.map(|(name, _)| name).chain(self.deleting.values());
        let numbers = self.initializing.values().chain(self.initialized.values()).map(|(_, numbers)| numbers.len());
        names.map(|name| name.len() + TOPIC_BYTES).sum::<usize>() + numbers.sum::<usize>() * size_of::<i32>()
    }
}
