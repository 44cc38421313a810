//! Fences the offset commits and offset fetches of members with old epochs.

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::SavedStreamsGroup;
use crate::offsets::Committer;

impl SavedStreamsGroup {
    pub(super) fn committer(&self, request: &OffsetCommitRequest) -> Committer {
        if !self.members.contains_key(request.member_id.as_str()) {
            return Committer::Unknown { is_group_empty: self.members.is_empty() };
        }
        Committer::Member { is_classic: false, has_valid_epoch: self.may_commit(request) }
    }

    /// An older epoch is valid for the tasks that the member has processed since then. Otherwise each rebalance would
    /// abort the open transactions of all members.
    fn may_commit(&self, request: &OffsetCommitRequest) -> bool {
        let epoch = request.generation_id_or_member_epoch;
        let assignment = self.assignment(&request.member_id);
        let was_active = |topic: &str, partition: i32| {
            let subtopology = self.topology.as_ref().and_then(|topology| topology.reader_of(topic));
            subtopology
                .and_then(|id| assignment.active_since(&(id.clone(), partition)))
                .is_some_and(|since| since <= epoch)
        };
        let mut partitions = (request.topics.iter())
            .flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.name, partition.partition_index)));
        epoch == assignment.epoch
            || (epoch < assignment.epoch && partitions.all(|(topic, number)| was_active(topic, number)))
    }

    /// Administrators do not name a member.
    pub fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        match request.member_id.as_deref() {
            None if request.member_epoch < 0 => Ok(()),
            Some(id) if self.members.contains_key(id) => {
                if request.member_epoch == self.assignment(id).epoch {
                    Ok(())
                } else {
                    Err(ErrorCode::StaleMemberEpoch)
                }
            }
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }
}
