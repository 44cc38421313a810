//! Fences the offset commits and offset fetches of members with old epochs.

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::reconcile::{Assignment, UNASSIGNED};
use super::{ConsumerGroup, SavedConsumerGroup, is_classic};
use crate::kind::AnyGroup;

/// From this version on, OffsetCommit contains a member epoch.
pub(crate) const MEMBER_EPOCH_FROM: i16 = 9;
/// From this version on, producers understand STALE_MEMBER_EPOCH in response to TxnOffsetCommit.
pub(crate) const TXN_STALE_EPOCH_FROM: i16 = 6;

impl ConsumerGroup {
    /// Clients without group management can commit while the group is empty. Old producers do not name a member.
    pub(super) fn check_committer(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        let is_anonymous = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
        if (epoch < 0 && self.is_empty()) || (is_transactional && is_anonymous) {
            return Ok(());
        }
        let member = self.saved.members.get(request.member_id.as_str()).ok_or(ErrorCode::UnknownMemberId)?;
        if !is_transactional && !is_classic(member) && version < MEMBER_EPOCH_FROM {
            Err(ErrorCode::UnsupportedVersion)
        } else if may_commit(self.assignment(&request.member_id), request) {
            Ok(())
        } else if is_classic(member) || (is_transactional && version < TXN_STALE_EPOCH_FROM) {
            Err(ErrorCode::IllegalGeneration)
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }
}

/// An older epoch is valid for the partitions that the member has held since then (KIP-1251).
fn may_commit(assignment: &Assignment, request: &OffsetCommitRequest) -> bool {
    let epoch = request.generation_id_or_member_epoch;
    let mut partitions = (request.topics.iter())
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index)));
    let was_held = |partition| {
        let since = assignment.assigned.get(&partition).or_else(|| assignment.revoking.get(&partition));
        since.is_some_and(|since| *since <= epoch)
    };
    epoch == assignment.epoch || (epoch < assignment.epoch && partitions.all(was_held))
}

impl SavedConsumerGroup {
    /// Administrators and classic members do not name a member.
    pub fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let id = match request.member_id.as_deref() {
            None if request.member_epoch < 0 => return Ok(()),
            id => id.ok_or(ErrorCode::UnknownMemberId)?,
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if request.member_epoch == self.assignments.get(id).map_or(UNASSIGNED.epoch, |assignment| assignment.epoch) {
            return Ok(());
        }
        Err(if is_classic(member) { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch })
    }
}
