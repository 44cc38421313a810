//! UpdateFeatures: the controller decides, and the response is sent when this broker has applied the feature levels.

use protocol::ErrorCode;
use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::Forwardable;
use crate::node::ChangeError;

impl Forwardable for UpdateFeaturesRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<UpdateFeaturesResponse, ChangeError> {
        let kraft_version = broker.node.quorum.kraft_version();
        let response = broker
            .node
            .change(|context, _| controller::update_features(context, self, call.version, kraft_version))
            .await?;
        if response.error_code == 0 && controller::raises_kraft_version(self, kraft_version) {
            let config = broker.node.config();
            let listener = config.network.controller_listener_names.first().map_or("", String::as_str);
            broker.node.quorum.move_voters_to_log(listener).await?;
        }
        Ok(response)
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> UpdateFeaturesResponse {
        UpdateFeaturesResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}
