//! Erasure in deleted logs, stray directories and saved batches.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::Disk;
use host::sim::{SeededRandom, SimDisk};
use host::threads::spawn;
use protocol::Uuid;
use protocol::messages::ErasureEntry;
use protocol::records::{Batches, ErasedRecords, records};
use storage::files::{load_whole, names, partition_metadata, store_whole};
use storage::{Log, LogDir, StorageError, TopicIdPartition};

use crate::support::*;

/// The value and the offset of the erased record, which is in the second of three segments.
const SECRET: &str = "107/0/";
const OFFSET: i64 = 14;
const END: i64 = 30;

fn fill(dir: &LogDir, id: &TopicIdPartition) -> Arc<Log> {
    let log = dir.lead_log(id, small_segments()).expect("the disk works");
    for number in 100..115 {
        log.append(batch(number, 2, 700), info()).expect("it is valid").pending.wait().expect("the disk works");
    }
    dir.checkpoint().expect("the disk works");
    log
}

fn start() -> (SimDisk, Arc<LogDir>) {
    let disk = SimDisk::new();
    (disk.clone(), open(&disk, 1).expect("the disk works").0)
}

fn add_stray(dir: &LogDir, id: &TopicIdPartition) {
    fill(dir, id);
    dir.rename_strays(&[id.topic_partition()]).expect("the disk works");
}

fn erase(dir: &LogDir, topic: &str) -> Result<Vec<PathBuf>, StorageError> {
    let entry = ErasureEntry { offset: OFFSET, leader_epoch: 3, timestamp: NOW_MS, ..Default::default() };
    let topic_id = id(topic, 0).topic_id;
    dir.erase_in_former_logs(topic, topic_id, &ErasedRecords::by_partition(topic_id, [&entry]))
}

fn load(disk: &SimDisk, path: &Path) -> Vec<u8> {
    load_whole(disk, path).expect("the disk works").expect("the file exists")
}

fn offsets_in(bytes: &[u8]) -> Vec<i64> {
    let batches = Batches::new(bytes).map(|batch| Bytes::copy_from_slice(batch.expect("it is valid").1));
    let offsets = |batch| {
        Vec::from_iter(records(&batch, 1 << 20).expect("it is valid").map(|it| it.expect("it is valid").offset))
    };
    batches.flat_map(offsets).collect()
}

fn kept_offsets() -> Vec<i64> {
    (0..END).filter(|offset| *offset != OFFSET).collect()
}

#[sim::test]
fn an_erasure_survives_a_crash_at_each_write_and_the_stray_can_become_a_log_again() {
    for step in 0.. {
        let (disk, dir) = start();
        let random = SeededRandom::new(step);
        add_stray(&dir, &id("t", 0));
        dir.delete_log(&fill(&dir, &id("t", 0)).id().topic_partition()).unwrap();
        dir.checkpoint().unwrap();
        assert!(is_stored(&disk, "-stray", SECRET) && is_stored(&disk, "-delete", SECRET));
        disk.cut_power_after(step / 4, 3_000);
        let is_erased = erase(&dir, "t").is_ok();
        assert!(!is_erased || disk.files(names::OFFSET_INDEX).len() == 2, "the other segments keep their indexes");
        if step % 4 == 3 {
            disk.kill()
        } else {
            disk.lose_power(&random)
        }
        assert!(!is_erased || !is_stored(&disk, "t-0", SECRET));
        let (dir, _) = open(&disk, 2).unwrap();
        let strays = erase(&dir, "t").unwrap();
        disk.lose_power(&random);
        assert!(!is_stored(&disk, "t-0", SECRET) && disk.files("-delete").is_empty(), "{step}");
        assert!(disk.files("10.index").is_empty(), "an outdated index remains");
        disk.rename(&strays[0], Path::new("/data/t-0")).unwrap();
        let (dir, _) = open(&disk, 3).unwrap();
        let batches = read_all(&dir.lead_log(&id("t", 0), small_segments()).unwrap(), 0);
        assert_eq!(Vec::from_iter(batches.iter().flat_map(|(_, batch)| offsets_in(batch))), kept_offsets());
        if is_erased {
            break;
        }
    }
}

#[sim::test]
fn other_topics_and_partitions_keep_their_records() {
    let (disk, dir) = start();
    let others = [id("t", 1), id("t-0", 0), TopicIdPartition::new("t", Uuid([9; 16]), 0)];
    for id in others.iter() {
        add_stray(&dir, id);
    }
    let contents = || Vec::from_iter(disk.files("-stray").iter().map(|path| load(&disk, path)));
    let before = contents();
    assert_eq!((erase(&dir, "t").unwrap().len(), erase(&dir, "tt").unwrap().len()), (2, 0));
    assert!(contents() == before);
}

#[sim::test]
fn truncated_names_damaged_topic_ids_and_leftovers_hide_no_record() {
    for is_missing in [true, false] {
        let (disk, dir) = start();
        let topic = "x.".repeat(124);
        add_stray(&dir, &id(&topic, 0));
        let metadata = &disk.files(partition_metadata::NAME)[0];
        let segment = &disk.files("10.log")[0];
        if is_missing { disk.remove_file(metadata) } else { disk.flip_bit(metadata, 8 * 21) }.unwrap();
        for suffix in ["log.deleted", "log.cleaned", "log.swap", "log.tmp"] {
            disk.hard_link(segment, &segment.with_extension(suffix)).unwrap();
        }
        dir.delete_log(&fill(&dir, &id(&topic, 0)).id().topic_partition()).unwrap();
        assert_eq!(erase(&dir, &topic).unwrap().len(), 1);
        assert!(!is_stored(&disk, "x.x", SECRET));
    }
}

#[sim::test]
fn an_erasure_waits_for_a_log_that_is_being_saved_and_changes_no_linked_segment() {
    let (disk, dir) = start();
    let log = fill(&dir, &id("t", 0));
    let saving = dir.clone();
    let erasing = dir.clone();
    let hold = disk.hold_writes("yeoul.cut");
    let saver = spawn("saver", move || saving.save_before_new_copy(&log).unwrap()).unwrap();
    wait_until("the segments are saved", || hold.is_reached());
    let eraser = spawn("eraser", move || erase(&erasing, "t").unwrap()).unwrap();
    // The simulated time advances only when all threads wait.
    host::threads::sleep(std::time::Duration::from_secs(1));
    drop(hold);
    assert_eq!(eraser.join().unwrap(), [saver.join().unwrap().unwrap()]);
    let saved = Vec::from_iter(disk.files(names::SAVED).iter().flat_map(|path| load(&disk, path)));
    assert_eq!(offsets_in(&saved), kept_offsets());
    assert!(is_stored(&disk, "t-0/", SECRET));
}

#[sim::test]
fn saved_batches_lose_only_their_undecodable_bytes() {
    let old = include_bytes!("../../../../../base/protocol/tests/fixtures/old-formats/00000000000000000000.log");
    let (disk, dir) = start();
    let batches = read_all(&fill(&dir, &id("t", 0)), 0);
    let large = batch(1, 1, 1_100_000);
    let path = Path::new("/data/t-0").join(names::of_offset(20, names::SAVED));
    // The length, the format and a value.
    for damaged_at in [8, 10, 16, 500] {
        let mut damaged = batches[7].1.to_vec();
        damaged[damaged_at] ^= 2;
        let parts: [&[u8]; _] = [&damaged[30..], old, &large, &damaged, &batches[8].1, &[0; 99], &damaged[..200]];
        store_whole(&disk, &path, &parts.concat()).unwrap();
        erase(&dir, "t").unwrap();
        assert!(load(&disk, &path) == [parts[1], parts[2], parts[4]].concat(), "{damaged_at}");
        assert_eq!(disk.files(names::OFFSET_INDEX).len(), 3);
    }
    store_whole(&disk, &path, &batch(1, 1, 20_000)[..61].repeat(1_000)).unwrap();
    assert!(erase(&dir, "t").unwrap_err().to_string().contains("too many damaged batches"));
}

#[sim::test]
fn an_unopened_log_and_a_full_disk_keep_the_erasure_pending() {
    let (disk, dir) = start();
    let partition = id("t", 0).topic_partition();
    fill(&dir, &id("t", 0));
    dir.close().unwrap();
    disk.fail_reads("20.log", std::io::ErrorKind::PermissionDenied);
    let (dir, _) = open(&disk, 2).unwrap();
    disk.heal();
    assert!(dir.is_unopened(&partition));
    assert!(erase(&dir, "t").unwrap_err().to_string().contains("/data/t-0: this log is not open"));
    dir.rename_strays(&[partition]).unwrap();
    disk.set_free_bytes(Some(100));
    assert!(erase(&dir, "t").is_err());
    disk.set_free_bytes(None);
    erase(&dir, "t").unwrap();
    assert!(!is_stored(&disk, "t-0", SECRET));
}
