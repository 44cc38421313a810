//! What compaction and the backup must know of each other, so that a restore loses no key and revives none.

use std::sync::Arc;

use protocol::records::BatchHeader;

use super::compaction::lacks_offset;
use crate::error::StorageError;
use crate::log::Log;

/// No cleaning of a log begins until this is dropped. Erasures, repairs and retention continue.
pub struct CleanerPause(Arc<Log>);

impl CleanerPause {
    /// Returns whether all earlier cleanings have ended. Blocks on disk I/O.
    ///
    /// # Errors
    /// An interrupted replacement of segments has failed again.
    pub fn is_in_effect(&self) -> Result<bool, StorageError> {
        if self.0.segments.rewrite_slot().is_taken() {
            return Ok(false);
        }
        self.0.segments.complete_swap().map(|()| true)
    }
}

impl Drop for CleanerPause {
    fn drop(&mut self) {
        self.0.state.backup.lock().pauses -= 1;
    }
}

impl Log {
    /// Lets the cleaner wait up to an hour before it passes the end of the copy in the store. `None` without a backup.
    pub fn set_backup_end(&self, end_offset: Option<i64>) {
        self.state.backup.lock().copy_end = end_offset;
    }

    /// Pauses the cleaner for a full copy. A running cleaning finishes, so that failing copies cannot starve it.
    pub fn pause_cleaner(self: &Arc<Self>) -> CleanerPause {
        self.state.backup.lock().pauses += 1;
        CleanerPause(Arc::clone(self))
    }

    /// Returns whether compaction can have removed records, also under an earlier `cleanup.policy`.
    pub fn may_be_compacted(&self) -> bool {
        self.segments.may_be_compacted()
    }

    pub(crate) fn is_cleaner_paused(&self) -> bool {
        self.state.backup.lock().pauses > 0
    }

    /// Returns the offset below which the backup lets the cleaner work, if that wants to reach `wanted`.
    pub(crate) fn cleaner_limit(&self, wanted: i64, uptime_ms: i64) -> i64 {
        self.state.backup.lock().limit(wanted, uptime_ms)
    }

    /// Returns whether compaction may have removed a record between the offset `next` and the end of a batch.
    /// An erasure keeps each header, so a missing batch counts even if only another replica was ever compacted.
    pub(crate) fn has_gap_at(&self, header: &BatchHeader, next: i64) -> bool {
        header.base_offset > next || (lacks_offset(header, next) && self.segments.may_be_compacted())
    }

    /// Returns the size of the batches from the log start to an offset. `None` if the log was never compacted, or if
    /// some of them are only in memory. Blocks on disk I/O.
    ///
    /// # Errors
    /// A file is unreadable.
    pub fn compacted_bytes_below(&self, end_offset: i64) -> Result<Option<u64>, StorageError> {
        if !self.segments.may_be_compacted() {
            return Ok(None);
        }

        self.segments.retry_if_replaced(|| {
            let start = self.local_log_start_offset();
            let mut bytes = 0;
            for segment in self.segments.since(start) {
                let (size, end) = segment.extent();
                let position = |offset: i64| -> Result<u64, StorageError> {
                    if offset <= segment.base_offset() {
                        return Ok(0);
                    }
                    if offset >= end {
                        return Ok(size);
                    }
                    let located = segment.borrow_file(|| segment.locate(offset, size))?;
                    Ok(located.map_or(size, |batch| batch.position))
                };

                bytes += position(end_offset)?.saturating_sub(position(start)?);
                if end >= end_offset {
                    return Ok(Some(bytes));
                }
            }
            Ok(None)
        })
    }
}
