//! Followers that replace their logs, and leaders with corrupt ranges.

use replica::Gap;

use super::*;

pub fn epoch_ends_at(end_offset: i64) -> FetchAnswer {
    let local = Some(EpochEnd { epoch: 5, end_offset: 10 });
    FetchAnswer::DivergingEpoch { leader: EpochEnd { epoch: 5, end_offset }, local }
}

fn next_epoch(isr: &[i32], elr: &[i32]) -> PartitionState {
    PartitionState { leader_epoch: 6, partition_epoch: 8, elr: elr.to_vec(), ..partition(isr) }
}

/// Returns a follower that wanted a new copy before this metadata arrived, and its last fetch.
pub fn wishing(next: &PartitionState) -> (Replica, FetchPosition) {
    let mut follower = follower();
    follower.start_anew(now(0, 10), Some(1));
    assert!(follower.wants_to_withdraw());
    follower.role_changed(now(1, 10), next);
    let Some(Effect::Fetch { position, .. }) = effects(&mut follower).pop() else { panic!("the follower fetches") };
    (follower, position)
}

#[test]
fn a_follower_starts_anew_once_after_a_fetch_that_cannot_make_it_eligible() {
    let (mut follower, probe) = wishing(&next_epoch(&[1, 3], &[]));
    let mut leader = leader(&[1, 3]);
    leader.role_changed(now(1, 10), &next_epoch(&[1, 3], &[]));
    assert!(fetched(&mut leader, now(1, 10), FollowerFetch { position: probe, ..fetch(2, 0) }).unwrap().is_some());
    leader.tick(now(2, 10));
    assert_eq!(effects(&mut leader), []);
    follower.fetch_answered(now(2, 10), &probe, epoch_ends_at(10));
    assert_eq!(effects(&mut follower), [Effect::StartNewCopy { offset: 0, leader_epoch: 6 }]);
    follower.start_anew(now(2, 10), Some(1));
    follower.truncated(now(3, 0), 6);
    assert_eq!(position(&effects(&mut follower)).offset, 0);
    follower.role_changed(now(4, 10), &PartitionState { partition_epoch: 9, ..next_epoch(&[1, 2, 3], &[]) });
    assert!(!follower.wants_to_withdraw());
}

#[test]
fn a_follower_keeps_its_log_if_it_is_eligible_or_has_fetched_or_has_another_leader() {
    let same_epoch = PartitionState { leader_epoch: 5, ..next_epoch(&[1, 3], &[]) };
    let other_leader = PartitionState { leader: Some(3), ..next_epoch(&[1, 3], &[]) };
    for next in [next_epoch(&[1, 2], &[]), next_epoch(&[1], &[2]), same_epoch, other_leader] {
        assert_eq!(wishing(&next).1.offset, 10);
    }
}

#[test]
fn a_follower_does_not_start_anew_from_a_leader_that_is_silent_or_lacks_its_records() {
    for answer in [FetchAnswer::Error(ErrorCode::RequestTimedOut), epoch_ends_at(2)] {
        let (mut follower, probe) = wishing(&next_epoch(&[1], &[3]));
        follower.fetch_answered(now(2, 10), &probe, answer);
        assert!(matches!(effects(&mut follower)[..], [Effect::Fetch { .. }]));
    }
}

#[test]
fn a_leader_with_a_corrupt_range_tries_another_successor_after_ten_seconds() {
    let mut leader = leader(&[1, 2, 3]);
    for follower in [2, 3] {
        fetched(&mut leader, now(1, 10), fetch(follower, 10)).unwrap();
    }

    let successors = [(1, 2), (10_000, 3), (10_001, 3)].map(|(at_ms, successor)| {
        leader.hand_over(now(at_ms, 10), successor);
        leader.tick(now(at_ms, 10));
        effects(&mut leader).iter().find_map(|effect| match effect {
            Effect::MoveLeader(wish) => wish.successor,
            _ => None,
        })
    });
    assert_eq!(successors, [Some(2), Some(2), Some(3)]);
}

const RECORDS: FetchAnswer = FetchAnswer::Records { empty: false, high_watermark: 20, log_start: 0 };
const APPEND: Effect = Effect::AppendFetched { leader_epoch: 5 };
const START_NEW_COPY: Effect = Effect::StartNewCopy { offset: 0, leader_epoch: 5 };
const OLD: Gap = Gap { newest_record_age_ms: Some(500), delete_retention_ms: 1_000, timestamp_after_max_ms: 100 };

fn out_of_sync() -> Replica {
    let mut follower = follower();
    follower.role_changed(now(0, 10), &partition(&[1, 3]));
    follower
}

fn meets(follower: &mut Replica, now: Now, answer: FetchAnswer, gap: Gap) -> Effect {
    let position = FetchPosition { leader_epoch: follower.leader_epoch(), ..fetch(2, now.log.end).position };
    follower.gap_fetched(now, &position, answer, gap);
    effects(follower).pop().expect("the follower acts")
}

#[test]
fn a_gap_causes_a_new_copy_unless_the_newest_record_is_recent() {
    for (newest_record_age_ms, effect) in
        [(Some(499), APPEND), (Some(500), START_NEW_COPY), (Some(-500), START_NEW_COPY), (None, START_NEW_COPY)]
    {
        assert_eq!(meets(&mut out_of_sync(), now(1, 10), RECORDS, Gap { newest_record_age_ms, ..OLD }), effect);
    }
}

#[test]
fn a_recent_timestamp_excuses_no_gap_if_it_can_have_been_far_in_the_future() {
    for (timestamp_after_max_ms, effect) in [(899, APPEND), (900, START_NEW_COPY), (i64::MAX, START_NEW_COPY)] {
        let gap = Gap { newest_record_age_ms: Some(100), timestamp_after_max_ms, ..OLD };
        assert_eq!(meets(&mut out_of_sync(), now(1, 10), RECORDS, gap), effect);
    }
}

#[test]
fn a_follower_that_may_be_eligible_waits_at_a_gap_and_never_empties_its_log() {
    let joining = FetchAnswer::Records { empty: false, high_watermark: 10, log_start: 0 };
    for (mut follower, answer) in [(follower(), RECORDS), (out_of_sync(), joining)] {
        assert!(matches!(meets(&mut follower, now(1, 10), answer, OLD), Effect::Fetch { backoff: true, .. }));
        assert_eq!(meets(&mut follower, now(30_001, 10), answer, OLD), APPEND);
    }
}

#[test]
fn a_new_copy_accepts_the_gaps_of_its_leader_until_it_is_in_sync() {
    let mut follower = out_of_sync();
    assert_eq!(meets(&mut follower, now(1, 10), RECORDS, OLD), START_NEW_COPY);
    follower.truncated(now(2, 0), 5);
    assert_eq!(meets(&mut follower, now(3, 0), RECORDS, OLD), APPEND);
    let next = |isr| next_epoch(isr, &[]);
    follower.role_changed(now(4, 5), &next(&[1, 3]));
    assert!(matches!(meets(&mut follower, now(5, 5), RECORDS, OLD), Effect::AppendFetched { .. }));
    follower.log_advanced(now(6, 10));
    follower.role_changed(now(6, 10), &next(&[1, 2, 3]));
    follower.role_changed(now(7, 10), &next(&[1, 3]));
    assert!(matches!(meets(&mut follower, now(8, 10), RECORDS, OLD), Effect::StartNewCopy { .. }));
}

#[test]
fn a_long_pause_restarts_a_new_copy_but_regular_pauses_do_not() {
    let mut follower = out_of_sync();
    assert_eq!(meets(&mut follower, now(0, 10), RECORDS, OLD), START_NEW_COPY);
    for (start_ms, effect) in [(0, START_NEW_COPY), (9_000, APPEND)] {
        follower.truncated(now(start_ms, 0), 5);
        assert_eq!(meets(&mut follower, now(start_ms, 0), RECORDS, OLD), APPEND);
        follower.log_advanced(now(start_ms, 10));
        assert_eq!(meets(&mut follower, now(start_ms + 9_000, 10), RECORDS, OLD), effect);
    }
}

#[test]
fn a_new_copy_starts_anew_at_a_gap_if_another_broker_may_have_led() {
    for (leader, leader_epoch) in [(Some(3), 6), (Some(1), 7)] {
        let mut follower = out_of_sync();
        assert_eq!(meets(&mut follower, now(1, 10), RECORDS, OLD), START_NEW_COPY);
        follower.truncated(now(2, 0), 5);
        assert_eq!(meets(&mut follower, now(3, 0), RECORDS, OLD), APPEND);
        follower.role_changed(now(4, 5), &PartitionState { leader, leader_epoch, ..next_epoch(&[1, 3], &[]) });
        assert_eq!(meets(&mut follower, now(5, 5), RECORDS, OLD), Effect::StartNewCopy { offset: 0, leader_epoch });
    }
}

#[test]
fn a_broker_accepts_the_gaps_of_the_witness() {
    let mut follower = out_of_sync();
    follower.role_changed(now(1, 10), &PartitionState { leader: Some(3), witness: Some(3), ..next_epoch(&[3], &[]) });
    assert_eq!(meets(&mut follower, now(2, 10), RECORDS, OLD), Effect::AppendFetched { leader_epoch: 6 });
}
