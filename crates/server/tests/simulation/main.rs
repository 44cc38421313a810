//! A broker and its clients in a simulation: network, disk, clock, threads and random numbers follow from a seed. The broker stops several
//! times: cleanly, because its process is killed, or because the power fails. No record that a client has seen may be lost.
//!
//! A failure prints the command that replays it. `docs/simulation.md` explains the log.

mod clients;
mod history;
mod log;
#[path = "../broker_support/mod.rs"]
mod support;
mod world;

use std::ops::Range;
use std::panic::{catch_unwind, resume_unwind};
use std::process::Command;
use std::time::{Duration, Instant};

use world::{Run, simulate};

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("the variable is a number"))
}

/// Returns the seeds of a test. `SEED` sets the first seed, and the variable `name` their number.
fn seeds(name: &str, count: u64) -> Range<u64> {
    let first = variable("SEED", 0);
    first..first + variable(name, count)
}

/// Runs a simulation. If it fails, prints the command that replays it.
fn run(seed: u64) -> Run {
    catch_unwind(|| simulate(seed, &[])).unwrap_or_else(|failure| {
        eprintln!("to replay: SEED={seed} cargo test --workspace --test simulation -- one_seed --nocapture");
        resume_unwind(failure)
    })
}

#[test]
fn acknowledged_records_survive_power_failures() {
    let (seeds, begun) = (seeds("SIMULATIONS", 20), Instant::now());
    let runs: Vec<Run> = seeds.clone().map(run).collect();
    let real = begun.elapsed().as_secs_f64();
    let simulated = runs.iter().map(|run| run.duration).sum::<Duration>().as_secs_f64();
    let (speed, per_hour) = (simulated / real, runs.len() as f64 * 3_600.0 / real);
    println!("seeds {seeds:?}: {speed:.1} simulated seconds per second, {per_hour:.0} seeds per hour on one core");
    let records: usize = runs.iter().map(|run| run.records).sum();
    assert!(runs.len() < 10 || records > 10 * runs.len(), "with only {records} records, the test proves little");
}

#[test]
fn an_acknowledgement_before_the_flush_is_found() {
    let fails = |seed| catch_unwind(|| simulate(seed, &[("yeoul.acks.flush", "false")])).err();
    let failure = (0..20).find_map(fails).expect("a simulation fails");
    let message = failure.downcast_ref::<String>().expect("the failure has a message");
    assert!(message.contains("lost the record"), "{message}");
}

/// The replay has other addresses, has no earlier simulations, and writes the most detailed log. None of this may change the run.
#[test]
fn a_replay_in_another_process_gives_the_same_run() {
    let mut previous = None;
    for seed in seeds("REPLAYS", 6) {
        let mut replay = Command::new(std::env::current_exe().expect("the test knows its program"));
        replay.args(["one_seed", "--nocapture"]).env("SEED", seed.to_string()).env("RUST_LOG", "trace");
        let output = replay.output().expect("the program starts").stdout;
        let output = String::from_utf8_lossy(&output);
        let expected = Some(format!("{:?}", run(seed)));
        assert_eq!(output.lines().rfind(|line| line.starts_with("Run {")), expected.as_deref(), "seed {seed}");
        assert_ne!(expected, previous, "another seed gives another run");
        previous = expected;
    }
}

#[test]
fn one_seed() {
    println!("{:?}", log::print_during(|| run(variable("SEED", 0))));
}
