//! The tier has the offsets 2 to 7, and ends in leader epoch 3.

use replica::TierRange;

use super::*;

const MOVED: Result<Option<EpochEnd>, ErrorCode> = Err(ErrorCode::OffsetMovedToTieredStorage);

fn tiered(start: i64, end: i64) -> Now {
    let tier = Some(TierRange { start: 2, end: 8, last_epoch: Some(3) });
    let latest_epoch = (start < end).then_some(5);
    Now { uptime_ms: 0, log: LogOffsets { tier, latest_epoch, ..log(start, end, end) } }
}

fn replica_with(broker_id: i32, now: Now, witness: Option<i32>) -> Replica {
    let mut replica = Replica::new(broker_id, SETTINGS, 0);
    replica.role_changed(now, &PartitionState { witness, ..partition(&[1]) });
    replica
}

/// Broker 3 is the witness. The leader's own epochs find no difference.
fn answer(local_start: i64, follower: i32, offset: i64, epoch: Option<i32>) -> Result<Option<EpochEnd>, ErrorCode> {
    let now = tiered(local_start, 10);
    let mut fetch = fetch(follower, offset);
    fetch.position.last_fetched_epoch = epoch;
    replica_with(1, now, Some(3)).follower_fetched(now, &fetch, epoch.map(|epoch| EpochEnd { epoch, end_offset: 8 }))
}

#[test]
fn a_leader_without_the_tiered_records_accepts_only_followers_that_continue_the_tier() {
    let answers = [None, Some(2), Some(3), Some(4)].map(|epoch| answer(8, 2, 8, epoch));
    assert_eq!(answers, [Ok(None), MOVED, Ok(None), Ok(Some(EpochEnd { epoch: 3, end_offset: 8 }))]);
    assert_eq!([answer(8, 2, 7, Some(3)), answer(8, 2, 0, None)], [MOVED; 2]);
}

#[test]
fn a_follower_behind_the_tier_copies_the_records_that_its_leader_can_still_compare() {
    assert_eq!([4, 5, 6].map(|offset| answer(5, 2, offset, Some(3))), [MOVED, MOVED, Ok(None)]);
    assert_eq!(answer(2, 2, 2, Some(1)), Ok(None));
}

#[test]
fn a_follower_with_more_local_records_than_its_leader_joins() {
    for witness in [None, Some(1)] {
        let mut now = tiered(8, 8);
        let mut fetch = fetch(2, 8);
        now.log.tier = now.log.tier.map(|tier| witness.map_or(tier, |_| tier.for_witness()));
        fetch.position.log_start = 2;
        fetch.position.last_fetched_epoch = Some(3);
        let mut leader = replica_with(1, now, witness);
        assert_eq!(fetched(&mut leader, now, fetch), Ok(None));
        assert_eq!(proposal(&mut leader).1, [1, 2]);
    }
}

#[test]
fn a_witness_is_never_sent_to_the_tier() {
    assert_eq!(answer(8, 3, 0, None), Err(ErrorCode::OffsetOutOfRange));
}

#[test]
fn a_new_leader_knows_that_tiered_records_are_committed() {
    assert_eq!(replica_with(1, tiered(2, 10), None).high_watermark(), 8);
}

#[test]
fn an_empty_follower_at_the_end_of_the_tier_fetches_there() {
    assert_eq!(position(&effects(&mut replica_with(2, tiered(8, 8), None))).offset, 8);
}

#[test]
fn a_follower_neither_skips_nor_deletes_the_tiered_records_that_a_witness_lacks() {
    let skips = FetchAnswer::OutOfRange { log_start: 8, log_end: 10 };
    let deletes = FetchAnswer::Records { empty: true, high_watermark: 8, log_start: 8 };
    for (now, answer) in [(tiered(2, 5), skips), (tiered(2, 8), deletes)] {
        let mut follower = replica_with(2, now, Some(1));
        let asked = position(&effects(&mut follower));
        follower.fetch_answered(now, &asked, answer);
        let effects = effects(&mut follower);
        assert!(
            matches!(effects[..], [Effect::Fetch { .. }] | [Effect::RaiseHighWatermark { .. }, Effect::Fetch { .. }]),
            "{effects:?}"
        );
    }
}
