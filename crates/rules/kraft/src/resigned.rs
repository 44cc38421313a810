//! A node that led the epoch and no longer does. It asks the other voters to elect a successor.
//! It never votes in this epoch.

use std::collections::BTreeSet;

use protocol::ErrorCode;

use crate::machine::{Machine, Role};
use crate::messages::{EndQuorumEpochRequest, Request, ResponseBody};
use crate::{Destination, ReplicaKey, Token};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resigned {
    /// Voters that do not know yet that the epoch ends.
    uninformed: BTreeSet<i32>,
    /// The other voters. Those with the longest logs are first.
    preferred_successors: Vec<ReplicaKey>,
    /// When this node takes part in elections again.
    pub(crate) election_ms: u64,
}

impl Machine {
    pub(crate) fn become_resigned(&mut self, preferred_successors: Vec<ReplicaKey>) {
        let own_id = self.key().id;
        let uninformed = self.voters.latest().iter().map(|voter| voter.key.id).filter(|id| *id != own_id).collect();
        let election_ms = self.election_timeout_ms();
        self.enter(Role::Resigned(Resigned { uninformed, preferred_successors, election_ms }));
    }

    pub(crate) fn advance_resigned(&mut self) {
        let Role::Resigned(resigned) = &self.role else { return };
        if self.uptime_ms >= resigned.election_ms {
            // A new epoch, because in this one the others believe that this node leads.
            self.become_unattached(self.election.epoch + 1);
            return;
        }

        let request = EndQuorumEpochRequest {
            epoch: self.election.epoch,
            leader_id: self.key().id,
            preferred_successors: resigned.preferred_successors.clone(),
        };
        let uninformed = resigned.uninformed.iter().map(|voter| Destination::Node(*voter));
        let ready: Vec<_> = uninformed.filter(|voter| self.connections.is_ready(*voter, self.uptime_ms)).collect();
        for voter in ready {
            self.send(voter, Request::EndQuorumEpoch(request.clone()));
        }

        // The successor announces itself only to voters.
        if !self.is_voter() && self.log.is_flushed() {
            self.fetch_from_any_server();
        }
    }

    pub(crate) fn resignation_acknowledged(&mut self, from: Destination) -> bool {
        if let (Role::Resigned(resigned), Destination::Node(voter)) = (&mut self.role, from) {
            resigned.uninformed.remove(&voter);
        }
        true
    }

    pub(crate) fn epoch_ends(&mut self, token: Token, request: EndQuorumEpochRequest) {
        let checked = self.check_voters_request(request.leader_id, request.epoch);
        if checked.is_ok() {
            self.learn(request.epoch, Some(request.leader_id));
            let election_ms = self.uptime_ms + self.succession_delay_ms(&request.preferred_successors);
            if let Role::Follower(follower) = &mut self.role
                && self.election.leader_id == Some(request.leader_id)
            {
                follower.fetch_ms = election_ms;
                follower.has_leader_resigned = true;
            }
        }

        self.respond(token, checked.err().unwrap_or(ErrorCode::None), ResponseBody::EndQuorumEpoch);
    }

    /// The first successor starts an election at once. Each further one waits twice as long as the previous one.
    fn succession_delay_ms(&self, successors: &[ReplicaKey]) -> u64 {
        let longest_ms = self.settings.election_backoff_max_ms;
        let own_place = successors.iter().position(|successor| successor.matches(&self.key()));
        match own_place.unwrap_or(successors.len()) {
            0 => 0,
            place if place < successors.len().min(64) => (longest_ms >> (successors.len().min(64) - 1)) << (place - 1),
            _ => longest_ms,
        }
    }
}
