//! Waiting until appended records are acknowledged.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use host::threads::channel;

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
        self.log.outcome_of(self)
    }

    /// Runs a callback with the [outcome](PendingAppend::outcome), possibly immediately. The callback must not block.
    pub fn when_acknowledged(&self, callback: Box<dyn FnOnce(Result<(), StorageError>) + Send>) {
        self.log.context.announcer.add(self.clone(), callback);
    }

    /// Blocks until the outcome is known.
    ///
    /// # Errors
    /// A refusal if the records will never be acknowledged. After `Failing`, the log removes them before it accepts others. After `Offline`
    /// or `Closed`, they may have reached the disk, and the next start may find them.
    pub fn wait(&self) -> Result<(), StorageError> {
        let (sender, receiver) = channel();
        self.when_acknowledged(Box::new(move |outcome| sender.send(outcome).unwrap_or_default()));
        receiver.recv().unwrap_or(Err(StorageError::Closed))
    }
}

impl fmt::Debug for PendingAppend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingAppend({} {})", self.log.id, self.end_offset)
    }
}

/// The truncations of a log since it was opened. Offsets are used again after a truncation, so an append belongs to one of the times
/// between them.
#[derive(Default)]
pub(in crate::log) struct Truncations {
    count: u64,
    last: VecDeque<Truncation>,
}

struct Truncation {
    /// The end of the acknowledged records before the truncation.
    acknowledged_end: i64,
    error: StorageError,
}

impl Truncations {
    /// Returns the outcome of an append if a truncation has followed it.
    fn after(&self, pending: &PendingAppend) -> Option<Result<(), StorageError>> {
        let back = self.count.checked_sub(pending.truncations).filter(|back| *back > 0)?;

        let at = usize::try_from(back).ok().and_then(|back| self.last.len().checked_sub(back));
        let truncation = at.and_then(|at| self.last.get(at));
        Some(match truncation {
            Some(truncation) if pending.end_offset <= truncation.acknowledged_end => Ok(()),
            Some(truncation) => Err(truncation.error.clone()),
            None => Err(StorageError::Failing("appends were lost".into())),
        })
    }

    fn add(&mut self, truncation: Truncation) {
        if self.last.len() == TRUNCATIONS_MAX {
            self.last.pop_front();
        }
        self.last.push_back(truncation);
        self.count += 1;
    }
}

impl Log {
    /// Returns a pending append for all records up to the end of the log. The caller holds `writer`, or no appends can run.
    pub(in crate::log) fn pending_to_end(self: &Arc<Self>) -> PendingAppend {
        let truncations = self.offsets.truncations().count;
        PendingAppend { log: self.clone(), end_offset: self.log_end_offset(), truncations }
    }

    /// Returns the number of truncations since the log was opened.
    pub(crate) fn truncation_count(&self) -> u64 {
        self.offsets.truncations().count
    }

    /// Returns whether a truncation has begun since `truncation_count` was read.
    pub(in crate::log) fn is_truncated_since(&self, truncation_count: u64) -> bool {
        self.is_truncating() || self.truncation_count() != truncation_count
    }

    /// Notes that the log is about to be truncated. Appends above the acknowledged records are lost. The caller holds `writer`.
    pub(in crate::log) fn fail_pending_appends(&self) {
        let error = self.failure();
        let mut truncations = self.offsets.truncations();
        truncations.add(Truncation { acknowledged_end: self.acknowledged_end(), error });
    }

    fn outcome_of(&self, pending: &PendingAppend) -> Option<Result<(), StorageError>> {
        // Keep the lock while reading the end, so that no truncation can happen in between.
        let truncations = self.offsets.truncations();
        if let Some(outcome) = truncations.after(pending) {
            return Some(outcome);
        }
        // A segment writer can still write records that the journal has dropped. Read the end last, because both writers raise it first.
        let is_dropped = self.status.is_broken() && !self.backlog.segment_write.get();
        let is_lost = is_dropped || self.is_deleted() || self.context.has_stopped();
        if pending.end_offset <= self.acknowledged_end() {
            return Some(Ok(()));
        }
        drop(truncations);
        is_lost.then(|| Err(self.failure()))
    }

    /// Returns why appends are lost.
    fn failure(&self) -> StorageError {
        if self.is_deleted() {
            return StorageError::Closed;
        }
        self.context.failure().unwrap_or(StorageError::Failing("appends were lost".into()))
    }
}
