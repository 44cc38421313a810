//! DescribeQuorum (KIP-595, KIP-836, KIP-853): the voters of the metadata log and their progress.

use protocol::ErrorCode;
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_to_leader};
use crate::node::ChangeError;

impl Forwardable for DescribeQuorumRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<DescribeQuorumResponse, ChangeError> {
        Ok(broker.node.quorum.describe_quorum(self, call.quorum_context(broker)).await?)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> DescribeQuorumResponse {
        forward_to_leader(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> DescribeQuorumResponse {
        DescribeQuorumResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
