//! The metrics that clients push (KIP-714).

pub(crate) mod client_metrics;

mod get_telemetry_subscriptions;
mod push_telemetry;
