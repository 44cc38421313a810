//! The role of a replica, which determines who can change its log (pure).

use protocol::ErrorCode;
use thiserror::Error;

/// The role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) enum Role {
    /// Appends the records of clients.
    Leader,
    /// Appends the records of the leader, and truncates its log where the leader has others.
    Follower,
}

/// The reason why a leader epoch cannot change a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LeadershipError {
    /// The replica has another role, or no role yet.
    #[error("this broker does not have the required role for the partition in leader epoch {epoch}")]
    OtherRole {
        /// The leader epoch of the change.
        epoch: i32,
    },
    /// A truncation is running or has failed. Only a follower can complete it.
    #[error("the log cannot lead until its truncation is complete")]
    Truncating,
    /// The log has a newer leader epoch.
    #[error("leader epoch {epoch} is older than the current one ({current})")]
    OldEpoch {
        /// The leader epoch of the change.
        epoch: i32,
        /// The current leader epoch.
        current: i32,
    },
    /// The log does not know this leader epoch yet.
    #[error("leader epoch {epoch} is newer than the current one ({current})")]
    UnknownEpoch {
        /// The leader epoch of the change.
        epoch: i32,
        /// The current leader epoch.
        current: i32,
    },
}

impl LeadershipError {
    /// Returns the error code for a request that contains the leader epoch (KIP-320).
    pub fn code(self) -> ErrorCode {
        match self {
            LeadershipError::OtherRole { .. } | LeadershipError::Truncating => ErrorCode::NotLeaderOrFollower,
            LeadershipError::OldEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            LeadershipError::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
        }
    }
}

/// The role of a replica in the current leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Leadership {
    /// `None` until the metadata of the partition is known.
    current: Option<(Role, i32)>,
}

impl Leadership {
    /// Returns whether the replica has had a role since the log was opened.
    pub(super) fn is_known(self) -> bool {
        self.current.is_some()
    }

    pub(super) fn epoch(self) -> Option<i32> {
        self.current.map(|(_, epoch)| epoch)
    }

    pub(super) fn is_follower(self) -> bool {
        self.current.is_some_and(|(role, _)| role == Role::Follower)
    }

    /// Returns the leader epoch if the replica is the leader.
    pub(in crate::log) fn led_epoch(self) -> Option<i32> {
        self.current.filter(|(role, _)| *role == Role::Leader).map(|(_, epoch)| epoch)
    }

    /// Checks that a change of this leader epoch is allowed in this role.
    pub(in crate::log) fn check(self, role: Role, epoch: i32) -> Result<(), LeadershipError> {
        match self.current {
            Some((_, current)) if epoch < current => Err(LeadershipError::OldEpoch { epoch, current }),
            Some((_, current)) if epoch > current => Err(LeadershipError::UnknownEpoch { epoch, current }),
            Some((known, _)) if known == role => Ok(()),
            _ => Err(LeadershipError::OtherRole { epoch }),
        }
    }

    /// Starts a role. Fails if the leader epoch is older than the current one.
    pub(super) fn begin(&mut self, role: Role, epoch: i32) -> Result<(), LeadershipError> {
        if let Some((_, current)) = self.current
            && epoch < current
        {
            return Err(LeadershipError::OldEpoch { epoch, current });
        }
        self.current = Some((role, epoch));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_role_and_epoch_can_change_the_log() {
        let mut leadership = Leadership::default();
        let codes = |leadership: Leadership, role| {
            [4, 5, 6].map(|epoch| leadership.check(role, epoch).map_err(LeadershipError::code).err())
        };
        assert_eq!(codes(leadership, Role::Leader), [Some(ErrorCode::NotLeaderOrFollower); 3]);
        leadership.begin(Role::Leader, 5).unwrap();
        let old = Some(ErrorCode::FencedLeaderEpoch);
        let unknown = Some(ErrorCode::UnknownLeaderEpoch);
        assert_eq!(codes(leadership, Role::Leader), [old, None, unknown]);
        assert_eq!(codes(leadership, Role::Follower), [old, Some(ErrorCode::NotLeaderOrFollower), unknown]);
    }

    #[test]
    fn the_leader_epoch_never_decreases() {
        let mut leadership = Leadership::default();
        leadership.begin(Role::Follower, 5).unwrap();
        assert_eq!(leadership.begin(Role::Leader, 4), Err(LeadershipError::OldEpoch { epoch: 4, current: 5 }));
        assert_eq!(leadership.check(Role::Follower, 5), Ok(()));
        leadership.begin(Role::Leader, 6).unwrap();
        assert_eq!(leadership.check(Role::Leader, 6), Ok(()));
    }
}
