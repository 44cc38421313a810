//! Power failures and disk failures during appends to several logs. No acknowledged record may be lost.

#[path = "log_dir_support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::Random;
use host::sim::{SeededRandom, SimDisk};
use host::threads::{Mutex, spawn};
use protocol::ErrorCode;
use sim::Schedule;
use storage::{Log, LogDir, LogDirOptions};
use support::*;

const LOGS: i32 = 3;

/// The expected contents of a log.
#[derive(Default)]
struct Known {
    /// Acknowledged batches by base offset.
    acknowledged: BTreeMap<i64, Bytes>,
    /// All batches that were ever appended at these offsets.
    appended: BTreeMap<i64, Vec<Bytes>>,
}

type Model = Arc<Mutex<Vec<Known>>>;

fn logs(dir: &LogDir) -> Vec<Arc<Log>> {
    let create = |partition| dir.lead_log(&id("t", partition), small_segments());
    (0..LOGS).map_while(|partition| create(partition).ok()).collect()
}

/// Appends batches until the power fails.
fn append_many(dir: &LogDir, model: &Model, random: &SeededRandom, appends: usize) {
    let logs = logs(dir);
    for number in 0..appends {
        let partition = random.below(logs.len() as u64) as usize;
        let Some(log) = logs.get(partition) else { return };
        let bytes = batch(random.next_u64(), 1 + random.below(3) as usize, random.below(900) as usize);
        let Ok(appended) = log.append(bytes.clone(), info()) else { return };
        let base_offset = appended.base_offset;
        model.lock()[partition].appended.entry(base_offset).or_default().push(bytes.clone());
        let acknowledged = model.clone();
        let acknowledge = move |result: Result<(), _>| {
            if result.is_ok() {
                acknowledged.lock()[partition].acknowledged.insert(base_offset, bytes);
            }
        };
        appended.position.when_acknowledged(Box::new(acknowledge));
        if number % 7 == 0 && appended.position.wait().is_err() {
            return;
        }
    }
}

/// Checks the logs against the model, and then updates the model with their contents. Stops if the power fails.
fn check(disk: &SimDisk, dir: &LogDir, model: &Model, context: &str) {
    for (partition, known) in model.lock().iter_mut().enumerate() {
        let log = dir.log(&id("t", partition as i32).topic_partition());
        let found = match log.map(|log| try_read_all(&log, 0)).transpose() {
            Err(_) if disk.is_off() => return,
            found => found.expect(context).unwrap_or_default(),
        };
        let mut next = 0;
        for (base_offset, bytes) in &found {
            assert_eq!(*base_offset, next, "{context}: no hole in log {partition}");
            let possible = known.appended.get(base_offset).into_iter().flatten();
            let whole = possible.into_iter().any(|appended| content(appended) == content(bytes));
            assert!(whole, "{context}: log {partition} contains a batch at {base_offset} that was never appended");
            next = protocol::records::BatchHeader::parse(bytes).expect("every batch has a header").next_offset();
        }
        for (base_offset, bytes) in &known.acknowledged {
            let stored = found.iter().any(|(at, found)| at == base_offset && content(found) == content(bytes));
            assert!(stored, "{context}: log {partition} lost the acknowledged batch at {base_offset}");
        }
        known.acknowledged = found.into_iter().collect();
    }
}

fn model() -> Model {
    Arc::new(Mutex::new((0..LOGS).map(|_| Known::default()).collect()))
}

/// Opens the directory several times, and ends each run with a power failure. Returns the trace of the disk.
fn run_and_crash(seed: u64, first_cut: u64) -> u64 {
    Schedule::run(seed, 8, || run_and_crash_now(seed, first_cut))
}

fn run_and_crash_now(seed: u64, first_cut: u64) -> u64 {
    let disk = SimDisk::new();
    let random = SeededRandom::new(seed);
    let model = model();
    // Many, some, or no appends are written straight to their segments.
    let large_write_bytes = [200, 1_500, usize::MAX][seed as usize % 3];
    let options = LogDirOptions { large_write_bytes: Some(large_write_bytes), ..small_options() };
    let open = |disk: &SimDisk, seed| LogDir::open(scheduled_host(disk, seed), Path::new(DIR), options.clone());
    let mut cut = first_cut;
    for run in 0..4 {
        let context = format!("seed {seed}, first cut {first_cut}, run {run}");
        disk.cut_power_after(cut, random.below(9_000) as usize);
        if let Ok((dir, _)) = open(&disk, random.next_u64()) {
            check(&disk, &dir, &model, &context);
            append_many(&dir, &model, &random, 150);
        }
        disk.lose_power(&random);
        let (dir, _) = open(&disk, random.next_u64()).expect(&context);
        check(&disk, &dir, &model, &context);
        disk.kill();
        drop(dir);
        // Opening the directory again changes nothing.
        let (dir, _) = open(&disk, random.next_u64()).expect(&context);
        check(&disk, &dir, &model, &context);
        if random.below(3) == 0 {
            dir.close().expect(&context);
        }
        disk.kill();
        cut = random.below(250);
    }
    disk.trace()
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..10 {
        assert_eq!(run_and_crash(seed, 20 * seed), run_and_crash(seed, 20 * seed), "seed {seed}");
    }
}

#[test]
fn acknowledged_records_survive_a_power_failure_at_any_change_of_the_disk() {
    for seed in seeds("CRASHES", 220) {
        run_and_crash(seed, (seed - 1) % 250);
    }
}

#[sim::test]
fn a_torn_last_frame_is_ignored_and_the_one_before_it_is_kept() {
    for torn_bytes in (0..280).chain([511, 512, 513, 4_000, 4_095]) {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        let first = log.append(batch(1, 1, 30), info()).unwrap();
        first.position.wait().unwrap();
        disk.cut_power_after(0, torn_bytes);
        let torn = log.append(batch(2, 1, 30), info()).unwrap();
        assert!(torn.position.wait().is_err());
        disk.lose_power(&SeededRandom::new(torn_bytes as u64));
        drop((dir, log));
        let (dir, _) = open(&disk, 2).unwrap();
        let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
        let found = read_all(&log, 0);
        assert_eq!(content(&found[0].1), content(&batch(1, 1, 30)), "torn at {torn_bytes}");
        // The payload ends within the first block, so a write that is torn later is complete.
        assert!(found.len() == 1 || (torn_bytes > 150 && content(&found[1].1) == content(&batch(2, 1, 30))));
        let next = log.append(batch(3, 1, 30), info()).unwrap();
        assert_eq!(next.base_offset, found.len() as i64);
        next.position.wait().unwrap();
    }
}

#[sim::test]
fn batches_after_a_rolled_segment_survive_a_power_failure() {
    for seed in 0..40 {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, seed).unwrap();
        // Large writes preallocate disk space, which is released when the segment is rolled.
        let config = storage::LogConfig { segment_bytes: 100_000, ..small_segments() };
        let log = dir.lead_log(&id("t", 0), config).unwrap();
        for number in 0..4 {
            let appended = log.append(batch(number, 1, 30_000), info()).unwrap();
            appended.position.wait().unwrap();
            dir.checkpoint().unwrap();
        }
        disk.lose_power(&SeededRandom::new(seed));
        drop((dir, log));
        let (dir, _) = open(&disk, seed).unwrap();
        let found = read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0);
        assert_eq!(found.len(), 4, "seed {seed}");
    }
}

/// Appends a batch until it succeeds.
fn append_at_last(log: &Arc<Log>) -> i64 {
    let mut base_offset = None;
    wait_until("an append succeeds", || {
        let appended = log.append(batch(9, 1, 100), info()).ok();
        base_offset = appended.filter(|appended| appended.position.wait().is_ok()).map(|appended| appended.base_offset);
        base_offset.is_some()
    });
    base_offset.expect("an append has succeeded")
}

#[sim::test]
fn a_full_disk_fails_the_waiting_appends_and_later_ones_succeed_again() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.lead_log(&id("t", 0), small_segments()).unwrap();
    let first = log.append(batch(1, 1, 100), info()).unwrap();
    first.position.wait().unwrap();
    disk.fail_writes("yeoul.journal", io::ErrorKind::StorageFull);
    let lost = log.append(batch(2, 1, 100), info()).unwrap();
    let error = lost.position.wait().unwrap_err();
    assert_eq!(error.code(), ErrorCode::KafkaStorageError);
    disk.heal();
    assert_eq!(append_at_last(&log), 1);
    assert!(lost.position.wait().is_err(), "lost records stay lost");
    disk.lose_power(&SeededRandom::new(1));
    drop((dir, log));
    let (dir, _) = open(&disk, 2).unwrap();
    let found = read_all(&dir.log(&id("t", 0).topic_partition()).unwrap(), 0);
    assert_eq!(found.len(), 2);
    assert_eq!(content(&found[1].1), content(&batch(9, 1, 100)));
}

#[sim::test]
fn a_checkpoint_that_started_before_the_journal_failed_does_not_resume_it() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let [first, second] = ["first", "second"].map(|topic| dir.lead_log(&id(topic, 0), small_segments()).unwrap());
    let append = |log: &Arc<Log>, number| {
        let appended = log.append(batch(number, 1, 100), info()).unwrap();
        appended.position.wait()
    };
    append(&first, 1).unwrap();
    let [held_first, held_second] = ["first-0", "second-0"].map(|part| disk.hold_writes(part));
    let checkpoint = spawn("checkpoint", {
        let dir = Arc::clone(&dir);
        move || dir.checkpoint()
    });
    wait_until("the first log is written", || held_first.is_reached());
    // This batch is durable, but the running checkpoint does not include it.
    append(&second, 2).unwrap();
    disk.fail_writes("yeoul.journal", io::ErrorKind::StorageFull);
    append(&first, 3).unwrap_err();
    disk.heal();
    drop(held_first);
    // Wait until the second log is written to its segment, or the journal has resumed without it.
    wait_until("the second log is written, or the first one accepts appends", || {
        held_second.is_reached() || first.append(batch(4, 1, 100), info()).is_ok()
    });
    disk.lose_power(&SeededRandom::new(1));
    drop((checkpoint.unwrap().join(), dir, first, second));
    let (dir, _) = open(&disk, 2).unwrap();
    let found = dir.log(&id("second", 0).topic_partition()).map(|log| read_all(&log, 0)).unwrap_or_default();
    assert_eq!(found.len(), 1, "the acknowledged batch exists");
    assert_eq!(content(&found[0].1), content(&batch(2, 1, 100)));
}

#[sim::test]
fn a_disk_without_direct_writes_works() {
    let disk = SimDisk::new();
    disk.refuse_direct();
    let random = SeededRandom::new(1);
    let model = model();
    let (dir, _) = open(&disk, 1).unwrap();
    append_many(&dir, &model, &random, 300);
    disk.lose_power(&random);
    drop(dir);
    let (dir, _) = open(&disk, 2).unwrap();
    check(&disk, &dir, &model, "without direct writes");
}
