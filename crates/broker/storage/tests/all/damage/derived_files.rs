//! Indexes, producer snapshots, leader epochs and checkpoints are missing, shortened, outdated or damaged.
//! The log gives the same answers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::sim::{DiskFault, SeededRandom, SimDisk};
use host::{Disk, threads};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker};
use sim::Schedule;
use storage::files::leader_epochs::{self, EpochStart};
use storage::files::{load_whole, names, offset_checkpoint, store_whole};
use storage::{AppendInfo, Log, LogConfig, LogDir, LogDirOptions, OffsetSpec, Origin, TimestampOffset};

use crate::support::*;

const BATCHES: i64 = 48;
const BATCHES_PER_EPOCH: i64 = 18;
/// DeleteRecords has removed the earlier records.
const LOG_START: i64 = 4;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Missing,
    Shortened,
    /// The file has its content of an earlier time.
    Outdated,
    FlippedBit,
    /// The disk has accepted only a part of each write for some time.
    ShortWrites,
}

/// The answers of a log to clients and other replicas.
#[derive(Debug, PartialEq)]
struct Answers {
    /// The first batch of a read at each offset.
    reads: Vec<(i64, Bytes)>,
    by_timestamp: Vec<Option<TimestampOffset>>,
    epochs: Vec<EpochStart>,
    last_stable_offset: i64,
    /// Id, last sequence number, and start of the open transaction.
    producers: Vec<(i64, i32, i64)>,
}

fn answers(log: &Log) -> Answers {
    let timestamps = (0..BATCHES + 9).map(|ms| OffsetSpec::Timestamp(NOW_MS + ms)).chain([OffsetSpec::MaxTimestamp]);
    let first_batch = |offset| {
        let run = log.read_acknowledged(offset).expect("the log is intact").expect("the offset exists");
        let (header, batch) = protocol::records::Batches::new(&run).next().expect("it exists").expect("it is whole");
        (header.base_offset, Bytes::copy_from_slice(batch))
    };
    let mut reads = read_all(log, log.local_log_start_offset());
    reads.extend((log.local_log_start_offset()..log.log_end_offset()).map(first_batch));
    Answers {
        reads,
        by_timestamp: timestamps.map(|spec| log.offset_for_timestamp(spec).expect("the log is intact")).collect(),
        epochs: log.epochs(),
        last_stable_offset: log.last_stable_offset(),
        producers: log
            .producers()
            .iter()
            .map(|it| (it.producer_id, it.last_sequence, it.current_txn_first_offset))
            .collect(),
    }
}

/// Appends records with unordered timestamps, of an idempotent producer, of a committed transaction, and of one that
/// stays open.
fn append(log: &Arc<Log>, number: i64) {
    let leader_epoch = i32::try_from(number / BATCHES_PER_EPOCH * 2).expect("it is small");
    log.become_leader(leader_epoch).expect("the epoch is new");
    let builder = BatchBuilder::new(0, Compression::None);
    let builder = match number {
        6 | 20 => builder.producer(number, 0, 0).transactional(),
        10 => builder.producer(number, 0, 0),
        _ => builder,
    };
    let timestamp = NOW_MS + number / 8 * 8 + [0, 0, 4, 0, 4, 7, 4, 0][number as usize % 8];
    let (batch, origin) = match number {
        30 => (end_txn_marker(timestamp, 6, 0, true, 1), Origin::Coordinator),
        _ => (builder.append(timestamp, None, Some(&[1; 300]), &[]).build(), Origin::Client),
    };
    let appended = log.append(batch, AppendInfo { leader_epoch, origin, ..info() }).expect("the batch is valid");
    appended.pending.wait().expect("the disk works");
}

fn open_dir(disk: &SimDisk) -> Arc<LogDir> {
    let options = LogDirOptions { journal_bytes_min: 512 * 1024, checkpoint_bytes: 1 << 20, ..small_options() };
    LogDir::open(scheduled_host(disk, 1), DIR.as_ref(), options).expect("the directory opens").0
}

/// Returns the files whose names end with `suffix`, with their contents.
fn files(disk: &SimDisk, suffix: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let with_content = |path: PathBuf| Some((path.clone(), load_whole(disk, &path).expect("the disk works")?));
    let paths = disk.files(suffix).into_iter().filter(|path| path.to_string_lossy().ends_with(suffix));
    paths.filter_map(with_content).collect()
}

/// Writes a log, stops the broker, damages all files with the suffix, and compares the answers after the next start.
fn run(suffix: &str, damage: Damage, seed: u64) {
    let disk = SimDisk::new();
    let random = SeededRandom::new(seed);
    let dir = open_dir(&disk);
    let log =
        dir.create_log(&id("t", 0), LogConfig { index_interval_bytes: 100, ..small_segments() }).expect("it works");
    for number in 0..14 {
        append(&log, number);
    }
    let deletion = log.delete_records(LOG_START).expect("the records exist").expect("the log starts earlier");
    dir.journal().wait_durable(deletion).expect("the disk works");
    dir.checkpoint().and_then(|()| dir.store_high_watermarks()).expect("the disk works");
    let outdated = files(&disk, suffix);
    for number in 14..BATCHES - 4 {
        append(&log, number);
    }
    if matches!(damage, Damage::ShortWrites) {
        disk.fail_at_random(DiskFault::ShortWrite, suffix, 1 + seed % 2, seed);
        let _ = (dir.checkpoint(), dir.checkpoint(), dir.store_high_watermarks());
        disk.heal();
    }
    dir.checkpoint().expect("the disk works");
    for number in BATCHES - 4..BATCHES {
        append(&log, number);
    }
    threads::sleep(Duration::from_millis(1));
    let expected = answers(&log);
    if seed.is_multiple_of(2) {
        dir.close().expect("the disk works");
    }
    disk.kill();
    drop((log, dir));
    for (path, mut bytes) in files(&disk, suffix).into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
        match damage {
            Damage::Missing | Damage::Outdated => disk.remove_file(&path).expect("the file exists"),
            Damage::FlippedBit => disk.flip_bit(&path, random.below(8 * bytes.len() as u64)).expect("the file exists"),
            Damage::Shortened => {
                bytes.truncate(random.below(bytes.len() as u64) as usize);
                store_whole(&disk, &path, &bytes).expect("the disk works");
            }
            Damage::ShortWrites => {}
        }
    }
    for (path, bytes) in outdated.iter().filter(|_| matches!(damage, Damage::Outdated)) {
        store_whole(&disk, path, bytes).expect("the disk works");
    }
    let context = format!("{suffix}, {damage:?}, seed {seed}");
    let dir = open_dir(&disk);
    let log = dir.log(&id("t", 0).topic_partition()).expect(&context);
    let found = answers(&log);
    assert!(found.reads == expected.reads, "{context}: other batches");
    assert_eq!(Answers { reads: Vec::new(), ..found }, Answers { reads: Vec::new(), ..expected }, "{context}");
    assert!(log.known_high_watermark() <= BATCHES, "{context}");
}

fn check(suffix: &str, damages: &[Damage]) {
    for damage in damages {
        let runs = match damage {
            Damage::Missing | Damage::Outdated => 1..3,
            Damage::Shortened | Damage::ShortWrites => 1..7,
            Damage::FlippedBit => seeds("RUNS", 0..20),
        };
        for seed in runs {
            Schedule::run(seed, 0, || run(suffix, *damage, seed));
        }
    }
}

const ALL: [Damage; 5] =
    [Damage::Missing, Damage::Shortened, Damage::Outdated, Damage::FlippedBit, Damage::ShortWrites];

#[test]
fn damaged_offset_indexes_change_no_answer() {
    check(names::OFFSET_INDEX, &ALL);
}

#[test]
fn damaged_time_indexes_change_no_answer() {
    check(names::TIME_INDEX, &ALL);
}

#[test]
fn damaged_producer_snapshots_change_no_answer() {
    check(names::PRODUCER_SNAPSHOT, &ALL);
}

#[test]
fn damaged_leader_epochs_change_no_answer() {
    check(leader_epochs::NAME, &ALL);
}

#[test]
fn damaged_recovery_points_and_high_watermarks_change_no_answer() {
    check(offset_checkpoint::RECOVERY_POINT, &ALL);
    check(offset_checkpoint::HIGH_WATERMARK, &ALL);
}

/// No other file has the log start offsets. If their file is lost, the deleted records of the first segment return.
#[test]
fn a_flipped_bit_does_not_move_the_log_start_offset() {
    check(offset_checkpoint::LOG_START, &[Damage::FlippedBit, Damage::ShortWrites]);
}

#[sim::test]
fn deleted_records_stay_deleted_if_a_crash_follows_a_start_without_recovery_points() {
    let disk = SimDisk::new();
    let dir = open_dir(&disk);
    let [log, other] = ["t", "u"].map(|topic| dir.create_log(&id(topic, 0), small_segments()).unwrap());
    for number in 0..=LOG_START {
        append(&log, number);
    }
    dir.journal().wait_durable(log.delete_records(LOG_START).unwrap().unwrap()).unwrap();
    dir.checkpoint().unwrap();
    disk.kill();
    let recovery_points = Path::new(DIR).join(offset_checkpoint::RECOVERY_POINT);
    disk.remove_file(&recovery_points).unwrap();
    // The deletion stores the offsets of all logs, before a checkpoint can raise the recovery point.
    disk.fail_writes("t-0/partition.metadata", std::io::ErrorKind::StorageFull);
    let dir = open_dir(&disk);
    dir.delete_log(&other.id().topic_partition()).unwrap();
    assert!(disk.exists(&recovery_points));
    disk.kill();
    disk.heal();
    assert_eq!(open_dir(&disk).log(&log.id().topic_partition()).unwrap().local_log_start_offset(), LOG_START);
}

#[test]
fn a_snapshot_beyond_the_end_of_the_log_is_ignored() {
    Schedule::run(1, 0, || {
        let disk = SimDisk::new();
        let dir = open_dir(&disk);
        let log = dir.create_log(&id("t", 0), small_segments()).unwrap();
        for number in 0..8 {
            append(&log, number);
        }
        let expected = answers(&log);
        dir.close().unwrap();
        let path = Path::new(DIR).join("t-0").join(names::of_offset(9, names::PRODUCER_SNAPSHOT));
        storage::files::producer_snapshot::store(&disk, &path, Vec::new()).unwrap();
        let dir = open_dir(&disk);
        assert_eq!(answers(&dir.log(&id("t", 0).topic_partition()).unwrap()), expected);
    });
}

#[sim::test]
fn a_rebuild_of_the_leader_epochs_keeps_those_behind_a_damaged_length() {
    let disk = SimDisk::new();
    let dir = open_dir(&disk);
    let log = dir.create_log(&id("t", 0), small_segments()).unwrap();
    for number in 0..BATCHES {
        append(&log, number);
    }
    let expected = log.epochs();
    dir.close().unwrap();
    let mut outdated = leader_epochs::LeaderEpochs::default();
    for start in &expected[..2] {
        outdated.assign(start.epoch, start.start_offset);
    }
    leader_epochs::store(&disk, &log.dir().join(leader_epochs::NAME), &outdated).unwrap();
    let segment = log.dir().join(names::of_offset(0, names::LOG));
    disk.flip_bit(&segment, 8 * (first_batch_bytes(&disk, &segment) + 8) + 6).unwrap();
    assert_eq!(open_dir(&disk).log(&id("t", 0).topic_partition()).unwrap().epochs(), expected);
}

/// Returns the size of the first batch of a segment.
fn first_batch_bytes(disk: &SimDisk, segment: &Path) -> u64 {
    header(&load_whole(disk, segment).expect("the disk works").expect("it exists")).size_in_bytes() as u64
}
