//! AddRaftVoter and RemoveRaftVoter (KIP-853): the leader of the metadata quorum changes the voters.

use protocol::ErrorCode;
use protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::Call;
use super::forwarding::{Forwardable, forward_to_leader};
use crate::{Broker, ChangeError};

impl Forwardable for AddRaftVoterRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AddRaftVoterResponse, ChangeError> {
        Ok(broker.quorum.add_raft_voter(self, call.quorum_context(broker)).await?)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> AddRaftVoterResponse {
        forward_to_leader(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AddRaftVoterResponse {
        AddRaftVoterResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}

impl Forwardable for RemoveRaftVoterRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<RemoveRaftVoterResponse, ChangeError> {
        Ok(broker.quorum.remove_raft_voter(self, call.quorum_context(broker)).await?)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> RemoveRaftVoterResponse {
        forward_to_leader(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
