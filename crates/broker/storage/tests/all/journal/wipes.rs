//! The journal overwrites its released frames with zeroes.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{DiskSpeed, SeededRandom, SimDisk};
use host::threads::{sleep, spawn, uptime};
use host::{BLOCK_BYTES, Disk, OpenMode};
use storage::{Log, LogConfig, LogDir, LogDirOptions};

use crate::support::*;

const RING: &str = "/data/yeoul.journal/ring";
const SECRET: u64 = 987_654_321;
const KIB: u64 = 1024;

fn start(disk: &SimDisk, journal_bytes_min: u64) -> (Arc<LogDir>, Arc<Log>) {
    let options = LogDirOptions { journal_bytes_min, checkpoint_bytes: 1 << 30, ..journal_options() };
    let (dir, _) = LogDir::open(host(disk, disk.changes()), Path::new(DIR), options).expect("no record is lost");
    let log = dir.lead_log(&id("t", 0), LogConfig::default()).expect("the disk works");
    (dir, log)
}

fn append(log: &Arc<Log>, number: u64, records: usize) -> bool {
    log.append(batch(number, records, 1_000), info()).is_ok_and(|appended| appended.pending.wait().is_ok())
}

fn has_secret(disk: &SimDisk) -> bool {
    is_stored(disk, RING, &SECRET.to_string())
}

fn with_secret(journal_bytes: u64) -> (SimDisk, Arc<LogDir>, Arc<Log>) {
    let disk = SimDisk::new();
    let (dir, log) = start(&disk, journal_bytes);
    assert!(append(&log, SECRET, 1) && has_secret(&disk));
    (disk, dir, log)
}

/// Returns the simulated time until the journal has lost the secret.
fn time_to_wipe(disk: &SimDisk) -> Duration {
    let started = uptime();
    wait_until("the journal is wiped", || {
        sleep(Duration::from_millis(200));
        !has_secret(disk)
    });
    uptime() - started
}

#[sim::test]
fn a_wipe_writes_only_where_frames_were() {
    let (disk, dir, _) = with_secret(1024 * KIB);
    dir.checkpoint().unwrap();
    for blocks in [3, 0] {
        let before = disk.write_counts().written_bytes;
        dir.wipe_journal().unwrap();
        assert_eq!((disk.write_counts().written_bytes - before) / BLOCK_BYTES as u64, blocks);
        assert!(!has_secret(&disk));
    }
}

#[sim::test]
fn a_wipe_of_a_grown_journal_ends_during_constant_appends() {
    let (disk, dir, log) = with_secret(64 * KIB);
    for _ in 0..6 {
        assert!(append(&log, SECRET, 800));
    }
    disk.set_speed(DiskSpeed { write_bytes_per_second: None, flush: Duration::from_millis(2) });
    let _queued = log.append(batch(SECRET, 1, 10), info()).unwrap();
    let producing = log.clone();
    let producer = spawn("producer", move || {
        while producing.append(batch(1, 1, 10), info()).is_ok() {
            assert!(producing.log_end_offset() < 10_000, "the wipe does not end");
            sleep(Duration::from_millis(1));
        }
    });
    dir.wipe_journal().unwrap();
    let acknowledged = log.acknowledged_end();
    disk.lose_power(&SeededRandom::new(1));
    producer.unwrap().join().unwrap();
    assert!(!has_secret(&disk));
    assert!(start(&disk, 64 * KIB).1.log_end_offset() >= acknowledged);
}

#[sim::test]
fn a_power_failure_at_each_write_of_a_wipe_loses_no_record() {
    for changes in 0.. {
        let (disk, dir, log) = with_secret(64 * KIB);
        for _ in 0..40 {
            assert!(append(&log, SECRET, 1));
        }
        disk.cut_power_after(changes / 2, (changes % 2 * 5_000) as usize);
        let producer = spawn("producer", move || (0..4).take_while(|number| append(&log, *number, 1)).count()).unwrap();
        let is_wiped = dir.wipe_journal().is_ok();
        let acknowledged = 41 + producer.join().unwrap();
        disk.lose_power(&SeededRandom::new(changes));
        assert!(!is_wiped || !has_secret(&disk));
        let (dir, log) = start(&disk, 64 * KIB);
        assert!(read_all(&log, 0).len() >= acknowledged, "{changes}");
        dir.wipe_journal().unwrap();
        assert!(!has_secret(&disk), "{changes}");
        if is_wiped {
            break;
        }
    }
}

#[sim::test]
fn lost_superblocks_after_a_wipe_lose_no_record() {
    for lost in [0..1, 1..2, 0..2] {
        let (disk, dir, log) = with_secret(64 * KIB);
        dir.wipe_journal().unwrap();
        assert!(append(&log, 1, 1));
        disk.lose_power(&SeededRandom::new(1));
        let ring = disk.open(Path::new(RING), OpenMode::Existing).unwrap();
        for block in lost {
            ring.write_all_at(&[0xff; 64], block * BLOCK_BYTES as u64).unwrap();
        }
        assert_eq!(read_all(&start(&disk, 64 * KIB).1, 0).len(), 2);
    }
}

#[sim::test]
fn a_half_wiped_entry_that_a_crash_had_interrupted_is_no_loss() {
    for changes in 0.. {
        let (disk, dir, log) = with_secret(64 * KIB);
        dir.checkpoint().unwrap();
        // The entry needs three frames.
        disk.cut_power_after(2, 0);
        assert!(!append(&log, SECRET, 36));
        disk.lose_power(&SeededRandom::new(1));
        assert!(is_stored(&disk, RING, &format!("{SECRET}/25/")));
        let (dir, _) = start(&disk, 64 * KIB);
        disk.cut_power_after(changes, BLOCK_BYTES);
        let is_wiped = dir.wipe_journal().is_ok();
        disk.lose_power(&SeededRandom::new(changes));
        assert_eq!(start(&disk, 64 * KIB).1.log_end_offset(), 1);
        if is_wiped {
            return assert!(!has_secret(&disk));
        }
    }
}

#[sim::test]
fn a_wipe_fails_on_a_full_disk_and_after_a_shutdown() {
    let (disk, dir, log) = with_secret(64 * KIB);
    disk.fail_writes(RING, ErrorKind::StorageFull);
    assert!(!append(&log, SECRET, 1) && dir.wipe_journal().is_err());
    disk.heal();
    dir.wipe_journal().unwrap();
    assert!(!has_secret(&disk) && append(&log, 1, 1));
    dir.close().unwrap();
    assert!(dir.wipe_journal().is_err());
}

#[sim::test]
fn a_deletion_wipes_the_journal_within_seconds_even_after_a_crash() {
    let deletions: [fn(&LogDir, &Arc<Log>); 3] = [
        |dir, log| assert!(dir.delete_log(&log.id().topic_partition()).unwrap()),
        |dir, log| dir.journal().wait_durable(log.delete_records(-1).unwrap().unwrap()).unwrap(),
        |dir, log| {
            let retention = storage::RetentionRules { delete: true, ms: None, bytes: Some(0), counts_arrival: false };
            dir.create_log(log.id(), LogConfig { retention, ..LogConfig::default() }).unwrap();
            dir.checkpoint().unwrap();
            dir.apply_retention().unwrap();
            assert_eq!(log.local_log_start_offset(), 1);
        },
    ];
    for (delete, crashes) in deletions.into_iter().flat_map(|delete| [(delete, false), (delete, true)]) {
        let (disk, dir, log) = with_secret(64 * KIB);
        delete(&dir, &log);
        let _restarted = crashes.then(|| {
            dir.checkpoint().unwrap();
            disk.kill();
            start(&disk, 64 * KIB)
        });
        assert!(has_secret(&disk) && time_to_wipe(&disk) < Duration::from_secs(3));
    }
}

#[sim::test]
fn steady_deletions_cause_two_wipes_in_a_minute() {
    let (disk, _dir, log) = with_secret(64 * KIB);
    for seconds in [1..=2, 29..=30, 29..=30] {
        assert!(append(&log, SECRET, 1));
        log.delete_records(-1).unwrap();
        assert!(seconds.contains(&time_to_wipe(&disk).as_secs()));
    }
}
