//! AlterPartitionReassignments: the controller decides.

use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::node::ChangeError;

impl Forwardable for AlterPartitionReassignmentsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AlterPartitionReassignmentsResponse, ChangeError> {
        if self.topics.is_empty() {
            // Kafka responds with an empty error message.
            return Ok(AlterPartitionReassignmentsResponse {
                error_message: Some(String::new()),
                ..Default::default()
            });
        }
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }
        broker.node.change(|context, _| controller::alter_partition_reassignments(context, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AlterPartitionReassignmentsResponse {
        let partition = |requested: &ReassignablePartition| ReassignablePartitionResponse {
            partition_index: requested.partition_index,
            error_code: error.code(),
            error_message: error_message.clone(),
        };
        let topic = |requested: &ReassignableTopic| ReassignableTopicResponse {
            name: requested.name.clone(),
            partitions: requested.partitions.iter().map(partition).collect(),
        };
        AlterPartitionReassignmentsResponse {
            error_code: error.code(),
            error_message: error_message.clone(),
            responses: self.topics.iter().map(topic).collect(),
            ..Default::default()
        }
    }
}
