//! Node 3 is the witness. `cluster::witness` has the rules that need several nodes.

use replica::{FirstBatch, MoveReason, WitnessPartition};

use super::new_copies::{epoch_ends_at, wishing};
use super::*;

fn witnessed(isr: &[i32], elr: &[i32]) -> PartitionState {
    PartitionState { witness: Some(3), elr: elr.to_vec(), ..partition(isr) }
}

/// Returns a replica whose log ends at offset 10, with the high watermark at 4.
fn node(id: i32, partition: &PartitionState) -> Replica {
    let mut replica = Replica::new(id, SETTINGS, 4);
    replica.role_changed(now(0, 10), partition);
    replica
}

fn without_history() -> Now {
    Now { uptime_ms: 1, log: LogOffsets { first_batch: Some(FirstBatch { offset: 6, epoch: 4 }), ..log(0, 10, 10) } }
}

fn fetch_at(id: i32, log_start: i64, offset: i64, last_fetched_epoch: Option<i32>) -> FollowerFetch {
    FollowerFetch { position: FetchPosition { leader_epoch: 5, offset, last_fetched_epoch, log_start }, ..fetch(id, 0) }
}

/// Broker 2 is in the zone of the leader, and broker 4 in the other zone.
fn in_two_zones(isr: &[i32]) -> PartitionState {
    PartitionState { replicas: [1, 2, 4, 3].map(broker).to_vec(), neighbors: vec![2], ..witnessed(isr, &[]) }
}

#[test]
fn two_brokers_of_one_zone_commit_only_with_the_witness() {
    let mut leader = node(1, &in_two_zones(&[1, 2]));
    fetched(&mut leader, now(1, 10), fetch(2, 10)).unwrap();
    leader.tick(now(2_000, 10));
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.check_produce(), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(leader.is_committed(5, 10), Err(ErrorCode::NotEnoughReplicasAfterAppend));

    fetched(&mut leader, now(2_001, 10), fetch(3, 10)).unwrap();
    let (request, members) = proposal(&mut leader);
    assert_eq!(members, [1, 2, 3]);
    leader.isr_answered(now(2_002, 10), request, accepted(&members));
    assert_eq!(leader.is_committed(5, 10), Ok(true));

    effects(&mut leader);
    fetched(&mut leader, now(2_003, 10), fetch(4, 10)).unwrap();
    assert_eq!(proposal(&mut leader).1, [1, 2, 4]);
}

/// Rule 4
#[test]
fn the_witness_begins_only_with_one_broker_in_sync_and_a_minimum_of_two() {
    let begins = |(brokers_in_sync, min_isr)| {
        WitnessPartition { is_electable: false, has_begun: false, brokers_in_sync, min_isr }.replicates()
    };
    assert_eq!([(1, 2), (2, 2), (0, 2), (1, 1), (1, 3)].map(begins), [true, false, false, false, false]);
}

#[test]
fn only_an_empty_witness_skips_the_history() {
    let leader = node(1, &witnessed(&[1], &[2]));
    let fetches = [fetch_at(3, 0, 0, None), fetch_at(2, 0, 0, None), fetch_at(3, 0, 1, Some(5))];
    assert_eq!(fetches.map(|fetch| leader.witness_start(now(1, 10), &fetch)), [Some(3), None, None]);
    assert_eq!(leader.witness_start(Now { uptime_ms: 1, log: log(4, 10, 10) }, &fetches[0]), None);
}

/// Rule 7
#[test]
fn the_witness_serves_only_a_follower_that_has_its_first_batch_or_has_deleted_it() {
    let serve = |(log_start, offset, epoch)| {
        let mut witness = node(3, &PartitionState { leader: Some(3), ..witnessed(&[3], &[1]) });
        fetched(&mut witness, without_history(), fetch_at(2, log_start, offset, epoch))
    };
    assert_eq!([(0, 7, Some(4)), (0, 7, Some(5)), (7, 7, None)].map(serve), [Ok(None); 3]);
    let refused = [(0, 0, None), (0, 6, Some(4)), (0, 7, Some(3)), (0, 7, None), (0, 99, Some(3))];
    assert_eq!(refused.map(serve), [Err(ErrorCode::ReplicaNotAvailable); 5]);
}

#[test]
fn a_leading_witness_commits_nothing() {
    let mut witness = node(3, &PartitionState { leader: Some(3), ..witnessed(&[3], &[1]) });
    witness.configure(now(1, 10), Settings { min_insync_replicas: 1, ..SETTINGS });
    assert_eq!(witness.high_watermark(), 4);
}

#[test]
fn a_broker_never_truncates_committed_records_for_the_witness() {
    let mut broker = node(2, &PartitionState { leader: Some(3), ..witnessed(&[3], &[]) });
    broker.fetch_answered(now(1, 10), &fetch(2, 10).position, epoch_ends_at(2));
    assert!(matches!(effects(&mut broker)[..], [Effect::Fetch { .. }, Effect::Fetch { backoff: true, .. }]));
}

#[test]
fn producers_wait_for_a_second_and_only_for_a_live_witness() {
    let answers = |leader: &Replica| (leader.check_produce(), leader.is_committed(5, 10));
    let [mut slow, mut fenced] = [(); 2].map(|()| node(1, &witnessed(&[1], &[2])));
    slow.tick(now(999, 10));
    assert_eq!(answers(&slow), (Ok(()), Ok(false)));
    slow.tick(now(1_000, 10));
    fenced.broker_changed(now(1, 10), Broker { fenced: true, ..broker(3) });
    let errors = (Err(ErrorCode::NotEnoughReplicas), Err(ErrorCode::NotEnoughReplicasAfterAppend));
    assert_eq!([&slow, &fenced].map(answers), [errors; 2]);
}

#[test]
fn an_idle_witness_neither_raises_the_minimum_nor_delays_a_deletion() {
    let mut leader = node(1, &witnessed(&[1, 2], &[]));
    leader.configure(now(1, 10), Settings { min_insync_replicas: 3, ..SETTINGS });
    fetched(&mut leader, now(1, 10), fetch_at(2, 4, 10, Some(5))).unwrap();
    assert_eq!((leader.high_watermark(), leader.low_watermark(4)), (10, Ok(Some(4))));
}

#[test]
fn a_witness_in_sync_gets_no_consumers_and_no_handover() {
    let mut leader = node(1, &witnessed(&[1, 3], &[]));
    fetched(&mut leader, now(1, 10), fetch(3, 10)).unwrap();
    leader.hand_over(now(1, 10), 3);
    leader.tick(now(2, 10));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
    assert_eq!(leader.followers_with(8).next(), None);
}

#[test]
fn neither_a_slow_witness_nor_a_slow_disk_changes_the_partition() {
    for (witness_ms, write_ms) in [(2_000, 1), (1, 2_000)] {
        let mut leader = node(1, &witnessed(&[1, 3], &[]));
        for end in 11..100 {
            let at_ms = (end - 11) * 2_000;
            leader.commit_awaited(0, end);
            leader.log_advanced(now(at_ms, end));
            fetched(&mut leader, now(at_ms + witness_ms, end), fetch(3, end)).unwrap();
            leader.disk_measured(now(at_ms + 2_000, end), write_ms);
            leader.tick(now(at_ms + 2_000, end));
            assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: end }]);
        }
    }
}

#[test]
fn the_witness_asks_to_lead_if_the_leader_lacks_its_first_batch_but_not_if_the_leader_is_silent() {
    let mut witness = node(3, &witnessed(&[1], &[3]));
    witness.tick(now(60_000, 10));
    let position = position(&effects(&mut witness));
    witness.fetch_answered(without_history(), &position, epoch_ends_at(6));
    let [Effect::Fetch { .. }, Effect::MoveLeader(wish)] = effects(&mut witness)[..] else { panic!("it must ask") };
    assert_eq!(wish.reason, MoveReason::LacksRecords);
}

#[test]
fn a_withdrawn_broker_keeps_its_log_until_the_witness_has_joined() {
    let withdrawn = PartitionState { leader_epoch: 6, partition_epoch: 8, ..witnessed(&[1], &[2]) };
    let (mut broker, probe) = wishing(&withdrawn);
    broker.fetch_answered(now(2, 10), &probe, epoch_ends_at(10));
    assert_eq!(position(&effects(&mut broker)), probe);

    let mut in_vain = broker.clone();
    in_vain.fetch_answered(now(6_000, 10), &probe, epoch_ends_at(10));
    assert_eq!(position(&effects(&mut in_vain)).offset, 10);

    broker.role_changed(now(3, 10), &PartitionState { leader_epoch: 6, partition_epoch: 9, ..witnessed(&[1, 3], &[]) });
    broker.fetch_answered(now(4, 10), &probe, epoch_ends_at(10));
    assert_eq!(effects(&mut broker), [Effect::StartNewCopy { offset: 0, leader_epoch: 6 }]);
}

#[test]
fn a_broker_can_join_after_the_leader_has_proposed_a_witness_that_is_no_longer_registered() {
    let before = witnessed(&[1], &[2]);
    let after = PartitionState { witness: None, replicas: vec![broker(1), broker(2)], ..before.clone() };
    for known in [&before, &after] {
        let mut leader = node(1, &before);
        fetched(&mut leader, now(1, 10), fetch(3, 10)).unwrap();
        let (request, _) = proposal(&mut leader);
        leader.role_changed(now(2, 10), known);
        leader.isr_answered(now(2, 10), request, Err(ErrorCode::InvalidRequest));
        fetched(&mut leader, now(3, 10), fetch(2, 10)).unwrap();
        leader.tick(now(4, 10));
        assert_eq!(proposal(&mut leader).1, [1, 2]);
    }
}

#[test]
fn a_broker_adopts_the_log_start_before_it_replaces_the_witness_or_if_all_its_records_are_deleted() {
    for (leader, start) in [(3, 4), (1, 10)] {
        let mut leader = node(leader, &PartitionState { leader: Some(leader), ..witnessed(&[leader], &[]) });
        let now = Now { uptime_ms: 1, log: log(start, 10, 10) };
        fetched(&mut leader, now, fetch_at(2, 0, 10, Some(5))).unwrap();
        assert_eq!(effects(&mut leader), []);
        fetched(&mut leader, now, fetch_at(2, start, 10, Some(5))).unwrap();
        assert!(proposal(&mut leader).1.contains(&2));
    }
}

#[test]
fn a_broker_forgets_uncommitted_records_that_the_leader_cannot_compare() {
    let mut broker = node(2, &witnessed(&[1, 3], &[]));
    let answer = FetchAnswer::Records { empty: true, high_watermark: 10, log_start: 10 };
    broker.fetch_answered(now(1, 10), &fetch(2, 10).position, answer);
    assert_eq!(effects(&mut broker)[1..], [Effect::TruncateFully { offset: 10, leader_epoch: 5 }]);
}

#[test]
fn an_eligible_broker_truncates_nothing_for_a_witness_that_may_come_from_a_snapshot() {
    let mut broker = node(2, &PartitionState { leader: Some(3), ..witnessed(&[3], &[2]) });
    broker.fetch_answered(now(1, 10), &fetch(2, 10).position, epoch_ends_at(7));
    assert!(matches!(effects(&mut broker)[1..], [Effect::Fetch { .. }, Effect::MoveLeader(_)]));
}
