//! Metrics of tiered storage, for the partitions that this broker leads.

use std::collections::BTreeMap;

use diagnostics::advice::BackupStatus;
use metadata::Index;

use super::SERIES_MAX;
use super::family::{Family, Value};
use crate::Broker;

const TOPIC_METRICS: [(&str, &str); 3] = [
    ("kafka_server_brokertopicmetrics_remotelogsizebytes", "Size of the records in tiered storage"),
    ("kafka_server_brokertopicmetrics_remotecopylagbytes", "Size of the segments that wait for their upload"),
    ("kafka_server_brokertopicmetrics_remotecopylagsegments", "Segments that wait for their upload"),
];

/// Returns nothing if the cluster does not use tiered storage.
pub(super) fn of_leaders(broker: &Broker, now_ms: i64) -> Vec<Family> {
    let image = &broker.node.published().image;
    let tier = &broker.partitions.tier;
    if image.tiers.id().is_none() {
        return Vec::new();
    }

    let statuses = tier.status();
    let mut topics = BTreeMap::<&str, [u64; 3]>::new();
    for status in &statuses {
        let Some(topic) = image.topics.by_id(status.topic_id) else { continue };
        let [tiered_bytes, waiting_bytes, waiting_segments] = topics.entry(&topic.name).or_default();
        *tiered_bytes += image.tiers.pointer(topic.id, status.partition).map_or(0, |it| it.bytes.unsigned_abs());
        *waiting_bytes += status.waiting_bytes;
        *waiting_segments += status.waiting_segments as u64;
    }

    let gauge = |name, help, value| Family::gauge(name, help).with(Vec::new(), value);
    let of_topics = TOPIC_METRICS.into_iter().enumerate().map(|(index, (name, help))| {
        let mut family = gauge(name, help, Value::whole(topics.values().map(|sums| sums[index]).sum::<u64>()));
        for (topic, sums) in topics.iter().take(SERIES_MAX) {
            family.add(vec![("topic", (*topic).to_owned())], Value::whole(sums[index]));
        }
        family
    });

    let since_ms = statuses.iter().filter_map(|status| status.waiting_since_ms).fold(now_ms, i64::min);
    let waited = Value::Gauge(now_ms.saturating_sub(since_ms) as f64 / 1e3);
    let waited = gauge("yeoul_tier_oldest_waiting_segment_seconds", "Longest wait of a segment for its upload", waited);
    let fails = Value::flag(crate::monitoring::sampling::tier_error(broker).is_some());
    of_topics
        .chain([waited, gauge("yeoul_tier_failing", "Whether tiered storage has failed recently", fails)])
        .chain(of_backup(broker))
        .chain(of_points(broker))
        .collect()
}

/// Only the caretaker of the store reports the newest point.
fn of_points(broker: &Broker) -> Vec<Family> {
    let gauge = |name, help, value| Family::gauge(name, help).with(Vec::new(), value);
    let mut families = Vec::new();
    if let Some(hold) = broker.points.last_hold() {
        let help = "Time for which the last round for a restore point has delayed requests";
        families.push(gauge("yeoul_backup_hold_seconds", help, Value::Gauge(hold.as_secs_f64())));
    }

    let Some(status) = crate::points::status(&broker.points) else { return families };
    if let Some(age_ms) = status.age_ms {
        let age = Value::Gauge(age_ms as f64 / 1e3);
        families.push(gauge("yeoul_backup_point_age_seconds", "Age of the newest restore point", age));
        let help = "Whether the newest restore point omits a partition";
        families.push(gauge("yeoul_backup_point_partial", help, Value::flag(status.is_partial)));
    }
    if let Some((topic, partition)) = status.delayed_by {
        let delayed = Family::gauge("yeoul_backup_point_delayed", "A partition that delays the restore point");
        families.push(delayed.with(vec![("topic", topic), ("partition", partition.to_string())], Value::flag(true)));
    }
    families
}

/// The lag is absent unless it is known for each backed-up partition that this broker leads.
fn of_backup(broker: &Broker) -> Vec<Family> {
    let image = &broker.node.published().image;
    let uptime_ms = broker.node.host.clock.uptime_ms();
    let mut lags = Vec::new();
    for (topic, number, known) in image.topics.indexed(Index::Broker(broker.node.id)) {
        if known.leader == broker.node.id && image.tiers.is_backed_up(topic.id) {
            let led = broker.partitions.served.get(topic.id, number);
            lags.push(led.and_then(|led| broker.partitions.tier.backup_lag_ms(image, &led, uptime_ms)));
        }
    }

    let status = BackupStatus::of(lags);
    let unknown_count = status.as_ref().map_or(0, |it| it.unknown_partitions) as u64;
    let unknown = Family::gauge("yeoul_backup_unknown_partitions", "Led partitions whose backup has an unknown age");
    let mut families = vec![unknown.with(Vec::new(), Value::whole(unknown_count))];
    if let Some(lag_ms) = status.and_then(|it| it.lag_ms) {
        let lag = Family::gauge("yeoul_backup_lag_seconds", "Age of the oldest backup of a led partition");
        families.push(lag.with(Vec::new(), Value::Gauge(lag_ms as f64 / 1e3)));
    }
    families
}
