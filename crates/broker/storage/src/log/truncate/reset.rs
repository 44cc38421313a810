//! Removes the appends that the journal has dropped, for example on a full disk. No producer got an acknowledgement.

use crate::error::StorageError;
use crate::log::Log;

impl Log {
    /// Truncates a log with lost appends to its last acknowledged record.
    pub(crate) fn reset(&self) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        if let Some(error @ StorageError::Offline { .. }) = self.state.context.failure() {
            // The journal can be in the middle of a write when the directory goes offline.
            // The next start recovers the log.
            return Err(error);
        }
        assert!(
            !self.state.context.journal.has_queued_append(self),
            "the journal would write records that {} removes",
            self.state.id
        );

        // A segment writer that does not know about the loss yet can still write some of the appends.
        // Wait until it has finished.
        self.segments.remove_unacknowledged_writes().or_else(|error| self.unless_deleted(error))?;

        self.outdate_pending_work();
        self.reset_fetchable_end(&writer);
        self.truncate_memory(&mut writer, self.acknowledged_end()).or_else(|error| self.unless_deleted(error))?;

        // Records that were acknowledged from memory remain, but the journal may have dropped them.
        writer.routing.reset(self.durable_end_offset());
        if let Some(leader_epoch) = writer.leadership.led_epoch() {
            self.state.begin_epoch(leader_epoch);
        }

        self.state.status.clear_broken();
        Ok(())
    }

    /// Deletion renames the directory, so the files are missing. That is no disk failure.
    fn unless_deleted(&self, error: StorageError) -> Result<(), StorageError> {
        if self.is_deleted() { Ok(()) } else { Err(error) }
    }
}
