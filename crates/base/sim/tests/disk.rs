//! The simulated disk of `host`. Its tests are here, because some of them need threads.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{DiskFault, DiskSpeed, Hold, SeededRandom, SimDisk, WriteCounts};
use host::threads::{sleep, spawn, uptime};
use host::{AlignedBuffer, Disk, File, OpenMode, Space};

const DIR: &str = "/data";

fn disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new(DIR)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

fn open(disk: &SimDisk, mode: OpenMode) -> io::Result<Arc<dyn File>> {
    let file = disk.open(&Path::new(DIR).join("file"), mode)?;
    disk.sync_dir(Path::new(DIR))?;
    Ok(file)
}

fn content(disk: &SimDisk) -> Vec<u8> {
    let file = open(disk, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes
}

/// Seed 71 of the simulated cluster found this: a new partition received the topic id of its deleted predecessor.
#[sim::test]
fn an_unflushed_file_of_a_renamed_directory_never_appears_in_a_new_directory() {
    let [root, dir, file, renamed] = ["/d", "/d/t", "/d/t/old", "/d/renamed"].map(Path::new);
    for seed in 0..20 {
        let disk = SimDisk::new();
        disk.create_dir_all(dir).and_then(|()| disk.open(file, OpenMode::ReadWrite)).unwrap();
        disk.rename(dir, renamed).and_then(|()| disk.create_dir_all(dir)).unwrap();
        disk.sync_dir(root).unwrap();
        disk.lose_power(&SeededRandom::new(seed));
        assert!(!disk.exists(file), "seed {seed}");
    }
}

#[sim::test]
fn flushed_data_survives_and_other_writes_survive_by_sector() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..50 {
        let disk = disk();
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[1; 600], 0).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(&[2; 600], 600).unwrap();
        disk.lose_power(&SeededRandom::new(seed));
        assert!(file.len().is_err());
        let content = content(&disk);
        assert_eq!(content[..600], [1; 600]);
        outcomes.insert(content);
    }
    assert!(outcomes.len() > 2, "expected that no, all, and some sectors survive: {}", outcomes.len());
}

#[sim::test]
fn the_first_bytes_of_a_torn_write_remain() {
    let disk = disk();
    let file = open(&disk, OpenMode::DirectSync).unwrap();
    let mut buffer = AlignedBuffer::zeroed(4096);
    buffer.as_mut_slice().fill(9);
    disk.cut_power_after(0, 5);
    assert!(file.write_all_at(buffer.as_slice(), 0).is_err());
    assert!(disk.is_off() && open(&disk, OpenMode::Read).is_err());
    disk.lose_power(&SeededRandom::new(1));
    assert_eq!(content(&disk), [9; 5]);
}

#[sim::test]
fn names_survive_in_the_order_in_which_they_changed() {
    let mut survived = BTreeSet::new();
    for seed in 0..50 {
        let disk = disk();
        for name in ["a", "b", "c"] {
            disk.open(&Path::new(DIR).join(name), OpenMode::ReadWrite).unwrap();
        }
        disk.lose_power(&SeededRandom::new(seed));
        survived.insert(disk.list(Path::new(DIR)).unwrap().into_iter().map(|e| e.name).collect::<String>());
    }
    assert_eq!(survived.into_iter().collect::<Vec<_>>(), ["", "a", "ab", "abc"]);
}

#[sim::test]
fn writes_fail_while_the_disk_is_full_or_has_errors() {
    let disk = disk();
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    disk.set_free_bytes(Some(10));
    assert_eq!(file.write_all_at(&[4; 11], 0).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(content(&disk), [4; 10], "the disk keeps the part that fits");
    disk.set_free_bytes(None);
    disk.fail_writes("file", io::ErrorKind::Other);
    assert!(file.write_all_at(&[0; 11], 0).is_err());
    disk.heal();
    assert!(file.write_all_at(&[0; 11], 0).is_ok());
}

#[sim::test]
fn removing_and_truncating_files_frees_space_on_a_limited_disk() {
    let disk = disk();
    disk.set_size_bytes(Some(100));
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    let other = disk.open(&Path::new(DIR).join("other"), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[1; 60], 0).unwrap();
    assert_eq!(other.allocate(0, 50).unwrap_err().kind(), io::ErrorKind::StorageFull);
    other.allocate(0, 40).unwrap();
    assert_eq!(disk.space(Path::new(DIR)).unwrap(), Space { total_bytes: 100, usable_bytes: 0 });
    assert!(file.write_all_at(&[1; 1], 60).is_err(), "the other file has reserved the space");
    other.write_all_at(&[2; 40], 0).unwrap();
    other.set_len(10).unwrap();
    file.write_all_at(&[1; 30], 60).unwrap();
    disk.remove_file(&Path::new(DIR).join("other")).unwrap();
    assert_eq!(disk.space(Path::new(DIR)).unwrap().usable_bytes, 10);
}

#[sim::test]
fn a_held_write_continues_after_the_hold_and_fails_if_its_process_is_killed() {
    let disk = disk();
    let write = |hold: Hold, end: &dyn Fn(Hold)| {
        let file = open(&disk.process(), OpenMode::ReadWrite).unwrap();
        let writer = spawn("writer", move || file.write_all_at(&[7; 3], 0)).unwrap();
        while !hold.is_reached() {
            sleep(Duration::from_micros(1));
        }
        end(hold);
        writer.join().unwrap()
    };
    let killed = write(disk.hold_writes("file"), &|hold| {
        disk.kill();
        drop(hold);
    });
    assert!(killed.is_err() && content(&disk).is_empty());
    assert!(write(disk.hold_writes("file"), &drop).is_ok());
    assert_eq!(content(&disk), [7; 3]);
}

/// Flushes the file in another thread, and runs `meanwhile` after the disk has started to.
fn flush(disk: &SimDisk, file: &Arc<dyn File>, meanwhile: impl FnOnce()) -> io::Result<()> {
    let flushes = disk.write_counts().flushes;
    let file = file.clone();
    let flushing = spawn("writer", move || file.sync_data()).unwrap();
    while disk.write_counts().flushes == flushes {
        sleep(Duration::from_micros(1));
    }
    meanwhile();
    flushing.join().unwrap()
}

#[sim::test]
fn a_slow_disk_needs_time_for_flushed_bytes_only() {
    let disk = disk();
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    let synchronous = disk.open(&Path::new(DIR).join("other"), OpenMode::DirectSync).unwrap();
    let begun = uptime();
    let before = disk.write_counts();
    disk.set_speed(DiskSpeed { write_bytes_per_second: Some(4_096_000), flush: Duration::from_millis(5) });
    file.write_all_at(&[1; 40_960], 0).unwrap();
    file.write_all_at(&[2; 40_960], 0).unwrap();
    assert_eq!(disk.write_counts(), WriteCounts { written_bytes: 81_920, ..before });
    flush(&disk, &file, || synchronous.write_all_at(AlignedBuffer::zeroed(4_096).as_slice(), 0).unwrap()).unwrap();
    assert!((uptime() - begun) >= Duration::from_millis(10 + 5 + 1 + 5), "one operation waits for the other");
    let counts = WriteCounts { written_bytes: 86_016, flushed_bytes: 45_056, flushes: before.flushes + 2 };
    assert_eq!(disk.write_counts(), counts);
}

#[sim::test]
fn a_flush_covers_only_what_was_written_before_it() {
    let survives = |seed| {
        let disk = disk();
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        disk.set_speed(DiskSpeed { flush: Duration::from_millis(5), ..DiskSpeed::default() });
        file.write_all_at(&[1; 10], 0).unwrap();
        flush(&disk, &file, || file.write_all_at(&[2; 10], 10).unwrap()).unwrap();
        disk.lose_power(&SeededRandom::new(seed));
        assert_eq!(content(&disk)[..10], [1; 10]);
        content(&disk).len() == 20
    };
    let survivors = (0..20).filter(|seed| survives(*seed)).count();
    assert!((1..20).contains(&survivors), "{survivors}");
}

#[sim::test]
fn a_killed_process_does_not_wait_for_the_disk() {
    let disk = disk();
    let file = open(&disk.process(), OpenMode::ReadWrite).unwrap();
    disk.set_speed(DiskSpeed { flush: Duration::from_secs(3_600), ..DiskSpeed::default() });
    assert!(flush(&disk, &file, || disk.kill()).is_err());
}

#[sim::test]
fn a_power_failure_can_tear_a_direct_write_that_waits_for_the_disk() {
    let remaining_bytes = |seed| {
        let disk = disk();
        let file = open(&disk, OpenMode::DirectSync).unwrap();
        disk.set_speed(DiskSpeed { flush: Duration::from_secs(3_600), ..DiskSpeed::default() });
        let mut buffer = AlignedBuffer::zeroed(4096);
        buffer.as_mut_slice().fill(9);
        let writer = spawn("writer", move || file.write_all_at(buffer.as_slice(), 0)).unwrap();
        while disk.write_counts().flushed_bytes == 0 {
            sleep(Duration::from_micros(1));
        }
        disk.lose_power(&SeededRandom::new(seed));
        assert!(writer.join().unwrap().is_err());
        disk.set_speed(DiskSpeed::default());
        content(&disk).iter().filter(|byte| **byte == 9).count()
    };
    let remaining: BTreeSet<usize> = (0..20).map(remaining_bytes).collect();
    assert!(remaining.contains(&0) && remaining.contains(&4096) && remaining.len() > 2, "{remaining:?}");
}

#[sim::test]
fn a_kill_can_leave_a_direct_write_readable_and_later_writes_flush_only_themselves() {
    let outcome = |seed: u8| {
        let disk = disk();
        let write = |byte, blocks: usize, at| {
            let file = open(&disk, OpenMode::DirectSync).unwrap();
            let mut buffer = AlignedBuffer::zeroed(blocks * 4096);
            buffer.as_mut_slice().fill(byte);
            spawn("writer", move || file.write_all_at(buffer.as_slice(), at)).unwrap()
        };
        disk.set_speed(DiskSpeed { flush: Duration::from_secs(1), ..DiskSpeed::default() });
        let interrupted = write(10 + seed, 2, 0);
        sleep(Duration::from_millis(500));
        disk.kill();
        assert!(interrupted.join().unwrap().is_err());

        write(1, 1, 4096).join().unwrap().unwrap();
        let is_readable = content(&disk)[0] != 0;
        disk.lose_power(&SeededRandom::new(seed.into()));
        assert_eq!(content(&disk)[4096..], [1; 4096]);
        (is_readable, content(&disk)[0] != 0)
    };
    assert_eq!(BTreeSet::from_iter((0..30).map(outcome)), [(false, false), (true, false), (true, true)].into());
}

#[sim::test]
fn a_power_failure_flips_bits_of_unflushed_bytes_only() {
    let is_flipped = |seed: &u64| {
        let disk = disk();
        disk.flip_unflushed_bits(|_, _, position| (10..12).contains(&position));
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[7; 10], 0).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(&[7; 20], 0).unwrap();
        disk.lose_power(&SeededRandom::new(*seed));
        assert_eq!(content(&disk)[..10], [7; 10]);
        assert!(content(&disk).iter().take(12).all(|byte| *byte == 7));
        content(&disk).iter().any(|byte| *byte != 7)
    };
    assert!((0..40).filter(is_flipped).count() > 0);
}

#[sim::test]
fn a_flipped_bit_survives_a_power_failure() {
    let disk = disk();
    let file = open(&disk, OpenMode::DirectSync).unwrap();
    file.write_all_at(AlignedBuffer::zeroed(4096).as_slice(), 0).unwrap();
    let path = Path::new(DIR).join("file");
    disk.flip_bit(&path, 8 * 70 + 3).unwrap();
    assert!(disk.flip_bit(&path, 8 * 4096).is_err());
    disk.lose_power(&SeededRandom::new(1));
    let flipped: Vec<_> = content(&disk).into_iter().enumerate().filter(|(_, byte)| *byte != 0).collect();
    assert_eq!(flipped, [(70, 8)]);
}

#[sim::test]
fn the_removal_of_a_directory_does_not_affect_a_new_directory_of_the_same_name() {
    let disk = disk();
    disk.remove_dir_all(Path::new(DIR)).unwrap();
    disk.create_dir_all(Path::new(DIR)).unwrap();
    open(&disk, OpenMode::ReadWrite).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk.lose_power(&SeededRandom::new(1));
    assert!(disk.exists(&Path::new(DIR).join("file")));
}

#[sim::test]
fn a_lock_ends_with_its_process() {
    let disk = disk();
    let path = Path::new(DIR).join(".lock");
    let lock = disk.lock(&path).unwrap();
    assert_eq!(disk.lock(&path).err().unwrap().kind(), io::ErrorKind::WouldBlock);
    disk.kill();
    let second = disk.lock(&path).unwrap();
    drop(lock);
    assert!(disk.lock(&path).is_err());
    drop(second);
}

#[sim::test]
fn renaming_a_directory_moves_its_files() {
    let disk = disk();
    disk.create_dir_all(Path::new("/data/t-0")).unwrap();
    disk.open(Path::new("/data/t-0/x"), OpenMode::ReadWrite).unwrap();
    disk.rename(Path::new("/data/t-0"), Path::new("/data/t-0.gone")).unwrap();
    assert!(disk.exists(Path::new("/data/t-0.gone/x")) && !disk.exists(Path::new("/data/t-0/x")));
    disk.remove_dir_all(Path::new("/data/t-0.gone")).unwrap();
    assert!(disk.list(Path::new(DIR)).unwrap().is_empty());
}

#[sim::test]
fn a_full_disk_accepts_whole_blocks_of_a_direct_write() {
    let disk = disk();
    let file = open(&disk, OpenMode::Direct).unwrap();
    disk.set_free_bytes(Some(10_000));
    assert!(file.write_all_at(AlignedBuffer::zeroed(3 * 4096).as_slice(), 0).is_err());
    assert_eq!(content(&disk).len(), 2 * 4096);
}

#[sim::test]
fn the_seed_chooses_the_short_writes_and_their_lengths() {
    let lengths = |path_part, seed| {
        let disk = disk();
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        disk.fail_at_random(DiskFault::ShortWrite, path_part, 2, seed);
        let write = |_| {
            file.set_len(0).unwrap();
            let is_whole = file.write_all_at(&[1; 100], 0).is_ok();
            assert_eq!(is_whole, file.len().unwrap() == 100);
            file.len().unwrap()
        };
        let lengths: Vec<u64> = (0..20).map(write).collect();
        assert_eq!(disk.fault_count(DiskFault::ShortWrite), lengths.iter().filter(|len| **len < 100).count() as u64);
        lengths
    };
    assert_eq!(lengths("file", 1), lengths("file", 1));
    assert_ne!(lengths("file", 1), lengths("file", 2));
    assert_eq!(lengths("other", 1), [100; 20]);
}

#[sim::test]
fn a_failed_flush_loses_its_writes_although_the_next_flush_succeeds() {
    let disk = disk();
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[1; 2], 0).unwrap();
    disk.fail_at_random(DiskFault::FailedFlush, "", 1, 1);
    assert!(file.sync_data().is_err());
    disk.heal();
    file.write_all_at(&[2; 2], 2).and_then(|()| file.sync_data()).unwrap();
    assert_eq!(content(&disk), [1, 1, 2, 2]);
    disk.lose_power(&SeededRandom::new(1));
    assert_eq!(content(&disk), [0, 0, 2, 2]);
}

#[sim::test]
fn reads_and_writes_fail_until_the_disk_heals() {
    let disk = disk();
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    for fault in DiskFault::ALL {
        disk.fail_at_random(fault, "", 1, 1);
    }
    assert!(file.write_all_at(&[1], 0).is_err() && file.read_at(&mut [0], 0).is_err());
    disk.heal();
    assert!(content(&disk).is_empty());
}

#[sim::test]
fn a_random_flip_changes_one_flushed_bit() {
    let disk = disk();
    let random = SeededRandom::new(1);
    let file = open(&disk, OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[0; 2], 0).unwrap();
    assert_eq!(disk.flip_flushed_bit("", &random), None);
    file.sync_data().and_then(|()| file.write_all_at(&[0; 1_000], 2)).unwrap();
    let (path, bit) = disk.flip_flushed_bit("file", &random).unwrap();
    assert_eq!(disk.files(""), [path]);
    assert_eq!(content(&disk)[..2], (1_u16 << bit).to_le_bytes());
}
