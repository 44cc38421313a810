//! Journals of unreleased builds and of later format versions, and the repair of a superblock.

use std::path::{Path, PathBuf};

use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use storage::StorageError;

use crate::support::*;

const BLOCK_BYTES: u64 = 4096;
/// The fields of a superblock before its checksum, in bytes. The format version is a digit at the end of the magic.
const FIELDS_BYTES: usize = 56;
const VERSION_AT: usize = 7;

fn ring() -> PathBuf {
    Path::new(DIR).join("yeoul.journal/ring")
}

fn superblock(disk: &SimDisk, place: u64) -> [u8; FIELDS_BYTES + 4] {
    let mut bytes = [0; FIELDS_BYTES + 4];
    let file = disk.open(&ring(), OpenMode::Read).expect("the disk works");
    file.read_exact_at(&mut bytes, place * BLOCK_BYTES).expect("the disk works");
    bytes
}

fn checksum(superblock: &[u8]) -> [u8; 4] {
    crc32c::crc32c(&superblock[..FIELDS_BYTES]).to_le_bytes()
}

/// Returns the versions of the intact superblocks.
fn versions(disk: &SimDisk) -> Vec<u8> {
    let superblocks = [0, 1].map(|place| superblock(disk, place));
    let intact = superblocks.iter().filter(|bytes| bytes[FIELDS_BYTES..] == checksum(&bytes[..]));
    intact.map(|bytes| bytes[VERSION_AT] - b'0').collect()
}

/// Changes the version of both superblocks.
fn set_version(disk: &SimDisk, version: u8) {
    for place in [0, 1] {
        let mut bytes = superblock(disk, place);
        bytes[VERSION_AT] = b'0' + version;
        let checksum = checksum(&bytes);
        bytes[FIELDS_BYTES..].copy_from_slice(&checksum);
        write(disk, &bytes, place);
    }
}

fn write(disk: &SimDisk, superblock: &[u8], place: u64) {
    let file = disk.open(&ring(), OpenMode::ReadWrite).expect("the disk works");
    file.write_all_at(superblock, place * BLOCK_BYTES).expect("the disk works");
    file.sync_data().expect("the disk works");
}

/// Returns the number of frames in the ring.
fn frames(disk: &SimDisk) -> usize {
    let file = disk.open(&ring(), OpenMode::Read).expect("the disk works");
    let positions = (2 * BLOCK_BYTES..file.len().expect("the disk works")).step_by(BLOCK_BYTES as usize);
    let is_frame = |position: &u64| {
        let mut magic = [0; 8];
        file.read_exact_at(&mut magic, *position).expect("the disk works");
        &magic == b"YEOULJF1"
    };
    positions.filter(is_frame).count()
}

/// Opens the directory, appends a batch to a log, and waits until it is on disk.
fn append(disk: &SimDisk, number: u64) -> Result<(), StorageError> {
    let (dir, _) = open(disk, number)?;
    let log = dir.lead_log(&id("t", 0), small_segments())?;
    let appended = log.append(batch(number, 1, 100), info()).map_err(|_| StorageError::Closed)?;
    appended.pending.wait()
}

/// Creates the journal of a killed program, whose records no segment contains.
fn killed() -> SimDisk {
    let disk = SimDisk::new();
    let held = disk.hold_writes(".log");
    append(&disk, 1).expect("the disk works");
    disk.kill();
    drop(held);
    disk
}

fn read(disk: &SimDisk) -> Vec<Vec<u8>> {
    let (dir, _) = open(disk, 9).expect("the directory can be opened");
    let log = dir.log(&id("t", 0).topic_partition()).expect("the log exists");
    read_all(&log, 0).iter().map(|(_, batch)| content(batch).to_vec()).collect()
}

#[sim::test]
fn a_lost_superblock_is_renewed_before_the_first_new_entry_at_any_power_failure() {
    let expected = [1, 2].map(|number| content(&batch(number, 1, 100)).to_vec());
    for changes in 0.. {
        let mut done = false;
        for seed in 0..4 {
            let disk = killed();
            write(&disk, &[0; FIELDS_BYTES + 4], 0);
            let old_frames = frames(&disk);
            disk.cut_power_after(changes, seed as usize * 20);
            done = append(&disk, 2).is_ok();
            disk.lose_power(&SeededRandom::new(seed));
            let versions = versions(&disk);
            let context = format!("{changes} changes, seed {seed}");
            assert!(!versions.is_empty(), "{context}: a superblock is intact");
            assert!(frames(&disk) == old_frames || versions == [3, 3], "{context}: {versions:?}");
            let found = read(&disk);
            assert!(found == expected || (found == expected[..1] && !done), "{context}: {} batches", found.len());
        }
        if done {
            break;
        }
    }
}

#[sim::test]
fn a_journal_of_version_2_opens_on_a_full_disk_and_is_upgraded_before_its_first_new_entry() {
    let disk = killed();
    set_version(&disk, 2);
    disk.fail_writes("yeoul.journal/ring", std::io::ErrorKind::StorageFull);
    let (dir, _) = open(&disk, 2).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let append = || log.append(batch(2, 1, 100), info()).is_ok_and(|appended| appended.pending.wait().is_ok());
    assert!(read_all(&log, 0).len() == 1 && !append());

    disk.heal();
    wait_until("the journal accepts appends", append);
    disk.lose_power(&SeededRandom::new(1));
    assert_eq!((versions(&disk), read(&disk).len()), (vec![3, 3], 2));
}

#[track_caller]
fn assert_refused_as_unreleased(disk: &SimDisk) {
    let changes = disk.changes();
    let message = open(disk, 2).expect_err("the journal is unreadable").to_string();
    assert!(message.starts_with("/data: an unreleased build of Yeoul wrote the journal"), "{message}");
    assert!(message.contains("Start the build that used this directory last, and stop it cleanly"), "{message}");
    assert_eq!(disk.changes(), changes + 1, "only the lock file is opened");
}

#[sim::test]
fn a_journal_of_version_1_is_refused_and_not_changed() {
    let disk = killed();
    set_version(&disk, 1);
    assert_refused_as_unreleased(&disk);
}

#[sim::test]
fn a_journal_outside_its_folder_is_refused_and_not_changed() {
    let disk = killed();
    let usual = Path::new(DIR).join("yeoul.journal");
    let unfinished = Path::new(DIR).join("yeoul.journal.new");
    disk.rename(&usual, &unfinished).unwrap();
    assert_refused_as_unreleased(&disk);

    disk.rename(&unfinished.join("ring"), &usual).unwrap();
    disk.remove_dir_all(&unfinished).unwrap();
    assert_refused_as_unreleased(&disk);
}

#[sim::test]
fn a_newer_journal_is_not_changed_even_if_a_superblock_is_damaged() {
    for damaged in [None, Some(0), Some(1)] {
        let disk = killed();
        set_version(&disk, 4);
        if let Some(place) = damaged {
            for bit in [9, 80, 200] {
                disk.flip_bit(&ring(), place * BLOCK_BYTES * 8 + bit).unwrap();
            }
        }
        let changes = disk.changes();
        let error = open(&disk, 2).expect_err("the version is unknown");
        assert!(matches!(error, StorageError::NewerJournal { version: 4, .. }), "{error}");
        assert!(error.to_string().starts_with("/data: the journal has format version 4, but"), "{error}");
        assert_eq!(disk.changes(), changes + 1, "only the lock file is opened");
        // The newer program still finds all records.
        set_version(&disk, 3);
        assert_eq!(read(&disk).len(), 1);
    }
}
