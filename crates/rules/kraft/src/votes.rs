//! The votes of this node for others.

use protocol::ErrorCode;

use crate::fault::Fault;
use crate::machine::{Machine, Role};
use crate::messages::{ResponseBody, VoteRequest};
use crate::{ElectionState, OffsetAndEpoch, ReplicaKey, Token};

impl Machine {
    pub(crate) fn vote_requested(&mut self, token: Token, request: VoteRequest) {
        let vote = self.vote(&request);
        let body = ResponseBody::Vote { granted: vote == Ok(true) };
        self.respond(token, vote.err().unwrap_or_default(), body);
    }

    fn vote(&mut self, request: &VoteRequest) -> Result<bool, ErrorCode> {
        // A candidate's epoch is new, so its log has no record of it. A prospective node stays in an old epoch.
        let OffsetAndEpoch { epoch: last_epoch, offset } = request.last;
        let has_new_epoch = last_epoch < request.epoch || (request.pre_vote && last_epoch == request.epoch);
        if !has_new_epoch || last_epoch < 0 || offset < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_voters_request(request.candidate.id, request.epoch)?;

        if request.epoch > self.election.epoch {
            self.become_unattached(request.epoch);
        }
        if !self.is_receiver(request.voter) {
            return Err(ErrorCode::InvalidVoterKey);
        }

        self.blocks_election |= self.blocks_as_observer(request);
        let is_granted = self.can_vote_for(request);
        if is_granted && !request.pre_vote {
            self.vote_for(request.candidate);
        }
        Ok(is_granted)
    }

    /// Whether this node is a voter only in the nominee's log, which is too old for its vote.
    /// The nominee may in turn block all other voters.
    fn blocks_as_observer(&self, request: &VoteRequest) -> bool {
        let is_observer = self.kraft_version() > 0 && !self.is_voter();
        is_observer && request.voter == Some(self.key()) && request.last < self.log.last()
    }

    fn can_vote_for(&self, request: &VoteRequest) -> bool {
        // A recovering voter may have forgotten a vote, or records that the candidate lacks.
        if self.is_recovering() && request.last.offset > 0 && !self.has(Fault::VotesWhileRecovering) {
            return false;
        }

        let has_new_log = request.last >= self.log.last() || self.has(Fault::IgnoresCandidatesLog);
        match &self.role {
            Role::Leader(_) => false,
            // A follower with a working leader does not want another one.
            Role::Follower(follower) => request.pre_vote && has_new_log && !follower.has_working_leader(),
            _ if request.pre_vote => has_new_log,
            Role::Candidate(_) | Role::Resigned(_) => false,
            Role::Unattached(_) | Role::Prospective(_) => self.has_free_vote(&request.candidate, has_new_log),
        }
    }

    /// Whether this node has not voted in this epoch, or voted for the same candidate.
    fn has_free_vote(&self, candidate: &ReplicaKey, has_new_log: bool) -> bool {
        let ElectionState { voted, leader_id, .. } = self.election;
        match voted {
            Some(voted) if !self.has(Fault::VotesTwice) => voted.matches(candidate),
            _ => leader_id.is_none() && has_new_log,
        }
    }

    /// Records the vote, and gives the candidate time to win.
    fn vote_for(&mut self, candidate: ReplicaKey) {
        // All voters have granted the pre-vote for an empty log, so no record is committed.
        // The candidate may soon have the only record.
        self.election.is_recovering = false;

        if self.has(Fault::VotesTwice) {
            self.election.voted = None;
        }
        if self.election.voted.is_some() {
            return;
        }

        self.election.vote(candidate);
        let election_ms = self.election_timeout_ms();
        let ballot = self.new_ballot();
        match &mut self.role {
            Role::Unattached(unattached) => unattached.election_ms = election_ms,
            Role::Prospective(own) => *own = ballot,
            _ => {}
        }
    }
}
