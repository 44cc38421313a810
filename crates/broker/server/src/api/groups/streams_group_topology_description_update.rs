//! StreamsGroupTopologyDescriptionUpdate. Kafka stores descriptions only with a Java plugin.
//! Yeoul answers as Kafka does without it.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::{StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups;
use crate::network::Started;

const NO_PLUGIN: &str = "The broker has no streams group topology description plugin configured.";

impl Handle for StreamsGroupTopologyDescriptionUpdateRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.done(&StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            error_message: groups::check_streams_protocol(&broker.node).is_ok().then(|| NO_PLUGIN.to_owned()),
            ..Default::default()
        })
    }
}
