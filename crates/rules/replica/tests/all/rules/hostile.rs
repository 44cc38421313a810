//! Messages that no correct broker or controller sends.

use host::sim::SeededRandom;

use super::*;

#[test]
fn unknown_or_impossible_offsets_of_the_leader_do_not_delete_the_log() {
    let diverging =
        |epoch, end_offset| FetchAnswer::DivergingEpoch { leader: EpochEnd { epoch, end_offset }, local: None };
    let range = |log_start, log_end| FetchAnswer::OutOfRange { log_start, log_end };
    for answer in
        [diverging(5, -1), diverging(-1, 0), range(-1, -1), range(0, -1), range(50, 20), range(i64::MAX, i64::MAX)]
    {
        let mut follower = follower();
        let position = position(&effects(&mut follower));
        follower.fetch_answered(now(1, 10), &position, answer);
        assert_eq!(effects(&mut follower), [Effect::Fetch { leader: 1, position, backoff: true }], "{answer:?}");
    }
}

#[test]
fn an_invented_broker_epoch_excludes_the_follower_only_for_a_while() {
    let mut leader = leader(&[1, 2]);
    fetched(&mut leader, now(0, 10), FollowerFetch { broker_epoch: i64::MAX, ..fetch(2, 0) }).expect("valid");
    assert_eq!(fetched(&mut leader, now(1, 10), fetch(2, 10)), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(fetched(&mut leader, now(30_000, 10), fetch(2, 10)), Ok(None));
}

#[test]
fn an_invented_partition_epoch_does_not_hide_the_next_election() {
    let mut replica = leader(&[1, 2]);
    replica.isr_answered(now(1, 10), 1, Ok(AlteredIsr { leader_epoch: 5, partition_epoch: i32::MAX, isr: vec![1] }));
    let elected = PartitionState { leader: Some(2), leader_epoch: 6, partition_epoch: 8, ..partition(&[2]) };
    replica.role_changed(now(2, 10), &elected);
    assert_eq!(replica.check_leader(None), Err(ErrorCode::NotLeaderOrFollower));
}

fn any_number(random: &SeededRandom) -> i64 {
    [i64::MIN, -1, 0, 2, 3, 5, 10, 11, 102, i64::MAX][random.below(10) as usize]
}

fn any_answer(random: &SeededRandom) -> FetchAnswer {
    let log_start = any_number(random);
    let offset = any_number(random);
    match random.below(3) {
        0 => FetchAnswer::Records { empty: true, high_watermark: offset, log_start },
        1 => FetchAnswer::OutOfRange { log_start, log_end: offset },
        _ => FetchAnswer::DivergingEpoch {
            leader: EpochEnd { epoch: any_number(random) as i32, end_offset: offset },
            local: None,
        },
    }
}

#[test]
fn no_message_stops_a_replica_or_moves_its_high_watermark_out_of_the_log() {
    for seed in 0..2_000 {
        let random = SeededRandom::new(seed);
        let number = || any_number(&random);
        let mut leader = leader(&[1, 2]);
        let mut follower = follower();
        let sent = position(&effects(&mut follower));
        for now in (0..30).map(|second| now(second * 1_000, 10)) {
            let position = FetchPosition { offset: number(), log_start: number(), ..sent };
            let _ = fetched(
                &mut leader,
                now,
                FollowerFetch { broker_id: number() as i32, broker_epoch: number(), position },
            );
            let isr = (0..random.below(4)).map(|_| number() as i32).collect();
            leader.isr_answered(
                now,
                random.below(4),
                Ok(AlteredIsr { leader_epoch: 5, partition_epoch: number() as i32, isr }),
            );
            leader.tick(now);
            follower.fetch_answered(now, &sent, any_answer(&random));
            follower.truncated(now, 5);
            assert!(
                [&leader, &follower].iter().all(|replica| (4..=10).contains(&replica.high_watermark())),
                "seed {seed}"
            );
        }
    }
}
