//! Metrics of a log: appended records since it was opened, and the number and size of its batches.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use super::Log;

/// Counters since the log was opened.
#[derive(Debug, Default)]
pub(super) struct Counts {
    records: AtomicU64,
    bytes: AtomicU64,
    /// Milliseconds since 1970, or 0 before the first append. Appends of a follower count too.
    last_append_ms: AtomicI64,
}

impl Counts {
    pub(super) fn note_append(&self, now_ms: i64) {
        self.last_append_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(super) fn last_append_ms(&self) -> Option<i64> {
        Some(self.last_append_ms.load(Ordering::Relaxed)).filter(|at_ms| *at_ms > 0)
    }

    pub(super) fn add(&self, records: i64, bytes: usize) {
        self.records.fetch_add(records.unsigned_abs(), Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// Appended records since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCounts {
    /// Number of records.
    pub records: u64,
    /// Size of their batches in bytes.
    pub bytes: u64,
}

/// Size of a log's batches in memory, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TailBytes {
    /// All batches in memory.
    pub total: usize,
    /// Batches that are not in a segment yet.
    pub unwritten: usize,
}

impl Log {
    /// Returns the number and size of the records appended since the log was opened.
    pub fn counts(&self) -> LogCounts {
        LogCounts {
            records: self.counts.records.load(Ordering::Relaxed),
            bytes: self.counts.bytes.load(Ordering::Relaxed),
        }
    }

    /// Returns the size of the batches in memory. Iterates over all of them.
    pub fn tail_bytes(&self) -> TailBytes {
        let (total, unwritten) = self.state.tail.read().bytes();
        TailBytes { total, unwritten }
    }
}
