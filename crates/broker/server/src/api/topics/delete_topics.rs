//! DeleteTopics: the controller decides, and the response is sent when the logs are deleted.

use std::collections::BTreeMap;

use authorizer::checks;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{ErrorCode, Uuid};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::api::throttling::Mutations;
use crate::node::ChangeError;
use crate::security::access::Access;

impl Forwardable for DeleteTopicsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<DeleteTopicsResponse, ChangeError> {
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }

        let mutations = Mutations::of(broker, call);
        let decided = broker.node.change_for(call.requester(broker), |context, _| {
            mutations.limit(controller::delete_topics(context, self, call.version), |decision, admit| {
                controller::limit_deleted_topics(context.image, decision, admit)
            })
        });
        let mut response = decided.await?;

        if self.include_deadlines {
            let published = broker.node.published();
            for result in response.responses.iter_mut().filter(|result| result.error_code == 0) {
                let copies = published.image.tiers.restorable().filter(|(it, _)| it.topic_id == result.topic_id);
                result.kept_until_ms = copies.map(|(_, kept)| kept.deadline_ms).max().unwrap_or(0);
            }
        }
        Ok(response)
    }

    fn take_denied(&mut self, access: &Access, _: &Call) -> Option<DeleteTopicsResponse> {
        let mut denied = BTreeMap::new();
        let mut keep = |name: Option<&str>, id: Uuid| {
            let denial = denial(access, name, id);
            denial.map(|(name, error)| denied.insert((name.map(str::to_owned), id), error)).is_none()
        };
        self.topic_names.retain(|name| keep(Some(name), Uuid::ZERO));
        self.topics.retain(|topic| keep(topic.name.as_deref(), topic.topic_id));
        let result = |((name, topic_id), error): (_, ErrorCode)| DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        };
        Some(DeleteTopicsResponse { responses: denied.into_iter().map(result).collect(), ..Default::default() })
    }

    fn add_denied(response: &mut DeleteTopicsResponse, denied: DeleteTopicsResponse) {
        response.responses.extend(denied.responses);
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> DeleteTopicsResponse {
        let named = self.topic_names.iter().map(|name| (Some(name.clone()), Uuid::ZERO));
        let states = self.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
        let refused = |(name, topic_id)| DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            error_message: error_message.clone(),
            ..Default::default()
        };
        DeleteTopicsResponse { responses: named.chain(states).map(refused).collect(), ..Default::default() }
    }
}

/// Returns the name for the response and the error, if the controller must not receive this topic.
fn denial<'a>(access: &'a Access, name: Option<&'a str>, id: Uuid) -> Option<(Option<&'a str>, ErrorCode)> {
    use checks::delete_topics::{NAME, TOPIC};
    match (name, id.is_zero()) {
        (Some(name), true) => {
            let error = match (access.allows(NAME, name), access.check(TOPIC, name)) {
                (true, Ok(())) => return None,
                (true, Err(_)) if !access.has_topic(name) => ErrorCode::UnknownTopicOrPartition,
                (false, Ok(())) => access.check(NAME, name).err()?,
                (_, Err(error)) => error,
            };
            Some((Some(name), error))
        }
        (None, false) => {
            let error = access.check_topic_id(TOPIC, id).err()?;
            Some((access.topic_name(id).filter(|name| access.allows(NAME, name)), error))
        }
        // The controller rejects a topic that has both a name and an id, or neither.
        _ => None,
    }
}
