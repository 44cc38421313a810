//! Evicts batches from the tail. Only speed and memory depend on this: the segments have all evicted batches.

use super::Log;

/// The metadata log keeps this much, whatever the other logs receive: the quorum should not wait for a busy disk.
const METADATA_TAIL_BYTES: usize = 8 * 1024 * 1024;
/// A log with fewer bytes in memory is quiet: a single small read would restore them all.
const QUIET_TAIL_BYTES: usize = 16 * 1024;

impl Log {
    /// Evicts the flushed batches that have left the window, and schedules the eviction of the others.
    /// Sweeps visit no other logs, so checkpoints and segment writers call this after their flushes.
    pub(super) fn evict_outside_window(&self) {
        if self.state.is_metadata_log() {
            return;
        }

        self.state.evict_below(self.state.window_start_offset());
        let oldest = self.state.tail.read().oldest_arrival_below(self.state.offsets.flushed_end());
        if let Some(arrival) = oldest {
            self.state.context.budget.schedule_eviction(arrival, self.state.id.topic_partition());
        }
    }

    /// Evicts the batches that are not worth their memory, as soon as a checkpoint has flushed them. With thousands of
    /// logs, the end of the checkpoint is many seconds away.
    pub(crate) fn evict_unneeded(&self, is_one_of_many: bool) {
        if self.state.is_metadata_log() {
            let kept_bytes = METADATA_TAIL_BYTES.min(self.state.context.budget.bytes_max() / 4);
            let start = self.state.tail.read().start_of_newest(kept_bytes);
            self.state.evict_below(start);
        } else if self.is_follower() && !self.has_consumers() {
            self.state.evict_below(self.recovery_point());
        } else if is_one_of_many && self.is_quiet() {
            // In thousands of quiet logs, the entries of the tails would use as much memory as the records.
            self.state.evict_below(self.recovery_point().min(self.high_watermark()));
        }

        self.evict_outside_window();
    }

    fn is_quiet(&self) -> bool {
        self.state.tail.read().is_smaller_than(QUIET_TAIL_BYTES)
    }
}
