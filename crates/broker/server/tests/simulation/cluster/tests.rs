//! The seeds that run with every change.

use host::sim::seeds;

use super::events::Event;
use crate::seeds::Simulation;

/// This number of seeds reaches even the rarest operation.
const SEEDS_FOR_ALL_EVENTS: usize = 400;
const CLUSTER: Simulation = Simulation { simulate: super::simulate, replay_test: "one_cluster" };
const REGISTRY: Simulation = Simulation { simulate: super::simulate_registry, replay_test: "one_registry" };

#[test]
fn a_cluster_keeps_its_promises_and_recovers_from_random_faults() {
    let seeds = seeds("CLUSTERS", 0..10);
    let events = CLUSTER.run_all(seeds.clone());
    println!("seeds with each operation: {events:?}");
    let missing = Event::COUNT - events.len();
    assert!(seeds.count() < SEEDS_FOR_ALL_EVENTS || missing == 0, "{missing} operations of `Event` never happen");
}

#[test]
fn a_replay_of_a_cluster_gives_the_same_run() {
    CLUSTER.check_replays(seeds("REPLAYS", 0..4));
}

#[test]
fn replicas_that_acknowledge_from_memory_are_found() {
    CLUSTER.find_failure(&[("yeoul.acks.flush", "false")], "lost the record");
}

#[test]
fn the_schema_registry_never_loses_or_reuses_an_id() {
    REGISTRY.run_all(seeds("REGISTRIES", 0..4));
    REGISTRY.check_replays(0..1);
}

#[test]
fn one_registry() {
    REGISTRY.replay();
}

#[test]
fn one_cluster() {
    CLUSTER.replay();
}
