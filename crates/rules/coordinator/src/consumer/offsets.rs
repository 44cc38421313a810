//! Fences the offset commits and offset fetches of members with old epochs.

use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ErrorCode, PartitionId};

use super::reconcile::{Assignment, UNASSIGNED};
use super::{ConsumerGroup, SavedConsumerGroup, is_classic};
use crate::kind::AnyGroup;
use crate::offsets::Committer;

impl ConsumerGroup {
    pub(super) fn committer(&self, request: &OffsetCommitRequest) -> Committer {
        let Some(member) = self.saved.members.get(request.member_id.as_str()) else {
            return Committer::Unknown { is_group_empty: self.is_empty() };
        };
        let has_valid_epoch = may_commit(self.assignment(&request.member_id), request);
        Committer::Member { is_classic: is_classic(member), has_valid_epoch }
    }
}

/// An older epoch is valid for the partitions that the member has held since then (KIP-1251).
fn may_commit(assignment: &Assignment, request: &OffsetCommitRequest) -> bool {
    let epoch = request.generation_id_or_member_epoch;
    let mut partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| PartitionId::new(topic.topic_id, partition.partition_index))
    });
    let was_held = |partition| {
        let since = assignment.assigned.get(&partition).or_else(|| assignment.revoking.get(&partition));
        since.is_some_and(|since| *since <= epoch)
    };
    epoch == assignment.epoch || (epoch < assignment.epoch && partitions.all(was_held))
}

impl SavedConsumerGroup {
    /// Administrators and classic members do not name a member.
    pub fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        if request.member_id.is_none() && request.member_epoch < 0 {
            return Ok(());
        }

        let id = request.member_id.as_deref().ok_or(ErrorCode::UnknownMemberId)?;
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if request.member_epoch == self.assignments.get(id).map_or(UNASSIGNED.epoch, |assignment| assignment.epoch) {
            return Ok(());
        }
        Err(if is_classic(member) { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch })
    }
}
