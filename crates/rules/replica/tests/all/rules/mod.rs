//! Single rules, each with a leader or follower of a partition with three replicas.

mod bad_machines;
mod hostile;
mod new_copies;
mod reassignments;
mod reports;
mod tier;
mod witness;

use protocol::ErrorCode;
use replica::{
    AlteredIsr, Broker, Effect, EpochEnd, FetchAnswer, FetchPosition, FollowerFetch, LogOffsets, Now, PartitionState,
    Replica, Settings,
};

const SETTINGS: Settings = Settings { min_insync_replicas: 2, replica_lag_time_max_ms: 10_000, slow_ms: 500 };

fn now(uptime_ms: i64, end: i64) -> Now {
    Now { uptime_ms, log: log(0, end, end) }
}

fn log(start: i64, end: i64, flushed: i64) -> LogOffsets {
    LogOffsets { start, end, flushed, latest_epoch: Some(5), deleted_epoch: None, first_batch: None, tier: None }
}

fn broker(id: i32) -> Broker {
    Broker { id, epoch: 100 + i64::from(id), fenced: false, shutting_down: false }
}

/// Broker 1 leads in leader epoch 5.
fn partition(isr: &[i32]) -> PartitionState {
    let replicas = [1, 2, 3].map(broker).to_vec();
    PartitionState {
        leader: Some(1),
        leader_epoch: 5,
        partition_epoch: 7,
        replicas,
        isr: isr.to_vec(),
        elr: Vec::new(),
        incomplete_new_replicas: 0,
        witness: None,
        neighbors: Vec::new(),
    }
}

/// Returns broker 1 as leader with a log of 10 records.
fn leader(isr: &[i32]) -> Replica {
    let mut replica = Replica::new(1, SETTINGS, 4);
    replica.role_changed(now(0, 10), &partition(isr));
    replica
}

/// Returns broker 2 as follower with a log of 10 records.
fn follower() -> Replica {
    let mut replica = Replica::new(2, SETTINGS, 4);
    replica.role_changed(now(0, 10), &partition(&[1, 2, 3]));
    replica
}

fn fetch(broker_id: i32, offset: i64) -> FollowerFetch {
    let position = FetchPosition { leader_epoch: 5, offset, last_fetched_epoch: Some(5), log_start: 0 };
    FollowerFetch { broker_id, broker_epoch: 100 + i64::from(broker_id), position }
}

fn fetched(replica: &mut Replica, now: Now, fetch: FollowerFetch) -> Result<Option<EpochEnd>, ErrorCode> {
    replica.follower_fetched(now, &fetch, Some(EpochEnd { epoch: 5, end_offset: now.log.end }))
}

fn effects(replica: &mut Replica) -> Vec<Effect> {
    std::iter::from_fn(|| replica.next_effect()).collect()
}

/// Returns the request number and the members of the only effect, an AlterPartition request.
fn proposal(replica: &mut Replica) -> (u64, Vec<i32>) {
    match effects(replica).as_slice() {
        [Effect::AlterPartition { request, isr, .. }] => {
            (*request, isr.iter().map(|member| member.broker_id).collect())
        }
        other => panic!("not a proposal: {other:?}"),
    }
}

fn accepted(isr: &[i32]) -> Result<AlteredIsr, ErrorCode> {
    Ok(AlteredIsr { leader_epoch: 5, partition_epoch: 8, isr: isr.to_vec() })
}

#[test]
#[should_panic(expected = "the log of the leader fell from 10 to 3")]
fn a_log_that_falls_below_the_high_watermark_of_its_leader_stops_the_broker() {
    leader(&[1, 2]).role_changed(now(1, 3), &partition(&[1, 2]));
}

#[test]
fn a_follower_with_records_that_the_leader_has_discarded_stays_in_sync_and_truncates() {
    let mut leader = leader(&[1, 2]);
    assert_eq!(fetched(&mut leader, Now { uptime_ms: 1, log: log(0, 15, 10) }, fetch(2, 15)), Ok(None));
    leader.tick(now(20_000, 10));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
    assert_eq!(fetched(&mut leader, now(20_001, 10), fetch(2, 15)), Ok(Some(EpochEnd { epoch: 5, end_offset: 10 })));
}

#[test]
fn the_high_watermark_is_the_smallest_end_on_disk_of_the_isr() {
    let mut leader = leader(&[1, 2, 3]);
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(2, 10)), Ok(None));
    assert_eq!(effects(&mut leader), []);
    assert_eq!(fetched(&mut leader, now(2, 10), fetch(3, 8)), Ok(None));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 8 }]);
}

#[test]
fn a_leader_commits_alone_only_with_the_minimum_that_belongs_to_its_smaller_isr() {
    let mut leader = leader(&[1, 2]);
    leader.configure(now(1, 10), Settings { min_insync_replicas: 1, ..SETTINGS });
    leader.tick(now(20_000, 10));
    let (request, isr) = proposal(&mut leader);
    leader.isr_answered(now(20_001, 10), request, accepted(&isr));
    leader.assign(now(20_002, 10), &PartitionState { partition_epoch: 8, elr: vec![2], ..partition(&[1]) }, SETTINGS);
    assert_eq!(leader.high_watermark(), 4);
}

#[test]
fn the_high_watermark_waits_for_the_leaders_own_disk() {
    let mut leader = leader(&[1, 2]);
    let behind = Now { uptime_ms: 1, log: log(0, 12, 10) };
    assert_eq!(fetched(&mut leader, behind, fetch(2, 12)), Ok(None));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
    leader.log_advanced(now(2, 12));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 12 }]);
}

#[test]
fn the_high_watermark_stays_while_the_isr_is_smaller_than_min_insync_replicas() {
    let mut leader = leader(&[1]);
    leader.log_advanced(now(1, 12));
    assert_eq!(effects(&mut leader), []);
    leader.configure(now(2, 12), Settings { min_insync_replicas: 1, ..SETTINGS });
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 12 }]);
}

#[test]
fn a_leader_that_learns_of_a_higher_minimum_and_a_smaller_isr_at_once_commits_nothing_alone() {
    let mut replica = leader(&[1, 2]);
    replica.configure(now(0, 10), Settings { min_insync_replicas: 1, ..SETTINGS });
    replica.assign(now(1, 10), &PartitionState { partition_epoch: 9, elr: vec![2], ..partition(&[1]) }, SETTINGS);
    assert_eq!(replica.high_watermark(), 4);
}

#[test]
fn a_single_replica_needs_no_other_whatever_min_insync_replicas_says() {
    let mut replica = Replica::new(1, SETTINGS, 4);
    replica.role_changed(now(0, 10), &PartitionState { replicas: vec![broker(1)], ..partition(&[1]) });
    assert_eq!(effects(&mut replica), [Effect::RaiseHighWatermark { offset: 10 }]);
}

#[test]
fn a_fetch_that_changes_nothing_has_no_effect() {
    let mut leader = leader(&[1, 2, 3]);
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(2, 10)), Ok(None));
    assert_eq!(fetched(&mut leader, now(2, 10), fetch(2, 10)), Ok(None));
    assert_eq!(effects(&mut leader), []);
}

#[test]
fn a_follower_joins_the_isr_when_it_has_the_records_of_earlier_leaders() {
    let mut leader = leader(&[1, 2]);
    // The high watermark is 4, but earlier leaders may have committed all 10 records.
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(3, 9)), Ok(None));
    assert_eq!(effects(&mut leader), []);
    assert_eq!(fetched(&mut leader, now(2, 10), fetch(3, 10)), Ok(None));
    assert_eq!(proposal(&mut leader).1, [1, 2, 3]);
}

#[test]
fn a_repeated_proposal_does_not_bring_a_new_process_of_the_follower_into_the_isr() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (request, _) = proposal(&mut leader);
    leader.broker_changed(now(2, 10), Broker { epoch: 200, ..broker(3) });
    leader.isr_answered(now(3, 10), request, Err(ErrorCode::RequestTimedOut));
    let [Effect::AlterPartition { isr, .. }] = &effects(&mut leader)[..] else { panic!("the leader asks again") };
    assert_eq!((isr[2].broker_id, isr[2].broker_epoch), (3, 103));
}

#[test]
fn the_high_watermark_waits_for_a_follower_that_is_about_to_join_the_isr() {
    let mut leader = leader(&[1, 2]);
    leader.broker_changed(now(0, 10), Broker { fenced: true, ..broker(3) });
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    fetched(&mut leader, now(2, 12), fetch(2, 12)).expect("valid");
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 12 }]);
    leader.broker_changed(now(3, 12), Broker { shutting_down: false, ..broker(3) });
    fetched(&mut leader, now(4, 14), fetch(2, 14)).expect("valid");
    assert_eq!(effects(&mut leader), []);
    leader.tick(now(20_000, 14));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 14 }]);
}

#[test]
fn a_fenced_or_stopping_follower_does_not_join_the_isr() {
    let mut leader = leader(&[1, 2]);
    leader.broker_changed(now(0, 10), Broker { fenced: true, ..broker(3) });
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(3, 10)), Ok(None));
    leader.broker_changed(now(2, 10), Broker { shutting_down: true, ..broker(3) });
    assert_eq!(effects(&mut leader), []);
    leader.broker_changed(now(3, 10), broker(3));
    assert_eq!(proposal(&mut leader).1, [1, 2, 3]);
}

#[test]
fn a_request_of_an_earlier_process_is_rejected() {
    let mut leader = leader(&[1, 2]);
    leader.broker_changed(now(0, 10), Broker { epoch: 200, ..broker(3) });
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(3, 10)), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(effects(&mut leader), []);
}

#[test]
fn a_lagging_follower_leaves_the_isr_at_the_next_tick() {
    let mut leader = leader(&[1, 2, 3]);
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(2, 10)), Ok(None));
    leader.tick(now(10_000, 10));
    assert_eq!(effects(&mut leader), []);
    leader.tick(now(10_001, 10));
    assert_eq!(proposal(&mut leader).1, [1, 2]);
}

#[test]
fn a_follower_at_the_end_of_an_idle_log_lags_only_after_the_log_grows() {
    let mut leader = leader(&[1, 2]);
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(2, 10)), Ok(None));
    effects(&mut leader);
    leader.tick(now(1_000_000, 10));
    leader.log_advanced(now(2_000_000, 11));
    leader.tick(now(2_010_000, 11));
    assert_eq!(effects(&mut leader), []);
    leader.tick(now(2_010_001, 11));
    assert_eq!(proposal(&mut leader).1, [1]);
}

#[test]
fn a_follower_that_always_has_the_records_of_its_last_request_does_not_lag() {
    let mut leader = leader(&[1, 2]);
    for second in 1..30 {
        assert_eq!(fetched(&mut leader, now(second * 1_000, 10 * second), fetch(2, 10 * (second - 1))), Ok(None));
        leader.tick(now(second * 1_000, 10 * second));
    }
    assert!(effects(&mut leader).iter().all(|effect| matches!(effect, Effect::RaiseHighWatermark { .. })));
}

#[test]
fn a_proposed_follower_counts_before_the_controller_answers() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (request, _) = proposal(&mut leader);
    fetched(&mut leader, now(2, 12), fetch(2, 12)).expect("valid");
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
    leader.isr_answered(now(3, 12), request, accepted(&[1, 2, 3]));
    assert_eq!(leader.isr(), [1, 2, 3]);
    assert_eq!(effects(&mut leader), []);
}

#[test]
fn a_removed_follower_counts_until_the_metadata_shows_it() {
    let mut leader = leader(&[1, 2, 3]);
    fetched(&mut leader, now(10_001, 10), fetch(2, 10)).expect("valid");
    leader.tick(now(10_001, 10));
    let (request, members) = proposal(&mut leader);
    assert_eq!(members, [1, 2]);
    leader.isr_answered(now(10_002, 10), request, accepted(&[1, 2]));
    leader.role_changed(now(20_000, 10), &PartitionState { partition_epoch: 8, ..partition(&[1, 2]) });
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
}

#[test]
fn a_proposal_without_an_answer_is_sent_again() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (first, members) = proposal(&mut leader);
    leader.isr_answered(now(2, 10), first, Err(ErrorCode::RequestTimedOut));
    let (second, again) = proposal(&mut leader);
    assert_eq!(members, again);
    // An answer to the first request says nothing about the second.
    leader.isr_answered(now(3, 10), first, Err(ErrorCode::IneligibleReplica));
    leader.tick(now(4, 10));
    assert_eq!(effects(&mut leader), []);
    leader.isr_answered(now(5, 10), second, accepted(&[1, 2, 3]));
    assert_eq!(leader.isr(), [1, 2, 3]);
}

#[test]
fn a_rejected_proposal_waits_for_the_next_tick() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (request, _) = proposal(&mut leader);
    leader.isr_answered(now(2, 10), request, Err(ErrorCode::IneligibleReplica));
    fetched(&mut leader, now(3, 10), fetch(3, 10)).expect("valid");
    assert_eq!(effects(&mut leader), []);
    leader.tick(now(4, 10));
    assert_eq!(proposal(&mut leader).1, [1, 2, 3]);
}

#[test]
fn a_rejected_follower_counts_as_long_as_an_earlier_request_may_arrive() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (lost, _) = proposal(&mut leader);
    leader.isr_answered(now(2, 10), lost, Err(ErrorCode::RequestTimedOut));
    let (rejected, _) = proposal(&mut leader);
    leader.broker_changed(now(3, 10), Broker { fenced: true, ..broker(3) });
    leader.isr_answered(now(3, 10), rejected, Err(ErrorCode::IneligibleReplica));
    fetched(&mut leader, now(4, 12), fetch(2, 12)).expect("valid");
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
    fetched(&mut leader, now(30_002, 12), fetch(2, 12)).expect("valid");
    leader.tick(now(30_003, 12));
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 12 }]);
}

#[test]
fn metadata_that_repeats_the_controllers_answer_keeps_the_next_proposal() {
    let mut leader = leader(&[1]);
    fetched(&mut leader, now(1, 10), fetch(2, 10)).expect("valid");
    let (request, _) = proposal(&mut leader);
    leader.isr_answered(now(2, 10), request, accepted(&[1, 2]));
    fetched(&mut leader, now(3, 10), fetch(3, 10)).expect("valid");
    effects(&mut leader);
    leader.role_changed(now(4, 10), &PartitionState { partition_epoch: 8, ..partition(&[1, 2]) });
    // Follower 3 still counts.
    fetched(&mut leader, now(20_000, 12), fetch(2, 12)).expect("valid");
    assert_eq!(effects(&mut leader), []);
}

#[test]
fn produce_requests_need_min_insync_replicas_before_and_after_the_append() {
    let mut leader = leader(&[1, 2]);
    assert_eq!(leader.check_produce(), Ok(()));
    assert_eq!(leader.is_committed(5, 10), Ok(false));
    fetched(&mut leader, now(1, 10), fetch(2, 10)).expect("valid");
    assert_eq!(leader.is_committed(5, 10), Ok(true));
    leader.broker_changed(now(2, 10), Broker { fenced: true, ..broker(2) });
    let replicas = vec![broker(1), Broker { fenced: true, ..broker(2) }, broker(3)];
    leader.role_changed(now(2, 10), &PartitionState { partition_epoch: 8, replicas, ..partition(&[1]) });
    assert_eq!(leader.check_produce(), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(leader.is_committed(5, 10), Err(ErrorCode::NotEnoughReplicasAfterAppend));
    assert_eq!(leader.is_committed(5, 11), Err(ErrorCode::NotEnoughReplicasAfterAppend));
}

#[test]
fn records_of_a_lost_leadership_are_not_acknowledged() {
    let mut replica = leader(&[1, 2]);
    let other = PartitionState { leader: Some(2), leader_epoch: 6, partition_epoch: 8, ..partition(&[1, 2]) };
    replica.role_changed(now(1, 10), &other);
    assert_eq!(replica.is_committed(5, 10), Err(ErrorCode::NotLeaderOrFollower));
    let again = PartitionState { leader_epoch: 7, partition_epoch: 9, ..partition(&[1, 2]) };
    replica.role_changed(now(2, 10), &again);
    assert_eq!(replica.is_committed(5, 10), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(replica.is_committed(7, 11), Ok(false));
}

#[test]
fn a_new_leader_knows_the_latest_offset_after_its_first_commit() {
    let mut leader = leader(&[1, 2]);
    assert_eq!(leader.check_latest_offset(), Err(ErrorCode::OffsetNotAvailable));
    fetched(&mut leader, now(1, 10), fetch(2, 10)).expect("valid");
    assert_eq!(leader.check_latest_offset(), Ok(()));
}

#[test]
fn requests_with_another_leader_epoch_are_rejected() {
    let mut follower = follower();
    assert_eq!(follower.check_leader_epoch(Some(4)), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(follower.check_leader_epoch(Some(6)), Err(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(follower.check_leader_epoch(Some(5)), Ok(()));
    assert_eq!(follower.check_leader(Some(5)), Err(ErrorCode::NotLeaderOrFollower));
    follower.directory_failed();
    assert_eq!(follower.check_leader_epoch(Some(5)), Err(ErrorCode::KafkaStorageError));
}

#[test]
fn consumers_can_read_from_in_sync_followers_that_have_the_offset() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(2, 8)).expect("valid");
    fetched(&mut leader, now(1, 10), fetch(3, 9)).expect("valid");
    assert_eq!(leader.followers_with(8).collect::<Vec<_>>(), [2]);
    assert_eq!(leader.followers_with(9).count(), 0);
}

#[test]
fn deleted_records_are_gone_when_all_live_replicas_have_deleted_them() {
    let mut leader = leader(&[1, 2]);
    leader.broker_changed(now(0, 10), Broker { fenced: true, ..broker(3) });
    assert_eq!(leader.low_watermark(6), Ok(None));
    fetched(&mut leader, now(1, 10), fetch(2, 10)).expect("valid");
    assert_eq!(leader.low_watermark(6), Ok(Some(0)));
}

fn position(effects: &[Effect]) -> FetchPosition {
    match effects {
        [Effect::Fetch { leader: 1, position, .. }] => *position,
        other => panic!("not a fetch: {other:?}"),
    }
}

#[test]
fn a_follower_fetches_again_only_after_its_disk_has_the_records() {
    let mut follower = follower();
    let first = position(&effects(&mut follower));
    assert_eq!((first.offset, first.last_fetched_epoch), (10, Some(5)));
    let answer = FetchAnswer::Records { empty: false, high_watermark: 12, log_start: 3 };
    follower.fetch_answered(now(1, 10), &first, answer);
    let raise = [Effect::RaiseLogStart { offset: 3 }, Effect::RaiseHighWatermark { offset: 10 }];
    let [log_start, high_watermark] = raise;
    assert_eq!(effects(&mut follower), [log_start, high_watermark, Effect::AppendFetched { leader_epoch: 5 }]);
    follower.log_advanced(Now { uptime_ms: 2, log: log(3, 14, 11) });
    assert_eq!(effects(&mut follower), [Effect::RaiseHighWatermark { offset: 11 }]);
    follower.log_advanced(Now { uptime_ms: 3, log: log(3, 14, 14) });
    let [high_watermark, fetch] = <[Effect; 2]>::try_from(effects(&mut follower)).expect("two effects");
    assert_eq!(high_watermark, Effect::RaiseHighWatermark { offset: 12 });
    assert_eq!(position(&[fetch]).offset, 14);
}

#[test]
fn a_follower_ignores_answers_to_earlier_requests() {
    let mut follower = follower();
    let first = position(&effects(&mut follower));
    let elected = PartitionState { leader_epoch: 6, partition_epoch: 8, ..partition(&[1, 2]) };
    follower.role_changed(now(1, 10), &elected);
    assert_eq!(position(&effects(&mut follower)).leader_epoch, 6);
    follower.fetch_answered(now(2, 10), &first, FetchAnswer::Error(ErrorCode::FencedLeaderEpoch));
    assert_eq!(effects(&mut follower), []);
}

#[test]
fn a_diverging_follower_truncates_and_then_fetches() {
    let mut follower = follower();
    let first = position(&effects(&mut follower));
    let end = |end_offset| EpochEnd { epoch: 5, end_offset };
    follower.fetch_answered(now(1, 10), &first, FetchAnswer::DivergingEpoch { leader: end(7), local: Some(end(10)) });
    assert_eq!(effects(&mut follower), [Effect::Truncate { offset: 7, leader_epoch: 5 }]);
    follower.truncated(now(2, 7), 5);
    assert_eq!(position(&effects(&mut follower)).offset, 7);
}

#[test]
fn a_follower_out_of_range_starts_again_at_the_leaders_log_start() {
    let mut follower = follower();
    let first = position(&effects(&mut follower));
    follower.fetch_answered(now(1, 10), &first, FetchAnswer::OutOfRange { log_start: 50, log_end: 90 });
    assert_eq!(effects(&mut follower), [Effect::TruncateFully { offset: 50, leader_epoch: 5 }]);
    follower.truncated(Now { uptime_ms: 2, log: log(50, 50, 50) }, 5);
    assert_eq!(position(&effects(&mut follower)).offset, 50);
    assert_eq!(follower.high_watermark(), 50);
}

/// Returns broker 2 as follower, with a log that is empty at offset 7 and has no leader epoch.
fn empty_follower(partition: &PartitionState) -> (Replica, Now) {
    let mut replica = Replica::new(2, SETTINGS, 7);
    let now = Now { uptime_ms: 0, log: LogOffsets { latest_epoch: None, ..log(7, 7, 7) } };
    replica.role_changed(now, partition);
    (replica, now)
}

#[test]
fn an_empty_follower_that_may_have_missed_an_unclean_election_starts_where_its_leader_starts() {
    let records = FetchAnswer::Records { empty: false, high_watermark: 9, log_start: 0 };
    for (answer, offset) in [
        (records, 0),
        (FetchAnswer::OverlappingRecords { log_start: 0 }, 0),
        (FetchAnswer::OutOfRange { log_start: 3, log_end: 9 }, 3),
    ] {
        let (mut follower, now) = empty_follower(&partition(&[1]));
        let first = position(&effects(&mut follower));
        // Even a leader with an empty log does not propose the follower after this fetch.
        let mut leader = Replica::new(1, SETTINGS, 0);
        leader.role_changed(self::now(0, 0), &partition(&[1]));
        let asked = fetched(&mut leader, self::now(1, 0), FollowerFetch { position: first, ..fetch(2, 0) });
        assert_eq!((asked, effects(&mut leader)), (Err(ErrorCode::OffsetOutOfRange), vec![]));
        follower.fetch_answered(now, &first, answer);
        assert_eq!(effects(&mut follower), [Effect::TruncateFully { offset, leader_epoch: 5 }]);
        follower
            .truncated(Now { log: LogOffsets { start: offset, end: offset, flushed: offset, ..now.log }, ..now }, 5);
        assert_eq!(position(&effects(&mut follower)).offset, offset);
    }
}

#[test]
fn an_empty_follower_that_can_be_elected_keeps_its_offset() {
    for partition in [partition(&[1, 2]), PartitionState { elr: vec![2], ..partition(&[1]) }] {
        let (mut follower, _) = empty_follower(&partition);
        assert_eq!(position(&effects(&mut follower)).offset, 7);
    }
}

#[test]
fn a_leader_that_contradicts_itself_does_not_keep_the_disk_busy() {
    let mut follower = follower();
    let first = position(&effects(&mut follower));
    let end = EpochEnd { epoch: 5, end_offset: 10 };
    follower.fetch_answered(now(1, 10), &first, FetchAnswer::DivergingEpoch { leader: end, local: Some(end) });
    let retry = effects(&mut follower);
    assert!(matches!(retry.as_slice(), [Effect::Fetch { backoff: true, .. }]), "{retry:?}");
}

#[test]
fn old_metadata_does_not_change_the_role() {
    let mut replica = leader(&[1, 2]);
    replica.role_changed(now(1, 10), &PartitionState { leader: Some(2), partition_epoch: 6, ..partition(&[2]) });
    assert_eq!(replica.check_leader(Some(5)), Ok(()));
}

#[test]
#[should_panic(expected = "the metadata lowers the leader epoch from 5 to 4")]
fn a_falling_leader_epoch_stops_the_broker() {
    leader(&[1]).role_changed(now(1, 10), &PartitionState { leader_epoch: 4, partition_epoch: 8, ..partition(&[1]) });
}

#[test]
fn the_followers_of_all_unanswered_requests_count() {
    let mut leader = leader(&[1]);
    for (id, end) in [(3, 10), (2, 12)] {
        leader.tick(now(1, end));
        fetched(&mut leader, now(1, end), fetch(id, end)).expect("valid");
        let (lost, _) = proposal(&mut leader);
        leader.isr_answered(now(1, end), lost, Err(ErrorCode::RequestTimedOut));
        let (rejected, _) = proposal(&mut leader);
        leader.broker_changed(now(1, end), Broker { fenced: true, ..broker(id) });
        leader.isr_answered(now(1, end), rejected, Err(ErrorCode::IneligibleReplica));
    }
    leader.configure(now(2, 12), Settings { min_insync_replicas: 1, ..SETTINGS });
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 10 }]);
}

#[test]
fn a_follower_serves_consumers_only_in_its_leader_epoch_and_in_the_isr() {
    let mut replica = follower();
    assert_eq!([4, 5, 6].map(|epoch| replica.is_readable(epoch)), [false, true, false]);
    replica.role_changed(now(0, 10), &PartitionState { partition_epoch: 8, ..partition(&[1, 3]) });
    assert!(!replica.is_readable(5));
}
