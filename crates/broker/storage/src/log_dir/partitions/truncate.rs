//! Truncation of logs.

use std::sync::Arc;

use crate::context::in_parallel;
use crate::error::StorageError;
use crate::files::producer_snapshot::ProducerEntry;
use crate::log::{AppendError, Log, Truncation};
use crate::log_dir::LogDir;

/// A request to empty a log, and to start it at the tier's end.
#[derive(Clone)]
pub struct FullTruncation {
    /// It loses all its records.
    pub log: Arc<Log>,
    /// The tier's end.
    pub offset: i64,
    /// The epoch in which the log follows.
    pub leader_epoch: i32,
    /// The producers that the tier has at its end.
    pub producers: Vec<ProducerEntry>,
}

impl LogDir {
    /// Like [`Log::truncate_fully_and_start_at`], with producers. The logs share their flushes. A crash leaves of each
    /// either the new log with its producers, or the old log, or an empty log at offset 0.
    ///
    /// Returns a result for each log, with the errors of [`Log::truncate_fully_and_start_at`].
    pub fn truncate_logs_fully(&self, truncations: &[FullTruncation]) -> Vec<Result<(), AppendError>> {
        if truncations.len() > 1 && self.truncate_fully_together(truncations).is_ok() {
            return truncations.iter().map(|_| Ok(())).collect();
        }

        // One bad log must not keep the others from starting.
        truncations.chunks(1).map(|alone| self.truncate_fully_together(alone)).collect()
    }

    fn truncate_fully_together(&self, truncations: &[FullTruncation]) -> Result<(), AppendError> {
        in_parallel(truncations.to_vec(), |it| it.log.store_base_snapshot(it.offset, it.producers))?;
        let begun = truncations.iter().map(|it| Truncation::begin_full(&it.log, it.offset, it.leader_epoch));
        Ok(Truncation::run_all(&self.context, begun.collect::<Result<_, _>>()?)?)
    }

    /// Truncates the logs of followers, like [`Log::truncate`]. Each has its own new end offset and the leader epoch of
    /// the truncation. A change of leaders can truncate thousands of logs, so they share one write of the journal and
    /// one checkpoint file. Skips logs that are not followers in this leader epoch, and negative offsets.
    ///
    /// # Errors
    /// A refusal or a disk error. The logs can then reject appends until another truncation succeeds. A closed log, for
    /// example of a deleted topic, causes `Closed`, but the truncations of the other logs complete.
    pub fn truncate_logs(&self, truncations: &[(Arc<Log>, i64, i32)]) -> Result<(), StorageError> {
        let Err(error) = self.truncate_together(truncations) else { return Ok(()) };

        let open: Vec<_> = truncations.iter().filter(|(log, ..)| !log.is_closed()).cloned().collect();
        if open.len() < truncations.len() {
            self.truncate_logs(&open)?;
        }
        Err(error)
    }

    fn truncate_together(&self, truncations: &[(Arc<Log>, i64, i32)]) -> Result<(), StorageError> {
        let mut begun = Vec::new();
        for (log, offset, leader_epoch) in truncations {
            match Truncation::begin(log, *offset, Some(*leader_epoch)) {
                Err(AppendError::Storage(error)) => return Err(error),
                other => begun.extend(other.ok()),
            }
        }
        Truncation::run_all(&self.context, begun)
    }
}
