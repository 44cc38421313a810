//! Evicts batches from the tail. Only speed and memory depend on this: the segments have all evicted batches.

use super::Log;

/// The metadata log keeps this much, whatever the other logs receive: the quorum should not wait for a busy disk.
const METADATA_TAIL_BYTES: usize = 8 * 1024 * 1024;
/// A log with fewer bytes in memory is quiet: a single small read would restore them all.
const QUIET_TAIL_BYTES: usize = 16 * 1024;

impl Log {
    /// Returns the first offset inside the window of the log directory.
    pub(super) fn window_start_offset(&self) -> i64 {
        self.tail.read().first_offset_since(self.context.budget.window_start())
    }

    /// Evicts the flushed batches that have left the window.
    pub(crate) fn evict_outside_window(&self) {
        if !self.is_metadata_log() {
            self.evict_below(self.window_start_offset());
        }
    }

    /// Evicts the batches that are not worth their memory, as soon as a checkpoint has flushed them. With thousands of logs, the end of the
    /// checkpoint is many seconds away.
    pub(crate) fn evict_unneeded(&self, is_one_of_many: bool) {
        self.evict_outside_window();
        if self.is_metadata_log() {
            let kept_bytes = METADATA_TAIL_BYTES.min(self.context.budget.bytes_max() / 4);
            let start = self.tail.read().start_of_newest(kept_bytes);
            self.evict_below(start);
        } else if self.is_follower() && !self.has_consumers() {
            self.evict_below(self.recovery_point());
        } else if is_one_of_many && self.is_quiet() {
            // In thousands of quiet logs, the entries of the tails would use as much memory as the records.
            self.evict_below(self.recovery_point().min(self.high_watermark()));
        }
    }

    fn is_quiet(&self) -> bool {
        self.tail.read().is_smaller_than(QUIET_TAIL_BYTES)
    }

    /// Evicts batches below `offset` that are flushed in segments.
    pub(super) fn evict_below(&self, offset: i64) {
        self.evict(offset.min(self.offsets.flushed_end()));
    }

    /// Evicts batches below `offset` that are in segments. Unless they are flushed, the caller holds `destage`.
    pub(super) fn evict(&self, offset: i64) {
        let freed = self.tail.write().evict_below(offset);
        self.context.budget.give_back(freed);
    }
}
