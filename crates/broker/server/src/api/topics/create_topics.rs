//! CreateTopics: the controller decides, and the response is sent when the topics accept writes.

use authorizer::checks;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::api::guards::check_highest_id;
use crate::api::throttling::Mutations;
use crate::coordinators::topic_creation;
use crate::node::ChangeError;
use crate::security::access::Access;

impl Forwardable for CreateTopicsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<CreateTopicsResponse, ChangeError> {
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }
        let mutations = Mutations::of(broker, call);
        let decided = broker.node.change(|context, _| {
            mutations.limit(controller::create_topics(context, self), controller::limit_created_topics)
        });
        Ok(without_hidden_configs(decided.await?, &call.access(broker)))
    }

    fn take_denied(&mut self, access: &Access, call: &Call) -> Option<CreateTopicsResponse> {
        let check = checks::create_topics::TOPIC;
        let check_topic = |topic: &CreatableTopic| {
            access.check(check, &topic.name)?;
            check_highest_id(access, &topic.name, topic.configs.iter().map(|it| &it.name))
        };
        let mut topics: Vec<_> = self.topics.extract_if(.., |topic| check_topic(topic).is_err()).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics.dedup_by(|a, b| a.name == b.name);
        Some(Self { topics, ..*self }.refused(call.version, check.error, Some("Authorization failed.".to_owned())))
    }

    fn add_denied(response: &mut CreateTopicsResponse, denied: CreateTopicsResponse) {
        response.topics.extend(denied.topics);
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> CreateTopicsResponse {
        topic_creation::refused(self, error, error_message)
    }
}

/// Removes the settings and counts of the new topics whose settings the client may not read (KIP-525).
fn without_hidden_configs(mut response: CreateTopicsResponse, access: &Access) -> CreateTopicsResponse {
    let check = checks::create_topics::CONFIGS;
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0 && !access.allows(check, &topic.name))
    {
        topic.topic_config_error_code = check.error.code();
        topic.num_partitions = -1;
        topic.replication_factor = -1;
        topic.configs = Some(Vec::new());
    }
    response
}
