//! AddRaftVoter: the leader adds an observer to the voters (KIP-853).

use kraft::messages::{AddVoterRequest, Request, ResponseBody};
use kraft::{KRaftVersions, Listener, ReplicaKey, Voter};
use protocol::ErrorCode;
use protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse, add_raft_voter_request as request};

use super::update_raft_voter::is_valid;
use super::{Api, Incoming, Reply, Sender};

/// The first version in which the leader can respond before the commit (KIP-1186).
const EARLY_RESPONSE_SINCE: i16 = 1;

impl Api for AddRaftVoterRequest {
    type Content = AddVoterRequest;

    fn request(content: &Self::Content, sender: &Sender, version: i16) -> Option<Self> {
        let AddVoterRequest { voter, ack_when_committed } = content.clone();
        if !ack_when_committed && version < EARLY_RESPONSE_SINCE {
            return None;
        }

        let listener = |Listener { name, host, port }| request::Listener { name, host, port };
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            // Leaders use their own request timeout.
            timeout_ms: 0,
            voter_id: voter.key.id,
            voter_directory_id: voter.key.directory_id,
            listeners: voter.listeners.into_iter().map(listener).collect(),
            ack_when_committed,
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, listener_name: &str) -> Option<Incoming> {
        let listener = |request::Listener { name, host, port }| Listener { name, host, port };
        let voter = Voter {
            key: ReplicaKey { id: self.voter_id, directory_id: self.voter_directory_id },
            listeners: self.listeners.iter().cloned().map(listener).collect(),
            // The leader asks the voter for its versions.
            kraft_versions: KRaftVersions { min: 0, max: 0 },
        };
        let request = AddVoterRequest { voter, ack_when_committed: self.ack_when_committed };
        is_valid(&request.voter, listener_name).then(|| Request::AddVoter(request).into())
    }

    fn response(reply: Reply, _version: i16) -> AddRaftVoterResponse {
        Self::rejection(reply.response.error)
    }

    fn rejection(error: ErrorCode) -> AddRaftVoterResponse {
        AddRaftVoterResponse { error_code: error.code(), error_message: None, throttle_time_ms: 0 }
    }

    fn read_response(response: AddRaftVoterResponse) -> Result<Reply, ErrorCode> {
        Ok(Reply::new(response.error_code, -1, -1, ResponseBody::AddVoter))
    }
}
