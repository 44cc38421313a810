//! ListPartitionReassignments: the ongoing reassignments in the metadata.

use protocol::ErrorCode;
use protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward};
use crate::node::ChangeError;

impl Forwardable for ListPartitionReassignmentsRequest {
    async fn decide(&self, broker: &Broker, _: &Call) -> Result<ListPartitionReassignmentsResponse, ChangeError> {
        Ok(controller::list_partition_reassignments(&broker.node.quorum.image().image, self))
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> ListPartitionReassignmentsResponse {
        forward(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> ListPartitionReassignmentsResponse {
        ListPartitionReassignmentsResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
