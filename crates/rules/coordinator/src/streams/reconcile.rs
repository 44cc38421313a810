//! Moves a member one step towards its target assignment.

use std::collections::BTreeMap;

use super::task::{OwnedTasks, Role, Task, Tasks};

/// The progress of a member, with Kafka's codes for streams groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has the whole target of its epoch.
    Stable = 1,
    /// The member must confirm a revocation before it gets more tasks.
    Unrevoked = 2,
    /// Other members still hold a part of the member's target.
    Unreleased = 3,
}

impl MemberState {
    /// A state of a newer Kafka version counts as unrevoked, so that the member must report its tasks.
    pub fn from_code(code: i8) -> MemberState {
        match code {
            1 => MemberState::Stable,
            3 => MemberState::Unreleased,
            _ => MemberState::Unrevoked,
        }
    }
}

/// The role in which a member holds a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub role: Role,
    /// The epoch in which the member received an active task. Zero for the other roles, which commit no offsets.
    pub epoch: i32,
}

impl Grant {
    pub fn new(role: Role, epoch: i32) -> Grant {
        Grant { role, epoch: if role == Role::Active { epoch } else { 0 } }
    }
}

pub(crate) type Grants = BTreeMap<Task, Grant>;

pub(crate) fn roles(grants: &Grants) -> impl Iterator<Item = (&Task, Role)> {
    grants.iter().map(|(task, grant)| (task, grant.role))
}

/// The epoch and the tasks of a member. An active task that becomes a standby task is in both maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Grants,
    pub(crate) revoking: Grants,
}

/// The assignment of a member that has not received an epoch yet.
pub(crate) static UNASSIGNED: Assignment = Assignment {
    epoch: 0,
    previous_epoch: 0,
    state: MemberState::Stable,
    assigned: BTreeMap::new(),
    revoking: BTreeMap::new(),
};

/// The inputs of a step.
pub(crate) struct Step<'a> {
    pub target: &'a Tasks,
    pub target_epoch: i32,
    /// A heartbeat without lists of tasks confirms nothing.
    pub owned: Option<&'a OwnedTasks>,
    /// Whether the other members leave a task to this member in this role.
    pub is_free: &'a dyn Fn(&Task, Role) -> bool,
}

impl Step<'_> {
    /// A member that has missed a change of a role reports the old role.
    /// Each role therefore counts, unless the member keeps the task.
    fn owns_any(&self, revoked: &Grants, kept: &Grants) -> bool {
        let reports = |task, role| self.owned.is_none_or(|owned| owned.contains(task, role));
        roles(revoked).any(|(task, role)| {
            if kept.contains_key(task) {
                reports(task, role)
            } else {
                Role::ALL.into_iter().any(|role| reports(task, role))
            }
        })
    }
}

impl Assignment {
    /// The tasks that no other member of the process may get. Each appears once.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.revoking.keys().filter(|task| !self.assigned.contains_key(*task)))
    }

    pub(crate) fn holds(&self, task: &Task) -> bool {
        self.assigned.contains_key(task) || self.revoking.contains_key(task)
    }

    /// The tasks that no other member may get as active tasks.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Task> {
        self.held().filter(|task| self.active_since(task).is_some())
    }

    /// The epoch in which the member received a task that it may still process.
    pub(crate) fn active_since(&self, task: &Task) -> Option<i32> {
        let mut grants = self.assigned.get(task).into_iter().chain(self.revoking.get(task));
        grants.find(|grant| grant.role == Role::Active).map(|grant| grant.epoch)
    }

    /// The number of assigned tasks that the member reports in their assigned roles.
    pub(crate) fn count_reported(&self, owned: &OwnedTasks) -> usize {
        roles(&self.assigned).filter(|(task, role)| owned.contains(task, *role)).count()
    }

    pub(crate) fn has_reached(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Returns `None` while a revocation is not confirmed.
    pub(crate) fn next(&self, step: &Step) -> Option<Assignment> {
        if step.owns_any(&self.revoking, &self.assigned) {
            return None;
        }

        let (kept, revoked) = self.split(step);
        if !step.owns_any(&revoked, &kept) {
            return Some(self.with_free_tasks(kept, step));
        }

        // A confirmation ends an epoch, also if another revocation follows.
        let has_confirmed = self.state == MemberState::Unrevoked && self.epoch < step.target_epoch;
        let epoch = self.epoch + i32::from(has_confirmed);
        let state = MemberState::Unrevoked;
        Some(Assignment { epoch, previous_epoch: self.epoch, state, assigned: kept, revoking: revoked })
    }

    /// Returns the tasks that the member keeps, and those that it must revoke. A task that only changes its role stays
    /// with the member, so that its state stays open.
    fn split(&self, step: &Step) -> (Grants, Grants) {
        let mut kept = Grants::new();
        let mut revoked = Grants::new();
        for (task, grant) in &self.assigned {
            let (keeps, revokes) = match (grant.role, step.target.get(task).copied()) {
                (_, Some(Role::Active)) => (Some(*grant), false),
                (Role::Active, Some(Role::Standby)) => {
                    ((step.is_free)(task, Role::Standby).then(|| Grant::new(Role::Standby, 0)), true)
                }
                (Role::Active, _) | (_, None) => (None, true),
                (_, Some(replica)) => (Some(Grant::new(replica, 0)), false),
            };
            if let Some(kept_grant) = keeps {
                kept.insert(task.clone(), kept_grant);
            }
            if revokes {
                revoked.insert(task.clone(), *grant);
            }
        }
        (kept, revoked)
    }

    /// Enters the target's epoch, and adds the tasks of the target that the other members have released.
    fn with_free_tasks(&self, mut assigned: Grants, step: &Step) -> Assignment {
        let mut state = MemberState::Stable;
        for (task, role) in step.target {
            if assigned.get(task).is_some_and(|grant| grant.role == *role) {
                continue;
            }
            if (step.is_free)(task, *role) {
                assigned.insert(task.clone(), Grant::new(*role, step.target_epoch));
            } else {
                state = MemberState::Unreleased;
            }
        }

        let previous_epoch = if self.epoch == step.target_epoch { self.previous_epoch } else { self.epoch };
        Assignment { epoch: step.target_epoch, previous_epoch, state, assigned, revoking: Grants::new() }
    }
}
