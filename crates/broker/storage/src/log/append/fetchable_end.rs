//! The fetchable end: followers can read a leader's appends before its own flush.
//! `docs/internals/decisions/replication.md#followers-flush-in-parallel-with-the-leader` has the reasons.
//!
//! An offset and a leader epoch must never name two records. So a leader that discards fetchable records fences its
//! epoch: it accepts no more records in it.

use crate::error::StorageError;
use crate::log::{Log, LogConfig, Writer};

impl Log {
    /// Sets whether followers can read the next appends before their flush. The caller must be able to end a
    /// [fenced epoch](Log::fenced_epoch), and a restart of the broker must end its epoch too.
    pub fn set_unflushed_fetchable(&self, is_fetchable: bool) {
        self.state.status.set_unflushed_fetchable(is_fetchable);
    }

    /// Returns the last leader epoch in which this log has discarded fetchable records.
    /// It rejects all further appends of that epoch.
    pub fn fenced_epoch(&self) -> Option<i32> {
        self.state.status.fenced_epoch()
    }

    pub(super) fn check_not_fenced(&self, leader_epoch: i32) -> Result<(), StorageError> {
        if self.fenced_epoch() == Some(leader_epoch) {
            return Err(StorageError::Failing("appends were lost, so the leader waits for a new leader epoch".into()));
        }
        Ok(())
    }

    /// Lets the followers read an append at once, and returns whether they can.
    /// Without a flush, they would gain too little.
    pub(super) fn make_fetchable(&self, writer: &Writer, end_offset: i64, config: &LogConfig) -> bool {
        let is_fetchable =
            self.state.status.is_unflushed_fetchable() && self.state.offsets.has_replicas() && !config.ack_from_memory;
        if is_fetchable {
            self.state.offsets.replace_fetchable_end(writer, end_offset);
        }
        is_fetchable
    }

    /// Prepares the removal of all unacknowledged records. Fetchable records of an earlier epoch fence the current
    /// epoch too, because the leader may have counted a follower's copy of them.
    pub(in crate::log) fn reset_fetchable_end(&self, writer: &Writer) {
        let loses_fetchable = self.state.offsets.replace_fetchable_end(writer, 0) > self.acknowledged_end();
        if let Some(leader_epoch) = writer.leadership.led_epoch()
            && loses_fetchable
            && self.state.offsets.has_replicas()
        {
            self.state.status.fence_epoch(leader_epoch);
        }
    }
}
