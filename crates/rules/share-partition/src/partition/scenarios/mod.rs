//! The rules of delivery, one scenario each.

mod failing;

use std::ops::Range;

use protocol::ErrorCode;

use super::*;
use crate::AcknowledgeType::{self, Accept, Gap, Reject, Release, Renew};
use crate::{AcknowledgementBatch, Acknowledgements};

/// A leader with a log of 100 batches of 10 records.
struct Leader {
    partition: SharePartition,
    log: Vec<LogBatch>,
    settings: Settings,
    mode: AcquireMode,
    /// The key at an offset, or `None` if compaction has removed the record.
    key: fn(i64) -> Option<Key>,
    members: usize,
    /// Whether each response already has records of another partition.
    skips_lone_retries: bool,
    uptime_ms: i64,
}

impl Leader {
    fn new() -> Leader {
        let log =
            (0..100).map(|index| LogBatch { offsets: index * 10..index * 10 + 10, is_deliverable: true }).collect();
        let settings = Settings::default();
        let partition = SharePartition::restore(0, &[], &settings, 0);
        Leader {
            partition,
            log,
            settings,
            mode: AcquireMode::BatchOptimized,
            key: |_| None,
            members: 1,
            skips_lone_retries: false,
            uptime_ms: 0,
        }
    }

    fn ordered(key: fn(i64) -> Option<Key>) -> Leader {
        Leader { key, settings: Settings { orders_keys: true, ..Settings::default() }, ..Leader::new() }
    }

    fn retrying(steps_ms: &[u32]) -> Leader {
        let settings = Settings { retry_backoff_ms: steps_ms.to_vec(), ..Settings::default() };
        Leader { settings, mode: AcquireMode::RecordLimit, ..Leader::new() }
    }

    /// The defaults of a broker: a back-off, and no delivery limit.
    fn endless() -> Leader {
        let mut leader = Leader::retrying(&[1_000, 5_000, 30_000, 60_000]);
        leader.settings.deliveries_max = None;
        leader
    }

    /// Continues from stored ranges of records, each with its number of failed deliveries. Their waits have ended.
    fn with_failed(mut self, ranges: &[(Range<i64>, i16)]) -> Leader {
        let batch = |(offsets, delivery_count): &(Range<i64>, i16)| StateBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            delivery_state: 0,
            delivery_count: *delivery_count,
        };
        self.partition = SharePartition::restore(0, &Vec::from_iter(ranges.iter().map(batch)), &self.settings, 0);
        self.wait(60_000);
        self
    }

    fn readable(&self) -> Range<i64> {
        0..self.log.last().map_or(0, |last| last.offsets.end)
    }

    /// Returns the offsets and the delivery count of each range.
    fn fetch(&mut self, member_id: &str, records_max: i64) -> Vec<(Range<i64>, i16)> {
        if let Some(missing) = self.partition.missing_keys(&self.settings) {
            let offsets = missing.start..missing.end.min(1_000);
            let records = offsets.clone().filter_map(|offset| Some((offset, (self.key)(offset)?))).collect();
            self.partition.add_keys(&LogKeys { offsets, records });
        }
        let skips_lone_retries = self.skips_lone_retries;
        let Some(offset) = self.partition.read_offset(self.readable(), skips_lone_retries, &self.settings) else {
            return Vec::new();
        };
        let batches = &self.log[self.log.partition_point(|batch| batch.offsets.end <= offset)..];
        let mut demand =
            Demand { member_id: member_id.into(), mode: self.mode, records_max, batch_size: 20, skips_lone_retries };
        if self.settings.orders_keys {
            demand = self.partition.fair_share(&demand, self.members, &self.settings);
        }
        let acquisition = self.partition.acquire(&demand, offset, batches, &self.settings, self.uptime_ms);
        acquisition.ranges.into_iter().map(|range| (range.offsets, range.delivery_count)).collect()
    }

    fn acknowledge(&mut self, member_id: &str, verdicts: &[(Range<i64>, AcknowledgeType)]) -> Result<(), ErrorCode> {
        let batches = verdicts.iter().map(|(offsets, kind)| AcknowledgementBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            types: vec![*kind as i8],
        });
        let acknowledgements = Acknowledgements::new(batches.collect(), true).ok_or(ErrorCode::InvalidRequest)?;
        self.partition
            .acknowledge(member_id, &acknowledgements, &self.settings, self.uptime_ms)
            .map(drop)
            .map_err(|error| error.code)
    }

    fn write(&mut self, is_stored: bool) -> StateWrite {
        let write = self.partition.begin_write(&self.settings).expect("the scenario has changed the state");
        self.partition.end_write(&write, is_stored, &self.settings);
        write
    }

    /// Acknowledges records of the member `a`, and stores the change.
    fn settle(&mut self, offsets: Range<i64>, kind: AcknowledgeType) -> StateWrite {
        assert_eq!(self.acknowledge("a", &[(offsets, kind)]), Ok(()));
        self.write(true)
    }

    fn wait(&mut self, ms: i64) {
        self.uptime_ms += ms;
        self.partition.expire_locks(&self.settings, self.uptime_ms);
        self.partition.end_waits(&self.settings, self.uptime_ms);
    }
}

fn states(write: &StateWrite) -> Vec<(i64, i64, i8, i16)> {
    write
        .batches
        .iter()
        .map(|batch| (batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count))
        .collect()
}

#[test]
fn the_modes_differ_in_the_batch_that_reaches_the_limit() {
    let mut leader = Leader::new();
    assert_eq!(leader.fetch("a", 25), [(0..20, 1), (20..30, 1)]);
    leader.mode = AcquireMode::RecordLimit;
    assert_eq!(leader.fetch("b", 25), [(30..55, 1)]);
    assert_eq!(leader.fetch("c", 1), [(55..56, 1)]);
}

#[test]
fn the_start_offset_passes_only_stored_and_complete_records() {
    let mut leader = Leader::new();
    leader.fetch("a", 20);
    assert_eq!(leader.acknowledge("a", &[(0..5, Accept), (5..6, Gap), (6..8, Release), (8..20, Reject)]), Ok(()));
    assert_eq!(leader.partition.start_offset(), 0);
    let write = leader.write(true);
    assert_eq!(states(&write), [(0, 4, 2, 1), (5, 5, 4, 1), (6, 7, 0, 1), (8, 19, 4, 1)]);
    assert_eq!((write.start_offset, write.delivery_complete_count, leader.partition.start_offset()), (0, 18, 6));
    assert_eq!(leader.fetch("a", 5), [(6..8, 2), (20..30, 1)]);
    assert_eq!(leader.settle(6..8, Accept).delivery_complete_count, 14);
    assert_eq!(leader.partition.start_offset(), 20);
}

#[test]
fn one_invalid_acknowledgement_rejects_all_of_the_partition() {
    let mut leader = Leader::new();
    assert_eq!(leader.acknowledge("a", &[(0..1, Accept)]), Err(ErrorCode::InvalidRecordState));
    leader.fetch("a", 10);
    leader.fetch("b", 10);
    assert_eq!(leader.acknowledge("a", &[(0..10, Accept), (10..11, Accept)]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(leader.acknowledge("a", &[(0..5, Accept), (4..10, Release)]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(leader.acknowledge("a", &[(0..i64::MAX, Accept)]), Err(ErrorCode::InvalidRequest));
    assert_eq!(leader.partition.begin_write(&leader.settings), None);
}

#[test]
fn a_full_window_permits_only_redeliveries() {
    let mut leader = Leader::new();
    leader.settings.locks_max = 25;
    assert_eq!(leader.fetch("a", 500), [(0..20, 1), (20..30, 1)]);
    leader.settle(1..30, Accept);
    assert_eq!(leader.fetch("b", 500), []);
    leader.settle(0..1, Release);
    assert_eq!(leader.fetch("a", 500), [(0..1, 2)]);
    leader.settle(0..1, Accept);
    assert_eq!(leader.fetch("b", 1), [(30..40, 1)]);
}

#[test]
fn a_renewed_lock_outlasts_its_neighbors_and_needs_no_write() {
    let mut leader = Leader::new();
    leader.fetch("a", 10);
    leader.wait(29_999);
    assert_eq!(leader.acknowledge("a", &[(3..4, Renew)]), Ok(()));
    assert_eq!(leader.partition.begin_write(&leader.settings), None);
    leader.wait(1);
    assert_eq!(states(&leader.write(true)), [(0, 2, 0, 1), (4, 9, 0, 1)]);
    assert_eq!(
        (leader.partition.next_expiry_ms(&leader.settings), leader.partition.expired_locks()),
        (Some(59_999), 9)
    );
    leader.settings.allows_renewal = false;
    assert_eq!(leader.acknowledge("a", &[(3..4, Renew)]), Err(ErrorCode::InvalidRecordState));
}

#[test]
fn deliveries_shrink_near_the_limit_and_end_at_it() {
    let mut leader = Leader::new();
    leader.log.truncate(2);
    for (offsets, count) in [(0..20, 1), (0..20, 2), (0..20, 3), (0..10, 4), (0..1, 5), (1..2, 5)] {
        assert_eq!(leader.fetch("a", 500), [(offsets.clone(), count)]);
        leader.settle(offsets, Release);
    }
    assert_eq!(leader.partition.start_offset(), 2);
}

#[test]
fn a_failed_write_restores_the_locks_of_its_acknowledgements_only() {
    let mut leader = Leader::new();
    leader.fetch("a", 10);
    assert_eq!(leader.acknowledge("a", &[(0..5, Release)]), Ok(()));
    let write = leader.partition.begin_write(&leader.settings).unwrap();
    assert_eq!(leader.acknowledge("a", &[(5..7, Accept)]), Ok(()));
    assert_eq!(leader.acknowledge("a", &[(7..10, Accept)]), Ok(()));
    assert_eq!(leader.partition.begin_write(&leader.settings), None);
    assert_eq!(leader.fetch("b", 1), [(10..20, 1)]);
    leader.partition.end_write(&write, false, &leader.settings);
    assert_eq!(states(&leader.write(true)), [(5, 9, 2, 1)]);
    leader.settle(0..5, Accept);
    assert_eq!(leader.partition.start_offset(), 10);
}

/// KAFKA-19476.
#[test]
fn a_record_becomes_available_if_its_lock_or_its_session_ends_during_a_failing_write() {
    for end in [
        |leader: &mut Leader| leader.wait(30_000),
        |leader: &mut Leader| leader.partition.release_member("a", &leader.settings, leader.uptime_ms),
    ] {
        let mut leader = Leader::new();
        leader.fetch("a", 10);
        assert_eq!(leader.acknowledge("a", &[(0..10, Accept)]), Ok(()));
        let write = leader.partition.begin_write(&leader.settings).unwrap();
        end(&mut leader);
        leader.partition.end_write(&write, false, &leader.settings);
        leader.wait(0);
        leader.write(false);
        assert_eq!(leader.fetch("b", 10), [(0..10, 2)]);
    }
}

/// KAFKA-20672.
#[test]
fn the_next_leader_resumes_the_dead_letters() {
    let mut leader = Leader::new();
    leader.settings.has_dead_letters = true;
    leader.settings.deliveries_max = Some(2);
    leader.fetch("a", 10);
    leader.settle(5..10, Release);
    for _ in 5..10 {
        leader.fetch("a", 5);
    }
    assert_eq!(leader.acknowledge("a", &[(0..5, Reject), (5..10, Release)]), Ok(()));
    assert_eq!(leader.partition.dead_records(), []);
    let write = leader.write(true);
    let dead = leader.partition.dead_records();
    assert_eq!(dead.iter().map(|dead| dead.cause).collect::<Vec<_>>(), [Cause::Rejected, Cause::DeliveryCountExceeded]);

    leader.partition = SharePartition::restore(write.start_offset, &write.batches, &leader.settings, leader.uptime_ms);
    assert_eq!((leader.partition.dead_records(), leader.partition.is_idle()), (dead.clone(), false));
    for dead in dead.iter() {
        leader.partition.archive(dead);
    }
    assert_eq!(states(&leader.write(true)), [(0, 4, 4, 1), (5, 9, 4, 2)]);
    assert_eq!((leader.partition.start_offset(), leader.partition.is_idle()), (10, true));
}

#[test]
fn the_next_leader_delivers_the_offsets_between_the_stored_batches() {
    let mut leader = Leader::new();
    leader.fetch("a", 20);
    let write = leader.settle(5..15, Accept);
    leader.partition = SharePartition::restore(write.start_offset, &write.batches, &leader.settings, leader.uptime_ms);
    assert_eq!(leader.fetch("b", 10), [(0..5, 1), (15..20, 1)]);
}

#[test]
fn a_new_group_stays_in_memory_until_its_start_offset_is_stored() {
    let mut leader = Leader { partition: SharePartition::new(995), ..Leader::new() };
    for is_stored in [false, true] {
        assert!(!leader.partition.is_idle() && leader.partition.continues(-1, &[]));
        assert_eq!(leader.write(is_stored).start_offset, 995);
    }
    assert!(leader.partition.is_idle());
    assert!(leader.partition.continues(995, &[]) && !leader.partition.continues(-1, &[]));
}

#[test]
fn the_leader_tells_its_own_writes_from_a_reset() {
    let mut leader = Leader::new();
    leader.fetch("a", 20);
    let confirmed = leader.settle(0..10, Accept);
    assert!(leader.partition.continues(0, &confirmed.batches));
    assert!([-1, 0, 10, 25].iter().all(|reset| !leader.partition.continues(*reset, &[])));

    assert_eq!(leader.acknowledge("a", &[(10..20, Accept)]), Ok(()));
    let failed = leader.write(false);
    assert!(leader.partition.continues(0, &confirmed.batches) && leader.partition.continues(10, &failed.batches));
}

#[test]
fn aborted_and_compacted_records_are_archived_without_delivery() {
    let mut leader = Leader::new();
    leader.settings.locks_max = 100;
    for batch in leader.log[..50].iter_mut() {
        batch.is_deliverable = false;
    }
    leader.log.remove(51);
    assert_eq!(leader.fetch("a", 20), [(500..510, 1), (520..530, 1)]);
    leader.settle(500..510, Release);
    leader.log.remove(50);
    assert_eq!(leader.fetch("a", 1), [(530..540, 1)]);
    assert_eq!(leader.write(true).start_offset, 520);
}

#[test]
fn a_last_marker_that_the_leader_finds_during_a_write_gets_its_own_write() {
    let mut leader = Leader::new();
    leader.log = vec![LogBatch { offsets: 0..2, is_deliverable: true }];
    leader.fetch("a", 10);
    assert_eq!(leader.acknowledge("a", &[(0..2, Accept)]), Ok(()));
    let write = leader.partition.begin_write(&leader.settings).unwrap();

    leader.log.push(LogBatch { offsets: 2..3, is_deliverable: false });
    assert!(leader.fetch("a", 10).is_empty());
    leader.partition.end_write(&write, true, &leader.settings);

    assert_eq!(leader.write(true).start_offset, 3);
}

#[test]
fn a_marker_between_stored_records_that_a_new_leader_finds_during_a_write_gets_its_own_write() {
    let mut leader = Leader::new();
    let accepted = StateBatch { first_offset: 2, last_offset: 2, delivery_state: 2, delivery_count: 1 };
    leader.partition = SharePartition::restore(0, &[accepted], &leader.settings, 0);
    leader.log = vec![LogBatch { offsets: 0..1, is_deliverable: true }];
    assert_eq!(leader.fetch("a", 1), [(0..1, 1)]);
    assert_eq!(leader.acknowledge("a", &[(0..1, Accept)]), Ok(()));
    let write = leader.partition.begin_write(&leader.settings).unwrap();

    leader.log.push(LogBatch { offsets: 1..2, is_deliverable: false });
    assert!(leader.fetch("a", 1).is_empty());
    leader.partition.end_write(&write, true, &leader.settings);

    assert_eq!(leader.write(true).start_offset, 3);
}

#[test]
fn a_member_can_acknowledge_records_that_retention_has_removed() {
    let mut leader = Leader::new();
    leader.fetch("a", 20);
    leader.partition.set_log_start(15);
    assert_eq!(states(&leader.settle(0..20, Release)), [(15, 19, 0, 1)]);
    leader.partition.set_log_start(500);
    assert_eq!(leader.fetch("a", 1), [(500..510, 1)]);
}

fn three_keys(offset: i64) -> Option<Key> {
    Some(Key::Hash(offset.unsigned_abs() % 3))
}

#[test]
fn a_key_is_free_only_after_its_acknowledgement_is_stored() {
    let mut leader = Leader::ordered(three_keys);
    assert_eq!(leader.fetch("a", 500), [(0..3, 1)]);
    assert_eq!(leader.acknowledge("a", &[(1..2, Accept)]), Ok(()));
    assert_eq!(leader.fetch("b", 500), []);
    leader.write(false);
    assert_eq!(leader.fetch("b", 500), []);
    leader.settle(1..2, Accept);
    assert_eq!(leader.fetch("b", 500), [(4..5, 1)]);
}

#[test]
fn a_released_or_expired_record_returns_before_its_successor() {
    let mut leader = Leader::ordered(three_keys);
    leader.fetch("a", 500);
    leader.settle(0..1, Release);
    leader.settle(1..2, Reject);
    assert_eq!(leader.fetch("a", 500), [(0..1, 2), (4..5, 1)]);
    leader.wait(30_000);
    leader.write(true);
    assert_eq!(leader.fetch("b", 500), [(0..1, 3), (2..3, 2), (4..5, 2)]);
}

#[test]
fn a_key_waits_for_its_dead_letter_and_repeats_a_failed_write() {
    let mut leader = Leader::ordered(|_| Some(Key::Hash(0)));
    leader.settings.has_dead_letters = true;
    leader.fetch("a", 500);
    leader.settle(0..1, Reject);
    assert_eq!(leader.fetch("a", 500), []);
    leader.partition.archive(&leader.partition.dead_records()[0]);
    leader.write(false);
    assert_eq!(leader.fetch("a", 500), []);
    assert_eq!(states(&leader.write(true)), [(0, 0, 4, 1)]);
    assert_eq!(leader.fetch("a", 500), [(1..2, 1)]);
}

#[test]
fn each_member_takes_a_share_of_the_records_without_a_key() {
    let mut leader = Leader::ordered(|_| Some(Key::Null));
    assert_eq!(leader.fetch("a", 500), [(0..64, 1)]);
    leader.members = 40;
    assert_eq!([leader.fetch("b", 500), leader.fetch("c", 500)], [[(64..88, 1)], [(88..111, 1)]]);
    assert_eq!(leader.fetch("d", 2), [(111..113, 1)]);
    assert_eq!(leader.partition.keys_bytes(), 0);
}

#[test]
fn an_unreadable_record_waits_for_all_keys_and_all_keys_wait_for_it() {
    let mut leader = Leader::ordered(|offset| Some(if offset == 2 { Key::Unknown } else { Key::Hash(offset as u64) }));
    assert_eq!(leader.fetch("a", 5), [(0..2, 1)]);
    leader.settle(0..2, Accept);
    assert_eq!(leader.fetch("a", 5), [(2..3, 1)]);
    leader.settle(2..3, Reject);
    assert_eq!(leader.fetch("a", 5), [(3..8, 1)]);
}

#[test]
fn key_order_stores_compacted_offsets_for_a_leader_that_still_has_their_records() {
    let mut leader = Leader::ordered(|offset| three_keys(offset).filter(|_| ![0, 2].contains(&offset)));
    assert_eq!(leader.fetch("a", 500), [(1..2, 1), (3..4, 1), (5..6, 1)]);
    let write = leader.write(true);
    assert_eq!((write.start_offset, states(&write)), (1, vec![(2, 2, 4, 0)]));
}

#[test]
fn key_order_can_start_and_end_while_members_hold_records() {
    let mut leader = Leader { key: three_keys, ..Leader::new() };
    assert_eq!(leader.fetch("a", 10), [(0..10, 1)]);
    leader.settings.orders_keys = true;
    leader.settle(1..10, Accept);
    assert_eq!(leader.fetch("b", 500), [(10..12, 1)]);
    leader.settings.orders_keys = false;
    assert_eq!(leader.fetch("c", 5), [(12..20, 1)]);
    assert_eq!(leader.partition.keys_bytes(), 0);
}

#[test]
fn a_member_that_holds_keys_waits_longer_the_older_its_locks_are() {
    let mut leader = Leader::ordered(three_keys);
    leader.fetch("a", 500);
    let wait = |member_id, uptime_ms| leader.partition.wait_max_ms(member_id, &leader.settings, uptime_ms);
    assert_eq!([wait("a", 0), wait("a", 1_000), wait("b", 0)], [Some(5), Some(250), None]);
}

#[test]
fn a_record_counts_as_dropped_once_and_only_at_the_limit_without_a_dead_letter() {
    for (deliveries_max, has_dead_letters, expected) in [(2, false, [0, 3, 5]), (2, true, [0; 3]), (3, false, [0; 3])] {
        let mut leader = Leader::new();
        leader.settings = Settings { deliveries_max: Some(deliveries_max), has_dead_letters, ..Settings::default() };
        leader = leader.with_failed(&[(0..10, 1)]);
        for _ in 0..10 {
            leader.fetch("a", 1);
        }
        let write = |leader: &mut Leader, is_stored| {
            let write = leader.partition.begin_write(&leader.settings).unwrap();
            leader.partition.end_write(&write, is_stored, &leader.settings)
        };
        let [failed, stored] = [false, true].map(|is_stored| {
            assert_eq!(leader.acknowledge("a", &[(0..3, Release), (3..5, Reject)]), Ok(()));
            write(&mut leader, is_stored)
        });
        leader.wait(60_000);
        assert_eq!([failed, stored, write(&mut leader, true)], expected);
    }
}

#[test]
fn a_failed_record_waits_for_the_step_of_its_delivery() {
    let failures: [fn(&mut Leader); 3] = [
        |leader| assert_eq!(leader.acknowledge("a", &[(0..1, Release)]), Ok(())),
        |leader| leader.wait(30_000),
        |leader| leader.partition.release_member("a", &leader.settings, leader.uptime_ms),
    ];
    for fail in failures {
        let mut leader = Leader::retrying(&[100, 500]);
        leader.log = vec![LogBatch { offsets: 0..1, is_deliverable: true }];

        for (delivery, step_ms) in [(1, 100), (2, 500), (3, 500), (4, 500)] {
            assert_eq!(leader.fetch("a", 1), [(0..1, delivery)]);
            fail(&mut leader);
            assert_eq!(states(&leader.write(true)), [(0, 0, 0, delivery)]);

            leader.wait(step_ms - 1);
            assert_eq!((leader.fetch("a", 1), leader.partition.waiting(0)), (vec![], 1));
            leader.wait(1);
        }

        assert_eq!(leader.fetch("a", 1), [(0..1, 5)]);
        fail(&mut leader);
        leader.write(true);
        assert_eq!((leader.partition.start_offset(), leader.partition.waiting(0)), (1, 0));
    }
}

#[test]
fn a_short_wait_does_not_sleep_behind_a_long_one() {
    let mut leader = Leader::retrying(&[100, 60_000]);
    leader.fetch("a", 1);
    leader.settle(0..1, Release);
    leader.wait(100);
    assert_eq!(leader.fetch("a", 2), [(0..1, 2), (1..2, 1)]);

    leader.settle(0..1, Release);
    leader.settle(1..2, Release);
    assert_eq!(leader.partition.next_expiry_ms(&leader.settings), Some(200));
}

#[test]
fn a_wait_that_ends_before_its_write_frees_no_record() {
    let mut leader = Leader::retrying(&[100]);
    leader.fetch("a", 1);
    assert_eq!(leader.acknowledge("a", &[(0..1, Release)]), Ok(()));
    leader.wait(100);
    assert_eq!(leader.fetch("b", 1), [(1..2, 1)]);

    leader.write(true);
    assert_eq!(leader.fetch("b", 1), [(0..1, 2)]);
}

#[test]
fn a_failed_write_returns_the_lock_with_its_true_count() {
    for kind in [Release, Accept] {
        let mut leader = Leader::retrying(&[100]);
        leader.fetch("a", 1);
        assert_eq!(leader.acknowledge("a", &[(0..1, kind)]), Ok(()));
        leader.write(false);
        assert_eq!(leader.partition.waiting(0), 0);

        leader.wait(30_000);
        assert_eq!(states(&leader.write(true)), [(0, 0, 0, 1)]);
        leader.wait(100);
        assert_eq!(leader.fetch("b", 1), [(0..1, 2)]);
    }
}

#[test]
fn a_release_after_an_expired_lock_leaves_the_wait() {
    let mut leader = Leader::retrying(&[100]);
    leader.fetch("a", 1);
    leader.wait(30_000);
    leader.wait(50);
    assert_eq!(leader.acknowledge("a", &[(0..1, Release)]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(leader.partition.next_expiry_ms(&leader.settings), Some(30_100));
}

#[test]
fn all_records_pass_a_waiting_one_and_are_stored_as_one_range() {
    let mut leader = Leader::retrying(&[60_000]);
    leader.settings.locks_max = 20;
    for batch in leader.log.iter_mut().skip(1).step_by(3) {
        batch.is_deliverable = false;
    }
    leader.fetch("a", 1);
    leader.settle(0..1, Release);

    let mut stored_end = 1;
    for kind in [Accept, Reject, Gap].into_iter().cycle().take(200) {
        let verdicts: Vec<_> = leader.fetch("a", 7).into_iter().map(|(offsets, _)| (offsets, kind)).collect();
        assert_eq!(leader.acknowledge("a", &verdicts), Ok(()));
        if stored_end < 1_000 {
            let write = leader.write(true);
            let last_offset = write.batches[0].last_offset;
            assert_eq!(states(&write), [(stored_end, last_offset, 4, i16::MAX)]);
            stored_end = last_offset + 1;
        }
    }
    assert_eq!((stored_end, leader.partition.runs.all().len()), (1_000, 2));

    leader.wait(60_000);
    assert_eq!(leader.fetch("a", 7), [(0..1, 2)]);
    assert_eq!(leader.settle(0..1, Accept).delivery_complete_count, 1_000);
    assert_eq!(leader.partition.start_offset(), 1_000);
}

#[test]
fn the_start_offset_is_stored_after_the_last_retry() {
    for steps_ms in [vec![100], vec![]] {
        let mut leader = Leader::retrying(&[100]);
        leader.settings.locks_max = 20;
        leader.fetch("a", 10);
        leader.settle(0..1, Release);
        leader.settle(1..10, Accept);
        for first in [10, 20] {
            leader.fetch("a", 10);
            leader.settle(first..first + 10, Accept);
        }

        leader.settings.retry_backoff_ms = steps_ms;
        leader.wait(100);
        assert_eq!(leader.fetch("a", 1), [(0..1, 2)]);
        assert_eq!(leader.settle(0..1, Accept).start_offset, 0);

        assert_eq!(leader.write(true).start_offset, 30);
        assert!(leader.partition.is_idle());
    }
}

#[test]
fn the_failed_write_of_a_gap_or_a_drop_repeats() {
    let mut leader = Leader::retrying(&[100]);
    leader.settings.deliveries_max = Some(2);
    leader = leader.with_failed(&[(0..21, 1)]);
    leader.log[1].is_deliverable = false;
    for _ in 0..10 {
        leader.fetch("a", 1);
    }
    assert_eq!(leader.fetch("b", 10), [(20..21, 2)]);
    leader.partition.release_member("b", &leader.settings, 0);

    assert_eq!(states(&leader.write(false)), [(10, 20, 4, i16::MAX)]);
    assert_eq!(states(&leader.write(true)), [(10, 20, 4, i16::MAX)]);
}

/// The share coordinator sees only one number for all gaps. It would assume one at offset 2, and report a later record
/// as the oldest.
#[test]
fn a_write_names_the_oldest_held_record_if_a_gap_follows() {
    for (has_gap, named) in [(false, None), (true, Some((2, 2, 0, 0)))] {
        let mut leader = Leader::new();
        leader.log[1].is_deliverable = !has_gap;
        leader.fetch("a", 20);

        assert_eq!(leader.acknowledge("a", &[(0..2, Accept), (3..10, Accept)]), Ok(()));
        let expected: Vec<_> = [Some((0, 1, 2, 1)), named, Some((3, 9, 2, 1))].into_iter().flatten().collect();
        assert_eq!(states(&leader.write(true)), expected);
    }
}

#[test]
fn a_released_record_that_compaction_has_removed_is_stored_as_archived() {
    let mut leader = Leader::new();
    leader.fetch("a", 20);
    leader.settle(10..20, Release);

    leader.log.remove(1);
    leader.fetch("b", 10);
    assert_eq!(states(&leader.write(false)), [(10, 19, 4, 1)]);
    assert_eq!(states(&leader.write(true)), [(10, 19, 4, 1)]);
}

#[test]
fn waiting_records_fill_the_limit_exactly() {
    let mut leader = Leader { mode: AcquireMode::BatchOptimized, ..Leader::retrying(&[100]) };
    leader.settings.locks_max = 15;
    assert_eq!(leader.fetch("a", 100), [(0..15, 1)]);
    leader.settle(0..15, Release);
    assert_eq!(leader.partition.next_offset(0, &leader.settings), None);
}

#[test]
fn waits_block_a_partition_only_if_they_are_half_of_its_full_limit() {
    let is_blocked = |leader: &Leader| leader.partition.is_blocked_by_waits(0..1_000, &leader.settings);
    let mut leader = Leader::retrying(&[100]);
    leader.settings.locks_max = 10;
    leader.fetch("a", 10);

    leader.settle(0..4, Release);
    assert!(!is_blocked(&leader));
    leader.settle(4..5, Release);
    assert!(is_blocked(&leader));
    leader.settle(5..6, Accept);
    assert!(!is_blocked(&leader));
}

#[test]
fn deleted_records_neither_wait_nor_block() {
    let mut leader = Leader::retrying(&[100]);
    leader.settings.locks_max = 10;
    leader.fetch("a", 10);
    leader.settle(0..10, Release);

    for (log_start_offset, waiting, is_blocked) in [(0, 10, true), (7, 3, false), (500, 0, false)] {
        assert_eq!(leader.partition.waiting(log_start_offset), waiting);
        assert_eq!(leader.partition.is_blocked_by_waits(log_start_offset..1_000, &leader.settings), is_blocked);
    }
}

#[test]
fn the_offsets_in_flight_fit_into_the_stored_count() {
    let mut leader = Leader::retrying(&[100]);
    leader.log = [0..1, 1 << 40..(1 << 40) + 1].map(|offsets| LogBatch { offsets, is_deliverable: true }).to_vec();
    leader.fetch("a", 10);
    leader.settle(0..1, Release);
    assert_eq!(leader.fetch("a", 10), []);
}

#[test]
fn a_dead_letter_has_the_true_count_and_never_waits() {
    let mut leader = Leader::retrying(&[100]);
    leader.settings.has_dead_letters = true;
    leader.fetch("a", 1);
    assert_eq!(states(&leader.settle(0..1, Reject)), [(0, 0, 3, 1)]);

    let dead = leader.partition.dead_records();
    assert_eq!(dead[0].delivery_count, 1);
    leader.partition.archive(&dead[0]);
    assert_eq!(states(&leader.write(true)), [(0, 0, 4, i16::MAX)]);
}

#[test]
fn a_new_leader_counts_each_wait_from_its_election() {
    let mut leader = Leader::retrying(&[100]);
    leader.fetch("a", 2);
    let write = leader.settle(1..2, Release);

    leader.uptime_ms = 70;
    leader.partition = SharePartition::restore(write.start_offset, &write.batches, &leader.settings, 50);
    assert_eq!(leader.partition.next_expiry_ms(&leader.settings), Some(150));
    assert_eq!(leader.fetch("b", 2), [(0..1, 1), (2..3, 1)]);
}

#[test]
fn a_partition_without_members_is_idle_after_its_last_wait() {
    let mut leader = Leader::retrying(&[100]);
    leader.fetch("a", 1);
    leader.settle(0..1, Release);
    assert!(!leader.partition.is_idle());

    leader.wait(100);
    assert!(leader.partition.is_idle());
}

#[test]
fn a_removed_setting_ends_the_waits_and_restores_the_limit_of_offsets() {
    let mut leader = Leader::retrying(&[60_000]);
    leader.settings.locks_max = 10;
    leader.fetch("a", 10);
    leader.settle(0..1, Release);
    leader.settle(1..10, Accept);
    assert_eq!(leader.fetch("a", 5), [(10..15, 1)]);

    leader.settings.retry_backoff_ms.clear();
    leader.wait(0);
    assert_eq!(leader.fetch("a", 10), [(0..1, 2)]);
}

#[test]
fn the_stored_ranges_stay_few_if_records_finish_whenever_the_setting_is_removed() {
    let mut leader = Leader::retrying(&[100]);
    leader.settings.locks_max = 11;
    assert_eq!(leader.fetch("slow", 1), [(0..1, 1)]);

    // The delivery count and the state of each offset. As in the share coordinator, the higher pair wins.
    let mut stored = vec![(0, 0); 1_000];
    let mut store = |leader: &mut Leader| {
        let Some(write) = leader.partition.begin_write(&leader.settings) else { return };
        leader.partition.end_write(&write, true, &leader.settings);
        for (first, last, state, count) in states(&write) {
            for pair in &mut stored[first as usize..=last as usize] {
                *pair = (count, state).max(*pair);
            }
        }
    };

    for first in (1..900).step_by(10) {
        leader.settings.retry_backoff_ms = vec![100];
        let mut acquired = leader.fetch("a", 10);
        if acquired.is_empty() {
            store(&mut leader);
            acquired = leader.fetch("a", 10);
        }
        assert_eq!(acquired, [(first..first + 10, 1)]);

        leader.settings.retry_backoff_ms.clear();
        let verdicts = (first..first + 10).map(|offset| offset..offset + 1).zip([Accept, Reject].into_iter().cycle());
        assert_eq!(leader.acknowledge("a", &Vec::from_iter(verdicts)), Ok(()));
        store(&mut leader);
    }

    // The held record, all earlier rounds, and the ten records of the last round.
    assert_eq!(stored[..901].chunk_by(|a, b| a == b).count(), 12);
    assert_eq!(leader.partition.runs.all().len(), 12);
}

#[test]
fn with_key_order_a_waiting_record_blocks_its_key_and_then_its_partition() {
    let mut leader = Leader::ordered(|offset| Some(if offset < 2 { Key::Hash(0) } else { Key::Null }));
    leader.settings.retry_backoff_ms = vec![100];
    leader.settings.locks_max = 10;
    assert_eq!(leader.fetch("a", 100), [(0..1, 1), (2..10, 1)]);
    leader.settle(0..1, Release);
    assert_eq!(states(&leader.settle(2..10, Accept)), [(2, 9, 2, 1)]);
    assert_eq!(leader.fetch("a", 100), []);
    assert!(leader.partition.is_blocked_by_waits(0..1_000, &leader.settings));

    leader.wait(100);
    assert_eq!(leader.fetch("a", 100), [(0..1, 2)]);
}
