//! A broker and its clients in a simulation: network, disk, clock, threads and random numbers follow from a seed. The
//! broker stops several times: cleanly, because its process is killed, or because the power fails. No record that a
//! client has seen may be lost. The module `cluster` simulates several servers.
//!
//! A failure prints the command that replays it. `docs/internals/simulation.md` explains the log.

mod clients;
mod cluster;
mod history;
mod log;
mod regressions;
mod seeds;
#[path = "../all/support/mod.rs"]
mod support;
mod watchdog;
mod world;

use host::sim::seeds;
use seeds::Simulation;

const BROKER: Simulation = Simulation { simulate: world::simulate, replay_test: "one_seed" };

#[test]
fn acknowledged_records_survive_power_failures() {
    BROKER.run_all(seeds("SIMULATIONS", 0..20));
}

#[test]
fn an_acknowledgement_before_the_flush_is_found() {
    BROKER.find_failure(&[("yeoul.acks.flush", "false")], "lost the record");
}

#[test]
fn a_replay_in_another_process_gives_the_same_run() {
    BROKER.check_replays(seeds("REPLAYS", 0..6));
}

#[test]
fn one_seed() {
    BROKER.replay();
}
