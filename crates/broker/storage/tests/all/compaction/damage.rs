//! Compaction of logs with unreadable batches. These batches are kept unchanged, and the rest is compacted.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use host::sim::SimDisk;
use host::{Disk, OpenMode};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, TimestampType, set_max_timestamp};
use storage::{AppendInfo, Cleaner, CleaningReport, Origin, Scan};

use crate::compaction_support::*;
use crate::support;
use crate::support::{DIR, Lead, NOW_MS, info};

const FIRST: &str = "00000000000000000000.log";

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join("t-0").join(name)
}

fn read(disk: &SimDisk, name: &str) -> Vec<u8> {
    let file = disk.open(&path(name), OpenMode::Read).expect("it exists");
    let mut bytes = vec![0; file.len().expect("the disk works") as usize];
    file.read_exact_at(&mut bytes, 0).expect("the disk works");
    bytes
}

/// Returns all bytes of the log.
fn log_bytes(disk: &SimDisk) -> Vec<u8> {
    let mut names: Vec<String> = file_names(disk).into_iter().filter(|name| name.ends_with(".log")).collect();
    names.sort();
    names.iter().flat_map(|name| read(disk, name)).collect()
}

fn holds(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Appends batches with different values for ten keys.
fn append(running: &RunningLog, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let row = (format!("k{}", number % 10), Some(format!("value-{number:04}-{}", "x".repeat(60))));
        running.append(&mut Keys::default(), Compression::None, &[row]);
    }
}

fn fill(running: &RunningLog, numbers: std::ops::Range<u64>) {
    append(running, numbers);
    running.dir.checkpoint().expect("the disk works");
}

/// Changes a byte of the first segment, at a distance from a text.
fn damage(disk: &SimDisk, text: &str, distance: isize) {
    let bytes = read(disk, FIRST);
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).expect("the text");
    let at = at.checked_add_signed(distance).expect("within the segment");
    let file = disk.open(&path(FIRST), OpenMode::ReadWrite).expect("it exists");
    file.write_all_at(&[bytes[at] ^ 0x40], at as u64).expect("the disk works");
}

fn unreadable(cleaned: &[CleaningReport]) -> Vec<(i64, usize)> {
    let all = cleaned.iter().filter_map(|cleaned| cleaned.unreadable.as_ref());
    all.map(|unreadable| (unreadable.first_offset, unreadable.count)).collect()
}

#[sim::test]
fn a_segment_with_a_wrong_checksum_is_kept_so_that_its_corrupt_range_does_not_grow() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    damage(&disk, "value-0005", 20);
    let damaged = read(&disk, FIRST);
    assert_eq!(unreadable(&running.clean_all()), [(5, 1)]);
    fill(&running, 100..200);
    assert_eq!(running.clean_all().len(), 1);
    assert_eq!(running.log.corrupt_ranges().pop(), Some(5..6));
    let bytes = log_bytes(&disk);
    assert_eq!(read(&disk, FIRST), damaged);
    assert!(!holds(&bytes, b"value-0030") && !holds(&bytes, b"value-0100"));
}

/// The cleaned offset would pass its keys, so that its tombstones would vanish without their values.
#[sim::test]
fn a_segment_whose_checksum_fails_only_once_is_not_skipped() {
    let disk = SimDisk::new();
    let running =
        RunningLog::open(&disk, 1, NOW_MS, storage::CleanerSettings { bytes_per_second: 100.0, ..settings() });
    fill(&running, 0..100);
    damage(&disk, "value-0005", 20);
    let size_bytes = read(&disk, FIRST).len() as u64;
    let read_bytes = disk.read_bytes();
    let cleaner = running.cleaner.clone();
    let cleaning = host::threads::spawn("cleaner", move || cleaner.clean_filthiest()).unwrap();
    support::wait_until("the cleaner pauses after its first read", || disk.read_bytes() >= read_bytes + size_bytes);
    // This flips the bit back.
    damage(&disk, "value-0005", 20);
    assert_eq!(cleaning.join().unwrap().unwrap().unreadable, None);
    assert!(Scan::next_suspect(&running.dir).is_some(), "the cleaner has read the wrong bit");
    assert!(!holds(&log_bytes(&disk), b"value-0005"));
}

#[sim::test]
fn a_segment_with_a_damaged_batch_length_is_kept_and_the_others_are_compacted() {
    // The distances of the length, the offset and the format of a batch from its value.
    for distance in [-63, -71, -55] {
        let disk = SimDisk::new();
        let running = RunningLog::open(&disk, 1, NOW_MS, settings());
        fill(&running, 0..100);
        damage(&disk, "value-0005", distance);
        let before = read(&disk, FIRST);
        let cleaned = running.clean_all();
        assert_eq!(cleaned.len(), 1, "{distance}");
        assert!(cleaned[0].bytes_after < cleaned[0].bytes_before / 2, "{cleaned:?}");
        assert_eq!(unreadable(&cleaned).len(), 1);
        assert_eq!(read(&disk, FIRST), before);
        assert!(!holds(&log_bytes(&disk), b"value-0030"));
    }
}

/// Creates a batch that cannot be decompressed although its checksum is correct.
fn undecodable() -> Bytes {
    let mut batch =
        BatchBuilder::new(0, Compression::Gzip).append(NOW_MS, Some(b"k1"), Some(&[7; 99]), &[]).build().to_vec();
    batch[70] ^= 0xff;
    batch[75] ^= 0xff;
    set_max_timestamp(&mut batch, TimestampType::CreateTime, NOW_MS + 1);
    batch.into()
}

#[sim::test]
fn tombstones_after_an_unreadable_batch_are_kept_so_that_deleted_keys_do_not_return() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    let unreadable_batch = undecodable();
    let internal = AppendInfo { origin: Origin::Coordinator, ..info() };
    running.log.append(unreadable_batch.clone(), internal).expect("the append succeeds");
    running.append(&mut Keys::default(), Compression::None, &[("k1".to_owned(), None)]);
    let fill = |key: &str| {
        let row = (key.to_owned(), Some("x".repeat(60)));
        for _ in 0..50 {
            running.append(&mut Keys::default(), Compression::None, std::slice::from_ref(&row));
        }
        running.dir.checkpoint().expect("the disk works");
    };
    fill("k2");
    assert_eq!(unreadable(&running.clean_all()), [(0, 1)]);
    // The first cleaning sets the delete horizon of the tombstone. The second one happens after it.
    let later = NOW_MS + 3 * Duration::from_secs(86_400).as_millis() as i64;
    let cleaner = Cleaner::new(host_at(&disk, 2, later), vec![running.dir.clone()], settings);
    fill("k3");
    while cleaner.clean_filthiest().is_some() {}
    let bytes = log_bytes(&disk);
    assert!(holds(&bytes, &unreadable_batch[17..]));
    let (tombstone, _) = support::read_all(&running.log, 1).into_iter().next().expect("a batch");
    assert_eq!(tombstone, 1);
}

#[sim::test]
fn a_compacted_log_survives_the_loss_of_its_recovery_point() {
    for (closes, is_missing) in [(false, false), (false, true), (true, false), (true, true)] {
        let disk = SimDisk::new();
        let running = RunningLog::open(&disk, 1, NOW_MS, settings());
        fill(&running, 0..100);
        running.clean_all();
        let before = read_records(&running.log);
        if closes {
            running.dir.close().unwrap();
        }
        disk.kill();
        drop(running);
        let file = Path::new(DIR).join("recovery-point-offset-checkpoint");
        if is_missing {
            disk.remove_file(&file)
        } else {
            storage::files::store_whole(&disk, &file, b"0\n1\nt").map_err(std::io::Error::other)
        }
        .unwrap();
        for seed in 2..4 {
            let running = RunningLog::open(&disk, seed, NOW_MS, settings());
            assert!(read_records(&running.log) == before, "closed: {closes}, missing: {is_missing}");
            running.dir.checkpoint().unwrap();
            disk.kill();
        }
    }
}

#[sim::test]
fn records_that_replace_truncated_records_are_dirty() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    running.clean_all();
    support::truncate(&running.log, 0).unwrap();
    fill(&running, 0..150);
    disk.kill();
    drop(running);
    let running = RunningLog::open(&disk, 2, NOW_MS, settings());
    assert_eq!(running.clean_all()[0].first_dirty_offset, 0);
}

#[sim::test]
fn a_truncation_cancels_a_running_cleaning() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    let before = read_records(&running.log);
    let hold = disk.hold_writes(".cleaned");
    let cleaner = running.cleaner.clone();
    let cleaning = host::threads::spawn("cleaner", move || cleaner.clean_filthiest()).unwrap();
    support::wait_until("the cleaner writes", || hold.is_reached());
    support::truncate(&running.log, 30).unwrap();
    drop(hold);
    cleaning.join().unwrap();
    assert!(running.dir.failure().is_none());
    assert!(read_records(&running.log) == before[..30], "truncated records must not replace older values");
}

#[sim::test]
fn a_compacted_log_survives_an_empty_or_outdated_recovery_point() {
    for text in ["", "0\n1\nt 0 10\n"] {
        let disk = SimDisk::new();
        let running = RunningLog::open(&disk, 1, NOW_MS, settings());
        fill(&running, 0..100);
        running.clean_all();
        let before = read_records(&running.log);
        disk.kill();
        drop(running);
        let file = Path::new(DIR).join("recovery-point-offset-checkpoint");
        storage::files::store_whole(&disk, &file, text.as_bytes()).unwrap();
        assert!(read_records(&RunningLog::open(&disk, 2, NOW_MS, settings()).log) == before, "{text:?}");
    }
}

/// A follower with an older leader's record at that offset would not truncate it.
#[sim::test]
fn a_start_without_snapshots_keeps_the_start_of_an_epoch_whose_first_records_are_compacted() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    let append = |leader_epoch, key: &[u8]| {
        let batch = BatchBuilder::new(0, Compression::None).append(NOW_MS, Some(key), Some(&[0; 500]), &[]).build();
        running.log.append(batch, AppendInfo { leader_epoch, ..info() }).unwrap().pending.wait().unwrap();
    };
    append(3, b"kept");
    running.log.become_leader(4).unwrap();
    for _ in 0..20 {
        append(4, b"replaced");
    }
    running.dir.checkpoint().unwrap();
    assert_eq!(running.clean_all().len(), 1);
    let epochs = running.log.epochs();
    disk.kill();
    for path in disk.files(".snapshot").iter() {
        disk.remove_file(path).unwrap();
    }
    let (dir, _) = support::open(&disk, 2).unwrap();
    assert_eq!(dir.log(&running.log.id().topic_partition()).unwrap().epochs(), epochs);
}

#[sim::test]
fn a_new_log_does_not_inherit_the_cleaned_offset_of_a_deleted_one() {
    let disk = SimDisk::new();
    for seed in 1..4 {
        let running = RunningLog::open(&disk, seed, NOW_MS, settings());
        if seed == 2 {
            // The first attempt to store the file meets a full disk.
            disk.fail_writes("cleaner-offset-checkpoint", std::io::ErrorKind::StorageFull);
            running.dir.delete_log(&running.log.id().topic_partition()).unwrap();
            disk.heal();
            let log = support::Lead::lead_log(&*running.dir, running.log.id(), compacted()).unwrap();
            fill(&RunningLog { log, dir: running.dir.clone(), cleaner: running.cleaner.clone() }, 0..100);
        } else {
            fill(&running, 0..if seed == 1 { 100 } else { 0 });
            assert_eq!(running.clean_all().len(), 1, "start {seed}");
        }
        running.dir.close().unwrap();
    }
}

#[sim::test]
fn a_segment_whose_last_batch_has_a_flipped_offset_is_kept_unchanged() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    let whole = read(&disk, FIRST);
    let (_, last) = protocol::records::Batches::new(&whole).last().unwrap().unwrap();
    disk.flip_bit(&path(FIRST), 8 * (whole.len() - last.len() + 7) as u64 + 6).unwrap();
    let before = read(&disk, FIRST);
    assert_eq!(unreadable(&running.clean_all()).len(), 1);
    assert_eq!(read(&disk, FIRST), before);
}

#[sim::test]
fn compaction_relies_on_no_marker_that_a_power_failure_can_remove() {
    for seed in 0..8 {
        let disk = SimDisk::new();
        let running = RunningLog::open(&disk, 1, NOW_MS, settings());
        running.log.update_config(storage::LogConfig { ack_from_memory: true, ..compacted() });
        let append = |batch, origin| running.log.append(batch, AppendInfo { origin, ..info() }).unwrap().pending.wait();
        let plain = || BatchBuilder::new(0, Compression::None);
        for builder in [plain(), plain().producer(1, 0, 0).transactional()] {
            append(builder.append(NOW_MS, Some(b"key"), Some(b"value"), &[]).build(), Origin::Client).unwrap();
        }
        fill(&running, 0..30);
        append(protocol::records::end_txn_marker(NOW_MS, 1, 0, true, 0), Origin::Coordinator).unwrap();
        running.log.refresh_last_stable_offset();
        assert!(!running.clean_all().is_empty());
        disk.lose_power(&host::sim::SeededRandom::new(seed));
        drop(running);
        let running = RunningLog::open(&disk, 2, NOW_MS, settings());
        assert!(
            running.log.oldest_open_transaction().is_none(),
            "seed {seed}: the older value is gone, and the newer one is open"
        );
    }
}

#[sim::test]
fn without_a_recovery_point_the_lost_end_of_an_unflushed_segment_is_no_gap_of_compaction() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    running.log.update_config(storage::LogConfig { ack_from_memory: true, ..compacted() });
    fill(&running, 0..100);
    assert!(!running.clean_all().is_empty());
    append(&running, 100..140);
    let before = read_records(&running.log);
    disk.kill();
    drop(running);
    let mut segments = disk.files(".log");
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    let unflushed = &segments[segments.len() - 2];
    let bytes = storage::files::load_whole(&disk, unflushed).unwrap().unwrap();
    let (lost, last) = protocol::records::Batches::new(&bytes).last().unwrap().unwrap();
    storage::files::store_whole(&disk, unflushed, &bytes[..bytes.len() - last.len()]).unwrap();
    disk.remove_file(&Path::new(DIR).join("recovery-point-offset-checkpoint")).unwrap();
    let running = RunningLog::open(&disk, 2, NOW_MS, settings());
    assert_eq!(running.log.log_end_offset(), lost.base_offset);
    assert!(read_records(&running.log).iter().eq(before.iter().filter(|(offset, ..)| *offset < lost.base_offset)));
    assert_eq!(disk.files(".saved").len(), 1);
}

#[sim::test]
fn a_segment_whose_corrupt_range_vanishes_across_restarts_is_dirty_again() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    damage(&disk, "value-0005", 20);
    assert_eq!(unreadable(&running.clean_all()), [(5, 1)]);
    running.dir.close().unwrap();
    drop(running);
    // This flips the bit back.
    damage(&disk, "value-0005", 20);
    RunningLog::open(&disk, 2, NOW_MS, settings()).dir.close().unwrap();
    let running = RunningLog::open(&disk, 3, NOW_MS, settings());
    fill(&running, 100..200);
    assert_eq!(running.clean_all().len(), 1);
    assert!(holds(&log_bytes(&disk), b"value-0005"), "the cleaner waits for the check");
    let mut scan = Scan::next_suspect(&running.dir).unwrap();
    while scan.step().unwrap() > 0 {}
    assert_eq!(running.clean_all()[0].first_dirty_offset, 0);
    assert!(disk.files(".damaged").is_empty());
}

/// Creates a dirty log with the same directory and cleaner.
fn add_log(running: &RunningLog, topic: &str) -> RunningLog {
    let log = running.dir.lead_log(&support::id(topic, 0), compacted()).expect("the disk works");
    let added = RunningLog { dir: running.dir.clone(), log, cleaner: running.cleaner.clone() };
    fill(&added, 0..100);
    added
}

#[sim::test]
fn a_log_whose_cleanings_fail_does_not_starve_the_others() {
    let disk = SimDisk::new();
    let running = RunningLog::open(&disk, 1, NOW_MS, settings());
    let other = add_log(&running, "u");
    // A clean part lowers the dirty ratio of the other log.
    assert_eq!(running.clean_all().len(), 1);
    fill(&other, 100..200);
    fill(&running, 0..100);
    disk.fail_writes(&format!("t-0/{FIRST}.cleaned"), ErrorKind::StorageFull);
    assert_eq!(running.cleaner.clean_filthiest(), None);
    assert_eq!(&running.cleaner.clean_filthiest().unwrap().log, other.log.id());
    disk.heal();
    assert_eq!(&running.cleaner.clean_filthiest().unwrap().log, running.log.id());
}

/// Returns a log whose cleaning has failed among its renames. Its directory is online.
fn with_interrupted_swap(disk: &SimDisk, kind: ErrorKind) -> RunningLog {
    let running = RunningLog::open(disk, 1, NOW_MS, settings());
    fill(&running, 0..100);
    disk.fail_renames(".deleted", kind);
    assert_eq!(running.cleaner.clean_filthiest(), None);
    disk.heal();
    assert!(file_names(disk).contains(&format!("{FIRST}.swap")));
    running
}

#[sim::test]
fn a_new_replica_is_cleaned_although_the_former_one_was_uncleanable() {
    // This error counts as lasting, but not as a failure of the disk.
    let running = with_interrupted_swap(&SimDisk::new(), ErrorKind::UnexpectedEof);
    assert!(running.dir.delete_log(&running.log.id().topic_partition()).unwrap());
    assert_eq!(add_log(&running, "t").clean_all().len(), 1);
}

#[sim::test]
fn an_interrupted_swap_does_not_replace_the_records_that_follow_a_full_truncation() {
    let disk = SimDisk::new();
    let running = with_interrupted_swap(&disk, ErrorKind::StorageFull);
    let leader_epoch = info().leader_epoch;
    running.log.become_follower(leader_epoch).unwrap();
    running.log.truncate_fully_and_start_at(0, leader_epoch).unwrap();
    running.log.become_leader(leader_epoch).unwrap();
    fill(&running, 200..205);
    let records = read_records(&running.log);
    assert_eq!(records.len(), 5);
    running.dir.close().unwrap();
    drop(running);
    assert_eq!(read_records(&RunningLog::open(&disk, 2, NOW_MS, settings()).log), records);
}
