//! Fences the offset commits in groups whose members have their own epochs: consumer groups and streams groups.

use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;

/// From this version on, OffsetCommit contains a member epoch.
const MEMBER_EPOCH_FROM: i16 = 9;
/// From this version on, producers understand STALE_MEMBER_EPOCH in response to TxnOffsetCommit.
const TXN_STALE_EPOCH_FROM: i16 = 6;

/// The sender of a commit, as its group knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Committer {
    /// The group has no member with this id.
    Unknown { is_group_empty: bool },
    /// `has_valid_epoch` says whether the epoch of the request is valid for all its partitions.
    Member { is_classic: bool, has_valid_epoch: bool },
}

impl Committer {
    /// Clients without group management can commit while the group is empty. Old producers do not name a member.
    pub fn check(self, version: i16, request: &OffsetCommitRequest, is_transactional: bool) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        let is_anonymous = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
        let lacks_member_epoch = !is_transactional && version < MEMBER_EPOCH_FROM;

        match self {
            _ if is_transactional && is_anonymous => Ok(()),
            Committer::Unknown { is_group_empty: true } if epoch < 0 => Ok(()),
            Committer::Unknown { .. } => Err(ErrorCode::UnknownMemberId),
            Committer::Member { is_classic: false, .. } if lacks_member_epoch => Err(ErrorCode::UnsupportedVersion),
            Committer::Member { has_valid_epoch: true, .. } => Ok(()),
            Committer::Member { is_classic: true, .. } => Err(ErrorCode::IllegalGeneration),
            _ if is_transactional && version < TXN_STALE_EPOCH_FROM => Err(ErrorCode::IllegalGeneration),
            _ => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
