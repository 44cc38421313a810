//! The tails keep the last bytes that their log directory has received.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::SimDisk;
use storage::{Log, LogConfig, LogDir, LogDirOptions};

use crate::support::*;

/// The appends go straight to their segment, or through the journal.
const LARGE_WRITE_BYTES: [usize; 2] = [1, usize::MAX];
/// Holds 39 batches of 10,000 bytes.
const WINDOW_BYTES: usize = 400_000;

fn open_dir(disk: &SimDisk, large_write_bytes: usize) -> Arc<LogDir> {
    let options = LogDirOptions {
        tail_bytes_max: WINDOW_BYTES,
        large_write_bytes: Some(large_write_bytes),
        checkpoint_interval: Duration::from_secs(3600),
        ..LogDirOptions::default()
    };
    LogDir::open(host(disk, 1), Path::new(DIR), options).expect("the disk is empty").0
}

fn lead(dir: &Arc<LogDir>, partition: i32, ack_from_memory: bool) -> Arc<Log> {
    dir.lead_log(&id("t", partition), LogConfig { ack_from_memory, ..LogConfig::default() }).expect("the log is new")
}

/// Appends a batch of one record.
fn append_one(log: &Arc<Log>, bytes: usize) {
    log.append(batch(0, 1, bytes), info()).expect("the log leads").pending.wait().expect("the disk works");
}

#[sim::test]
fn a_reader_that_keeps_up_finds_each_record_in_the_tail() {
    for (large_write_bytes, ack_from_memory) in [(1, false), (1, true), (usize::MAX, false)] {
        let dir = open_dir(&SimDisk::new(), large_write_bytes);
        let log = lead(&dir, 0, ack_from_memory);
        for offset in 0..100 {
            append_one(&log, 10_000);
            assert!(!log.is_cold((offset - 30).max(0)));
        }
        dir.checkpoint().unwrap();
        assert_eq!((log.memory_start().0, read_all(&log, 0).len()), (61, 100));
        assert_eq!(log.keys_before(70, 20).len(), 20);
    }
}

/// Each batch of the quiet log could hold a whole frame of the busy log.
#[sim::test]
fn the_batches_of_a_quiet_log_leave_with_those_of_the_same_age() {
    for large_write_bytes in LARGE_WRITE_BYTES {
        let dir = open_dir(&SimDisk::new(), large_write_bytes);
        let quiet = lead(&dir, 0, false);
        let busy = lead(&dir, 1, false);
        // No follower fetches, so the high watermark stays at 0.
        quiet.lead_followers(info().leader_epoch).unwrap();
        for _ in 0..20 {
            append_one(&quiet, 2_000);
            append_one(&busy, 100_000);
            dir.checkpoint().unwrap();
        }
        assert_eq!((quiet.memory_start().0, busy.memory_start().0), (17, 17));
        append_one(&busy, WINDOW_BYTES);
        dir.checkpoint().unwrap();
        assert_eq!(dir.usage().tail_used, 0);
    }
}

#[sim::test]
fn an_idle_log_loses_each_batch_when_the_window_passes_it() {
    for large_write_bytes in LARGE_WRITE_BYTES {
        let dir = open_dir(&SimDisk::new(), large_write_bytes);
        let [idle, busy] = [0, 1].map(|partition| lead(&dir, partition, false));
        for _ in 0..3 {
            append_one(&idle, 100_000);
        }
        dir.checkpoint().unwrap();

        let memory_starts = [(); 4].map(|()| {
            append_one(&busy, 95_000);
            dir.checkpoint().unwrap();
            idle.memory_start().0
        });
        assert_eq!(memory_starts, [0, 1, 2, 3]);
    }
}

#[sim::test]
fn large_appends_to_many_logs_leave_while_a_checkpoint_hangs() {
    for ack_from_memory in [false, true] {
        let disk = SimDisk::new();
        let dir = open_dir(&disk, 1);
        let logs = Vec::from_iter((0..40).map(|partition| lead(&dir, partition, ack_from_memory)));
        let _hold = disk.hold_writes("recovery-point");
        for log in &logs {
            append_one(log, 300_000);
            assert!(dir.usage().tail_used < 10_000_000);
        }
    }
}
