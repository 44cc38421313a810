//! Replicas that ask for another leader, brokers with a hanging disk, and partitions that have lost all replicas.

use controller::*;
use metadata::DirectoryId;
use protocol::ErrorCode;
use protocol::messages::*;
use replica::LeaderMove;
use replica::MoveReason::{self, LacksRecords, Unfit, Unreachable};

use crate::brokers::scenarios::{alive, cluster, fenced_at, start};
use crate::brokers::shell::{Shell, directory, registration};

fn request(shell: &Shell, broker_id: i32, reason: MoveReason) -> AlterPartitionRequest {
    let metadata::Partition { leader_epoch, partition_epoch, .. } = *shell.partition(0);
    let partitions = vec![leader_move(0, LeaderMove { reason, successor: None, leader_epoch, partition_epoch })];
    let topics = vec![alter_partition_request::TopicData { topic_id: shell.topic().id, partitions }];
    AlterPartitionRequest { broker_id, broker_epoch: shell.epoch(broker_id), topics }
}

fn send(shell: &mut Shell, request: &AlterPartitionRequest) -> ErrorCode {
    assert!(moves_leaders(request));
    let response = shell.run(|active, context, arrival| active.move_leaders(context, request, arrival.uptime_ms));
    response.topics[0].partitions[0].error_code.into()
}

pub fn ask(shell: &mut Shell, broker_id: i32, reason: MoveReason) -> bool {
    send(shell, &request(shell, broker_id, reason)) == ErrorCode::None
}

pub fn state(shell: &Shell) -> (i32, &[i32], &[i32]) {
    (shell.partition(0).leader, &shell.partition(0).isr, &shell.partition(0).elr)
}

/// Broker 1 leads alone. Broker 3 has left the ISR first, so only broker 2 is in the ELR.
fn lone_leader() -> Shell {
    let mut shell = cluster(&[&[1, 2, 3]], &[]);
    shell.alter(&shell.proposal(0, &[1, 2]));
    shell.alter(&shell.proposal(0, &[1]));
    shell
}

pub fn fence(shell: &mut Shell, broker_id: i32) -> bool {
    shell.heartbeat(&BrokerHeartbeatRequest { want_fence: true, ..alive(shell, broker_id) }).is_fenced
}

#[test]
fn a_damaged_leader_can_hand_over_right_after_another_move_and_again_after_ten_seconds() {
    let mut shell = cluster(&[&[1, 2, 3]], &[("broker.session.timeout.ms", "9000000")]);
    let hand_over = |shell: &mut Shell, successor| {
        let metadata::Partition { leader, leader_epoch, partition_epoch, .. } = *shell.partition(0);
        let mut request = request(shell, leader, Unfit);
        let wish = LeaderMove { reason: Unfit, successor: Some(successor), leader_epoch, partition_epoch };
        request.topics[0].partitions = vec![leader_move(0, wish)];
        send(shell, &request)
    };
    assert!(ask(&mut shell, 1, Unfit));
    assert_eq!(hand_over(&mut shell, 3), ErrorCode::None);
    assert_eq!(hand_over(&mut shell, 2), ErrorCode::ThrottlingQuotaExceeded);
    fenced_at(&mut shell, 10_000);
    assert_eq!(hand_over(&mut shell, 2), ErrorCode::None);
}

#[test]
fn a_leader_that_lacks_records_loses_its_eligibility_and_the_other_replicas_keep_theirs() {
    let mut shell = cluster(&[&[1, 2, 3]], &[]);
    assert!(ask(&mut shell, 3, LacksRecords));
    assert_eq!(state(&shell), (3, &[3][..], &[2][..]));
    assert!(!ask(&mut shell, 1, LacksRecords));
    assert!(ask(&mut shell, 2, LacksRecords));
    assert_eq!(state(&shell), (2, &[2][..], &[][..]));
}

#[test]
fn a_late_request_moves_no_leader() {
    let mut shell = lone_leader();
    let late = request(&shell, 2, LacksRecords);
    shell.alter(&shell.proposal(0, &[1, 2]));
    assert_eq!(send(&mut shell, &late), ErrorCode::InvalidUpdateVersion);
}

#[test]
fn an_unreachable_leader_stays_eligible_and_is_replaced_only_if_the_others_can_commit() {
    assert!(!ask(&mut cluster(&[&[1, 2, 3]], &[]), 2, Unreachable));
    let mut shell = lone_leader();
    assert!(!ask(&mut shell, 3, Unreachable));
    fence(&mut shell, 3);
    assert!(!ask(&mut shell, 2, Unreachable));
    shell.heartbeat(&alive(&shell, 3));
    assert!(ask(&mut shell, 2, Unreachable));
    assert_eq!(state(&shell), (2, &[2][..], &[1][..]));
}

#[test]
fn leaders_move_once_in_ten_minutes_and_the_preferred_leader_waits_for_an_hour() {
    let mut shell = cluster(&[&[1, 2, 3]], &[("broker.session.timeout.ms", "9000000")]);
    assert!(!ask(&mut shell, 2, Unfit) && ask(&mut shell, 1, Unfit));
    assert_eq!(state(&shell), (2, &[1, 2, 3][..], &[][..]));
    fenced_at(&mut shell, 599_999);
    assert!(!ask(&mut shell, 2, Unfit));
    fenced_at(&mut shell, 3_599_999);
    assert_eq!(state(&shell).0, 2);
    fenced_at(&mut shell, 3_900_000);
    assert_eq!(state(&shell).0, 1);
}

#[test]
fn the_last_broker_stays_although_its_disk_hangs() {
    let mut shell = cluster(&[&[1, 2, 3]], &[]);
    assert_eq!([1, 2, 3].map(|id| fence(&mut shell, id)), [true, true, false]);
}

fn replace(shell: &mut Shell, broker_id: i32) {
    let request =
        BrokerRegistrationRequest { log_dirs: vec![directory(broker_id + 50, 0)], ..registration(broker_id, 999, -1) };
    shell.active.broker_died(broker_id);
    assert_eq!(shell.register(&request).error_code, 0);
    shell.heartbeat(&alive(shell, broker_id));
}

pub fn elect_uncleanly(shell: &mut Shell) -> i32 {
    shell.run(|_, context, _| {
        elect_leaders(context, &ElectLeadersRequest { election_type: 1, ..Default::default() })
            .expect("the type is valid")
    });
    shell.partition(0).leader
}

/// The replicas on brokers 1 and 2 are down, and broker 1 has returned with a new disk.
fn half_lost() -> Shell {
    let mut shell = cluster(&[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    for id in [1, 2] {
        shell.assign(id);
    }
    for id in [2, 1] {
        assert!(fence(&mut shell, id));
    }
    replace(&mut shell, 1);
    shell
}

#[test]
fn only_an_operator_brings_a_partition_back_without_records() {
    let mut shell = half_lost();
    replace(&mut shell, 2);
    shell.uptime_ms = 600_000;
    for id in 1..=3 {
        _ = shell.heartbeat(&alive(&shell, id));
    }
    fenced_at(&mut shell, 600_000);
    assert_eq!(state(&shell).0, -1);
    elect_uncleanly(&mut shell);
    assert_eq!((state(&shell), shell.partition(0).directory_of(1)), ((1, &[1][..], &[][..]), DirectoryId::UNASSIGNED));
}

#[test]
fn a_replica_that_is_only_down_wins_against_an_empty_replica() {
    let mut shell = half_lost();
    assert_eq!(elect_uncleanly(&mut shell), -1);
    shell.active.broker_died(2);
    start(&mut shell, 2, false);
    assert_eq!(state(&shell).0, 2);
}

#[test]
fn an_unregistered_broker_counts_as_lost() {
    let mut shell = half_lost();
    shell.run(|_, context, _| unregister_broker(context, &UnregisterBrokerRequest { broker_id: 2 }));
    assert_eq!(elect_uncleanly(&mut shell), 1);
}
