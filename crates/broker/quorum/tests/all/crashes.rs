//! Cuts the power at every change of the disk, and checks that all acknowledged changes survive.

use std::path::Path;

use host::Host;
use host::sim::{SeededRandom, SimDisk};
use quorum::{QuorumSettings, VoterSet, format};

use crate::support;
use crate::support::{DIR, Node, batches, formatting, has_topic, host, standalone, start_with};

/// Settings with frequent snapshots, of which only the newest two are kept.
fn busy(settings: QuorumSettings) -> QuorumSettings {
    QuorumSettings { snapshot_bytes: 300, retention_bytes: 1, voters: vec![support::voter()], ..settings }
}

/// The progress of a node before the power failure.
#[derive(Default)]
struct Progress {
    /// The last epoch in which it was the leader.
    epoch: Option<i32>,
    /// Topics whose creation was acknowledged.
    acknowledged: Vec<String>,
    /// Whether it stopped normally.
    ended: bool,
}

/// Starts a node, makes single and concurrent changes, stops it, and starts it again.
async fn run_node(host: &Host) -> Progress {
    let mut progress = Progress::default();
    for round in 0..2 {
        let Ok(node) = start_with(host.clone(), Path::new(DIR), busy).await else { return progress };
        progress.epoch = Some(node.quorum.leader_epoch());
        for n in 0..6 {
            let names: Vec<_> = (0..=n % 3).map(|at| format!("topic-{round}-{n}-{at}")).collect();
            let changes = names.iter().map(|name| node.create_topic(name));
            let made = futures::future::join_all(changes).await;
            progress
                .acknowledged
                .extend(names.into_iter().zip(made).filter_map(|(name, made)| made.ok().map(|_| name)));
        }
        node.quorum.stop().await;
        let log_dir = node.log_dir.clone();
        progress.ended = tasks::spawn_blocking(move || log_dir.close()).await.expect("no panic").is_ok();
        if !progress.ended {
            return progress;
        }
    }
    progress
}

fn check(node: &Node, progress: &Progress) {
    let image = node.quorum.image();
    for name in &progress.acknowledged {
        assert!(has_topic(&image.image, name), "{name} was acknowledged");
    }
    assert!(progress.epoch.is_none_or(|epoch| node.quorum.leader_epoch() > epoch), "every epoch is used only once");
    assert_eq!(image.image.features.level("metadata.version"), 33);
    let log = batches(node.quorum.log());
    assert!(log.windows(2).all(|pair| pair[0].0.next_offset() == pair[1].0.base_offset));
    assert!(log.windows(2).all(|pair| pair[0].0.partition_leader_epoch <= pair[1].0.partition_leader_epoch));
    assert_eq!(image.offset, node.quorum.log_end_offset());
}

async fn crash_everywhere(voters: fn() -> VoterSet, step: usize) {
    for changes in (0..).step_by(step) {
        let disk = SimDisk::new();
        format(&host(&disk, changes), &formatting(Path::new(DIR), voters()), false).expect("power");
        disk.cut_power_after(changes, changes as usize * 37 % 600);
        let progress = run_node(&host(&disk, changes)).await;
        // The simulated process of the old node stays stopped after the power returns.
        disk.lose_power(&SeededRandom::new(changes));
        for seed in 1..3 {
            let node = start_with(host(&disk, changes + seed), Path::new(DIR), busy).await;
            let node = node.unwrap_or_else(|error| panic!("after {changes} changes: {error}"));
            // The start may write a snapshot, which removes the oldest part of the log.
            node.quorum.stop().await;
            check(&node, &progress);
            drop(node);
            disk.lose_power(&SeededRandom::new(changes + seed));
        }
        if progress.ended && progress.acknowledged.len() == 24 {
            return;
        }
    }
}

#[sim::test]
async fn acknowledged_changes_survive_a_power_failure_at_any_point() {
    crash_everywhere(|| VoterSet::Static, 1).await;
}

#[sim::test]
async fn voters_in_the_log_survive_a_power_failure_at_any_point() {
    crash_everywhere(standalone, 5).await;
}
