//! The tail keeps only the records that its readers need.

use std::path::Path;
use std::sync::Arc;

use host::sim::SimDisk;
use storage::{Log, LogConfig, LogDir, LogDirOptions};

use crate::support::*;

/// The appends go straight to their segment, or through the journal.
const LARGE_WRITE_BYTES: [usize; 2] = [1, usize::MAX];

/// The tail holds 39 batches, and releases batches from 10 on.
fn open_log(large_write_bytes: usize) -> (Arc<LogDir>, Arc<Log>) {
    let large_write_bytes = Some(large_write_bytes);
    let options = LogDirOptions { tail_bytes_max: 400_000, large_write_bytes, ..LogDirOptions::default() };
    let (dir, _) = LogDir::open(host(&SimDisk::new(), 1), Path::new(DIR), options).expect("the disk is empty");
    let log = dir.lead_log(&id("t", 0), LogConfig::default()).expect("the log is new");
    (dir, log)
}

/// Appends batches of one record. Returns the first offset in memory after a checkpoint.
fn memory_start_after(dir: &LogDir, log: &Arc<Log>, batches: u64) -> i64 {
    for number in 0..batches {
        let appended = log.append(batch(number, 1, 10_000), info()).expect("the log leads");
        appended.position.wait().expect("the disk works");
    }
    dir.checkpoint().expect("the disk works");
    log.memory_start().0
}

#[sim::test]
fn without_readers_only_a_small_tail_stays_in_memory() {
    for (dir, log) in LARGE_WRITE_BYTES.map(open_log) {
        assert_eq!(memory_start_after(&dir, &log, 5), 0);
        assert_eq!(memory_start_after(&dir, &log, 25), 30);
        assert_eq!((dir.usage().tail_used, read_all(&log, 0).len()), (0, 30));
    }
}

#[sim::test]
fn the_tail_starts_at_the_slowest_reader_until_that_reader_leaves() {
    for (dir, log) in LARGE_WRITE_BYTES.map(open_log) {
        log.note_reader("first", 3);
        log.note_reader("second", 8);
        assert_eq!(memory_start_after(&dir, &log, 30), 3);
        log.note_reader("first", 30);
        assert_eq!(memory_start_after(&dir, &log, 0), 8);
        let (records, keys) = (read_all(&log, 8), log.keys_before(30, 20));
        wait_until("the idle log releases its tail", || dir.usage().tail_used == 0);
        assert_eq!(read_all(&log, 8), records);
        assert_eq!((keys.len(), log.keys_before(30, 20).len()), (20, 20));
        assert_eq!(memory_start_after(&dir, &log, 20), 30, "the reader at the end has not left");
    }
}

#[sim::test]
fn the_tail_keeps_the_records_that_an_in_sync_follower_lacks() {
    for (dir, log) in LARGE_WRITE_BYTES.map(open_log) {
        log.lead_followers(info().leader_epoch).unwrap();
        assert_eq!(memory_start_after(&dir, &log, 30), 0);
        log.raise_high_watermark(12);
        assert_eq!(memory_start_after(&dir, &log, 0), 12);
    }
}

#[sim::test]
fn a_reader_cannot_hold_more_than_the_limit() {
    for (dir, log) in LARGE_WRITE_BYTES.map(open_log) {
        log.note_reader("stuck", 0);
        assert!(memory_start_after(&dir, &log, 50) > 10);
    }
}
