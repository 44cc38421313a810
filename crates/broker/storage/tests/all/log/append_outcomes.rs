//! The disk becomes full during appends. A log keeps exactly the appends that it has acknowledged.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::sim::{DiskSpeed, SeededRandom, SimDisk};
use host::threads::{self, Mutex};
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchHeader, end_txn_marker};
use sim::Schedule;
use storage::{AppendError, AppendInfo, Log, LogDir, LogDirOptions, Origin, PendingAppend};

use crate::support::*;

/// The source of the appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Producer,
    /// Each batch of a producer is followed by an abort marker.
    Transactions,
    /// The log is a follower.
    Leader,
}

/// A log, and the outcomes of its appends.
struct Appends {
    seed: u64,
    source: Source,
    options: LogDirOptions,
    disk: SimDisk,
    dir: Arc<LogDir>,
    log: Arc<Log>,
    /// Number of calls, which makes each batch unique.
    calls: i64,
    accepted: usize,
    /// The checksum of each accepted batch, and whether the log has acknowledged it.
    outcomes: Arc<Mutex<Vec<(u32, bool)>>>,
}

fn header(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).expect("a batch has a header")
}

fn open_dir(disk: &SimDisk, options: &LogDirOptions) -> Arc<LogDir> {
    LogDir::open(scheduled_host(disk, 1), DIR.as_ref(), options.clone()).expect("the disk works").0
}

impl Appends {
    fn new(seed: u64, options: LogDirOptions) -> Appends {
        let source = [Source::Producer, Source::Transactions, Source::Leader][seed as usize % 3];
        let disk = SimDisk::new();
        let dir = open_dir(&disk, &options);
        let log = dir.lead_log(&id("t", 0), small_segments()).expect("the disk works");
        if source == Source::Leader {
            log.become_follower(info().leader_epoch).expect("the epoch is current");
        }
        Appends { seed, source, options, disk, dir, log, calls: 0, accepted: 0, outcomes: Arc::default() }
    }

    fn next_batch(&mut self, value_bytes: usize) -> Bytes {
        self.calls += 1;
        let offset = if self.source == Source::Leader { self.log.log_end_offset() } else { 0 };
        let builder = BatchBuilder::new(offset, Compression::None).leader_epoch(info().leader_epoch);
        let builder = match self.source {
            Source::Transactions if self.calls % 2 == 0 => return end_txn_marker(NOW_MS, self.calls - 1, 0, false, 1),
            Source::Transactions => builder.producer(self.calls, 0, 0).transactional(),
            _ => builder,
        };
        builder.append(NOW_MS, Some(&self.calls.to_be_bytes()), Some(&vec![1; value_bytes]), &[]).build()
    }

    fn append(&mut self, value_bytes: usize) -> Result<PendingAppend, AppendError> {
        let batch = self.next_batch(value_bytes);
        let header = header(&batch);
        let origin = if header.is_control() { Origin::Coordinator } else { Origin::Client };
        let pending = match self.source {
            Source::Leader => self.log.append_fetched(batch, info().leader_epoch)?,
            _ => self.log.append(batch, AppendInfo { origin, ..info() })?.pending,
        };
        self.accepted += 1;
        let outcomes = self.outcomes.clone();
        pending.when_acknowledged(Box::new(move |outcome| outcomes.lock().push((header.crc, outcome.is_ok()))));
        Ok(pending)
    }

    /// Frees the disk, and waits until the log acknowledges an append again.
    fn heal(&mut self) {
        self.disk.heal();
        let is_acknowledged = (0..1_000).any(|_| {
            threads::sleep(Duration::from_millis(10));
            self.append(100).is_ok_and(|pending| pending.wait().is_ok())
        });
        assert!(is_acknowledged, "seed {}: appends still fail", self.seed);
    }

    /// Compares the log with the outcomes, before and after a power failure.
    fn check(self) {
        let Appends { seed, source, options, disk, dir, log, accepted, outcomes, .. } = self;
        while outcomes.lock().len() < accepted {
            threads::sleep(Duration::from_millis(1));
        }
        let mut acknowledged: Vec<u32> = outcomes.lock().iter().filter(|(_, ok)| *ok).map(|(crc, _)| *crc).collect();
        acknowledged.sort_unstable();
        check_log(&log, &acknowledged, &format!("seed {seed}, {source:?}"));
        disk.lose_power(&SeededRandom::new(seed));
        drop((log, dir));
        let dir = open_dir(&disk, &options);
        let log = dir.log(&id("t", 0).topic_partition()).expect("it has records");
        check_log(&log, &acknowledged, &format!("seed {seed}, {source:?}, after a power failure"));
    }
}

fn check_log(log: &Log, acknowledged: &[u32], context: &str) {
    let headers: Vec<BatchHeader> = read_all(log, 0).iter().map(|(_, batch)| header(batch)).collect();
    let mut stored: Vec<u32> = headers.iter().map(|header| header.crc).collect();
    stored.sort_unstable();
    assert!(stored == acknowledged, "{context}: {} batches, {} acknowledged", stored.len(), acknowledged.len());
    let ends_records = |pair: &&[BatchHeader]| pair[1].is_control() && pair[0].producer_id == pair[1].producer_id;
    let markers: Vec<i64> = headers.windows(2).filter(ends_records).map(|pair| pair[1].base_offset).collect();
    let aborted = log.aborted_transactions(0, i64::MAX).expect(context);
    assert_eq!(aborted.iter().map(|entry| entry.last_offset).collect::<Vec<_>>(), markers, "{context}");
}

#[test]
fn appends_fail_without_a_loss_when_the_ring_is_full_and_segments_cannot_be_written() {
    for seed in seeds("RUNS", 0..120) {
        Schedule::run(seed, 2, || {
            let mut appends = Appends::new(seed, LogDirOptions { journal_bytes_max: 0, ..small_options() });
            appends.disk.fail_writes(".log", ErrorKind::StorageFull);
            let error = std::iter::repeat_with(|| appends.append(5_000)).find_map(Result::err).unwrap();
            assert_eq!(error.code(), ErrorCode::KafkaStorageError, "seed {seed}");
            appends.heal();
            appends.check();
        });
    }
}

#[test]
fn a_disk_that_becomes_full_while_the_journal_stalls_keeps_the_queued_appends() {
    for seed in seeds("RUNS", 0..60) {
        Schedule::run(seed, 2, || {
            let options = LogDirOptions { journal_bytes_min: 512 * 1024, ..journal_options() };
            let mut appends = Appends::new(seed, options);
            appends.append(100).unwrap().wait().unwrap();
            appends.disk.fail_writes(".log", ErrorKind::StorageFull);
            let stall = appends.disk.hold_writes("yeoul.journal");
            let dir = appends.dir.clone();
            let checkpoint = threads::spawn("checkpoint", move || drop(dir.checkpoint())).unwrap();
            while appends.append(100).is_ok() {}
            // The destage thread tries again after a second of simulated time.
            threads::sleep(Duration::from_millis(1_100));
            drop(stall);
            checkpoint.join().unwrap();
            appends.heal();
            appends.check();
        });
    }
}

#[test]
fn large_and_small_appends_have_one_outcome_on_a_disk_that_is_full_now_and_then() {
    for seed in seeds("RUNS", 0..60) {
        Schedule::run(seed, 2, || {
            let random = SeededRandom::new(seed);
            let large_write_bytes = Some(3_000 + random.below(30_000) as usize);
            let mut appends =
                Appends::new(seed, LogDirOptions { large_write_bytes, journal_bytes_max: 0, ..small_options() });
            let flush = Duration::from_micros(random.below(2_000));
            appends.disk.set_speed(DiskSpeed { write_bytes_per_second: Some(50_000_000), flush });
            for _ in 0..3 {
                appends.disk.fail_writes(".log", ErrorKind::StorageFull);
                // Space can return before the journal or the log knows that the disk was full.
                for _ in 0..random.below(40) {
                    let _ = appends.append(200 + random.below(5_000) as usize);
                    threads::sleep(Duration::from_micros(random.below(2) * random.below(1_500)));
                }
                appends.heal();
            }
            appends.check();
        });
    }
}
