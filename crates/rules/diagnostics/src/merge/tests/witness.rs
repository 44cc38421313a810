//! Two brokers, with node 3 as their witness, or with a takeover.

use super::outages::{active, report, text};
use super::*;

/// Topic "a" receives 1 MB a second in two partitions.
fn pair(in_sync: &[i32], partitions: u64, room_bytes: u64) -> Cluster {
    let mut cluster = Cluster { has_witness: true, ..Cluster::new() }.with_topic("a", &[5_000, 5_000]);
    cluster.contact.quorum = active(&[(1, true), (2, true), (3, true)]);
    cluster.broker(3).witness = Some(WitnessDisk { partitions, stored_bytes: partitions * GB, room_bytes });
    cluster.down.extend((!in_sync.contains(&2)).then_some(2));
    for partition in &mut cluster.topic("a").partitions {
        partition.leader = in_sync.contains(&1).then_some(1);
        partition.in_sync = in_sync.to_vec();
    }
    cluster
}

#[test]
fn an_idle_witness_is_no_broker_and_lasts_by_the_rate_of_the_protected_topics() {
    let sample = pair(&[1, 2], 0, 36 * GB).with_topic("loose", &[9_000]).after_minutes(1);
    assert_eq!(sample.problems, [Problem::SingleCopy { topics: 1, topic: "loose".into() }]);
    assert!(sample.can_stop_node() && sample.brokers.len() == 2);
    assert_eq!((report(&sample).partitions_without_spare, report(&sample).nodes[2].leads), (0, None));
    let witness = report(&sample).witness.unwrap();
    assert_eq!((witness.state, witness.lasts_ms), (WitnessState::Idle, Some(10 * HOUR_MS)));
    assert!(witness.summary[2].starts_with("It does not protect topic loose"));
    let stranger = Permissions { cluster: false, topic: &|name| name == "a", ..EVERYTHING };
    assert_eq!(report(&sample.visible_to(stranger)).witness.unwrap().summary, witness.summary[..1]);
}

#[test]
fn a_missing_broker_is_only_a_warning_while_the_witness_is_in_sync() {
    let sample = pair(&[1, 3], 2, 36 * GB).after_minutes(1);
    assert!(text(&sample).starts_with("Warning: Broker 2 is down") && text(&sample).contains("has the second copy"));
    assert!(report(&sample).clients_work.unwrap() && !sample.can_stop_node() && sample.totals.health.in_sync == 0);
}

#[test]
fn a_partition_that_the_witness_leads_has_no_leader() {
    let report = report(&pair(&[3], 2, GB).sample());
    assert!(
        !report.clients_work.unwrap()
            && report.problems[0].evidence[1].starts_with("Only the witness is in sync for 2")
    );
}

#[test]
fn a_full_witness_stops_clients_only_if_a_broker_is_missing() {
    let sample = pair(&[1, 2], 0, 0).sample();
    assert!(
        text(&sample).starts_with("Warning: Witness 3 is full")
            && sample.clients_work.unwrap()
            && !sample.can_stop_node()
    );
    for in_sync in [&[1, 3][..], &[1]] {
        let sample = pair(in_sync, 2, 0).sample();
        assert!(
            sample.problems.contains(&Problem::WitnessFull { witness: 3, partitions: 2 })
                && !sample.clients_work.unwrap()
        );
    }
}

#[test]
fn room_for_less_than_an_hour_is_critical_while_the_witness_is_needed() {
    assert!(text(&pair(&[1, 2], 0, GB).after_minutes(1)).starts_with("Warning: The disk of witness 3 lasts only"));
    assert_eq!(pair(&[1, 3], 2, GB).after_minutes(1).problems[0].severity(), Severity::Critical);
}

#[test]
fn a_dead_witness_is_a_single_warning_before_and_after_it_is_fenced() {
    let mut cluster = pair(&[1, 2], 0, GB);
    cluster.silent.insert(3);
    cluster.contact.unreachable = vec![3];
    let before = cluster.sample();
    cluster.down.insert(3);
    cluster.contact = Contact { quorum: active(&[(1, true), (2, true), (3, false)]), ..Contact::default() };
    for sample in [before, cluster.sample()] {
        assert!(
            text(&sample).starts_with("Warning: Witness 3 is away")
                && sample.clients_work.unwrap()
                && !sample.can_stop_node()
        );
    }
}

#[test]
fn a_minimum_of_replicas_above_the_brokers_is_a_problem_and_the_witness_does_not_count() {
    let mut cluster = pair(&[1, 2], 0, 36 * GB);
    cluster.replicas_min = 2;
    assert_eq!(cluster.sample().problems, []);

    cluster.replicas_min = 3;
    let sample = cluster.sample();
    assert_eq!(sample.problems, [Problem::NewTopicsRefused { replicas_min: 3, brokers: 2 }]);
    assert!(text(&sample).contains("--add-config yeoul.topic.replicas.min=2"), "{}", text(&sample));
}

#[test]
fn one_of_two_voters_can_take_over_and_then_awaits_the_replacement() {
    let mut cluster = Cluster::new();
    cluster.contact =
        Contact { quorum: Quorum::Absent(vec![(1, true), (2, false)]), unreachable: vec![2], ..Contact::default() };
    assert!(text(&cluster.sample()).contains("--take-over"));
    cluster.contact = Contact { quorum: active(&[(1, true)]), ..Contact::default() };
    cluster.is_taken_over = true;
    assert!(text(&cluster.sample()).contains("--replace") && !cluster.sample().can_stop_node());
}

#[test]
fn a_leader_behind_a_cut_link_works_while_it_reaches_the_controller() {
    let mut cluster = pair(&[1, 3], 2, 36 * GB);
    cluster.down.clear();
    cluster.silent.insert(1);
    cluster.contact.unreachable = vec![1];
    for is_alive in [true, false] {
        cluster.contact.quorum = active(&[(3, true), (1, is_alive), (2, true)]);
        assert_eq!(cluster.sample().clients_work, Some(is_alive));
    }
}

#[test]
fn no_node_can_stop_before_the_witness_has_its_space_back() {
    assert!(!pair(&[1, 2], 2, GB).sample().can_stop_node());
}

#[test]
fn a_silent_witness_delays_a_restart() {
    let mut cluster = pair(&[1, 2], 0, GB);
    cluster.silent.insert(3);
    assert!(!cluster.sample().can_stop_node());
}
