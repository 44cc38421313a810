//! RemoveRaftVoter: the leader removes a voter (KIP-853).

use kraft::ReplicaKey;
use kraft::messages::{Request, ResponseBody};
use protocol::ErrorCode;
use protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::{Api, Incoming, Reply, Sender};

impl Api for RemoveRaftVoterRequest {
    type Content = ReplicaKey;

    fn request(key: &ReplicaKey, sender: &Sender, _version: i16) -> Option<Self> {
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            voter_id: key.id,
            voter_directory_id: key.directory_id,
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, _listener_name: &str) -> Option<Incoming> {
        Some(Request::RemoveVoter(ReplicaKey { id: self.voter_id, directory_id: self.voter_directory_id }).into())
    }

    fn response(reply: Reply, _version: i16) -> RemoveRaftVoterResponse {
        Self::rejection(reply.response.error)
    }

    fn rejection(error: ErrorCode) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse { error_code: error.code(), error_message: None, throttle_time_ms: 0 }
    }

    fn read_response(response: RemoveRaftVoterResponse) -> Result<Reply, ErrorCode> {
        Ok(Reply::new(response.error_code, -1, -1, ResponseBody::RemoveVoter))
    }
}
