//! Counts the records that wait for a retry or keep failing, in this broker's partitions of share groups.

use std::sync::Arc;

use diagnostics::{Failing, Waits};
use share_partition::Settings;

use crate::Broker;
use crate::coordinators::share::deliveries;
use crate::coordinators::share::delivery::Delivery;

pub(super) fn read(broker: &Broker) -> Vec<(Arc<str>, Vec<Waits>)> {
    let mut all = broker.coordinators.deliveries.all();
    all.sort_by(|a, b| a.key.group_id.cmp(&b.key.group_id));

    let mut groups = Vec::new();
    for of_group in all.chunk_by(|a, b| a.key.group_id == b.key.group_id) {
        let id = &of_group[0].key.group_id;
        let settings = deliveries::settings(&broker.node, id);
        groups.push((Arc::clone(id), of_group.iter().filter_map(|it| of_delivery(it, &settings)).collect()));
    }
    groups
}

/// Returns `None` while the state loads.
fn of_delivery(delivery: &Delivery, settings: &Settings) -> Option<Waits> {
    let partition = delivery.partition();
    let start_offset = partition.log_start_offset();
    let end_offset = partition.log.high_watermark();
    delivery.inspect(|records| Waits {
        topic_id: delivery.key.topic_id,
        partition: delivery.key.partition,
        messages: records.waiting(start_offset),
        is_blocking: records.is_blocked_by_waits(start_offset..end_offset, settings),
        failing: records.failures(start_offset..end_offset, settings).map(|failures| Failing {
            offset: failures.offset,
            deliveries: failures.deliveries.into(),
            messages: failures.records,
            has_limit: settings.deliveries_max.is_some(),
            stops_partition: failures.stop_partition,
        }),
    })
}
