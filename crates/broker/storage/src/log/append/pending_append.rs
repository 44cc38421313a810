//! Waiting until appended records are acknowledged.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use host::threads::channel;

use crate::context::AppendPosition;
use crate::error::StorageError;
use crate::log::Log;

/// The log remembers the ends of this many truncations. An older pending append counts as lost.
const TRUNCATIONS_MAX: usize = 1024;

/// An append whose outcome a caller can wait for. Its records are acknowledged when they are on disk, or in the
/// page cache if the topic acknowledges records before the flush.
#[derive(Clone)]
pub struct PendingAppend {
    log: Arc<Log>,
    end_offset: i64,
    /// Number of truncations of the log before the append.
    truncations: u64,
}

impl PendingAppend {
    /// Returns whether the records are acknowledged or lost, or `None` if that is not known yet.
    pub fn outcome(&self) -> Option<Result<(), StorageError>> {
        // Keep the lock while reading the end, so that no truncation can happen in between.
        let truncations = self.log.state.offsets.truncations();
        let later_count = self.log.segments.version_with(&truncations).log_truncations() - self.truncations;
        if let Some(outcome) = truncations.outcome(later_count, self.end_offset) {
            return Some(outcome);
        }

        // A segment writer can still write records that the journal has dropped.
        // Read the end last, because both writers raise it first.
        let is_dropped = self.log.state.status.is_broken() && !self.log.state.backlog.segment_write.get();
        let is_lost = is_dropped || self.log.is_deleted() || self.log.state.context.has_stopped();
        if self.end_offset <= self.log.acknowledged_end() {
            return Some(Ok(()));
        }
        drop(truncations);
        if is_lost { Some(Err(self.log.state.failure())) } else { None }
    }

    /// Returns the key for [`AppendWaiters`](crate::AppendWaiters).
    pub fn position(&self) -> AppendPosition {
        AppendPosition { log_number: self.log.state.number, truncations: self.truncations, end_offset: self.end_offset }
    }

    /// Runs a callback with the [outcome](PendingAppend::outcome), possibly immediately. The callback must not block.
    pub fn when_acknowledged(&self, callback: Box<dyn FnOnce(Result<(), StorageError>) + Send>) {
        self.log.state.context.announcer.add(self.position(), self.clone(), callback);
    }

    /// Blocks until the outcome is known.
    ///
    /// # Errors
    /// A refusal if the records will never be acknowledged. After `Failing`, the log removes them before it accepts
    /// others. After `Offline` or `Closed`, they may have reached the disk, and the next start may find them.
    pub fn wait(&self) -> Result<(), StorageError> {
        let (sender, receiver) = channel();
        self.when_acknowledged(Box::new(move |outcome| sender.send(outcome).unwrap_or_default()));
        receiver.recv().unwrap_or(Err(StorageError::Closed))
    }
}

impl Log {
    /// Returns the number of truncations since the log was opened. While it stays, no offset names another record.
    pub fn truncation_count(&self) -> u64 {
        let truncations = self.state.offsets.truncations();
        self.segments.version_with(&truncations).log_truncations()
    }
}

impl fmt::Debug for PendingAppend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingAppend({} {})", self.log.state.id, self.end_offset)
    }
}

/// The truncations of a log since it was opened. Offsets are used again after a truncation, so an append belongs to one
/// of the times between them.
#[derive(Default)]
pub(in crate::log) struct PastTruncations {
    last: VecDeque<PastTruncation>,
}

struct PastTruncation {
    /// The end of the acknowledged records before the truncation.
    acknowledged_end: i64,
    error: StorageError,
}

impl PastTruncations {
    /// Returns the outcome of an append up to `end_offset` that `later_count` truncations have followed, if any have.
    fn outcome(&self, later_count: u64, end_offset: i64) -> Option<Result<(), StorageError>> {
        if later_count == 0 {
            return None;
        }

        let at = usize::try_from(later_count).ok().and_then(|back| self.last.len().checked_sub(back));
        let truncation = at.and_then(|at| self.last.get(at));
        Some(match truncation {
            Some(truncation) if end_offset <= truncation.acknowledged_end => Ok(()),
            Some(truncation) => Err(truncation.error.clone()),
            None => Err(StorageError::Failing("appends were lost".into())),
        })
    }

    fn add(&mut self, truncation: PastTruncation) {
        if self.last.len() == TRUNCATIONS_MAX {
            self.last.pop_front();
        }
        self.last.push_back(truncation);
    }
}

impl Log {
    /// Returns a pending append for all records up to the end of the log.
    /// The caller holds `writer`, or no appends can run.
    pub(in crate::log) fn pending_to_end(self: &Arc<Self>) -> PendingAppend {
        let truncations = self.segments.version().log_truncations();
        PendingAppend { log: self.clone(), end_offset: self.log_end_offset(), truncations }
    }

    /// Notes that the log is about to be truncated. Appends above the acknowledged records are lost. The caller holds
    /// `writer`. Also advances the `LogVersion`, so that no running rewrite can commit.
    pub(in crate::log) fn outdate_pending_work(&self) {
        let error = self.state.failure();
        let mut truncations = self.state.offsets.truncations();
        truncations.add(PastTruncation { acknowledged_end: self.acknowledged_end(), error });
        self.segments.count_log_truncation(&mut truncations);
    }
}
