//! Runs a simulation with many seeds, and replays single seeds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::catch_unwind;
use std::process::Command;
use std::time::{Duration, Instant};

use host::sim::{SimDisk, variable};
use host::threads::uptime;

use crate::history::History;
use crate::{log, watchdog};

/// A failed run keeps its memory, so a test ends after this number of failures.
const FAILURES_MAX: usize = 20;

/// The summary of a simulation.
#[derive(Debug, PartialEq, Eq)]
pub struct Run {
    /// For each disk, a hash of all changes with their times.
    disk_traces: Vec<u64>,
    /// Hash of the order of the threads.
    thread_trace: u64,
    records: usize,
    duration: Duration,
    /// The names of the operations that only some runs reach.
    events: Vec<String>,
}

impl Run {
    pub fn new<'a>(disks: impl IntoIterator<Item = &'a SimDisk>, history: &History, events: Vec<String>) -> Run {
        let disk_traces = disks.into_iter().map(SimDisk::trace).collect();
        Run { disk_traces, thread_trace: sim::thread_trace(), records: history.records(), duration: uptime(), events }
    }
}

pub struct Simulation {
    /// Runs a seed with additional settings of the servers.
    pub simulate: fn(u64, &[(&str, &str)]) -> Run,
    /// The name of the test that calls [`Simulation::replay`].
    pub replay_test: &'static str,
}

impl Simulation {
    /// Runs a seed. If it fails, prints the command that replays it.
    fn try_run(&self, seed: u64) -> Option<Run> {
        let test = self.replay_test;
        let hint = format!("to replay: SEED={seed} cargo test --workspace --test simulation -- {test} --nocapture");
        let run = watchdog::exit_if_spinning(&hint, || catch_unwind(|| (self.simulate)(seed, &[])));
        run.inspect_err(|_| eprintln!("{hint}")).ok()
    }

    pub fn run(&self, seed: u64) -> Run {
        self.try_run(seed).expect("the simulation passes")
    }

    /// Runs the seeds, and reports all that fail. Returns the number of runs with each event.
    pub fn run_all(&self, seeds: Range<u64>) -> BTreeMap<String, usize> {
        let mut runs = Vec::new();
        let begun = Instant::now();
        let fails = |seed: &u64| self.try_run(*seed).map(|run| runs.push(run)).is_none();
        let failed: Vec<u64> = seeds.clone().filter(fails).take(FAILURES_MAX).collect();
        assert!(failed.is_empty(), "{} seeds pass, but these fail: {failed:?}", runs.len());
        let real = begun.elapsed().as_secs_f64();
        let simulated = runs.iter().map(|run| run.duration).sum::<Duration>().as_secs_f64();
        let records: usize = runs.iter().map(|run| run.records).sum();
        println!("seeds {seeds:?}: {records} records and {simulated:.0} simulated seconds in {real:.1} seconds");
        assert!(runs.len() < 10 || records > 10 * runs.len(), "with only {records} records, the test proves little");
        let mut events = BTreeMap::new();
        for event in runs.into_iter().flat_map(|run| run.events) {
            *events.entry(event).or_default() += 1;
        }
        events
    }

    /// Checks that unsafe settings cause a failure with this text.
    pub fn find_failure(&self, settings: &[(&str, &str)], expected: &str) {
        let failures = (0..200).filter_map(|seed| {
            let hint = format!("seed {seed} with {settings:?}");
            watchdog::exit_if_spinning(&hint, || catch_unwind(|| (self.simulate)(seed, settings))).err()
        });
        let mut messages = failures.take(FAILURES_MAX).filter_map(|failure| failure.downcast::<String>().ok());
        assert!(messages.any(|message| message.contains(expected)), "no simulation fails with: {expected}");
    }

    /// A replay has other addresses, has no earlier simulations, and writes the most detailed log.
    /// None of this may change the run.
    pub fn check_replays(&self, seeds: Range<u64>) {
        let mut previous = None;
        for seed in seeds {
            let mut replay = Command::new(std::env::current_exe().expect("the test knows its program"));
            replay.args([self.replay_test, "--nocapture"]).env("SEED", seed.to_string()).env("RUST_LOG", "trace");
            let output = replay.output().expect("the program starts").stdout;
            let output = String::from_utf8_lossy(&output);
            let expected = Some(format!("{:?}", self.run(seed)));
            assert_eq!(output.lines().rfind(|line| line.starts_with("Run {")), expected.as_deref(), "seed {seed}");
            assert_ne!(expected, previous, "another seed gives another run");
            previous = expected;
        }
    }

    /// Runs the seed `SEED` with its log.
    pub fn replay(&self) {
        println!("{:?}", log::print_during(|| self.run(variable("SEED").unwrap_or(0))));
    }
}
