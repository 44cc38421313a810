//! The calls of a log directory's context to its logs.

use super::{Log, PendingAppend};
use crate::context::Member;
use crate::error::StorageError;

impl Member for Log {
    type PendingAppend = PendingAppend;

    fn outcome(append: &PendingAppend) -> Option<Result<(), StorageError>> {
        append.outcome()
    }

    fn local_log_start_offset(&self) -> i64 {
        Log::local_log_start_offset(self)
    }

    fn recovery_point(&self) -> i64 {
        if !self.state.offsets.is_truncating_fully() {
            return Log::recovery_point(self);
        }
        // A full truncation can fail after it has removed segments, and before it has moved the offsets. The last
        // remaining segment can have lost its log file already.
        let intact_end = self.segments.active().map_or(0, |active| active.base_offset());
        Log::recovery_point(self).min(intact_end.max(Log::local_log_start_offset(self)))
    }

    fn known_high_watermark(&self) -> i64 {
        Log::known_high_watermark(self)
    }

    fn evict_outside_window(&self) {
        Log::evict_outside_window(self);
    }

    fn call_watchers(&self) {
        self.state.backlog.announcement.set(false);
        self.watchers.call();
    }
}
