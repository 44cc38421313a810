//! UnregisterController: the active controller removes the registration of another controller.

use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use protocol::{ErrorCode, Listener};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_change, relay};
use crate::node::ChangeError;

impl Forwardable for UnregisterControllerRequest {
    async fn decide(&self, broker: &Broker, _: &Call) -> Result<UnregisterControllerResponse, ChangeError> {
        broker.node.change(|context, _| controller::unregister_controller(context, self.controller_id)).await
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> UnregisterControllerResponse {
        // After the removal of the leader, Kafka's tool sends this request to the same node, and does not retry after
        // NOT_CONTROLLER.
        if call.listener == Listener::Controller && !call.is_in_envelope {
            return relay(self, broker, call).await;
        }
        forward_change(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> UnregisterControllerResponse {
        UnregisterControllerResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
