//! AlterClientQuotas and DescribeClientQuotas (KIP-546).
//! The response to a change is sent when this broker enforces the new quotas.

use std::sync::Arc;

use controller::Decision;
use protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    alter_client_quotas_request as requested,
};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::forwarding::Forwardable;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::ChangeError;

impl Forwardable for AlterClientQuotasRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AlterClientQuotasResponse, ChangeError> {
        let rejection =
            |refusal: ApiError| Decision::unchanged(self.refused(call.version, refusal.code, refusal.message));
        broker
            .node
            .change(|context, _| controller::alter_client_quotas(context.image, self).unwrap_or_else(rejection))
            .await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AlterClientQuotasResponse {
        let part = |part: &requested::EntityData| EntityData {
            entity_type: part.entity_type.clone(),
            entity_name: part.entity_name.clone(),
        };
        let refused = |entry: &requested::EntryData| EntryData {
            error_code: error.code(),
            error_message: error_message.clone(),
            entity: entry.entity.iter().map(part).collect(),
        };
        AlterClientQuotasResponse { entries: self.entries.iter().map(refused).collect(), ..Default::default() }
    }
}

impl Handle for DescribeClientQuotasRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let described = controller::describe_client_quotas(&broker.node.published().image, &self);
        call.done(&described.unwrap_or_else(|refusal| undescribed(refusal.code, refusal.message)))
    }
}

fn undescribed(error: ErrorCode, error_message: Option<String>) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse { error_code: error.code(), error_message, entries: None, ..Default::default() }
}
