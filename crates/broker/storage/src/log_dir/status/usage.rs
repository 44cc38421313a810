//! Journal and memory usage of a log directory.

use meter::HistogramReading;

use crate::log_dir::LogDir;

/// Journal and memory usage of a log directory, in bytes, and the duration of journal writes.
#[derive(Clone, Debug)]
pub struct LogDirUsage {
    /// Used part of the journal.
    pub journal_used: u64,
    /// Current size of the journal.
    pub journal_capacity: u64,
    /// Appended records that are waiting for the journal.
    pub journal_queued: usize,
    /// Number of times that appends waited for a journal without progress.
    pub journal_stalls: u64,
    /// Memory used by the tails of all logs.
    pub tail_used: usize,
    /// The size of the window. Older batches leave the tails when they are flushed.
    pub tail_max: usize,
    /// Duration of each write that producers wait for, including the flush.
    pub journal_writes: HistogramReading,
}

impl LogDir {
    /// Returns the current usage.
    pub fn usage(&self) -> LogDirUsage {
        let journal = &self.context.journal;
        let (journal_used, journal_capacity) = journal.ring_usage();
        let (tail_used, tail_max) = self.context.budget.usage();
        LogDirUsage {
            journal_used,
            journal_capacity,
            journal_queued: journal.queued_bytes(),
            journal_stalls: journal.stall_count(),
            tail_used,
            tail_max,
            journal_writes: journal.write_times(),
        }
    }
}
