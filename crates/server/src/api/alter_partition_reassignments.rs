//! AlterPartitionReassignments: the controller decides.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use super::{Call, Handle};
use crate::Broker;
use crate::network::Started;

impl Handle for AlterPartitionReassignmentsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        call.working(async move { reassign(&broker, self).await })
    }
}

async fn reassign(broker: &Broker, request: AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsResponse {
    if request.topics.is_empty() {
        // Kafka responds with an empty error message.
        return AlterPartitionReassignmentsResponse { error_message: Some(String::new()), ..Default::default() };
    }
    if request.timeout_ms <= 0 {
        return refused(&request, ErrorCode::RequestTimedOut, None);
    }
    let decide =
        |context: &mut controller::Context<'_>, _| controller::alter_partition_reassignments(context, &request);
    let decided = broker.change(decide).await;
    decided.unwrap_or_else(|error| refused(&request, error.code(), Some(error.to_string())))
}

/// Returns a response with the same error for the request and for each partition.
fn refused(
    request: &AlterPartitionReassignmentsRequest,
    error: ErrorCode,
    error_message: Option<String>,
) -> AlterPartitionReassignmentsResponse {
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
        responses: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}
