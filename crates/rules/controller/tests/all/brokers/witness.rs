//! Rules 1 to 3 of `docs/internals/decisions/replication.md#the-witness`, and the membership of a witness.

use controller::*;
use metadata::{ELIGIBLE_LEADER_REPLICAS, LeaderRecovery, WITNESS_VERSION};
use protocol::ErrorCode;
use protocol::messages::*;
use replica::MoveReason::{LacksRecords, Unfit, Unreachable};

use crate::brokers::bad_machines::{ask, elect_uncleanly, fence};
use crate::brokers::scenarios::{alive, cluster, fenced_at, start};
use crate::brokers::shell::{Shell, WITNESS as W, registration};

/// Brokers 1 and 2 have the partition. Broker 3 can be the target of a reassignment.
fn idle() -> Shell {
    let mut shell = cluster(&[&[1, 2]], &[]);
    start(&mut shell, W, false);
    shell
}

/// The witness has replaced broker 2 in the ISR. Then these nodes were fenced.
fn witnessing(fenced: &[i32]) -> Shell {
    let mut shell = idle();
    propose(&mut shell, &[1]);
    propose(&mut shell, &[1, W]);
    expect(&shell, 1, &[1, W], &[]);
    for id in fenced.iter() {
        assert!(fence(&mut shell, *id));
    }
    shell
}

#[track_caller]
pub(super) fn expect(shell: &Shell, leader: i32, isr: &[i32], elr: &[i32]) {
    assert_eq!(super::bad_machines::state(shell), (leader, isr, elr));
}

fn send(shell: &mut Shell, request: &AlterPartitionRequest) -> ErrorCode {
    shell.run(|_, context, _| alter_partition(context, request)).topics[0].partitions[0].error_code.into()
}

pub(super) fn propose(shell: &mut Shell, isr: &[i32]) -> ErrorCode {
    send(shell, &shell.proposal(0, isr))
}

pub(super) fn withdraw(shell: &mut Shell, broker_id: i32) -> bool {
    let Some(proposal) = withdrawal(broker_id, 0, shell.partition(0)) else { return false };
    let topics = vec![alter_partition_request::TopicData { topic_id: shell.topic().id, partitions: vec![proposal] }];
    send(shell, &AlterPartitionRequest { broker_id, broker_epoch: shell.epoch(broker_id), topics }) == ErrorCode::None
}

pub(super) fn restart(shell: &mut Shell, id: i32, is_clean: bool) {
    shell.active.broker_died(id);
    start(shell, id, is_clean);
}

pub(super) fn unregister(shell: &mut Shell, broker_id: i32) -> bool {
    shell.run(|_, context, _| unregister_broker(context, &UnregisterBrokerRequest { broker_id })).error_code == 0
}

/// Rule 1
#[test]
fn the_second_broker_releases_the_witness_in_a_new_leader_epoch_even_if_it_never_joined() {
    let mut never_joined = idle();
    propose(&mut never_joined, &[1]);
    for (mut shell, isr) in [(witnessing(&[]), &[1, 2, W][..]), (witnessing(&[W]), &[1, 2]), (never_joined, &[1, 2])] {
        let epoch = shell.partition(0).leader_epoch;
        propose(&mut shell, isr);
        expect(&shell, 1, &[1, 2], &[]);
        assert_eq!(shell.partition(0).leader_epoch, epoch + 1);
    }
}

/// Rule 2
#[test]
fn the_witness_leads_until_a_broker_joins() {
    let mut shell = witnessing(&[1]);
    expect(&shell, W, &[W], &[1]);
    assert_eq!(propose(&mut shell, &[W, 2]), ErrorCode::NewLeaderElected);
    expect(&shell, 2, &[W, 2], &[]);
    shell.run(|_, context, _| elect_leaders(context, &ElectLeadersRequest::default()).unwrap());
    expect(&shell, 2, &[W, 2], &[]);
}

/// Rule 2
#[test]
fn an_eligible_witness_leads_only_without_an_eligible_broker() {
    let mut shell = witnessing(&[W, 1]);
    restart(&mut shell, W, true);
    expect(&shell, W, &[W], &[1]);

    let mut shell = idle();
    shell.reassign(&[Some(&[1, 2, 3])]);
    shell.configure("min.insync.replicas", 3);
    for isr in [&[1, W][..], &[1]] {
        _ = propose(&mut shell, isr);
    }
    fence(&mut shell, 1);
    expect(&shell, 2, &[2], &[1, W]);
}

/// Rule 3
#[test]
fn a_witness_that_has_lost_its_records_leads_neither_uncleanly_nor_as_the_last_leader() {
    let mut shell = witnessing(&[2, 1, W]);
    shell.configure("unclean.leader.election.enable", true);
    restart(&mut shell, W, false);
    assert_eq!((elect_uncleanly(&mut shell), &shell.partition(0).last_known_elr[..]), (-1, &[1][..]));
}

/// Rule 3
#[test]
fn an_operator_can_give_up_the_records_of_the_witness_if_a_broker_runs() {
    let mut shell = witnessing(&[2, 1]);
    assert_eq!(elect_uncleanly(&mut shell), W);
    restart(&mut shell, 2, false);
    elect_uncleanly(&mut shell);
    expect(&shell, 2, &[2], &[]);
    assert_eq!(shell.partition(0).leader_recovery, LeaderRecovery::Recovering);
}

#[test]
fn an_unclean_election_loses_nothing_if_an_eligible_broker_has_returned() {
    let mut shell = witnessing(&[1]);
    shell.reassign(&[Some(&[2, 1])]);
    restart(&mut shell, 1, true);
    elect_uncleanly(&mut shell);
    expect(&shell, 1, &[1], &[W]);
}

#[test]
fn the_last_broker_stays_eligible_with_a_new_minimum_while_the_witness_leads() {
    let mut shell = witnessing(&[1]);
    shell.configure("min.insync.replicas", 1);
    fence(&mut shell, W);
    restart(&mut shell, W, true);
    expect(&shell, W, &[W], &[1]);
}

#[test]
fn the_witness_replaces_only_a_leader_that_lacks_records() {
    let mut shell = witnessing(&[]);
    assert!(!ask(&mut shell, 1, Unfit));
    propose(&mut shell, &[1]);
    assert!(!ask(&mut shell, W, Unreachable) && ask(&mut shell, W, LacksRecords));
    expect(&shell, W, &[W], &[]);
    assert!(!ask(&mut idle(), W, LacksRecords));
}

#[test]
fn a_broker_replaces_an_unreachable_leader_with_the_help_of_the_witness() {
    let mut shell = idle();
    propose(&mut shell, &[1]);
    assert!(ask(&mut shell, 2, Unreachable));
}

#[test]
fn a_withdrawal_counts_an_available_witness_if_a_broker_stays_in_sync() {
    let mut shell = idle();
    fence(&mut shell, W);
    assert!(!withdraw(&mut shell, 1));
    restart(&mut shell, W, true);
    assert!(withdraw(&mut shell, 1));
    expect(&shell, 2, &[2], &[1]);
    propose(&mut shell, &[2, W]);
    assert!(!withdraw(&mut shell, 2));
}

#[test]
fn a_full_witness_withdraws_and_stays_eligible_unless_it_is_the_only_source() {
    let mut shell = witnessing(&[]);
    assert!(withdraw(&mut shell, W));
    expect(&shell, 1, &[1], &[W]);
    assert!(!withdraw(&mut witnessing(&[1]), W));
}

#[test]
fn the_witness_stays_during_a_reassignment_until_two_brokers_are_in_sync() {
    let mut shell = witnessing(&[2]);
    assert_eq!(shell.reassign(&[Some(&[1, W])]), ErrorCode::InvalidReplicaAssignment);
    shell.reassign(&[Some(&[1, 3]), None, Some(&[1, 3])]);
    expect(&shell, 1, &[1, W], &[]);
    propose(&mut shell, &[1, 3]);
    assert_eq!((&shell.partition(0).replicas[..], shell.partition(0).has_committed_records(W)), (&[1, 3][..], false));
}

#[test]
fn a_single_replica_has_no_witness() {
    for mut shell in [witnessing(&[]), witnessing(&[W])] {
        shell.reassign(&[Some(&[1])]);
        expect(&shell, 1, &[1], &[]);
    }
}

/// A smaller minimum would let the leader commit records that the ELR lacks.
#[test]
fn new_replicas_count_for_the_minimum_while_the_witness_is_in_sync_or_eligible() {
    let mut shell = idle();
    shell.configure("min.insync.replicas", 3);
    shell.reassign(&[Some(&[1, 2, 3])]);
    for (isr, elr, uncounted) in [(&[1][..], &[2][..], 1), (&[1, W], &[2], 0), (&[1], &[2, W], 0)] {
        propose(&mut shell, isr);
        expect(&shell, 1, isr, elr);
        assert_eq!(shell.partition(0).incomplete_new_replicas(), uncounted);
    }
}

#[test]
fn a_new_controller_fences_a_silent_witness() {
    let mut shell = witnessing(&[]);
    shell.change_controller();
    assert_eq!(fenced_at(&mut shell, 8_999), []);
    for id in 1..=3 {
        _ = shell.heartbeat(&alive(&shell, id));
    }
    assert_eq!(fenced_at(&mut shell, 9_000), [W]);
}

/// Returns the registration of a node with the kind of another one.
fn like(other: i32, id: i32) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest { features: registration(other, 0, -1).features, ..registration(id, 999, -1) }
}

fn refusal(shell: &mut Shell, request: &BrokerRegistrationRequest) -> String {
    shell.active.broker_died(request.broker_id);
    let (_, refusal) = shell.run(|active, context, arrival| active.register_broker(context, request, 1, arrival));
    refusal.and_then(|refusal| refusal.message).unwrap_or_default()
}

#[test]
fn a_node_that_has_changed_its_kind_is_refused() {
    assert!(refusal(&mut idle(), &like(1, W)).contains("is the witness of this cluster"));
    let mut shell = cluster(&[&[1, 2]], &[]);
    assert!(refusal(&mut shell, &like(W, 3)).contains("is a broker"));
    assert!(unregister(&mut shell, 2) && unregister(&mut shell, 3));
    assert!(refusal(&mut shell, &like(W, 2)).contains("is a broker"));
    assert_eq!(refusal(&mut shell, &like(W, 3)), "");
}

#[test]
fn a_witness_outside_the_static_voters_is_refused() {
    let (_, refusal) =
        cluster(&[], &[]).run(|active, context, arrival| active.register_broker(context, &like(W, 9), 0, arrival));
    assert!(refusal.unwrap().into_message().contains("not in controller.quorum.voters"));
}

#[test]
fn a_witness_and_apache_kafka_exclude_each_other() {
    let mut shell = idle();
    let mut kafka = like(1, 5);
    kafka.features.retain(|feature| !feature.name.starts_with("yeoul."));
    assert!(refusal(&mut shell, &kafka).contains("This cluster has a witness"));
    let controller = controller_registration(shell.image(), &ControllerRegistrationRequest::default());
    assert_eq!(controller.reply.error_code, ErrorCode::UnsupportedVersion.code());
    assert!(unregister(&mut shell, W));
    assert_eq!(refusal(&mut shell, &kafka), "");
    assert!(refusal(&mut shell, &like(W, W)).contains("Node 5 runs Apache Kafka"));
}

#[test]
fn a_witness_needs_eligible_leader_replicas() {
    let feature = ELIGIBLE_LEADER_REPLICAS.to_owned();
    let update = update_features_request::FeatureUpdateKey { feature, upgrade_type: 2, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    let disable =
        |shell: &mut Shell| shell.run(|_, context, _| update_features(context, &request, 1, 0)).error_code == 0;
    let mut shell = idle();
    assert!(!disable(&mut shell) && unregister(&mut shell, W) && disable(&mut shell));
    assert!(refusal(&mut shell, &like(W, W)).contains("needs eligible leader replicas"));
}

#[test]
fn the_witness_can_become_a_broker_only_when_no_partition_needs_it() {
    let mut shell = witnessing(&[W]);
    assert!(!unregister(&mut witnessing(&[]), W) && !unregister(&mut shell, W));
    propose(&mut shell, &[1, 2]);
    assert_eq!(shell.image().features.level(WITNESS_VERSION), 1);
    assert!(unregister(&mut shell, W));
    assert_eq!(refusal(&mut shell, &like(1, W)), "");
    assert_eq!((shell.image().cluster.has_witness(), shell.image().features.level(WITNESS_VERSION)), (false, 0));
}

/// Apache Kafka's controller has moved the partition from broker 3 to the brokers 1 and 2, and has left broker 3 in the
/// ELR.
fn moved_by_kafka() -> Shell {
    let mut shell = cluster(&[&[1, 2]], &[]);
    let topic_id = shell.topic().id;
    let eligible_leader_replicas = Some(vec![3]);
    let change = PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        isr: Some(vec![1]),
        eligible_leader_replicas,
        ..Default::default()
    };
    shell.run(|_, _, _| Decision { records: vec![change.into()], reply: () });
    shell
}

#[test]
fn a_removed_replica_in_the_elr_is_no_witness() {
    let mut shell = moved_by_kafka();
    assert_eq!(shell.image().cluster.witness_of(shell.partition(0)), None);
    assert!(fence(&mut shell, 1));
    expect(&shell, -1, &[], &[1]);
}

#[test]
fn a_removed_replica_in_the_elr_is_not_eligible_when_it_returns_empty() {
    let mut shell = moved_by_kafka();
    shell.reassign(&[Some(&[1, 2, 3])]);
    assert!(fence(&mut shell, 1));
    expect(&shell, -1, &[], &[1]);
}
