//! Copies a log to another log directory while it is in use. The copy then replaces the original.

use std::path::Path;
use std::sync::Arc;

use host::Disk;
use host::sim::{SeededRandom, SimDisk};
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use storage::{Log, LogDir};

use crate::support;
use crate::support::*;

const OTHER: &str = "/other";

fn open_at(disk: &SimDisk, path: &str, seed: u64) -> Arc<LogDir> {
    LogDir::open(host(disk, seed), Path::new(path), small_options()).expect("the directory opens").0
}

fn append(log: &Arc<Log>, number: u64) {
    let appended = log.append(batch(number, 2, 700), info()).expect("the append succeeds");
    appended.pending.wait().expect("the disk works");
}

/// Copies all durable batches.
fn copy(from: &Log, to: &Arc<Log>) {
    while from.copy_to(to).expect("the disk works") > 0 {}
}

#[sim::test]
fn a_promoted_copy_has_all_batches_epochs_and_producers_of_its_original() {
    let disk = SimDisk::new();
    let from_dir = open_at(&disk, DIR, 1);
    let to_dir = open_at(&disk, OTHER, 2);
    let (id, partition) = (id("t", 0), id("t", 0).topic_partition());
    let original = from_dir.lead_log(&id, small_segments()).unwrap();
    let produced = BatchBuilder::new(0, Compression::None).producer(9, 0, 0).append(NOW_MS, None, Some(b"x"), &[]);
    original.append(produced.clone().build(), info()).unwrap();
    let next = BatchBuilder::new(0, Compression::None).producer(9, 0, 1).append(NOW_MS, None, Some(b"y"), &[]);
    original.append(next.build(), info()).unwrap();
    for number in 1..20 {
        append(&original, number);
    }
    let future = to_dir.create_future_log(&id, small_segments(), original.local_log_start_offset()).unwrap();
    copy(&original, &future);
    for number in 20..25 {
        append(&original, number);
    }
    let frozen = original.freeze();
    assert_eq!(original.append(batch(0, 1, 1), info()).unwrap_err().code(), ErrorCode::KafkaStorageError);
    frozen.wait().unwrap();
    copy(&original, &future);
    let before = read_all(&original, 0);
    assert_eq!((before.len(), read_all(&future, 0)), (26, before.clone()));

    assert!(to_dir.log(&partition).is_none());
    let promoted = to_dir.promote_future_log(&partition).unwrap().unwrap();
    assert!(to_dir.future_log(&partition).is_none());
    assert_eq!(read_all(&promoted, 0), before);
    assert_eq!(promoted.latest_epoch(), Some(3));
    promoted.become_leader(3).unwrap();
    assert!(promoted.append(produced.build(), info()).unwrap().duplicate);
    append(&promoted, 25);
    from_dir.delete_log(&partition).unwrap();
    let before = read_all(&promoted, 0);
    disk.lose_power(&SeededRandom::new(1));
    drop((from_dir, to_dir, original, future, promoted));
    assert!(open_at(&disk, DIR, 3).log(&partition).is_none());
    assert_eq!(read_all(&open_at(&disk, OTHER, 4).log(&partition).unwrap(), 0), before);
}

#[sim::test]
fn a_copy_continues_after_a_power_failure() {
    let disk = SimDisk::new();
    let partition = id("t", 0).topic_partition();
    let end = {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
        for number in 0..20 {
            append(&original, number);
        }
        let future = to_dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
        copy(&original, &future);
        for number in 20..30 {
            append(&original, number);
        }
        disk.lose_power(&SeededRandom::new(1));
        future.log_end_offset()
    };
    let from_dir = open_at(&disk, DIR, 3);
    let to_dir = open_at(&disk, OTHER, 4);
    let original = from_dir.log(&partition).unwrap();
    let future = to_dir.future_log(&partition).unwrap();
    assert_eq!(future.log_end_offset(), end);
    copy(&original, &future);
    assert_eq!(read_all(&future, 0), read_all(&original, 0));
    from_dir.close().unwrap();
    to_dir.close().unwrap();
    drop((from_dir, to_dir, original, future));
    let to_dir = open_at(&disk, OTHER, 5);
    assert_eq!(read_all(&to_dir.future_log(&partition).unwrap(), 0).len(), 30);
}

#[sim::test]
fn a_deleted_copy_does_not_return_and_the_original_accepts_appends_again() {
    let disk = SimDisk::new();
    let partition = id("t", 0).topic_partition();
    {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
        append(&original, 0);
        let future = to_dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
        copy(&original, &future);
        original.freeze();
        assert!(to_dir.delete_future_log(&partition).unwrap());
        assert!(!to_dir.delete_future_log(&partition).unwrap());
        original.thaw();
        append(&original, 1);
        disk.lose_power(&SeededRandom::new(1));
    }
    let to_dir = open_at(&disk, OTHER, 3);
    assert!(to_dir.future_log(&partition).is_none() && to_dir.log(&partition).is_none());
    assert!(matches!(to_dir.promote_future_log(&partition), Ok(None)));
    assert_eq!(read_all(&open_at(&disk, DIR, 4).log(&partition).unwrap(), 0).len(), 2);
}

#[sim::test]
fn an_empty_copy_survives_a_power_failure_after_an_earlier_copy_was_deleted() {
    let disk = SimDisk::new();
    let id = id("t", 0);
    {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let original = from_dir.lead_log(&id, small_segments()).unwrap();
        append(&original, 0);
        let given_up = to_dir.create_future_log(&id, small_segments(), 0).unwrap();
        copy(&original, &given_up);
        to_dir.delete_future_log(&id.topic_partition()).unwrap();
        to_dir.create_future_log(&id, small_segments(), 0).unwrap();
        disk.lose_power(&SeededRandom::new(1));
    }
    let from_dir = open_at(&disk, DIR, 3);
    let to_dir = open_at(&disk, OTHER, 4);
    let original = from_dir.log(&id.topic_partition()).unwrap();
    let future = to_dir.future_log(&id.topic_partition()).unwrap();
    assert_eq!(future.log_end_offset(), 0);
    copy(&original, &future);
    assert_eq!(read_all(&future, 0), read_all(&original, 0));
}

#[sim::test]
fn a_new_copy_does_not_inherit_the_recovery_point_of_a_deleted_copy() {
    let disk = SimDisk::new();
    let id = id("t", 0);
    {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let original = from_dir.lead_log(&id, small_segments()).unwrap();
        append(&original, 0);
        copy(&original, &to_dir.create_future_log(&id, small_segments(), 0).unwrap());
        to_dir.checkpoint().unwrap();
        for number in 1..4 {
            append(&original, number);
        }
        original.advance_log_start(6).unwrap();
        to_dir.delete_future_log(&id.topic_partition()).unwrap();
        copy(&original, &to_dir.create_future_log(&id, small_segments(), 6).unwrap());
        disk.lose_power(&SeededRandom::new(1));
    }
    assert_eq!(open_at(&disk, OTHER, 3).future_log(&id.topic_partition()).unwrap().log_end_offset(), 8);
}

#[sim::test]
fn a_copy_that_has_filled_its_disk_is_deleted_for_good() {
    let disk = SimDisk::new();
    let id = id("t", 0);
    {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let original = from_dir.lead_log(&id, small_segments()).unwrap();
        append(&original, 0);
        copy(&original, &to_dir.create_future_log(&id, small_segments(), 0).unwrap());
        disk.fail_writes("yeoul.journal", std::io::ErrorKind::StorageFull);
        assert!(to_dir.delete_future_log(&id.topic_partition()).unwrap());
        assert!(to_dir.future_logs().is_empty());
        disk.lose_power(&SeededRandom::new(1));
        disk.heal();
    }
    let to_dir = open_at(&disk, OTHER, 3);
    assert!(to_dir.future_logs().is_empty() && to_dir.logs().is_empty());
    assert_eq!(to_dir.create_future_log(&id, small_segments(), 0).unwrap().log_end_offset(), 0);
}

#[sim::test]
fn a_copy_has_the_log_start_offset_of_its_original() {
    let disk = SimDisk::new();
    let from_dir = open_at(&disk, DIR, 1);
    let to_dir = open_at(&disk, OTHER, 2);
    let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
    for number in 0..20 {
        append(&original, number);
    }
    original.advance_log_start(13).unwrap();
    let future = to_dir.create_future_log(&id("t", 0), small_segments(), 13).unwrap();
    copy(&original, &future);
    let promoted = to_dir.promote_future_log(&id("t", 0).topic_partition()).unwrap().unwrap();
    assert_eq!((promoted.local_log_start_offset(), promoted.log_end_offset()), (13, 40));
    assert_eq!(read_all(&promoted, 13), read_all(&original, 13));
}

#[sim::test]
fn a_damaged_batch_is_not_copied() {
    let disk = SimDisk::new();
    let dir = open_at(&disk, DIR, 1);
    let future = dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
    let mut damaged = batch(1, 1, 10).to_vec();
    damaged[70] ^= 1;
    assert_eq!(future.append_copy(&damaged.into(), &[]).unwrap_err().code(), ErrorCode::CorruptMessage);
    assert_eq!(future.log_end_offset(), 0);
    assert!(dir.log(&id("t", 0).topic_partition()).is_none());
}

#[sim::test]
fn a_truncation_of_the_original_reaches_the_copy() {
    let disk = SimDisk::new();
    let from_dir = open_at(&disk, DIR, 1);
    let to_dir = open_at(&disk, OTHER, 2);
    let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let future = to_dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
    for number in 0..20 {
        append(&original, number);
    }
    copy(&original, &future);
    for (end, leader_epoch, appends) in [(30, 4, 2), (24, 5, 8), (0, 6, 0), (0, 7, 1)] {
        original.become_follower(leader_epoch).unwrap();
        original.truncate(end, leader_epoch).unwrap();
        original.become_leader(leader_epoch).unwrap();
        for number in 0..appends {
            let info = storage::AppendInfo { leader_epoch, ..info() };
            original.append(batch(100 + number, 2, 300), info).unwrap().pending.wait().unwrap();
        }
        copy(&original, &future);
        assert_eq!(read_all(&future, 0), read_all(&original, 0), "epoch {leader_epoch}");
    }
}

/// Returns the directory names of copies.
fn copies(disk: &SimDisk) -> Vec<String> {
    let names = disk.list(Path::new(OTHER)).expect("the disk works").into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with("-future")).collect()
}

#[sim::test]
fn a_copy_survives_a_power_failure_once_its_directory_has_its_final_name() {
    let id = id("t", 0);
    let mut changes = 0;
    loop {
        let disk = SimDisk::new();
        let to_dir = open_at(&disk, OTHER, 1);
        to_dir.create_future_log(&id, small_segments(), 0).unwrap().append_copy(&batch(1, 1, 10), &[]).unwrap();
        let given_up = copies(&disk);
        to_dir.delete_future_log(&id.topic_partition()).unwrap();
        disk.cut_power_after(changes, 0);
        let was_interrupted = to_dir.create_future_log(&id, small_segments(), 0).is_err();
        disk.lose_power(&SeededRandom::new(changes));
        let is_named = copies(&disk).iter().any(|name| !given_up.contains(name));

        let to_dir = open_at(&disk, OTHER, 2);
        assert!(to_dir.log(&id.topic_partition()).is_none(), "the copy became the log, {changes} changes");
        let end = to_dir.future_log(&id.topic_partition()).map(|copy| copy.log_end_offset());
        assert_eq!(end, is_named.then_some(0), "after {changes} changes");
        if !was_interrupted {
            assert!(is_named && changes > 5);
            return;
        }
        changes += 1;
    }
}

#[sim::test]
fn a_full_truncation_of_the_original_reaches_the_copy() {
    let disk = SimDisk::new();
    let from_dir = open_at(&disk, DIR, 1);
    let to_dir = open_at(&disk, OTHER, 2);
    let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let future = to_dir.create_future_log(&id("t", 0), small_segments(), 20).unwrap();
    for (start, appends) in [(20, 2), (10, 10), (100, 0)] {
        original.become_follower(3).unwrap();
        original.truncate_fully_and_start_at(start, 3).unwrap();
        original.become_leader(3).unwrap();
        for number in 0..appends {
            append(&original, number);
        }
        copy(&original, &future);
        assert_eq!(read_all(&future, start), read_all(&original, start), "start {start}");
    }
}

#[sim::test]
fn a_copy_has_no_record_that_its_original_can_lose_in_a_power_failure() {
    let disk = SimDisk::new();
    {
        let from_dir = open_at(&disk, DIR, 1);
        let to_dir = open_at(&disk, OTHER, 2);
        let config = storage::LogConfig { ack_from_memory: true, ..small_segments() };
        let original = from_dir.lead_log(&id("t", 0), config.clone()).unwrap();
        for number in 0..3 {
            append(&original, number);
        }
        copy(&original, &to_dir.create_future_log(&id("t", 0), config, 0).unwrap());
        to_dir.checkpoint().unwrap();
        disk.lose_power(&SeededRandom::new(1));
    }
    let from_dir = open_at(&disk, DIR, 3);
    let to_dir = open_at(&disk, OTHER, 4);
    // A single replica keeps its leader epoch, so the epochs do not show that these records are new.
    let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
    for number in 3..7 {
        append(&original, number);
    }
    let future = to_dir.future_log(&id("t", 0).topic_partition()).unwrap();
    copy(&original, &future);
    assert!(read_all(&future, 0) == read_all(&original, 0));
}

#[sim::test]
fn a_batch_with_a_damaged_offset_is_not_copied() {
    let dir = open_at(&SimDisk::new(), DIR, 1);
    let future = dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
    future.append_copy(&[batch(1, 1, 10), batch(2, 1, 10)].concat().into(), &[]).unwrap_err();
    assert_eq!(future.log_end_offset(), 0);
}

#[sim::test]
fn a_batch_with_a_damaged_leader_epoch_ends_the_copy() {
    let disk = SimDisk::new();
    let from_dir = open_at(&disk, DIR, 1);
    append(&from_dir.lead_log(&id("t", 0), small_segments()).unwrap(), 0);
    from_dir.close().unwrap();
    disk.flip_bit(Path::new("/data/t-0/00000000000000000000.log"), 14 * 8).unwrap();
    let from_dir = open_at(&disk, DIR, 2);
    let to_dir = open_at(&disk, OTHER, 3);
    let original = from_dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let future = to_dir.create_future_log(&id("t", 0), small_segments(), 0).unwrap();
    assert!((0..10).any(|_| original.copy_to(&future).is_err()), "the copy repeats the same batch");
}

#[sim::test]
#[should_panic(expected = "lowers the high watermark of its leader")]
fn an_assertion_protects_the_high_watermark_of_a_leader() {
    let dir = open_at(&SimDisk::new(), DIR, 1);
    let [empty, leader] = [0, 1].map(|partition| dir.lead_log(&id("t", partition), small_segments()).unwrap());
    append(&leader, 0);
    copy(&empty, &leader);
}

#[sim::test]
fn an_empty_copy_whose_start_offset_is_not_stored_has_lost_no_records() {
    let disk = SimDisk::new();
    let (dir, _) = support::open(&disk, 1).unwrap();
    let future = dir.create_future_log(&id("t", 0), small_segments(), 51).unwrap();
    dir.checkpoint().unwrap();
    let builder = BatchBuilder::new(51, Compression::None).leader_epoch(3);
    future.append_copy(&builder.append(NOW_MS, None, None, &[]).build(), &[]).unwrap().wait().unwrap();
    disk.kill();
    drop((dir, future));
    disk.remove_file(&Path::new(DIR).join("log-start-offset-checkpoint")).unwrap();
    assert_eq!(support::open(&disk, 2).unwrap().0.future_logs()[0].log_end_offset(), 52);
}

#[sim::test]
fn a_new_copy_that_begins_with_a_gap_has_lost_no_records() {
    let disk = SimDisk::new();
    let (dir, _) = support::open(&disk, 1).unwrap();
    let future = dir.create_future_log(&id("t", 0), small_segments(), 51).unwrap();
    let builder = BatchBuilder::new(53, Compression::None).leader_epoch(3);
    future.append_copy(&builder.append(NOW_MS, None, None, &[]).build(), &[]).unwrap().wait().unwrap();
    disk.kill();
    drop((dir, future));
    assert_eq!(support::open(&disk, 2).unwrap().0.future_logs()[0].log_end_offset(), 54);
}

#[sim::test]
fn a_shutdown_completes_a_truncation_that_a_move_has_interrupted() {
    let disk = SimDisk::new();
    let dir = open_at(&disk, DIR, 1);
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    for number in 0..3 {
        append(&log, number);
    }
    dir.checkpoint().unwrap();
    let journal = disk.hold_writes("yeoul.journal");
    let follower = log.clone();
    let truncation = host::threads::spawn("follower", move || truncate(&follower, 2)).unwrap();
    wait_until("the truncation writes the journal", || journal.is_reached());
    let _ = log.freeze();
    drop(journal);
    truncation.join().unwrap().unwrap_err();
    dir.close().unwrap();
    let (dir, report) = open(&disk, 2).unwrap();
    assert!(report.clean);
    assert_eq!(dir.logs()[0].log_end_offset(), 2);
}
