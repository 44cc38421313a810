//! CreatePartitions: the controller decides, and the response is sent when the partitions accept writes.

use authorizer::checks;
use protocol::ErrorCode;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::api::throttling::Mutations;
use crate::node::ChangeError;
use crate::security::access::Access;

impl Forwardable for CreatePartitionsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<CreatePartitionsResponse, ChangeError> {
        if self.timeout_ms <= 0 {
            return Ok(self.refused(call.version, ErrorCode::RequestTimedOut, None));
        }
        let mutations = Mutations::of(broker, call);
        let decided = broker.node.change(|context, _| {
            let decision = mutations.limit(controller::create_partitions(context, self), |decision, admit| {
                controller::limit_created_partitions(context.image, self, decision, admit)
            });
            controller::store_growths(context, self, broker.node.host.clock.now_ms(), decision)
        });
        decided.await
    }

    fn take_denied(&mut self, access: &Access, call: &Call) -> Option<CreatePartitionsResponse> {
        let check = checks::create_partitions::TOPIC;
        let mut topics: Vec<_> =
            self.topics.extract_if(.., |topic| access.check(check, &topic.name).is_err()).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics.dedup_by(|a, b| a.name == b.name);
        Some(Self { topics, ..*self }.refused(call.version, check.error, None))
    }

    fn add_denied(response: &mut CreatePartitionsResponse, denied: CreatePartitionsResponse) {
        response.results.extend(denied.results);
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> CreatePartitionsResponse {
        let refused = |topic: &CreatePartitionsTopic| CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: error.code(),
            error_message: error_message.clone(),
            keeps_key_order: false,
        };
        CreatePartitionsResponse { results: self.topics.iter().map(refused).collect(), ..Default::default() }
    }
}
