//! Moves a member one step towards its target assignment.

use std::collections::BTreeMap;

use protocol::PartitionId;

use super::record::Partitions;

/// The progress of a member, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has the whole target of its epoch.
    Stable = 0,
    /// The member must confirm a revocation before it gets a new epoch.
    Unrevoked = 1,
    /// Other members still hold a part of the member's target.
    Unreleased = 2,
}

impl MemberState {
    /// A state of a newer Kafka version counts as unrevoked, so that the member must report its partitions.
    pub fn from_code(code: i8) -> MemberState {
        match code {
            0 => MemberState::Stable,
            2 => MemberState::Unreleased,
            _ => MemberState::Unrevoked,
        }
    }
}

/// The epoch and the partitions of a member. Each partition has the epoch in which the member received it (KIP-1251).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: BTreeMap<PartitionId, i32>,
    pub(crate) revoking: BTreeMap<PartitionId, i32>,
}

/// The assignment of a member that has not received an epoch yet.
pub(crate) static UNASSIGNED: Assignment = Assignment {
    epoch: 0,
    previous_epoch: -1,
    state: MemberState::Stable,
    assigned: BTreeMap::new(),
    revoking: BTreeMap::new(),
};

/// The inputs of a step.
pub(crate) struct Step<'a> {
    pub target: &'a Partitions,
    pub target_epoch: i32,
    /// The partitions that the member reports. A heartbeat without this list confirms nothing.
    pub owned: Option<&'a Partitions>,
    /// The target can be older than the subscription.
    pub is_subscribed: &'a dyn Fn(&PartitionId) -> bool,
    /// Whether any member holds the partition.
    pub is_held: &'a dyn Fn(&PartitionId) -> bool,
}

impl Step<'_> {
    fn owns_any(&self, partitions: &BTreeMap<PartitionId, i32>) -> bool {
        partitions.keys().any(|partition| self.owned.is_none_or(|owned| owned.contains(partition)))
    }
}

impl Assignment {
    /// The partitions that no other member may get.
    pub(crate) fn held(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(crate) fn has_reached(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    pub(crate) fn next(&self, step: &Step) -> Assignment {
        let is_unconfirmed = step.owns_any(&self.revoking);
        let stays = |partition| (is_unconfirmed || step.target.contains(partition)) && (step.is_subscribed)(partition);
        let mut kept = BTreeMap::new();
        let mut revoked = BTreeMap::new();
        for (partition, epoch) in &self.assigned {
            if stays(partition) {
                kept.insert(*partition, *epoch);
            } else {
                revoked.insert(*partition, *epoch);
            }
        }
        if is_unconfirmed {
            revoked.extend(&self.revoking);
        }

        // The member keeps its epoch until it confirms the revocation.
        if step.owns_any(&revoked) {
            let epoch = self.epoch;
            let state = MemberState::Unrevoked;
            return Assignment { epoch, previous_epoch: epoch, state, assigned: kept, revoking: revoked };
        }
        self.with_free_partitions(kept, step)
    }

    /// Enters the target's epoch, and adds the partitions of the target that no other member holds.
    fn with_free_partitions(&self, mut assigned: BTreeMap<PartitionId, i32>, step: &Step) -> Assignment {
        let mut state = MemberState::Stable;
        for partition in step.target {
            if assigned.contains_key(partition) || !(step.is_subscribed)(partition) {
                continue;
            }
            // The target can return a partition that the member has just released (KAFKA-16147).
            if (step.is_held)(partition) && !self.revoking.contains_key(partition) {
                state = MemberState::Unreleased;
            } else {
                assigned.insert(*partition, step.target_epoch);
            }
        }

        let previous_epoch = if self.epoch == step.target_epoch { self.previous_epoch } else { self.epoch };
        Assignment { epoch: step.target_epoch, previous_epoch, state, assigned, revoking: BTreeMap::new() }
    }
}
