//! Metrics of client quotas.

use quota::{Kind, Owner, Reading};

use super::SERIES_MAX;
use super::family::{Family, Labels, Value};
use crate::Broker;

/// Clients choose their ids, so a longer name in a label would let them inflate the response.
const NAME_BYTES_MAX: usize = 256;

/// Returns the rate, the limit and the throttle time of each user or client id that has used a quota.
pub(super) fn of_quotas(broker: &Broker) -> Vec<Family> {
    let is_shown = |reading: &Reading| {
        let Owner { user, client_id, .. } = &reading.quota.owner;
        user.iter().chain(client_id).all(|name| name.len() <= NAME_BYTES_MAX)
    };
    let readings: Vec<Reading> =
        broker.security.quotas.with_usage(|usage, now| usage.readings(now).take(SERIES_MAX).filter(is_shown).collect());
    let mut values = Kind::ALL.map(family_of);
    let mut limits = Family::gauge("yeoul_quota_limit", "The quota at the last request");
    let mut throttled = Family::counter("yeoul_quota_throttle_time_ms", "Sum of the throttle times of a quota");

    for Reading { quota, value, throttled: time } in readings {
        let mut labels = labels(&quota.owner);
        values[quota.owner.kind as usize].add(labels.clone(), Value::Gauge(value));
        labels.push(("quota", quota.owner.kind.key().to_owned()));
        limits.add(labels.clone(), Value::Gauge(quota.limit));
        throttled.add(labels, Value::Counter(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)));
    }
    values.into_iter().chain([limits, throttled]).collect()
}

fn family_of(kind: Kind) -> Family {
    match kind {
        Kind::Produce => Family::gauge("kafka_server_produce_byte_rate", "Produced bytes per second under a quota"),
        Kind::Fetch => Family::gauge("kafka_server_fetch_byte_rate", "Fetched bytes per second under a quota"),
        Kind::Request => {
            Family::gauge("kafka_server_request_request_time", "Processing time under a quota, in percent of a thread")
        }
        Kind::ControllerMutation => {
            Family::gauge("kafka_server_controllermutation_tokens", "Partitions that a client may still change at once")
        }
    }
}

fn labels(owner: &Owner) -> Labels {
    let names = [("user", &owner.user), ("client_id", &owner.client_id)];
    names.into_iter().map(|(label, name)| (label, name.as_deref().unwrap_or_default().to_owned())).collect()
}
