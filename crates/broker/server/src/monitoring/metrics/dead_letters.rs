//! Metrics of the dead letters that this broker writes for share groups.

use super::family::{Family, Value};
use super::{GROUP_ID_BYTES_MAX, SERIES_MAX};
use crate::Broker;
use crate::coordinators::share::dead_letters::LetterCounts;

pub(super) fn of_groups(broker: &Broker) -> [Family; 5] {
    let groups = broker.coordinators.deliveries.dead_letters.counts();
    let counter = |name, help, count: fn(&LetterCounts) -> u64| {
        let mut family = Family::counter(name, help);
        for (group, counts) in groups.iter().take(SERIES_MAX) {
            family.add(vec![("group", group.to_string())], Value::Counter(count(counts)));
        }
        family
    };
    [
        counter("kafka_server_sharegroupmetrics_deadletterqueuerecordcount", "Dead letters written", |counts| {
            counts.written
        }),
        counter(
            "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests",
            "Attempts to write a batch of dead letters",
            |counts| counts.attempts,
        ),
        counter(
            "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests",
            "Batches of dead letters that have failed, and that the broker repeats",
            |counts| counts.failures,
        ),
        counter("yeoul_dead_letters_dropped", "Records that were archived without their dead letter", |counts| {
            counts.dropped
        }),
        recent_drops(broker),
    ]
}

fn recent_drops(broker: &Broker) -> Family {
    let mut family = Family::gauge("yeoul_share_dropped_records", "Records recently given up without dead letters");
    let published = broker.node.published();
    let recent = broker.coordinators.deliveries.dead_letters.drops.lock().recent(broker.node.host.clock.now_ms());
    for drops in recent.iter().filter(|drops| drops.group.len() <= GROUP_ID_BYTES_MAX) {
        let Some(topic) = published.image.topics.by_id(drops.topic_id) else { continue };
        let labels = vec![("group", drops.group.to_string()), ("topic", topic.name.to_string())];
        family.add(labels, Value::whole(drops.messages));
    }
    family
}
