//! Damaged and unknown files in log directories. A damaged file affects only its own partition.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use host::sim::SimDisk;
use host::{Disk, OpenMode};
use protocol::records::Batches;
use protocol::{TopicPartition, Uuid};
use storage::{LogDir, StorageError, TopicIdPartition};

use crate::support::*;

const BATCHES: u64 = 30;

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn write(disk: &SimDisk, name: &str, at: u64, bytes: &[u8]) {
    let file = disk.open(&path(name), OpenMode::ReadWrite).expect("the disk works");
    file.write_all_at(bytes, at).expect("the disk works");
    file.sync_data().expect("the disk works");
}

/// Creates a disk with two partitions, as after a clean shutdown.
fn stopped() -> SimDisk {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).expect("a new directory");
    for topic in ["good", "bad"] {
        let log = dir.lead_log(&id(topic, 0), small_segments()).expect("the disk works");
        for number in 0..BATCHES {
            let appended = log.append(batch(number, 2, 400), info()).expect("the append succeeds");
            appended.pending.wait().expect("the disk works");
        }
    }
    dir.close().expect("the disk works");
    disk
}

/// Returns whether the partition has all of its records.
fn is_whole(dir: &LogDir, topic: &str) -> bool {
    let log = dir.lead_log(&id(topic, 0), small_segments()).expect("the log opens");
    read_all(&log, 0).len() == BATCHES as usize && log.latest_epoch() == Some(3)
}

/// Changes a byte of the first or last batch in the last segment.
fn damage(disk: &SimDisk, is_last: bool, at: u64, byte: u8) {
    let entries = disk.list(&path("bad-0")).expect("it exists");
    let names = entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".log"));
    let name = format!("bad-0/{}", names.max().expect("a segment"));
    let file = disk.open(&path(&name), OpenMode::Read).expect("it exists");
    let mut bytes = vec![0; file.len().expect("the disk works") as usize];
    file.read_exact_at(&mut bytes, 0).expect("the disk works");
    let mut start = 0;
    if is_last {
        let sizes = Batches::new(&bytes).map(|batch| batch.expect("a batch").1.len() as u64);
        start = bytes.len() as u64 - sizes.last().expect("a batch");
    }
    write(disk, &name, start + at, &[byte]);
}

#[sim::test]
fn a_damaged_partition_does_not_affect_others() {
    type Breakage = fn(&SimDisk);
    let breakages: [Breakage; 3] = [
        |disk| disk.fail_reads("bad-0/", ErrorKind::PermissionDenied),
        |disk| damage(disk, true, 16, 99),
        |disk| damage(disk, true, 8, 0xff),
    ];
    for (number, breaks) in breakages.iter().enumerate() {
        let disk = stopped();
        breaks(&disk);
        let (dir, report) = open(&disk, 2).expect("the directory opens");
        assert_eq!(report.unopened_logs, 1);
        assert!(is_whole(&dir, "good"), "{number}");
        let bad = TopicPartition::new("bad", 0);
        assert!(dir.is_unopened(&bad) && dir.log(&bad).is_none());
        let error = dir.lead_log(&id("bad", 0), small_segments()).expect_err("it must not be created again");
        assert!(matches!(error, StorageError::Unopened { .. }), "{error}");
        dir.close().expect("the disk works");
        drop(dir);
        if number == 0 {
            disk.heal();
            let (dir, report) = open(&disk, 3).expect("the directory opens");
            assert!(report.clean && is_whole(&dir, "bad"));
        }
    }
}

#[sim::test]
fn a_new_topic_inherits_no_offsets_from_an_unopened_log_of_the_same_name() {
    let disk = stopped();
    let (dir, _) = open(&disk, 2).unwrap();
    dir.lead_log(&id("bad", 0), small_segments()).unwrap().advance_log_start(10).unwrap();
    dir.close().unwrap();
    damage(&disk, true, 8, 0xff);
    let ((dir, _), new) = (open(&disk, 3).unwrap(), TopicIdPartition::new("bad", Uuid([8; 16]), 0));
    assert!(dir.is_unopened(&new.topic_partition()));
    // The broker does the same.
    if let Err(StorageError::OtherTopic(_)) = dir.create_log(&new, small_segments()) {
        dir.rename_strays(&[new.topic_partition()]).unwrap();
    }
    let log = dir.lead_log(&new, small_segments()).unwrap();
    for number in 0..8 {
        log.append(batch(number, 2, 10), info()).unwrap().pending.wait().unwrap();
    }
    disk.kill();
    drop((dir, log));
    let (dir, _) = open(&disk, 4).unwrap();
    let log = dir.lead_log(&new, small_segments()).unwrap();
    assert_eq!((log.local_log_start_offset(), log.log_end_offset()), (0, 16));
    assert_eq!(read_all(&log, 0).len(), 8);
    assert!(!disk.files("-stray").is_empty());
}

#[sim::test]
fn a_new_topic_does_not_take_the_directory_of_a_stray_whose_rename_has_failed() {
    let disk = stopped();
    let (dir, _) = open(&disk, 2).unwrap();
    let new = TopicIdPartition::new("bad", Uuid([8; 16]), 0);
    disk.fail_renames("-stray", ErrorKind::StorageFull);
    assert!(dir.rename_strays(&[new.topic_partition()]).unwrap_err().is_disk_full());
    assert!(matches!(dir.create_log(&new, small_segments()), Err(StorageError::OtherTopic(_))));

    disk.heal();
    dir.rename_strays(&[new.topic_partition()]).unwrap();
    dir.create_log(&new, small_segments()).unwrap();
    dir.close().unwrap();
    drop(dir);
    let (dir, _) = open(&disk, 3).unwrap();
    assert_eq!(dir.lead_log(&new, small_segments()).unwrap().log_end_offset(), 0);
    assert!(!disk.files("-stray").is_empty());
}

#[sim::test]
fn a_damaged_first_batch_in_the_last_segment_does_not_take_the_partition_offline() {
    let disk = stopped();
    damage(&disk, false, 16, 99);
    let (dir, _) = open(&disk, 2).expect("the directory opens");
    let log = dir.lead_log(&id("bad", 0), small_segments()).expect("the log opens");
    assert_eq!(log.log_end_offset(), 2 * BATCHES as i64);
    assert_eq!(read_all(&log, 2 * BATCHES as i64 - 2).len(), 1);
}

#[sim::test]
fn a_damaged_topic_can_be_deleted_and_created_again() {
    let disk = stopped();
    damage(&disk, true, 16, 99);
    let (dir, _) = open(&disk, 2).expect("the directory opens");
    let later = TopicIdPartition::new("bad", Uuid([8; 16]), 0);
    assert!(matches!(dir.create_log(&later, small_segments()), Err(StorageError::OtherTopic(_))));
    dir.rename_strays(&[later.topic_partition()]).expect("the disk works");
    let log = dir.lead_log(&later, small_segments()).expect("the files belong to another topic");
    assert_eq!(log.log_end_offset(), 0);
    dir.close().expect("the disk works");
}

#[sim::test]
fn all_records_can_be_read_despite_damaged_checkpoints() {
    for name in [
        "bad-0/leader-epoch-checkpoint",
        "bad-0/partition.metadata",
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "replication-offset-checkpoint",
        ".kafka_cleanshutdown",
    ] {
        let disk = stopped();
        write(&disk, name, 0, b"\xff\0 garbage \n 7 7 7 7\n");
        let (dir, _) = open(&disk, 2).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(is_whole(&dir, "good") && is_whole(&dir, "bad"), "{name}");
        dir.close().expect("the disk works");
    }
}

#[sim::test]
fn unknown_files_and_folders_are_left_unchanged() {
    let disk = stopped();
    for name in ["lost+found", "good-00", "good-", "-0", "a folder", "good-0/folder", &"x".repeat(255)] {
        disk.create_dir_all(&path(name)).expect("the disk works");
    }
    for name in ["notes.txt", "00000000000000000000.log", "good-0/notes.txt", "good-0/7.log", "good-1"] {
        write(&disk, name, 0, b"mine");
    }
    // Files that remain after a crash of Apache Kafka.
    for suffix in ["log.deleted", "index.cleaned", "timeindex.deleted", "snapshot.deleted", "log.cleaned"] {
        write(&disk, &format!("good-0/00000000000000000007.{suffix}"), 0, b"rest");
    }
    write(&disk, "good-0/00000000000000000003.snapshot", 0, b"");
    let (dir, _) = open(&disk, 2).expect("the directory opens");
    assert!(is_whole(&dir, "good") && is_whole(&dir, "bad"));
    dir.close().expect("the disk works");
    for name in ["notes.txt", "good-0/notes.txt", "good-0/7.log", "good-00", "lost+found"] {
        assert!(disk.exists(&path(name)), "{name}");
    }
    let rest = disk.list(&path("good-0")).expect("it exists");
    assert!(rest.iter().all(|entry| !entry.name.ends_with(".cleaned") && !entry.name.ends_with(".deleted")));
}
