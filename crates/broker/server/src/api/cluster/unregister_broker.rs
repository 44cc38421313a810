//! UnregisterBroker (KIP-631): the controller removes the registration of a broker.

use protocol::ErrorCode;
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::node::ChangeError;

impl Forwardable for UnregisterBrokerRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<UnregisterBrokerResponse, ChangeError> {
        // A single node registers only at its start. Until then, it would serve no partition.
        let published = broker.node.published();
        if self.broker_id == broker.node.id
            && published.image.cluster.brokers().map(|known| known.broker_id).eq([broker.node.id])
        {
            let message = format!("Broker {} is running and is the only broker of the cluster.", self.broker_id);
            return Ok(self.refused(call.version, ErrorCode::InvalidRequest, Some(message)));
        }
        broker.node.change(|context, _| controller::unregister_broker(context, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
