//! Advances the log start offset. The new offset is written to the journal, so that a crash cannot move it back.

use std::sync::Arc;

use super::rules::requested_start;
use crate::error::StorageError;
use crate::journal::{EntryKind, Lsn};
use crate::log::{DeletionError, Log};

impl Log {
    /// Deletes records below `offset`, or all records up to the high watermark if it is -1 (DeleteRecords, KIP-107).
    /// The deletion is on disk when the journal has reached the returned position.
    /// Returns `None` if the log already starts there.
    ///
    /// # Errors
    /// `Refused` if the offset is out of range, or the topic is only compacted. `Storage` with a refusal if the log is
    /// closed or being truncated, or the journal has failed. A full disk alone is no error, because the journal has a
    /// reserve. No record is deleted.
    pub fn delete_records(self: &Arc<Self>, offset: i64) -> Result<Option<Lsn>, DeletionError> {
        Ok(self.submit_start(self.requested_start(offset)?)?)
    }

    /// Returns the offset below which [`delete_records`](Log::delete_records) would delete.
    ///
    /// # Errors
    /// `Refused`, as there.
    pub fn requested_start(&self, offset: i64) -> Result<i64, DeletionError> {
        let config = self.state.config.load();
        Ok(requested_start(offset, config.compacted && !config.retention.delete, self.high_watermark())?)
    }

    /// Advances the log start offset of a follower to that of its leader, and the high watermark with it. Returns the
    /// same as [`delete_records`](Log::delete_records).
    ///
    /// # Errors
    /// The refusals of [`delete_records`](Log::delete_records). The high watermark has risen anyway.
    pub fn follow_log_start(self: &Arc<Self>, offset: i64) -> Result<Option<Lsn>, StorageError> {
        self.raise_high_watermark(offset);
        self.submit_start(offset)
    }

    /// Advances the log start offset and removes segments below it. Blocks on disk I/O. First flushes the directory,
    /// because it contains the snapshot that replaces the deleted records. Segments that the replay of a truncation
    /// needs stay until the next run of retention.
    ///
    /// # Errors
    /// A refusal if the journal cannot store the offset, or a disk error. The offset can have advanced although its
    /// segments remain. The next call removes them.
    pub fn advance_log_start(self: &Arc<Self>, offset: i64) -> Result<(), StorageError> {
        let named = self.segments.partition_dir().disk().sync_dir(&self.state.context.dir);
        named.map_err(|source| StorageError::io(&self.state.context.dir, source))?;

        if let Some(lsn) = self.submit_start(offset)? {
            self.state.context.journal.wait_durable(lsn)?;
        }
        self.drop_segments_below_start().map(drop)
    }

    /// Writes a new log start offset to the journal.
    /// Limits it to the high watermark, which a truncation can have lowered.
    pub(super) fn submit_start(self: &Arc<Self>, offset: i64) -> Result<Option<Lsn>, StorageError> {
        // No truncation may begin until the entry is queued.
        let mut writer = self.writer.lock();
        let offset = self.state.check_start(offset.min(self.high_watermark()))?;
        if self.local_log_start_offset() >= offset {
            return Ok(None);
        }

        let lsn = self.state.context.journal.submit(self.entry(EntryKind::Start, offset))?;
        writer.last_start = Some(lsn);
        Ok(Some(lsn))
    }
}
