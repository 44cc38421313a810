//! Changes of the voter set (KIP-853). The leader makes one change at a time, so that the old and the new majority
//! always overlap.

use protocol::ErrorCode;

use crate::machine::{Machine, Role};
use crate::messages::{AddVoterRequest, Request, ResponseBody, UpdateVoterRequest};
use crate::{Content, Destination, KRaftVersions, Listener, ReplicaKey, Token, Voter, VoterRefusal, VoterSet};

/// The level of `kraft.version` that has the voters in the log.
const VOTERS_IN_LOG: i16 = 1;

/// A change that is not finished.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VoterChange {
    pub(crate) token: Token,
    pub(crate) until_ms: u64,
    /// The body of the response.
    pub(crate) response: ResponseBody,
    stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// The new voter has not told its versions yet.
    Asking(AddVoterRequest),
    /// The record at this offset is not committed yet.
    Committing(i64),
}

impl Machine {
    /// The listeners of a voter, also while the leader adds or removes it. Empty for an unknown node.
    pub fn listeners_of(&self, id: i32) -> &[Listener] {
        let own = if self.is_voter() { None } else { Some(&self.settings.node) };
        let outside = [self.joining_voter(), own];
        let mut known =
            outside.into_iter().flatten().chain(self.voters.latest().iter()).chain(self.voters.previous().iter());
        known.find(|voter| voter.key.id == id).map_or(&[], |voter| &voter.listeners)
    }

    fn joining_voter(&self) -> Option<&Voter> {
        let Role::Leader(leader) = &self.role else { return None };
        let Stage::Asking(request) = &leader.change.as_ref()?.stage else { return None };
        Some(&request.voter)
    }

    pub(crate) fn add_voter_requested(&mut self, token: Token, request: AddVoterRequest) {
        let key = request.voter.key;
        let to = Destination::Node(key.id);
        if let Err(refusal) = self.check_new_voter(&key) {
            return self.respond(token, refusal.code(), ResponseBody::AddVoter);
        }
        if !self.connections.is_ready(to, self.uptime_ms) {
            return self.respond(token, VoterRefusal::Busy.code(), ResponseBody::AddVoter);
        }

        self.begin_voter_change(token, ResponseBody::AddVoter, Stage::Asking(request));
        self.send(to, Request::ApiVersions);
    }

    fn begin_voter_change(&mut self, token: Token, response: ResponseBody, stage: Stage) {
        let until_ms = self.uptime_ms + self.settings.request_timeout_ms;
        if let Role::Leader(leader) = &mut self.role {
            leader.change = Some(VoterChange { token, until_ms, response, stage });
        }
    }

    fn take_voter_change(&mut self, is_wanted: impl Fn(&VoterChange) -> bool) -> Option<VoterChange> {
        let Role::Leader(leader) = &mut self.role else { return None };
        leader.change.take_if(|change| is_wanted(change))
    }

    /// Continues to add a voter when it has told its versions.
    pub(crate) fn versions_answered(
        &mut self,
        from: Destination,
        error: ErrorCode,
        versions: Option<KRaftVersions>,
    ) -> bool {
        let is_wanted = |change: &VoterChange| match &change.stage {
            Stage::Asking(request) => Destination::Node(request.voter.key.id) == from,
            Stage::Committing(_) => false,
        };
        let Some(VoterChange { token, stage: Stage::Asking(request), .. }) = self.take_voter_change(is_wanted) else {
            return true;
        };

        let supported = versions.filter(|versions| versions.contain(VOTERS_IN_LOG));
        let result = if error.is_error() || !self.has_caught_up(&request.voter.key) {
            Err(ErrorCode::RequestTimedOut)
        } else if let Some(kraft_versions) = supported {
            Ok(Voter { kraft_versions, ..request.voter })
        } else {
            Err(ErrorCode::InvalidRequest)
        };
        let voters = result.and_then(|voter| self.voters.latest().with(voter).ok_or(ErrorCode::DuplicateVoter));

        match voters {
            Ok(voters) => self.append_voters(token, voters, ResponseBody::AddVoter, request.ack_when_committed),
            Err(error) => self.respond(token, error, ResponseBody::AddVoter),
        }
        !error.is_error()
    }

    /// Appends the new voters, which count at once. The response may wait until they are committed.
    fn append_voters(&mut self, token: Token, voters: VoterSet, response: ResponseBody, wait: bool) {
        let offset = self.append_batch(Content::Voters(voters));
        if wait {
            self.begin_voter_change(token, response, Stage::Committing(offset));
        } else {
            self.respond(token, ErrorCode::None, response);
        }
    }

    pub(crate) fn remove_voter_requested(&mut self, token: Token, key: ReplicaKey) {
        match self.voters_without(&key) {
            Ok(voters) => self.append_voters(token, voters, ResponseBody::RemoveVoter, true),
            Err(refusal) => self.respond(token, refusal.code(), ResponseBody::RemoveVoter),
        }
    }

    pub(crate) fn update_voter_requested(&mut self, token: Token, request: UpdateVoterRequest) {
        let UpdateVoterRequest { epoch, voter } = request;
        if let Err(error) = self.check_leader_request(epoch) {
            return self.respond(token, error, ResponseBody::UpdateVoter);
        }
        if voter.key.directory_id.is_zero() {
            return self.respond(token, ErrorCode::InvalidRequest, ResponseBody::UpdateVoter);
        }

        // With `kraft.version` 0, the leader only keeps the description for a later upgrade.
        if self.voters.latest_offset().is_none() {
            self.describe_voter(voter);
            return self.respond(token, ErrorCode::None, ResponseBody::UpdateVoter);
        }

        let voters = match self.changeable_voters(&voter.key) {
            Err(refusal) => Err(refusal.code()),
            Ok(_) if !voter.kraft_versions.contain(VOTERS_IN_LOG) => Err(ErrorCode::InvalidRequest),
            Ok(voters) => voters.updated(&voter).ok_or(ErrorCode::VoterNotFound),
        };
        match voters {
            Ok(voters) => self.append_voters(token, voters, ResponseBody::UpdateVoter, false),
            Err(error) => self.respond(token, error, ResponseBody::UpdateVoter),
        }
    }

    fn describe_voter(&mut self, voter: Voter) {
        if let Role::Leader(leader) = &mut self.role
            && self.voters.latest().contains(&voter.key)
        {
            leader.described_voters.insert(voter.key.id, voter);
        }
    }

    /// Raises `kraft.version` from 0 to 1: appends the voters to the log. From then on, requests can change them.
    /// Returns the offset of the first record.
    ///
    /// # Errors
    /// Nothing is appended after any of these:
    /// - NOT_LEADER_OR_FOLLOWER unless this node leads.
    /// - INVALID_REQUEST if the log has the voters already.
    /// - REQUEST_TIMED_OUT until the leader knows its high watermark and the versions of all voters. Retry then.
    /// - UNSUPPORTED_VERSION if a voter does not support the level.
    pub fn log_voters(&mut self, uptime_ms: u64) -> Result<i64, ErrorCode> {
        self.uptime_ms = self.uptime_ms.max(uptime_ms);
        let Role::Leader(leader) = &mut self.role else { return Err(ErrorCode::NotLeaderOrFollower) };

        if self.voters.latest_offset().is_some() {
            return Err(ErrorCode::InvalidRequest);
        }

        let configured = self.voters.latest();
        let described = configured.iter().filter_map(|voter| leader.described_voters.get(&voter.key.id));
        let voters: VoterSet = described.cloned().collect();
        if voters.len() < configured.len() || leader.high_watermark.is_none() {
            return Err(ErrorCode::RequestTimedOut);
        }
        if !voters.iter().all(|voter| voter.kraft_versions.contain(VOTERS_IN_LOG)) {
            return Err(ErrorCode::UnsupportedVersion);
        }

        // From now on, the voters have keys with directory ids. Their previous keys would appear as observers.
        leader.replicas.retain(|key, _| !configured.contains(key));
        Ok(self.append_batch(Content::KRaftVersion(voters)))
    }

    /// Answers a change whose record is committed. A leader that is no longer a voter resigns then.
    pub(crate) fn finish_voter_change(&mut self) {
        let high_watermark = self.high_watermark;
        let is_committed =
            |change: &VoterChange| matches!(change.stage, Stage::Committing(offset) if offset < high_watermark);
        if let Some(change) = self.take_voter_change(is_committed) {
            self.respond(change.token, ErrorCode::None, change.response);
        }

        let is_removed = !self.is_voter() && self.voters.latest_offset().is_some_and(|offset| offset < high_watermark);
        if is_removed {
            self.resign();
        }
    }

    pub(crate) fn expire_voter_change(&mut self) {
        let uptime_ms = self.uptime_ms;
        if let Some(change) = self.take_voter_change(|change| change.until_ms <= uptime_ms) {
            self.respond(change.token, ErrorCode::RequestTimedOut, change.response);
        }
    }

    /// The voters that the first batch of an epoch must contain: those from formatting, or those with new listeners of
    /// the leader.
    pub(crate) fn unlogged_voters(&self) -> Option<VoterSet> {
        let offset = self.voters.latest_offset()?;
        let voters = self.voters.latest();
        let is_needed = offset < 0 || voters.is_outdated(&self.settings.node);
        if !is_needed {
            return None;
        }

        Some(voters.updated(&self.settings.node).unwrap_or_else(|| voters.clone()))
    }

    /// Sends the listeners and versions of this node to the leader if it needs them. An observer may also join the
    /// voters. Returns whether a request was sent.
    pub(crate) fn update_own_voter(&mut self) -> bool {
        let Some(leader) = self.election.leader_id.map(Destination::Node) else { return false };
        if self.connections.is_any_waiting(self.uptime_ms) || !self.connections.is_ready(leader, self.uptime_ms) {
            return false;
        }

        let request = self.own_voter_request();
        let update_voter_ms = self.uptime_ms + self.settings.fetch_timeout_ms;
        if let Role::Follower(follower) = &mut self.role {
            follower.update_voter_ms = update_voter_ms;
        }

        let Some(request) = request else { return false };
        self.send(leader, request);
        true
    }

    /// Ends the automatic join if this node is a committed voter, so that it does not undo its removal (KAFKA-19850).
    /// The caller must know that the high watermark is current.
    pub(crate) fn finish_joining(&mut self) {
        let has_joined = self.voters.before(self.high_watermark).is_some_and(|voters| voters.contains(&self.key()));
        if has_joined {
            self.settings.auto_join = false;
        }
    }

    fn own_voter_request(&self) -> Option<Request> {
        let Role::Follower(follower) = &self.role else { return None };
        if self.is_recovering() {
            return None;
        }

        let voters = self.voters.latest();
        let voter = self.settings.node.clone();
        let are_voters_in_log = self.voters.latest_offset().is_some();
        // With kraft.version 0, each leader collects the listeners for a later upgrade.
        let is_outdated = if are_voters_in_log { voters.is_outdated(&voter) } else { !follower.has_updated_leader };

        if self.is_voter() {
            let request = UpdateVoterRequest { epoch: self.election.epoch, voter };
            return is_outdated.then_some(Request::UpdateVoter(request));
        }

        if !self.settings.auto_join || !are_voters_in_log {
            return None;
        }
        Some(match voters.voter(voter.key.id) {
            // The log directory of this node was replaced.
            Some(previous) => Request::RemoveVoter(previous.key),
            None => Request::AddVoter(AddVoterRequest { voter, ack_when_committed: false }),
        })
    }

    pub(crate) fn voter_updated(&mut self, error: ErrorCode) -> bool {
        let is_done = matches!(error, ErrorCode::None | ErrorCode::UnsupportedVersion);
        if is_done && let Role::Follower(follower) = &mut self.role {
            follower.has_updated_leader = true;
            self.hear_from_leader();
        }
        is_done
    }
}
