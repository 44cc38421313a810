//! A leader shares its appends with the followers before its own flush. `docs/decisions/followers-flush-in-parallel.md` has the reasons.
//!
//! An offset and a leader epoch must never name two records. So a leader that discards shared records accepts no more in that epoch.

use super::{Log, LogConfig, Writer};
use crate::StorageError;

impl Log {
    /// Sets whether followers can read the next appends before their flush. The caller must be able to end a
    /// [spent epoch](Log::spent_epoch), and a restart of the broker must end its epoch too.
    pub fn share_unflushed(&self, shares: bool) {
        self.status.set_shares_unflushed(shares);
    }

    /// Returns the last leader epoch in which this log has discarded shared records. It rejects all further appends of that epoch.
    pub fn spent_epoch(&self) -> Option<i32> {
        self.status.spent_epoch()
    }

    pub(super) fn check_unspent(&self, leader_epoch: i32) -> Result<(), StorageError> {
        if self.spent_epoch() == Some(leader_epoch) {
            return Err(StorageError::Failing("appends were lost, so the leader waits for a new leader epoch".into()));
        }
        Ok(())
    }

    /// Lets the followers read an append at once, and returns whether they can. Without a flush, they would gain too little.
    pub(super) fn share(&self, writer: &Writer, end_offset: i64, config: &LogConfig) -> bool {
        let shares = self.status.shares_unflushed() && self.offsets.has_replicas() && !config.ack_from_memory;
        if shares {
            self.offsets.replace_shared_end(writer, end_offset);
        }
        shares
    }

    /// Prepares the removal of all unacknowledged records. Shared records of an earlier epoch spend the current epoch too, because the
    /// leader may have counted a follower's copy of them.
    pub(super) fn unshare(&self, writer: &Writer) {
        let loses_shared = self.offsets.replace_shared_end(writer, 0) > self.acknowledged_end();
        if let Some(leader_epoch) = writer.leadership.led_epoch()
            && loses_shared
            && self.offsets.has_replicas()
        {
            self.status.spend_epoch(leader_epoch);
        }
    }
}
