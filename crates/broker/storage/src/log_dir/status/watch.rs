//! Watches the journal and the segment writers for stalls.

use std::time::Duration;

use meter::HistogramReading;

use crate::context::Context;
use crate::log_dir::LogDir;

const STALL_ADVICE: &str =
    "Check the disk of this log directory, unless the broker is waiting for a free file descriptor";

impl LogDir {
    /// Logs an error if appends are waiting, and the journal or the segment writers have made no progress for some
    /// time. The broker calls this at least every second. Returns the time without progress, which is zero for an idle
    /// directory. Never blocks on disk I/O.
    pub fn watch_writes(&self) -> Duration {
        let now = self.context.host.clock.monotonic();
        self.watch_journal(now);

        let Context { journal, segment_writers, memory_writers, .. } = &*self.context;
        // The segment writers wait for their notes, and the journal can wait long for space on a working disk.
        let segment_stall = if journal.waits_for_space() { None } else { segment_writers.find_stall(now) };
        if let Some(lasts) = segment_stall.or(memory_writers.find_stall(now)) {
            self.context.journal.count_stall();
            tracing::error!(
                dir = %self.context.dir.display(),
                "a write to a segment has not finished for {} s, and appends wait for it. {STALL_ADVICE}",
                lasts.as_secs()
            );
        }

        journal.stalled_for().max(segment_writers.stalled_for()).max(memory_writers.stalled_for())
    }

    /// Returns the durations of all writes that producers have waited for, with their flushes.
    /// Never blocks on disk I/O.
    pub fn write_times(&self) -> HistogramReading {
        self.context.journal.write_times()
    }

    fn watch_journal(&self, now: Duration) {
        let Some(stall) = self.context.journal.find_stall(now) else { return };
        tracing::error!(
            dir = %self.context.dir.display(),
            appends = stall.entries,
            "the journal has made no progress for {} s: appends wait for {}. {STALL_ADVICE}",
            stall.lasts.as_secs(),
            stall.waits_for
        );
    }
}
