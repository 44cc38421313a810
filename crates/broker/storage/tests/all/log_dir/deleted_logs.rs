//! A reader can still hold a log that was deleted. That is no failure of the disk.

use host::sim::SimDisk;
use host::threads::spawn;
use protocol::{ErrorCode, Uuid};
use storage::files::partition_metadata;
use storage::{LogConfig, OffsetSpec, ReadError, ReadLimit, ReadRequest, TopicIdPartition};

use crate::support::*;

#[sim::test]
fn all_reads_of_a_deleted_log_report_the_deletion() {
    let (dir, _) = open(&SimDisk::new(), 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    for number in 0..30 {
        log.append(batch(number, 2, 700), info()).unwrap().pending.wait().unwrap();
    }
    dir.checkpoint().unwrap();
    dir.delete_log(&id("t", 0).topic_partition()).unwrap();
    let request = ReadRequest { offset: 0, max_bytes: 1_000, min_one_batch: true, up_to: ReadLimit::LastStable };
    let specs = [OffsetSpec::Timestamp(0), OffsetSpec::MaxTimestamp, OffsetSpec::Latest];
    let lookups = specs.map(|spec| log.offset_for_timestamp(spec).err());
    for error in [log.read(request).err(), log.read_with_aborted(request).err()].into_iter().chain(lookups) {
        assert!(matches!(error, Some(ReadError::Deleted)), "{error:?}");
    }
    assert_eq!(ReadError::Deleted.code(), ErrorCode::UnknownTopicOrPartition);
    assert!(dir.failure().is_none());
}

#[sim::test]
fn a_deletion_in_the_journal_of_an_earlier_run_does_not_delete_a_new_log() {
    let disk = SimDisk::new();
    for seed in 1..3 {
        let (dir, _) = open_with_large_writes(&disk, seed, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        log.append(batch(seed, 1, 700), info()).unwrap().pending.wait().unwrap();
        if seed == 1 {
            dir.delete_log(&id("t", 0).topic_partition()).unwrap();
        }
        disk.kill();
    }
    let (dir, _) = open(&disk, 3).unwrap();
    assert_eq!(dir.log(&id("t", 0).topic_partition()).map(|log| log.log_end_offset()), Some(1));
}

#[sim::test]
fn a_slow_flush_of_a_deleted_log_does_not_replace_the_topic_id_of_a_new_log() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let old = dir.lead_log(&id("t", 0), LogConfig { ack_from_memory: true, ..small_segments() }).unwrap();
    old.append(batch(0, 1, 10), info()).unwrap().pending.wait().unwrap();
    let hold = disk.hold_writes(".log");
    let checkpointing = dir.clone();
    let checkpoint = spawn("checkpoint", move || checkpointing.checkpoint()).unwrap();
    wait_until("the checkpoint flushes the segment", || hold.is_reached());

    dir.delete_log(&id("t", 0).topic_partition()).unwrap();
    let new_id = TopicIdPartition::new("t", Uuid([8; 16]), 0);
    let new = dir.create_log(&new_id, small_segments()).unwrap();
    drop(hold);
    checkpoint.join().unwrap().unwrap();
    let stored = partition_metadata::load(&disk, &new.dir().join(partition_metadata::NAME)).unwrap();
    assert_eq!(stored, Some(new_id.topic_id));
}
