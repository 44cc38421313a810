//! Detects a journal that has entries to write but makes no progress.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Journal, Lsn};

/// The broker reports a stall after this time without progress. Writing one frame takes milliseconds.
const STALL_MIN: Duration = Duration::from_secs(10);
/// The broker checks at least each second. Only this much of a longer interval counts.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The progress of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The last queued entry.
    pub(crate) submitted: Lsn,
    /// The last entry on disk.
    pub(crate) durable: Lsn,
    /// Bytes written so far. A large entry needs several writes.
    pub(crate) written_bytes: u64,
}

/// Compares the progress of a journal between two checks.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    last: Progress,
    /// When the journal last made progress or was idle.
    moved_at: Duration,
    checked_at: Duration,
    is_reported: bool,
}

impl StallDetector {
    /// Records the progress at a time of the monotonic clock. Returns how long there was none, once for each stall.
    pub(crate) fn note(&mut self, now: Duration, progress: Progress) -> Option<Duration> {
        let is_idle = progress.submitted <= progress.durable;
        let has_moved = (progress.durable, progress.written_bytes) != (self.last.durable, self.last.written_bytes);

        // A pause of the whole process is no fault of the disk.
        self.moved_at += now.saturating_sub(self.checked_at).saturating_sub(CHECK_INTERVAL_MAX);
        self.last = progress;
        self.checked_at = now;

        if is_idle || has_moved {
            self.moved_at = now;
            self.is_reported = false;
            return None;
        }

        let stalled_for = now.saturating_sub(self.moved_at);
        if self.is_reported || stalled_for < STALL_MIN {
            return None;
        }
        self.is_reported = true;
        Some(stalled_for)
    }

    /// Returns how long there was no progress before the last check.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.checked_at.saturating_sub(self.moved_at)
    }
}

/// Appends that are waiting for a journal without progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    /// The least duration of the stall.
    pub(crate) lasts: Duration,
    /// Number of entries that are not on disk.
    pub(crate) entries: u64,
    pub(crate) waits_for: WaitsFor,
}

/// The condition that the journal is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitsFor {
    /// The disk has to finish a write.
    Disk,
    /// The destager has to write entries to the segments or grow the ring.
    FreeSpace { needed_bytes: u64, used_bytes: u64, ring_bytes: u64 },
}

impl fmt::Display for WaitsFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WaitsFor::Disk => f.write_str("the disk to finish a write to the journal"),
            WaitsFor::FreeSpace { needed_bytes, used_bytes, ring_bytes } => write!(
                f,
                "{needed_bytes} free bytes in the journal: {used_bytes} of its {ring_bytes} bytes are in use until the \
                 segments are flushed"
            ),
        }
    }
}

impl Journal {
    /// Returns a stall of the journal, if there is a new one, and counts it. Never blocks on disk I/O.
    pub(crate) fn find_stall(&self, now: Duration) -> Option<Stall> {
        let durable = self.durable();
        let written_bytes = self.written_bytes() + self.checkpoint_steps.load(Ordering::Relaxed);
        // Rejected and lost entries are not waiting.
        let last = self.submitted();
        let submitted = if self.outcome(last).is_some() { durable } else { last };

        let lasts = self.stalls.lock().note(now, Progress { submitted, durable, written_bytes })?;
        self.count_stall();
        Some(Stall { lasts, entries: submitted.0 - durable.0, waits_for: self.waits_for() })
    }

    pub(crate) fn stalled_for(&self) -> Duration {
        self.stalls.lock().stalled_for()
    }

    /// Notes a write or a flush of a checkpoint. An overloaded journal can wait long for its space, although the disk
    /// works.
    pub(crate) fn note_checkpoint_step(&self) {
        self.checkpoint_steps.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a stall of the segment writers.
    pub(crate) fn count_stall(&self) {
        self.stall_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of stalls.
    pub(crate) fn stall_count(&self) -> u64 {
        self.stall_count.load(Ordering::Relaxed)
    }

    /// Returns whether only a checkpoint or a larger ring lets the journal continue. Never blocks on disk I/O.
    pub(crate) fn waits_for_space(&self) -> bool {
        self.waits_for() != WaitsFor::Disk
    }

    fn waits_for(&self) -> WaitsFor {
        // The lock is held while a superblock is written.
        let Some(state) = self.ring.try_lock() else { return WaitsFor::Disk };
        match state.waiting_bytes {
            0 => WaitsFor::Disk,
            needed_bytes => WaitsFor::FreeSpace {
                needed_bytes,
                used_bytes: state.ring.used_bytes(),
                ring_bytes: state.ring.capacity(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(submitted: u64, durable: u64, written_bytes: u64) -> Progress {
        Progress { submitted: Lsn(submitted), durable: Lsn(durable), written_bytes }
    }

    /// Returns the seconds at which a stall is reported, for the given progress at each second.
    fn reports(at: impl Fn(u64) -> Progress) -> Vec<u64> {
        let mut detector = StallDetector::default();
        (100..200).filter(|second| detector.note(Duration::from_secs(*second), at(*second)).is_some()).collect()
    }

    #[test]
    fn an_idle_journal_is_not_stalled() {
        assert!(reports(|_| progress(7, 7, 1)).is_empty());
    }

    #[test]
    fn a_journal_that_writes_a_large_entry_slowly_is_not_stalled() {
        assert!(reports(|second| progress(8, 7, second / 9)).is_empty());
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let mut detector = StallDetector::default();
        detector.note(Duration::from_secs(1), progress(7, 7, 1));
        assert_eq!(detector.note(Duration::from_secs(60), progress(8, 7, 1)), None);
    }

    #[test]
    fn each_stall_is_reported_once() {
        assert_eq!(reports(|_| progress(8, 7, 1)), [110]);
        assert_eq!(reports(|second| progress(9, if second < 150 { 7 } else { 8 }, 1)), [110, 160]);
    }
}
