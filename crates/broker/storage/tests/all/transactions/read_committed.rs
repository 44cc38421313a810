//! A consumer with `isolation.level=read_committed` reads while the log changes.
//! Each key says whether its transaction commits.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use host::Host;
use host::sim::SimDisk;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, Batches, end_txn_marker, records};
use storage::{
    AppendInfo, Cleaner, CleanerSettings, CompactionRules, Log, LogConfig, LogDir, Origin, ReadLimit, ReadRequest,
};

use crate::support::*;

const ROUNDS: i32 = 12;

fn config() -> LogConfig {
    let compaction = CompactionRules { min_cleanable_dirty_ratio: 0.0, ..CompactionRules::default() };
    LogConfig { compacted: true, compaction, segment_bytes: 500, file_delete_delay_ms: 0, ..small_segments() }
}

fn open_on(host: &Host) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, _) = LogDir::open(host.clone(), DIR.as_ref(), small_options()).expect("the disk works");
    let log = dir.create_log(&id("t", 0), config()).expect("the disk works");
    (dir, log)
}

/// Each round takes four offsets: a record that aborts, a record that commits, and their markers.
fn fill(log: &Arc<Log>) {
    log.become_leader(info().leader_epoch).expect("the epoch is the first");
    for round in 0..ROUNDS {
        let record = |producer_id, outcome| {
            let builder = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, round).transactional();
            builder.append(NOW_MS, Some(format!("{outcome} {round}").as_bytes()), Some(b"value"), &[]).build()
        };
        let marker = |producer_id, committed| end_txn_marker(NOW_MS, producer_id, 0, committed, 0);
        for batch in [record(1, "abort"), record(2, "commit"), marker(1, false), marker(2, true)] {
            log.append(batch, AppendInfo { origin: Origin::Coordinator, ..info() })
                .expect("the disk works")
                .pending
                .wait()
                .expect("the disk works");
        }
    }
}

/// Fetches once. Returns the number of delivered records and the next offset.
fn fetch(log: &Log, offset: i64) -> Option<(usize, i64)> {
    let request = ReadRequest { offset, max_bytes: 300, min_one_batch: true, up_to: ReadLimit::LastStable };
    let (slice, aborted) = log.read_with_aborted(request).ok()?;
    let next_offset = slice.end_offset()?;
    let bytes = bytes_of(slice.data).ok()?;
    let batches: Vec<_> = Batches::new(&bytes).flatten().map(|(_, batch)| bytes.slice_ref(batch)).collect();
    let hidden = aborted::hidden_by(aborted, &batches);
    let is_delivered = |batch: &&Bytes| !header(batch).is_control() && !hidden.contains(&header(batch).base_offset);
    let mut delivered = 0;
    for batch in batches.iter().filter(is_delivered) {
        for record in records(batch, usize::MAX).expect("the batch is valid").flatten() {
            assert!(record.key.is_some_and(|key| key.starts_with(b"commit")), "aborted read at offset {offset}");
            delivered += 1;
        }
    }
    Some((delivered, next_offset))
}

/// Returns the number of records that a consumer receives from the whole log.
fn consume(log: &Log) -> usize {
    let fetches = std::iter::successors(fetch(log, log.local_log_start_offset()), |(_, next)| fetch(log, *next));
    fetches.map(|(delivered, _)| delivered).sum()
}

/// Restarts a filled log as a follower with this high watermark.
fn restarted(host: &Host, high_watermark: i64) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = open_on(host);
    fill(&log);
    dir.close().expect("the disk works");
    host.disk.remove_file(&dir.path().join("replication-offset-checkpoint")).expect("a clean shutdown writes it");
    drop((dir, log));
    let (dir, log) = open_on(host);
    log.update_config(config());
    log.become_follower(info().leader_epoch).expect("the epoch is the first");
    log.raise_high_watermark(high_watermark);
    (dir, log)
}

/// Fetches the first records while `change` runs, in many schedules.
/// Afterwards the log must deliver `expected` records.
fn race(high_watermark: i64, expected: usize, change: fn(&Host, &Arc<LogDir>, &Arc<Log>)) {
    let run = |seed| {
        let host = scheduled_host(&SimDisk::new(), seed);
        let (dir, log) = restarted(&host, high_watermark);
        let same = log.clone();
        let is_done = Arc::new(AtomicBool::new(false));
        let has_changed = is_done.clone();
        let read = move || {
            for _ in (0..2_000).take_while(|_| !has_changed.load(Ordering::Relaxed)) {
                _ = fetch(&same, 0);
            }
        };
        let reader = host::threads::spawn("reader", read).expect("a thread");
        change(&host, &dir, &log);
        is_done.store(true, Ordering::Relaxed);
        reader.join().expect("the reader receives no aborted record");
        assert_eq!(consume(&log), expected, "seed {seed}");
        aborted::check_hidden_records(&log, &format!("seed {seed}"));
    };
    for seed in seeds("RACES", 0..40) {
        sim::Schedule::run(seed, 4 << (seed % 8), || run(seed));
    }
}

#[test]
fn aborted_records_stay_hidden_while_their_segments_are_deleted() {
    race(48, 6, |_, _, log| log.advance_log_start(23).expect("the disk works"));
}

#[test]
fn aborted_records_stay_hidden_while_their_segments_are_compacted() {
    race(48, 12, |host, dir, _| {
        let cleaner = Cleaner::new(host.clone(), vec![dir.clone()], CleanerSettings::default);
        cleaner.clean_filthiest().expect("the log is dirty");
    });
}

/// A restart forgets that the marker is above the high watermark.
#[test]
fn aborted_records_stay_hidden_while_a_follower_truncates_their_marker() {
    race(2, 0, |_, _, log| log.truncate(2, info().leader_epoch).expect("the disk works"));
}

#[sim::test]
fn the_last_stable_offset_follows_the_high_watermark_after_a_restart_and_a_truncation() {
    let (_dir, log) = restarted(&host(&SimDisk::new(), 1), 0);
    log.truncate(4, info().leader_epoch).unwrap();
    log.lead_followers(info().leader_epoch + 1).unwrap();
    log.raise_high_watermark(4);
    assert_eq!((log.last_stable_offset(), consume(&log)), (4, 1));
}

#[sim::test]
fn a_read_from_memory_does_not_need_the_transaction_index() {
    let disk = SimDisk::new();
    let (dir, log) = open_on(&host(&disk, 1));
    fill(&log);
    dir.checkpoint().unwrap();
    assert!(!log.is_cold(0));
    disk.fail_reads(".txnindex", ErrorKind::Other);
    assert_eq!(consume(&log), 12);
}
