//! The assignor `sticky`: balances the tasks, and leaves them with the members that have their state.
//!
//! Members and processes are positions in their lists. The time is proportional to the assigned tasks and the reported
//! offsets, with a logarithmic factor.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::reconcile::{Grants, roles};
use super::task::{Role, Task, Tasks};

/// The name in StreamsGroupDescribe.
pub(super) const NAME: &str = "sticky";
/// The load of a process counts the tasks for this many members, so that it is a whole number.
const LOAD_SCALE: u64 = 1 << 20;

/// The tasks of a subtopology.
pub(super) struct Workload {
    pub subtopology: Arc<str>,
    pub task_count: i32,
    /// Only tasks with a changelog get standby tasks.
    pub is_stateful: bool,
}

/// A member with its history.
pub(super) struct Worker<'a> {
    pub process_id: &'a str,
    pub assigned: &'a Grants,
    pub target: &'a Tasks,
    /// The progress of the state on the member's disk.
    pub offsets: &'a [TaskOffset],
}

/// Returns the target of each worker. The active tasks of any two members differ by at most one, and no process has a
/// task twice.
pub(super) fn assign(workloads: &[Workload], workers: &[Worker], standby_replicas: usize) -> Vec<Tasks> {
    if workers.is_empty() {
        return Vec::new();
    }

    let mut slots = slots(workloads, workers);
    let mut loads = Loads::new(workers);

    // Each member keeps the same partitions of all subtopologies.
    slots.sort_by_key(|slot| slot.task.1);
    let mut quota = Quota::new(slots.len(), &loads);
    for slot in slots.iter_mut() {
        loads.keep(slot, Role::Active, Claim::Incoming, &mut quota);
    }
    let orphans = slots.iter_mut().filter(|slot| slot.processes.is_empty());
    for slot in orphans {
        loads.keep(slot, Role::Active, Claim::WEAKEST, &mut quota);
    }

    // The remaining active tasks go to the members with the fewest tasks.
    slots.sort_by(|a, b| a.task.cmp(&b.task));
    for slot in slots.iter_mut().filter(|slot| slot.processes.is_empty()) {
        loads.spread(slot, Role::Active);
    }

    // Standby tasks follow the same two steps. Each copy of a task needs another process.
    let active_count = slots.len();
    let replicas = standby_replicas.min(loads.processes.len() - 1);
    slots.retain(|slot| slot.is_stateful);
    let mut quota = Quota::new(active_count + slots.len() * replicas, &loads);
    for slot in slots.iter_mut().rev() {
        for _ in 0..replicas {
            loads.keep(slot, Role::Standby, Claim::WEAKEST, &mut quota);
        }
    }
    for slot in slots.iter_mut().rev() {
        for _ in slot.processes.len()..=replicas {
            loads.spread(slot, Role::Standby);
        }
    }
    loads.targets
}

/// The reason to prefer a member for a task. The best reason is the smallest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Active,
    /// The previous assignment has sent the task to this member.
    Incoming,
    Replica,
    IncomingReplica,
    /// The member has state on its disk.
    Offset(Reverse<i64>),
}

impl Claim {
    const WEAKEST: Claim = Claim::Offset(Reverse(i64::MIN));
}

/// A task during the assignment.
struct Slot {
    task: Task,
    is_stateful: bool,
    /// Members with their reasons, the best first.
    claims: Vec<(Claim, usize)>,
    /// The processes that have received the task.
    processes: Vec<usize>,
}

impl Worker<'_> {
    /// Returns subtopology ids and partitions. They can refer to tasks that do not exist.
    fn claims(&self) -> impl Iterator<Item = (&str, i32, Claim)> {
        let assigned = roles(self.assigned).map(|(task, role)| (task, role, [Claim::Active, Claim::Replica]));
        let incoming = self.target.iter().map(|(task, role)| (task, *role, [Claim::Incoming, Claim::IncomingReplica]));
        let known = assigned.chain(incoming).map(|((subtopology, partition), role, [active, replica])| {
            (&**subtopology, *partition, if role == Role::Active { active } else { replica })
        });
        let stored = self.offsets.iter();
        known.chain(
            stored.map(|stored| {
                (stored.subtopology_id.as_str(), stored.partition, Claim::Offset(Reverse(stored.offset)))
            }),
        )
    }
}

fn slots(workloads: &[Workload], workers: &[Worker]) -> Vec<Slot> {
    let mut slots: BTreeMap<&str, Vec<Slot>> = BTreeMap::new();
    for Workload { subtopology, task_count, is_stateful } in workloads {
        let slot = |partition| Slot {
            task: (subtopology.clone(), partition),
            is_stateful: *is_stateful,
            claims: Vec::new(),
            processes: Vec::new(),
        };
        slots.insert(subtopology, (0..*task_count).map(slot).collect());
    }

    for (member, worker) in workers.iter().enumerate() {
        for (subtopology, partition, claim) in worker.claims() {
            if let Some(slot) =
                slots.get_mut(subtopology).and_then(|slots| slots.get_mut(usize::try_from(partition).ok()?))
            {
                slot.claims.push((claim, member));
            }
        }
    }

    let mut slots: Vec<Slot> = slots.into_values().flatten().collect();
    for slot in slots.iter_mut() {
        slot.claims.sort_unstable();
    }
    slots
}

/// The number of tasks up to which a member keeps its tasks.
/// The remainder of the division goes to the first members that need it.
struct Quota {
    tasks: usize,
    spare: usize,
}

impl Quota {
    fn new(task_count: usize, loads: &Loads) -> Quota {
        let tasks = task_count / loads.targets.len();
        let remainder = task_count % loads.targets.len();
        let used = loads.targets.iter().filter(|target| target.len() > tasks).count();
        Quota { tasks, spare: remainder.saturating_sub(used) }
    }

    /// Whether a member with this many tasks gets another.
    fn take(&mut self, task_count: usize) -> bool {
        let takes_spare = task_count == self.tasks && self.spare > 0;
        self.spare -= usize::from(takes_spare);
        task_count < self.tasks || takes_spare
    }
}

#[derive(Default)]
struct Process {
    task_count: u64,
    /// The members, after their numbers of tasks.
    members: BTreeSet<(usize, usize)>,
}

/// The fewest tasks of a member in a process, the load of that process, and that member.
type Rank = (usize, u64, usize);

impl Process {
    fn rank(&self) -> Option<Rank> {
        let (task_count, member) = self.members.first()?;
        Some((*task_count, self.task_count * LOAD_SCALE / self.members.len() as u64, *member))
    }
}

/// The assignment so far.
struct Loads {
    targets: Vec<Tasks>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// Contains each process once.
    ranks: BTreeSet<Rank>,
}

impl Loads {
    fn new(workers: &[Worker]) -> Loads {
        let mut positions = BTreeMap::new();
        let mut processes = Vec::<Process>::new();
        let mut process_of = Vec::new();
        for (member, worker) in workers.iter().enumerate() {
            let process = *positions.entry(worker.process_id).or_insert(processes.len());
            processes.resize_with(positions.len(), Process::default);
            processes[process].members.insert((0, member));
            process_of.push(process);
        }
        let ranks = processes.iter().filter_map(Process::rank).collect();
        Loads { targets: vec![Tasks::new(); workers.len()], process_of, processes, ranks }
    }

    /// Gives a task to the member with the best claim that has room. Ignores claims after `weakest`.
    fn keep(&mut self, slot: &mut Slot, role: Role, weakest: Claim, quota: &mut Quota) {
        let claims = slot.claims.iter().take_while(|(claim, _)| *claim <= weakest);
        for &(_, member) in claims {
            if self.may_get(slot, member) && quota.take(self.targets[member].len()) {
                return self.give(slot, role, member);
            }
        }
    }

    /// Gives a task to the member with the fewest tasks. The load of the processes breaks ties.
    fn spread(&mut self, slot: &mut Slot, role: Role) {
        if let Some(member) = self.ranks.iter().map(|(.., member)| *member).find(|member| self.may_get(slot, *member)) {
            self.give(slot, role, member);
        }
    }

    fn may_get(&self, slot: &Slot, member: usize) -> bool {
        !slot.processes.contains(&self.process_of[member])
    }

    fn give(&mut self, slot: &mut Slot, role: Role, member: usize) {
        let process = &mut self.processes[self.process_of[member]];
        let target = &mut self.targets[member];

        if let Some(rank) = process.rank() {
            self.ranks.remove(&rank);
        }
        process.members.remove(&(target.len(), member));
        target.insert(slot.task.clone(), role);
        process.members.insert((target.len(), member));
        process.task_count += 1;

        self.ranks.extend(process.rank());
        slot.processes.push(self.process_of[member]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    static NO_GRANTS: Grants = Grants::new();

    fn workloads(task_counts: &[i32]) -> Vec<Workload> {
        let workload = |(at, task_count): (usize, &i32)| Workload {
            subtopology: at.to_string().into(),
            task_count: *task_count,
            is_stateful: at % 2 == 0,
        };
        task_counts.iter().enumerate().map(workload).collect()
    }

    fn run(task_counts: &[i32], processes: &[String], before: &[Tasks], replicas: usize) -> Vec<Tasks> {
        let no_target = Tasks::new();
        let workers = processes.iter().enumerate().map(|(member, process_id)| Worker {
            process_id,
            assigned: &NO_GRANTS,
            target: before.get(member).unwrap_or(&no_target),
            offsets: &[],
        });
        assign(&workloads(task_counts), &workers.collect::<Vec<_>>(), replicas)
    }

    fn active(target: &Tasks) -> BTreeSet<&Task> {
        target.iter().filter(|(_, role)| **role == Role::Active).map(|(task, _)| task).collect()
    }

    proptest! {
        #[test]
        fn a_join_moves_only_the_share_of_the_new_member_and_no_process_has_a_task_twice(
            task_counts in prop::collection::vec(1..9, 1..4),
            processes in prop::collection::vec("[a-d]", 2..8),
            replicas in 0..3usize,
        ) {
            let before = run(&task_counts, &processes[..processes.len() - 1], &[], replicas);
            let after = run(&task_counts, &processes, &before, replicas);
            prop_assert!(before.iter().zip(&after).all(|(before, after)| active(after).is_subset(&active(before))));
            let counts: Vec<usize> = after.iter().map(|target| active(target).len()).collect();
            prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1);
            let replicas = replicas.min(processes.iter().collect::<BTreeSet<_>>().len() - 1);
            for workload in workloads(&task_counts) {
                for task in (0..workload.task_count).map(|partition| (workload.subtopology.clone(), partition)) {
                    let holders: Vec<_> = after.iter().zip(&processes).filter(|(target, _)| target.contains_key(&task)).collect();
                    prop_assert_eq!(holders.len(), 1 + if workload.is_stateful { replicas } else { 0 });
                    prop_assert_eq!(holders.iter().map(|(_, process)| process).collect::<BTreeSet<_>>().len(), holders.len());
                    prop_assert_eq!(holders.iter().filter(|(target, _)| target[&task] == Role::Active).count(), 1);
                }
            }
        }
    }

    #[test]
    fn a_task_goes_to_the_member_with_the_newest_state() {
        let stored = |partition, offset| TaskOffset { subtopology_id: "0".to_owned(), partition, offset };
        let offsets = [vec![stored(0, 5), stored(1, 9)], vec![stored(0, 7)]];
        let no_target = Tasks::new();
        let worker = |at: usize| Worker {
            process_id: ["a", "b"][at],
            assigned: &NO_GRANTS,
            target: &no_target,
            offsets: &offsets[at],
        };
        let targets = assign(&workloads(&[2]), &[worker(0), worker(1)], 0);
        assert_eq!(targets, [1, 0].map(|partition| Tasks::from([(("0".into(), partition), Role::Active)])));
    }
}
