//! Erased records: reads hide them, no log stores them again, and their bytes leave the files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use protocol::compression::Compression;
use protocol::messages::ErasureEntry;
use protocol::records::{BatchBuilder, Batches, ErasedRecords, key_hash, records, set_base_offset_and_epoch};
use storage::{ErasedTopic, ErasureError, Log, LogDir, OffsetSpec, RepairResponse, Scan, erase_in_logs};

use crate::compaction_support::{compacted, file_names, read_records};
use crate::support::*;

const END: i64 = 180;

/// Returns three records. Each has its offset in the value and in the timestamp.
fn batch_at(base: i64) -> Bytes {
    let mut builder = BatchBuilder::new(0, Compression::ALL[base as usize / 3 % 5]);
    for offset in base..base + 3 {
        let key = format!("k{}", offset % 50);
        let value = format!("{offset:400}");
        builder.push(NOW_MS + offset, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    }
    builder.build()
}

fn opened(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, _) = open(disk, 1).expect("the disk works");
    let log = dir.lead_log(&id("t", 0), small_segments()).expect("the disk works");
    (dir, log)
}

fn filled(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = opened(disk);
    for base in (0..END).step_by(3) {
        log.append(batch_at(base), info()).expect("it is valid").pending.wait().expect("the disk works");
    }
    (dir, log)
}

fn entry(offset: i64) -> ErasureEntry {
    ErasureEntry { partition: 0, offset, leader_epoch: 3, timestamp: NOW_MS + offset, ..Default::default() }
}

fn hide(dir: &LogDir, entries: &[ErasureEntry]) -> BTreeMap<i32, ErasedRecords> {
    let erased = ErasedRecords::by_partition(id("t", 0).topic_id, entries);
    dir.set_erased([(id("t", 0).topic_id, ErasedTopic::new(erased.clone(), 1))].into());
    erased
}

fn erase(dir: &LogDir, entries: &[ErasureEntry]) -> Result<(), ErasureError> {
    erase_in_logs(dir, "t", id("t", 0).topic_id, &hide(dir, entries)).remove(&0).map_or(Ok(()), Err)
}

/// Returns the offsets that a reader does not get, and checks the other values.
fn unreadable(log: &Log) -> Vec<i64> {
    let rows = read_records(log);
    assert!(rows.iter().all(|(offset, _, value)| *value == Some(format!("{offset:400}"))));
    (0..END).filter(|offset| rows.iter().all(|row| row.0 != *offset)).collect()
}

/// Returns the offsets that are in no file of the log.
fn unstored(disk: &SimDisk) -> Vec<i64> {
    let stored = file_names(disk).into_iter().filter(|name| name.contains(".log")).flat_map(|name| {
        let file = disk.open(&Path::new(DIR).join("t-0").join(name), OpenMode::Read).expect("it exists");
        let mut bytes = vec![0; file.len().expect("it exists") as usize];
        file.read_exact_at(&mut bytes, 0).expect("the disk works");
        offsets_in(&bytes.into())
    });
    let stored = Vec::from_iter(stored);
    (0..END).filter(|offset| !stored.contains(offset)).collect()
}

fn offsets_in(bytes: &Bytes) -> Vec<i64> {
    let batches = Batches::new(bytes).flatten().flat_map(|(_, batch)| records(&bytes.slice_ref(batch), 1 << 20));
    batches.flatten().flatten().map(|record| record.offset).collect()
}

#[sim::test]
fn records_are_hidden_at_once_and_then_leave_the_files_in_all_codecs() {
    let disk = SimDisk::new();
    let offsets = [0, 1, 2, 4, 6, 11, 13, 16, 177, 178, 179];
    let (dir, log) = filled(&disk);
    dir.checkpoint().unwrap();
    hide(&dir, &offsets.map(entry));
    assert_eq!((unreadable(&log), unstored(&disk)), (offsets.to_vec(), vec![]));
    assert!(
        matches!(RepairResponse::read(&log, 0), Ok(RepairResponse::Batches(received)) if offsets_in(&received).starts_with(&[3, 5, 7]))
    );
    erase(&dir, &offsets.map(entry)).unwrap();
    dir.set_erased(BTreeMap::new());
    assert_eq!((unreadable(&log), unstored(&disk)), (offsets.to_vec(), offsets.to_vec()));
    assert_eq!(read_all(&log, 0).len() as i64, END / 3, "each header stays");
    assert_eq!(log.offset_for_timestamp(OffsetSpec::MaxTimestamp).unwrap().unwrap().offset, 176);
}

#[sim::test]
fn an_entry_spares_other_epochs_other_timestamps_and_later_values_of_its_key() {
    let disk = SimDisk::new();
    let (dir, _log) = filled(&disk);
    let of_key = |key: &[u8], entry| ErasureEntry { key_hash: key_hash(id("t", 0).topic_id, key), ..entry };
    let entries = [
        ErasureEntry { leader_epoch: 2, ..entry(1) },
        ErasureEntry { timestamp: 5, ..entry(2) },
        ErasureEntry { leader_epoch: -1, ..entry(3) },
        of_key(b"k7", entry(107)),
        of_key(b"k8", ErasureEntry { leader_epoch: 2, ..entry(108) }),
    ];
    erase(&dir, &entries).unwrap();
    dir.checkpoint().unwrap();
    assert_eq!(unstored(&disk), [3, 7, 57, 107]);
}

#[sim::test]
fn a_log_that_starts_within_an_unwritten_batch_erases_the_records_before_its_start() {
    let disk = SimDisk::new();
    let (_leader_dir, leader) = filled(&SimDisk::new());
    let (_, last_batch) = read_all(&leader, 0).pop().unwrap();
    let (dir, log) = opened(&disk);
    log.become_follower(3).unwrap();
    log.truncate_fully_and_start_at(178, 3).unwrap();
    dir.close().unwrap();
    drop((dir, log));
    let (dir, _) = open_with_large_writes(&disk, 2, usize::MAX).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    log.become_follower(3).unwrap();
    log.append_fetched(last_batch, 3).unwrap().wait().unwrap();
    let names = file_names(&disk);
    assert!(names.iter().any(|name| name.ends_with("178.log")), "the empty segment is not among {names:?}");
    erase(&dir, &[entry(177)]).unwrap();
    dir.checkpoint().unwrap();
    assert_eq!(unstored(&disk), Vec::from_iter(0..178));
}

#[sim::test]
fn a_follower_does_not_store_the_records_of_a_leader_that_knows_less() {
    let disk = SimDisk::new();
    let (_leader_dir, leader) = filled(&SimDisk::new());
    let (dir, log) = opened(&disk);
    let offsets = [4, 177, 178, 179];
    hide(&dir, &offsets.map(entry));
    log.become_follower(3).unwrap();
    read_all(&leader, 0).into_iter().for_each(|(_, batch)| log.append_fetched(batch, 3).unwrap().wait().unwrap());
    assert_eq!(log.offset_for_timestamp(OffsetSpec::MaxTimestamp).unwrap().unwrap().offset, 176);
    dir.checkpoint().unwrap();
    assert_eq!(unstored(&disk), offsets);
}

#[sim::test]
fn a_damaged_segment_keeps_the_erasure_pending_but_does_not_delay_other_segments() {
    let disk = SimDisk::new();
    filled(&disk).0.close().unwrap();
    let first = disk.open(&Path::new(DIR).join("t-0/00000000000000000000.log"), OpenMode::ReadWrite).unwrap();
    first.write_all_at(b"damage", 200).unwrap();
    let (dir, log) = opened(&disk);
    assert!(matches!(erase(&dir, &[1, 170].map(entry)), Err(ErasureError::Damaged)));
    assert!(try_read_all(&log, 0).is_err() && Scan::next_suspect(&dir).is_some());
    assert_eq!(unstored(&disk), [170]);
}

/// Returns a log that has checked its offsets. Afterwards, a bit has flipped in a batch of its first segment. Also
/// returns an offset of the batch.
fn with_flipped_bit(disk: &SimDisk, is_last: bool, bit: u64) -> (Arc<LogDir>, Arc<Log>, i64) {
    filled(disk).0.close().expect("the disk works");
    let (dir, log) = opened(disk);
    let path = Path::new(DIR).join("t-0/00000000000000000000.log");
    let number = if is_last { Scan::all(&log)[1].base_offset() / 3 - 1 } else { 2 };
    let position: usize = read_all(&log, 0)[..number as usize].iter().map(|(_, batch)| batch.len()).sum();
    disk.flip_bit(&path, 8 * position as u64 + bit).expect("it exists");
    (dir, log, 3 * number + 1)
}

/// Returns the entry of a record, or that of its key with the next value.
fn entry_or_key(offset: i64, by_key: bool) -> ErasureEntry {
    let key_hash = key_hash(id("t", 0).topic_id, format!("k{}", offset % 50).as_bytes());
    if by_key { ErasureEntry { key_hash, ..entry(offset + 50) } } else { entry(offset) }
}

#[sim::test]
fn a_flipped_leader_epoch_does_not_save_a_record() {
    for (bit, by_key, is_deleted) in [(120, false, false), (103, false, false), (122, true, false), (120, false, true)]
    {
        let disk = SimDisk::new();
        let (dir, log, offset) = with_flipped_bit(&disk, false, bit);
        hide(&dir, &[entry_or_key(offset, by_key)]);
        assert!(try_read_all(&log, offset).is_err(), "bit {bit}");
        log.advance_log_start(if is_deleted { 12 } else { 0 }).unwrap();
        erase(&dir, &[entry_or_key(offset, by_key)]).unwrap();
        assert_eq!(unstored(&disk), if by_key { vec![offset, offset + 50] } else { vec![offset] }, "bit {bit}");
    }
}

#[sim::test]
fn a_copied_leader_epoch_is_corrected_only_if_no_other_record_can_match() {
    // The entry has epoch 3, and names a record of the second batch.
    let cases = [([3, 2, 3], true), ([3, 7, 3], true), ([2, 2, 3], false), ([1, 2, 3], false), ([3, 4, 4], false)];
    for ((epochs, is_erased), is_in_segment) in cases.into_iter().flat_map(|case| [(case, true), (case, false)]) {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.create_log(&id("t", 0), small_segments()).unwrap();
        log.become_follower(7).unwrap();
        for (base, epoch) in [0, 3, 6].into_iter().zip(epochs) {
            let mut batch = batch_at(base).to_vec();
            set_base_offset_and_epoch(&mut batch, base, epoch);
            log.append_fetched(batch.into(), 7).unwrap().wait().unwrap();
        }
        if is_in_segment {
            dir.checkpoint().unwrap();
        }
        erase(&dir, &[entry(4)]).unwrap();
        dir.checkpoint().unwrap();
        assert_eq!(unstored(&disk)[0], if is_erased { 4 } else { 9 }, "{epochs:?}, {is_in_segment}");
    }
}

#[sim::test]
fn a_flipped_base_offset_keeps_the_erasure_pending() {
    for bit in [63, 7, 40, 56, 57, 58, 60] {
        for (is_last, by_key) in [(false, false), (false, true), (true, false), (true, true)] {
            let (dir, _log, offset) = with_flipped_bit(&SimDisk::new(), is_last, bit);
            let result = erase(&dir, &[entry_or_key(offset, by_key)]);
            assert!(matches!(result, Err(ErasureError::Damaged)), "bit {bit} at {offset}, {by_key}: {result:?}");
        }
    }
}

#[sim::test]
fn a_missing_segment_behind_an_erased_record_is_still_a_corrupt_range() {
    let disk = SimDisk::new();
    let (dir, _) = filled(&disk);
    erase(&dir, &[entry(1)]).unwrap();
    dir.close().unwrap();
    let mut segments = Vec::from_iter(file_names(&disk).into_iter().filter(|name| name.ends_with(".log")));
    segments.sort();
    disk.remove_file(&Path::new(DIR).join("t-0").join(&segments[1])).unwrap();
    let (_dir, log) = opened(&disk);
    for scan in Scan::all(&log).iter_mut() {
        while scan.step().unwrap() > 0 {}
    }
    assert_eq!(log.corrupt_ranges().len(), 1);
}

#[sim::test]
fn a_power_failure_at_any_change_of_the_disk_loses_no_other_record_and_restores_no_erased_one() {
    let offsets = [1, 177, 178, 179];
    let completes = |changes: &u64| {
        let disk = SimDisk::new();
        let (dir, _) = filled(&disk);
        disk.cut_power_after(*changes, 700);
        let is_complete = erase(&dir, &offsets.map(entry)).is_ok();
        disk.lose_power(&SeededRandom::new(*changes));
        drop(dir);
        let (dir, log) = opened(&disk);
        if !is_complete {
            erase(&dir, &offsets.map(entry)).unwrap();
        }
        dir.set_erased(BTreeMap::new());
        dir.checkpoint().unwrap();
        assert_eq!((unreadable(&log), unstored(&disk)), (offsets.to_vec(), offsets.to_vec()), "{changes} changes");
        is_complete
    };
    assert!((0..1_000).find(completes) > Some(25));
}

#[sim::test]
fn a_follower_does_not_take_an_unknown_erasure_for_compaction() {
    let (leader_dir, leader) = filled(&SimDisk::new());
    let (_dir, follower) = opened(&SimDisk::new());
    follower.update_config(compacted());
    erase(&leader_dir, &[1, 3, 4, 5].map(entry)).unwrap();
    let batches = Vec::from_iter(read_all(&leader, 0).into_iter().map(|(_, batch)| batch));
    assert!(!follower.misses_compacted_records(&batches.concat()));
    assert!(follower.misses_compacted_records(&batches[1..].concat()));
}

#[sim::test]
fn a_log_knows_its_newest_timestamp_after_an_erasure_and_a_restart() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    erase(&dir, &[entry(END - 2)]).unwrap();
    assert_eq!(log.newest_timestamp(), Some(NOW_MS + END - 1));
    dir.close().unwrap();
    drop((dir, log));
    let (_dir, log) = opened(&disk);
    assert_eq!(log.newest_timestamp(), Some(NOW_MS + END - 1));
}

#[sim::test]
fn an_erasure_completes_after_the_segment_of_its_record_was_deleted() {
    let (dir, log) = filled(&SimDisk::new());
    dir.checkpoint().unwrap();
    log.advance_log_start(END).unwrap();
    erase(&dir, &Vec::from_iter((0..END).map(entry))).unwrap();
}

/// Returns a log whose erasure of offset 1 has failed in the rename to `target`. The disk is still full.
fn with_interrupted_swap(disk: &SimDisk, target: &str) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = filled(disk);
    disk.fail_renames(target, std::io::ErrorKind::StorageFull);
    assert!(matches!(erase(&dir, &[entry(1)]), Err(ErasureError::DiskFull)));
    (dir, log)
}

#[sim::test]
fn a_replacement_that_a_full_disk_has_interrupted_restores_no_truncated_records() {
    for is_full in [false, true] {
        let disk = SimDisk::new();
        let (dir, log) = with_interrupted_swap(&disk, ".deleted");
        log.become_follower(4).unwrap();
        let truncate = || if is_full { log.truncate_fully_and_start_at(0, 4) } else { log.truncate(3, 4) };
        assert!(truncate().is_err());
        disk.heal();
        truncate().unwrap();
        // Otherwise the start would repeat the truncation.
        dir.checkpoint().unwrap();
        disk.kill();
        drop((dir, log));

        let (_dir, log) = opened(&disk);
        assert_eq!(log.log_end_offset(), if is_full { 0 } else { 3 });
    }
}

#[sim::test]
fn an_erasure_continues_its_renames_when_the_disk_has_space() {
    for target in [".swap", ".log.swap", ".deleted", ".log.deleted"] {
        let disk = SimDisk::new();
        let (dir, log) = with_interrupted_swap(&disk, target);
        assert!(matches!(erase(&dir, &[entry(1)]), Err(ErasureError::DiskFull)), "{target}");
        disk.heal();
        erase(&dir, &[entry(1)]).unwrap();
        dir.checkpoint().unwrap();
        assert_eq!(unstored(&disk), [1], "{target}");
        assert_eq!(unreadable(&log), [1], "{target}");
    }
}

#[sim::test]
fn retention_and_a_shutdown_complete_an_interrupted_swap() {
    for is_shutdown in [false, true] {
        let disk = SimDisk::new();
        let (dir, _log) = with_interrupted_swap(&disk, ".deleted");
        disk.heal();
        if is_shutdown {
            dir.close().unwrap();
        } else {
            assert!(dir.apply_retention().unwrap());
        }
        assert!(disk.files(".swap").is_empty());
    }
}

#[sim::test]
fn a_key_snapshot_counts_only_for_its_history_and_its_erasures() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    let snapshot = |erasures, end_offset, last_epoch| storage::KeySnapshot {
        erasures,
        end_offset,
        last_epoch,
        index: Bytes::from("hashes"),
    };
    let has_file = || file_names(&disk).iter().any(|name| name.starts_with("yeoul.keys"));

    for other_history in [snapshot(0, END + 1, 3), snapshot(0, END, 2)] {
        dir.store_key_snapshot(&log, &other_history).unwrap();
        assert!(dir.load_key_snapshot(&log).is_none() && !has_file());
    }
    dir.store_key_snapshot(&log, &snapshot(0, END, 3)).unwrap();
    assert_eq!(dir.load_key_snapshot(&log).unwrap().index, "hashes");

    // Neither the file nor a late write of an older index outlives an erasure.
    let erased = hide(&dir, &[entry(7)]);
    dir.erase_in_former_logs("t", id("t", 0).topic_id, &erased).unwrap();
    dir.store_key_snapshot(&log, &snapshot(0, END, 3)).unwrap();
    assert!(!has_file());

    // Each start checks the erasure again.
    dir.store_key_snapshot(&log, &snapshot(1, END, 3)).unwrap();
    dir.erase_in_former_logs("t", id("t", 0).topic_id, &erased).unwrap();
    assert!(dir.load_key_snapshot(&log).is_some());
}
