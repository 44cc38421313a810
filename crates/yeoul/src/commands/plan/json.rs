//! A plan as JSON. Pure.

use plan::{BreakEven, Charge, Estimate, Plan, Price, Sensitivity};
use serde_json::{Value, json};

use super::text::{UNPRICED, assumptions, warnings};

/// Returns the object that `docs/how-to/operate/planning.md` describes. `today` has the form `2026-12-26`.
pub fn report(plan: &Plan, today: &str) -> Value {
    let workload = &plan.workload;
    let demand = plan.workload.demand();
    json!({
        "region": plan.market.region,
        "workload": {
            "writeMibPerSecond": workload.write, "readMibPerSecond": workload.read, "peak": workload.peak,
            "retentionHours": workload.retention_hours, "localRetentionHours": workload.local_retention_hours,
            "replicas": workload.replicas, "zones": workload.zones, "partitions": workload.partitions,
            "outageHours": workload.outage_hours, "ownZoneWrites": workload.writes_to_own_zone,
            "tls": workload.has_tls, "smallBatches": workload.has_small_batches,
            "leaderReads": !workload.reads_from_followers, "remoteClients": workload.has_remote_clients,
        },
        "demand": {
            "diskWritesMibPerSecond": demand.disk_writes, "networkInMibPerSecond": demand.network_in,
            "networkOutMibPerSecond": demand.network_out, "cpus": demand.cpus, "memoryGib": demand.memory_gib,
            "storedGib": demand.stored_gib,
        },
        "choices": Vec::from_iter(plan.estimates.iter().map(|estimate| choice(plan, estimate))),
        "cheapest": plan.cheapest().map(|estimate| estimate.choice.id()),
        "breakEven": Vec::from_iter(plan.break_evens().iter().map(break_even)),
        "prices": Vec::from_iter(plan.prices().into_iter().map(|it| price(it, today))),
        "warnings": warnings(plan),
        "assumptions": assumptions(plan),
        "unpriced": UNPRICED,
    })
}

fn cents(dollars: f64) -> f64 {
    (dollars * 100.0).round() / 100.0
}

fn choice(plan: &Plan, estimate: &Estimate) -> Value {
    let charge = |it: &Charge| json!({ "item": it.item, "quantity": it.quantity, "dollars": it.dollars().map(cents) });
    let sensitivity =
        |it: &Sensitivity| json!({ "name": it.name, "isPrice": it.is_price, "dollars": cents(it.dollars) });
    json!({
        "choice": estimate.choice.id(), "zones": estimate.workload.zones, "replicas": estimate.workload.replicas,
        "machine": estimate.size.machine, "brokers": estimate.size.brokers, "diskGib": estimate.disk_gib,
        "witness": estimate.witness.map(|it| json!({ "machine": it.machine, "count": it.count, "diskGib": it.disk_gib })),
        "localRetentionHours": estimate.workload.local_retention_hours,
        "betweenZonesMibPerSecond": estimate.workload.zone_traffic(),
        "limit": estimate.size.limit.name(), "load": estimate.size.load, "survivesAZone": estimate.survives_a_zone(),
        "charges": Vec::from_iter(estimate.charges.iter().map(charge)),
        "total": estimate.total().map(cents),
        "missingPrices": estimate.missing(),
        "sensitivities": Vec::from_iter(plan.sensitivities(estimate).iter().map(sensitivity)),
    })
}

fn break_even(it: &BreakEven) -> Value {
    json!({ "choice": it.estimate.choice.id(), "against": it.against.choice.id(), "saving": cents(it.saving), "writeMibPerSecond": it.write })
}

fn price(it: &Price, today: &str) -> Value {
    json!({
        "item": it.item, "provider": it.provider, "region": it.region, "unit": it.unit, "dollars": it.dollars,
        "date": it.date, "source": it.source, "isAssumption": it.is_assumption(), "isOld": it.is_old(today),
    })
}
