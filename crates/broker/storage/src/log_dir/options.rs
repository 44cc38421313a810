//! Settings of a log directory.

use std::time::Duration;

use crate::context::{Limits, SpaceLimits};
use crate::journal::JournalLimits;
use crate::log::LogConfig;

/// The journal can always grow to this size in bytes.
const JOURNAL_BYTES_MIN: u64 = 4 * 1024 * 1024;

/// Settings of a log directory.
#[derive(Clone, Debug)]
pub struct LogDirOptions {
    /// Largest size of the journal in bytes (`yeoul.journal.bytes.max`).
    pub journal_bytes_max: u64,
    /// A slow disk grows the journal only to this size, because its records are in memory too.
    /// Large appends and many logs grow it further.
    pub journal_backlog_bytes_max: u64,
    /// Initial size of the journal in bytes.
    pub journal_bytes_min: u64,
    /// A flushed batch stays in memory until the directory has received this many bytes (`yeoul.tail.bytes.max`).
    pub tail_bytes_max: usize,
    /// When this many bytes wait for the journal or the segment writers, producers must wait.
    pub queue_bytes_max: usize,
    /// From this size on, the appends of a log are written straight to its segment. If it is `None`, the measured speed
    /// of the disk determines the size.
    pub large_write_bytes: Option<usize>,
    /// After this many bytes in the journal and in large writes, the segments are flushed and the journal is freed. A
    /// start after a crash replays about this much at most. It also reads each log after its producer snapshot.
    pub checkpoint_bytes: u64,
    /// Longest time between an append and the next checkpoint.
    pub checkpoint_interval: Duration,
    /// Opens the directory even if this many acknowledged records are lost.
    /// If more are lost, opening fails and changes no record.
    pub accepted_lost_records: u64,
    /// Renames the metadata log to a stray directory without reading it, and ignores its journal entries. Close the
    /// directory before it gets a new metadata log: [`recover`](crate::recover) does so.
    pub sets_metadata_log_aside: bool,
    /// Other nodes can have replicas. A log that has lost acknowledged records then stays unopened, and does not fail
    /// the start.
    pub has_peers: bool,
    /// Settings of each log until [`create_log`](crate::LogDir::create_log) sets its own.
    pub default_config: LogConfig,
}

impl Default for LogDirOptions {
    fn default() -> LogDirOptions {
        LogDirOptions {
            journal_bytes_max: 256 * 1024 * 1024,
            journal_backlog_bytes_max: 96 * 1024 * 1024,
            journal_bytes_min: 4 * 1024 * 1024,
            tail_bytes_max: 64 * 1024 * 1024,
            queue_bytes_max: 32 * 1024 * 1024,
            large_write_bytes: None,
            checkpoint_bytes: 64 * 1024 * 1024,
            checkpoint_interval: Duration::from_secs(10),
            accepted_lost_records: 0,
            sets_metadata_log_aside: false,
            has_peers: false,
            default_config: LogConfig::default(),
        }
    }
}

impl LogDirOptions {
    /// Limits the journal to its share of the file system. On a small one, checkpoints are also more frequent: only
    /// segments below the recovery point can be deleted when the disk is full.
    pub(super) fn within(self, space_limits: &SpaceLimits) -> LogDirOptions {
        let journal_bytes_max = self.journal_bytes_max.min(space_limits.journal_bytes_max);
        let checkpoint_bytes = self.checkpoint_bytes.min(journal_bytes_max.max(JOURNAL_BYTES_MIN) / 2);
        LogDirOptions { journal_bytes_max, checkpoint_bytes, ..self }
    }

    pub(super) fn limits(&self, space: SpaceLimits) -> Limits {
        Limits {
            space,
            journal: self.journal_limits(),
            tail_bytes_max: self.tail_bytes_max,
            large_write_bytes: self.large_write_bytes,
            checkpoint_bytes: self.checkpoint_bytes,
            has_peers: self.has_peers,
        }
    }

    pub(super) fn journal_limits(&self) -> JournalLimits {
        let block = host::BLOCK_BYTES as u64;
        let ring_bytes_max = self.journal_bytes_max.max(JOURNAL_BYTES_MIN).next_multiple_of(block);
        JournalLimits {
            ring_bytes_min: self.journal_bytes_min.next_multiple_of(block).min(ring_bytes_max),
            ring_bytes_max,
            queue_bytes_max: self.queue_bytes_max,
        }
    }
}
