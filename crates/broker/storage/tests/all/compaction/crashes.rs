//! Interrupts a cleaning at each change of the disk. The log must be complete afterwards.

use host::sim::{SeededRandom, SimDisk};
use protocol::compression::Compression;

use crate::compaction_support::*;
use crate::support::*;

/// Creates a log on disk that was cleaned once and is dirty again.
/// It has several segments and few keys, some of them deleted.
fn dirty_log(disk: &SimDisk) -> Keys {
    let mut keys = Keys::default();
    let running = RunningLog::open(disk, 1, NOW_MS, settings());
    for round in 0..2_u64 {
        for number in 0..40_u64 {
            let row = |index: u64| {
                let key = (number * 7 + index * 3 + round) % 9;
                let value = (key != number % 9).then(|| format!("{round}/{number}/{index}{}", "x".repeat(80)));
                (format!("k{key}"), value)
            };
            let rows: Vec<_> = (0..3).map(row).collect();
            running.append(&mut keys, Compression::ALL[number as usize % 5], &rows);
        }
        running.dir.checkpoint().expect("the disk works");
        if round == 0 {
            assert_eq!(running.clean_all().len(), 1);
        }
    }
    running.cleaner.stop();
    running.dir.close().expect("the disk works");
    keys
}

fn check_settled(disk: &SimDisk, context: &str) {
    let names = file_names(disk);
    let left = |suffix: &str| names.iter().any(|name| name.ends_with(suffix));
    assert!(!left(".cleaned") && !left(".swap") && !left(".deleted"), "{context}: {names:?}");
}

/// Cleans until a power failure after a number of changes. Returns whether it happened.
fn clean_and_crash(changes: u64, seed: u64, kill: bool) -> bool {
    let context = format!("{changes} changes, seed {seed}, kill {kill}");
    let disk = SimDisk::new();
    let keys = dirty_log(&disk);
    let running = RunningLog::open(&disk, seed, NOW_MS + 3 * 24 * 60 * 60 * 1000, settings());
    disk.cut_power_after(changes, seed as usize * 700);
    running.clean_all();
    running.cleaner.stop();
    let cut = disk.is_off();
    if kill {
        disk.kill()
    } else {
        disk.lose_power(&SeededRandom::new(seed))
    }
    drop(running);
    // Recovery can be interrupted too.
    disk.cut_power_after(seed * 3, 0);
    drop(RunningLog::try_open(&disk, seed + 1, NOW_MS, settings()));
    disk.lose_power(&SeededRandom::new(seed + 2));
    let running = RunningLog::open(&disk, seed + 3, NOW_MS, settings());
    check_settled(&disk, &context);
    keys.check(&running.log, &context);
    assert_eq!(running.log.log_end_offset(), 240, "{context}");
    running.clean_all();
    running.cleaner.stop();
    keys.check(&running.log, &context);
    running.dir.close().expect("the disk works");
    drop(running);
    let running = RunningLog::open(&disk, seed + 4, NOW_MS, settings());
    check_settled(&disk, &context);
    keys.check(&running.log, &context);
    cut
}

/// Repeats the cleaning with a crash after each change, until it completes.
fn end_at_every_change(seed: u64, kill: bool) {
    let complete = (0..).find(|changes| !clean_and_crash(*changes, seed, kill));
    assert!(complete > Some(25), "{complete:?} changes are too few for a cleaning");
}

#[sim::test]
fn the_log_is_complete_after_a_power_failure_at_any_change_of_the_disk() {
    end_at_every_change(0, false);
}

#[sim::test]
fn the_log_is_complete_after_a_power_failure_that_tears_a_write() {
    end_at_every_change(1, false);
    end_at_every_change(2, false);
}

#[sim::test]
fn the_log_is_complete_after_a_kill_at_any_change_of_the_disk() {
    end_at_every_change(3, true);
}
