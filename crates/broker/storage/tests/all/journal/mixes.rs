//! Writes random mixes of small and large records to a small journal, with power failures in between. The journal must
//! accept every record, and no acknowledged record may be lost.
//!
//! `tests/nightly` runs more mixes: `JOURNAL_MIXES` is their number, and `SEED` the first random seed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::Random;
use host::sim::{SeededRandom, SimDisk, variable};
use host::threads::channel;
use sim::Schedule;
use storage::{AppendError, Log, LogConfig, LogDir, LogDirOptions};

use crate::support::*;

const LOGS: usize = 2;
/// Longer than the slowest machine needs for one mix.
const PATIENCE: Duration = Duration::from_secs(300);

/// The parameters of a mix.
struct Mix {
    appends: u64,
    /// Size of the largest record in bytes.
    record_bytes_max: u64,
    options: LogDirOptions,
}

/// An appended batch, with the size of its only record.
#[derive(Clone, Copy, Debug)]
struct Sent {
    log: usize,
    number: u64,
    record_bytes: usize,
    base_offset: i64,
}

/// Returns the default options, except that the journal writes appends of any size.
fn default_options() -> LogDirOptions {
    LogDirOptions { large_write_bytes: Some(usize::MAX), ..LogDirOptions::default() }
}

fn config(record_bytes_max: u64) -> LogConfig {
    let batch_bytes_max = record_bytes_max as u32 + 1_000;
    LogConfig { batch_bytes_max, segment_bytes: 4 * batch_bytes_max, ..LogConfig::default() }
}

fn logs(dir: &LogDir, mix: &Mix) -> Vec<Arc<Log>> {
    let create = |partition| dir.lead_log(&id("t", partition), config(mix.record_bytes_max));
    (0..LOGS as i32).map(|partition| create(partition).expect("the disk works")).collect()
}

/// Returns a size that is slightly below or above the ring, half of it, or its free space.
fn record_bytes(dir: &LogDir, mix: &Mix, random: &SeededRandom) -> usize {
    let usage = dir.usage();
    let free = usage.journal_capacity.saturating_sub(usage.journal_used);
    let sizes = [usage.journal_capacity, usage.journal_capacity / 2, free, free / 2, 100, mix.record_bytes_max];
    let size = sizes[random.below(sizes.len() as u64) as usize] + random.below(9_000);
    size.saturating_sub(4_500).clamp(1, mix.record_bytes_max) as usize
}

/// Appends the records of a mix. Returns all but the last few, after they were acknowledged.
fn append(dir: &LogDir, mix: &Mix, random: &SeededRandom, context: &str) -> Vec<Sent> {
    let logs = logs(dir, mix);
    let (sender, acknowledged) = channel();
    let unanswered = random.below(4);
    for number in 0..mix.appends {
        let log = random.below(LOGS as u64) as usize;
        let record_bytes = record_bytes(dir, mix, random);
        let number = random.next_u64() ^ number;
        let appended = logs[log].append(batch(number, 1, record_bytes), info()).expect(context);
        let sent = Sent { log, number, record_bytes, base_offset: appended.base_offset };
        let sender = sender.clone();
        let answer = move |result: Result<(), _>| drop(sender.send((sent, result)));
        appended.pending.when_acknowledged(Box::new(answer));
    }
    let wait = |number| {
        let answer = acknowledged.recv_timeout(PATIENCE);
        let (sent, result) = answer.unwrap_or_else(|_| panic!("{context}: result {number} is missing"));
        result.expect(context);
        sent
    };
    (0..mix.appends - unanswered).map(wait).collect()
}

fn check(dir: &LogDir, sent: &[Sent], context: &str) {
    let logs = (0..LOGS as i32).map(|partition| dir.log(&id("t", partition).topic_partition()));
    let found: Vec<_> = logs.map(|log| log.map(|log| read_all(&log, 0)).unwrap_or_default()).collect();
    for sent in sent {
        let stored = found[sent.log].iter().find(|(base_offset, _)| *base_offset == sent.base_offset);
        let (_, bytes) = stored.unwrap_or_else(|| panic!("{context}: {sent:?} is lost"));
        let is_whole = content(bytes) == content(&batch(sent.number, 1, sent.record_bytes));
        assert!(is_whole, "{context}: {sent:?} is damaged");
    }
}

/// Opens the log directory several times, and ends each run with a power failure.
fn run(mix: &Mix, seed: u64) {
    let disk = SimDisk::new();
    let random = SeededRandom::new(seed);
    let mut acknowledged = Vec::new();
    for run in 0..3 {
        let context = format!("seed {seed}, run {run}");
        let opened = LogDir::open(host(&disk, random.next_u64()), Path::new(DIR), mix.options.clone());
        let (dir, _) = opened.expect(&context);
        check(&dir, &acknowledged, &context);
        if run < 2 {
            acknowledged.extend(append(&dir, mix, &random, &context));
        }
        disk.lose_power(&random);
    }
}

#[test]
fn a_small_journal_accepts_records_of_all_sizes_and_loses_none() {
    let options = LogDirOptions { journal_bytes_max: 0, ..journal_options() };
    let mix = Mix { appends: 12, record_bytes_max: 2 * 1024 * 1024 - 200, options };
    for seed in seeds("JOURNAL_MIXES", 0..30) {
        Schedule::run(seed, 8, || run(&mix, seed));
    }
}

#[test]
fn the_journal_accepts_records_that_are_much_larger_than_itself() {
    let is_nightly = std::env::var_os("JOURNAL_MIXES").is_some();
    let record_bytes_max = if is_nightly { 100_000_000 } else { 20_000_000 };
    let mix = Mix { appends: 5, record_bytes_max, options: default_options() };
    let seed = variable("SEED").unwrap_or(1);
    Schedule::run(seed, 8, || run(&mix, seed));
}

#[sim::test]
fn a_record_that_is_larger_than_the_journal_does_not_block_later_ones() {
    let disk = SimDisk::new();
    let (dir, _) = LogDir::open(host(&disk, 1), Path::new(DIR), default_options()).unwrap();
    let log = dir.lead_log(&id("t", 0), config(15_000_000)).unwrap();
    for (number, record_bytes) in [900_000, 900_000, 900_000, 10_000_000, 100].into_iter().enumerate() {
        let appended = log.append(batch(number as u64, 1, record_bytes), info()).unwrap();
        let (sender, answer) = channel();
        appended.pending.when_acknowledged(Box::new(move |result| drop(sender.send(result))));
        let answer = answer.recv_timeout(PATIENCE);
        assert!(matches!(answer, Ok(Ok(()))), "record {number} of {record_bytes} bytes: {answer:?}");
    }
}

#[sim::test]
fn records_that_can_never_fit_into_the_journal_are_rejected_immediately() {
    let disk = SimDisk::new();
    let options = LogDirOptions { journal_bytes_max: 0, ..journal_options() };
    let (dir, _) = LogDir::open(host(&disk, 1), Path::new(DIR), options).unwrap();
    let log = dir.lead_log(&id("t", 0), config(8_000_000)).unwrap();
    let error = log.append(batch(1, 1, 2 * 1024 * 1024), info()).unwrap_err();
    assert!(matches!(error, AppendError::LargerThanJournal { .. }), "{error}");
    assert_eq!(error.code(), protocol::ErrorCode::MessageTooLarge);
    let appended = log.append(batch(2, 1, 2 * 1024 * 1024 - 200), info()).unwrap();
    assert_eq!(appended.base_offset, 0, "none of the rejected records were appended");
    appended.pending.wait().unwrap();
}

#[sim::test]
fn if_the_disk_has_no_space_for_a_larger_journal_only_large_records_are_rejected() {
    let disk = SimDisk::new();
    let (dir, _) = open_with_large_writes(&disk, 1, usize::MAX).unwrap();
    let log = dir.lead_log(&id("t", 0), config(1_000_000)).unwrap();
    disk.set_free_bytes(Some(300_000));
    let large = || log.append(batch(1, 1, 500_000), info());
    let is_small_one_taken = || {
        let appended = log.append(batch(2, 1, 10), info());
        appended.is_ok_and(|appended| appended.pending.wait().is_ok())
    };
    // The journal accepts the first large record, and fails all queued entries when it cannot grow.
    wait_until("the journal knows that it cannot grow", || large().is_err() && is_small_one_taken());
    for _ in 0..20 {
        assert!(large().is_err() && is_small_one_taken());
    }
    disk.set_free_bytes(None);
    wait_until("large records are accepted", || large().is_ok_and(|appended| appended.pending.wait().is_ok()));
}
