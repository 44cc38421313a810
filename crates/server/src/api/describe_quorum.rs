//! DescribeQuorum (KIP-595, KIP-836, KIP-853): the voters of the metadata log and their progress.

use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use protocol::{ErrorCode, Listener};
use quorum::RequestContext;

use super::Call;
use super::forwarding::{Forwardable, forward};
use crate::{Broker, ChangeError};

impl Forwardable for DescribeQuorumRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<DescribeQuorumResponse, ChangeError> {
        let context = RequestContext { version: call.version, listener_name: broker.listener_name(call.peer.listener) };
        Ok(broker.quorum.describe_quorum(self, context).await?)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> DescribeQuorumResponse {
        // Each voter answers for itself. A follower reports NOT_LEADER_OR_FOLLOWER.
        if call.listener == Listener::Controller
            && let Ok(response) = self.decide(broker, call).await
        {
            return response;
        }
        forward(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> DescribeQuorumResponse {
        DescribeQuorumResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
