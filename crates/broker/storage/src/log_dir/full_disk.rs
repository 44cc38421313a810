//! Frees space on a full disk without writing much.

use std::sync::Arc;

use super::context::Context;
use crate::log::Log;

impl Context {
    /// Frees space for a small file, by removing deleted files or the reserve. Returns whether there was anything to remove.
    pub(crate) fn free_space_for_small_file(&self) -> bool {
        self.remove_early() || self.reserve.release(&*self.host.disk)
    }

    /// Removes deleted files before `file.delete.delay.ms` has passed, or else expired segments, or else quarantined records.
    /// Returns whether there was anything to remove.
    pub(super) fn free_space(&self) -> bool {
        if self.remove_early() {
            return true;
        }
        let now_ms = self.host.clock.now_ms();
        let logs: Vec<Arc<Log>> = self.logs.read().values().cloned().collect();
        for log in logs.iter().filter(|log| !log.is_deleted()) {
            match log.drop_expired_segments(now_ms) {
                Ok(0) => {}
                Ok(segments) => {
                    self.work.journal_needs_wipe();
                    let log_start = log.local_log_start_offset();
                    tracing::info!(log = %log.id(), log_start, segments, "deleted expired segments, because the disk is full");
                }
                Err(error) => {
                    tracing::warn!(log = %log.id(), %error, "cannot delete expired segments");
                }
            }
        }
        self.remove_early() || self.give_up_quarantined_records()
    }
}
