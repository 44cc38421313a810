//! Sums over the members of a group, so that a heartbeat does not read the other members.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::reconcile::MemberState;
use super::record::SavedStreamsGroup;
use super::task::Task;
use crate::counts::{Counts, Sign};

#[derive(Debug, Default, PartialEq)]
pub(super) struct Index {
    /// The members that may process each task.
    pub active: Counts<Task>,
    /// The members that hold each task in any role, by process. The members of a process share a state directory.
    held: BTreeMap<String, Counts<Task>>,
    /// The stable members of each epoch.
    pub stable_members: Counts<i32>,
    /// The member id for each instance id.
    pub static_members: BTreeMap<String, Arc<str>>,
}

impl Index {
    pub fn of(saved: &SavedStreamsGroup) -> Index {
        let mut index = Index::default();
        for id in saved.members.keys() {
            index.count(id, saved, Sign::Plus);
        }
        index
    }

    pub fn holders_in(&self, process_id: &str) -> Option<&Counts<Task>> {
        self.held.get(process_id)
    }

    /// Adds or subtracts a member with its assignment.
    pub fn count(&mut self, id: &Arc<str>, saved: &SavedStreamsGroup, sign: Sign) {
        let Some(member) = saved.members.get(id) else { return };
        let assignment = saved.assignment(id);
        self.active.count(assignment.active(), sign);
        if assignment.state == MemberState::Stable {
            self.stable_members.count([&assignment.epoch], sign);
        }

        let held = self.held.entry(member.process_id.clone()).or_default();
        held.count(assignment.held(), sign);
        if held.keys().len() == 0 {
            self.held.remove(&member.process_id);
        }

        match (&member.instance_id, sign) {
            (Some(instance_id), Sign::Plus) => drop(self.static_members.insert(instance_id.clone(), id.clone())),
            (Some(instance_id), Sign::Minus) => drop(self.static_members.remove(instance_id)),
            (None, _) => {}
        }
    }
}
