//! Crashes and failures while several frames are in flight.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use host::sim::{DiskFault, SeededRandom, SimDisk};
use host::threads::{Mutex, sleep, uptime};
use host::{BLOCK_BYTES, Disk, OpenMode, Random};

use super::running::{FLUSH, Running, cloud_disk, lose_superblocks, numbers, set_flush};
use super::{DIR, RING, flip, frames, read};
use crate::error::StorageError;
use crate::journal::Lsn;
use crate::journal::frame::{FrameBuffer, FrameHeader};
use crate::journal::window::WIDTH_MAX;

const RING_BYTES: u64 = 320 * 1024;
/// Enough entries to open the whole window.
const ACKNOWLEDGED: i64 = 20;

/// Makes a power failure keep the unflushed writes whose bits are set. The first number is for the names of files.
struct Subset(Mutex<u64>);

impl Subset {
    fn new(bits: u64) -> Subset {
        Subset(Mutex::new(bits << 1))
    }
}

impl Random for Subset {
    fn fill(&self, buf: &mut [u8]) {
        let mut bits = self.0.lock();
        buf.copy_from_slice(&(*bits & 1).to_ne_bytes());
        *bits >>= 1;
    }
}

/// Returns a journal with acknowledged entries, and then a frame in flight for each of `count` entries.
fn in_flight(count: usize) -> (SimDisk, Running) {
    let disk = cloud_disk();
    let running = Running::start(&disk, RING_BYTES).unwrap();
    begin_frames(&disk, &running, 0, count);
    (disk, running)
}

/// Writes [`ACKNOWLEDGED`] entries from the number `first` on, and then begins a frame for each of `count` entries.
fn begin_frames(disk: &SimDisk, running: &Running, first: i64, count: usize) {
    let end = first + ACKNOWLEDGED;
    running.write(first..end);

    set_flush(disk, 100 * FLUSH);
    let flushes = disk.write_counts().flushes;
    // These frames are larger than those of the next run, so it reuses their numbers without overwriting all of them.
    running.trickle(end..end + count as i64, 5_000);
    assert_eq!(disk.write_counts().flushes - flushes, count.min(WIDTH_MAX) as u64);
    set_flush(disk, FLUSH);
}

/// Cuts the power with a subset of `count` frames written. Returns the entries before the first hole.
fn crash(count: usize, subset: u64) -> (SimDisk, Vec<i64>) {
    let (disk, _running) = in_flight(count);
    disk.lose_power(&Subset::new(subset));
    (disk, Vec::from_iter(0..ACKNOWLEDGED + i64::from(subset.trailing_ones())))
}

/// Checks that the journal has these entries, and that no lost one returns behind a new one.
fn check_next_run(disk: &SimDisk, expected: &[i64], context: &str) {
    let running = Running::start(disk, RING_BYTES).unwrap();
    assert_eq!(running.found, expected, "{context}");
    running.write([100, 101, 102]);
    disk.lose_power(&Subset::new(0));
    lose_superblocks(disk);
    let recovered = read(disk);
    assert_eq!((numbers(&recovered), recovered.gaps), ([expected, &[100, 101, 102]].concat(), vec![]), "{context}");
}

#[sim::test]
fn the_journal_ends_at_the_first_hole_with_each_subset_of_a_full_window() {
    for subset in 0..1 << WIDTH_MAX {
        let (disk, expected) = crash(WIDTH_MAX + 1, subset);
        check_next_run(&disk, &expected, &format!("subset {subset:b}"));
    }
}

/// Plants the rule of a journal without overlap: each frame claims that all earlier ones were finished.
#[sim::test]
#[should_panic(expected = "a crash looks like damage")]
fn a_wrong_rule_for_holes_is_found() {
    let (disk, expected) = crash(2, 0b10);
    let position = read(&disk).leftovers[0];
    let file = disk.open(Path::new(RING), OpenMode::Existing).unwrap();
    let mut bytes = vec![0; 2 * BLOCK_BYTES];
    file.read_exact_at(&mut bytes, position).unwrap();
    let header = FrameHeader::parse(&bytes).unwrap();

    let mut frame = FrameBuffer::new();
    frame.push(header.payload(&bytes).unwrap());
    file.write_all_at(frame.finish(FrameHeader { unfinished: 0, ..header }), position).unwrap();
    check_next_run(&disk, &expected, "with the wrong rule");
}

#[sim::test]
fn frames_behind_a_hole_hide_no_entry_without_superblocks() {
    for subset in 0..1 << 4 {
        let (disk, expected) = crash(4, subset);
        lose_superblocks(&disk);
        check_next_run(&disk, &expected, &format!("subset {subset:b}"));
    }
}

#[sim::test]
fn released_frames_stay_until_a_finished_frame_has_seen_them_finished() {
    let (disk, running) = in_flight(0);
    let burst = |numbers: std::ops::Range<i64>, value_bytes| {
        running.journal.release(running.journal.durable()).unwrap();
        set_flush(&disk, 100 * FLUSH);
        let last = running.trickle(numbers, value_bytes);
        set_flush(&disk, FLUSH);
        last
    };
    // Each burst needs at least half of the ring.
    running.journal.wait_durable(burst(20..28, 20_000)).unwrap();
    burst(28..36, 24_000);
    disk.lose_power(&Subset::new(u64::MAX));

    lose_superblocks(&disk);
    let found = numbers(&read(&disk));
    assert!(found.contains(&20) && found.contains(&28), "{found:?}");
}

/// Interrupts a start at each of its changes, and checks the next one.
fn interrupt_starts(crash: impl Fn() -> (SimDisk, Vec<i64>), context: &str) {
    for changes in 0.. {
        let (disk, expected) = crash();
        disk.cut_power_after(changes, 0);
        let has_started = Running::start(&disk, RING_BYTES).is_ok();
        disk.lose_power(&Subset::new(0));
        check_next_run(&disk, &expected, &format!("{context}, {changes} changes"));
        if has_started {
            return;
        }
    }
}

#[sim::test]
fn a_power_failure_during_the_recovery_changes_nothing() {
    for subset in 0..1 << 4 {
        interrupt_starts(|| crash(4, subset), &format!("subset {subset:b}"));
    }
}

#[sim::test]
fn a_half_cleared_entry_is_no_damage() {
    let crash_in_large_entry = || {
        let disk = cloud_disk();
        let running = Running::start(&disk, RING_BYTES).unwrap();
        running.write([0]);
        disk.cut_power_after(2, 0);
        running.journal.wait_durable(running.submit(1, 200_000).unwrap()).unwrap_err();
        disk.lose_power(&Subset::new(0));
        (disk, vec![0])
    };
    interrupt_starts(crash_in_large_entry, "two of three parts");
}

#[sim::test]
fn entries_that_a_start_finds_after_a_kill_survive_a_power_failure() {
    let mut unflushed_entries = 0;
    for count in 1..=WIDTH_MAX {
        let (disk, killed) = in_flight(count);
        disk.kill();
        drop(killed);
        let found = Running::start(&disk, RING_BYTES).unwrap().found.clone();
        unflushed_entries += found.len() - ACKNOWLEDGED as usize;
        disk.lose_power(&Subset::new(0));
        check_next_run(&disk, &found, &format!("{count} frames"));
    }
    assert!(unflushed_entries > 0);
}

#[sim::test]
fn the_run_after_a_kill_ends_at_the_first_hole_with_each_subset() {
    const FIRST: i64 = 30;
    for subset in 0..1_u64 << 4 {
        let (disk, killed) = in_flight(4);
        disk.kill();
        drop(killed);
        let running = Running::start(&disk, RING_BYTES).unwrap();
        begin_frames(&disk, &running, FIRST, 4);
        disk.lose_power(&Subset::new(subset));

        let mut expected = running.found.clone();
        expected.extend(FIRST..FIRST + ACKNOWLEDGED + i64::from(subset.trailing_ones()));
        drop(running);
        check_next_run(&disk, &expected, &format!("subset {subset:b}"));
    }
}

#[sim::test]
fn a_failed_write_fails_later_frames_but_only_after_all_writes_have_returned() {
    let (disk, running) = in_flight(2);
    let written = running.journal.submitted();
    disk.fail_writes(RING, ErrorKind::StorageFull);
    let failed = running.trickle([50], 10);
    disk.heal();
    let flushes = disk.write_counts().flushes;
    let queued = running.trickle([51], 10);
    assert!(running.journal.failure().is_none() && running.journal.outcome(failed).is_none());

    running.journal.wait_durable(written).unwrap();
    assert!([failed, queued].iter().all(|lsn| running.journal.wait_durable(*lsn).is_err()));
    assert_eq!(disk.write_counts().flushes, flushes, "no frame starts after a failed one");

    running.journal.release(written).unwrap();
    running.journal.resume(&SeededRandom::new(7)).unwrap();
    running.write([52]);
    disk.lose_power(&Subset::new(0));
    check_next_run(&disk, &[52], "after the failure");
}

/// Lets each write store only its first blocks, which takes time.
fn fill_disk(disk: &SimDisk) {
    disk.fail_at_random(DiskFault::ShortWrite, RING, 1, 1);
}

#[sim::test]
fn a_full_disk_does_not_hide_the_failure_of_a_later_frame() {
    let (disk, running) = in_flight(1);
    let changes = disk.changes();
    set_flush(&disk, 100 * FLUSH);
    fill_disk(&disk);
    running.trickle([50], 30_000);
    disk.heal();
    disk.fail_writes(RING, ErrorKind::Other);
    let last = running.trickle([51], 10);
    assert_eq!(disk.changes(), changes + 2, "both frames have begun");

    let outcome = running.journal.wait_durable(last);
    assert!(matches!(outcome, Err(StorageError::Offline { .. })), "{outcome:?}");
}

#[sim::test]
fn a_start_on_a_full_disk_writes_no_frame_before_the_journal_has_a_new_id() {
    let (disk, expected) = crash(4, 0b1110);
    disk.fail_writes(RING, ErrorKind::StorageFull);
    let running = Running::start(&disk, RING_BYTES).unwrap();
    disk.heal();
    assert!(running.found == expected && running.submit(50, 10).is_err());

    running.journal.release(running.journal.durable()).unwrap();
    running.journal.resume(&SeededRandom::new(7)).unwrap();
    running.write([51]);
    disk.lose_power(&Subset::new(0));
    check_next_run(&disk, &[51], "after the failure");
}

#[sim::test]
fn a_start_on_a_full_disk_finds_the_entries_of_each_subset_and_keeps_them() {
    for subset in 0..1 << 4 {
        let (disk, expected) = crash(4, subset);
        disk.fail_writes(RING, ErrorKind::StorageFull);
        let running = Running::start(&disk, RING_BYTES).unwrap();
        assert_eq!(running.found, expected, "subset {subset:b}");
        disk.lose_power(&Subset::new(0));
        drop(running);

        disk.heal();
        check_next_run(&disk, &expected, &format!("subset {subset:b}"));
    }
}

fn damage_frame(disk: &SimDisk, from_end: usize) {
    let (position, _) = frames(disk).into_iter().nth_back(from_end).unwrap();
    [0, 2, 5].into_iter().for_each(|bit| flip(disk, position + 100, bit));
}

#[sim::test]
fn a_seal_proves_the_damage_of_the_last_frames_of_a_burst_also_after_a_start() {
    for (from_end, crashes_first) in [(1, false), (3, false), (1, true), (3, true)] {
        let (disk, mut running) = in_flight(3);
        if crashes_first {
            disk.lose_power(&Subset::new(0b111));
            running = Running::start(&disk, RING_BYTES).unwrap();
        }
        sleep(Duration::from_secs(1));
        disk.lose_power(&Subset::new(0));
        drop(running);

        damage_frame(&disk, from_end);
        let recovered = read(&disk);
        assert_eq!((recovered.entries.len(), recovered.gaps.len()), (ACKNOWLEDGED as usize + 2, 1));
    }
}

/// Returns whether the file has the value of an entry anywhere.
fn has_value(disk: &SimDisk, number: i64) -> bool {
    let file = disk.open(Path::new(RING), OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    bytes.windows(10).any(|window| window == [number as u8; 10])
}

/// Counts the acknowledged entries whose values the file has.
fn readable(disk: &SimDisk) -> usize {
    // The value 0 looks like a wiped block, and 7 like the topic's id.
    (1..ACKNOWLEDGED).filter(|number| *number != 7 && has_value(disk, *number)).count()
}

#[sim::test]
fn a_wipe_that_a_power_failure_interrupts_loses_no_live_entry_and_can_be_repeated() {
    for subset in 0..1_u64 << 4 {
        let (disk, running) = in_flight(4);
        running.journal.release(running.journal.durable()).unwrap();
        running.journal.begin_wipe().unwrap();
        disk.lose_power(&Subset::new(subset));
        drop(running);

        let running = Running::start(&disk, RING_BYTES).unwrap();
        let live = Vec::from_iter(ACKNOWLEDGED..ACKNOWLEDGED + i64::from(subset.trailing_ones()));
        assert_eq!(running.found, live, "subset {subset:b}");

        let released = running.journal.durable();
        running.journal.release(released).unwrap();
        running.journal.begin_wipe().unwrap();
        running.journal.wait_until_wiped(released).unwrap();
        disk.lose_power(&Subset::new(0));
        assert_eq!(readable(&disk), 0, "subset {subset:b}");
        assert!(!(ACKNOWLEDGED..ACKNOWLEDGED + 4).any(|number| has_value(&disk, number)), "subset {subset:b}");
    }
}

#[sim::test]
fn a_wipe_waits_for_the_window_and_for_the_seal() {
    let (disk, running) = in_flight(3);
    assert_eq!(readable(&disk), ACKNOWLEDGED as usize - 2);
    let released = running.journal.durable();
    running.journal.release(released).unwrap();
    running.journal.begin_wipe().unwrap();
    running.journal.wait_until_wiped(released).unwrap();
    assert_eq!(running.journal.durable().0, released.0 + 3 + 1);

    disk.lose_power(&Subset::new(0));
    assert_eq!(readable(&disk), 0);
    lose_superblocks(&disk);
    assert_eq!(numbers(&read(&disk)), [20, 21, 22]);
}

#[sim::test]
fn a_frame_in_flight_has_not_wiped_the_one_that_it_overwrites() {
    const BLOCKS: i64 = 16;
    let disk = cloud_disk();
    let running = Running::start(&disk, BLOCKS as u64 * BLOCK_BYTES as u64).unwrap();
    for number in 1..=BLOCKS {
        running.write([number]);
        running.journal.release(running.journal.durable()).unwrap();
    }
    set_flush(&disk, 100 * FLUSH);
    running.trickle([50], 10);
    set_flush(&disk, FLUSH);
    assert!(has_value(&disk, 1));

    running.journal.begin_wipe().unwrap();
    running.journal.wait_until_wiped(Lsn(1)).unwrap();
    disk.lose_power(&Subset::new(0));
    assert!(!has_value(&disk, 1));
}

#[sim::test]
fn a_wipe_ends_if_the_first_frame_after_a_start_has_failed() {
    let disk = cloud_disk();
    drop(Running::start(&disk, RING_BYTES).unwrap());
    let running = Running::start(&disk, RING_BYTES).unwrap();
    fill_disk(&disk);
    running.journal.wait_durable(running.submit(1, 10).unwrap()).unwrap_err();
    disk.heal();

    running.journal.begin_wipe().unwrap();
    sleep(Duration::from_secs(1));
    assert_eq!(running.journal.queue.lock().wipe_up_to, None);
}

#[sim::test]
fn a_stored_journal_of_version_3_ends_at_its_hole() {
    let disk = SimDisk::new();
    disk.create_dir_all(&Path::new(DIR).join("yeoul.journal")).unwrap();
    let stored = include_bytes!("../../../tests/fixtures/journal-3/ring");
    disk.open(Path::new(RING), OpenMode::ReadWrite).unwrap().write_all_at(stored, 0).unwrap();
    let recovered = read(&disk);
    assert_eq!((numbers(&recovered), recovered.gaps, recovered.leftovers.len()), (vec![20], vec![], 2));
}

/// Returns how many entries are written in the time of one flush, and the flushes for each entry. Five entries are in
/// flight, and each is followed by the next one after a short random time.
fn measure(disk: &SimDisk) -> (f64, f64) {
    const ENTRIES: i64 = 1_500;
    let running = Running::start(disk, 1 << 20).unwrap();
    let random = SeededRandom::new(1);
    let (begun, flushes) = (uptime(), disk.write_counts().flushes);
    let mut in_flight = std::collections::VecDeque::new();
    for number in 0..ENTRIES {
        if in_flight.len() == 5 {
            running.journal.wait_durable(in_flight.pop_front().unwrap()).unwrap();
        }
        sleep(Duration::from_micros(random.below(200)));
        in_flight.push_back(running.submit(number, 10).unwrap());
        if number % 100 == 99 {
            running.journal.release(running.journal.durable()).unwrap();
        }
    }
    let entries = ENTRIES as f64;
    (entries / (uptime() - begun).div_duration_f64(FLUSH), (disk.write_counts().flushes - flushes) as f64 / entries)
}

#[sim::test]
fn overlap_gains_on_a_cloud_disk_and_costs_little_on_a_disk_that_serializes_its_writes() {
    let serializing_disk = || {
        let disk = SimDisk::new();
        set_flush(&disk, FLUSH);
        disk
    };
    // Without direct I/O, no frames overlap.
    let alone = serializing_disk();
    alone.refuse_direct();

    let [alone, cloud, serializing] = [alone, cloud_disk(), serializing_disk()].map(|disk| measure(&disk));
    println!("{alone:.2?} alone, {cloud:.2?} on a cloud disk, {serializing:.2?} on a serializing disk");
    assert!(cloud.0 > 1.4 * alone.0 && serializing.0 > 0.98 * alone.0 && serializing.1 < 1.02 * alone.1);
}
