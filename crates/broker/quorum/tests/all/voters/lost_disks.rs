//! Voters that lose their metadata log, and the recovery of a quorum that has lost its majority.

use std::path::Path;

use host::{Disk, OpenMode};
use protocol::messages::{BeginTransactionRecord, PartitionRecord};
use quorum::{QuorumError, Survivor, VoterStatus};
use storage::{LogDirOptions, StorageError};

use super::cluster::{Cluster, endpoint, pause};
use super::scenarios::{append_in_vain, started};
use crate::support::{has_topic, small_options, topic};

const OBSERVER: usize = 3;

/// Nodes without a leader retry less often than by default, which saves most of the time.
fn simulate(seed: u64, kraft_version: i16, test: impl AsyncFnOnce(&mut Cluster)) {
    super::simulate(seed, 3, kraft_version, async |cluster| {
        for node in cluster.nodes.iter_mut() {
            node.settings.retry_backoff_ms = 300;
        }
        test(cluster).await;
    });
}

fn status(cluster: &Cluster, id: usize) -> VoterStatus {
    cluster.quorum(id).voter_status().get()
}

async fn expect_no_leader(cluster: &Cluster) {
    for _ in 0..100 {
        pause(100).await;
        assert_eq!(cluster.active(), [0; 0]);
    }
}

async fn set_log_aside(cluster: &Cluster, id: usize) {
    let options = LogDirOptions { sets_metadata_log_aside: true, ..small_options() };
    cluster.open(id, options, |_, _| Some(())).await.expect("a working disk");
}

/// Returns whether the disk has worked until the end.
async fn recover(cluster: &Cluster, id: usize) -> bool {
    let settings = cluster.nodes[id].settings.clone();
    let recovered = cluster.open(id, small_options(), move |host, log_dir| {
        Survivor::load(host, log_dir, settings).and_then(|survivor| survivor.become_only_voter(&[endpoint(id)])).ok()
    });
    recovered.await.is_some()
}

#[test]
fn an_empty_voter_and_an_outdated_voter_wait_for_the_third() {
    for (kraft_version, keeps_directory) in [(0, false), (1, false), (1, true)] {
        simulate(20, kraft_version, async |cluster| {
            let (leader, wiped) = started(cluster).await;
            let outdated = 3 - leader - wiped;
            cluster.stop(outdated).await;
            cluster.create_topic("new").await;
            cluster.lose_power(&[leader, wiped]).await;
            if keeps_directory {
                set_log_aside(cluster, wiped).await
            } else {
                cluster.wipe_disk(wiped)
            }
            cluster.repair(wiped).await;
            cluster.repair(outdated).await;
            expect_no_leader(cluster).await;
            cluster.repair(leader).await;
            cluster.until("the empty voter votes again", || status(cluster, wiped) == VoterStatus::Voter).await;
            cluster.stop(leader).await;
            cluster.create_topic("next").await;
        });
    }
}

#[test]
fn a_voter_is_still_recovering_after_a_power_failure_at_any_point_of_its_copy() {
    for changes in (0..).step_by(3) {
        let mut was_interrupted = false;
        simulate(changes, 0, async |cluster| {
            let (leader, wiped) = started(cluster).await;
            let third = 3 - leader - wiped;
            cluster.stop(wiped).await;
            cluster.wipe_disk(wiped);
            // Without the third voter as a witness, the copy cannot end.
            cluster.cut(wiped, third, true);
            cluster.start(wiped).await.expect("a working disk");
            cluster.nodes[wiped].disk.cut_power_after(changes, 100);
            pause(5_000).await;
            was_interrupted = cluster.nodes[wiped].disk.is_off();
            cluster.lose_power(&[wiped]).await;
            cluster.start(wiped).await.expect("a working disk");
            assert_eq!(status(cluster, wiped), VoterStatus::Recovering);
        });
        if !was_interrupted {
            return;
        }
    }
}

#[test]
fn a_first_start_completes_after_a_power_failure_at_any_point() {
    for changes in 0..20 {
        simulate(changes, (changes % 2) as i16, async |cluster| {
            cluster.start_all().await;
            let disks: Vec<_> = cluster.nodes.iter().map(|node| node.disk.clone()).collect();
            for disk in disks.iter() {
                disk.cut_power_after(changes, 100);
            }
            cluster.until("progress", || disks.iter().any(|disk| disk.is_off()) || !cluster.active().is_empty()).await;
            cluster.lose_power(&[0, 1, 2, OBSERVER]).await;
        });
    }
}

#[test]
fn a_recovering_voter_with_a_part_of_the_log_does_not_lead_as_the_only_voter() {
    simulate(21, 0, async |cluster| {
        let (leader, wiped) = started(cluster).await;
        cluster.stop(wiped).await;
        cluster.wipe_disk(wiped);
        cluster.cut(wiped, 3 - leader - wiped, true);
        cluster.start(wiped).await.expect("a working disk");
        cluster.quorum(wiped).caught_up().await.expect("a working disk");
        cluster.lose_power(&[wiped]).await;
        let voters = cluster.nodes[wiped].settings.voters.clone();
        cluster.nodes[wiped].settings.voters.retain(|voter| voter.id == wiped as i32);
        cluster.start(wiped).await.expect("a working disk");
        pause(5_000).await;
        assert_eq!((cluster.active(), cluster.quorum(wiped).is_only_voter()), (vec![leader], false));
        cluster.stop(wiped).await;
        cluster.nodes[wiped].settings.voters = voters;
    });
}

#[test]
fn a_deposed_leader_stores_no_uncommitted_record_as_committed() {
    simulate(22, 0, async |cluster| {
        let (leader, _) = started(cluster).await;
        append_in_vain(cluster, leader, 5).await;
        cluster.stop(leader).await;
        cluster.create_topic("kept").await;
    });
}

#[test]
fn a_node_copies_a_damaged_log_again_after_it_has_set_the_log_aside() {
    for crashes in [false, true] {
        simulate(23, 0, async |cluster| {
            let (_, damaged) = started(cluster).await;
            cluster.stop(damaged).await;
            if crashes {
                // The journal then has newer records of the log.
                cluster.repair(damaged).await;
                cluster.create_topic("journaled").await;
                cluster.settle().await;
                cluster.lose_power(&[damaged]).await;
            }
            let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
            let segment = cluster.nodes[damaged].disk.process().open(path, OpenMode::Existing).expect("a segment");
            segment.write_all_at(&[0xff; 64], 70).expect("a working disk");
            let error = cluster.start(damaged).await.expect_err("the log is damaged");
            let is_short = matches!(&error, QuorumError::Storage(StorageError::LostRecords { lost_records, .. }) if lost_records.are_only_metadata());
            assert!(error.needs_new_log() || is_short, "{error}");
            cluster.nodes[damaged].disk.kill();
            set_log_aside(cluster, damaged).await;
            cluster.repair(damaged).await;
            cluster.until("the node votes again", || status(cluster, damaged) == VoterStatus::Voter).await;
        });
    }
}

/// Leaves the returned node and the observer with their logs, and gives the other voters empty disks.
/// All nodes are down.
async fn lose_majority(cluster: &mut Cluster, observer_is_newer: bool) -> usize {
    let (leader, survivor) = started(cluster).await;
    let (mut records, topic_id) = topic("kept");
    let partition = PartitionRecord { topic_id, replicas: vec![0], isr: vec![0], ..Default::default() };
    records.push(PartitionRecord { partition_id: 0, leader_epoch: 7, partition_epoch: 9, ..partition }.into());
    records.extend([BeginTransactionRecord { name: None }.into()].into_iter().filter(|_| !observer_is_newer));
    cluster.quorum(leader).change(|_, _| (records, ())).await.expect("a stable leader");
    pause(1_000).await;
    if observer_is_newer {
        cluster.stop(survivor).await;
        cluster.create_topic("lost").await;
        cluster.settle().await;
        cluster.stop(OBSERVER).await;
    }
    cluster.lose_power(&[0, 1, 2, OBSERVER]).await;
    for id in (0..3).filter(|id| *id != survivor) {
        cluster.wipe_disk(id);
    }
    cluster.history.forget();
    survivor
}

#[test]
fn a_survivor_leads_alone_after_its_recovery_and_skips_the_numbers_that_it_may_have_lost() {
    for kraft_version in [0, 1] {
        simulate(24, kraft_version, async |cluster| {
            let survivor = lose_majority(cluster, false).await;
            cluster.start_all().await;
            expect_no_leader(cluster).await;
            cluster.stop_all().await;
            assert!(recover(cluster, survivor).await);
            cluster.start_all().await;
            assert_eq!(cluster.settle().await, survivor);
            let quorum = cluster.quorum(survivor);
            let image = cluster.quorum(OBSERVER).image();
            let partition = image.image.topics.by_name("kept").and_then(|kept| kept.partition(0)).expect("a partition");
            assert_eq!((partition.leader_epoch, partition.partition_epoch), (1_007, 1_009));
            assert_eq!((image.image.producer_ids.next_producer_id, quorum.kraft_version()), (1 << 32, 1));
            assert!(quorum.is_only_voter() && quorum.leader_epoch() > 1_000_000);
        });
    }
}

#[test]
fn a_recovery_can_be_repeated_after_a_power_failure_at_any_point() {
    for changes in (0..).step_by(7) {
        let mut is_complete = false;
        simulate(changes, 0, async |cluster| {
            let survivor = lose_majority(cluster, false).await;
            cluster.nodes[survivor].disk.cut_power_after(changes, 100);
            is_complete = recover(cluster, survivor).await;
            cluster.nodes[survivor].disk.lose_power(&cluster.random);
            cluster.start(survivor).await.expect("a working disk");
            let quorum = cluster.quorum(survivor);
            assert!(quorum.is_only_voter() || !is_complete);
            assert!(!quorum.is_only_voter() || quorum.image().image.producer_ids.next_producer_id > 0);
            cluster.stop(survivor).await;
            assert!(recover(cluster, survivor).await);
        });
        if is_complete {
            return;
        }
    }
}

#[test]
fn a_node_with_newer_committed_records_than_the_leader_stops_and_keeps_them() {
    simulate(25, 0, async |cluster| {
        let survivor = lose_majority(cluster, true).await;
        assert!(recover(cluster, survivor).await);
        cluster.repair(survivor).await;
        for _ in 0..2 {
            cluster.repair(OBSERVER).await;
            let error = cluster.quorum(OBSERVER).caught_up().await.expect_err("the leader lacks a topic");
            assert!(matches!(error, QuorumError::Contradicted { .. }) && error.needs_new_log(), "{error}");
            cluster.stop(OBSERVER).await;
        }
        let settings = cluster.nodes[OBSERVER].settings.clone();
        let kept =
            cluster.open(OBSERVER, small_options(), |host, log_dir| Survivor::load(host, log_dir, settings).ok());
        assert!(has_topic(kept.await.expect("a working disk").image(), "lost"));
        set_log_aside(cluster, OBSERVER).await;
    });
}
