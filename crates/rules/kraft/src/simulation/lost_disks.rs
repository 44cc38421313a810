//! First starts, and voters that return with an empty disk and their old identity.

use std::panic::catch_unwind;

use super::cluster::{Cluster, Weather};
use super::disk::Disk;
use super::node::{Node, configured_voters, voter};
use super::scenarios::{FOR_EVER_MS, commit, until};
use crate::fault::Fault;
use crate::random::Random;
use crate::{Input, Settings};

fn cluster(voters: usize, seed: u64) -> Cluster {
    let create = |index, uptime_ms, seed| {
        let settings = Settings::new(voter(index as i32), configured_voters(0..voters as i32), voters);
        Node::new(settings, Disk::new(None), uptime_ms, seed)
    };
    Cluster::new(voters, Random::new(seed), false, create)
}

/// Returns a cluster whose voters have the same records, and the nodes with the leader first.
fn running<const VOTERS: usize>(fault: Option<Fault>) -> (Cluster, [usize; VOTERS]) {
    let mut cluster = cluster(VOTERS, 5);
    for node in cluster.nodes.iter_mut() {
        node.machine.fault = fault;
    }
    let (leader, _) = commit(&mut cluster);
    cluster.run_until(cluster.elapsed_ms + 1_000);
    (cluster, std::array::from_fn(|place| (leader + place) % VOTERS))
}

fn assert_no_leader(cluster: &mut Cluster) {
    for _ in 0..300 {
        cluster.run_until(cluster.elapsed_ms + 100);
        assert_eq!(cluster.any_leader(), None);
    }
}

#[test]
fn a_first_start_waits_for_all_voters_unless_a_node_allows_missing_voters() {
    let mut cluster = cluster(3, 5);
    cluster.crash(2, FOR_EVER_MS);
    assert_no_leader(&mut cluster);
    cluster.nodes[0].machine.settings.allows_missing_voters = true;
    assert_eq!(commit(&mut cluster).0, 0);
    cluster.restart(2);
    until(&mut cluster, |cluster| !cluster.nodes[2].machine.is_recovering());
    cluster.crash(0, FOR_EVER_MS);
    commit(&mut cluster);
}

/// Slow messages let several candidates run at once.
#[test]
fn a_first_start_completes_although_any_node_crashes_at_any_step() {
    for seed in 1..=600 {
        let mut cluster = cluster(3, seed);
        cluster.weather = Weather { latency_ms: [5, 300][seed as usize % 2], flush_ms: 5, ..Weather::default() };
        until(&mut cluster, |cluster| cluster.nodes.iter().any(|node| node.machine.election().epoch > 0));
        let step_ms = cluster.random.below(4 * cluster.weather.latency_ms + 20);
        cluster.run_until(cluster.elapsed_ms + step_ms);
        for node in (0..3).filter(|node| (seed / 2 % 7 + 1) >> node & 1 == 1) {
            cluster.crash(node, 100);
        }
        commit(&mut cluster);
    }
}

#[test]
fn an_empty_voter_and_an_outdated_voter_wait_for_the_third() {
    let (mut cluster, [leader, wiped, outdated]) = running(None);
    cluster.crash(outdated, FOR_EVER_MS);
    commit(&mut cluster);
    cluster.crash(leader, FOR_EVER_MS);
    cluster.wipe(wiped, 100);
    cluster.restart(outdated);
    assert_no_leader(&mut cluster);
    cluster.restart(leader);
    until(&mut cluster, |cluster| !cluster.nodes[wiped].machine.is_recovering());
}

#[test]
fn two_empty_voters_never_serve_with_or_without_the_third() {
    let (mut cluster, [survivor, first, second]) = running(None);
    cluster.crash(survivor, FOR_EVER_MS);
    for node in [first, second] {
        cluster.wipe(node, 100);
    }
    assert_no_leader(&mut cluster);
    cluster.restart(survivor);
    assert_no_leader(&mut cluster);
}

#[test]
fn a_candidate_of_the_first_election_does_not_resume_it_after_a_restart() {
    let mut cluster = cluster(3, 5);
    until(&mut cluster, |cluster| cluster.nodes.iter().any(|node| node.disk.load().election.is_some()));
    let candidate = (0..3).find(|node| cluster.nodes[*node].machine.election().epoch > 0).expect("a candidate");
    cluster.crash(candidate, FOR_EVER_MS);
    cluster.wipe((candidate + 1) % 3, 100);
    cluster.crash((candidate + 2) % 3, FOR_EVER_MS);
    cluster.run_until(cluster.elapsed_ms + 1_000);
    cluster.restart(candidate);
    assert_no_leader(&mut cluster);
    assert!(cluster.nodes[(candidate + 1) % 3].machine.is_recovering());
}

/// The empty voter has elected a new leader before, and now reaches only the deposed leader, whose quorum check is
/// slow.
fn return_to_deposed_leader(fault: Option<Fault>) {
    let (mut cluster, [deposed, first, second]) = running(fault);
    cluster.nodes[deposed].machine.settings.fetch_timeout_ms = 60_000;
    cluster.run_until(cluster.elapsed_ms + 1_000);
    let apart = |one, other| [(one, other), (other, one)];
    cluster.blocked = [apart(deposed, first), apart(deposed, second)].concat();
    until(&mut cluster, |cluster| [first, second].iter().any(|node| cluster.nodes[*node].machine.is_leader()));
    cluster.run_until(cluster.elapsed_ms + 1_000);
    let (leader, wiped) = if cluster.nodes[first].machine.is_leader() { (first, second) } else { (second, first) };
    cluster.blocked = [apart(leader, deposed), apart(leader, wiped)].concat();
    cluster.wipe(wiped, 100);
    for _ in 0..100 {
        cluster.write();
        cluster.run_until(cluster.elapsed_ms + 200);
    }
    assert!(cluster.nodes[wiped].disk.log.end() > 0, "the empty voter follows the deposed leader");
}

#[test]
fn a_deposed_leader_commits_nothing_with_an_empty_voter() {
    return_to_deposed_leader(None);
    for fault in [Fault::CountsFetchesWhileRecovering, Fault::TrustsLeaderAlone] {
        assert!(catch_unwind(|| return_to_deposed_leader(Some(fault))).is_err(), "{fault:?} does no harm");
    }
}

#[test]
fn two_of_five_voters_can_lose_their_disks_at_once() {
    let (mut cluster, [leader, first, second, ..]) = running::<5>(None);
    for node in [first, second] {
        cluster.wipe(node, 100);
    }
    cluster.run_until(cluster.elapsed_ms + 200);
    until(&mut cluster, |cluster| cluster.nodes.iter().all(|node| !node.machine.is_recovering()));
    cluster.crash(leader, FOR_EVER_MS);
    commit(&mut cluster);
}

#[test]
#[should_panic(expected = "CommittedRecordsLost")]
fn a_restarted_node_reports_a_leader_that_lacks_its_committed_records() {
    let (mut cluster, [survivor, first, second]) = running(None);
    for _ in 0..5 {
        _ = commit(&mut cluster);
    }
    cluster.crash(survivor, FOR_EVER_MS);
    cluster.invariants = Default::default();
    for node in [first, second] {
        cluster.nodes[node].settings.allows_missing_voters = true;
        cluster.wipe(node, 100);
    }
    let (leader, _) = commit(&mut cluster);
    // The survivor follows only a newer epoch.
    cluster.input(leader, Input::Resign);
    commit(&mut cluster);
    cluster.restart(survivor);
    cluster.run_until(cluster.elapsed_ms + 10_000);
}
