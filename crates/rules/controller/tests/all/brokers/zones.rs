//! Brokers in two zones, and witnesses in a third: `docs/internals/decisions/replication.md#two-zones`.

use controller::*;
use metadata::WITNESS_VERSION;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::*;

use crate::brokers::bad_machines::fence;
use crate::brokers::scenarios::{leaving, start};
use crate::brokers::shell::{SECOND_WITNESS as V, Shell, WITNESS as W, registration};
use crate::brokers::witness::{expect, propose, restart, unregister, withdraw};

/// Starts these nodes. Odd brokers are in zone a, and even brokers in zone b.
fn started(ids: &[i32], settings: &[(&str, &str)]) -> Shell {
    let mut shell = Shell::new(&[settings, &[("min.insync.replicas", "2")]].concat());
    let racks = (1..=10).map(|id| (id, if id % 2 == 1 { "a" } else { "b" }));
    shell.racks = racks.chain([(W, "c"), (V, "c")]).collect();
    for id in ids {
        start(&mut shell, *id, false);
    }
    shell
}

fn with_partition(replicas: &[i32]) -> Shell {
    let mut shell = started(&[1, 2, 3, 4, W], &[]);
    shell.create(&[replicas]);
    shell
}

/// Zone a has two replicas, and zone b has just failed.
fn without_zone_b() -> Shell {
    let mut shell = with_partition(&[1, 2, 3]);
    assert!(fence(&mut shell, 2));
    shell
}

fn create(shell: &mut Shell, num_partitions: i32, replication_factor: i16) -> ErrorCode {
    let topic = CreatableTopic { name: "t".into(), num_partitions, replication_factor, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    shell.run(|_, context, _| create_topics(context, &request)).topics[0].error_code.into()
}

fn is_in_both_zones(replicas: &[i32]) -> bool {
    [0, 1].iter().all(|zone| replicas.iter().any(|id| id % 2 == *zone))
}

#[test]
fn two_brokers_of_one_zone_need_the_witness_until_the_other_zone_returns() {
    let mut shell = without_zone_b();
    expect(&shell, 1, &[1, 3], &[2]);
    propose(&mut shell, &[1, 3, W]);
    expect(&shell, 1, &[1, 3, W], &[]);

    assert!(fence(&mut shell, 1) && fence(&mut shell, 3));
    expect(&shell, W, &[W], &[3]);
    restart(&mut shell, 2, true);
    propose(&mut shell, &[W, 2]);
    expect(&shell, 2, &[W, 2], &[]);

    restart(&mut shell, 1, true);
    let epoch = shell.partition(0).leader_epoch;
    propose(&mut shell, &[2, 1, W]);
    expect(&shell, 2, &[2, 1], &[]);
    assert_eq!(shell.partition(0).leader_epoch, epoch + 1);
}

#[test]
fn zones_do_not_count_without_a_witness_or_if_all_replicas_share_one() {
    let mut shell = started(&[1, 2, 3], &[]);
    shell.create(&[&[1, 2, 3]]);
    assert!(fence(&mut shell, 2));
    expect(&shell, 1, &[1, 3], &[]);

    let mut shell = started(&[1, 3, W], &[]);
    shell.create(&[&[1, 3]]);
    assert_eq!(shell.image().cluster.copies_in_sync(shell.partition(0)), 2);
}

#[test]
fn the_only_replica_of_a_zone_withdraws_only_with_a_witness() {
    assert!(withdraw(&mut with_partition(&[1, 2, 3]), 2));
    let mut shell = with_partition(&[1, 2, 3]);
    assert!(fence(&mut shell, W));
    assert!(!withdraw(&mut shell, 2) && withdraw(&mut shell, 3));
}

#[test]
fn a_full_witness_keeps_the_second_zone_of_the_records() {
    let mut shell = without_zone_b();
    propose(&mut shell, &[1, 3, W]);
    assert!(withdraw(&mut shell, W));
    expect(&shell, 1, &[1, 3], &[W]);
    assert!(!unregister(&mut shell, W));
}

#[test]
fn no_replica_stays_eligible_when_its_leader_may_commit_without_it() {
    let mut shell = without_zone_b();
    assert!(unregister(&mut shell, W));
    expect(&shell, 1, &[1, 3], &[]);

    let mut shell = without_zone_b();
    let epoch = shell.partition(0).leader_epoch;
    shell.racks.insert(2, "a");
    restart(&mut shell, 2, true);
    expect(&shell, 1, &[1, 3], &[]);
    assert_eq!(shell.partition(0).leader_epoch, epoch + 1, "the leader learns of its new neighbor");
}

#[test]
fn a_move_keeps_the_old_replica_until_the_target_is_in_sync_in_both_zones() {
    let mut shell = with_partition(&[1, 2, 4]);
    propose(&mut shell, &[1, 4]);
    assert_eq!(shell.reassign(&[Some(&[1, 3, 2])]), ErrorCode::None);
    propose(&mut shell, &[1, 4, 3]);
    assert_eq!(shell.partition(0).removing_replicas, [4]);
    propose(&mut shell, &[1, 4, 3, 2]);
    assert_eq!(shell.partition(0).replicas, [1, 3, 2]);

    assert_eq!(shell.reassign(&[Some(&[1, 3])]), ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn new_and_added_partitions_have_a_replica_in_each_zone_in_any_state_of_zone_b() {
    let states: [fn(&mut Shell, i32); 3] =
        [|_, _| {}, |shell, id| assert!(fence(shell, id)), |shell, id| _ = shell.heartbeat(&leaving(shell, id))];
    for brokers in [2, 3, 4, 6, 10] {
        for leave in states {
            let mut shell = started(&Vec::from_iter((1..=brokers).chain([W])), &[]);
            for id in (2..=brokers).step_by(2) {
                leave(&mut shell, id);
            }
            assert_eq!(create(&mut shell, 12, -1), ErrorCode::None);
            let topic = create_partitions_request::CreatePartitionsTopic {
                name: "t".into(),
                count: 25,
                assignments: None,
                ..Default::default()
            };
            let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
            shell.run(|_, context, _| create_partitions(context, &request));

            assert_eq!(internal_replication_factor(&shell.cluster.config, &shell.image().cluster), 2);
            for number in 0..25 {
                let replicas = &shell.partition(number).replicas;
                assert!(replicas.len() == 2 && is_in_both_zones(replicas), "{brokers} brokers: {replicas:?}");
            }
        }
    }
}

#[test]
fn other_clusters_keep_three_replicas() {
    let default_of = |shell: &Shell| default_replication_factor(&shell.cluster.config, shell.image());
    assert_eq!(default_of(&started(&[1, 2, 3, 4], &[])), 3);

    let mut shell = started(&[1, 2, W], &[]);
    shell.racks.insert(3, "d");
    start(&mut shell, 3, false);
    assert_eq!(default_of(&shell), 3);
}

/// Only zone a and the witness have started, and the files name three controllers.
fn in_one_zone() -> Shell {
    started(&[1, 3, W], &[("controller.quorum.bootstrap.servers", "a:9093,b:9093,c:9093")])
}

fn make_controller(shell: &mut Shell, controller_id: i32) {
    let record = RegisterControllerRecord { controller_id, ..Default::default() };
    shell.run(|_, _, _| Decision { records: vec![record.clone().into()], reply: () });
}

#[test]
fn a_cluster_in_one_zone_places_partitions_if_it_has_separate_controllers_or_is_not_new() {
    assert_eq!(create(&mut in_one_zone(), 1, 2), ErrorCode::None);

    let mut shell = in_one_zone();
    make_controller(&mut shell, 1);
    shell.create(&[&[1, 3]]);
    let topic = CreatableTopic { name: "next".into(), num_partitions: 1, replication_factor: 2, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    assert_eq!(shell.run(|_, context, _| create_topics(context, &request)).topics[0].error_code, 0);
}

#[test]
fn a_new_cluster_places_no_partition_before_its_second_zone_has_started() {
    let mut shell = in_one_zone();
    make_controller(&mut shell, 1);
    assert_eq!(create(&mut shell, 1, 2), ErrorCode::InvalidReplicationFactor);
    start(&mut shell, 2, false);
    assert_eq!(create(&mut shell, 1, 2), ErrorCode::None);
}

#[test]
fn witnesses_share_the_partitions_and_stand_in_unless_the_absent_one_has_records() {
    let mut shell = started(&[1, 2, 3, 4, W, V], &[]);
    shell.create(&[&[1, 2], &[2, 3], &[3, 4], &[4, 1]]);
    let assigned =
        |shell: &Shell| [0, 1, 2, 3].map(|it| shell.image().cluster.assigned_witness(shell.partition(it)).unwrap());
    assert_eq!(assigned(&shell), [W, V, W, V]);
    assert_eq!(shell.image().features.level(WITNESS_VERSION), 2);

    propose(&mut shell, &[1]);
    assert_eq!(propose(&mut shell, &[1, V]), ErrorCode::InvalidRequest);
    propose(&mut shell, &[1, W]);
    assert!(fence(&mut shell, W));
    assert_eq!(assigned(&shell), [W, V, V, V]);
    assert_eq!(propose(&mut shell, &[1, V]), ErrorCode::InvalidRequest);

    assert!(!unregister(&mut shell, W) && unregister(&mut shell, V));
    assert_eq!(shell.image().features.level(WITNESS_VERSION), 1);
}

#[test]
fn an_older_broker_has_no_zone_and_excludes_a_second_witness() {
    let mut shell = started(&[1, 2, W], &[]);
    let mut older = registration(3, 1, -1);
    older.features.iter_mut().find(|feature| feature.name == WITNESS_VERSION).unwrap().max_supported_version = 1;
    assert_eq!(shell.register(&older).error_code, 0);
    assert_eq!([1, 3].map(|id| shell.image().cluster.zone(id)), [Some("a"), None]);
    assert_eq!(shell.register(&registration(V, 1, -1)).error_code, ErrorCode::InvalidRegistration.code());
}

#[test]
fn the_brokers_of_a_lost_zone_are_silent_although_they_are_many_and_share_partitions() {
    let mut shell = started(&Vec::from_iter((1..=10).chain([W])), &[]);
    assert_eq!(create(&mut shell, 30, 3), ErrorCode::None);
    let mut detector = FailureDetector::new(W);
    detector.follow(shell.image(), W);
    for _ in 0..8 {
        detector.next_round(shell.image());
        for id in [1, 3, 5, 7, 9] {
            let suspects = detector.received(id, &[]).unwrap();
            detector.received(id, &suspects);
        }
    }
    assert_eq!(detector.silent_brokers(shell.image()), [2, 4, 6, 8, 10]);
}
