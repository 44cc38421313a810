//! The conditions for a change of the voters.

use protocol::ErrorCode;

use crate::fault::Fault;
use crate::machine::{Machine, Role};
use crate::{ReplicaKey, VoterSet};

/// Time since the last fetch within which a new voter counts as caught up, as in Kafka.
const CAUGHT_UP_MS: u64 = 3_600_000;

/// The reason why the leader does not change the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterRefusal {
    /// This node does not lead.
    NotLeader,
    /// The node id is negative, or the directory id is zero.
    InvalidKey,
    /// Another change is in progress, or a change of a previous leader could still be committed.
    Busy,
    /// The voters are in the settings.
    StaticQuorum,
    /// A voter has the same node id.
    Duplicate,
    /// No voter has this node id and directory id.
    NotFound,
    /// No other voter would remain.
    LastVoter,
    /// The new voter does not have the log, or no longer fetches.
    Lagging,
    /// Too few of the remaining voters fetch.
    NoMajority,
}

impl VoterRefusal {
    /// Returns Kafka's error code.
    pub fn code(self) -> ErrorCode {
        match self {
            VoterRefusal::NotLeader => ErrorCode::NotLeaderOrFollower,
            VoterRefusal::InvalidKey => ErrorCode::InvalidRequest,
            VoterRefusal::StaticQuorum => ErrorCode::UnsupportedVersion,
            VoterRefusal::Duplicate => ErrorCode::DuplicateVoter,
            VoterRefusal::NotFound | VoterRefusal::LastVoter => ErrorCode::VoterNotFound,
            VoterRefusal::Busy | VoterRefusal::Lagging | VoterRefusal::NoMajority => ErrorCode::RequestTimedOut,
        }
    }
}

impl Machine {
    /// Checks whether a request to add this voter can succeed now.
    ///
    /// # Errors
    /// The first obstacle. [`VoterRefusal::Busy`] and [`VoterRefusal::Lagging`] can pass without any action, so check
    /// again later.
    pub fn check_addition(&self, key: &ReplicaKey) -> Result<(), VoterRefusal> {
        self.check_new_voter(key)?;
        if !self.has_caught_up(key) || !self.is_running(key) {
            return Err(VoterRefusal::Lagging);
        }
        Ok(())
    }

    /// Checks whether a request to remove this voter can succeed now.
    /// Without a running majority, the removal would stop the quorum.
    ///
    /// # Errors
    /// The first obstacle. [`VoterRefusal::Busy`] and [`VoterRefusal::NoMajority`] can pass without any action, so
    /// check again later.
    pub fn check_removal(&self, key: &ReplicaKey) -> Result<(), VoterRefusal> {
        let remaining = self.voters_without(key)?;
        let running = remaining.iter().filter(|voter| self.is_running(&voter.key)).count();
        if running < remaining.majority() {
            return Err(VoterRefusal::NoMajority);
        }
        Ok(())
    }

    pub(crate) fn check_new_voter(&self, key: &ReplicaKey) -> Result<(), VoterRefusal> {
        let voters = self.changeable_voters(key)?;
        if voters.voter(key.id).is_some() {
            return Err(VoterRefusal::Duplicate);
        }
        Ok(())
    }

    pub(crate) fn voters_without(&self, key: &ReplicaKey) -> Result<VoterSet, VoterRefusal> {
        let voters = self.changeable_voters(key)?;
        voters.without(key).ok_or(if voters.contains(key) { VoterRefusal::LastVoter } else { VoterRefusal::NotFound })
    }

    /// Returns the voters if the leader can add, update or remove this replica now.
    pub(crate) fn changeable_voters(&self, key: &ReplicaKey) -> Result<&VoterSet, VoterRefusal> {
        let Role::Leader(leader) = &self.role else { return Err(VoterRefusal::NotLeader) };
        if key.id < 0 || key.directory_id.is_zero() {
            return Err(VoterRefusal::InvalidKey);
        }

        // Until a record of this epoch is committed, a change of a previous leader could still be committed.
        let Some(high_watermark) = leader.high_watermark else { return Err(VoterRefusal::Busy) };
        let can_overlap = self.has(Fault::OverlapsVoterChanges);
        if leader.change.is_some() && !can_overlap {
            return Err(VoterRefusal::Busy);
        }

        // With two uncommitted changes, the old and the new voters could form separate majorities.
        let Some(latest) = self.voters.latest_offset() else { return Err(VoterRefusal::StaticQuorum) };
        if latest >= high_watermark && !can_overlap {
            return Err(VoterRefusal::Busy);
        }
        Ok(self.voters.latest())
    }

    /// Whether a new voter has the log. Otherwise the high watermark would stop until it has.
    pub(crate) fn has_caught_up(&self, key: &ReplicaKey) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.replicas.get(key).is_some_and(|replica| {
            replica.last_caught_up_ms.is_some() && self.uptime_ms - replica.last_fetch_ms < CAUGHT_UP_MS
        })
    }

    fn is_running(&self, key: &ReplicaKey) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let silence_ms = leader.replicas.get(key).map_or(u64::MAX, |replica| self.uptime_ms - replica.last_fetch_ms);
        *key == self.key() || silence_ms < self.settings.fetch_timeout_ms
    }
}
