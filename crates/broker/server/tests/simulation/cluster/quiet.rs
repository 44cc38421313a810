//! Ordinary events log no error and no false warning, under load from groups and transactions on a tiered topic.

use std::time::Duration;

use host::sim::{SeededRandom, seeds};

use super::events::Event;
use super::faults::Fault;
use super::features::Feature;
use super::layout::Layout;
use super::{Cluster, simulate_faults};
use crate::log::lines_during;

/// The simulation usually has such short limits that a busy broker exceeds them. None of these is above its default.
const SETTINGS: &[(&str, &str)] = &[
    ("replica.lag.time.max.ms", "30000"),
    ("replica.fetch.backoff.ms", "1000"),
    ("yeoul.replica.slow.ms", "500"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "3000"),
];
/// The warnings that are true while a node is away.
const OF_ABSENCE: &[&str] = &["the witness stores new records", "slow request"];
/// The further warnings that are true after a node has failed.
const OF_FAILURE: &[&str] = &[
    "fenced a broker",
    "the controller has fenced this broker",
    "the follower cannot fetch from a leader",
    "was not shut down cleanly",
];
/// The time in which a node that has returned catches up.
const SETTLING: Duration = Duration::from_secs(3);

fn tiered_layout(seed: u64) -> Layout {
    let mut layout = if seed % 2 == 1 { Layout::with_witness() } else { Layout::of(1..=3, 1..=3) };
    layout.has_default_timeouts = true;
    layout.features.enable_tiering(&SeededRandom::new(seed));
    for feature in [Feature::ClassicGroup, Feature::ConsumerGroup, Feature::ShareGroup] {
        layout.features.enable(feature);
    }
    layout
}

impl Cluster<'_> {
    fn restart_each_node(&mut self) {
        for index in 0..self.nodes.len() {
            self.restart(index);
            self.run_for(SETTLING);
        }
    }

    fn fail_over(&mut self, fault: Fault) {
        let leader = self.busy_leader().expect("the partition has a leader");
        let absence = Duration::from_secs(5);
        self.begin(fault, leader, absence);
        self.run_for(absence + SETTLING);

        // Otherwise the next event could take a second copy away, and its warning would be true.
        self.with_client(async |client| {
            for topic in client.clients.checked_topics() {
                client.retry(async |client| client.full_isr(client.clients.any_broker(), topic).await).await;
            }
        });
    }
}

fn expect_only(true_warnings: &[&str], event: impl FnOnce()) {
    let mut lines = lines_during("info", event);
    print!("{}", lines.concat());
    lines.retain(|line| !line.contains(" INFO "));
    lines.retain(|line| !true_warnings.iter().any(|warning| line.contains(warning)));
    assert!(lines.is_empty(), "a healthy cluster logs:\n{}", lines.concat());
}

#[test]
fn a_rolling_restart_and_failovers_log_no_error_and_no_false_warning() {
    for seed in seeds("QUIET_CLUSTERS", 0..2) {
        simulate_faults(seed, tiered_layout(seed), SETTINGS, |cluster| {
            cluster.run_until("the tier has records", |cluster| cluster.clients.events.contains(Event::TieredRecord));
            for fault in [Fault::Pause, Fault::Kill] {
                expect_only(&[OF_ABSENCE, OF_FAILURE].concat(), || cluster.fail_over(fault));
            }
            expect_only(OF_ABSENCE, || cluster.restart_each_node());
        });
    }
}
