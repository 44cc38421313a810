//! A log directory names the epoch of its previous broker only if it has all records that this broker acknowledged.

use std::path::Path;

use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use protocol::Uuid;
use storage::{LogConfig, LogDir, LogDirOptions};

use crate::support::*;

/// Returns the disk after a power failure. Its broker has stored the epoch 7 before `work`.
fn crashed(work: impl FnOnce(&LogDir)) -> SimDisk {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).expect("a new directory");
    assert_eq!(dir.broker_epoch(), -1);
    store(&dir, 7);
    work(&dir);
    disk.lose_power(&SeededRandom::new(1));
    disk
}

fn store(dir: &LogDir, epoch: i64) {
    dir.set_broker_epoch(epoch);
    dir.store_broker_epoch().expect("the disk works");
}

fn epoch_on(disk: &SimDisk) -> i64 {
    open(disk, 2).expect("the directory opens").0.broker_epoch()
}

fn acknowledge_from_memory(dir: &LogDir) {
    dir.lead_log(&id("t", 0), LogConfig { ack_from_memory: true, ..small_segments() }).expect("the disk works");
    dir.lead_log(&id("t", 0), small_segments()).expect("the disk works");
    store(dir, 8);
}

#[sim::test]
fn the_epoch_survives_crashes_and_a_recovery_unless_the_operator_accepts_lost_records() {
    for (accepted_lost_records, expected) in [(0, 7), (1, -1)] {
        let disk = crashed(|_| {});
        assert_eq!(epoch_on(&disk), 7);
        storage::recover(host(&disk, 3), Path::new(DIR), LogDirOptions { accepted_lost_records, ..small_options() })
            .unwrap();
        assert_eq!(epoch_on(&disk), expected);
    }
}

#[sim::test]
fn only_a_complete_directory_of_the_registered_incarnation_adopts_its_epoch() {
    let stored = Uuid([1; 16]);
    let other = Uuid([2; 16]);
    for (registered, loses_records, expected) in [(stored, false, 9), (other, false, 7), (stored, true, -1)] {
        let disk = crashed(|dir| {
            dir.store_incarnation(stored).unwrap();
            if loses_records {
                acknowledge_from_memory(dir);
            }
        });
        open(&disk, 3).unwrap().0.adopt_broker_epoch(registered, 9).unwrap();
        assert_eq!(epoch_on(&disk), expected);
    }
}

#[sim::test]
fn after_acknowledgements_from_memory_only_a_clean_shutdown_keeps_the_epoch() {
    assert_eq!(epoch_on(&crashed(acknowledge_from_memory)), -1);
    let closed = crashed(|dir| {
        acknowledge_from_memory(dir);
        dir.close().unwrap();
    });
    assert_eq!(epoch_on(&closed), 8);
}

/// The broker would lose its eligibility in all partitions, and a witness would discard their second copies.
#[sim::test]
fn the_epoch_survives_a_power_failure_at_any_step_of_a_deletion_or_a_truncation() {
    for (step, kind) in (0..40).flat_map(|step| (0..3).map(move |kind| (step, kind))) {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        store(&dir, 7);
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        for number in 0..3 {
            log.append(batch(number, 1, 10), info()).unwrap().pending.wait().unwrap();
        }
        dir.checkpoint().and_then(|()| dir.store_high_watermarks()).unwrap();
        log.become_follower(99).unwrap();
        disk.cut_power_after(step, 0);
        match kind {
            0 => drop(dir.delete_log(&log.id().topic_partition())),
            1 => drop(log.truncate(1, 99)),
            _ => drop(log.truncate_fully_and_start_at(1, 99)),
        }
        disk.lose_power(&SeededRandom::new(step));
        drop((dir, log));
        assert_eq!([epoch_on(&disk), epoch_on(&disk)], [7, 7], "step {step} of change {kind}");
    }
}

#[sim::test]
fn the_epoch_survives_a_power_failure_at_any_step_of_a_start_after_a_clean_shutdown() {
    for step in 0..40 {
        let disk = crashed(|dir| dir.close().unwrap());
        disk.cut_power_after(step, 0);
        let opened = open(&disk, 3);
        disk.lose_power(&SeededRandom::new(step));
        drop(opened);
        assert_eq!(epoch_on(&disk), 7, "step {step}");
    }
}

#[sim::test]
fn an_empty_log_keeps_its_start_although_the_journal_has_the_deletion_of_its_predecessor() {
    let disk = crashed(|dir| {
        let create = || dir.create_log(&id("t", 0), small_segments()).unwrap();
        dir.delete_log(&create().id().topic_partition()).unwrap();
        create().become_follower(1).unwrap();
        create().truncate_fully_and_start_at(50, 1).unwrap();
    });
    let (dir, _) = open(&disk, 2).unwrap();
    assert_eq!((dir.broker_epoch(), dir.logs().first().map(|log| log.log_end_offset())), (7, Some(50)));
}

#[sim::test]
fn the_epoch_is_lost_with_the_journal_also_for_later_starts() {
    let disk = crashed(|_| {});
    disk.remove_file(Path::new("/data/yeoul.journal/ring")).unwrap();
    assert_eq!([epoch_on(&disk), epoch_on(&disk)], [-1, -1]);
}

#[sim::test]
fn the_epoch_is_lost_with_a_removed_or_shortened_log_also_for_later_starts() {
    let remove = |disk: &SimDisk| disk.remove_dir_all(Path::new("/data/t-0"));
    let shorten =
        |disk: &SimDisk| disk.open(Path::new("/data/t-0/00000000000000000000.log"), OpenMode::ReadWrite)?.set_len(30);
    let epoch_with_peers = |disk: &SimDisk| {
        let options = LogDirOptions { has_peers: true, ..small_options() };
        LogDir::open(host(disk, 2), Path::new(DIR), options).unwrap().0.broker_epoch()
    };
    for end in [LogDir::close, LogDir::checkpoint] {
        for (damage, expected) in [remove, shorten, |_: &SimDisk| Ok(())].into_iter().zip([-1, -1, 7]) {
            let disk = crashed(|dir| {
                let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
                log.append(batch(0, 1, 10), info()).unwrap().pending.wait().unwrap();
                end(dir).unwrap();
            });
            damage(&disk).unwrap();
            assert_eq!(epoch_with_peers(&disk), expected);
            assert!(epoch_with_peers(&disk) <= expected);
        }
    }
}

#[sim::test]
fn a_start_that_fails_on_a_full_disk_keeps_the_epoch_of_a_clean_shutdown() {
    let disk = crashed(|dir| dir.close().expect("the disk works"));
    disk.set_free_bytes(Some(0));
    assert!(open(&disk, 2).is_err());
    disk.set_free_bytes(None);
    assert_eq!(epoch_on(&disk), 7);
}

#[sim::test]
fn a_disk_without_space_for_a_new_file_still_stores_the_epoch() {
    let disk = crashed(|_| {});
    let (dir, _) = open(&disk, 2).unwrap();
    disk.fail_writes("broker-epoch.tmp", std::io::ErrorKind::StorageFull);
    store(&dir, 10);
    disk.lose_power(&SeededRandom::new(1));
    assert_eq!(epoch_on(&disk), 10);
}
