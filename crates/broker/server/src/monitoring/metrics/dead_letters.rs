//! Metrics of the dead letters that this broker writes for share groups.

use super::SERIES_MAX;
use super::family::{Family, Value};
use crate::Broker;
use crate::coordinators::share::dead_letters::LetterCounts;

pub(super) fn of_groups(broker: &Broker) -> [Family; 4] {
    let groups = broker.coordinators.dead_letters.counts();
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
    ]
}
