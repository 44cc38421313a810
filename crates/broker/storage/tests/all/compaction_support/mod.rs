//! A compacted log on a simulated disk, with a model of its keys.
#![allow(dead_code, reason = "each test uses a part")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::sim::{ManualClock, SeededRandom, SimDisk};
use host::{Disk, Host};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, records};
use storage::{Cleaner, CleanerSettings, CleaningReport, CompactionRules, Log, LogConfig, LogDir};

use crate::support::*;

pub type Value = Option<String>;

/// Creates a host with this disk and time.
pub fn host_at(disk: &SimDisk, seed: u64, now_ms: i64) -> Host {
    Host {
        disk: Arc::new(disk.process()),
        clock: Arc::new(ManualClock::new(now_ms)),
        random: Arc::new(SeededRandom::new(seed)),
    }
}

/// Returns a configuration with small segments that are always cleaned.
pub fn compacted() -> LogConfig {
    let compaction = CompactionRules { min_cleanable_dirty_ratio: 0.0, ..CompactionRules::default() };
    LogConfig { compacted: true, compaction, segment_bytes: 2_048, file_delete_delay_ms: 0, ..small_segments() }
}

/// A log directory with one compacted log.
pub struct RunningLog {
    pub dir: Arc<LogDir>,
    pub log: Arc<Log>,
    pub cleaner: Arc<Cleaner>,
}

impl RunningLog {
    pub fn open(disk: &SimDisk, seed: u64, now_ms: i64, settings: CleanerSettings) -> RunningLog {
        RunningLog::try_open(disk, seed, now_ms, settings).expect("the directory can be opened")
    }

    pub fn try_open(disk: &SimDisk, seed: u64, now_ms: i64, settings: CleanerSettings) -> Option<RunningLog> {
        let host = host_at(disk, seed, now_ms);
        let (dir, _) = LogDir::open(host.clone(), Path::new(DIR), small_options()).ok()?;
        let log = dir.create_log(&id("t", 0), compacted()).ok()?;
        log.become_leader(info().leader_epoch).ok()?;
        let cleaner = Cleaner::new(host, vec![dir.clone()], move || settings.clone());
        Some(RunningLog { dir, log, cleaner })
    }

    /// Cleans until nothing is dirty, and returns the results.
    pub fn clean_all(&self) -> Vec<CleaningReport> {
        std::iter::from_fn(|| self.cleaner.clean_filthiest()).take(100).collect()
    }

    /// Appends a batch and waits until it is on disk.
    pub fn append(&self, keys: &mut Keys, compression: Compression, rows: &[(String, Value)]) {
        let mut builder = BatchBuilder::new(0, compression);
        for (key, value) in rows {
            builder.push(NOW_MS, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        let appended = self.log.append(builder.build(), info()).expect("the append succeeds");
        appended.pending.wait().expect("the disk works");
        for (offset, (key, value)) in (appended.base_offset..).zip(rows) {
            keys.appended.push((offset, key.clone(), value.clone()));
        }
    }
}

/// All appended records.
#[derive(Default)]
pub struct Keys {
    pub appended: Vec<(i64, String, Value)>,
}

impl Keys {
    /// Checks that the log contains the last value of each key, and no record that was never appended.
    pub fn check(&self, log: &Log, context: &str) {
        let found = read_records(log);
        for row in &found {
            assert!(self.appended.contains(row), "{context}: {row:?} was never appended");
        }
        assert!(found.windows(2).all(|pair| pair[0].0 < pair[1].0), "{context}: offsets ascend");
        let last = last_of_each(&self.appended);
        let found = last_of_each(&found);
        for (key, (offset, value)) in &last {
            match (found.get(key), value) {
                (None, None) => {}
                (found, _) => assert_eq!(found, Some(&(*offset, value.clone())), "{context}: key {key}"),
            }
        }
    }
}

fn last_of_each(rows: &[(i64, String, Value)]) -> BTreeMap<String, (i64, Value)> {
    rows.iter().map(|(offset, key, value)| (key.clone(), (*offset, value.clone()))).collect()
}

/// Returns all records of a log.
pub fn read_records(log: &Log) -> Vec<(i64, String, Value)> {
    let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).expect("text");
    let mut rows = Vec::new();
    for (_, batch) in read_all(log, log.local_log_start_offset()) {
        for record in records(&batch, 1 << 20).expect("a batch") {
            let record = record.expect("a record");
            rows.push((record.offset, record.key.map(text).expect("a key"), record.value.map(text)));
        }
    }
    rows
}

/// Returns the names of the log's files.
pub fn file_names(disk: &SimDisk) -> Vec<String> {
    let entries = disk.list(&Path::new(DIR).join("t-0")).expect("the directory exists");
    entries.into_iter().map(|entry| entry.name).collect()
}

pub fn settings() -> CleanerSettings {
    CleanerSettings::default()
}
