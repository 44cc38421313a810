//! DescribeProducers (KIP-664): the active producers of partitions.

use std::sync::Arc;

use authorizer::checks;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::{ApiError, ErrorCode};
use storage::ProducerEntry;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::security::access::Access;

/// An error message does not quote a longer name.
const QUOTED_NAME_BYTES_MAX: usize = 32;

impl Handle for DescribeProducersRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let topics = self.topics.iter().map(|topic| describe(broker, &call, &access, topic)).collect();
        call.done(&DescribeProducersResponse { topics, ..Default::default() })
    }
}

fn describe(broker: &Broker, call: &Call, access: &Access, topic: &TopicRequest) -> TopicResponse {
    let refusal = refusal(broker, access, &topic.name)
        .map(|error| ApiError { code: error.code, message: call.message_for_items(error.into_message()) });
    let describe = |number: &i32| match &refusal {
        Some(ApiError { code, message }) => PartitionResponse {
            partition_index: *number,
            error_code: code.code(),
            error_message: message.clone(),
            ..Default::default()
        },
        None => describe_partition(broker, &topic.name, *number),
    };
    TopicResponse { name: topic.name.clone(), partitions: topic.partition_indexes.iter().map(describe).collect() }
}

/// Returns the error for a topic that cannot be described.
fn refusal(broker: &Broker, access: &Access, topic: &str) -> Option<ApiError> {
    if let Err(refusal) = controller::validate_topic_name(topic) {
        // Each partition repeats the message, which contains the name.
        let is_long = topic.len() > QUOTED_NAME_BYTES_MAX;
        return Some(if is_long { ApiError::new(refusal.code, "Topic name is invalid.") } else { refusal });
    }
    if let Err(error) = access.check(checks::describe_producers::TOPIC, topic) {
        return Some(ApiError::new(error, "Topic authorization failed."));
    }
    let message = "This server does not host this topic-partition.";
    let is_missing = broker.node.published().image.topics.by_name(topic).is_none();
    is_missing.then(|| ApiError::new(ErrorCode::UnknownTopicOrPartition, message))
}

fn describe_partition(broker: &Broker, topic: &str, partition_index: i32) -> PartitionResponse {
    // As in Kafka, followers also answer.
    let topic_id = broker.node.published().image.topics.by_name(topic).map(|known| known.id);
    let replica = topic_id.and_then(|id| broker.partitions.served.in_any_role(id, partition_index));
    match replica.map_or_else(|| broker.partitions.by_name(topic, partition_index), Ok) {
        Ok(partition) => PartitionResponse {
            partition_index,
            active_producers: partition.log.producers().into_iter().map(state).collect(),
            ..Default::default()
        },
        Err(error) => PartitionResponse { partition_index, error_code: error.code(), ..Default::default() },
    }
}

fn state(known: ProducerEntry) -> ProducerState {
    ProducerState {
        producer_id: known.producer_id,
        producer_epoch: i32::from(known.epoch),
        last_sequence: known.last_sequence,
        last_timestamp: known.timestamp,
        coordinator_epoch: known.coordinator_epoch,
        current_txn_start_offset: known.current_txn_first_offset,
    }
}
