//! Damages the journal after a kill. Either all acknowledged records survive, or the start fails and reports the lost
//! ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::sim::{SeededRandom, SimDisk};
use host::threads::sleep;
use host::{Disk, OpenMode};
use storage::{LogDir, LogDirOptions, LostRecords, StorageError};

use crate::support::*;

const LOGS: i32 = 3;
const BLOCK_BYTES: u64 = 4096;

/// Acknowledged batches by partition and base offset.
type Acknowledged = BTreeMap<(i32, i64), Bytes>;

fn ring() -> PathBuf {
    Path::new(DIR).join("yeoul.journal/ring")
}

/// Appends batches to several logs, and kills the process.
fn append_and_kill(disk: &SimDisk, random: &SeededRandom) -> Acknowledged {
    let (dir, _) = open(disk, random.below(1 << 40)).expect("the disk works");
    let logs: Vec<_> = (0..LOGS)
        .map(|partition| dir.lead_log(&id("t", partition), small_segments()).expect("the disk works"))
        .collect();
    let mut acknowledged = Acknowledged::new();
    for number in 0..30 {
        let mut last = None;
        for _ in 0..=random.below(3) {
            let partition = random.below(LOGS as u64) as i32;
            let bytes = batch(number, 1 + random.below(3) as usize, random.below(900) as usize);
            let appended = logs[partition as usize].append(bytes.clone(), info()).expect("the disk works");
            acknowledged.insert((partition, appended.base_offset), bytes);
            // Otherwise, the journal rarely has a turn before the next append, and nearly all frames have several
            // entries.
            sleep(Duration::from_millis(random.below(2)));
            last = Some(appended.pending);
        }
        last.expect("at least one was appended").wait().expect("the disk works");
    }
    // Damage to the last write looks like a torn write, so add one that is not checked.
    let last = logs[0].append(batch(99, 1, 10), info()).expect("the disk works");
    last.pending.wait().expect("the disk works");
    disk.kill();
    acknowledged
}

/// Returns positions and sizes of all frames in the ring, in the order of their sequence numbers.
fn frames(disk: &SimDisk) -> Vec<(u64, u64)> {
    let file = disk.open(&ring(), OpenMode::Read).expect("the disk works");
    let mut frames = Vec::new();
    for position in (2 * BLOCK_BYTES..file.len().expect("the disk works")).step_by(BLOCK_BYTES as usize) {
        let mut header = [0; 64];
        file.read_exact_at(&mut header, position).expect("the disk works");
        if header.starts_with(b"YEOULJF1") {
            let sequence = u64::from_le_bytes(*header[16..].first_chunk().expect("the disk works"));
            let payload_bytes = u32::from_le_bytes(*header[40..].first_chunk().expect("the disk works"));
            frames.push((sequence, position, 64 + u64::from(payload_bytes)));
        }
    }
    frames.sort_unstable();
    frames.into_iter().map(|(_, position, bytes)| (position, bytes)).collect()
}

fn missing(dir: &LogDir, acknowledged: &Acknowledged) -> BTreeSet<(i32, i64)> {
    let mut missing = BTreeSet::new();
    for ((partition, offset), bytes) in acknowledged {
        let log = dir.log(&id("t", *partition).topic_partition());
        let found = log.map(|log| read_all(&log, 0)).unwrap_or_default();
        if !found.iter().any(|(at, found)| at == offset && content(found) == content(bytes)) {
            missing.insert((*partition, *offset));
        }
    }
    missing
}

fn named(lost_records: &LostRecords, acknowledged: &Acknowledged) -> BTreeSet<(i32, i64)> {
    let is_named = |(partition, offset): &&(i32, i64)| {
        let mut ranges = lost_records.unreadable.iter().filter(|(lost, _)| lost.partition == *partition);
        ranges.any(|(_, ranges)| ranges.iter().any(|range| range.contains(offset)))
    };
    acknowledged.keys().filter(is_named).copied().collect()
}

fn content_of(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("the disk works");
    let mut bytes = vec![0; file.len().expect("the disk works") as usize];
    file.read_at(&mut bytes, 0).expect("the disk works");
    bytes
}

/// Returns all files in the log directory with their contents.
fn files(disk: &SimDisk, dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in disk.list(dir).expect("the disk works") {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            found.append(&mut files(disk, &path));
        } else {
            found.insert(path.clone(), content_of(disk, &path));
        }
    }
    found
}

/// The result of a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// No record was lost.
    Whole,
    /// The lost records were reported exactly.
    Named,
    /// More records were reported than were lost, because a segment already contained them or only the number of
    /// entries was known.
    Counted,
}

/// Opens the directory. All records must exist, or the lost ones must be reported, and only those may be missing after
/// the loss is accepted.
fn check(disk: &SimDisk, acknowledged: &Acknowledged, context: &str) -> Outcome {
    let before = files(disk, Path::new(DIR));
    let lost_records = match open(disk, 2) {
        Ok((dir, _)) => {
            assert_eq!(missing(&dir, acknowledged), BTreeSet::new(), "{context}: no record is missing");
            return Outcome::Whole;
        }
        Err(StorageError::LostRecords { lost_records, .. }) => lost_records,
        Err(error) => panic!("{context}: {error}"),
    };
    assert_eq!(files(disk, Path::new(DIR)), before, "{context}: nothing changes before the loss is accepted");
    let options = LogDirOptions { accepted_lost_records: lost_records.count(), ..small_options() };
    let report = storage::recover(host(disk, 3), Path::new(DIR), options).expect(context);
    assert_eq!(report.lost_records, *lost_records, "{context}");
    let (dir, report) = open(disk, 4).expect(context);
    assert!(report.clean, "{context}");
    let missing = missing(&dir, acknowledged);
    let named = named(&lost_records, acknowledged);
    let unnamed = missing.difference(&named).count() as u64;
    assert!(unnamed <= lost_records.unknown_entries, "{context}: {missing:?} are missing, but {lost_records}");
    append_more(&dir);
    if missing == named && lost_records.unknown_entries == 0 { Outcome::Named } else { Outcome::Counted }
}

fn append_more(dir: &Arc<LogDir>) {
    for partition in 0..LOGS {
        let log = dir.lead_log(&id("t", partition), small_segments()).expect("the disk works");
        let appended = log.append(batch(7, 1, 10), info()).expect("the disk works");
        appended.pending.wait().expect("the disk works");
    }
}

#[sim::test]
fn a_single_flipped_bit_in_the_journal_loses_no_records() {
    for seed in 0..60 {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        let acknowledged = append_and_kill(&disk, &random);
        let frames = frames(&disk);
        let (position, bytes) = match seed % 4 {
            0 => (0, 60),
            1 => (BLOCK_BYTES, 60),
            2 => (frames[random.below(frames.len() as u64) as usize].0, 64),
            _ => frames[random.below(frames.len() as u64) as usize],
        };
        let bit = position * 8 + random.below(bytes * 8);
        disk.flip_bit(&ring(), bit).unwrap();
        assert_eq!(check(&disk, &acknowledged, &format!("seed {seed}, bit {bit}")), Outcome::Whole);
    }
}

#[sim::test]
fn lost_records_of_a_damaged_journal_are_reported_and_all_others_are_kept() {
    let mut named = 0;
    let mut counted = 0;
    for seed in 0..60 {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        let acknowledged = append_and_kill(&disk, &random);
        let mut frames = frames(&disk);
        frames.pop();
        // Choose a recent frame, which recovery probably needs.
        let newest = frames.len() as u64 - 1 - random.below(frames.len().min(8) as u64);
        let (position, bytes) = frames[newest as usize];
        let bits: BTreeSet<u64> = (0..2 + random.below(5)).map(|_| position * 8 + random.below(bytes * 8)).collect();
        for bit in bits.iter() {
            disk.flip_bit(&ring(), *bit).unwrap();
        }
        match check(&disk, &acknowledged, &format!("seed {seed}, bits {bits:?}")) {
            Outcome::Whole => {}
            Outcome::Named => named += 1,
            Outcome::Counted => counted += 1,
        }
    }
    assert!(named > 15 && counted < named, "{named} starts reported the lost records exactly, {counted} did not");
}

#[sim::test]
fn damaged_superblocks_lose_no_records() {
    for seed in 0..30 {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        let acknowledged = append_and_kill(&disk, &random);
        for place in [0, 1].into_iter().filter(|place| seed % 3 == 2 || seed % 3 == *place) {
            for _ in 0..5 {
                disk.flip_bit(&ring(), place * BLOCK_BYTES * 8 + random.below(60 * 8)).unwrap();
            }
        }
        assert_eq!(check(&disk, &acknowledged, &format!("seed {seed}")), Outcome::Whole);
    }
}

#[sim::test]
fn the_journal_corrects_the_header_fields_that_the_crc_of_a_batch_omits() {
    let base_offset_byte = 6;
    let leader_epoch_byte = 15;
    for damaged in [base_offset_byte, leader_epoch_byte] {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        for number in 0..2 {
            log.append(batch(number, 1, 10), info()).unwrap().pending.wait().unwrap();
        }
        let acknowledged = read_all(&log, 0);
        disk.kill();
        drop((log, dir));
        // The crash interrupted the first write to the segment.
        let mut first = acknowledged[0].1.to_vec();
        first[damaged] ^= 8;
        let segment = disk.open(&Path::new(DIR).join("t-0/00000000000000000000.log"), OpenMode::ReadWrite).unwrap();
        segment.write_all_at(&first, 0).unwrap();
        let (dir, _) = open(&disk, 2).unwrap();
        assert_eq!(read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0), acknowledged);
    }
}
