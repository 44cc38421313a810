//! PushTelemetry (KIP-714): accepts metrics of a client.
//! They are checked and dropped, because there is no receiver yet.

use std::sync::Arc;

use config::keys::broker::TELEMETRY_MAX_BYTES;
use protocol::ErrorCode;
use protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;

impl Handle for PushTelemetryRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let bytes_max = broker.node.config().values().size(TELEMETRY_MAX_BYTES);
        let client = call.client(self.client_instance_id);
        let uptime_ms = broker.node.host.clock.uptime_ms();
        let pushed = broker.api.client_metrics.push(&broker.node.published(), &client, &self, bytes_max, uptime_ms);
        let error = pushed.err().unwrap_or(ErrorCode::None);
        call.done(&PushTelemetryResponse { error_code: error.code(), ..Default::default() })
    }
}
