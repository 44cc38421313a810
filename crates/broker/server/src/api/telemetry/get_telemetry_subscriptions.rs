//! GetTelemetrySubscriptions (KIP-714): returns the metrics that a client must push, and the interval.

use std::sync::Arc;

use config::keys::broker::TELEMETRY_MAX_BYTES;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

use crate::Broker;
use crate::api::telemetry::client_metrics::{Subscribed, draw_instance_id};
use crate::api::{Call, Handle};
use crate::network::Started;

/// The compression codecs for pushes, in order of preference.
const COMPRESSIONS: [Compression; 4] = [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

impl Handle for GetTelemetrySubscriptionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let requested_id = self.client_instance_id;
        let id = if requested_id.is_zero() { draw_instance_id(&*broker.node.host.random) } else { requested_id };
        let uptime_ms = broker.node.host.clock.uptime_ms();
        let subscribed = broker.api.client_metrics.get(&broker.node.published(), &call.client(id), uptime_ms);
        call.done(&match subscribed {
            Ok(subscribed) => GetTelemetrySubscriptionsResponse {
                client_instance_id: id,
                telemetry_max_bytes: broker.node.config().get(TELEMETRY_MAX_BYTES),
                ..response(subscribed)
            },
            Err(error) => failed(error),
        })
    }
}

fn response(subscribed: Subscribed) -> GetTelemetrySubscriptionsResponse {
    GetTelemetrySubscriptionsResponse {
        subscription_id: subscribed.subscription_id,
        accepted_compression_types: COMPRESSIONS.map(|codec| codec.id().cast_signed()).to_vec(),
        push_interval_ms: subscribed.push_interval_ms,
        delta_temporality: true,
        requested_metrics: subscribed.metrics,
        ..Default::default()
    }
}

fn failed(error: ErrorCode) -> GetTelemetrySubscriptionsResponse {
    GetTelemetrySubscriptionsResponse { error_code: error.code(), ..Default::default() }
}
