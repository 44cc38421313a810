//! Exact times, and the rules that Apache Kafka does not have.

use controller::*;
use metadata::LeaderRecovery;
use protocol::ErrorCode;
use protocol::messages::*;

use crate::brokers::shell::{Shell, directory, registration};

/// Three unfenced brokers at time 0, and a topic with `min.insync.replicas=2`.
pub fn cluster(replicas: &[&[i32]], settings: &[(&str, &str)]) -> Shell {
    let mut shell = Shell::new(&[settings, &[("min.insync.replicas", "2")]].concat());
    for id in 1..=3 {
        start(&mut shell, id, false);
    }
    shell.create(replicas);
    shell
}

fn three_replicas() -> Shell {
    cluster(&[&[1, 2, 3]], &[])
}

pub fn start(shell: &mut Shell, id: i32, is_clean: bool) {
    let request = registration(id, shell.next_offset as u64, if is_clean { shell.epoch(id) } else { -1 });
    assert_eq!(shell.register(&request).error_code, 0);
    assert!(!shell.heartbeat(&alive(shell, id)).is_fenced);
}

pub fn alive(shell: &Shell, broker_id: i32) -> BrokerHeartbeatRequest {
    let broker_epoch = shell.epoch(broker_id);
    let current_metadata_offset = shell.next_offset - 1;
    BrokerHeartbeatRequest { broker_id, broker_epoch, current_metadata_offset, ..Default::default() }
}

pub fn leaving(shell: &Shell, broker_id: i32) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest { want_shut_down: true, ..alive(shell, broker_id) }
}

/// Moves the clock and runs all ticks. Returns the brokers that they fenced.
pub fn fenced_at(shell: &mut Shell, uptime_ms: i64) -> Vec<i32> {
    shell.uptime_ms = uptime_ms;
    std::iter::from_fn(|| shell.is_tick_due().then(|| shell.tick())).flatten().collect()
}

#[test]
fn a_silent_broker_is_fenced_when_its_session_expires() {
    let mut shell = three_replicas();
    assert_eq!(fenced_at(&mut shell, 8999), []);
    shell.heartbeat(&alive(&shell, 3));
    shell.heartbeat(&BrokerHeartbeatRequest { broker_epoch: 0, ..alive(&shell, 1) });
    assert_eq!(fenced_at(&mut shell, 9000), [1, 2]);
    assert_eq!((shell.partition(0).leader, &shell.partition(0).elr[..]), (3, &[2][..]));
}

#[test]
fn a_broker_that_does_not_reconnect_is_fenced_after_half_a_second_and_can_register_again() {
    let mut shell = three_replicas();
    shell.active.connection_closed(1, 100);
    assert_eq!(fenced_at(&mut shell, 599), []);
    assert_eq!(shell.register(&registration(1, 99, -1)).error_code, ErrorCode::DuplicateBrokerRegistration.code());
    assert_eq!(fenced_at(&mut shell, 600), [1]);
    start(&mut shell, 1, true);
    assert_eq!(shell.partition(0).leader, 2);
}

#[test]
fn a_broker_that_reconnects_keeps_its_session_in_either_order_of_the_events() {
    let mut shell = three_replicas();
    shell.active.connection_closed(1, 0);
    shell.heartbeat_on(&alive(&shell, 1), HeartbeatConnection { id: 7, is_yeoul: true });
    shell.heartbeat_on(&alive(&shell, 1), HeartbeatConnection { id: 8, is_yeoul: true });
    shell.active.connection_closed(7, 0);
    assert_eq!(fenced_at(&mut shell, 8999), []);
}

#[test]
fn a_late_heartbeat_on_an_abandoned_connection_causes_no_fence() {
    let mut shell = three_replicas();
    shell.heartbeat_on(&alive(&shell, 1), HeartbeatConnection { id: 8, is_yeoul: true });
    shell.heartbeat_on(&alive(&shell, 1), HeartbeatConnection { id: 7, is_yeoul: true });
    shell.active.connection_closed(7, 0);
    assert_eq!(fenced_at(&mut shell, 8999), []);
}

#[test]
fn a_process_with_the_same_listeners_and_directories_replaces_a_disconnected_broker_at_once() {
    let is_accepted = |shell: &mut Shell, request: BrokerRegistrationRequest| {
        shell.active.detect_restart(shell.cluster.image(), &request);
        shell.register(&request).error_code == 0
    };
    let mut shell = three_replicas();
    let same = || registration(1, 99, -1);
    assert!(!is_accepted(&mut shell, same()));
    shell.change_controller();
    assert!(!is_accepted(&mut shell, BrokerRegistrationRequest { log_dirs: vec![directory(9, 0)], ..same() }));
    assert!(!is_accepted(&mut shell, BrokerRegistrationRequest { listeners: vec![Default::default()], ..same() }));
    assert!(is_accepted(&mut shell, same()));
    assert_eq!(shell.partition(0).leader, 2);
}

#[test]
fn a_closed_connection_of_apache_kafka_is_no_evidence_of_death() {
    let mut shell = three_replicas();
    shell.heartbeat_on(&alive(&shell, 1), HeartbeatConnection { id: 7, is_yeoul: false });
    shell.active.connection_closed(7, 0);
    assert_eq!(fenced_at(&mut shell, 8999), []);
}

#[test]
fn brokers_that_disconnect_within_a_second_keep_their_sessions() {
    for (second_ms, expected) in [(499, &[][..]), (1000, &[1]), (1001, &[1, 2])] {
        let mut shell = three_replicas();
        shell.active.connection_closed(1, 0);
        shell.active.connection_closed(2, second_ms);
        assert_eq!(fenced_at(&mut shell, 8999), expected);
    }
}

#[test]
fn a_broker_that_disconnects_after_its_shutdown_does_not_hide_a_death() {
    let mut shell = three_replicas();
    assert!(shell.heartbeat(&leaving(&shell, 3)).should_shut_down);
    shell.active.connection_closed(3, 0);
    shell.active.connection_closed(1, 0);
    assert_eq!(fenced_at(&mut shell, 500), [1]);
}

#[test]
fn a_new_controller_fences_the_dead_leader_at_once_and_gives_other_brokers_a_full_session() {
    let mut shell = three_replicas();
    shell.uptime_ms = 8000;
    shell.change_controller();
    shell.active.broker_died(2);
    assert_eq!([8000, 16_999, 17_000].map(|ms| fenced_at(&mut shell, ms)), [vec![2], vec![], vec![1, 3]]);
}

#[test]
fn a_new_controller_unfences_only_a_broker_that_has_read_its_registration() {
    let mut shell = three_replicas();
    let current_metadata_offset = shell.register(&registration(4, 99, -1)).broker_epoch - 1;
    shell.change_controller();
    assert!(shell.heartbeat(&BrokerHeartbeatRequest { current_metadata_offset, ..alive(&shell, 4) }).is_fenced);
    assert!(!shell.heartbeat(&alive(&shell, 4)).is_fenced);
}

#[test]
fn the_controller_repeats_decisions_that_the_log_rejected() {
    let mut shell = three_replicas();
    shell.active.broker_died(2);
    for loses in [|_: &MetadataRecord| true, |_: &MetadataRecord| false] {
        shell.loses = loses;
        assert_eq!(shell.tick(), Some(2));
        assert!(!shell.heartbeat(&leaving(&shell, 1)).should_shut_down);
    }
    assert_eq!(shell.partition(0).isr, [3]);
}

#[test]
fn a_new_incarnation_never_continues_a_leader_epoch_even_without_a_fence() {
    for is_clean in [true, false] {
        let mut shell = three_replicas();
        shell.alter(&shell.proposal(0, &[1]));
        shell.active.broker_died(1);
        start(&mut shell, 1, is_clean);
        assert_eq!((shell.partition(0).leader, shell.partition(0).leader_epoch), (2, 1));
        assert_eq!(shell.partition(0).elr.contains(&1), is_clean);
    }
}

#[test]
fn after_a_power_failure_of_all_brokers_the_election_is_clean_only_with_previous_epochs() {
    for (is_clean, expected) in [(true, (2, LeaderRecovery::Recovered)), (false, (3, LeaderRecovery::Recovering))] {
        let mut shell = three_replicas();
        shell.change_controller();
        assert_eq!(fenced_at(&mut shell, 9000), [1, 2, 3]);
        for id in 1..=3 {
            start(&mut shell, id, is_clean);
        }
        assert_eq!((shell.partition(0).leader, shell.partition(0).leader_recovery), expected);
    }
}

#[test]
fn an_unfenced_registration_from_a_snapshot_of_apache_kafka_proves_no_older_epoch() {
    let mut shell = three_replicas();
    assert_eq!(fenced_at(&mut shell, 9000), [1, 2, 3]);
    let epoch = shell.epoch(2);
    assert_eq!(shell.register(&registration(2, 98, epoch)).error_code, 0);
    let registered = RegisterBrokerRecord::clone(shell.image().cluster.broker(2).unwrap());
    shell.cluster.apply(&[RegisterBrokerRecord { fenced: false, ..registered }.into()]);
    let features = &shell.image().cluster.broker(2).unwrap().features;
    assert!(features.iter().all(|feature| !feature.name.starts_with(metadata::CLEAN_SINCE)));
}

#[test]
fn the_epoch_before_a_registration_keeps_a_replica_eligible_until_the_broker_is_unfenced() {
    for (is_unfenced, has_records, is_eligible) in [(false, true, true), (true, true, false), (false, false, false)] {
        let mut shell = three_replicas();
        assert_eq!(fenced_at(&mut shell, 9000), [1, 2, 3]);
        let epoch = shell.epoch(2);
        for incarnation in [97, 98, 98] {
            assert_eq!(shell.register(&registration(2, incarnation, epoch)).error_code, 0);
            shell.change_controller();
        }
        shell.heartbeat(&BrokerHeartbeatRequest { want_fence: !is_unfenced, ..alive(&shell, 2) });
        fenced_at(&mut shell, 18_000);
        assert_eq!(shell.register(&registration(2, 99, if has_records { epoch } else { -1 })).error_code, 0);
        assert_eq!(shell.partition(0).elr.contains(&2), is_eligible);
        assert!(shell.partition(0).elr.contains(&3));
    }
}

#[test]
fn a_partition_with_one_replica_changes_only_if_its_directory_is_missing() {
    let mut shell = cluster(&[&[1]], &[]);
    shell.assign(1);
    let before = shell.partition(0).clone();
    fenced_at(&mut shell, 300_000);
    start(&mut shell, 1, false);
    assert!(shell.heartbeat(&leaving(&shell, 1)).should_shut_down);
    assert_eq!(*shell.partition(0), before);
    shell.register(&BrokerRegistrationRequest { log_dirs: vec![directory(1, 1)], ..registration(1, 99, -1) });
    shell.heartbeat(&alive(&shell, 1));
    assert_eq!(shell.partition(0).leader, -1);
}

#[test]
fn a_heartbeat_that_unfences_a_broker_does_not_elect_it_in_a_failed_directory() {
    let mut shell = three_replicas();
    shell.assign(3);
    fenced_at(&mut shell, 9000);
    let before = shell.partition(0).clone();
    let failed = BrokerHeartbeatRequest { offline_log_dirs: vec![directory(3, 0)], ..alive(&shell, 3) };
    assert!(!shell.heartbeat(&failed).is_fenced);
    assert_eq!(*shell.partition(0), before);
}

#[test]
fn a_replica_that_is_created_again_after_its_directory_failed_is_not_eligible() {
    let mut shell = cluster(&[&[1, 2]], &[]);
    shell.assign(1);
    shell.heartbeat(&BrokerHeartbeatRequest { offline_log_dirs: vec![directory(1, 0)], ..alive(&shell, 1) });
    let epoch = shell.epoch(1);
    let assignment = Assignment { topic_id: shell.topic().id, partition: 0, directory: directory(1, 1) };
    shell.run(|_, context, _| assign_replicas_to_dirs(context, &assignment_request(1, epoch, vec![assignment])));
    shell.heartbeat(&leaving(&shell, 2));
    assert_eq!((shell.partition(0).leader, &shell.partition(0).elr[..]), (-1, &[2][..]));
}

#[test]
fn a_broker_without_online_directories_stays_fenced() {
    let mut shell = three_replicas();
    let failed =
        BrokerHeartbeatRequest { offline_log_dirs: vec![directory(1, 0), directory(1, 1)], ..alive(&shell, 1) };
    assert!((0..2).all(|_| shell.heartbeat(&failed).is_fenced));
    assert_eq!(shell.partition(0).leader, 2);
}

#[test]
fn the_second_proposal_for_a_partition_in_one_request_is_stale() {
    let mut shell = three_replicas();
    let mut request = shell.proposal(0, &[1]);
    request.topics.extend(shell.proposal(0, &[1, 2]).topics);
    let response = shell.run(|_, context, _| alter_partition(context, &request));
    assert_eq!(response.topics[1].partitions[0].error_code, ErrorCode::InvalidUpdateVersion.code());
    assert_eq!(shell.partition(0).isr, [1]);
}

#[test]
fn an_unknown_recovery_state_and_too_many_directories_are_invalid() {
    let mut shell = three_replicas();
    let mut request = shell.proposal(0, &[1]);
    request.topics[0].partitions[0].leader_recovery_state = 7;
    let response = shell.run(|_, context, _| alter_partition(context, &request));
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::InvalidRequest.code());
    let request = BrokerHeartbeatRequest { offline_log_dirs: vec![directory(1, 0); 1025], ..alive(&shell, 1) };
    assert_eq!(shell.heartbeat(&request).error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn old_metadata_versions_need_a_new_leader_epoch_for_a_smaller_isr() {
    for (feature_level, leader_epoch) in [(11, 1), (12, 0)] {
        let mut shell = three_replicas();
        shell.cluster.apply(&[FeatureLevelRecord { name: metadata::METADATA_VERSION.into(), feature_level }.into()]);
        shell.alter(&shell.proposal(0, &[1, 2]));
        assert_eq!(shell.partition(0).leader_epoch, leader_epoch);
    }
}

#[test]
fn periodic_elections_move_a_thousand_leaders_at_a_time_if_they_are_enabled() {
    for (enabled, expected) in [("true", [0, 1000, 1001]), ("false", [0, 0, 0])] {
        let settings = [("auto.leader.rebalance.enable", enabled), ("leader.imbalance.check.interval.seconds", "1")];
        let mut shell = cluster(&[&[1, 2][..]; 1001], &settings);
        shell.active.broker_died(1);
        start(&mut shell, 1, true);
        for number in 0..1001 {
            shell.alter(&shell.proposal(number, &[1, 2]));
        }
        let moved = [999, 1000, 1100].map(|uptime_ms| {
            fenced_at(&mut shell, uptime_ms);
            shell.topic().partitions().filter(|(_, partition)| partition.leader == 1).count()
        });
        assert_eq!(moved, expected);
    }
}

#[test]
fn a_replica_withdraws_from_the_isr_only_while_enough_others_remain() {
    let withdraw = |shell: &mut Shell, broker_id| {
        let partitions = Vec::from_iter(withdrawal(broker_id, 0, &shell.partition(0).clone()));
        let topics = vec![alter_partition_request::TopicData { topic_id: shell.topic().id, partitions }];
        shell.alter(&AlterPartitionRequest { broker_id, broker_epoch: shell.epoch(broker_id), topics });
        (shell.partition(0).leader, shell.partition(0).isr.clone())
    };
    let mut shell = three_replicas();
    let leader_epoch = shell.partition(0).leader_epoch;
    assert_eq!(withdraw(&mut shell, 2), (1, vec![1, 3]));
    assert_eq!(shell.partition(0).leader_epoch, leader_epoch + 1);
    let mut shell = three_replicas();
    assert_eq!(withdraw(&mut shell, 1), (2, vec![2, 3]));
    assert_eq!(withdraw(&mut shell, 2), (2, vec![2, 3]));
}

#[test]
fn replicas_that_report_a_loss_cannot_be_elected_except_the_last() {
    let mut shell = three_replicas();
    for (broker_id, isr) in [(1, vec![2, 3]), (2, vec![3])] {
        let partitions = Vec::from_iter(controller::loss_report(broker_id, 0, shell.partition(0)));
        let topics = vec![alter_partition_request::TopicData { topic_id: shell.topic().id, partitions }];
        shell.alter(&AlterPartitionRequest { broker_id, broker_epoch: shell.epoch(broker_id), topics });
        let new = shell.partition(0);
        assert_eq!((new.leader, &new.isr, new.elr.len()), (isr[0], &isr, 0));
    }
    assert!((1..=3).all(|id| controller::loss_report(id, 0, shell.partition(0)).is_none()));
}

#[test]
fn only_the_leader_renews_its_epoch_and_a_repeated_request_changes_nothing() {
    let mut shell = three_replicas();
    let old = shell.partition(0).clone();
    for (broker_id, renewals) in [(2, 0), (1, 1), (1, 1)] {
        let partitions = vec![controller::epoch_renewal(0, &old)];
        let topics = vec![alter_partition_request::TopicData { topic_id: shell.topic().id, partitions }];
        shell.alter(&AlterPartitionRequest { broker_id, broker_epoch: shell.epoch(broker_id), topics });
        let new = shell.partition(0);
        assert_eq!((new.leader, &new.isr, new.leader_epoch), (1, &old.isr, old.leader_epoch + renewals));
    }
}

#[test]
fn leaders_cannot_count_on_a_renewal_beside_an_unknown_or_older_controller_or_apache_kafka() {
    let mut shell = three_replicas();
    assert!(!controller::can_renew_epochs(shell.image()));
    let steps = [(8, None), (9, Some("yeoul.")), (9, Some("yeoul.epoch.renewals")), (9, None)];
    for (controller_id, missing) in steps {
        shell.run(|_, context, _| {
            let mut features = controller::controller_features(context.config);
            features.retain(|it| missing.is_none_or(|prefix| !it.name.starts_with(prefix)));
            let request =
                protocol::messages::ControllerRegistrationRequest { controller_id, features, ..Default::default() };
            controller::controller_registration(context.image, &request)
        });
        assert_eq!(controller::can_renew_epochs(shell.image()), missing.is_none(), "without {missing:?}");
    }
}

#[test]
fn a_single_replica_that_moves_while_its_broker_is_away_keeps_its_records() {
    let mut shell = cluster(&[&[1]], &[("unclean.leader.election.enable", "true")]);
    shell.heartbeat(&leaving(&shell, 1));
    shell.reassign(&[Some(&[2])]);
    assert_eq!((shell.partition(0).leader, &shell.partition(0).elr[..]), (-1, &[1][..]));
    start(&mut shell, 1, true);
    shell.alter(&shell.proposal(0, &[1, 2]));
    assert_eq!((shell.partition(0).leader, &shell.partition(0).replicas[..]), (2, &[2][..]));
}

#[test]
fn a_later_target_in_the_same_request_replaces_the_earlier_target() {
    for target in [&[1, 2][..], &[1, 2, 3], &[3, 1]] {
        let mut shell = cluster(&[&[1, 2]], &[]);
        shell.reassign(&[Some(&[2, 3]), Some(target)]);
        shell.alter(&shell.proposal(0, &[1, 2, 3]));
        assert_eq!((&shell.partition(0).replicas[..], shell.partition(0).is_reassigning()), (target, false));
    }
}

#[test]
fn an_unclean_cancellation_needs_permission_and_waits_for_the_first_replica() {
    let mut shell = cluster(&[&[1]], &[]);
    shell.configure("min.insync.replicas", 1);
    shell.reassign(&[Some(&[2, 3])]);
    shell.alter(&shell.proposal(0, &[1, 2]));
    shell.heartbeat(&BrokerHeartbeatRequest { want_fence: true, ..alive(&shell, 1) });
    assert_eq!(shell.reassign(&[None]), ErrorCode::InvalidReplicaAssignment);
    shell.configure("unclean.leader.election.enable", true);
    assert_eq!((shell.reassign(&[None]), shell.partition(0).leader), (ErrorCode::None, -1));
    shell.configure("unclean.leader.election.enable", false);
    shell.heartbeat(&alive(&shell, 1));
    assert_eq!((shell.partition(0).leader, &shell.partition(0).replicas[..]), (1, &[1][..]));
}

#[test]
fn a_reassignment_keeps_an_old_replica_that_the_minimum_isr_needs() {
    let mut shell = cluster(&[&[1, 2]], &[]);
    shell.reassign(&[Some(&[2, 3])]);
    shell.alter(&shell.proposal(0, &[1, 3]));
    assert_eq!(shell.partition(0).isr, [1, 3]);
    shell.heartbeat(&leaving(&shell, 1));
    assert_eq!(shell.partition(0).elr, [1]);
    shell.alter(&shell.proposal(0, &[2, 3]));
    assert_eq!(shell.partition(0).replicas, [2, 3]);
}

#[test]
fn the_election_of_the_only_target_completes_a_reassignment() {
    let mut shell = cluster(&[&[2, 1]], &[]);
    shell.heartbeat(&leaving(&shell, 1));
    shell.reassign(&[Some(&[1])]);
    shell.heartbeat(&leaving(&shell, 2));
    start(&mut shell, 1, true);
    let partition = shell.partition(0);
    assert_eq!((partition.leader, &partition.replicas[..], &partition.elr[..]), (1, &[1][..], &[][..]));
}

#[test]
fn the_fenced_replicas_of_a_new_partition_are_eligible_only_if_it_cannot_commit() {
    for (min_insync_replicas, elr, leader) in [("2", &[2, 3][..], 2), ("1", &[], -1)] {
        let mut shell = Shell::new(&[("min.insync.replicas", min_insync_replicas)]);
        for id in 1..=3 {
            start(&mut shell, id, false);
        }
        assert_eq!(fenced_at(&mut shell, 9000), [1, 2, 3]);
        start(&mut shell, 1, true);
        shell.create(&[&[1, 2, 3]]);
        assert_eq!(shell.partition(0).elr, elr);
        assert_eq!(fenced_at(&mut shell, 18_000), [1]);
        start(&mut shell, 2, true);
        assert_eq!(shell.partition(0).leader, leader);
    }
}
