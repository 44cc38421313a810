//! After an unclean election, a truncation can remove the records that have replaced older values.
//! The follower must notice that.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use host::sim::{SeededRandom, SimDisk};
use protocol::compression::Compression;
use storage::files::names;
use storage::{Log, LogConfig, LogDir, LogDirOptions};

use crate::compaction_support::*;
use crate::support;
use crate::support::{DIR, Lead, NOW_MS, id, info, read_all, small_options};

/// The records 20 to 29 replace the records 0 to 9.
fn append(running: &RunningLog, offset: i64) {
    let key = if (20..30).contains(&offset) { offset - 20 } else { offset };
    let row = (format!("key-{key}"), Some(format!("{offset:0>200}")));
    running.append(&mut Keys::default(), Compression::None, &[row]);
}

fn fill(running: &RunningLog, offsets: Range<i64>) {
    for offset in offsets {
        append(running, offset);
    }
    running.dir.checkpoint().expect("the disk works");
}

fn filled(disk: &SimDisk) -> RunningLog {
    let running = RunningLog::open(disk, 1, NOW_MS, settings());
    fill(&running, 0..60);
    running
}

fn cleaned(disk: &SimDisk) -> RunningLog {
    let running = filled(disk);
    running.clean_all();
    assert_eq!(read_records(&running.log)[0].0, 10);
    running
}

/// Opens a log without giving it a role.
fn open_at(disk: &SimDisk, path: &str) -> (Arc<LogDir>, Arc<Log>) {
    let dir = LogDir::open(host_at(disk, 2, NOW_MS), Path::new(path), small_options()).expect("the disk works").0;
    let log = dir.create_log(&id("t", 0), compacted()).expect("the disk works");
    (dir, log)
}

fn append_batches(follower: &Arc<Log>, batches: &[(i64, bytes::Bytes)]) {
    for (_, batch) in batches {
        let pending = follower.append_fetched(batch.clone(), info().leader_epoch).expect("the batch follows");
        pending.wait().expect("the disk works");
    }
}

#[sim::test]
fn a_truncation_of_records_that_have_replaced_others_loses_keys() {
    let running = cleaned(&SimDisk::new());
    assert!(running.log.truncation_loses_keys(20).unwrap());
    running.log.update_config(LogConfig { compacted: false, ..compacted() });
    assert!(running.log.truncation_loses_keys(20).unwrap());
}

#[sim::test]
fn a_truncation_of_uncommitted_records_loses_no_keys() {
    let running = cleaned(&SimDisk::new());
    running.log.lead_followers(info().leader_epoch).unwrap();
    fill(&running, 60..90);
    running.clean_all();
    assert!(!running.log.truncation_loses_keys(60).unwrap());
}

#[sim::test]
fn a_truncation_before_the_first_gap_loses_no_keys() {
    let running = filled(&SimDisk::new());
    assert!(!running.log.truncation_loses_keys(20).unwrap());
    running.clean_all();
    assert!(!running.log.truncation_loses_keys(0).unwrap());
}

#[sim::test]
fn a_follower_notices_the_gaps_that_it_has_copied_from_its_leader() {
    let leader = cleaned(&SimDisk::new());
    let (_dir, follower) = open_at(&SimDisk::new(), DIR);
    follower.become_follower(info().leader_epoch).unwrap();
    append_batches(&follower, &read_all(&leader.log, 0));
    follower.raise_high_watermark(60);
    assert!(follower.truncation_loses_keys(20).unwrap());
}

#[sim::test]
fn a_follower_notices_a_cleaning_that_ended_without_a_cleaned_offset() {
    let disk = SimDisk::new();
    let running = filled(&disk);
    disk.fail_writes("cleaner-offset-checkpoint", std::io::ErrorKind::StorageFull);
    assert!(running.clean_all().is_empty());
    disk.lose_power(&SeededRandom::new(1));
    drop(running);
    disk.heal();
    let (_dir, follower) = open_at(&disk, DIR);
    follower.become_follower(info().leader_epoch).unwrap();
    assert_eq!(read_records(&follower)[0].0, 10);
    assert!(follower.truncation_loses_keys(20).unwrap());
}

#[sim::test]
fn the_uncommitted_records_of_a_log_without_a_role_replace_nothing() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..20);
    running.log.lead_followers(info().leader_epoch).unwrap();
    fill(&running, 20..60);
    running.dir.close().unwrap();
    drop(running);
    let (dir, log) = open_at(&disk, DIR);
    let cleaner = storage::Cleaner::new(host_at(&disk, 3, NOW_MS), vec![dir], settings);
    assert!(cleaner.clean_filthiest().is_some());
    assert_eq!(read_records(&log).len(), 60);
}

#[sim::test]
fn the_copy_in_another_directory_also_receives_the_missing_keys() {
    for crashes in [false, true] {
        let disk = SimDisk::new();
        let other_disk = SimDisk::new();
        let RunningLog { dir, log, .. } = cleaned(&disk);
        let other = LogDir::open(host_at(&other_disk, 2, NOW_MS), Path::new(DIR), small_options()).unwrap().0;
        let copy = other.create_future_log(&id("t", 0), compacted(), 0).unwrap();
        while log.copy_to(&copy).unwrap() > 0 {}

        let batches = &read_all(&filled(&SimDisk::new()).log, 0)[..20];
        log.become_follower(info().leader_epoch).unwrap();
        log.truncate_fully_and_start_at(0, info().leader_epoch).unwrap();
        append_batches(&log, batches);
        let (_dir, log) = if crashes {
            disk.kill();
            drop(dir);
            open_at(&disk, DIR)
        } else {
            (dir, log)
        };
        log.raise_high_watermark(20);
        while log.copy_to(&copy).unwrap() > 0 {}
        assert_eq!(read_all(&copy, 0), batches);
    }
}

#[sim::test]
fn a_failed_read_is_no_reason_to_empty_a_log() {
    let disk = SimDisk::new();
    let running = cleaned(&disk);
    disk.fail_reads(".log", std::io::ErrorKind::Other);
    assert!(running.log.truncation_loses_keys(20).is_err());
}

#[sim::test]
fn a_crash_does_not_undo_a_cleaning_that_follows_a_truncation() {
    let disk = SimDisk::new();
    let options = LogDirOptions { journal_bytes_min: 1 << 20, checkpoint_bytes: 1 << 20, ..small_options() };
    let dir = LogDir::open(host_at(&disk, 1, NOW_MS), Path::new(DIR), options).unwrap().0;
    let log = dir.lead_log(&id("t", 0), compacted()).unwrap();
    let cleaner = storage::Cleaner::new(host_at(&disk, 1, NOW_MS), vec![dir.clone()], settings);
    let running = RunningLog { dir, log, cleaner };
    fill(&running, 0..6);
    support::truncate(&running.log, 5).unwrap();
    // The checkpoint raises the recovery point, but the journal keeps the truncation.
    for offset in 5..45 {
        append(&running, offset);
    }
    disk.fail_writes(names::JOURNAL_DIR, std::io::ErrorKind::StorageFull);
    running.dir.checkpoint().unwrap_err();
    running.clean_all();
    let records = read_records(&running.log);
    disk.kill();
    drop(running);
    disk.heal();
    let running = RunningLog::open(&disk, 2, NOW_MS, settings());
    assert!(read_records(&running.log) == records);
    running.dir.checkpoint().unwrap();
    running.clean_all();
    assert!(read_records(&running.log).len() < records.len());
}
