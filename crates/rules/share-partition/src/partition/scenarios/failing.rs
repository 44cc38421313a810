//! The rules for records that fail again and again.

use super::*;

#[test]
fn each_last_delivery_has_one_record() {
    for (limit, failures) in [(2, 1), (3, 2), (10, 9), (2, 4)] {
        let mut leader = Leader::new().with_failed(&[(0..10, failures)]);
        leader.settings.deliveries_max = Some(limit);

        leader.skips_lone_retries = true;
        assert_eq!(leader.fetch("a", 500), []);
        leader.skips_lone_retries = false;
        assert_eq!(leader.fetch("a", 500), [(0..1, failures + 1)]);
    }
}

#[test]
fn a_limit_that_falls_during_a_delivery_gives_up_no_neighbor() {
    let mut leader = Leader::new().with_failed(&[(0..10, 1)]);
    assert_eq!(leader.fetch("a", 10), [(0..10, 2)]);

    leader.settings.deliveries_max = Some(2);
    assert_eq!(states(&leader.settle(0..10, Release)), [(0, 9, 0, 2)]);
    assert_eq!(leader.fetch("a", 10), [(0..1, 3)]);
    assert_eq!(states(&leader.settle(0..1, Release)), [(0, 0, 4, 3)]);
}

#[test]
fn a_record_that_kills_its_member_takes_no_neighbor_along_and_is_never_dropped() {
    let mut leader = Leader::endless();
    leader.log.truncate(4);
    let mut done = 0;
    for _ in 0..100 {
        let acquired = leader.fetch("a", 500);
        if acquired.iter().any(|(offsets, _)| offsets.contains(&5)) {
            leader.partition.release_member("a", &leader.settings, leader.uptime_ms);
            leader.write(true);
        } else {
            for (offsets, _) in acquired {
                done += offsets.end - offsets.start;
                leader.settle(offsets, Accept);
            }
        }
        leader.wait(60_000);
    }

    assert_eq!((done, leader.partition.start_offset()), (39, 5));
    let failures = leader.partition.failures(0..40, &leader.settings);
    assert_eq!(failures, Some(Failures { offset: 5, deliveries: 61, records: 1, stop_partition: false }));
}

#[test]
fn the_backlog_passes_a_record_that_kills_a_member_with_slow_restarts() {
    let mut leader = Leader::endless().with_failed(&[(0..1, 9)]);
    leader.log.truncate(4);
    assert_eq!(leader.fetch("a", 10), [(0..1, 10)]);
    assert!(leader.partition.holds_lone_record("a") && !leader.partition.holds_lone_record("b"));

    leader.partition.yield_to_backlog(40);
    leader.partition.release_member("a", &leader.settings, leader.uptime_ms);
    leader.write(true);
    leader.wait(300_000);

    let firsts = [(); 5].map(|()| leader.fetch("a", 10)[0].0.start);
    assert_eq!(firsts, [1, 11, 21, 31, 0]);
}

#[test]
fn without_a_back_off_all_records_pass_a_hopeless_one() {
    let mut leader = Leader::endless();
    leader.settings = Settings { retry_backoff_ms: Vec::new(), locks_max: 10, ..leader.settings };
    let mut done = 0;
    for _ in 0..500 {
        for offset in leader.fetch("a", 10).into_iter().flat_map(|(offsets, _)| offsets) {
            leader.settle(offset..offset + 1, if offset == 0 { Release } else { Accept });
            done += i32::from(offset > 0);
        }
    }
    assert_eq!(done, 999);
}

#[test]
fn a_record_returns_if_its_group_loses_the_dead_letters_that_implied_its_limit() {
    let mut leader = Leader::endless();
    let archiving = |offset, delivery_count| StateBatch {
        first_offset: offset,
        last_offset: offset,
        delivery_state: 3,
        delivery_count,
    };
    leader.partition = SharePartition::restore(0, &[archiving(0, 5), archiving(1, 1)], &leader.settings, 0);
    let dead = leader.partition.dead_records();
    assert_eq!([dead[0].cause, dead[1].cause], [Cause::DeliveryCountExceeded, Cause::Rejected]);

    leader.partition.retry(&dead[0]);

    assert_eq!(states(&leader.write(true)), [(0, 0, 0, 6)]);
    assert_eq!(leader.fetch("a", 10), [(0..1, 7)]);
}

#[test]
fn failing_retries_take_turns_with_each_other_and_with_new_records() {
    let mut leader = Leader::endless().with_failed(&[(0..2, 9), (2..3, 2)]);
    let mut firsts = Vec::new();
    for _ in 0..8 {
        let (offsets, deliveries) = leader.fetch("a", 10).remove(0);
        firsts.push(offsets.start);
        leader.settle(offsets, if deliveries > 3 { Release } else { Accept });
        leader.wait(60_000);
    }
    assert_eq!(firsts, [2, 0, 3, 1, 13, 0, 23, 1]);
}

#[test]
fn an_outage_holds_back_new_records_until_the_last_step() {
    for (failures, expected) in [(3, vec![]), (4, vec![(10..20, 1)])] {
        let mut leader = Leader { skips_lone_retries: true, ..Leader::endless() }.with_failed(&[(0..10, failures)]);
        leader.settings.locks_max = 10;
        assert_eq!(leader.fetch("a", 10), expected);
    }
}

#[test]
fn the_delivery_count_stops_below_that_of_a_finished_record() {
    let mut leader = Leader::endless().with_failed(&[(0..1, i16::MAX - 1)]);
    assert_eq!(leader.fetch("a", 10), [(0..1, i16::MAX - 1)]);
    assert_eq!(states(&leader.settle(0..1, Release)), [(0, 0, 0, i16::MAX - 1)]);
}

#[test]
fn too_many_hopeless_records_pause_their_partition_until_a_limit_moves_them_to_dead_letters() {
    let mut leader = Leader::endless().with_failed(&[(0..19_999, 4)]);
    leader.log = vec![LogBatch { offsets: 0..30_000, is_deliverable: true }];
    leader.skips_lone_retries = true;
    let stops = |leader: &Leader| leader.partition.failures(0..30_000, &leader.settings).unwrap().stop_partition;
    assert_eq!(leader.fetch("a", 500), [(19_999..20_000, 1)]);
    assert!(!stops(&leader));

    leader = leader.with_failed(&[(0..20_000, 4)]);
    assert_eq!(leader.fetch("a", 500), []);
    assert!(stops(&leader));

    leader.skips_lone_retries = false;
    leader.settings = Settings { deliveries_max: Some(5), has_dead_letters: true, ..leader.settings };
    assert_eq!(leader.fetch("a", 500), [(0..1, 5)]);
    leader.settle(0..1, Release);
    assert_eq!(leader.partition.dead_records().len(), 1);
}

#[test]
fn with_key_order_a_hopeless_record_keeps_the_limit_of_offsets() {
    let mut leader = Leader { key: |_| Some(Key::Null), ..Leader::endless() }.with_failed(&[(0..1, 9)]);
    leader.settings = Settings { orders_keys: true, locks_max: 10, ..leader.settings };
    assert_eq!(leader.fetch("a", 100), [(0..1, 10)]);
    leader.settle(0..1, Release);
    assert_eq!(leader.fetch("a", 100), [(1..10, 1)]);
    leader.settle(1..10, Accept);

    assert_eq!(leader.fetch("a", 100), []);
    assert!(leader.partition.failures(0..1_000, &leader.settings).unwrap().stop_partition);
}

#[test]
fn a_retry_that_its_batch_no_longer_has_is_archived_without_a_letter() {
    let mut leader = Leader::retrying(&[100]).with_failed(&[(0..3, 1)]);
    leader.settings.has_dead_letters = true;
    let read = LogKeys { offsets: 0..3, records: vec![(0, Key::Null), (2, Key::Null)] };
    leader.partition.archive_removed(&read, &leader.settings);

    assert_eq!(states(&leader.write(true)), [(1, 1, 4, i16::MAX)]);
    assert_eq!(leader.fetch("a", 2), [(0..1, 2), (2..3, 2)]);
}

/// The members fetch 80 times a second. That is too slow for all the retries that are due.
#[test]
fn ten_thousand_hopeless_records_do_not_stop_a_million_good_ones() {
    const END: i64 = 1_010_000;
    let mut leader = Leader::endless();
    leader.log =
        (0..END).step_by(500).map(|first| LogBatch { offsets: first..first + 500, is_deliverable: true }).collect();

    // The delivery count and the state of each offset. As in the share coordinator, the higher pair wins.
    let mut stored = vec![(0, 0); END as usize];
    let mut done = 0;
    while done < 1_000_000 {
        assert!(leader.uptime_ms < 120_000, "only {done} records are done");
        let mut offsets = Vec::new();
        for _ in 0..8 {
            offsets.extend(leader.fetch("a", 500).into_iter().flat_map(|(offsets, _)| offsets));
        }
        offsets.sort_unstable();

        let verdict = |offset: &i64| (*offset..offset + 1, if offset % 101 == 0 { Release } else { Accept });
        let verdicts = Vec::from_iter(offsets.iter().map(verdict));
        done += verdicts.iter().filter(|(_, kind)| *kind == Accept).count();
        if !verdicts.is_empty() {
            assert_eq!(leader.acknowledge("a", &verdicts), Ok(()));
            for (first, last, state, count) in states(&leader.write(true)) {
                for pair in &mut stored[first as usize..=last as usize] {
                    *pair = (count, state).max(*pair);
                }
            }
        }
        leader.wait(100);
    }

    // A stored range has 20 bytes.
    assert_eq!(stored.chunk_by(|a, b| a == b).count(), 20_000);
    assert_eq!(stored.iter().filter(|(_, state)| *state == 0).count(), 10_000);
    assert_eq!(leader.partition.runs.all().len(), 20_000);
}
