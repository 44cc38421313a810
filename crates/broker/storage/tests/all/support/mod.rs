//! A log directory on a simulated disk, and batches to append.
#![allow(dead_code, reason = "each test uses a part")]

pub mod aborted;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Host;
pub use host::sim::seeds;
use host::sim::{ManualClock, ScheduleClock, SeededRandom, SimDisk};
use host::threads::{sleep, uptime};
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchHeader, Batches};
use storage::{
    AppendError, AppendInfo, Log, LogConfig, LogDir, LogDirOptions, Origin, ReadLimit, ReadRequest, RecoveryReport,
    SliceData, StorageError, TopicIdPartition,
};

pub const DIR: &str = "/data";
pub const NOW_MS: i64 = 1_700_000_000_000;

/// Waits for a condition, which `sentence` describes. The time is simulated.
pub fn wait_until(sentence: &str, mut condition: impl FnMut() -> bool) {
    let started = uptime();
    while !condition() {
        assert!(uptime() - started < Duration::from_secs(120), "timed out while waiting until {sentence}");
        sleep(Duration::from_millis(1));
    }
}

/// Creates a host with this disk.
pub fn host(disk: &SimDisk, seed: u64) -> Host {
    host_at(disk, seed, &Arc::new(ManualClock::new(NOW_MS)))
}

/// Creates a host with this disk and clock.
pub fn host_at(disk: &SimDisk, seed: u64, clock: &Arc<ManualClock>) -> Host {
    Host { disk: Arc::new(disk.process()), clock: clock.clone(), random: Arc::new(SeededRandom::new(seed)) }
}

/// Creates a host with this disk, whose clock follows the schedule of a simulation.
pub fn scheduled_host(disk: &SimDisk, seed: u64) -> Host {
    let clock = Arc::new(ScheduleClock { started_ms: NOW_MS });
    Host { disk: Arc::new(disk.process()), clock, random: Arc::new(SeededRandom::new(seed)) }
}

/// Returns options for a small journal.
pub fn small_options() -> LogDirOptions {
    LogDirOptions {
        journal_bytes_min: 64 * 1024,
        checkpoint_bytes: 32 * 1024,
        default_config: small_segments(),
        ..LogDirOptions::default()
    }
}

/// Returns options with which the journal writes appends of any size.
pub fn journal_options() -> LogDirOptions {
    LogDirOptions { large_write_bytes: Some(usize::MAX), ..small_options() }
}

/// Returns a configuration with small segments.
pub fn small_segments() -> LogConfig {
    LogConfig { segment_bytes: 8 * 1024, index_interval_bytes: 256, ..LogConfig::default() }
}

pub fn open(disk: &SimDisk, seed: u64) -> Result<(Arc<LogDir>, RecoveryReport), StorageError> {
    LogDir::open(host(disk, seed), Path::new(DIR), small_options())
}

/// Opens the directory so that appends of this size or more are written straight to their segments.
pub fn open_with_large_writes(
    disk: &SimDisk,
    seed: u64,
    large_write_bytes: usize,
) -> Result<(Arc<LogDir>, RecoveryReport), StorageError> {
    let options = LogDirOptions { large_write_bytes: Some(large_write_bytes), ..small_options() };
    LogDir::open(host(disk, seed), Path::new(DIR), options)
}

/// Creates or opens logs that this broker leads in the leader epoch of [`info`].
pub trait Lead {
    fn lead_log(&self, id: &TopicIdPartition, config: LogConfig) -> Result<Arc<Log>, StorageError>;
}

impl Lead for LogDir {
    fn lead_log(&self, id: &TopicIdPartition, config: LogConfig) -> Result<Arc<Log>, StorageError> {
        let log = self.create_log(id, config)?;
        log.become_leader(info().leader_epoch).expect("the log has no newer leader epoch");
        Ok(log)
    }
}

/// Truncates a log as a follower. The broker then leads it again.
pub fn truncate(log: &Arc<Log>, offset: i64) -> Result<(), AppendError> {
    let leader_epoch = info().leader_epoch;
    log.become_follower(leader_epoch)?;
    log.truncate(offset, leader_epoch)?;
    Ok(log.become_leader(leader_epoch)?)
}

pub fn id(topic: &str, partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(topic, Uuid([7; 16]), partition)
}

/// Creates a client's batch of records that contain `number`.
pub fn batch(number: u64, records: usize, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(0, Compression::None);
    for index in 0..records {
        let mut value = format!("{number}/{index}/").into_bytes();
        value.resize(value.len().max(value_bytes), b'.');
        builder.push(NOW_MS, None, Some(&value), &[]);
    }
    builder.build()
}

pub fn info() -> AppendInfo {
    AppendInfo { leader_epoch: 3, now_ms: NOW_MS, origin: Origin::Client }
}

/// Returns all batches of a log from an offset on, with their base offsets.
pub fn read_all(log: &Log, offset: i64) -> Vec<(i64, Bytes)> {
    try_read_all(log, offset).expect("the disk works")
}

/// Does the same, but fails if the disk fails.
pub fn try_read_all(log: &Log, mut offset: i64) -> Result<Vec<(i64, Bytes)>, Box<dyn std::error::Error>> {
    let mut batches = Vec::new();
    loop {
        let request = ReadRequest { offset, max_bytes: 4_000, min_one_batch: true, up_to: ReadLimit::LogEnd };
        let bytes = bytes_of(log.read(request)?.data)?;
        if bytes.is_empty() {
            return Ok(batches);
        }
        for batch in Batches::new(&bytes) {
            let (header, batch) = batch.expect("it exists");
            protocol::records::verify(batch).expect("it exists");
            if header.last_offset() >= offset {
                batches.push((header.base_offset, Bytes::copy_from_slice(batch)));
                offset = header.next_offset();
            }
        }
    }
}

/// Returns the batches of a read.
pub fn bytes_of(data: SliceData) -> std::io::Result<Bytes> {
    match data {
        SliceData::Empty => Ok(Bytes::new()),
        SliceData::Memory(batches) => Ok(batches.concat().into()),
        SliceData::File { file, position, len, .. } => {
            let mut bytes = vec![0; len];
            file.read_exact_at(&mut bytes, position).map(|()| bytes.into())
        }
    }
}

/// Returns whether these bytes are in a file whose path contains `path_part`.
pub fn is_stored(disk: &SimDisk, path_part: &str, wanted: &str) -> bool {
    let contents = disk
        .files(path_part)
        .into_iter()
        .filter_map(|path| storage::files::load_whole(disk, &path).expect("the disk works"));
    contents.into_iter().any(|bytes| String::from_utf8_lossy(&bytes).contains(wanted))
}

/// Returns the header of a valid batch.
pub fn header(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).expect("every batch has a header")
}

/// Returns the part of a batch that the broker does not change.
pub fn content(batch: &[u8]) -> &[u8] {
    &batch[17..]
}
