//! A disk failure takes the log directory offline, without losing acknowledged records. A full disk does not.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{SeededRandom, SimDisk};
use host::threads::channel;
use protocol::ErrorCode;
use storage::{LogDir, OffsetSpec, ReadLimit, ReadRequest, StorageError};

use crate::support::*;

/// Lets writes to some files fail, and checks that the directory goes offline and can be opened again without a loss.
fn fail_and_reopen(path_part: &str) {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).expect("the directory is online");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the directory is online");
    let first = log.append(batch(1, 1, 100), info()).expect("the directory is online");
    first.pending.wait().expect("the directory is online");
    let (sender, reported) = channel();
    dir.when_offline(Box::new(move |error| sender.send(error).expect("the test listens")));
    disk.fail_writes(path_part, io::ErrorKind::Other);
    let second = log.append(batch(2, 1, 100), info()).expect("the directory is online");
    let second_is_kept = second.pending.wait().is_ok();
    // Either the journal has failed already, or writing the segment fails here.
    dir.checkpoint().expect_err("the disk fails");
    let error = reported.recv().expect("the failure is reported");
    assert!(matches!(error, StorageError::Offline { .. }), "{error}");
    disk.heal();
    check_is_unused(&dir, &log);
    disk.lose_power(&SeededRandom::new(1));
    drop((dir, log));
    let (dir, _) = open(&disk, 2).expect("the directory is online");
    assert!(dir.failure().is_none());
    let found = read_all(&dir.log(&id("t", 0).topic_partition()).expect("the directory is online"), 0);
    assert!(found.len() == 2 || (found.len() == 1 && !second_is_kept), "{path_part}: {}", found.len());
    assert_eq!(content(&found[0].1), content(&batch(1, 1, 100)));
}

/// Checks that an offline directory stays offline although its disk works again.
fn check_is_unused(dir: &LogDir, log: &Arc<storage::Log>) {
    let error = log.append(batch(3, 1, 100), info()).expect_err("the disk fails");
    assert_eq!(error.code(), ErrorCode::KafkaStorageError);
    assert!(matches!(dir.lead_log(&id("u", 0), small_segments()), Err(StorageError::Offline { .. })));
    assert!(matches!(dir.delete_log(&id("t", 0).topic_partition()), Err(StorageError::Offline { .. })));
    assert!(matches!(dir.checkpoint(), Err(StorageError::Offline { .. })));
    assert!(matches!(dir.close(), Err(StorageError::Offline { .. })));
    assert!(dir.failure().is_some());
    let (sender, reported) = channel();
    dir.when_offline(Box::new(move |error| sender.send(error).expect("the test listens")));
    assert!(reported.recv_timeout(Duration::ZERO).is_ok(), "a late callback runs immediately");
}

#[sim::test]
fn a_failed_journal_write_takes_the_directory_offline_without_a_loss() {
    fail_and_reopen("yeoul.journal");
}

#[sim::test]
fn a_failed_segment_write_takes_the_directory_offline_without_a_loss() {
    fail_and_reopen("t-0/");
}

#[sim::test]
fn a_failed_checkpoint_write_takes_the_directory_offline_without_a_loss() {
    fail_and_reopen("recovery-point-offset-checkpoint");
}

/// Opens a directory whose log has a batch that is only in a segment.
fn reopened(disk: &SimDisk) -> (Arc<LogDir>, Arc<storage::Log>) {
    let (dir, _) = open(disk, 1).expect("the directory is online");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the directory is online");
    log.append(batch(1, 1, 100), info()).expect("the directory is online");
    // A start reads the files of the active segment, so this batch begins another one.
    log.append(batch(2, 1, 8_000), info()).expect("the directory is online");
    dir.close().expect("the directory is online");
    let (dir, _) = open(disk, 2).expect("the directory is online");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the directory is online");
    (dir, log)
}

/// Reads something from a log on a failed disk, and returns the error code.
type Read = fn(&storage::Log, ReadRequest) -> ErrorCode;

#[sim::test]
fn any_failed_read_takes_the_directory_offline() {
    let request = ReadRequest { offset: 0, max_bytes: 100, min_one_batch: true, up_to: ReadLimit::LogEnd };
    let reads: [(&str, Read); 4] = [
        (".log", |log, request| log.read(request).err().expect("the disk fails").code()),
        (".log", |log, _| log.offset_for_timestamp(OffsetSpec::Timestamp(0)).expect_err("it fails").code()),
        (".txnproof", |log, _| log.aborted_transactions(0, 1).expect_err("the disk fails").code()),
        (".log", |log, _| log.read_acknowledged(0).expect_err("the disk fails").code()),
    ];
    for (file, read) in reads {
        let disk = SimDisk::new();
        let (dir, log) = reopened(&disk);
        disk.fail_reads(file, io::ErrorKind::Other);
        assert_eq!(read(&log, request), ErrorCode::KafkaStorageError);
        assert!(matches!(dir.failure(), Some(StorageError::Offline { .. })));
        let error = log.append(batch(2, 1, 100), info()).expect_err("it is offline");
        assert_eq!(error.code(), ErrorCode::KafkaStorageError);
    }
}

#[sim::test]
fn a_failed_read_by_the_sender_takes_the_directory_offline_unless_the_file_was_deleted() {
    let disk = SimDisk::new();
    let (dir, log) = reopened(&disk);
    for passing in [io::ErrorKind::UnexpectedEof, io::ErrorKind::NotFound, io::ErrorKind::StorageFull] {
        log.note_unreadable(&passing.into());
    }
    log.note_unreadable(&io::Error::from_raw_os_error(24));
    assert!(dir.failure().is_none());
    log.note_unreadable(&io::Error::from_raw_os_error(5));
    assert!(dir.failure().is_some());
}

#[sim::test]
fn appends_that_wait_for_the_journal_fail_when_the_directory_goes_offline() {
    let disk = SimDisk::new();
    let options = storage::LogDirOptions { journal_bytes_max: 0, ..small_options() };
    let (dir, _) = LogDir::open(host(&disk, 1), std::path::Path::new(DIR), options).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let hold = disk.hold_writes(".log");
    let append = |number| log.append(batch(number, 1, 5_000), info()).unwrap().pending;
    let appends: Vec<_> = (0..2_000).map(append).collect();
    disk.fail_writes(".log", io::ErrorKind::Other);
    drop(hold);
    assert!(matches!(appends[1_999].wait(), Err(StorageError::Offline { .. })));
}

#[sim::test]
fn a_full_disk_does_not_take_the_directory_offline() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    disk.fail_writes("t-0/", io::ErrorKind::StorageFull);
    let appended = log.append(batch(1, 1, 100), info()).unwrap();
    appended.pending.wait().unwrap();
    assert!(dir.checkpoint().unwrap_err().is_disk_full());
    assert!(dir.failure().is_none());
    disk.heal();
    dir.checkpoint().unwrap();
    let appended = log.append(batch(2, 1, 100), info()).unwrap();
    appended.pending.wait().unwrap();
    dir.close().unwrap();
}

#[sim::test]
fn a_start_without_a_reboot_does_not_trust_the_pages_of_a_failed_flush() {
    for kind in [io::ErrorKind::Other, io::ErrorKind::StorageFull] {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        log.append(batch(1, 1, 100), info()).unwrap().pending.wait().unwrap();
        disk.fail_next_flush(".log", kind);
        dir.checkpoint().unwrap_err();
        disk.kill();
        drop((log, dir));
        open(&disk, 2).unwrap().0.checkpoint().unwrap();
        disk.lose_power(&SeededRandom::new(1));
        let (dir, _) = open(&disk, 3).unwrap();
        assert_eq!(read_all(&dir.logs()[0], 0).len(), 1, "{kind}");
    }
}

#[sim::test]
fn the_records_below_a_truncation_are_written_again_if_its_flush_fails() {
    let disk = SimDisk::new();
    let (dir, _) = LogDir::open(host(&disk, 1), DIR.as_ref(), journal_options()).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    log.append(batch(1, 1, 100), info()).unwrap().pending.wait().unwrap();
    dir.checkpoint().unwrap();
    for number in 2..4 {
        log.append(batch(number, 1, 500), info()).unwrap().pending.wait().unwrap();
    }
    // This checkpoint writes the records to the segment, and fails before it flushes them.
    disk.fail_writes("index", io::ErrorKind::StorageFull);
    dir.checkpoint().unwrap_err();
    disk.heal();
    disk.fail_next_flush(".log", io::ErrorKind::StorageFull);
    truncate(&log, 2).unwrap_err();
    wait_until("the truncation succeeds", || truncate(&log, 2).is_ok());
    dir.checkpoint().unwrap();
    disk.lose_power(&SeededRandom::new(1));
    drop((log, dir));
    assert_eq!(read_all(&open(&disk, 2).unwrap().0.logs()[0], 0).len(), 2);
}

#[sim::test]
fn a_truncation_of_an_older_segment_can_be_repeated_after_a_failed_flush() {
    for (seed, path_part) in (0..4).flat_map(|seed| [(seed, ".log"), (seed, ".index")]) {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        for number in 0..5 {
            log.append(batch(number, 1, 2_500), info()).unwrap().pending.wait().unwrap();
        }
        dir.checkpoint().unwrap();
        disk.fail_next_flush(path_part, io::ErrorKind::StorageFull);
        truncate(&log, 2).unwrap_err();
        truncate(&log, 2).unwrap();
        log.append(batch(5, 1, 10), info()).unwrap().pending.wait().unwrap();
        disk.lose_power(&SeededRandom::new(seed));
        drop((log, dir));
        assert_eq!(read_all(&open(&disk, 2).unwrap().0.logs()[0], 0).len(), 3, "seed {seed}, {path_part}");
    }
}

#[sim::test]
fn a_start_does_not_trust_the_pages_of_a_flush_whose_failure_the_broker_never_saw() {
    let disk = SimDisk::new();
    let (dir, _) = LogDir::open(host(&disk, 1), DIR.as_ref(), journal_options()).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    log.append(batch(1, 1, 100), info()).unwrap().pending.wait().unwrap();
    dir.checkpoint().unwrap();
    for number in 2..4 {
        log.append(batch(number, 1, 500), info()).unwrap().pending.wait().unwrap();
    }
    // This checkpoint writes the records to the segment, and fails before it flushes them.
    disk.fail_writes("index", io::ErrorKind::StorageFull);
    dir.checkpoint().unwrap_err();
    disk.kill();
    drop((log, dir));
    disk.heal();
    disk.fail_next_flush(".log", io::ErrorKind::Other);
    host::Disk::open(&disk, &disk.files(".log")[0], host::OpenMode::Existing).unwrap().sync_data().unwrap_err();
    open(&disk, 2).unwrap().0.checkpoint().unwrap();
    disk.lose_power(&SeededRandom::new(1));
    assert_eq!(read_all(&open(&disk, 3).unwrap().0.logs()[0], 0).len(), 3);
}
