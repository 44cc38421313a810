//! Faults with a known result, in clusters of three voters with Kafka's default settings.

use super::cluster::Cluster;
use super::disk::Disk;
use super::node::{Node, voter};
use crate::messages::{AddVoterRequest, Request};
use crate::random::Random;
use crate::{Input, Settings, VoterSet};

pub const FOR_EVER_MS: u64 = u32::MAX as u64;

fn cluster() -> Cluster {
    cluster_with_observers(0)
}

fn cluster_with_observers(observers: usize) -> Cluster {
    let voters: VoterSet = (0..3).map(voter).collect();
    let create = |index, uptime_ms, seed| {
        let settings = Settings::new(voter(index as i32), VoterSet::default(), 3);
        Node::new(settings, Disk::new(Some(voters.clone())), uptime_ms, seed)
    };
    Cluster::new(3 + observers, Random::new(5), false, create)
}

/// Waits until a record is committed. Returns the leader and the waiting time in milliseconds.
pub fn commit(cluster: &mut Cluster) -> (usize, u64) {
    let begin_ms = cluster.elapsed_ms;
    let end = cluster.invariants.end();
    while cluster.invariants.end() == end {
        assert!(cluster.elapsed_ms < begin_ms + 60_000, "no record is committed");
        cluster.write();
        cluster.run_until(cluster.elapsed_ms + 10);
    }
    (cluster.any_leader().expect("a leader committed a record"), cluster.elapsed_ms - begin_ms)
}

#[test]
fn a_voter_that_loses_its_leader_does_not_depose_it() {
    let mut cluster = cluster();
    let (leader, _) = commit(&mut cluster);
    let epoch = cluster.nodes[leader].machine.election().epoch;
    let lonely = (leader + 1) % 3;
    cluster.blocked = vec![(leader, lonely), (lonely, leader)];
    cluster.run_until(cluster.elapsed_ms + 60_000);
    assert_eq!(commit(&mut cluster).0, leader);
    assert_eq!(cluster.nodes[leader].machine.election().epoch, epoch);
}

#[test]
fn a_dead_leader_has_a_successor_within_six_seconds() {
    let mut cluster = cluster();
    let (leader, _) = commit(&mut cluster);
    cluster.crash(leader, FOR_EVER_MS);
    let (successor, waiting_ms) = commit(&mut cluster);
    assert_ne!(successor, leader);
    assert!(waiting_ms < 6_000, "{waiting_ms} ms");
}

#[test]
fn voters_replace_a_silent_leader_soon_after_both_have_noticed_it() {
    // A delay near 100 ms lets both voters start at once.
    for delay_ms in (0..250).step_by(5) {
        let mut cluster = cluster();
        let (leader, _) = commit(&mut cluster);
        cluster.run_until(cluster.elapsed_ms + 100);
        cluster.blocked = (0..3).flat_map(|other| [(leader, other), (other, leader)]).collect();
        let others = Vec::from_iter((0..3).filter(|node| *node != leader));
        for (node, wait_ms) in [(others[1], delay_ms), (others[0], 400)] {
            cluster.input(node, Input::SilentLeader(Some(leader as i32)));
            cluster.run_until(cluster.elapsed_ms + wait_ms);
        }
        assert!(others.iter().any(|node| cluster.nodes[*node].machine.is_leader()), "{delay_ms} ms");
    }
}

#[test]
fn one_voter_with_a_wrong_report_of_silence_deposes_no_leader() {
    let mut cluster = cluster();
    let (leader, _) = commit(&mut cluster);
    cluster.run_until(cluster.elapsed_ms + 1_000);
    let election = cluster.nodes[leader].machine.election();
    cluster.input((leader + 1) % 3, Input::SilentLeader(Some(leader as i32)));
    cluster.run_until(cluster.elapsed_ms + 10_000);
    assert_eq!(cluster.nodes[leader].machine.election(), election);
}

#[test]
fn a_leader_that_resigns_has_a_successor_at_once() {
    let mut cluster = cluster();
    let (leader, _) = commit(&mut cluster);
    cluster.run_until(cluster.elapsed_ms + 1_000);
    cluster.input(leader, Input::Resign);
    let (successor, waiting_ms) = commit(&mut cluster);
    assert_ne!(successor, leader);
    assert!(waiting_ms < 200, "{waiting_ms} ms");
}

pub fn until(cluster: &mut Cluster, is_reached: impl Fn(&mut Cluster) -> bool) {
    let deadline_ms = cluster.elapsed_ms + 60_000;
    while !is_reached(cluster) {
        assert!(cluster.elapsed_ms < deadline_ms, "the cluster does not reach the next step");
        cluster.run_until(cluster.elapsed_ms + 1);
    }
}

#[test]
fn an_observer_with_the_newest_log_ends_the_deadlock_after_its_uncommitted_addition() {
    const OBSERVER: usize = 3;
    let mut cluster = cluster_with_observers(1);
    let (first, _) = commit(&mut cluster);
    cluster.run_until(cluster.elapsed_ms + 1_000);

    // Only the first leader has the record that adds the observer.
    cluster
        .request(first, Request::AddVoter(AddVoterRequest { voter: voter(OBSERVER as i32), ack_when_committed: true }));
    cluster.blocked = (0..=OBSERVER).map(|to| (first, to)).collect();
    until(&mut cluster, |cluster| cluster.nodes[first].machine.voters().len() == 4);
    cluster.run_until(cluster.elapsed_ms + 100);
    cluster.crash(first, FOR_EVER_MS);
    cluster.blocked.clear();

    // Only the observer receives the record of the second leader.
    until(&mut cluster, |cluster| cluster.any_leader().is_some());
    let second = cluster.any_leader().expect("a node leads");
    cluster.blocked = vec![(second, 3 - first - second)];
    until(&mut cluster, |cluster| cluster.nodes[OBSERVER].machine.log_end() == cluster.nodes[second].machine.log_end());
    cluster.crash(second, FOR_EVER_MS);

    // The third voter needs the vote of the first leader, which needs the vote of the observer.
    // Each log is older than the next.
    cluster.restart(first);
    until(&mut cluster, |cluster| cluster.any_leader().is_some_and(|leader| leader != OBSERVER));
    let (leader, _) = commit(&mut cluster);
    assert_eq!(cluster.nodes[leader].machine.voters().len(), 3);
}

#[test]
fn a_removed_controller_joins_again_only_after_its_restart() {
    let mut cluster = cluster();
    for node in &mut cluster.nodes {
        node.settings.auto_join = true;
        node.machine.settings.auto_join = true;
    }
    for distance_from_leader in [0, 1] {
        cluster.run_until(cluster.elapsed_ms + 10_000);
        let (leader, _) = commit(&mut cluster);
        let removed = (leader + distance_from_leader) % 3;
        cluster.request(leader, Request::RemoveVoter(voter(removed as i32).key));
        cluster.run_until(cluster.elapsed_ms + 30_000);
        assert!(!cluster.nodes[removed].machine.is_voter());
        cluster.crash(removed, 100);
        until(&mut cluster, |cluster| cluster.nodes[removed].machine.is_voter());
    }
}
