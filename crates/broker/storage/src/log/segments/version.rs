//! Long work runs without the file lock. It reads a [`LogVersion`] first, and asks at its end what has changed since.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{DestageState, LogSegments};
use crate::log::append::PastTruncations;

/// How often the batches of a log have changed since it was opened. Appends and retention do not count.
///
/// There are three counters, because each work must ignore some changes: a compaction must not outdate a flush.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogVersion {
    log_truncations: u64,
    segment_truncations: u64,
    replacements: u64,
}

impl LogVersion {
    /// Returns how often the log has lost its newest records: in a truncation, or in a reset after failed appends.
    pub(in crate::log) fn log_truncations(self) -> u64 {
        self.log_truncations
    }

    /// Whether an offset can name another record now.
    pub(in crate::log) fn was_truncated_since(self, earlier: LogVersion) -> bool {
        self.log_truncations != earlier.log_truncations
    }

    /// Whether the segment files have lost their last batches: in a truncation, or in a rewind after a failed flush.
    pub(crate) fn were_segments_truncated_since(self, earlier: LogVersion) -> bool {
        self.segment_truncations != earlier.segment_truncations
    }

    /// Whether a rewrite or a truncation has taken files away that a reader may have needed.
    fn were_segments_replaced_since(self, earlier: LogVersion) -> bool {
        self.replacements != earlier.replacements
    }

    /// Whether a read of the same offsets can return other batches now.
    pub(crate) fn have_batches_changed_since(self, earlier: LogVersion) -> bool {
        self.was_truncated_since(earlier) || self.were_segments_replaced_since(earlier)
    }
}

/// The current [`LogVersion`]. Each change takes the state of its lock as evidence that the caller holds it.
#[derive(Default)]
pub(super) struct VersionCounters {
    log_truncations: AtomicU64,
    segment_truncations: AtomicU64,
    replacements: AtomicU64,
}

impl VersionCounters {
    pub(super) fn load(&self) -> LogVersion {
        LogVersion {
            log_truncations: self.log_truncations.load(Ordering::Acquire),
            segment_truncations: self.segment_truncations.load(Ordering::Acquire),
            replacements: self.replacements.load(Ordering::Acquire),
        }
    }

    pub(super) fn count_segment_truncation(&self, _destage: &DestageState) {
        self.segment_truncations.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn count_replacement(&self, _destage: &DestageState) {
        self.replacements.fetch_add(1, Ordering::AcqRel);
    }
}

impl LogSegments {
    /// Returns the current version. Never waits for the disk.
    pub(crate) fn version(&self) -> LogVersion {
        self.version_with(&self.state.offsets.truncations())
    }

    /// Like [`version`](Self::version), for a caller that has locked the past truncations.
    pub(in crate::log) fn version_with(&self, _truncations: &PastTruncations) -> LogVersion {
        self.version.load()
    }

    /// Waits for a running change of the files, and returns the version after it.
    pub(crate) fn settled_version(&self) -> LogVersion {
        let _locked = self.lock();
        self.version.load()
    }

    pub(in crate::log) fn count_log_truncation(&self, _truncations: &mut PastTruncations) {
        self.version.log_truncations.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns whether a truncation of the log is running, or has run since a version.
    pub(crate) fn is_truncated_since(&self, version: LogVersion) -> bool {
        self.state.offsets.is_truncating() || self.version().was_truncated_since(version)
    }

    /// Returns whether work that began at a version may still change the files.
    pub(crate) fn is_current(&self, version: LogVersion) -> bool {
        self.state.status.is_open() && !self.is_truncated_since(version)
    }

    /// Repeats a search if it failed while segments were replaced. A file can be missing then, for example because the
    /// delayed removal of an older file with the same name has removed it.
    pub(in crate::log) fn retry_if_replaced<T, E>(&self, search: impl Fn() -> Result<T, E>) -> Result<T, E> {
        loop {
            let before = self.version.load();
            let found = search();
            if found.is_ok() || !self.settled_version().were_segments_replaced_since(before) {
                return found;
            }
        }
    }

    /// Repeats a search until no segment is replaced or truncated meanwhile.
    pub(in crate::log) fn repeat_until_unchanged<T>(&self, search: impl Fn() -> T) -> T {
        loop {
            let before = self.settled_version();
            let found = search();
            if !self.settled_version().were_segments_replaced_since(before) {
                return found;
            }
        }
    }
}
