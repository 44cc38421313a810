//! Requests that change the voters (KIP-853). They wait briefly for the conditions of the change, and explain a
//! refusal.

use std::time::Duration;

use kraft::{Listener, Machine, ReplicaKey, VoterRefusal, VoterSet};
use protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use protocol::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::wire::{self, Api};
use crate::{Quorum, QuorumError, QuorumNetwork, RequestContext};

/// The time that a change waits for its conditions. An election, or the first fetches of a new controller, take less.
const PATIENCE: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Quorum {
    /// Answers AddRaftVoter. The new voter must run and fetch as an observer.
    ///
    /// # Errors
    /// Only if the quorum has [ended](Quorum::ended). The next leader may still commit the change. A refusal is an
    /// error code in the response.
    pub async fn add_raft_voter(
        &self,
        request: &AddRaftVoterRequest,
        context: RequestContext<'_>,
    ) -> Result<AddRaftVoterResponse, QuorumError> {
        let key = ReplicaKey { id: request.voter_id, directory_id: request.voter_directory_id };
        // A controller that adds itself does not fetch while it waits for the response.
        let timeout_ms = if request.ack_when_committed { u64::try_from(request.timeout_ms).unwrap_or(0) } else { 0 };
        let patience = Duration::from_millis(timeout_ms / 2).min(PATIENCE);

        let checked = self.check_change(request, key, Machine::check_addition, patience).await?;
        let voters = self.inspect(|machine| machine.voters().clone()).await?;
        let checked = checked.and_then(|()| check_endpoint(request, &voters, &self.shared.network.listener_name));
        if let Err(ApiError { code, message }) = checked {
            return Ok(AddRaftVoterResponse { error_message: message, ..AddRaftVoterRequest::rejection(code) });
        }

        let response = self.answer(request, context).await?;
        Ok(AddRaftVoterResponse { error_message: explain_addition(response.error_code.into(), key.id), ..response })
    }

    /// Answers RemoveRaftVoter. A leader that removes itself resigns after the commit.
    ///
    /// # Errors
    /// As for [`add_raft_voter`](Quorum::add_raft_voter).
    pub async fn remove_raft_voter(
        &self,
        request: &RemoveRaftVoterRequest,
        context: RequestContext<'_>,
    ) -> Result<RemoveRaftVoterResponse, QuorumError> {
        let key = ReplicaKey { id: request.voter_id, directory_id: request.voter_directory_id };
        if let Err(ApiError { code, message }) =
            self.check_change(request, key, Machine::check_removal, PATIENCE).await?
        {
            return Ok(RemoveRaftVoterResponse { error_message: message, ..RemoveRaftVoterRequest::rejection(code) });
        }
        self.answer(request, context).await
    }

    async fn check_change(
        &self,
        request: &impl Api,
        key: ReplicaKey,
        check: fn(&Machine, &ReplicaKey) -> Result<(), VoterRefusal>,
        patience: Duration,
    ) -> Result<Result<(), ApiError>, QuorumError> {
        let network = &self.shared.network;
        if let Err(error) = wire::admit(request, &network.cluster_id, &network.listener_name) {
            let message = explain_invalid(error, request.cluster_id().unwrap_or_default(), network);
            return Ok(Err(ApiError::new(error, message)));
        }

        let explained = move |machine: &Machine| {
            check(machine, &key)
                .map_err(|refusal| ApiError::new(refusal.code(), explain(refusal, &key, machine.voters())))
        };
        self.check_within(patience, explained).await
    }

    /// Fails unless all voters report that they support `kraft.version` 1. A copy of the machine tries the change.
    pub(crate) async fn check_other_voters(&self) -> Result<(), QuorumError> {
        let check = |machine: &Machine| machine.clone().log_voters(0).map(drop).map_err(ApiError::from);
        let reason = match self.check_within(PATIENCE, check).await?.map_err(|error| error.code) {
            Err(ErrorCode::NotLeaderOrFollower) => return Err(QuorumError::NotController),
            Err(ErrorCode::RequestTimedOut) => {
                "a voter has not reported its versions to the leader yet. Start or replace all voters first"
            }
            Err(ErrorCode::UnsupportedVersion) => "a voter does not support it",
            _ => return Ok(()),
        };
        Err(QuorumError::Voters(format!("cannot raise kraft.version to 1: {reason}")))
    }

    /// Repeats a check while it fails with REQUEST_TIMED_OUT, which marks a temporary condition.
    async fn check_within(
        &self,
        patience: Duration,
        check: impl Fn(&Machine) -> Result<(), ApiError> + Copy + Send + 'static,
    ) -> Result<Result<(), ApiError>, QuorumError> {
        let deadline = Instant::now() + patience;
        loop {
            match self.inspect(check).await? {
                Err(ApiError { code: ErrorCode::RequestTimedOut, .. }) if Instant::now() < deadline => {
                    sleep(CHECK_INTERVAL).await
                }
                checked => return Ok(checked),
            }
        }
    }
}

/// Rejects the endpoint of another voter, which would confirm the versions in place of the new voter.
fn check_endpoint(request: &AddRaftVoterRequest, voters: &VoterSet, listener_name: &str) -> Result<(), ApiError> {
    let requested = || request.listeners.iter().filter(|new| new.name == listener_name);
    let is_requested = |known: &Listener| requested().any(|new| new.host == known.host && new.port == known.port);
    let Some(owner) = voters.iter().find(|voter| voter.listeners.iter().any(is_requested)) else { return Ok(()) };
    let message =
        format!("Voter {} has the same endpoint. Correct advertised.listeners of the new controller.", owner.key.id);
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn describe_key(key: &ReplicaKey) -> String {
    format!("{} (directory {})", key.id, key.directory_id)
}

pub(crate) fn describe_voters(voters: &VoterSet) -> String {
    voters.iter().map(|voter| describe_key(&voter.key)).collect::<Vec<_>>().join(", ")
}

fn explain(refusal: VoterRefusal, key: &ReplicaKey, voters: &VoterSet) -> String {
    let id = key.id;
    let key = describe_key(key);
    let voters = describe_voters(voters);
    match refusal {
        VoterRefusal::NotLeader => "This controller does not lead the metadata quorum.".to_owned(),
        VoterRefusal::InvalidKey => format!("{key} is not a valid voter. It needs a node id and a directory id."),
        VoterRefusal::Busy => "An election or another change of the voters is in progress. Try again.".to_owned(),
        VoterRefusal::StaticQuorum => "The voters cannot change, because the kraft.version feature is 0. \
            Run `yeoul features --bootstrap-server BROKER upgrade --feature kraft.version=1` first."
            .to_owned(),
        VoterRefusal::Duplicate => format!("Node {id} is already part of the set of voters: {voters}."),
        VoterRefusal::NotFound => format!("Cannot remove voter {key}, because the voters are {voters}."),
        VoterRefusal::LastVoter => format!("Cannot remove voter {key}, because it is the only voter."),
        VoterRefusal::Lagging => format!(
            "Controller {key} does not run or is lagging behind. Start it, and wait until \
             `yeoul metadata-quorum describe --replication` lists it without lag."
        ),
        VoterRefusal::NoMajority => format!(
            "Cannot remove voter {id}, because no majority of the remaining voters runs. Start or remove the failed voters first."
        ),
    }
}

fn explain_invalid(error: ErrorCode, requested_id: &str, network: &QuorumNetwork) -> String {
    let QuorumNetwork { cluster_id, listener_name, .. } = network;
    match error {
        ErrorCode::InconsistentClusterId => {
            format!("The request is for cluster {requested_id:.100}, but this is cluster {cluster_id}.")
        }
        _ => format!("A new voter needs a directory id and a valid endpoint for the listener {listener_name}."),
    }
}

/// Explains an error that occurs after the checks.
fn explain_addition(error: ErrorCode, id: i32) -> Option<String> {
    match error {
        ErrorCode::InvalidRequest => {
            Some(format!("The endpoint of node {id} is not a controller that supports kraft.version 1."))
        }
        ErrorCode::RequestTimedOut => Some(format!(
            "The leader cannot reach controller {id}, or has not committed the change yet. \
             Check advertised.listeners and `yeoul metadata-quorum describe --status`."
        )),
        _ => None,
    }
}
