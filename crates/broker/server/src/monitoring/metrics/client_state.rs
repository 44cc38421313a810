//! Metrics of the tables that clients fill.

use std::sync::atomic::Ordering;

use super::family::{Family, Value};
use crate::Broker;
use crate::security::delegation_tokens;

pub(super) fn of_tables(broker: &Broker) -> [Family; 4] {
    delegation_tokens::recount(&broker.security.client_state.delegation_tokens, &broker.node.quorum.image().image);
    let labels = |table: &str| vec![("table", table.to_owned())];
    let mut used = Family::gauge("yeoul_state_used_bytes", "Estimated memory of the state that clients have created");
    let mut limits = Family::gauge("yeoul_state_max_bytes", "The limit for the memory of a table");
    let mut largest =
        Family::gauge("yeoul_state_largest_principal_bytes", "Memory of the principal with the most state");
    let mut rejections = Family::counter("yeoul_state_rejections", "Requests whose new state had no room");

    for table in broker.security.client_state.tables() {
        limits.add(labels(table.name), Value::whole(table.limit().bytes_max));
        rejections.add(labels(table.name), Value::Counter(table.rejections.load(Ordering::Relaxed)));
        let ledger = table.ledger.lock();
        used.add(labels(table.name), Value::whole(ledger.bytes()));
        largest.add(labels(table.name), Value::whole(ledger.largest().map_or(0, |(_, bytes)| bytes)));
    }
    [used, limits, largest, rejections]
}
