//! AddRaftVoter and RemoveRaftVoter (KIP-853): the leader of the metadata quorum changes the voters.

use std::time::Duration;

use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use tokio::time::timeout;

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_to_leader};
use crate::node::ChangeError;

/// The time that a new combined node has to register its controller after its broker.
const REGISTRATION_WAIT_MAX: Duration = Duration::from_secs(3);

/// A broker fetches like a new controller. As a voter, it could win an election, but no node could reach it.
async fn is_only_broker(broker: &Broker, id: i32) -> bool {
    let may_vote = |image: &Image| {
        image.cluster.broker(id).is_none()
            || image.cluster.controller(id).is_some()
            || !image.features.metadata_version().has_controller_registrations()
    };
    timeout(REGISTRATION_WAIT_MAX, broker.node.published.clone().wait_for(|published| may_vote(&published.image)))
        .await
        .is_err()
}

impl Forwardable for AddRaftVoterRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AddRaftVoterResponse, ChangeError> {
        if broker.node.is_active_controller() && is_only_broker(broker, self.voter_id).await {
            let message = format!("Node {} is not registered as a controller. Check its process.roles.", self.voter_id);
            return Ok(self.refused(call.version, ErrorCode::InvalidRequest, Some(message)));
        }
        Ok(broker.node.quorum.add_raft_voter(self, call.quorum_context(broker)).await?)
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
        Ok(broker.node.quorum.remove_raft_voter(self, call.quorum_context(broker)).await?)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> RemoveRaftVoterResponse {
        forward_to_leader(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
