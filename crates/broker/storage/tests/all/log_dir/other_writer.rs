//! Another program writes to the logs between a crash and the recovery.

use std::path::Path;

use host::sim::SimDisk;
use host::{Disk, OpenMode};
use storage::{AppendInfo, LogDirOptions, Origin, StorageError};

use crate::support::*;

/// Creates a log after a kill, with two batches in its segment and two more only in the journal.
fn killed() -> SimDisk {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).expect("the disk works");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the disk works");
    for number in 0..4 {
        let appended = log.append(batch(number, 5, 10), info()).expect("the disk works");
        appended.pending.wait().expect("the disk works");
        if number == 1 {
            dir.checkpoint().expect("the disk works");
        }
    }
    disk.kill();
    disk
}

fn log_path() -> std::path::PathBuf {
    Path::new(DIR).join("t-0").join(format!("{:020}.log", 0))
}

/// Appends a batch to the segment, like another broker.
fn write(disk: &SimDisk, number: u64, base_offset: i64, records: usize) {
    let file = disk.open(&log_path(), OpenMode::ReadWrite).expect("the disk works");
    let mut bytes = batch(number, records, 10).to_vec();
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&4_i32.to_be_bytes());
    let mut content = vec![0; file.len().expect("the disk works") as usize];
    file.read_at(&mut content, 0).expect("the disk works");
    let end: usize =
        protocol::records::Batches::new(&content).map_while(Result::ok).map(|(_, bytes)| bytes.len()).sum();
    file.set_len(end as u64).expect("the disk works");
    file.write_all_at(&bytes, end as u64).expect("the disk works");
    file.sync_data().expect("the disk works");
}

#[sim::test]
fn records_of_another_program_are_never_replaced() {
    for records in [3, 5, 7, 10, 30] {
        let disk = killed();
        write(&disk, 77, 10, records);
        let Err(StorageError::LostRecords { lost_records, .. }) = open(&disk, 2) else {
            panic!("{records} records of another program were not detected");
        };
        assert_eq!(lost_records.replaced.to_string(), "t-0 offsets 10 to 19");
        let options = LogDirOptions { accepted_lost_records: 10, ..small_options() };
        storage::recover(host(&disk, 3), Path::new(DIR), options).unwrap();
        let (dir, report) = open(&disk, 4).unwrap();
        let found = read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0);
        assert!(report.clean && report.lost_records.is_empty());
        assert_eq!(found.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [0, 5, 10]);
        assert_eq!(content(&found[2].1), content(&batch(77, records, 10)));
    }
}

#[sim::test]
fn records_that_another_program_appended_after_all_others_are_kept() {
    let disk = killed();
    let (dir, _) = open(&disk, 2).unwrap();
    dir.checkpoint().unwrap();
    disk.kill();
    drop(dir);
    write(&disk, 77, 20, 3);
    let (dir, _) = open(&disk, 3).unwrap();
    let found = read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0);
    assert_eq!(found.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [0, 5, 10, 15, 20]);
}

#[sim::test]
fn a_truncated_log_is_detected() {
    for (left, missing) in [(1, "t-0 offsets 5 to 9"), (0, "t-0 offsets 0 to 9")] {
        let disk = killed();
        let file = disk.open(&log_path(), OpenMode::ReadWrite).unwrap();
        let mut content = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut content, 0).unwrap();
        let batches = protocol::records::Batches::new(&content).take(left);
        let left: usize = batches.map(|batch| batch.unwrap().1.len()).sum();
        file.set_len(left as u64).unwrap();
        file.sync_data().unwrap();
        let Err(StorageError::LostRecords { lost_records, .. }) = open(&disk, 2) else {
            panic!("{missing} are missing")
        };
        assert_eq!(lost_records.missing.to_string(), missing);
    }
}

#[sim::test]
fn missing_segments_are_detected() {
    let disk = killed();
    disk.remove_file(&log_path()).unwrap();
    let Err(StorageError::LostRecords { lost_records, .. }) = open(&disk, 2) else { panic!("10 records are missing") };
    assert_eq!(lost_records.missing.to_string(), "t-0 offsets 0 to 9");
}

#[sim::test]
fn truncated_batches_do_not_return_if_their_journal_entry_started_before_the_truncation() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let two = [batch(1, 2, 10), batch(2, 3, 10)].concat();
    let appended = log.append(&two[..], AppendInfo { origin: Origin::Coordinator, ..info() }).unwrap();
    appended.pending.wait().unwrap();
    truncate(&log, 2).unwrap();
    let appended = log.append(batch(3, 1, 10), info()).unwrap();
    appended.pending.wait().unwrap();
    disk.kill();
    drop((dir, log));
    let (dir, _) = open(&disk, 2).unwrap();
    let found = read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0);
    assert_eq!(found.len(), 2);
    assert_eq!(content(&found[1].1), content(&batch(3, 1, 10)));
}
