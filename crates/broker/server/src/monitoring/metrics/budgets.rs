//! Metrics of the budgets that the connections of clients share.

use super::family::{Family, Value};
use crate::Broker;

/// Returns the use of each budget, and the clients that recently exhausted one.
pub(super) fn of_budgets(broker: &Broker) -> Vec<Family> {
    let Some(limits) = broker.meters.client_limits.get() else { return Vec::new() };
    let shortages = &broker.meters.shortages;
    let mut used = Family::gauge("yeoul_budget_used", "Bytes or requests that clients hold of a budget");
    let mut max = Family::gauge("yeoul_budget_max", "Size of a budget, in bytes or requests");
    let mut exhaustions = Family::counter("yeoul_budget_exhaustions", "Checks that found a budget exhausted");
    let of_trusted = limits.trusted.as_ref().unwrap_or(limits).budgets();
    for ((name, budget), (_, trusted)) in limits.budgets().into_iter().zip(of_trusted) {
        let labels = || vec![("budget", name.to_owned())];
        used.add(labels(), Value::whole(budget.used().max(trusted.used())));
        max.add(labels(), Value::whole(budget.max()));
        exhaustions.add(labels(), Value::Counter(shortages.count(name)));
    }

    let mut holders =
        Family::gauge("yeoul_budget_holder", "Amount of the largest holder of a budget that was recently exhausted");
    for shortage in shortages.recent(broker.node.host.clock.monotonic()) {
        let diagnostics::Shortage { budget, principal, address, client_id, holder_used, .. } = shortage;
        let labels = vec![("budget", budget), ("principal", principal), ("address", address), ("client_id", client_id)];
        holders.add(labels, Value::whole(holder_used));
    }
    vec![used, max, exhaustions, holders]
}
