//! Retention deletes exactly the expired records. Deleted records do not return after power failures and clock changes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Disk;
use host::sim::{ManualClock, SeededRandom, SimDisk};
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Uuid};
use storage::{
    AppendInfo, Log, LogConfig, LogDir, OffsetSpec, ReadError, ReadLimit, ReadRequest, RetentionRules, SliceData,
};

use crate::support;
use crate::support::*;

const HOUR_MS: i64 = 60 * 60 * 1000;

/// A log directory on a simulated disk, with its own clock.
struct Machine {
    disk: SimDisk,
    clock: Arc<ManualClock>,
    seed: u64,
}

impl Machine {
    fn new() -> Machine {
        let disk = SimDisk::new();
        disk.set_now_ms(NOW_MS);
        Machine { disk, clock: Arc::new(ManualClock::new(NOW_MS)), seed: 1 }
    }

    fn start(&mut self, config: LogConfig) -> (Arc<LogDir>, Arc<Log>) {
        self.try_start(config).expect("the directory opens")
    }

    fn try_start(&mut self, config: LogConfig) -> Option<(Arc<LogDir>, Arc<Log>)> {
        self.seed += 1;
        let host = host_at(&self.disk, self.seed, &self.clock);
        let (dir, _) = LogDir::open(host, Path::new(DIR), small_options()).ok()?;
        let log = dir.lead_log(&id("t", 0), config).ok()?;
        Some((dir, log))
    }

    /// Returns the names of the partition's files with this suffix.
    fn files(&self, suffix: &str) -> Vec<String> {
        let entries = self.disk.list(&Path::new(DIR).join("t-0")).expect("the partition has a directory");
        let names = entries.into_iter().map(|entry| entry.name);
        let mut names: Vec<String> = names.filter(|name| name.ends_with(suffix)).collect();
        names.sort();
        names
    }
}

fn small_options() -> storage::LogDirOptions {
    let kept = LogConfig { retention: RetentionRules::KEEP, ..small_segments() };
    storage::LogDirOptions { default_config: kept, ..support::small_options() }
}

fn keeping(retention: RetentionRules) -> LogConfig {
    LogConfig { retention, file_delete_delay_ms: 0, ..small_segments() }
}

fn by_age(ms: i64) -> LogConfig {
    keeping(RetentionRules { delete: true, ms: Some(ms), bytes: None, counts_arrival: false })
}

/// Creates a batch of one record with 1,000 bytes and this timestamp.
fn timed(timestamp: i64) -> Bytes {
    BatchBuilder::new(0, Compression::None).append(timestamp, None, Some(&[7; 1_000]), &[]).build()
}

/// Appends a batch with any timestamp, and waits until it is on disk.
fn append(log: &Arc<Log>, batch: Bytes) -> i64 {
    let appended = log.append(batch, AppendInfo { now_ms: i64::MAX / 2, ..info() }).expect("the append succeeds");
    appended.pending.wait().expect("the disk works");
    appended.base_offset
}

/// Appends one record for each of the last hours.
fn append_hours(dir: &LogDir, log: &Arc<Log>, hours: i64) {
    for hour in 0..hours {
        append(log, timed(NOW_MS - (hours - 1 - hour) * HOUR_MS));
    }
    dir.checkpoint().expect("the disk works");
}

fn read_at(log: &Log, offset: i64) -> Result<storage::LogSlice, ReadError> {
    log.read(ReadRequest { offset, max_bytes: 1, min_one_batch: true, up_to: ReadLimit::HighWatermark })
}

fn delete(dir: &LogDir, log: &Arc<Log>, offset: i64) -> Result<(), ()> {
    let lsn = log.delete_records(offset).map_err(drop)?;
    lsn.map_or(Ok(()), |lsn| dir.journal().wait_durable(lsn).map_err(drop))
}

fn bounds(log: &Log) -> (i64, i64) {
    (log.local_log_start_offset(), log.log_end_offset())
}

#[sim::test]
fn all_segments_expire_in_order_including_the_active_one_and_offsets_continue() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(24 * HOUR_MS));
    append_hours(&dir, &log, 40);
    dir.apply_retention().expect("the disk works");
    // Seven records fill a segment. The last record of the third segment is at most 21 hours old.
    assert_eq!(bounds(&log), (14, 40));
    assert_eq!(machine.files(".log")[0], "00000000000000000014.log");
    assert_eq!(read_at(&log, 13).map(drop).map_err(|error| error.code()), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(read_all(&log, 14).len(), 26);
    machine.clock.advance(Duration::from_secs(3600 * 25));
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (40, 40));
    assert_eq!(machine.files(".log"), ["00000000000000000040.log"]);
    assert_eq!(append(&log, timed(NOW_MS)), 40);
    dir.close().expect("the disk works");
    drop((dir, log));
    let (dir, log) = machine.start(by_age(24 * HOUR_MS));
    assert_eq!(bounds(&log), (40, 41));
    assert_eq!(append(&log, timed(NOW_MS)), 41);
    drop(dir);
}

#[sim::test]
fn retention_by_size_does_not_apply_to_compacted_logs() {
    let mut machine = Machine::new();
    let by_size = RetentionRules { delete: true, ms: None, bytes: Some(20_000), counts_arrival: false };
    let (dir, log) = machine.start(keeping(RetentionRules { delete: false, ..by_size }));
    append_hours(&dir, &log, 40);
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (0, 40));
    log.update_config(keeping(by_size));
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (21, 40));
    assert!(log.size_bytes() >= 20_000 && log.size_bytes() < 28_000, "{}", log.size_bytes());
}

#[sim::test]
fn records_without_a_timestamp_are_as_old_as_their_file() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(24 * HOUR_MS));
    for _ in 0..20 {
        append(&log, timed(-1));
    }
    dir.checkpoint().expect("the disk works");
    machine.clock.advance(Duration::from_secs(3600 * 24));
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (0, 20));
    machine.clock.advance(Duration::from_secs(1));
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (20, 20));
}

#[sim::test]
fn a_clock_that_is_set_back_deletes_nothing_and_one_that_is_set_ahead_deletes_the_same_as_in_kafka() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(24 * HOUR_MS));
    append_hours(&dir, &log, 20);
    for now_ms in [0, i64::MIN, NOW_MS - HOUR_MS, NOW_MS + 4 * HOUR_MS] {
        machine.clock.set(now_ms);
        dir.apply_retention().expect("the disk works");
        assert_eq!(bounds(&log), (0, 20), "at {now_ms}");
    }
    // A record with a timestamp in the future keeps its segment and all later ones.
    append(&log, timed(NOW_MS + 1_000 * HOUR_MS));
    for _ in 0..10 {
        append(&log, timed(NOW_MS));
    }
    machine.clock.set(NOW_MS + 500 * HOUR_MS);
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (20, 31));
    machine.clock.set(i64::MAX);
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (31, 31));
    machine.clock.set(NOW_MS);
    assert_eq!(append(&log, timed(NOW_MS)), 31);
}

#[sim::test]
fn a_reader_can_finish_reading_a_deleted_segment() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(HOUR_MS));
    append_hours(&dir, &log, 20);
    dir.close().expect("the disk works");
    drop((dir, log));
    let (dir, log) = machine.start(by_age(HOUR_MS));
    let slice = read_at(&log, 3).expect("it exists");
    machine.clock.advance(Duration::from_secs(3600 * 25));
    dir.apply_retention().expect("the disk works");
    wait_until("the files are removed", || machine.files(".deleted").is_empty());
    let SliceData::File { file, position, len, .. } = slice.data else { panic!("it was on disk") };
    let mut bytes = vec![0; len];
    assert_eq!(file.read_at(&mut bytes, position).expect("the file is still open"), len);
    assert_eq!(protocol::records::verify(&bytes).expect("the batch is valid").base_offset, 3);
    assert_eq!(read_at(&log, 3).map(drop).map_err(|error| error.code()), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(log.offset_for_timestamp(OffsetSpec::Timestamp(0)).expect("the disk works"), None);
}

#[sim::test]
fn deleted_files_have_kafkas_suffix_until_the_delay_has_passed_or_the_next_start() {
    let mut machine = Machine::new();
    let config = LogConfig { file_delete_delay_ms: HOUR_MS, ..by_age(HOUR_MS) };
    let (dir, log) = machine.start(config.clone());
    append_hours(&dir, &log, 20);
    dir.apply_retention().expect("the disk works");
    let marked = machine.files(".deleted");
    assert!(marked.contains(&"00000000000000000000.log.deleted".to_owned()), "{marked:?}");
    assert!(marked.contains(&"00000000000000000007.snapshot.deleted".to_owned()), "{marked:?}");
    assert_eq!(machine.files("00.log"), Vec::<String>::new());
    machine.disk.kill();
    drop((dir, log));
    let (_dir, log) = machine.start(config);
    assert_eq!((machine.files(".deleted"), bounds(&log)), (vec![], (14, 20)));
}

#[sim::test]
fn the_directory_of_a_deleted_topic_is_renamed_and_removed_later() {
    let mut machine = Machine::new();
    let directories = |machine: &Machine| {
        let entries = machine.disk.list(Path::new(DIR)).expect("it exists");
        entries.into_iter().filter(|entry| entry.name.ends_with("-delete")).count()
    };
    let (dir, log) = machine.start(LogConfig { file_delete_delay_ms: HOUR_MS, ..small_segments() });
    append_hours(&dir, &log, 3);
    assert!(dir.delete_log(&id("t", 0).topic_partition()).expect("the disk works"));
    assert_eq!(directories(&machine), 1);
    drop((dir, log));
    machine.disk.kill();
    let (_dir, _) = open(&machine.disk, 9).expect("the directory opens");
    wait_until("the remaining directory is removed", || directories(&machine) == 0);
}

#[sim::test]
fn a_producer_can_continue_after_all_its_records_have_expired_and_after_a_power_failure() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(HOUR_MS));
    let produce = |sequence| {
        let builder = BatchBuilder::new(0, Compression::None).producer(9, 0, sequence);
        builder.append(NOW_MS, None, Some(&[1; 1_000]), &[]).build()
    };
    for sequence in 0..10 {
        append(&log, produce(sequence));
    }
    dir.checkpoint().expect("the disk works");
    machine.clock.advance(Duration::from_secs(3600 * 2));
    dir.apply_retention().expect("the disk works");
    assert_eq!(bounds(&log), (10, 10));
    for sequence in 10..13 {
        machine.disk.lose_power(&SeededRandom::new(sequence as u64));
        let (_dir, log) = machine.start(by_age(HOUR_MS));
        let again = log.append(produce(sequence - 1), info()).expect("the duplicate is recognized");
        assert!(again.duplicate, "{sequence}");
        let next = log.append(produce(sequence), info()).expect("the sequence continues");
        assert_eq!(next.base_offset, i64::from(sequence));
        next.pending.wait().expect("the disk works");
    }
}

#[sim::test]
fn no_retry_of_a_backfill_is_appended_after_retention_and_a_power_failure() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(HOUR_MS));
    let produce = |sequence| {
        let builder = BatchBuilder::new(0, Compression::None).producer(9, 0, sequence);
        builder.append(NOW_MS - 48 * HOUR_MS, None, None, &[]).build()
    };
    // The batch with the sequence number 0 was overtaken.
    for sequence in 1..6 {
        append(&log, produce(sequence));
    }
    dir.checkpoint().unwrap();
    dir.apply_retention().unwrap();
    assert_eq!(bounds(&log), (5, 5));
    machine.disk.lose_power(&SeededRandom::new(1));
    let (_dir, log) = machine.start(by_age(HOUR_MS));
    let (other, _) = open(&SimDisk::new(), 2).unwrap();
    let copy = other.create_future_log(log.id(), by_age(HOUR_MS), 5).unwrap();
    log.copy_to(&copy).unwrap();
    assert_eq!(copy.base_snapshot_at(5).unwrap(), log.base_snapshot_at(5).unwrap());
    let offsets = [1, 2, 3, 4, 5].map(|sequence| log.append(produce(sequence), info()).unwrap().base_offset);
    assert_eq!(offsets, [0, 1, 2, 3, 4]);
    let unknown = log.find_late_retry(&header(&produce(0)), info().leader_epoch).unwrap_err();
    assert_eq!(unknown.code(), ErrorCode::RequestTimedOut);
    assert_eq!(log.append(produce(0), info()).unwrap_err().code(), ErrorCode::OutOfOrderSequenceNumber);
}

#[sim::test]
fn a_log_with_damaged_snapshots_lacks_its_history_until_it_stores_a_seed() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(by_age(HOUR_MS));
    let builder = BatchBuilder::new(0, Compression::None).producer(9, 0, 0);
    append(&log, builder.append(NOW_MS - 48 * HOUR_MS, None, None, &[]).build());
    dir.checkpoint().unwrap();
    dir.apply_retention().unwrap();
    let snapshot = log.base_snapshot_at(1).unwrap();
    dir.close().unwrap();
    for name in machine.files(".snapshot") {
        machine.disk.open(&log.dir().join(name), host::OpenMode::Existing).unwrap().write_all_at(b"bad", 9).unwrap();
    }
    drop((dir, log));
    machine.start(by_age(HOUR_MS)).0.close().unwrap();
    let (_dir, log) = machine.start(by_age(HOUR_MS));
    assert!(log.lacks_history() && !log.has_producer(9));
    log.store_history(snapshot).unwrap();
    assert!(!log.lacks_history() && log.has_producer(9));
    machine.disk.lose_power(&SeededRandom::new(1));
    let (dir, log) = machine.start(by_age(HOUR_MS));
    assert!(!log.lacks_history() && log.has_producer(9));
    // The next start needs an intact snapshot.
    append(&log, timed(NOW_MS));
    assert_eq!([0, 2 * HOUR_MS].map(|uptime_ms| log.expire_producers(uptime_ms, HOUR_MS)), [0, 1]);
    dir.close().unwrap();
    drop((dir, log));
    let (_dir, log) = machine.start(by_age(HOUR_MS));
    assert!(!log.lacks_history() && !log.has_producer(9) && machine.files(".seed").is_empty());
}

#[sim::test]
fn no_start_hides_a_lowered_timestamp_behind_a_new_time_index() {
    let mut machine = Machine::new();
    let config = || LogConfig { segment_bytes: 1 << 20, ..keeping(RetentionRules::KEEP) };
    let (dir, log) = machine.start(config());
    for offset in 0..40 {
        append(&log, timed(NOW_MS + if offset == 1 { 100 } else { offset }));
    }
    dir.close().unwrap();
    let segment = machine.disk.open(&log.dir().join(&machine.files(".log")[0]), host::OpenMode::Existing).unwrap();
    segment.write_all_at(&[0; 8], timed(NOW_MS).len() as u64 + 35).unwrap();
    drop((dir, log));
    for _ in 0..2 {
        let (dir, log) = machine.start(config());
        let find = |ms| log.offset_for_timestamp(OffsetSpec::Timestamp(NOW_MS + ms));
        assert!(find(0).is_ok() && find(38).is_err() && find(100).is_err());
        append(&log, timed(NOW_MS));
        dir.close().unwrap();
    }
}

/// Returns a log with 41 producers. Only the last batch has not expired.
fn with_producers(machine: &mut Machine) -> (Arc<LogDir>, Arc<Log>) {
    machine.disk.set_size_bytes(Some(64 << 20));
    let (dir, log) = machine.start(by_age(HOUR_MS));
    let batch = |producer_id, timestamp| {
        let builder = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, 0);
        builder.append(timestamp, None, Some(&[1; 1_000]), &[]).build()
    };
    for producer_id in 0..40 {
        append(&log, batch(producer_id, NOW_MS - 48 * HOUR_MS));
    }
    append(&log, batch(40, NOW_MS));
    dir.checkpoint().expect("the disk has space");
    (dir, log)
}

#[sim::test]
fn a_deletion_keeps_the_producers_while_the_journal_has_a_truncation() {
    let truncated_segment = "00000000000000000035.log";
    for expires in [false, true] {
        let mut machine = Machine::new();
        let (dir, log) = with_producers(&mut machine);
        truncate(&log, 40).unwrap();
        for _ in 40..43 {
            append(&log, timed(NOW_MS));
        }
        // A checkpoint then flushes the log and frees space, but cannot release the journal.
        machine.disk.fail_writes(storage::files::offset_checkpoint::RECOVERY_POINT, std::io::ErrorKind::StorageFull);
        if expires {
            machine.clock.advance(Duration::from_secs(3600 * 2));
        } else {
            delete(&dir, &log, 42).unwrap();
        }
        assert!(dir.checkpoint().is_err());
        let segments = machine.files(".log");
        machine.disk.lose_power(&SeededRandom::new(1));
        drop((dir, log));
        machine.disk.heal();
        let (dir, log) = machine.start(by_age(HOUR_MS));
        assert_eq!(log.producer_count(), 40, "expires: {expires}");
        assert_eq!(segments, [truncated_segment, "00000000000000000042.log"]);
        dir.apply_retention().unwrap();
        assert_ne!(machine.files(".log")[0], truncated_segment);
    }
}

/// A crash can lose snapshots, because they are not flushed.
fn remove_snapshots(machine: &Machine, log: &Log, kept: Option<&str>) {
    for name in machine.files(".snapshot") {
        if kept != Some(name.as_str()) {
            machine.disk.remove_file(&log.dir().join(name)).expect("it exists");
        }
    }
}

fn without_snapshots(machine: &mut Machine) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = with_producers(machine);
    remove_snapshots(machine, &log, None);
    (dir, log)
}

fn fill_disk(machine: &Machine) {
    let space = machine.disk.space(Path::new(DIR)).expect("the directory exists");
    machine.disk.set_size_bytes(Some(space.total_bytes - space.usable_bytes));
}

#[sim::test]
fn deleted_segments_stay_until_their_producers_fit_on_the_disk() {
    let mut machine = Machine::new();
    let (_dir, log) = without_snapshots(&mut machine);
    let segments = machine.files(".log");
    machine.disk.remove_file(&Path::new(DIR).join("yeoul.reserve")).unwrap();
    fill_disk(&machine);
    log.advance_log_start(40).unwrap();
    assert_eq!(machine.files(".log"), segments);
    machine.disk.set_size_bytes(None);
    log.advance_log_start(40).unwrap();
    assert!(machine.files(".log").len() < segments.len());
    machine.disk.lose_power(&SeededRandom::new(1));
    let (_dir, log) = machine.start(by_age(HOUR_MS));
    assert_eq!(log.producer_count(), 41);
}

#[sim::test]
fn retention_restores_the_snapshot_that_replaces_its_segments_even_on_a_full_disk() {
    let mut machine = Machine::new();
    let (dir, log) = without_snapshots(&mut machine);
    fill_disk(&machine);
    dir.apply_retention().unwrap();
    machine.disk.set_size_bytes(None);
    assert!(log.local_log_start_offset() > 0);
    machine.disk.lose_power(&SeededRandom::new(1));
    let (_dir, log) = machine.start(by_age(HOUR_MS));
    assert_eq!(log.producer_count(), 41);
}

#[sim::test]
fn a_power_failure_at_any_step_of_a_deletion_on_a_full_disk_keeps_the_producers_of_segments_without_snapshots() {
    interrupt_each_step_of_a_deletion(without_snapshots);
}

#[sim::test]
fn a_power_failure_at_any_step_of_a_deletion_keeps_the_producers_when_the_reserve_is_used_up() {
    interrupt_each_step_of_a_deletion(|machine| {
        let (dir, log) = with_producers(machine);
        let kept = machine.files(".log").pop().map(|name| name.replace(".log", ".snapshot"));
        remove_snapshots(machine, &log, kept.as_deref());
        machine.disk.remove_file(&Path::new(DIR).join("yeoul.reserve")).expect("it exists");
        (dir, log)
    });
}

#[sim::test]
fn a_power_failure_at_any_step_of_a_deletion_keeps_the_producers_without_room_for_a_mark_and_without_the_first_index() {
    interrupt_each_step_of_a_deletion(|machine| {
        let (dir, log) = without_snapshots(machine);
        machine.disk.remove_file(&log.dir().join(&machine.files(".index")[0])).expect("it exists");
        machine.disk.fail_creations_and_removals(".deletion", std::io::ErrorKind::StorageFull);
        (dir, log)
    });
}

fn interrupt_each_step_of_a_deletion(prepare: impl Fn(&mut Machine) -> (Arc<LogDir>, Arc<Log>)) {
    for step in 0.. {
        let mut machine = Machine::new();
        let (dir, log) = prepare(&mut machine);
        // A full disk keeps the stored recovery point from rising.
        let checkpoint = Path::new(DIR).join(storage::files::offset_checkpoint::RECOVERY_POINT);
        storage::files::store_whole(&machine.disk, &checkpoint, b"0\n1\nt 0 0\n").expect("the disk has space");
        fill_disk(&machine);
        machine.disk.cut_power_after(step, 100);
        let result = log.advance_log_start(40);
        let is_complete = !machine.disk.is_off();
        machine.disk.lose_power(&SeededRandom::new(step));
        drop((dir, log));
        machine.disk.heal();
        machine.disk.set_size_bytes(None);
        let (_dir, log) = machine.start(by_age(HOUR_MS));
        assert_eq!(log.producer_count(), 41, "step {step}");
        assert!(machine.files(".deletion").is_empty(), "step {step}");
        if is_complete {
            result.expect("a deletion works on a full disk");
            assert_eq!(machine.files(".log").len(), 1);
            break;
        }
    }
}

#[sim::test]
fn clients_can_delete_records_up_to_the_high_watermark_except_in_compacted_topics() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(small_segments());
    append_hours(&dir, &log, 10);
    let code = |offset| log.delete_records(offset).map_err(|error| error.code());
    assert_eq!([-2, 11].map(code), [Err(ErrorCode::OffsetOutOfRange); 2]);
    assert_eq!(code(0), Ok(None));
    delete(&dir, &log, 4).expect("the disk works");
    assert_eq!((bounds(&log), code(3)), ((4, 10), Ok(None)));
    delete(&dir, &log, -1).expect("the disk works");
    assert_eq!(bounds(&log), (10, 10));
    let kept = LogConfig { compacted: true, retention: RetentionRules::KEEP, ..small_segments() };
    log.update_config(kept);
    assert_eq!(code(-1), Err(ErrorCode::PolicyViolation));
}

#[sim::test]
fn the_last_stable_offset_is_never_below_the_log_start_offset() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(small_segments());
    let open = BatchBuilder::new(0, Compression::None).producer(9, 0, 0).transactional();
    append(&log, open.append(NOW_MS, None, Some(b"x"), &[]).build());
    append(&log, timed(NOW_MS));
    dir.checkpoint().expect("the disk works");
    assert_eq!(log.last_stable_offset(), 0);
    delete(&dir, &log, 1).expect("the disk works");
    assert_eq!(log.last_stable_offset(), 1);
}

#[sim::test]
fn the_first_epoch_starts_at_the_log_start_offset() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(small_segments());
    for epoch in 3..6 {
        log.become_leader(epoch).expect("the epoch is newer");
        for _ in 0..3 {
            let info = AppendInfo { leader_epoch: epoch, ..info() };
            let appended = log.append(timed(NOW_MS), info).expect("the append succeeds");
            appended.pending.wait().expect("the disk works");
        }
    }
    dir.checkpoint().expect("the disk works");
    delete(&dir, &log, 4).expect("the disk works");
    assert_eq!(log.end_offset_for_epoch(3), Some((3, 4)));
    assert_eq!(log.end_offset_for_epoch(4), Some((4, 6)));
    dir.close().expect("the disk works");
    let path = Path::new(DIR).join("t-0/leader-epoch-checkpoint");
    let text = storage::files::load_whole(&machine.disk, &path).expect("the disk works");
    assert_eq!(text.as_deref(), Some(&b"0\n2\n4 4\n5 6\n"[..]));
}

#[sim::test]
fn an_empty_log_keeps_the_epoch_of_its_last_deleted_record_until_it_starts_again() {
    for (checkpoints, closes) in [(false, false), (true, false), (true, true)] {
        let mut machine = Machine::new();
        let (mut dir, mut log) = machine.start(small_segments());
        append(&log, timed(NOW_MS));
        log.become_leader(4).unwrap();
        delete(&dir, &log, 1).unwrap();
        for (seed, expected) in [(7, Some(3)), (8, Some(3)), (9, None)] {
            if expected.is_none() {
                log.truncate_fully_and_start_at(1, 5).unwrap();
            }
            if checkpoints {
                dir.checkpoint().unwrap();
            }
            if closes {
                dir.close().unwrap();
            }
            machine.disk.lose_power(&SeededRandom::new(seed));
            drop((dir, log));
            dir = open(&machine.disk, seed).unwrap().0;
            log = dir.logs().remove(0);
            log.become_follower(5).unwrap();
            log.truncate(1, 5).unwrap();
            assert_eq!((log.latest_epoch(), log.last_deleted_epoch()), (None, expected), "{checkpoints}, {closes}");
        }
    }
}

#[sim::test]
fn an_empty_log_keeps_the_epoch_of_its_last_deleted_record_in_another_log_directory() {
    let (dir, log) = Machine::new().start(small_segments());
    append(&log, timed(NOW_MS));
    delete(&dir, &log, 1).unwrap();
    let (target, _) = open(&SimDisk::new(), 7).unwrap();
    log.copy_to(&target.create_future_log(log.id(), small_segments(), 1).unwrap()).unwrap();
    let moved = target.promote_future_log(&log.id().topic_partition()).unwrap().unwrap();
    assert_eq!(moved.last_deleted_epoch(), Some(3));
}

#[sim::test]
fn an_old_batch_survives_a_crash_although_it_exceeds_the_current_limits() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(small_segments());
    append(&log, batch(1, 1, 1_000));
    dir.checkpoint().expect("the disk works");
    append(&log, batch(2, 1, 1_000));
    machine.disk.kill();
    drop((dir, log));
    let smaller = LogConfig { batch_bytes_max: 100, segment_bytes: 500, ..small_segments() };
    let (_dir, log) = machine.start(smaller);
    let found = read_all(&log, 0);
    assert_eq!(found.len(), 2);
    assert!((1..).zip(&found).all(|(number, (_, found))| content(found) == content(&batch(number, 1, 1_000))));
    let error = log.append(timed(NOW_MS), info()).expect_err("it is too large");
    assert_eq!(error.code(), ErrorCode::MessageTooLarge);
}

/// Appends and deletes records and applies retention in random order, until a power failure.
/// Repeats this several times.
fn run_and_crash(cut: u64) {
    let mut machine = Machine::new();
    let random = SeededRandom::new(cut + 1);
    // The last acknowledged log start and end offsets.
    let mut start = 0;
    let mut end = 0;
    for run in 0..3 {
        machine.disk.cut_power_after(cut + random.below(40), random.below(9_000) as usize);
        if let Some((dir, log)) = machine.try_start(by_age(24 * HOUR_MS)) {
            act_until_the_power_goes(&machine, &dir, &log, &random, &mut start, &mut end);
        }
        machine.disk.lose_power(&random);
        let (dir, log) = machine.start(by_age(24 * HOUR_MS));
        let context = format!("cut {cut}, run {run}");
        check(&log, start, end, &context);
        if random.below(3) == 0 {
            dir.close().expect(&context);
        }
        machine.disk.kill();
        drop((dir, log));
        let (_dir, log) = machine.start(by_age(24 * HOUR_MS));
        check(&log, start, end, &context);
        (start, end) = bounds(&log);
        machine.disk.kill();
    }
}

fn check(log: &Log, start: i64, end: i64, context: &str) {
    let (found_start, found_end) = bounds(log);
    assert!(
        found_start >= start,
        "{context}: the log starts at {found_start} although records below {start} were deleted"
    );
    assert!(found_end >= end, "{context}: the log ends at {found_end}, {end} was acknowledged");
    let mut next = found_start;
    for (base_offset, bytes) in read_all(log, found_start) {
        assert_eq!(base_offset, next, "{context}: no gap");
        next = protocol::records::verify(&bytes).expect("the batch is valid").next_offset();
    }
    assert_eq!(next, found_end, "{context}: the log is complete");
}

fn act_until_the_power_goes(
    machine: &Machine,
    dir: &LogDir,
    log: &Arc<Log>,
    random: &SeededRandom,
    start: &mut i64,
    end: &mut i64,
) {
    for _ in 0..60 {
        let done = match random.below(10) {
            0 => delete(dir, log, -1).map(|()| *start = log.local_log_start_offset()),
            1 => {
                let offset = *start + random.below(4) as i64;
                let deleted = offset <= *end && delete(dir, log, offset).is_ok();
                *start = if deleted { offset.max(*start) } else { *start };
                Ok(())
            }
            2 => {
                machine.clock.advance(Duration::from_secs(3600 * 12));
                dir.apply_retention().map(drop).map_err(drop)
            }
            3 => dir.checkpoint().map_err(drop),
            _ => write(machine, log).map(|next| *end = next),
        };
        if done.is_err() {
            return;
        }
    }
}

/// Appends a record with the current time, and waits until it is on disk. Returns the log end offset.
fn write(machine: &Machine, log: &Arc<Log>) -> Result<i64, ()> {
    use host::Clock;
    let now_ms = machine.clock.now_ms();
    let appended = log.append(timed(now_ms), AppendInfo { now_ms, ..info() }).map_err(drop)?;
    appended.pending.wait().map_err(drop)?;
    Ok(appended.last_offset + 1)
}

#[sim::test]
fn deleted_records_do_not_return_and_no_others_are_lost_after_power_failures() {
    (0..160).for_each(run_and_crash);
}

#[sim::test]
fn segments_of_a_topic_roll_at_different_times_with_jitter() {
    let mut machine = Machine::new();
    let (dir, _log) = machine.start(small_segments());
    let config = LogConfig { segment_ms: 1_000, segment_jitter_ms: 900, segment_bytes: 1 << 20, ..small_segments() };
    let lengths: std::collections::BTreeSet<i64> = (0..20)
        .map(|number| {
            let partition = storage::TopicIdPartition::new("jitter", Uuid([7; 16]), number);
            let log = dir.lead_log(&partition, config.clone()).expect("the disk works");
            for step in 0..20 {
                append(&log, timed(NOW_MS + step * 100));
            }
            dir.checkpoint().expect("the disk works");
            first_roll(&machine.disk, &log)
        })
        .collect();
    assert!(lengths.len() > 3 && lengths.iter().all(|length| (2..=11).contains(length)), "{lengths:?}");
}

/// Returns the base offset of the second segment.
fn first_roll(disk: &SimDisk, log: &Log) -> i64 {
    let entries = disk.list(log.dir()).expect("it exists");
    let bases = entries.iter().filter_map(|entry| storage::files::names::offset_in(&entry.name, ".log"));
    bases.filter(|base| *base > 0).min().expect("the segment was rolled")
}

#[sim::test]
fn a_silent_producer_expires_regardless_of_its_timestamp_and_no_start_loads_it_again() {
    let mut machine = Machine::new();
    let produce = |producer_id, sequence, age_ms: i64| {
        let builder = BatchBuilder::new(0, Compression::None).producer(producer_id, 0, sequence);
        builder.append(NOW_MS - age_ms, None, None, &[]).build()
    };
    let (dir, log) = machine.start(by_age(100 * HOUR_MS));
    append(&log, produce(1, 0, 48 * HOUR_MS));
    append(&log, produce(2, 0, HOUR_MS));
    dir.close().unwrap();
    drop((dir, log));
    let (dir, log) = machine.start(by_age(100 * HOUR_MS));
    let expire = |uptime_ms| log.expire_producers(uptime_ms, HOUR_MS);
    assert_eq!([0, HOUR_MS - 1, HOUR_MS].map(expire), [0, 0, 2]);
    dir.close().unwrap();
    drop((dir, log));
    let (_dir, log) = machine.start(by_age(100 * HOUR_MS));
    assert_eq!([1, 2].map(|id| log.has_producer(id)), [false, false]);
}

#[sim::test]
fn a_retention_that_fails_in_one_log_is_no_success() {
    let mut machine = Machine::new();
    let (dir, log) = machine.start(LogConfig { segment_bytes: 2_048, ..by_age(HOUR_MS) });
    append_hours(&dir, &log, 10);
    machine.disk.fail_renames(".deleted", std::io::ErrorKind::StorageFull);
    assert!(!dir.apply_retention().expect("only the log fails"));
    machine.disk.heal();
    assert!(dir.apply_retention().expect("the disk works"));
}

#[sim::test]
fn a_shutdown_leaves_no_active_index_that_is_too_large_for_apache_kafka() {
    let mut machine = Machine::new();
    let dense = || LogConfig { index_interval_bytes: 1, ..keeping(RetentionRules::KEEP) };
    let (dir, log) = machine.start(dense());
    append_hours(&dir, &log, 7);
    machine.disk.kill();
    let (dir, _log) = machine.start(LogConfig { index_bytes: 60, ..dense() });
    dir.close().unwrap();
    let active_index = log.dir().join(machine.files(".timeindex").pop().unwrap());
    assert!(storage::files::load_whole(&machine.disk, &active_index).unwrap().unwrap().len() <= 60);
    let (_dir, log) = machine.start(dense());
    assert_eq!(read_all(&log, 0).len(), 7);
}
