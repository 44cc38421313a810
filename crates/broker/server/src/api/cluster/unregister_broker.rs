//! UnregisterBroker (KIP-631): the controller removes the registration of a broker.

use protocol::ErrorCode;
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::{Broker, ChangeError};

impl Forwardable for UnregisterBrokerRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<UnregisterBrokerResponse, ChangeError> {
        // A single node registers only at its start. Until then, it would serve no partition.
        let published = broker.published();
        if self.broker_id == broker.node_id
            && published.image.cluster.brokers().map(|known| known.broker_id).eq([broker.node_id])
        {
            let message = format!("Broker {} is running and is the only broker of the cluster.", self.broker_id);
            return Ok(self.refused(call.version, ErrorCode::InvalidRequest, Some(message)));
        }
        broker.change(|context, _| controller::unregister_broker(context, self)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
