//! The broker does not flush the `partition.metadata` of a new partition, so a power failure can damage the topic id.

use std::path::{Path, PathBuf};

use host::sim::SimDisk;
use host::{Disk, OpenMode};
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use storage::files::partition_metadata;

use crate::support::*;

fn path() -> PathBuf {
    Path::new(DIR).join("t-0").join(partition_metadata::NAME)
}

/// Returns the disk of a killed broker with one new partition.
fn crashed(batches: u64) -> SimDisk {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).expect("a new directory");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the disk works");
    for number in 0..batches {
        log.append(batch(number, 1, 10), info()).expect("the append succeeds").pending.wait().expect("the disk works");
    }
    disk.kill();
    disk
}

fn check_recovery(disk: &SimDisk, batches: usize) {
    let (dir, _) = open(disk, 2).expect("the directory opens");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the partition belongs to its topic");
    assert_eq!((log.id(), read_all(&log, 0).len()), (&id("t", 0), batches));
    dir.close().expect("the disk works");
    assert_eq!(partition_metadata::load(disk, &path()).expect("the file is valid"), Some(log.id().topic_id));
}

#[sim::test]
fn the_journal_corrects_a_flipped_bit_of_a_topic_id() {
    for bit in 30 * 8..32 * 8 {
        let disk = crashed(2);
        disk.flip_bit(&path(), bit).unwrap();
        check_recovery(&disk, 2);
    }
}

#[sim::test]
fn a_partition_gets_its_lost_topic_id_again_with_and_without_records() {
    for batches in [2, 0] {
        let disk = crashed(batches);
        disk.open(&path(), OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
        check_recovery(&disk, batches as usize);
    }
}

/// Apache Kafka writes a missing file again, but it stops if the file contains the topic id zero.
#[sim::test]
fn the_broker_never_stores_an_unknown_topic_id() {
    let disk = crashed(2);
    check_recovery(&disk, 2);
    disk.remove_file(&path()).unwrap();
    // Dropping the directory has the effect of a crash, after which the broker writes the file again.
    drop(open(&disk, 3).unwrap());
    open(&disk, 4).unwrap().0.close().unwrap();
    assert!(!disk.exists(&path()));
}

#[sim::test]
fn a_deleted_log_without_a_topic_id_stays_deleted_despite_its_log_start_offset_or_its_records() {
    let start = ("log-start-offset-checkpoint", b"0\n1\nt 0 4\n".to_vec());
    for (name, content) in [start, ("t-0/00000000000000000000.log", batch(0, 1, 10).to_vec())] {
        let disk = SimDisk::new();
        let partition = id("t", 0).topic_partition();
        let (dir, _) = open(&disk, 1).unwrap();
        dir.lead_log(&id("t", 0), small_segments()).unwrap();
        dir.delete_log(&partition).unwrap();
        disk.kill();
        drop(dir);
        // The power failed directly after the journal entry of the deletion.
        disk.create_dir_all(&Path::new(DIR).join("t-0")).unwrap();
        disk.open(&Path::new(DIR).join(name), OpenMode::ReadWrite).unwrap().write_all_at(&content, 0).unwrap();
        assert!(open(&disk, 2).unwrap().0.log(&partition).is_none(), "{name}");
    }
}

#[sim::test]
fn a_log_keeps_its_producers_while_its_topic_id_is_missing_and_afterwards() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let builder = BatchBuilder::new(0, Compression::None).producer(5, 0, 0);
    log.append(builder.append(NOW_MS, None, None, &[]).build(), info()).unwrap().pending.wait().unwrap();
    log.append(batch(1, 1, 10), info()).unwrap().pending.wait().unwrap();
    // Only the snapshots know the producer after this.
    dir.journal().wait_durable(log.delete_records(1).unwrap().unwrap()).unwrap();
    dir.close().unwrap();
    drop((log, dir));
    disk.remove_file(&path()).unwrap();
    for seed in 2..4 {
        let (dir, _) = open(&disk, seed).unwrap();
        let log = dir.log(&id("t", 0).topic_partition()).unwrap();
        assert_eq!(log.producers().len(), 1, "start {seed}");
        log.become_leader(info().leader_epoch).unwrap();
        log.append(batch(seed, 1, 10), info()).unwrap().pending.wait().unwrap();
        dir.close().unwrap();
        partition_metadata::store(&disk, &path(), id("t", 0).topic_id).unwrap();
    }
}

#[sim::test]
fn a_log_without_a_topic_id_voids_the_broker_epoch_and_survives_a_crash_after_its_adoption() {
    let disk = crashed(2);
    let (dir, _) = open(&disk, 2).unwrap();
    dir.set_broker_epoch(7);
    dir.close().unwrap();
    disk.remove_file(&path()).unwrap();
    let (dir, _) = open(&disk, 3).unwrap();
    assert_eq!(dir.broker_epoch(), -1);
    dir.adopt_log(&dir.logs()[0], &id("t", 0)).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    log.append(batch(2, 1, 10), info()).unwrap().pending.wait().unwrap();
    disk.kill();
    drop((log, dir));
    check_recovery(&disk, 3);
}
