//! The records of streams groups in Kafka's formats, and the state that they add up to.
//!
//! Each record sets or deletes a single key, and no key depends on another. A log therefore loads after any compaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::streams_group_current_member_assignment_value::TaskIds as GrantedTaskIds;
use protocol::messages::streams_group_target_assignment_member_value::TaskIds;
use protocol::messages::{
    CoordinatorRecordKey as Key, CoordinatorRecordValue as Value, StreamsGroupCurrentMemberAssignmentKey,
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataKey, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberKey,
    StreamsGroupTargetAssignmentMemberValue, StreamsGroupTargetAssignmentMetadataKey,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyKey,
};

use super::reconcile::{Assignment, Grant, Grants, MemberState, UNASSIGNED, roles};
use super::task::{Role, Task, Tasks, of_subtopology, to_lists};
use super::topology::Topology;
use crate::consumer::set;

/// The group epoch and the assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// Upper limit for the length fields of a subtopology in a list of tasks.
const ENTRY_BYTES: usize = 20;
/// The lists of an assignment: assigned and revoked tasks, for each role.
const LISTS: usize = 6;
/// An active task with its epoch, which the member revokes while it has the standby task.
const TASK_BYTES: usize = 12;
/// Upper limit for the length field of a string, with the end of its struct.
pub(super) const LENGTH_BYTES: usize = 5;

/// The client and the process of a member. The client tags are sorted by their unique keys.
pub(crate) type Member = StreamsGroupMemberMetadataValue;

/// A record of a streams group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamsRecord {
    /// The group epoch, with the topics and the settings for which it started.
    GroupEpoch(Option<StreamsGroupMetadataValue>),
    /// The topology that the first member has sent.
    Topology(Option<Arc<Topology>>),
    /// The client and the process of a member.
    Member(Arc<str>, Option<Arc<Member>>),
    /// The group epoch for which the target assignment was computed.
    AssignmentEpoch(Option<StreamsGroupTargetAssignmentMetadataValue>),
    /// The tasks that a member must get.
    Target(Arc<str>, Option<Arc<Tasks>>),
    /// The tasks that a member holds.
    Assignment(Arc<str>, Option<Arc<Assignment>>),
}

/// The newest record of each key of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SavedStreamsGroup {
    pub group_epoch: Option<StreamsGroupMetadataValue>,
    pub topology: Option<Arc<Topology>>,
    pub assignment_epoch: Option<StreamsGroupTargetAssignmentMetadataValue>,
    pub members: BTreeMap<Arc<str>, Arc<Member>>,
    pub targets: BTreeMap<Arc<str>, Arc<Tasks>>,
    pub assignments: BTreeMap<Arc<str>, Arc<Assignment>>,
}

impl SavedStreamsGroup {
    pub fn group_epoch(&self) -> i32 {
        self.group_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.epoch)
    }

    pub fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch.as_ref().map_or(FIRST_EPOCH, |value| value.assignment_epoch)
    }

    pub fn assignment(&self, member_id: &str) -> &Assignment {
        self.assignments.get(member_id).map_or(&UNASSIGNED, Arc::as_ref)
    }

    pub fn target(&self, member_id: &str) -> &Tasks {
        static NO_TASKS: Tasks = Tasks::new();
        self.targets.get(member_id).map_or(&NO_TASKS, Arc::as_ref)
    }

    pub fn apply(&mut self, record: &StreamsRecord) {
        match record {
            StreamsRecord::GroupEpoch(value) => self.group_epoch.clone_from(value),
            StreamsRecord::Topology(value) => self.topology.clone_from(value),
            StreamsRecord::Member(id, value) => set(&mut self.members, id, value),
            StreamsRecord::AssignmentEpoch(value) => self.assignment_epoch.clone_from(value),
            StreamsRecord::Target(id, value) => set(&mut self.targets, id, value),
            StreamsRecord::Assignment(id, value) => set(&mut self.assignments, id, value),
        }
    }

    /// Returns the current record with the key of `record`.
    pub fn current(&self, record: &StreamsRecord) -> StreamsRecord {
        use StreamsRecord::*;
        match record {
            GroupEpoch(_) => GroupEpoch(self.group_epoch.clone()),
            Topology(_) => Topology(self.topology.clone()),
            Member(id, _) => Member(id.clone(), self.members.get(id).cloned()),
            AssignmentEpoch(_) => AssignmentEpoch(self.assignment_epoch.clone()),
            Target(id, _) => Target(id.clone(), self.targets.get(id).cloned()),
            Assignment(id, _) => Assignment(id.clone(), self.assignments.get(id).cloned()),
        }
    }
}

impl StreamsRecord {
    /// The records that delete a group without members. Apache Kafka fails to load them in another order.
    pub(super) const GROUP_TOMBSTONES: [StreamsRecord; 3] =
        [Self::AssignmentEpoch(None), Self::GroupEpoch(None), Self::Topology(None)];

    pub(crate) fn to_messages(&self, group_id: &str) -> (Key, Option<Value>) {
        let group_id = group_id.to_owned();
        match self {
            Self::GroupEpoch(value) => (StreamsGroupMetadataKey { group_id }.into(), value.clone().map(Value::from)),
            Self::Topology(value) => (
                StreamsGroupTopologyKey { group_id }.into(),
                value.as_ref().map(|topology| topology.value.clone().into()),
            ),
            Self::Member(id, value) => (
                StreamsGroupMemberMetadataKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().cloned().map(Value::from),
            ),
            Self::AssignmentEpoch(value) => {
                (StreamsGroupTargetAssignmentMetadataKey { group_id }.into(), value.clone().map(Value::from))
            }
            Self::Target(id, value) => (
                StreamsGroupTargetAssignmentMemberKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|target| target_message(target).into()),
            ),
            Self::Assignment(id, value) => (
                StreamsGroupCurrentMemberAssignmentKey { group_id, member_id: id.to_string() }.into(),
                value.as_deref().map(|assignment| assignment_message(assignment).into()),
            ),
        }
    }

    /// Returns the group id and the tombstone for a key. `None` if the key does not belong to a streams group.
    pub(crate) fn tombstone_of(key: &Key) -> Option<(&str, StreamsRecord)> {
        Some(match key {
            Key::StreamsGroupMetadata(key) => (&key.group_id, Self::GroupEpoch(None)),
            Key::StreamsGroupTopology(key) => (&key.group_id, Self::Topology(None)),
            Key::StreamsGroupMemberMetadata(key) => (&key.group_id, Self::Member(key.member_id.as_str().into(), None)),
            Key::StreamsGroupTargetAssignmentMetadata(key) => (&key.group_id, Self::AssignmentEpoch(None)),
            Key::StreamsGroupTargetAssignmentMember(key) => {
                (&key.group_id, Self::Target(key.member_id.as_str().into(), None))
            }
            Key::StreamsGroupCurrentMemberAssignment(key) => {
                (&key.group_id, Self::Assignment(key.member_id.as_str().into(), None))
            }
            _ => return None,
        })
    }

    /// Turns a tombstone into the record with the value of its key.
    pub(crate) fn with_value(self, value: Option<Value>) -> StreamsRecord {
        match (self, value) {
            (Self::GroupEpoch(_), Some(Value::StreamsGroupMetadata(value))) => Self::GroupEpoch(Some(value)),
            (Self::Topology(_), Some(Value::StreamsGroupTopology(value))) => {
                Self::Topology(Some(Arc::new(Topology::new(value))))
            }
            (Self::Member(id, _), Some(Value::StreamsGroupMemberMetadata(value))) => {
                Self::Member(id, Some(Arc::new(value)))
            }
            (Self::AssignmentEpoch(_), Some(Value::StreamsGroupTargetAssignmentMetadata(value))) => {
                Self::AssignmentEpoch(Some(value))
            }
            (Self::Target(id, _), Some(Value::StreamsGroupTargetAssignmentMember(value))) => {
                Self::Target(id, Some(Arc::new(target_of(&value))))
            }
            (Self::Assignment(id, _), Some(Value::StreamsGroupCurrentMemberAssignment(value))) => {
                Self::Assignment(id, Some(Arc::new(assignment_of(&value))))
            }
            (tombstone, _) => tombstone,
        }
    }

    /// Upper limit for the variable fields. A target counts as the largest assignment that follows from it.
    pub(crate) fn bytes_max(&self) -> usize {
        match self {
            Self::GroupEpoch(Some(value)) => {
                let configs = value.last_assignment_configs.iter().flatten();
                configs.map(|config| config.key.len() + config.value.len() + 2 * LENGTH_BYTES).sum()
            }
            Self::Topology(Some(topology)) => Topology::bytes_max(&topology.value),
            Self::Member(id, Some(member)) => {
                id.len() + texts_of(member).map(|text| text.len() + LENGTH_BYTES).sum::<usize>()
            }
            Self::Target(id, Some(target)) => {
                let [entries, ..] =
                    to_lists(target.keys().map(|task| (task, Role::Active)), |id, _| id.len() + ENTRY_BYTES);
                id.len() + LISTS * entries.iter().sum::<usize>() + target.len() * TASK_BYTES
            }
            _ => 0,
        }
    }
}

/// Returns all texts in the record of a member.
pub(super) fn texts_of(member: &Member) -> impl Iterator<Item = &String> {
    let optional = [&member.instance_id, &member.rack_id].into_iter().flatten();
    (optional.chain([&member.client_id, &member.client_host, &member.process_id]))
        .chain(member.user_endpoint.iter().map(|endpoint| &endpoint.host))
        .chain(member.client_tags.iter().flat_map(|tag| [&tag.key, &tag.value]))
}

fn target_message(target: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
    let tasks = target.iter().map(|(task, role)| (task, *role));
    let [active_tasks, standby_tasks, warmup_tasks] =
        to_lists(tasks, |id, partitions| TaskIds { subtopology_id: id.to_string(), partitions });
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks }
}

fn target_of(value: &StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let lists = Role::ALL.into_iter().zip([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
    let entries = lists.flat_map(|(role, list)| list.iter().map(move |entry| (role, entry)));
    entries
        .flat_map(|(role, entry)| {
            of_subtopology(&entry.subtopology_id, &entry.partitions).map(move |task| (task, role))
        })
        .collect()
}

fn assignment_message(assignment: &Assignment) -> StreamsGroupCurrentMemberAssignmentValue {
    let [active_tasks, standby_tasks, warmup_tasks] = grant_lists(&assignment.assigned);
    let [active_tasks_pending_revocation, standby_tasks_pending_revocation, warmup_tasks_pending_revocation] =
        grant_lists(&assignment.revoking);
    StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: assignment.epoch,
        previous_member_epoch: assignment.previous_epoch,
        state: assignment.state as i8,
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation,
        standby_tasks_pending_revocation,
        warmup_tasks_pending_revocation,
    }
}

fn grant_lists(grants: &Grants) -> [Vec<GrantedTaskIds>; 3] {
    to_lists(roles(grants), |id, partitions| {
        let active = partitions.iter().filter_map(|partition| grants.get(&(id.clone(), *partition)));
        let epochs = active.filter(|grant| grant.role == Role::Active).map(|grant| grant.epoch).collect();
        GrantedTaskIds { subtopology_id: id.to_string(), partitions, assignment_epochs: Some(epochs) }
    })
}

fn assignment_of(value: &StreamsGroupCurrentMemberAssignmentValue) -> Assignment {
    let grants = |lists: [&Vec<GrantedTaskIds>; 3]| {
        let entries =
            Role::ALL.into_iter().zip(lists).flat_map(|(role, list)| list.iter().map(move |entry| (role, entry)));
        entries.flat_map(|(role, entry)| grants_of(entry, role, value.member_epoch)).collect()
    };
    Assignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state),
        assigned: grants([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
        revoking: grants([
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
            &value.warmup_tasks_pending_revocation,
        ]),
    }
}

/// Records of Kafka 4.1 have no assignment epochs.
fn grants_of(entry: &GrantedTaskIds, role: Role, member_epoch: i32) -> impl Iterator<Item = (Task, Grant)> {
    let epochs = entry.assignment_epochs.iter().flatten().copied().chain(std::iter::repeat(member_epoch));
    of_subtopology(&entry.subtopology_id, &entry.partitions).zip(epochs.map(move |epoch| Grant::new(role, epoch)))
}
