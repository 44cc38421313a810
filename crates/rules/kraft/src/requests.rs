//! The checks that requests and responses share, and the discovery of epochs and leaders.

use protocol::ErrorCode;

use crate::machine::{Machine, Role};
use crate::messages::{BeginQuorumEpochRequest, Request, Response, ResponseBody};
use crate::{Destination, Effect, ReplicaKey, RequestId, Token, Violation};

/// The newest epoch that this node accepts from others. An election adds 1, and must never overflow.
const EPOCH_MAX: i32 = i32::MAX / 4 * 3;
/// Above this epoch, a request can raise the epoch only by 1.
/// Otherwise a single request could leave no epoch for the next election.
const EPOCH_JUMP_MAX: i32 = i32::MAX / 2;

/// What the common part of a response means.
enum Verdict {
    /// The part that depends on the request counts.
    Use,
    /// The response has changed the state of this node.
    Done,
    /// The request failed.
    Failed,
}

impl Machine {
    pub(crate) fn receive(&mut self, token: Token, request: Request) {
        match request {
            Request::Vote(request) => self.vote_requested(token, request),
            Request::BeginQuorumEpoch(request) => self.epoch_begins(token, request),
            Request::EndQuorumEpoch(request) => self.epoch_ends(token, request),
            Request::Fetch(request) => self.fetch_requested(token, request),
            Request::FetchSnapshot(request) => self.snapshot_requested(token, request),
            Request::ApiVersions => {
                let versions = self.settings.node.kraft_versions;
                self.respond(token, ErrorCode::None, ResponseBody::ApiVersions(Some(versions)));
            }
            Request::AddVoter(request) => self.add_voter_requested(token, request),
            Request::RemoveVoter(key) => self.remove_voter_requested(token, key),
            Request::UpdateVoter(request) => self.update_voter_requested(token, request),
        }
    }

    /// Checks a request that only voters send.
    pub(crate) fn check_voters_request(&self, sender: i32, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.election.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }

        let epoch_max = self.election.epoch.saturating_add(1).clamp(EPOCH_JUMP_MAX, EPOCH_MAX);
        if epoch > epoch_max || sender < 0 || sender == self.key().id {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(())
    }

    /// Checks a request to the leader.
    pub(crate) fn check_leader_request(&self, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.election.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if epoch > self.election.epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        if !self.is_leader() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// Whether a request was sent to this node. Its log directory may have been replaced.
    pub(crate) fn is_receiver(&self, voter: Option<ReplicaKey>) -> bool {
        voter.is_none_or(|voter| voter.matches(&self.key()))
    }

    fn epoch_begins(&mut self, token: Token, request: BeginQuorumEpochRequest) {
        let result = self.check_voters_request(request.leader_id, request.epoch).and_then(|()| {
            self.learn(request.epoch, Some(request.leader_id));
            if self.is_receiver(request.voter) { Ok(()) } else { Err(ErrorCode::InvalidVoterKey) }
        });
        self.respond(token, result.err().unwrap_or_default(), ResponseBody::BeginQuorumEpoch);
    }

    /// Follows a newer epoch, or the leader of this epoch. Returns whether the state has changed.
    pub(crate) fn learn(&mut self, epoch: i32, leader_id: Option<i32>) -> bool {
        if epoch < self.election.epoch {
            return false;
        }

        let is_newer = epoch > self.election.epoch;
        match (self.other_leader(leader_id), self.election.leader_id) {
            (Some(leader_id), known) if is_newer || self.is_looking_for(leader_id, known) => {
                self.become_follower(epoch, leader_id);
                true
            }
            (Some(leader_id), Some(known)) if leader_id != known => {
                self.effect(Effect::Report(Violation::TwoLeaders { epoch, leaders: [known, leader_id] }));
                false
            }
            _ if is_newer => {
                self.become_unattached(epoch);
                true
            }
            _ => false,
        }
    }

    /// A leader that another node names. If it names this node, the answer is outdated.
    fn other_leader(&self, leader_id: Option<i32>) -> Option<i32> {
        leader_id.filter(|leader_id| *leader_id >= 0 && *leader_id != self.key().id)
    }

    pub(crate) fn answered(&mut self, id: RequestId, response: Option<Response>) {
        let Some(from) = self.connections.answered(id) else { return };

        if response.is_none() && self.election.leader_id.map(Destination::Node) == Some(from) {
            self.request_to_leader_failed();
        }

        let has_succeeded = response.is_some_and(|response| self.use_response(from, response));
        if !has_succeeded {
            self.connections.back_off(from, self.uptime_ms + self.settings.retry_backoff_ms);
        }
    }

    /// Returns false if the request failed, so that the next one waits.
    fn use_response(&mut self, from: Destination, response: Response) -> bool {
        match response.body {
            ResponseBody::ApiVersions(versions) => return self.versions_answered(from, response.error, versions),
            ResponseBody::AddVoter | ResponseBody::RemoveVoter => return true,
            ResponseBody::Vote { .. } if response.error == ErrorCode::UnsupportedVersion => {
                return self.skip_pre_vote();
            }
            _ => {}
        }

        // A voter confirms the leader for a recovering voter by rejecting its fetch and naming the same leader.
        if let (Destination::Node(id), ErrorCode::NotLeaderOrFollower) = (from, response.error)
            && (response.epoch, response.leader_id) == (self.election.epoch, self.election.leader_id)
        {
            self.add_confirmation(id);
        }

        match self.apply_header(&response) {
            Verdict::Use => self.use_body(from, response.error, response.body),
            Verdict::Done => true,
            Verdict::Failed => false,
        }
    }

    /// Follows the epoch and the leader that a response names, and decides whether its body counts.
    fn apply_header(&mut self, response: &Response) -> Verdict {
        let Response { error, epoch, leader_id, .. } = *response;
        let is_outdated = epoch < self.election.epoch || error == ErrorCode::UnknownLeaderEpoch;
        let is_fenced = matches!(error, ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower);
        if is_outdated || epoch > EPOCH_MAX {
            return Verdict::Failed;
        }

        // An epoch without a leader can vanish with the disk of its only voter.
        // An observer could never lead the other voters into it.
        if epoch > self.election.epoch && self.other_leader(leader_id).is_none() && !self.is_electable() {
            return Verdict::Failed;
        }

        if epoch > self.election.epoch || is_fenced {
            return if self.learn(epoch, leader_id) { Verdict::Done } else { Verdict::Failed };
        }

        match (self.other_leader(leader_id), self.election.leader_id) {
            // An unattached node finds the leader in this way. It fetches again, even if the leader itself responded:
            // the records of this response would have to wait until `quorum-state` is on disk.
            (Some(leader_id), known) if self.is_looking_for(leader_id, known) => {
                self.become_follower(epoch, leader_id);
                Verdict::Done
            }
            (Some(leader_id), known) if known != Some(leader_id) => {
                self.learn(epoch, Some(leader_id));
                Verdict::Failed
            }
            _ => Verdict::Use,
        }
    }

    fn is_looking_for(&self, leader_id: i32, known: Option<i32>) -> bool {
        known.is_none() || (known == Some(leader_id) && matches!(self.role, Role::Unattached(_)))
    }

    fn use_body(&mut self, from: Destination, error: ErrorCode, body: ResponseBody) -> bool {
        match body {
            ResponseBody::Fetch(fetched) => !error.is_error() && self.fetched(fetched),
            ResponseBody::FetchSnapshot(part) => self.snapshot_part_fetched(error, part),
            ResponseBody::UpdateVoter => self.voter_updated(error),
            ResponseBody::Vote { granted } => !error.is_error() && self.vote_answered(from, granted),
            ResponseBody::EndQuorumEpoch => !error.is_error() && self.resignation_acknowledged(from),
            _ => !error.is_error(),
        }
    }
}
