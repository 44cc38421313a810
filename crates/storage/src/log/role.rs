//! Changes of a replica's role.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::leadership::Role;
use super::{FOLLOWS_DISK, LeadershipError, Log};

impl Log {
    /// Starts a leadership: from now on, the log accepts appends of this leader epoch only. The epoch starts at the log end offset. The high
    /// watermark follows the records of this replica, as if there was no other one. Changes nothing if the role is the same. Fails if the log
    /// has a newer leader epoch or an incomplete truncation.
    pub fn become_leader(self: &Arc<Self>, leader_epoch: i32) -> Result<(), LeadershipError> {
        let mut writer = self.writer.lock();
        if self.is_truncating() {
            return Err(LeadershipError::Truncating);
        }
        writer.leadership.begin(Role::Leader, leader_epoch)?;
        let high_watermark = self.high_watermark();
        self.begin_epoch(leader_epoch);
        self.replicated_end.store(FOLLOWS_DISK, Ordering::Release);
        drop(writer);
        self.announce_if_above(high_watermark);
        Ok(())
    }

    /// Starts a new leader epoch at the log end offset. The caller holds `writer`.
    pub(super) fn begin_epoch(&self, leader_epoch: i32) {
        if self.latest_epoch().is_none_or(|latest| latest < leader_epoch) {
            self.epochs.write().assign(leader_epoch, self.log_end_offset());
        }
    }

    /// Rejects appends of clients from now on. In this leader epoch, only [`append_fetched`](Log::append_fetched) and truncations change the
    /// log. The high watermark stays where it is, or starts at the log start offset if the log was opened since. Fails if the log has a newer
    /// leader epoch.
    pub fn become_follower(&self, leader_epoch: i32) -> Result<(), LeadershipError> {
        let mut writer = self.writer.lock();
        let is_known = writer.leadership.is_known();
        writer.leadership.begin(Role::Follower, leader_epoch)?;
        // The end of a log that was just opened can contain records that other replicas do not have.
        let high_watermark = if is_known { self.high_watermark() } else { self.log_start_offset() };
        self.replicated_end.store(high_watermark, Ordering::Release);
        Ok(())
    }

    /// Raises the high watermark of a follower to that of its leader, or to the end of the records that this replica has stored if that is
    /// lower.
    pub fn raise_high_watermark(self: &Arc<Self>, offset: i64) {
        let high_watermark = self.high_watermark();
        self.replicated_end.fetch_max(offset, Ordering::AcqRel);
        self.announce_if_above(high_watermark);
    }

    fn announce_if_above(self: &Arc<Self>, high_watermark: i64) {
        if self.high_watermark() > high_watermark {
            self.announce_high_watermark();
            self.context.announcer.announce();
        }
    }
}
