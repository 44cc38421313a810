//! CreateTopics: the controller decides, and the response is sent when the topics accept writes.

use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use super::Call;
use super::forwarding::Forwardable;
use crate::{Broker, ChangeError};

impl Forwardable for CreateTopicsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<CreateTopicsResponse, ChangeError> {
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }
        broker.change(|context, _| controller::create_topics(context, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> CreateTopicsResponse {
        let refused = |topic: &CreatableTopic| CreatableTopicResult {
            name: topic.name.clone(),
            error_code: error.code(),
            error_message: error_message.clone(),
            configs: Some(Vec::new()),
            ..Default::default()
        };
        CreateTopicsResponse { topics: self.topics.iter().map(refused).collect(), ..Default::default() }
    }
}
