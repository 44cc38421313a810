//! The log of a tiered topic: local retention, and the start from the tier.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::Disk;
use host::sim::{SeededRandom, SimDisk};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker};
use storage::{
    AppendError, AppendInfo, FullTruncation, Log, LogConfig, LogDir, Origin, ProducerEntry, RetentionRules, Scan,
};

use crate::support::*;

/// Each record has expired at once, by both kinds of retention.
fn tiered() -> LogConfig {
    let retention = RetentionRules { delete: true, ms: None, bytes: Some(0), counts_arrival: false };
    LogConfig { retention, local_retention: Some(retention), file_delete_delay_ms: 0, ..small_segments() }
}

fn start(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, _) = open(disk, 1).expect("the disk works");
    let log = dir.lead_log(&id("t", 0), tiered()).expect("the disk works");
    (dir, log)
}

fn append(log: &Arc<Log>, batch: Bytes, origin: Origin) -> Result<i64, AppendError> {
    let appended = log.append(batch, AppendInfo { origin, ..info() })?;
    appended.pending.wait()?;
    Ok(appended.base_offset)
}

/// A record that fills half a segment.
fn of_producer(producer_id: i64, sequence: i32) -> BatchBuilder {
    BatchBuilder::new(0, Compression::None).producer(producer_id, 0, sequence).append(
        NOW_MS,
        None,
        Some(&[7; 3_500]),
        &[],
    )
}

/// Producer 1 writes offset 0. Producer 2 leaves a transaction open at the offsets 1 to 9.
/// Segments start at the even offsets.
fn filled(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = start(disk);
    let transaction = (0..9).map(|sequence| of_producer(2, sequence).transactional());
    for batch in [of_producer(1, 0)].into_iter().chain(transaction) {
        append(&log, batch.build(), Origin::Client).expect("the disk works");
    }
    dir.checkpoint().expect("the disk works");
    (dir, log)
}

fn start_after_retention(dir: &LogDir, log: &Log) -> i64 {
    dir.apply_retention().expect("the disk works");
    log.local_log_start_offset()
}

#[sim::test]
fn local_retention_deletes_only_tiered_segments_and_those_below_the_start() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    assert_eq!(start_after_retention(&dir, &log), 0);
    assert_eq!(disk.files("010.log").len(), 1, "the expired active segment is closed for its upload");
    log.set_tier(0, 3);
    assert_eq!(start_after_retention(&dir, &log), 2);
    log.set_tier(6, 0);
    assert_eq!(start_after_retention(&dir, &log), 6);
    log.set_tier(6, 10);
    disk.lose_power(&SeededRandom::new(1));
    drop((dir, log));
    let (dir, log) = start(&disk);
    assert_eq!(start_after_retention(&dir, &log), 6, "a start forgets what the tier has");
    log.set_tier(6, 10);
    assert_eq!((start_after_retention(&dir, &log), log.size_bytes()), (10, 0));
}

#[sim::test]
fn a_full_disk_frees_only_tiered_segments() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    log.set_tier(0, 4);
    disk.set_free_bytes(Some(0));
    wait_until("the disk stays full", || {
        let _ = dir.checkpoint();
        append(&log, batch(1, 1, 3_500), Origin::Client).is_err() && log.local_log_start_offset() > 0
    });
    assert_eq!(log.local_log_start_offset(), 4);
}

#[sim::test]
fn producers_and_aborts_survive_local_retention_a_crash_and_a_move() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    append(&log, end_txn_marker(NOW_MS, 2, 0, false, 0), Origin::Marker { is_v2: false }).unwrap();
    disk.remove_file(&disk.files("004.snapshot")[0]).unwrap();
    log.set_tier(0, 4);
    assert_eq!(start_after_retention(&dir, &log), 4);
    disk.lose_power(&SeededRandom::new(1));
    drop((dir, log));
    let (_dir, log) = start(&disk);
    let (other, _) = LogDir::open(host(&SimDisk::new(), 2), Path::new(DIR), small_options()).unwrap();
    let copy = other.create_future_log(log.id(), tiered(), 4).unwrap();
    while log.copy_to(&copy).unwrap() > 0 {}
    let moved = other.promote_future_log(&log.id().topic_partition()).unwrap().unwrap();
    moved.become_leader(info().leader_epoch).unwrap();
    for log in [log, moved] {
        assert_eq!(append(&log, of_producer(1, 0).build(), Origin::Client).unwrap(), 0, "the retry is a duplicate");
        let aborted = log.aborted_transactions(4, 6).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| (it.producer_id, it.last_offset))), [(2, 10)]);
    }
}

#[sim::test]
fn a_copy_starts_again_if_retention_deletes_the_marker_that_it_needs_next() {
    let disk = SimDisk::new();
    let (dir, log) = filled(&disk);
    append(&log, end_txn_marker(NOW_MS, 2, 0, false, 0), Origin::Marker { is_v2: false }).unwrap();
    for sequence in 1..5 {
        append(&log, of_producer(1, sequence).build(), Origin::Client).unwrap();
    }
    log.set_tier(0, 4);
    assert_eq!(start_after_retention(&dir, &log), 4);
    // After a start, the tail no longer has the marker.
    disk.lose_power(&SeededRandom::new(1));
    drop((dir, log));
    let (dir, log) = start(&disk);
    let disk = SimDisk::new();
    let (other, _) = open(&disk, 2).unwrap();
    let copy = other.create_future_log(log.id(), tiered(), 4).unwrap();
    let storing = disk.hold_writes(".seed");
    let logs = (log.clone(), copy.clone());
    let mover = host::threads::spawn("mover", move || while logs.0.copy_to(&logs.1).unwrap() > 0 {}).unwrap();
    wait_until("the copy gets the open transaction", || storing.is_reached());
    log.set_tier(0, 13);
    assert_eq!(start_after_retention(&dir, &log), 13);
    drop(storing);
    mover.join().unwrap();
    assert_eq!((copy.local_log_start_offset(), copy.log_end_offset(), copy.oldest_open_transaction()), (13, 15, None));
}

#[sim::test]
fn a_corrupt_range_in_tiered_records_only_raises_the_local_start() {
    let disk = SimDisk::new();
    let (_dir, log) = filled(&disk);
    for name in &["002.log", "006.log"] {
        disk.flip_bit(&disk.files(name)[0], 8_000).unwrap();
    }
    for scan in Scan::all(&log).iter_mut() {
        while scan.step().unwrap() > 0 {}
    }
    log.skip_tiered_corrupt_ranges().unwrap();
    assert_eq!(log.corrupt_ranges(), [2..3, 6..7]);
    log.set_tier(0, 6);
    log.skip_tiered_corrupt_ranges().unwrap();
    assert_eq!((log.local_log_start_offset(), log.corrupt_ranges().first()), (4, Some(&(6..7))));
}

fn full_truncation(log: &Arc<Log>, producers: &[ProducerEntry]) -> Result<FullTruncation, AppendError> {
    let leader_epoch = info().leader_epoch;
    log.become_follower(leader_epoch)?;
    Ok(FullTruncation { log: Arc::clone(log), offset: 100, leader_epoch, producers: producers.to_vec() })
}

#[sim::test]
fn new_records_of_a_repeated_epoch_do_not_pass_for_a_tiered_transaction() {
    let producers = filled(&SimDisk::new()).1.producers();
    let (dir, log) = start(&SimDisk::new());
    start_from_tier(&dir, &log, &producers, &mut 0).unwrap();
    let repeat = || append(&log, of_producer(2, 8).transactional().build(), Origin::Client);
    assert_eq!(repeat().unwrap(), 9, "an open transaction can have a retry");
    append(&log, end_txn_marker(NOW_MS, 2, 0, true, 0), Origin::Marker { is_v2: false }).unwrap();
    assert!(repeat().unwrap_err().to_string().contains("sequence"));
}

#[sim::test]
fn logs_share_the_writes_of_their_full_truncations_but_not_their_errors() {
    let run = |bad: Option<usize>| {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let logs = [0, 1, 2, 3].map(|number| dir.lead_log(&id("t", number), tiered()).unwrap());
        let mut truncations = logs.each_ref().map(|log| full_truncation(log, &[]).unwrap());
        if let Some(bad) = bad {
            truncations[bad].offset = i64::MAX;
        }
        for (number, result) in dir.truncate_logs_fully(&truncations).iter().enumerate() {
            let expected = if bad == Some(number) { (false, 0) } else { (true, 100) };
            assert_eq!((result.is_ok(), logs[number].log_end_offset()), expected);
        }
        disk.changes()
    };
    assert!(run(None) < run(Some(2)));
}

/// Starts at offset 100, and continues. Notes the end of what is durable.
fn start_from_tier(
    dir: &LogDir,
    log: &Arc<Log>,
    producers: &[ProducerEntry],
    end: &mut i64,
) -> Result<(), AppendError> {
    let leader_epoch = info().leader_epoch;
    let other = dir.create_log(&id("t", 1), tiered())?;
    dir.truncate_logs_fully(&[full_truncation(log, producers)?, full_truncation(&other, &[])?])
        .into_iter()
        .collect::<Result<(), _>>()?;
    *end = 100;
    log.become_leader(leader_epoch)?;
    for number in 0..3 {
        dir.checkpoint()?;
        *end = append(log, batch(number, 1, 3_500), Origin::Client)? + 1;
    }
    Ok(())
}

#[sim::test]
fn a_log_that_has_reached_the_end_of_the_tier_has_its_producers_after_any_power_failure() {
    let producers = filled(&SimDisk::new()).1.producers();
    for has_records in [false, true] {
        for changes in 0.. {
            let disk = SimDisk::new();
            let mut end = 0;
            let (dir, log) = start(&disk);
            for it in 0..3 * u64::from(has_records) {
                _ = append(&log, batch(it, 1, 3_500), Origin::Client);
            }
            disk.cut_power_after(changes, 7);
            let is_complete = start_from_tier(&dir, &log, &producers, &mut end).is_ok();
            let mut running = (dir, log);
            for round in 0..2 {
                disk.lose_power(&SeededRandom::new(changes + round));
                drop(running);
                running = start(&disk);
                let log = &running.1;
                assert!(log.log_end_offset() >= end, "{changes} changes");
                let expected = if log.log_end_offset() >= 100 { (100, producers.clone()) } else { (0, Vec::new()) };
                assert_eq!(
                    (log.local_log_start_offset(), log.producers()),
                    expected,
                    "{changes} changes, round {round}"
                );
                assert_eq!(read_all(log, expected.0).len() as i64, log.log_end_offset() - expected.0);
            }
            if is_complete {
                assert!(disk.files(".seed").is_empty());
                break;
            }
        }
    }
}

#[sim::test]
fn a_loaded_log_counts_as_whole_only_after_its_last_step_and_then_keeps_the_given_producers() {
    let batch = |offset| {
        let builder = BatchBuilder::new(offset, Compression::None).leader_epoch(0).producer(7, 0, 0);
        builder.append(NOW_MS, None, Some(&[7; 3_500]), &[]).build()
    };
    for steps in 0..4 {
        let disk = SimDisk::new();
        let (dir, log) = filled(&disk);
        log.become_follower(info().leader_epoch).unwrap();
        log.begin_load(5).unwrap();
        if steps > 0 {
            log.append_loaded([2, 6, 20, 30].map(batch).to_vec(), &[]).unwrap();
        }
        if steps > 1 {
            log.set_loaded_producers(Vec::new()).unwrap();
        }
        if steps > 2 {
            log.finish_load().unwrap();
        }
        disk.lose_power(&SeededRandom::new(steps));
        drop((dir, log));
        let (_dir, log) = start(&disk);
        assert_eq!(log.is_half_loaded(), steps < 3);
        if steps == 3 {
            assert_eq!((log.local_log_start_offset(), log.log_end_offset(), log.producer_count()), (5, 31, 0));
        }
    }
}
