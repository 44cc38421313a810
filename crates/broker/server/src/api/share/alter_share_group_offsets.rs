//! AlterShareGroupOffsets (KIP-932): sets the start offsets of an empty share group, and discards its records in
//! flight.

use std::sync::Arc;

use authorizer::checks::alter_share_group_offsets::TOPIC;
use coordinator::{ShareRequest, StateChange};
use protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as RequestedTopic;
use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult, AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};
use quota::Holder;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups;
use crate::coordinators::groups::share_state::{self, Failures};
use crate::network::Started;
use crate::security::access::Access;

impl Handle for AlterShareGroupOffsetsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let holder = call.holder();
        let broker = Arc::clone(broker);
        call.exclusive(async move {
            match alter(&broker, &access, &holder, self).await {
                Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
                Err(rejection) => AlterShareGroupOffsetsResponse {
                    error_code: rejection.code.code(),
                    error_message: Some(rejection.into_message()),
                    ..Default::default()
                },
            }
        })
    }
}

/// Returns the results in Kafka's order: denied and unknown topics come first.
async fn alter(
    broker: &Arc<Broker>,
    access: &Access,
    holder: &Holder,
    mut request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ApiError> {
    groups::check_share_groups(&broker.node)?;

    let published = broker.node.published();
    let mut results = Vec::new();
    let mut accepted = Vec::new();
    for topic in std::mem::take(&mut request.topics) {
        let find = || published.image.topics.by_name(&topic.topic_name).ok_or(ErrorCode::UnknownTopicOrPartition);
        match access.check(TOPIC, &topic.topic_name).and_then(|()| find()) {
            Ok(known) => accepted.push((known.id, topic)),
            Err(error) => results.push(topic_result(Uuid::ZERO, topic, |_| Some(error.into()))),
        }
    }

    request.topics = accepted.iter().map(|(_, topic)| topic.clone()).collect();
    let (change, failures) =
        share_state::change(&broker.node, &broker.coordinators, Some(holder), ShareRequest::AlterOffsets(request))
            .await?;
    for (topic_id, topic) in accepted {
        results.push(topic_result(topic_id, topic, |number| error_of(&change, &failures, topic_id, number)));
    }
    Ok(results)
}

fn error_of(change: &StateChange, failures: &Failures, topic_id: Uuid, number: i32) -> Option<ApiError> {
    if !change.topics.get(&topic_id).is_some_and(|topic| topic.start_offsets.contains_key(&number)) {
        return Some(ErrorCode::UnknownTopicOrPartition.into());
    }
    failures.get(&PartitionId::new(topic_id, number)).cloned()
}

fn topic_result(topic_id: Uuid, topic: RequestedTopic, error_of: impl Fn(i32) -> Option<ApiError>) -> TopicResult {
    let partitions = topic.partitions.iter().map(|partition| {
        let partition_index = partition.partition_index;
        let error = error_of(partition.partition_index);
        let error_code = error.as_ref().map_or(0, |error| error.code.code());
        PartitionResult { partition_index, error_code, error_message: error.map(ApiError::into_message) }
    });
    TopicResult { partitions: partitions.collect(), topic_name: topic.topic_name, topic_id }
}
