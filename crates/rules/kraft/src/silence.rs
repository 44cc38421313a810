//! The election after the shell has reported a silent leader. These rules change only when a node asks, and never how
//! it grants a vote that counts. So a wrong report is safe.

use crate::follower::FAILURES_MAX;
use crate::machine::{Machine, Role};

impl Machine {
    /// The node of the last [`Input::SilentLeader`](crate::Input::SilentLeader).
    pub fn silent_leader(&self) -> Option<i32> {
        self.silent_leader
    }

    pub(crate) fn note_silence(&mut self, leader_id: Option<i32>) {
        self.silent_leader = leader_id;
        let Some(leader_id) = leader_id else { return };

        let is_current = self.election.leader_id == Some(leader_id);
        match &mut self.role {
            Role::Follower(follower) if is_current => {
                // The report counts as the last failure, which shortens the fetch timeout.
                follower.failures = FAILURES_MAX - 1;
                self.request_to_leader_failed();
                self.connections.reset();
            }
            // The fetch timeout came first, and other voters may have rejected the pre-vote.
            Role::Prospective(_) if is_current => self.become_prospective(),
            Role::Unattached(_) => self.connections.reset(),
            _ => self.shorten_split_vote(),
        }
    }

    /// Whether this node asks again after a rejected pre-vote. The voters notice a silence at different times.
    pub(crate) fn repeats_pre_votes(&self) -> bool {
        self.silent_leader.is_some() && matches!(self.role, Role::Prospective(_))
    }

    /// Candidates that could win only with the vote of the silent node try again, one after the other.
    pub(crate) fn shorten_split_vote(&mut self) {
        let Some(silent) = self.silent_leader else { return };
        let Some(turn_ms) = self.turn_after_ms(Some(silent)) else { return };

        if let Role::Candidate(ballot) = &mut self.role
            && ballot.is_lost_without(silent)
        {
            ballot.election_ms = ballot.election_ms.min(turn_ms);
        }
    }
}
