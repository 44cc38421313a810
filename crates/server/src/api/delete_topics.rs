//! DeleteTopics: the controller decides, and the response is sent when the logs are deleted.

use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{ErrorCode, Uuid};

use super::Call;
use super::forwarding::Forwardable;
use crate::{Broker, ChangeError};

impl Forwardable for DeleteTopicsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<DeleteTopicsResponse, ChangeError> {
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }
        broker.change(|context, _| controller::delete_topics(context, self, call.version)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> DeleteTopicsResponse {
        let named = self.topic_names.iter().map(|name| (Some(name.clone()), Uuid::ZERO));
        let states = self.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
        let refused = |(name, topic_id)| DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            error_message: error_message.clone(),
        };
        DeleteTopicsResponse { responses: named.chain(states).map(refused).collect(), ..Default::default() }
    }
}
