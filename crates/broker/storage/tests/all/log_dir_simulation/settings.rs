//! The settings of a run, from tiny values to the defaults.

use std::time::Duration;

use host::sim::{DiskSpeed, SeededRandom};
use storage::{CleanerSettings, CompactionRules, LogConfig, LogDirOptions, RetentionRules};

/// Random choices.
pub trait Choose {
    fn one_in(&self, cases: u64) -> bool;
    fn one_of<T: Clone>(&self, values: &[T]) -> T;
}

impl Choose for SeededRandom {
    fn one_in(&self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    fn one_of<T: Clone>(&self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize].clone()
    }
}

pub fn disk_speed(random: &SeededRandom) -> DiskSpeed {
    let flush = Duration::from_micros(random.one_of(&[0, 100, 2_000, 20_000]));
    DiskSpeed { write_bytes_per_second: random.one_of(&[None, Some(50_000_000)]), flush }
}

pub fn log_dir_options(random: &SeededRandom) -> LogDirOptions {
    let index_interval_bytes = random.one_of(&[0, 256, 4_096]);
    LogDirOptions {
        journal_bytes_max: random.one_of(&[0, 256 << 20]),
        journal_bytes_min: random.one_of(&[16 << 10, 64 << 10, 256 << 10]),
        tail_bytes_max: random.one_of(&[0, 10_000, 128 << 20]),
        queue_bytes_max: random.one_of(&[2_000, 32 << 20]),
        large_write_bytes: random.one_of(&[Some(1), Some(1_000), Some(6_000), Some(usize::MAX), None]),
        checkpoint_bytes: random.one_of(&[1_000, 32 << 10, 64 << 20]),
        checkpoint_interval: Duration::from_millis(random.one_of(&[5, 200, 10_000])),
        journal_backlog_bytes_max: random.one_of(&[96 << 20, 128 << 10]),
        accepted_lost_records: 0,
        sets_metadata_log_aside: false,
        has_peers: false,
        default_config: LogConfig { index_interval_bytes, ..LogConfig::default() },
    }
}

pub fn log_config(random: &SeededRandom) -> LogConfig {
    let compaction = CompactionRules {
        delete_retention_ms: random.one_of(&[0, 100, 86_400_000]),
        min_cleanable_dirty_ratio: random.one_of(&[0.0, 0.5]),
        ..CompactionRules::default()
    };
    let ms = random.one_of(&[None, Some(500)]);
    let bytes = random.one_of(&[None, Some(0), Some(10_000)]);
    LogConfig {
        segment_bytes: random.one_of(&[500, 4_000, 30_000, 1 << 30]),
        segment_ms: random.one_of(&[20, 1_000, 604_800_000, 604_800_000]),
        index_bytes: random.one_of(&[48, 10 << 20, 10 << 20]),
        index_interval_bytes: random.one_of(&[0, 256, 4_096]),
        compacted: random.one_in(3),
        compaction,
        retention: if random.one_in(3) {
            RetentionRules { delete: true, ms, bytes, counts_arrival: true }
        } else {
            RetentionRules::KEEP
        },
        file_delete_delay_ms: random.one_of(&[0, 50, 60_000]),
        ack_from_memory: random.one_in(6),
        ..LogConfig::default()
    }
}

pub fn cleaner(random: &SeededRandom) -> CleanerSettings {
    CleanerSettings {
        dedupe_buffer_bytes: random.one_of(&[400, 1 << 16]),
        io_buffer_bytes: random.one_of(&[4_096, 1 << 16]),
        load_factor: if random.one_in(2) { 0.9 } else { 0.8 },
        ..CleanerSettings::default()
    }
}
