//! Tests of the pure parts.

use std::time::{Duration, Instant};

use client::PartitionReassignment;
use protocol::TopicPartition;

use super::plan::{Move, Plan};
use super::report::{Effort, progress};
use super::schedule::{IDLE_MAX, METADATA_LAG_MAX, Observation, Requests, Schedule};
use super::survey::{Assignment, Disks, Survey};
use super::throttles::{Rates, merged};

const START: Duration = Duration::ZERO;

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

fn in_sync(replicas: &[i32]) -> Assignment {
    Assignment { replicas: replicas.to_vec(), leader: Some(replicas[0]), isr: replicas.to_vec(), reassignment: None }
}

fn moved(index: i32, from: &[i32], to: &[i32]) -> Move {
    let before = in_sync(from);
    let replicas = to.to_vec();
    Move { partition: partition(index), before, replicas, bytes: 1000, copied_bytes: 0, traffic: 10 }
}

fn disks(free_bytes: u64) -> Disks {
    Disks { free_bytes, is_cordoned: false, sizes: [(partition(0), 900)].into(), time: Instant::now() }
}

fn observed(assignment: Assignment) -> Observation {
    Observation { live: [1, 2, 3].into(), partitions: [(partition(0), assignment)].into(), ..Observation::default() }
}

fn started(moves: Vec<Move>) -> Schedule {
    let mut schedule = Schedule::new(moves, 1);
    schedule.admit(&[1, 2, 3].into());
    schedule
}

#[test]
fn leader_changes_and_moves_to_fenced_brokers_use_no_capacity() {
    let moves = vec![moved(0, &[1], &[9]), moved(1, &[1], &[2]), moved(2, &[1], &[3]), moved(3, &[1, 2], &[2, 1])];
    assert_eq!(Vec::from_iter(started(moves).active().map(|it| it.partition.partition)), [1, 3]);
}

#[test]
fn a_move_that_an_operator_cancels_is_not_repeated() {
    let mut schedule = started(vec![moved(0, &[1], &[2])]);
    let unchanged = observed(in_sync(&[1]));
    assert_eq!(schedule.advance(&unchanged, START).reassignments[&partition(0)], Some(vec![2]));
    schedule.accept(partition(0));
    for (now, failures) in [(START, 0), (METADATA_LAG_MAX, 1)] {
        assert_eq!((schedule.advance(&unchanged, now), schedule.failures.len()), (Requests::default(), failures));
    }
}

#[test]
fn a_reassignment_to_a_drained_broker_is_cancelled_before_its_replacement() {
    let ongoing = PartitionReassignment { replicas: vec![9, 1], adding_replicas: vec![9], removing_replicas: vec![1] };
    let before = Assignment { replicas: vec![9], reassignment: Some(ongoing), ..in_sync(&[1]) };
    let mut schedule = started(vec![Move { before: before.clone(), ..moved(0, &[1], &[2]) }]);
    for (found, target) in [(before, None), (in_sync(&[1]), Some(vec![2]))] {
        assert_eq!(schedule.advance(&observed(found), START).reassignments[&partition(0)], target);
    }
}

#[test]
fn the_deletion_of_a_topic_ends_its_moves() {
    let mut schedule = started(vec![moved(0, &[1], &[2])]);
    schedule.advance(&Observation::default(), START);
    assert_eq!((schedule.unfinished().count(), schedule.failures.len()), (0, 0));
}

#[test]
fn a_stuck_move_has_a_reason() {
    let schedule = started(vec![moved(0, &[1], &[2])]);
    let healthy = || observed(in_sync(&[1]));
    let reason = |found, rate, now| String::from_iter(schedule.stuck(&found, &Rates::uniform(rate), now).into_keys());
    assert_eq!(reason(healthy(), 11, START), "");
    assert!(reason(healthy(), 10, START).contains("higher --throttle"));
    assert!(reason(healthy(), 11, IDLE_MAX).contains("no new replica has grown"));
    assert!(reason(observed(Assignment::default()), 11, START).contains("no leader"));
    assert!(reason(Observation { disks: [(2, disks(99))].into(), ..healthy() }, 11, START).contains("disk space"));
}

#[test]
fn a_drain_explains_why_a_replica_stays() {
    let error = |assignment, free_bytes| {
        let disks = [(1, disks(0)), (2, disks(free_bytes))].into();
        let racks = [(1, None), (2, None)].into();
        let partitions = observed(assignment).partitions;
        let plan = Plan::new(&Survey { racks, disks, partitions, ..Survey::default() }, &[1], 0, 0.05);
        plan.check_complete().err().map(|failure| failure.into_reason()).unwrap_or_default()
    };
    assert_eq!(error(in_sync(&[1]), 2000), "");
    assert!(error(in_sync(&[1]), 1000).contains("disk space"));
    assert!(error(in_sync(&[1, 7]), 2000).contains("unregistered broker 7"));
    assert!(error(Assignment { leader: None, ..in_sync(&[1]) }, 2000).contains("no leader"));
}

#[test]
fn the_time_left_follows_the_speed_so_far_or_the_throttle() {
    let moves = [moved(0, &[1], &[3]), moved(1, &[2], &[3])];
    let [total, left] = [0, 1].map(|done| Effort::of(moves.iter().skip(done), &Rates::uniform(100)));
    assert_eq!(progress(total, total, START), "Moved 0 of 2 partitions, 0B of 2.0KiB. About 20.0s left.");
    assert!(progress(total, left, Duration::from_secs(1)).ends_with("10.0s left."));
    assert!(progress(total, left, Duration::from_secs(40)).ends_with("40.0s left."));
}

#[test]
fn the_throttled_replicas_include_those_of_the_operator() {
    assert_eq!([None, Some("0:1, 2:3"), Some("*")].map(|list| merged(list, "0:1")), ["0:1", "0:1,2:3", "*"]);
}

#[test]
fn added_replicas_share_the_leaders_and_need_enough_brokers() {
    let racks = [(1, None), (2, None)].into();
    let disks = [(1, disks(0)), (2, disks(2000))].into();
    let partitions = (1..=4).map(|index| (partition(index), in_sync(&[1]))).collect();
    let survey = Survey { racks, disks, partitions, ..Survey::default() };
    let plan = Plan::new(&survey, &[], 2, 0.05);
    assert!(plan.check_complete().is_ok());
    assert!(plan.brokers.values().all(|it| (it.after.replicas, it.after.leaders) == (4, 2)));
    let reason = Plan::new(&survey, &[], 3, 0.05).check_complete().unwrap_err().into_reason();
    assert!(reason.starts_with("cannot add replicas to t-1"), "{reason}");
}
