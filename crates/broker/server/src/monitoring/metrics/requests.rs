//! Metrics of requests and connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use meter::{Histogram, HistogramReading};

use super::family::{Family, Labels, Value};
use crate::Broker;
use crate::meters::{ApiMeter, Meters};
use crate::network::Limits;
use crate::security::logins::Outcome;

/// A phase of requests: metric name, help text and histogram.
type Phase = (&'static str, &'static str, fn(&ApiMeter) -> &Histogram);

const PHASES: [Phase; 7] = [
    (
        "kafka_network_requestmetrics_requestqueuetimems",
        "Time that a request waited for earlier requests on its connection",
        |api| &api.request_queue,
    ),
    ("kafka_network_requestmetrics_localtimems", "Time that the handler of a request ran", |api| &api.local),
    (
        "kafka_network_requestmetrics_remotetimems",
        "Time that a request waited for the disk, for new records or for group members",
        |api| &api.remote,
    ),
    ("kafka_network_requestmetrics_throttletimems", "Throttle time because of a quota", |api| &api.throttle),
    (
        "kafka_network_requestmetrics_responsequeuetimems",
        "Time that a response waited for earlier responses on its connection",
        |api| &api.response_queue,
    ),
    ("kafka_network_requestmetrics_responsesendtimems", "Time to send a response, including file reads", |api| {
        &api.response_send
    }),
    (
        "kafka_network_requestmetrics_totaltimems",
        "Time from the last byte of a request to the last byte of its response",
        |api| &api.total,
    ),
];

const SIZES: [Phase; 2] = [
    ("kafka_network_requestmetrics_requestbytes", "Size of requests", |api| &api.request_bytes),
    ("yeoul_requestmetrics_responsebytes", "Size of responses", |api| &api.response_bytes),
];

const LOGINS: [(&str, &str, Outcome); 5] = [
    ("kafka_server_socket_server_metrics_successful_authentication", "Successful SASL logins", Outcome::Authenticated),
    ("kafka_server_socket_server_metrics_failed_authentication", "Failed SASL logins", Outcome::FailedAuthentication),
    (
        "kafka_server_socket_server_metrics_successful_reauthentication",
        "Successful re-authentications",
        Outcome::Reauthenticated,
    ),
    (
        "kafka_server_socket_server_metrics_failed_reauthentication",
        "Failed re-authentications",
        Outcome::FailedReauthentication,
    ),
    (
        "kafka_server_socket_server_metrics_expired_connections_killed_count",
        "Connections that were closed because their session had ended",
        Outcome::Expired,
    ),
];

/// Returns the metrics of logins, for each listener with SASL.
pub(super) fn of_logins(broker: &Broker) -> Vec<Family> {
    let family = |(name, help, outcome)| {
        let mut family = Family::counter(name, help);
        for (index, (name, _)) in broker.node.listeners.iter().enumerate() {
            let Some(listener) = broker.security.logins.listener(index) else { continue };
            family.add(vec![("listener", name.clone())], Value::Counter(listener.count(outcome)));
        }
        family
    };
    LOGINS.map(family).into()
}

/// Returns the metrics by API: requests, errors, phases and sizes.
pub(super) fn of_apis(meters: &Meters) -> Vec<Family> {
    let mut requests = Family::counter("kafka_network_requestmetrics_requests", "Finished requests, by version");
    let mut errors = Family::counter(
        "kafka_network_requestmetrics_errors",
        "Error codes in responses, counted for each partition; NONE means success",
    );
    for (key, api) in meters.used_apis() {
        let request = || ("request", key.name().to_owned());
        for (version, count) in api.versions() {
            requests.add(vec![request(), ("version", version.to_string())], Value::Counter(count));
        }
        for found in api.errors() {
            let labels = vec![request(), ("error", found.error.name().to_owned())];
            errors.add(labels, Value::Counter(found.count));
        }
    }

    let phases = PHASES.iter().map(|phase| distribution(meters, phase, Value::millis));
    let sizes = SIZES.iter().map(|size| distribution(meters, size, |reading| Value::Histogram(reading, 1.0)));
    [requests, errors].into_iter().chain(phases).chain(sizes).collect()
}

fn distribution(meters: &Meters, (name, help, of): &Phase, shown: impl Fn(HistogramReading) -> Value) -> Family {
    let mut family = Family::histogram(name, help);
    for (key, api) in meters.used_apis() {
        family.add(vec![("request", key.name().to_owned())], shown(of(api).read()));
    }
    family
}

/// Returns the metrics of connections, waiting fetches and slow requests.
pub(super) fn of_connections(broker: &Broker) -> Vec<Family> {
    let mut connections = Family::gauge("kafka_server_socket_server_metrics_connection_count", "Open connections");
    for (open, (listener, _)) in broker.meters.connections().zip(&broker.node.listeners) {
        let labels: Labels = vec![("listener", listener.clone())];
        connections.add(labels, Value::whole(open));
    }

    let mut refused = Family::counter(
        "yeoul_connections_hindered",
        "Connections that were refused, delayed or closed by the broker, by reason",
    );
    for (reason, count) in broker.meters.refusals.counts() {
        refused.add(vec![("reason", reason.to_owned())], Value::Counter(count));
    }

    let waiting = broker.meters.waiting_fetches.load(Ordering::Relaxed);
    let purgatory =
        Family::gauge("kafka_server_delayedoperationpurgatory_purgatorysize", "Requests that wait for new records");
    let at_work = Family::gauge("kafka_network_requestchannel_requestqueuesize", "Requests in progress");
    let with_trusted =
        |limits: &Arc<Limits>| limits.requests.used() + limits.trusted.as_ref().map_or(0, |set| set.requests.used());
    let in_progress = broker.meters.client_limits.get().map_or(0, with_trusted);
    let slow = Family::counter("yeoul_slow_requests", "Requests that took at least yeoul.slow.request.ms");
    vec![
        connections,
        refused,
        at_work.with(Vec::new(), Value::whole(in_progress)),
        purgatory.with(vec![("delayedOperation", "Fetch".to_owned())], Value::whole(waiting)),
        slow.with(Vec::new(), Value::Counter(broker.meters.slow_requests.load(Ordering::Relaxed))),
    ]
}
