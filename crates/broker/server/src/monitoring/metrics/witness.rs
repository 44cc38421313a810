//! Metrics of the witness. Only the brokers know the write rates, so they report from their sample.

use std::sync::Arc;
use std::time::Duration;

use diagnostics::{Sample, Witness, WitnessDisk, WitnessRole, WitnessState};

use super::family::{Family, Value};
use crate::Broker;
use crate::monitoring::sampling;

/// The time that a scrape waits for a new sample.
const WAIT_MAX: Duration = Duration::from_secs(2);

const STATES: [(&str, WitnessState); 5] = [
    ("idle", WitnessState::Idle),
    ("storing", WitnessState::Storing),
    ("full", WitnessState::Full),
    ("silent", WitnessState::Silent),
    ("away", WitnessState::Away),
];

/// Returns nothing if the cluster has no witness. The witness itself reports only its disk.
pub(super) async fn of_cluster(broker: &Arc<Broker>) -> Vec<Family> {
    let roles = broker.node.config().node.roles;
    if roles.witness || !roles.broker || !broker.node.published().image.cluster.has_witness() {
        return sampling::witness_disk(broker).into_iter().flat_map(of_disk).collect();
    }
    let Some(sample) = sampling::recent(broker, WAIT_MAX).await else { return Vec::new() };
    sample.worst_witness().into_iter().flat_map(|witness| of_sample(&sample, witness)).collect()
}

fn of_sample(sample: &Sample, witness: &Witness) -> impl Iterator<Item = Family> {
    let mut states = Family::gauge("yeoul_witness_state", "Whether the witness has this state");
    for (label, state) in STATES {
        states.add(vec![("state", label.to_owned())], Value::flag(witness.state == state));
    }
    let led = sample.witnessed(WitnessRole::Leads);
    let unprotected = sample.unprotected_topics().count();
    let led = gauge("yeoul_witness_led_partitions", "Partitions in which only the witness is in sync", led);
    let unprotected =
        gauge("yeoul_witness_unprotected_topics", "Topics that the witness does not protect", unprotected);
    let lasts = |ms: i64| gauge("yeoul_witness_lasts_seconds", "Time that its room lasts at the write rate", ms / 1000);
    let disk = witness.disk.into_iter().flat_map(of_disk);
    [states, led, unprotected].into_iter().chain(witness.lasts_ms.map(lasts)).chain(disk)
}

fn of_disk(disk: WitnessDisk) -> [Family; 3] {
    [
        gauge("yeoul_witness_partitions", "Partitions with a log on the witness", disk.partitions),
        gauge("yeoul_witness_stored_bytes", "Size of the logs on the witness", disk.stored_bytes),
        gauge("yeoul_witness_room_bytes", "Space of the witness for further records", disk.room_bytes),
    ]
}

fn gauge(name: &'static str, help: &'static str, value: impl TryInto<i64>) -> Family {
    Family::gauge(name, help).with(Vec::new(), Value::whole(value))
}
