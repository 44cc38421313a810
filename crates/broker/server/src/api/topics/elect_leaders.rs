//! ElectLeaders (KIP-183, KIP-460): the controller decides.

use controller::Decision;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::node::ChangeError;

/// The first version with an error code for the whole request.
const ERROR_CODE_SINCE: i16 = 1;

impl Forwardable for ElectLeadersRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<ElectLeadersResponse, ChangeError> {
        let refused = |error, message| self.refused(call.version, error, call.message_for_items(message));
        if self.timeout_ms <= 0 {
            return Ok(refused(ErrorCode::RequestTimedOut, ErrorCode::RequestTimedOut.message().to_owned()));
        }
        let rejection = |refusal: ApiError| Decision::unchanged(refused(refusal.code, refusal.into_message()));
        broker.node.change(|context, _| controller::elect_leaders(context, self).unwrap_or_else(rejection)).await
    }

    fn refused(&self, version: i16, error: ErrorCode, error_message: Option<String>) -> ElectLeadersResponse {
        let partition_result = |partition_id: &i32| PartitionResult {
            partition_id: *partition_id,
            error_code: error.code(),
            error_message: error_message.clone(),
        };
        let topic_result = |topic: &TopicPartitions| ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: topic.partitions.iter().map(partition_result).collect(),
        };
        ElectLeadersResponse {
            error_code: if version >= ERROR_CODE_SINCE { error.code() } else { 0 },
            replica_election_results: self.topic_partitions.iter().flatten().map(topic_result).collect(),
            ..Default::default()
        }
    }
}
