//! Scenarios from the bug reports of Apache Kafka.

use super::*;

/// KAFKA-6361: after fast leader changes, a single truncation left different records at the same offset.
#[test]
fn a_follower_truncates_until_it_reaches_a_common_epoch() {
    let at = |epoch, end| Now { uptime_ms: 0, log: LogOffsets { latest_epoch: Some(epoch), ..log(0, end, end) } };
    let end = |epoch, end_offset| EpochEnd { epoch, end_offset };
    let mut follower = Replica::new(2, SETTINGS, 4);
    follower.role_changed(at(3, 10), &partition(&[1, 2]));
    for (before, leader, offset) in [(at(3, 10), end(2, 12), 8), (at(1, 8), end(1, 6), 6)] {
        let sent = position(&effects(&mut follower));
        assert_eq!(sent.last_fetched_epoch, before.log.latest_epoch);
        follower.fetch_answered(before, &sent, FetchAnswer::DivergingEpoch { leader, local: Some(end(1, 8)) });
        assert_eq!(effects(&mut follower), [Effect::Truncate { offset, leader_epoch: 5 }]);
        follower.truncated(at(1, offset), 5);
    }
}

/// KAFKA-3978: a stored high watermark outside the log became -1.
#[test]
fn a_stored_high_watermark_moves_into_the_log() {
    for (stored, expected) in [(0, 6), (99, 10)] {
        let mut replica = Replica::new(1, SETTINGS, stored);
        replica.role_changed(Now { uptime_ms: 0, log: log(6, 10, 10) }, &partition(&[1, 2]));
        assert_eq!(replica.high_watermark(), expected);
    }
}

/// KAFKA-7414: a follower stopped its broker if it was ahead of the leader.
#[test]
fn an_ineligible_follower_ahead_of_its_leader_truncates_even_below_the_high_watermark() {
    let mut follower = Replica::new(2, SETTINGS, 4);
    follower.role_changed(now(0, 10), &partition(&[1, 3]));
    let first = position(&effects(&mut follower));
    follower.fetch_answered(now(1, 10), &first, FetchAnswer::OutOfRange { log_start: 0, log_end: 2 });
    assert_eq!(effects(&mut follower), [Effect::Truncate { offset: 2, leader_epoch: 5 }]);
    follower.truncated(now(2, 2), 5);
    assert_eq!(follower.high_watermark(), 2);
}

/// KAFKA-12751: the proposal stayed in flight.
#[test]
fn an_answer_with_the_same_partition_epoch_ends_the_proposal() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    let (request, members) = proposal(&mut leader);
    leader.isr_answered(now(2, 10), request, Ok(AlteredIsr { leader_epoch: 5, partition_epoch: 7, isr: vec![1, 2] }));
    leader.tick(now(3, 10));
    assert_eq!(proposal(&mut leader).1, members);
}

/// KAFKA-13141: the leader recorded the offset of a diverging follower.
#[test]
fn a_diverging_fetch_does_not_raise_the_high_watermark() {
    let mut leader = leader(&[1, 2]);
    let mut fetch = fetch(2, 10);
    fetch.position.last_fetched_epoch = Some(4);
    let end = Some(EpochEnd { epoch: 4, end_offset: 7 });
    assert_eq!(leader.follower_fetched(now(1, 10), &fetch, end), Ok(end));
    leader.tick(now(2, 10));
    assert_eq!(effects(&mut leader), []);
}

/// KAFKA-13837, KAFKA-14078: an unknown replica got no error, and later the wrong error.
#[test]
fn the_error_for_an_unknown_replica_depends_on_the_role() {
    assert_eq!(fetched(&mut leader(&[1, 2]), now(1, 10), fetch(9, 10)), Err(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(fetched(&mut follower(), now(1, 10), fetch(9, 10)), Err(ErrorCode::NotLeaderOrFollower));
}

/// KAFKA-19996: below `min.insync.replicas`, a slow follower joined and left the ISR again and again.
#[test]
fn a_follower_that_only_reaches_a_stopped_high_watermark_does_not_join_the_isr() {
    let mut leader = leader(&[1]);
    fetched(&mut leader, now(1, 99), fetch(2, 10)).expect("valid");
    assert_eq!(effects(&mut leader), []);
    fetched(&mut leader, now(2, 99), fetch(2, 99)).expect("valid");
    assert_eq!(proposal(&mut leader).1, [1, 2]);
}

/// KAFKA-15021: the controller shrinks the ISR within a leader epoch.
/// If only a log directory failed, the broker is not fenced.
#[test]
fn a_follower_that_the_controller_removed_must_fetch_before_it_joins_the_isr() {
    let mut leader = leader(&[1, 2, 3]);
    fetched(&mut leader, now(1, 10), fetch(3, 10)).expect("valid");
    leader.role_changed(now(2, 10), &PartitionState { partition_epoch: 8, ..partition(&[1, 2]) });
    fetched(&mut leader, now(3, 12), fetch(2, 12)).expect("valid");
    assert_eq!(effects(&mut leader), [Effect::RaiseHighWatermark { offset: 12 }]);
    fetched(&mut leader, now(4, 12), fetch(3, 12)).expect("valid");
    assert_eq!(proposal(&mut leader).1, [1, 2, 3]);
}

/// KAFKA-15221: a restarted broker joined the ISR with the fetch offset of its previous process.
#[test]
fn a_restarted_follower_must_fetch_before_it_joins_the_isr() {
    for broker_epoch in [103, -1] {
        let mut leader = leader(&[1, 2]);
        leader.broker_changed(now(0, 10), Broker { fenced: true, ..broker(3) });
        fetched(&mut leader, now(1, 10), FollowerFetch { broker_epoch, ..fetch(3, 10) }).expect("valid");
        leader.broker_changed(now(2, 10), Broker { epoch: 200, ..broker(3) });
        assert_eq!(effects(&mut leader), [], "broker epoch {broker_epoch}");
    }
}

/// KAFKA-9672: the ISR contained a broker without a replica.
#[test]
fn only_replicas_count_for_min_insync_replicas() {
    for isr in [[1, 9], [1, 1]] {
        let leader = leader(&isr);
        assert_eq!((leader.check_produce(), leader.high_watermark()), (Err(ErrorCode::NotEnoughReplicas), 4));
    }
}
