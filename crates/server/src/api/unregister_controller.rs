//! UnregisterController: the active controller removes the registration of another controller.

use protocol::ErrorCode;
use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::Call;
use super::forwarding::Forwardable;
use crate::{Broker, ChangeError};

impl Forwardable for UnregisterControllerRequest {
    async fn decide(&self, broker: &Broker, _: &Call) -> Result<UnregisterControllerResponse, ChangeError> {
        broker.change(|context, _| controller::unregister_controller(context, self.controller_id)).await
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> UnregisterControllerResponse {
        UnregisterControllerResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
