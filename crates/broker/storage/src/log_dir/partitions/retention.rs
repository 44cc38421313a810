//! Retention for all logs of a directory.

use std::sync::Arc;

use crate::error::StorageError;
use crate::journal::Lsn;
use crate::log::{Log, RetentionPlan};
use crate::log_dir::LogDir;

/// A log and its expired segments.
type PlannedLog = (Arc<Log>, RetentionPlan);

/// The failures of single logs. They do not keep the other logs from their retention.
#[derive(Default)]
struct Failures {
    count: usize,
}

impl Failures {
    fn report(&mut self, log: &Log, error: &StorageError, message: &str) {
        tracing::error!(log = %log.id(), %error, "{message}");
        log.handle_disk_error(error);
        self.count += 1;
    }
}

impl LogDir {
    /// Suspends retention and compaction while `is_valid` returns false, even on a full disk. A replica that deletes
    /// by outdated settings can lead later. Only the first call has an effect.
    pub fn set_settings_lease(&self, is_valid: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.context.settings_lease.set(Box::new(is_valid));
    }

    pub(crate) fn has_current_settings(&self) -> bool {
        self.context.has_current_settings()
    }

    /// Deletes expired segments by the topics' settings: `retention.ms`, `retention.bytes`, and segments below the log
    /// start offset. Also finishes the deletions of logs that a full disk has delayed. Blocks on disk I/O.
    ///
    /// Returns false if a log has failed, or must wait for space on the disk or for current settings.
    ///
    /// # Errors
    /// A refusal or a disk error in a step that all logs share: the checkpoint, the write of the journal, or the
    /// delayed deletions. Some logs can have a new start offset already, and the next run removes their segments. The
    /// failure of a single log is only logged.
    pub fn apply_retention(&self) -> Result<bool, StorageError> {
        let now_ms = self.context.host.clock.now_ms();
        let mut failures = Failures::default();
        complete_swaps(&self.logs(), &mut failures);

        let mut planned = plan(self.logs(), now_ms, &mut failures);
        if planned.iter().any(|(_, plan)| plan.needs_checkpoint) {
            let flushed = self.checkpoint();
            // Records appended in the meantime can belong to an expired segment.
            planned = plan(planned.into_iter().map(|(log, _)| log).collect(), now_ms, &mut failures);
            match flushed {
                // Logs whose expired segments are already on disk need no flush. Deleting them frees space.
                Err(error) if error.is_disk_full() => {
                    failures.count += planned.iter().filter(|(_, plan)| plan.needs_checkpoint).count();
                    planned.retain(|(_, plan)| !plan.needs_checkpoint);
                }
                flushed => flushed?,
            }
        }

        // The new start offsets reach the journal first. Otherwise, a crash would make deleted segments look lost.
        self.move_starts(&planned, &mut failures)?;
        for (log, plan) in &planned {
            match log.drop_segments_below_start() {
                Ok(0) => {}
                Ok(_) => log_deletion(log, plan),
                Err(error) => failures.report(log, &error, "cannot delete expired segments"),
            }
        }

        self.try_to_finish_deletions(&mut self.deletions.lock())?;
        Ok(failures.count == 0 && self.has_current_settings())
    }

    /// Advances the log start offsets with a single flush.
    fn move_starts(&self, planned: &[PlannedLog], failures: &mut Failures) -> Result<(), StorageError> {
        let mut last = Lsn(0);
        for (log, plan) in planned {
            match log.begin_retention(plan) {
                Ok(lsn) => last = last.max(lsn.unwrap_or(last)),
                // The log is moving to another directory, which continues its retention.
                Err(error) if error.is_closed() => {}
                // The truncation outdates the plan. The next run makes a new one.
                Err(StorageError::Truncating) => {}
                Err(error) => failures.report(log, &error, "cannot advance the log start offset for retention"),
            }
        }
        self.context.journal.wait_durable(last)
    }
}

/// Otherwise, a log that nothing else changes would keep its half-renamed files.
fn complete_swaps(logs: &[Arc<Log>], failures: &mut Failures) {
    for log in logs {
        if let Err(error) = log.segments().complete_swap() {
            failures.report(log, &error, "cannot complete the replacement of segments");
        }
    }
}

fn plan(logs: Vec<Arc<Log>>, now_ms: i64, failures: &mut Failures) -> Vec<PlannedLog> {
    let mut planned = Vec::new();
    for log in logs {
        if log.is_deleted() {
            continue;
        }
        match log.plan_retention(now_ms) {
            Ok(Some(plan)) => planned.push((log, plan)),
            Ok(None) => {}
            Err(error) => failures.report(&log, &error, "cannot determine the expired segments"),
        }
    }
    planned
}

fn log_deletion(log: &Log, plan: &RetentionPlan) {
    let expired = &plan.expired;
    tracing::info!(
        log = %log.id(),
        log_start = log.local_log_start_offset(),
        below_start = expired.below_start,
        by_size = expired.by_size,
        by_age = expired.by_age,
        "deleted expired segments"
    );
}
