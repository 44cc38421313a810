//! New replicas and their quota.

use std::time::Duration;

use replica::{Allowance, Quota};

use super::*;

const MB: usize = 1_000_000;

/// Returns the bytes that readers with these round trips copy in 100 seconds.
fn copied<const N: usize>(rate: usize, batch_bytes: usize, round_trips_ms: [u64; N]) -> [usize; N] {
    let mut quota = Quota::default();
    let mut due = [Duration::ZERO; N];
    let mut copied = [0; N];
    while let Some((now, reader)) = due.into_iter().zip(0..).min().filter(|(now, _)| now.as_secs() < 100) {
        due[reader] += Duration::from_millis(round_trips_ms[reader]);
        match quota.allowance(reader, now, rate as u64) {
            Allowance::After(delay) => due[reader] += delay,
            Allowance::Bytes(bytes) => {
                let bytes = (bytes / batch_bytes).max(1) * batch_bytes;
                quota.record(reader, now, rate as u64, bytes);
                copied[reader] += bytes;
            }
        }
    }
    copied
}

#[test]
fn the_rate_is_accurate_for_small_and_large_batches() {
    for (rate, batch_bytes) in [(1_000, 100), (MB, 16_000), (MB, MB), (500 * MB, MB)] {
        let [bytes] = copied(rate, batch_bytes, [20]);
        assert!(bytes.abs_diff(100 * rate) <= rate, "{bytes} bytes at {rate} bytes per second");
    }
}

#[test]
fn near_and_distant_readers_get_equal_shares() {
    let shares = copied(3 * MB, 10_000, [0, 1, 40]);
    assert!(shares.iter().all(|bytes| bytes.abs_diff(100 * MB) < MB), "{shares:?}");
}

#[test]
fn the_lowest_rates_copy_a_batch_every_eleven_seconds() {
    assert_eq!([copied(0, MB, [0]), copied(1, MB, [0])], [[10 * MB]; 2]);
}

#[test]
fn idle_time_allows_no_burst_and_a_new_rate_applies_at_once() {
    let mut quota = Quota::default();
    let now = Duration::from_secs(3_600);
    quota.record((), now, 1_000, 5_200);
    assert_eq!(quota.allowance((), now, 1_000), Allowance::After(Duration::from_secs(5)));
    assert_eq!(quota.allowance((), now, 5_000), Allowance::After(Duration::from_secs(1)));
    assert_eq!(quota.allowance((), now, 1), Allowance::After(Duration::from_secs(11)));
    assert!(matches!(quota.allowance((), Duration::MAX, u64::MAX), Allowance::Bytes(_)));
}

#[test]
fn a_follower_is_throttled_only_until_the_high_watermark_waits_for_it() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(1, 10), fetch(3, 0)).unwrap();
    assert_eq!([2, 3].map(|id| leader.is_catching_up(now(1, 10), id)), [false, true]);
    fetched(&mut leader, now(2, 20), fetch(2, 20)).unwrap();
    fetched(&mut leader, now(2, 20), fetch(3, 10)).unwrap();
    assert_eq!((leader.isr(), leader.is_catching_up(now(2, 20), 3)), (&[1, 2][..], false));
}

#[test]
fn new_replicas_count_for_the_minimum_isr_only_after_they_may_have_joined() {
    let mut leader = Replica::new(1, SETTINGS, 4);
    let moving = PartitionState { incomplete_new_replicas: 2, ..partition(&[1]) };
    leader.role_changed(now(0, 10), &moving);
    assert_eq!((leader.check_produce(), leader.is_committed(5, 10)), (Ok(()), Ok(true)));
    // A new replica has joined and left, and is now eligible. The metadata does not show this yet.
    leader.isr_answered(now(1, 10), 0, Ok(AlteredIsr { leader_epoch: 5, partition_epoch: 9, isr: vec![1] }));
    leader.role_changed(now(2, 10), &moving);
    assert_eq!(leader.check_produce(), Err(ErrorCode::NotEnoughReplicas));
}
