//! Tasks, and the lists in which Kafka's messages contain them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::StreamsGroupHeartbeatRequest;

/// A subtopology id and a partition number. A task reads that partition of each input topic of the subtopology.
pub(crate) type Task = (Arc<str>, i32);
/// The tasks of a member. A member has each task in a single role.
pub(crate) type Tasks = BTreeMap<Task, Role>;

/// The work that a member does for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The member processes the input.
    Active,
    /// The member copies the state, so that it can replace the active member.
    Standby,
    /// The member copies the state before it becomes active.
    Warmup,
}

impl Role {
    /// The order of the lists in Kafka's messages.
    pub(crate) const ALL: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];
}

/// Groups the sorted tasks of each role by their subtopologies.
/// `entry` builds an entry of a message from an id and its partitions.
pub(crate) fn to_lists<'a, T>(
    tasks: impl IntoIterator<Item = (&'a Task, Role)>,
    entry: impl Fn(&'a Arc<str>, Vec<i32>) -> T,
) -> [Vec<T>; 3] {
    let mut lists: [Vec<(&Arc<str>, Vec<i32>)>; 3] = Default::default();
    for ((subtopology, partition), role) in tasks {
        let list = &mut lists[role as usize];
        match list.last_mut() {
            Some((last, partitions)) if *last == subtopology => partitions.push(*partition),
            _ => list.push((subtopology, vec![*partition])),
        }
    }
    lists.map(|list| list.into_iter().map(|(subtopology, partitions)| entry(subtopology, partitions)).collect())
}

pub(crate) fn of_subtopology(subtopology: &str, partitions: &[i32]) -> impl Iterator<Item = Task> {
    let subtopology: Arc<str> = subtopology.into();
    partitions.iter().map(move |partition| (subtopology.clone(), *partition))
}

/// The tasks that a member reports in a heartbeat.
#[derive(Debug, Default)]
pub(crate) struct OwnedTasks(BTreeMap<Role, BTreeMap<String, BTreeSet<i32>>>);

impl OwnedTasks {
    /// Returns `None` if the request contains no lists.
    pub fn of(request: &StreamsGroupHeartbeatRequest) -> Option<OwnedTasks> {
        let mut owned = OwnedTasks::default();
        let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
        for (role, list) in Role::ALL.into_iter().zip(lists) {
            for entry in list.as_ref()? {
                let of_role = owned.0.entry(role).or_default();
                of_role.entry(entry.subtopology_id.clone()).or_default().extend(&entry.partitions);
            }
        }
        Some(owned)
    }

    pub fn contains(&self, (subtopology, partition): &Task, role: Role) -> bool {
        let partitions = self.0.get(&role).and_then(|of_role| of_role.get(&**subtopology));
        partitions.is_some_and(|partitions| partitions.contains(partition))
    }

    pub fn count(&self) -> usize {
        self.by_subtopology().map(|(_, partitions)| partitions.len()).sum()
    }

    pub fn by_subtopology(&self) -> impl Iterator<Item = (&String, &BTreeSet<i32>)> {
        self.0.values().flatten()
    }
}
