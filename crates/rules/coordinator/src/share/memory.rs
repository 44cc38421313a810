//! The memory of the records of a share group.

use super::ShareGroup;
use super::record::{Member, SavedShareGroup, ShareRecord, StatePartitions, texts_of};
use crate::GroupType;
use crate::context::Context;
use crate::memory::{MEMBER_BYTES, PARTITION_BYTES, group_bytes, texts_bytes};

/// The state of a partition in its share coordinator and in its leader.
/// Neither knows a principal, so the group counts it.
const STATE_BYTES: usize = 2_048;

pub(super) fn member_bytes(member: &Member) -> usize {
    MEMBER_BYTES + texts_bytes(texts_of(member))
}

/// The key of each partition contains the group id.
pub(super) fn state_bytes(group_id: &str, state: &StatePartitions) -> usize {
    let initialized = state.initialized.values().map(|(_, numbers)| numbers.len());
    let new = state.initializing.iter().map(|(id, (_, numbers))| {
        state.initialized.get(id).map_or(numbers.len(), |(_, known)| numbers.difference(known).count())
    });
    (initialized.chain(new).sum::<usize>() + state.deleting.len()) * (STATE_BYTES + group_id.len())
}

impl SavedShareGroup {
    /// Returns the memory that a record with this key can affect.
    pub fn bytes_at(&self, group_id: &str, record: &ShareRecord) -> usize {
        match record {
            ShareRecord::Member(id, _) => self.members.get(id).map_or(0, |member| member_bytes(member)),
            ShareRecord::Target(id, _) | ShareRecord::Assignment(id, _) => {
                self.target(id).len().max(self.assignment(id).partitions.len()) * PARTITION_BYTES
            }
            ShareRecord::StatePartitions(_) => state_bytes(group_id, self.state_partitions()),
            ShareRecord::GroupEpoch(_) | ShareRecord::AssignmentEpoch(_) => 0,
        }
    }
}

impl ShareGroup {
    /// Uses the room for a record that needs `bytes`. The first record also creates the group.
    pub(super) fn take_room(&self, record: &ShareRecord, bytes: usize, context: &Context) -> bool {
        let is_new = self.saved == SavedShareGroup::default();
        let of_group = if is_new { group_bytes(GroupType::Share, &self.id) } else { 0 };
        context.take_room(self.saved.bytes_at(&self.id, record), of_group + bytes)
    }
}
