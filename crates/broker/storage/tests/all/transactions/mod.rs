//! Checks aborted transactions and the last stable offset against the batches of the log, on a simulated disk. The
//! results must not depend on power failures, failed flushes, clean shutdowns or kills.

mod next_message;
mod read_committed;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode, Random};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchHeader, end_txn_marker, read_end_txn};
use storage::files::names;
use storage::producers::TransactionalWrite;
use storage::{AbortedTransaction, AppendInfo, Log, LogConfig, LogDir, Origin};

use crate::support::*;

const PRODUCERS: u64 = 4;

/// The transactions in the batches of a log.
#[derive(Debug, Default, PartialEq)]
struct Transactions {
    /// Producer id, first offset, and offset of the marker.
    aborted: Vec<(i64, i64, i64)>,
    /// First offset of the oldest open transaction.
    first_open: Option<i64>,
}

fn by_scanning(batches: &[(i64, Bytes)]) -> Transactions {
    let mut open = BTreeMap::new();
    let mut aborted = Vec::new();
    for (_, bytes) in batches {
        let header = BatchHeader::parse(bytes).expect("every batch has a header");
        match read_end_txn(bytes).expect("a marker can be read") {
            Some(marker) => {
                let first = open.remove(&header.producer_id);
                let entry = first.map(|first| (header.producer_id, first, header.last_offset()));
                aborted.extend(entry.filter(|_| !marker.committed));
            }
            None if header.is_transactional() => {
                open.entry(header.producer_id).or_insert(header.base_offset);
            }
            None => {}
        }
    }
    Transactions { aborted, first_open: open.into_values().min() }
}

fn check(log: &Log, context: &str) {
    aborted::check_hidden_records(log, context);
    let batches = read_all(log, 0);
    let expected = by_scanning(&batches);
    let end = log.log_end_offset();
    let triple = |entry: AbortedTransaction| (entry.producer_id, entry.first_offset, entry.last_offset);
    let found_between =
        |from, to| -> Vec<_> { log.aborted_transactions(from, to).expect(context).into_iter().map(triple).collect() };
    assert_eq!(found_between(0, i64::MAX), expected.aborted, "{context}");
    for from in (0..end).step_by(7) {
        let to = from + 9;
        let overlapping = expected.aborted.iter().filter(|(_, first, last)| *last >= from && *first < to);
        let overlapping: Vec<_> = overlapping.copied().collect();
        // Until an index without a checksum is rebuilt, the entries omit the records below `from`.
        wait_until(&format!("{context}: the entries from {from} to {to} are whole"), || {
            found_between(from, to) == overlapping
        });
    }
    let stable = expected.first_open.unwrap_or(end).min(log.high_watermark());
    assert_eq!(log.last_stable_offset(), stable, "{context}");
}

/// Writes transactions with correct sequence numbers and epochs.
struct Writers {
    sequences: [i32; PRODUCERS as usize],
    open: [bool; PRODUCERS as usize],
}

impl Writers {
    /// Continues after the last batches of the log.
    fn of(log: &Log) -> Writers {
        let mut writers = Writers { sequences: [0; 4], open: [false; 4] };
        for producer in log.producers() {
            let place = usize::try_from(producer.producer_id).expect("an id is not negative");
            writers.sequences[place] = producer.last_sequence + 1;
            writers.open[place] = producer.current_txn_first_offset >= 0;
        }
        writers
    }

    /// Returns the next batch: records or the marker of a transaction, or sometimes other records.
    fn next(&mut self, random: &SeededRandom) -> (Bytes, Origin) {
        let producer = random.below(PRODUCERS);
        let place = producer as usize;
        let id = i64::try_from(producer).expect("a small number");
        if self.open[place] && random.below(3) == 0 {
            self.open[place] = false;
            return (end_txn_marker(NOW_MS, id, 0, random.below(2) == 0, 1), Origin::Coordinator);
        }
        if random.below(6) == 0 {
            return (batch(random.next_u64(), 1, 200), Origin::Client);
        }
        self.open[place] = true;
        let records = 1 + i32::try_from(random.below(3)).expect("a small number");
        let mut builder = BatchBuilder::new(0, Compression::None);
        builder = builder.producer(id, 0, self.sequences[place]).transactional();
        for _ in 0..records {
            builder.push(NOW_MS, None, Some(&[b'.'; 150]), &[]);
        }
        self.sequences[place] += records;
        (builder.build(), Origin::Client)
    }
}

fn open_log(dir: &LogDir) -> Arc<Log> {
    dir.lead_log(&id("t", 0), small_segments()).expect("the disk works")
}

/// Appends batches until the disk fails.
fn append_many(dir: &LogDir, random: &SeededRandom, appends: usize) {
    let Ok(log) = dir.lead_log(&id("t", 0), small_segments()) else { return };
    let mut writers = Writers::of(&log);
    for number in 0..appends {
        let (bytes, origin) = writers.next(random);
        let Ok(appended) = log.append(bytes, AppendInfo { origin, ..info() }) else { return };
        if number % 5 == 0 && appended.pending.wait().is_err() {
            return;
        }
    }
}

/// Opens the log several times, and ends each run with a power failure, a clean shutdown or a kill.
fn run_and_crash(seed: u64, cut: u64) {
    let disk = SimDisk::new();
    let random = SeededRandom::new(seed);
    for run in 0..4 {
        let context = format!("seed {seed}, cut {cut}, run {run}");
        disk.cut_power_after(cut + random.below(60), random.below(9_000) as usize);
        if let Ok((dir, _)) = open(&disk, random.next_u64()) {
            append_many(&dir, &random, 120);
        }
        disk.lose_power(&random);
        let (dir, _) = open(&disk, random.next_u64()).expect(&context);
        check(&open_log(&dir), &context);
        disk.kill();
        drop(dir);
        let (dir, _) = open(&disk, random.next_u64()).expect(&context);
        check(&open_log(&dir), &context);
        if random.below(2) == 0 {
            dir.close().expect(&context);
        }
        disk.kill();
    }
}

#[test]
fn aborted_transactions_are_known_after_a_power_failure_at_any_change_of_the_disk() {
    for seed in seeds("CRASHES", 0..160) {
        // The factor spreads the first seeds over all changes.
        sim::Schedule::run(seed, 8, || run_and_crash(seed, seed * 37 % 160));
    }
}

#[sim::test]
fn aborted_transactions_are_known_while_they_move_from_memory_to_the_index() {
    let disk = SimDisk::new();
    let random = SeededRandom::new(7);
    let (dir, _) = open(&disk, 1).expect("the disk works");
    let log = open_log(&dir);
    let mut writers = Writers::of(&log);
    for number in 0..400 {
        let (bytes, origin) = writers.next(&random);
        let appended = log.append(bytes, AppendInfo { origin, ..info() }).expect("the disk works");
        appended.pending.wait().expect("the disk works");
        if number % 50 == 0 {
            dir.checkpoint().expect("the disk works");
        }
        if number % 20 == 0 {
            check(&log, &format!("after {number}"));
        }
    }
    dir.close().expect("the disk works");
    let (dir, report) = open(&disk, 2).expect("the disk works");
    assert!(report.clean);
    check(&open_log(&dir), "after a clean shutdown");
}

#[sim::test]
fn aborted_transactions_are_known_after_a_crash_with_a_damaged_offset_index() {
    let disk = SimDisk::new();
    let random = SeededRandom::new(11);
    let (dir, _) = open(&disk, 1).expect("the disk works");
    let log = dir.lead_log(&id("t", 0), LogConfig::default()).expect("the disk works");
    let mut writers = Writers::of(&log);
    for _ in 0..100 {
        let (bytes, origin) = writers.next(&random);
        let appended = log.append(bytes, AppendInfo { origin, ..info() }).expect("the disk works");
        appended.pending.wait().expect("the disk works");
    }
    dir.checkpoint().expect("the disk works");
    let path = log.dir().join(names::of_offset(0, names::OFFSET_INDEX));
    disk.kill();
    // An entry for offset 1 with a position at which no batch starts.
    let index = disk.process().open(&path, OpenMode::ReadWrite).expect("a file");
    index.set_len(0).and_then(|()| index.write_all_at(&[0, 0, 0, 1, 0, 0, 0, 3], 0)).expect("the disk works");
    let (dir, _) = open(&disk, 2).expect("the disk works");
    let log = dir.log(&id("t", 0).topic_partition()).expect("it exists");
    assert!(!log.aborted_transactions(0, i64::MAX).expect("the disk works").is_empty());
    check(&log, "with a damaged index");
}

fn first_batch_of_epoch(epoch: i16) -> Bytes {
    BatchBuilder::new(0, Compression::None)
        .producer(1, epoch, 0)
        .transactional()
        .append(NOW_MS, None, None, &[])
        .build()
}

/// KAFKA-9807
#[test]
fn a_concurrent_reader_never_passes_an_open_transaction() {
    let run = |seed| {
        let host = scheduled_host(&SimDisk::new(), seed);
        let (dir, _) = LogDir::open(host, DIR.as_ref(), small_options()).expect("the disk works");
        let config = LogConfig { ack_from_memory: seed % 2 == 0, ..small_segments() };
        let log = dir.lead_log(&id("t", 0), config).expect("the disk works");
        let same = log.clone();
        let append = move || drop(same.append(first_batch_of_epoch(0), info()).expect("the disk works"));
        let writer = host::threads::spawn("writer", append).expect("a thread");
        for _ in 0..200 {
            // The lock of the log end offset lets the schedule switch threads.
            let end = log.log_end_offset();
            assert_eq!(log.last_stable_offset(), 0, "seed {seed}, log end offset {end}");
        }
        writer.join().expect("the append succeeds");
    };
    for seed in 0..60 {
        sim::Schedule::run(seed, 2, || run(seed));
    }
}

#[sim::test]
fn a_log_accepts_a_transaction_only_between_its_verification_and_its_marker() {
    let (dir, _) = open(&SimDisk::new(), 1).expect("the disk works");
    let log = open_log(&dir);
    let accepts = |bytes: Bytes, origin| log.append(bytes, AppendInfo { origin, ..info() }).is_ok();
    let write = TransactionalWrite { producer_id: 1, epoch: 0, sequence: 0, is_v2: true };
    let guard = log.begin_verification(write, NOW_MS).expect("a new producer");
    assert!(!accepts(first_batch_of_epoch(0), Origin::Transaction(None)));
    assert!(accepts(first_batch_of_epoch(0), Origin::Transaction(guard)));
    assert_eq!(log.begin_verification(write, NOW_MS), Ok(None));
    assert!(log.check_marker(&end_txn_marker(NOW_MS, 1, 0, true, 0), true).is_err());
    assert!(accepts(end_txn_marker(NOW_MS, 1, 1, true, 0), Origin::Marker { is_v2: true }));
    assert!(log.check_guard(1, 1, guard).is_err());
}
