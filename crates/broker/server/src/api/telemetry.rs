//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). Yeoul collects no metrics of clients, so both fail with
//! `UNSUPPORTED_VERSION`.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;

impl Handle for GetTelemetrySubscriptionsRequest {
    fn start(self, _: &Arc<Broker>, call: Call) -> Started {
        let error_code = ErrorCode::UnsupportedVersion.code();
        call.done(&GetTelemetrySubscriptionsResponse { error_code, ..Default::default() })
    }
}

impl Handle for PushTelemetryRequest {
    fn start(self, _: &Arc<Broker>, call: Call) -> Started {
        let error_code = ErrorCode::UnsupportedVersion.code();
        call.done(&PushTelemetryResponse { error_code, ..Default::default() })
    }
}
