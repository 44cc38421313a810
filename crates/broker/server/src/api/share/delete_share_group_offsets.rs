//! DeleteShareGroupOffsets (KIP-932): deletes the state of whole topics in an empty share group.

use std::collections::BTreeSet;
use std::sync::Arc;

use authorizer::checks::delete_share_group_offsets::TOPIC;
use coordinator::ShareRequest;
use protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups::{self, share_state};
use crate::network::Started;
use crate::security::access::Access;

impl Handle for DeleteShareGroupOffsetsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let broker = Arc::clone(broker);
        call.exclusive(async move {
            match delete(&broker, &access, self).await {
                Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
                Err(rejection) => DeleteShareGroupOffsetsResponse {
                    error_code: rejection.code.code(),
                    error_message: Some(rejection.into_message()),
                    ..Default::default()
                },
            }
        })
    }
}

/// Returns the results in Kafka's order: denied topics, topics with state, other topics.
async fn delete(
    broker: &Arc<Broker>,
    access: &Access,
    mut request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ApiError> {
    groups::check_share_groups(&broker.node)?;
    let denied = request.topics.extract_if(.., |topic| access.check(TOPIC, &topic.topic_name).is_err());
    let mut results: Vec<_> = denied.map(|topic| failed(topic.topic_name, Uuid::ZERO, TOPIC.error.into())).collect();
    let (change, failures) =
        share_state::change(&broker.node, &broker.coordinators, None, ShareRequest::DeleteOffsets(request.clone()))
            .await?;

    for (topic_id, topic) in &change.topics {
        let partitions = PartitionId::new(*topic_id, 0)..=PartitionId::new(*topic_id, i32::MAX);
        results.push(match failures.range(partitions).next() {
            Some((_, error)) => failed(topic.name.clone(), *topic_id, error.code.into()),
            None => TopicResult { topic_name: topic.name.clone(), topic_id: *topic_id, ..Default::default() },
        });
    }

    let with_state: BTreeSet<&String> = change.topics.values().map(|topic| &topic.name).collect();
    let others = request.topics.into_iter().filter(|topic| !with_state.contains(&topic.topic_name));
    results.extend(others.map(|topic| without_state(broker, topic.topic_name)));
    Ok(results)
}

fn without_state(broker: &Broker, topic_name: String) -> TopicResult {
    let rejection = match broker.node.published().image.topics.by_name(&topic_name) {
        Some(_) => ApiError::new(ErrorCode::UnknownTopicOrPartition, "There is no offset information to delete."),
        None => ErrorCode::UnknownTopicOrPartition.into(),
    };
    failed(topic_name, Uuid::ZERO, rejection)
}

fn failed(topic_name: String, topic_id: Uuid, rejection: ApiError) -> TopicResult {
    TopicResult {
        topic_name,
        topic_id,
        error_code: rejection.code.code(),
        error_message: Some(rejection.into_message()),
    }
}
