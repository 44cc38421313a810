//! Fills a small disk. Reads continue, operations that free space succeed, and then appends do too.
//! No acknowledged record is lost.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::Disk;
use host::sim::{DiskFault, ManualClock, SeededRandom, SimDisk};
use storage::{Log, LogConfig, LogDir, LogDirOptions, RetentionRules, StorageError};

use crate::support;
use crate::support::*;

const KIB: u64 = 1024;
const HOUR: Duration = Duration::from_secs(3600);

/// A log directory on a small disk, with an old log that can be deleted and a new one that needs space.
struct Full {
    disk: SimDisk,
    clock: Arc<ManualClock>,
    dir: Arc<LogDir>,
    old: Arc<Log>,
    new: Arc<Log>,
    /// Acknowledged batches of the new log.
    acknowledged: Vec<Bytes>,
    number: u64,
}

fn keeping(ms: Option<i64>, bytes: Option<u64>) -> LogConfig {
    LogConfig { retention: RetentionRules { delete: true, ms, bytes, counts_arrival: true }, ..small_segments() }
}

fn try_open(disk: &SimDisk, clock: &Arc<ManualClock>, seed: u64) -> Result<Arc<LogDir>, StorageError> {
    let options = LogDirOptions {
        journal_bytes_min: 256 * KIB,
        checkpoint_bytes: 64 * KIB,
        // This must not apply to logs whose settings are not known yet.
        default_config: keeping(None, Some(0)),
        ..support::small_options()
    };
    LogDir::open(host_at(disk, seed, clock), Path::new(DIR), options).map(|(dir, _)| dir)
}

fn logs(dir: &LogDir, old: LogConfig) -> (Arc<Log>, Arc<Log>) {
    let create = |topic, config| dir.lead_log(&id(topic, 0), config).expect("a log needs little space");
    (create("old", old), create("new", keeping(None, None)))
}

/// Appends a batch, and returns whether it is on disk.
fn append(log: &Arc<Log>, batch: Bytes) -> bool {
    let appended = log.append(batch, info());
    appended.is_ok_and(|appended| appended.pending.wait().is_ok())
}

impl Full {
    /// Writes to both logs until the disk is full.
    fn new(seed: u64) -> Full {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        disk.set_now_ms(NOW_MS);
        disk.set_size_bytes(Some(1_800 * KIB + random.below(2_000) * KIB + random.below(5_000)));
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let dir = try_open(&disk, &clock, seed).expect("the disk has space at first");
        let (old, new) = logs(&dir, keeping(Some(24 * 3_600_000), None));
        let mut full = Full { disk, clock, dir, old, new, acknowledged: Vec::new(), number: 0 };
        let value_bytes = || 10 + random.below(6_000) as usize;
        for _ in 0..120 {
            assert!(full.append_old(value_bytes()), "the disk has space at first");
        }
        while full.append_new(value_bytes()) {
            if random.below(4) == 0 && !full.append_old(value_bytes()) {
                break;
            }
        }
        full.check("it is full");
        full
    }

    fn append_old(&mut self, value_bytes: usize) -> bool {
        self.number += 1;
        append(&self.old, batch(self.number, 1, value_bytes))
    }

    fn append_new(&mut self, value_bytes: usize) -> bool {
        self.number += 1;
        let batch = batch(self.number, 1, value_bytes);
        let is_durable = append(&self.new, batch.clone());
        self.acknowledged.extend(is_durable.then_some(batch));
        is_durable
    }

    /// Checks that all acknowledged batches can be read.
    fn check(&self, when: &str) {
        let found = read_all(&self.new, 0);
        let found: Vec<&[u8]> = found.iter().map(|(_, bytes)| content(bytes)).collect();
        let expected: Vec<&[u8]> = self.acknowledged.iter().map(|bytes| content(bytes)).collect();
        assert!(found.starts_with(&expected), "{when}: {} of {} batches", found.len(), expected.len());
    }

    /// Kills the process, and opens the directory again on the full disk.
    fn restart(&mut self, seed: u64) {
        self.disk.kill();
        self.dir = try_open(&self.disk, &self.clock, seed).expect("the directory opens on a full disk");
        (self.old, self.new) = logs(&self.dir, keeping(Some(24 * 3_600_000), None));
        self.check("after a start on a full disk");
    }

    /// Waits until appends succeed again, and checks that they survive a power failure.
    fn check_has_room(mut self, seed: u64) {
        wait_until("appends succeed", || self.append_new(5_000));
        for _ in 0..5 {
            wait_until("appends succeed", || self.append_new(5_000));
        }
        self.check("with free space");
        self.disk.lose_power(&SeededRandom::new(seed));
        self.dir = try_open(&self.disk, &self.clock, seed).expect("the directory opens");
        self.new = self.dir.log(&id("new", 0).topic_partition()).expect("it exists");
        self.check("after a power failure");
    }
}

/// Fills disks of random sizes, frees space, and waits until appends succeed.
/// Half of the tests open the directory again before that.
fn relieve(make_room: impl Fn(&Full)) {
    for seed in 0..6 {
        let mut full = Full::new(seed);
        if seed % 2 == 1 {
            full.restart(seed + 100);
        }
        make_room(&full);
        full.check_has_room(seed);
    }
}

#[sim::test]
fn deleting_records_frees_space_on_a_full_disk() {
    relieve(|full| {
        let lsn = full.old.delete_records(-1).expect("it works on a full disk");
        full.dir.journal().wait_durable(lsn.expect("there are records")).expect("it works on a full disk");
    });
}

#[sim::test]
fn deleting_a_log_frees_space_on_a_full_disk() {
    relieve(|full| {
        let deleted = full.dir.delete_log(&id("old", 0).topic_partition());
        assert!(deleted.expect("it works on a full disk"));
    });
}

fn open_with_large(disk: &SimDisk, seed: u64) -> Arc<LogDir> {
    open_with_large_writes(disk, seed, 4_000).expect("nothing is lost").0
}

/// Deletes a log while some files cannot be written. The checkpoint files and the journal know it.
fn delete_on_full_disk(disk: &SimDisk, full_files: &[&str], value_bytes: usize) -> Arc<LogDir> {
    let dir = open_with_large(disk, 1);
    let config = LogConfig { file_delete_delay_ms: 0, ..keeping(None, None) };
    let log = dir.lead_log(&id("old", 0), config).expect("there is space");
    assert!(append(&log, batch(0, 3, 10)));
    let start = log.delete_records(2).expect("the records exist").expect("the log starts earlier");
    dir.journal().wait_durable(start).and_then(|()| dir.checkpoint()).expect("there is space");
    assert!(append(&log, batch(1, 1, value_bytes)) && append(&log, batch(2, 1, 10)));
    for name in full_files.iter() {
        disk.fail_writes(name, std::io::ErrorKind::StorageFull);
    }
    let _ = dir.delete_log(&id("old", 0).topic_partition());
    wait_until("the space is free", || disk.files("old-0").is_empty());
    dir
}

fn has_deleted_dir(disk: &SimDisk) -> bool {
    disk.list(Path::new(DIR)).expect("the disk works").iter().any(|entry| entry.name.ends_with("-delete"))
}

const FULL_FILES: [&[&str]; 3] = [&["yeoul.journal"], &["checkpoint"], &["yeoul.journal", "checkpoint"]];

#[sim::test]
fn a_log_that_was_deleted_on_a_full_disk_stays_deleted_after_crashes() {
    for (full_files, value_bytes) in FULL_FILES.into_iter().flat_map(|files| [(files, 10), (files, 5_000)]) {
        let disk = SimDisk::new();
        let old = id("old", 0);
        let mut dir = delete_on_full_disk(&disk, full_files, value_bytes);
        for seed in 2..5 {
            disk.lose_power(&SeededRandom::new(seed));
            disk.heal();
            if seed == 2 {
                disk.fail_writes("yeoul.journal", std::io::ErrorKind::StorageFull);
            }
            dir = open_with_large(&disk, seed);
            assert!(dir.log(&old.topic_partition()).is_none(), "{full_files:?}, {value_bytes} bytes, start {seed}");
        }
        wait_until("the directory is removed", || !has_deleted_dir(&disk));
        assert!(append(&dir.lead_log(&old, small_segments()).expect("there is space"), batch(3, 1, 10)));
        disk.lose_power(&SeededRandom::new(5));
        assert_eq!(open_with_large(&disk, 5).log(&old.topic_partition()).map(|log| log.log_end_offset()), Some(1));
    }
}

#[sim::test]
fn a_replica_that_returns_to_a_full_disk_inherits_nothing_from_its_deleted_log() {
    for (full_files, heals) in FULL_FILES.into_iter().flat_map(|files| [(files, false), (files, true)]) {
        let disk = SimDisk::new();
        let old = id("old", 0);
        let dir = delete_on_full_disk(&disk, full_files, 5_000);
        let returns = || dir.lead_log(&old, small_segments()).is_ok_and(|log| append(&log, batch(3, 1, 10)));
        if heals {
            disk.heal();
            wait_until("the replica returns", returns);
        }
        let has_record = heals || returns();
        disk.kill();
        disk.heal();
        let log = open_with_large(&disk, 2).lead_log(&old, small_segments()).expect("there is space");
        assert_eq!((log.local_log_start_offset(), log.log_end_offset()), (0, i64::from(has_record)), "{full_files:?}");
    }
}

#[sim::test]
fn retention_or_a_shutdown_removes_the_last_trace_of_a_deletion_on_a_full_disk() {
    for finish in [|dir: &LogDir| dir.apply_retention().map(drop), LogDir::close] {
        let disk = SimDisk::new();
        let dir = delete_on_full_disk(&disk, &["yeoul.journal"], 10);
        disk.heal();
        wait_until("the journal works", || dir.refusal().is_none());
        finish(&dir).expect("there is space");
        assert!(!has_deleted_dir(&disk));
    }
}

#[sim::test]
fn shorter_retention_frees_space_on_a_full_disk() {
    relieve(|full| full.old.update_config(keeping(None, Some(10_000))));
}

#[sim::test]
fn expired_records_free_space_on_a_full_disk() {
    relieve(|full| full.clock.advance(25 * HOUR));
}

#[sim::test]
fn records_expire_only_by_current_settings() {
    relieve(|full| {
        let is_valid = Arc::new(AtomicBool::new(false));
        let lease = Arc::clone(&is_valid);
        full.dir.set_settings_lease(move || lease.load(Ordering::SeqCst));
        full.clock.advance(25 * HOUR);
        // A checkpoint tries to free space, and can fail.
        let _ = full.dir.checkpoint();
        assert!(!matches!(full.dir.apply_retention(), Ok(true)));
        assert_eq!(full.old.local_log_start_offset(), 0);
        is_valid.store(true, Ordering::SeqCst);
    });
}

#[sim::test]
fn a_log_without_a_role_expires_only_committed_records() {
    let disk = SimDisk::new();
    let clock = Arc::new(ManualClock::new(NOW_MS));
    let dir = try_open(&disk, &clock, 1).unwrap();
    let log = dir.create_log(&id("t", 0), keeping(None, None)).unwrap();
    log.lead_followers(info().leader_epoch).unwrap();
    for number in 0..5 {
        assert!(append(&log, batch(number, 1, 5_000)));
    }
    log.raise_high_watermark(2);
    dir.close().unwrap();
    let dir = try_open(&disk, &clock, 2).unwrap();
    let log = dir.create_log(&id("t", 0), keeping(None, Some(0))).unwrap();
    dir.apply_retention().unwrap();
    assert_eq!(log.local_log_start_offset(), 2);
}

#[sim::test]
fn a_fast_producer_never_fills_the_disk_if_retention_keeps_a_quarter_of_it() {
    for seed in 0..4 {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        let size = 1_500 * KIB + random.below(3_000) * KIB;
        disk.set_size_bytes(Some(size));
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let dir = try_open(&disk, &clock, seed).expect("the disk has space at first");
        let config = LogConfig { segment_bytes: 100_000, ..keeping(None, Some(size / 4)) };
        let log = dir.lead_log(&id("t", 0), config).expect("the disk has space");
        for number in 0..size * 4 / 20_000 {
            assert!(append(&log, batch(number, 1, 20_000)), "seed {seed}, batch {number}");
        }
    }
}

/// On a file system that copies on write, even the ring of the journal needs free space.
#[sim::test]
fn the_journal_repeats_a_deletion_with_the_space_of_the_reserve() {
    let mut repeated = 0;
    for seed in 0..16 {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, seed).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        assert!(append(&log, batch(0, 3, 10)));

        disk.fail_at_random(DiskFault::ShortWrite, "yeoul.journal", 2, seed);
        let deleted = log.advance_log_start(2);
        if disk.fault_count(DiskFault::ShortWrite) == 1 {
            assert!(deleted.is_ok(), "seed {seed}: {deleted:?}");
            repeated += 1;
        }
        disk.heal();
    }
    assert!(repeated > 0);
}
