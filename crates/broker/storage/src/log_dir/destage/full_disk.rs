//! Frees space on a full disk without writing much.

use std::sync::Arc;

use crate::context::Context;
use crate::log::Log;
use crate::log_dir::strays::quarantine::Quarantine;

/// Removes deleted files before `file.delete.delay.ms` has passed, or else expired segments, or else quarantined
/// records. Returns whether there was anything to remove.
pub(crate) fn free_space(context: &Context<Log>, quarantine: &Quarantine) -> bool {
    if context.remove_early() {
        return true;
    }

    // Without current settings, expired segments can remain. They must go before the last copy of any record.
    let knows_expired = context.has_current_settings();
    let now_ms = context.host.clock.now_ms();
    let logs: Vec<Arc<Log>> = context.logs.read().values().cloned().collect();
    for log in logs.iter().filter(|log| !log.is_deleted()) {
        match log.drop_expired_segments(now_ms) {
            Ok(0) => {}
            Ok(segments) => {
                context.work.journal_needs_wipe();
                let log_start = log.local_log_start_offset();
                tracing::info!(log = %log.id(), log_start, segments, "deleted expired segments, because the disk is full");
            }
            Err(error) => {
                tracing::warn!(log = %log.id(), %error, "cannot delete expired segments");
            }
        }
    }

    context.remove_early() || (knows_expired && quarantine.give_up_oldest())
}
