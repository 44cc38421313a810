//! A node that asks for votes. A prospective node first asks without a new epoch if it could win (KIP-996), so that a
//! node without a connection to the leader does not depose it. A candidate asks in a new epoch.

use std::collections::BTreeMap;

use crate::machine::{Machine, Role};
use crate::messages::{Request, VoteRequest};
use crate::{Destination, ReplicaKey, Voter, VoterSet};

/// The votes of an election or pre-election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ballot {
    /// The vote of each voter, if it is known.
    votes: BTreeMap<i32, Option<bool>>,
    /// The number of votes that win the election.
    needed: usize,
    /// When the election fails.
    pub(crate) election_ms: u64,
}

impl Ballot {
    /// The nominee votes for itself, if it is a voter.
    fn new(voters: &VoterSet, nominee: &ReplicaKey, needed: usize, election_ms: u64) -> Ballot {
        let vote = |voter: &Voter| (voter.key.id, voter.key.matches(nominee).then_some(true));
        Ballot { votes: voters.iter().map(vote).collect(), needed, election_ms }
    }

    fn record(&mut self, voter: i32, granted: bool) {
        if let Some(vote) = self.votes.get_mut(&voter) {
            *vote = Some(granted);
        }
    }

    fn voters_with(&self, vote: Option<bool>) -> impl Iterator<Item = i32> {
        self.votes.iter().filter(move |(_, known)| **known == vote).map(|(id, _)| *id)
    }

    pub(crate) fn granting_voters(&self) -> Vec<i32> {
        self.voters_with(Some(true)).collect()
    }

    fn is_won(&self) -> bool {
        self.voters_with(Some(true)).count() >= self.needed
    }

    /// Whether the election fails if this voter does not respond, even if all other open votes are granted.
    pub(crate) fn is_lost_without(&self, voter: i32) -> bool {
        self.votes.iter().filter(|(id, vote)| vote.unwrap_or(**id != voter)).count() < self.needed
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.voters_with(Some(false)).count() + self.needed > self.votes.len()
    }
}

impl Machine {
    /// Whether this node takes part in elections: it is a voter, or its removal is not committed yet. In the second
    /// case, the voters may need its log. For example, a leader of two voters removed itself and crashed before the
    /// other voter had the record. Then the other voter still needs its vote, but does not get it, because its log is
    /// older. Apache Kafka does not recover from this.
    ///
    /// An observer that blocks an election takes part for the same reason.
    /// This is safe, because its own vote does not count.
    pub(crate) fn is_electable(&self) -> bool {
        let is_uncommitted = self.voters.latest_offset().is_some_and(|offset| offset >= self.high_watermark);
        let was_voter = is_uncommitted && self.voters.previous().contains(&self.key());
        (self.is_voter() || self.blocks_election || was_voter) && !self.is_copying()
    }

    pub(crate) fn new_ballot(&mut self) -> Ballot {
        let election_ms = self.election_timeout_ms();
        let voters = self.voters.latest();
        let needed = if self.needs_all_voters() { voters.len().max(1) } else { voters.majority() };
        Ballot::new(voters, &self.key(), needed, election_ms)
    }

    /// Whether this node can only win with all votes, because its log is empty.
    /// A missing voter may have the only copy of the records.
    pub fn needs_all_voters(&self) -> bool {
        self.log.is_empty() && !self.settings.allows_missing_voters
    }

    pub(crate) fn become_prospective(&mut self) {
        let ballot = self.new_ballot();
        self.enter(Role::Prospective(ballot));
        self.count_votes();
    }

    fn become_candidate(&mut self) {
        self.election.enter(self.election.epoch + 1);
        self.election.vote(self.key());
        self.resume_candidacy();
    }

    /// Asks for votes in the current epoch. After a restart, the voters may repeat their votes.
    pub(crate) fn resume_candidacy(&mut self) {
        let ballot = self.new_ballot();
        self.enter(Role::Candidate(ballot));
        self.count_votes();
    }

    fn count_votes(&mut self) {
        match &self.role {
            Role::Prospective(ballot) if ballot.is_won() => self.become_candidate(),
            Role::Prospective(ballot) if ballot.is_lost() => self.stop_prospecting(),
            Role::Candidate(ballot) if ballot.is_won() => {
                let granting_voters = ballot.granting_voters();
                self.become_leader(granting_voters);
            }
            _ => {}
        }
    }

    /// Returns to the leader of this epoch, if there is one.
    fn stop_prospecting(&mut self) {
        let epoch = self.election.epoch;
        match self.election.leader_id {
            Some(leader_id) => self.become_follower(epoch, leader_id),
            None => self.become_unattached(epoch),
        }
    }

    pub(crate) fn advance_nominee(&mut self) {
        match &self.role {
            Role::Prospective(ballot) if self.uptime_ms >= ballot.election_ms => self.stop_prospecting(),
            Role::Candidate(ballot) if self.uptime_ms >= ballot.election_ms => self.become_prospective(),
            // A candidate that has lost waits for its election timeout, or for a new leader.
            Role::Prospective(ballot) | Role::Candidate(ballot) if !ballot.is_lost() => {
                let undecided: Vec<i32> = ballot.voters_with(None).collect();
                for voter in undecided {
                    self.request_vote(voter);
                }
            }
            _ => {}
        }
    }

    /// Starts the election without a pre-vote, because a voter with an older version does not know it.
    /// Returns false if there was none.
    pub(crate) fn skip_pre_vote(&mut self) -> bool {
        if !matches!(self.role, Role::Prospective(_)) {
            return false;
        }

        self.become_candidate();
        true
    }

    fn request_vote(&mut self, voter: i32) {
        let to = Destination::Node(voter);
        // A voter repeats a vote without comparing logs. So a crash must not shorten the log that won the vote.
        if !self.log.is_flushed() || !self.connections.is_ready(to, self.uptime_ms) {
            return;
        }

        let request = VoteRequest {
            epoch: self.election.epoch,
            candidate: self.key(),
            voter: self.voters.latest().voter(voter).map(|voter| voter.key),
            last: self.log.last(),
            pre_vote: matches!(self.role, Role::Prospective(_)),
        };
        self.send(to, Request::Vote(request));
    }

    pub(crate) fn vote_answered(&mut self, from: Destination, granted: bool) -> bool {
        if !granted && self.repeats_pre_votes() {
            return false;
        }

        if let Role::Prospective(ballot) | Role::Candidate(ballot) = &mut self.role
            && let Destination::Node(voter) = from
        {
            ballot.record(voter, granted);
            self.count_votes();
            self.shorten_split_vote();
        }
        true
    }
}
