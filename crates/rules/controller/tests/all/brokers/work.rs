//! The work of a decision does not depend on the partitions that it leaves alone.

use controller::*;
use metadata::partition_visits;
use protocol::messages::*;

use crate::brokers::scenarios::{alive, cluster, fenced_at, leaving, start};
use crate::brokers::shell::{Shell, directory};

fn visits_of<T>(work: impl FnOnce() -> T) -> u64 {
    let before = partition_visits();
    work();
    partition_visits() - before
}

/// Only partition 0 has a replica on broker 1.
fn with_other_partitions(count: usize) -> Shell {
    let replicas: Vec<&[i32]> = [vec![&[1, 2][..]], vec![&[2, 3]; count]].concat();
    cluster(
        &replicas,
        &[("leader.imbalance.check.interval.seconds", "1"), ("unclean.leader.election.interval.ms", "1000")],
    )
}

fn assert_ignores_other_partitions<T>(work: impl Fn(&mut Shell) -> T) {
    let [few, many] = [1, 1_000].map(with_other_partitions).map(|mut shell| visits_of(|| work(&mut shell)));
    assert_eq!(few, many);
}

#[test]
fn a_repeated_heartbeat_reads_no_partition_in_any_state_of_its_broker() {
    let mut shell = with_other_partitions(10);
    let running = BrokerHeartbeatRequest { offline_log_dirs: vec![directory(3, 0)], ..alive(&shell, 3) };
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..alive(&shell, 1) };
    for request in [running, fenced, leaving(&shell, 2)] {
        assert!(visits_of(|| shell.heartbeat(&request)) > 0);
        assert_eq!(visits_of(|| assert!(!shell.heartbeat(&request).should_shut_down)), 0);
    }
}

#[test]
fn a_fence_a_restart_and_a_shutdown_read_only_the_partitions_of_their_broker() {
    assert_ignores_other_partitions(|shell| {
        shell.active.broker_died(1);
        assert_eq!(fenced_at(shell, 0), [1]);
        start(shell, 1, false);
        assert!(shell.heartbeat(&leaving(shell, 1)).should_shut_down);
    });
}

#[test]
fn periodic_elections_read_no_partition_with_its_preferred_leader() {
    assert_ignores_other_partitions(|shell| fenced_at(shell, 1_000));
}

#[test]
fn a_change_of_the_isr_reads_only_its_partition() {
    assert_ignores_other_partitions(|shell| {
        shell.alter(&shell.proposal(0, &[1]));
        assert_eq!(shell.partition(0).isr, [1]);
    });
}

#[test]
fn the_list_of_reassignments_reads_only_moving_partitions() {
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    assert_ignores_other_partitions(|shell| list_partition_reassignments(shell.image(), &request));
}
