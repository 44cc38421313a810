//! What compaction and replication must know of each other, so that no replica loses a key or keeps a deleted one.

use protocol::Uuid;
use protocol::records::{BatchHeader, Batches, may_lack_deletion, verify};

use crate::error::StorageError;
use crate::log::Log;

/// Returns whether a record is missing between the offset `next` and the end of a batch.
pub(super) fn lacks_offset(header: &BatchHeader, next: i64) -> bool {
    header.base_offset > next || header.records_count <= header.last_offset_delta
}

impl Log {
    /// Returns whether the log can be compacted: its topic is compacted, and it is neither closed nor deleted, nor is
    /// its compaction suspended. The metadata log is never compacted.
    pub(crate) fn is_cleanable(&self) -> bool {
        self.state.config.load().compacted
            && !self.state.status.is_compaction_suspended()
            && !self.is_deleted()
            && !self.is_truncating()
            && !self.is_closed()
            && self.state.id.topic_id != Uuid::METADATA_TOPIC_ID
    }

    /// Notes whether all assigned replicas are in sync. Only then does compaction remove tombstones and transaction
    /// markers. An opened log assumes that they are not, until this call or [`become_leader`](Log::become_leader).
    pub fn set_all_in_sync(&self, are_all_in_sync: bool) {
        self.state.status.set_all_in_sync(are_all_in_sync);
    }

    /// Suspends or resumes compaction. Unlike a [pause](Log::pause_cleaner), this also cancels a running cleaning.
    /// Erasures, repairs and retention continue.
    pub fn set_compaction_suspended(&self, is_suspended: bool) {
        self.state.status.set_compaction_suspended(is_suspended);
    }

    /// Returns whether a replica or a copy in another log directory can have a record without its tombstone or marker.
    pub(crate) fn keeps_deletions(&self) -> bool {
        !self.state.status.are_all_in_sync() || self.has_copy()
    }

    /// Returns whether compaction may have removed records below an offset in favor of records from that offset on. A
    /// truncation there would lose their keys, so a follower must
    /// [truncate its log fully](Log::truncate_fully_and_start_at) and copy it again. Blocks on disk I/O.
    ///
    /// Only committed records replace others, so this needs an unclean election.
    /// The cleaned offset alone is no limit: it does not cover an interrupted cleaning, nor gaps that this log has
    /// copied from a leader or from another log directory.
    ///
    /// # Errors
    /// A disk error if the operating system cannot read or rename a segment. A damaged batch is no error: the result
    /// is `true`.
    pub fn truncation_loses_keys(&self, offset: i64) -> Result<bool, StorageError> {
        let committed_end = self.high_watermark().max(self.state.context.cleaned_offset(self.id()).unwrap_or(0));
        if offset >= committed_end || !self.segments.may_be_compacted() {
            return Ok(false);
        }

        // The truncation would complete the swap, which can add gaps.
        self.segments.complete_swap().inspect_err(|error| self.handle_disk_error(error))?;
        match self.has_gap_below(offset).inspect_err(|error| self.handle_disk_error(error)) {
            // A new copy also replaces damaged records. Another error, such as too many open files, proves nothing.
            Err(error) if error.disk_error().is_none() => Ok(true),
            has_gap => has_gap,
        }
    }

    /// Returns whether compaction may have removed a tombstone or a marker between the end of this log and the end of
    /// the leader's next `records`. An erasure alone never causes this, because it keeps each header.
    pub fn misses_compacted_records(&self, records: &[u8]) -> bool {
        let mut next = self.log_end_offset();
        for (header, batch) in Batches::new(records).map_while(Result::ok) {
            if header.base_offset > next || may_lack_deletion(&header) {
                return self.segments.may_be_compacted() && verify(batch).is_ok();
            }
            next = header.next_offset();
        }
        false
    }

    /// Returns whether a record is missing between the log start offset and `end_offset`.
    fn has_gap_below(&self, end_offset: i64) -> Result<bool, StorageError> {
        let mut next = self.local_log_start_offset();
        while next < end_offset {
            let from = next;
            let run = self.read_run(next, self.log_end_offset())?.unwrap_or_default();
            for (header, _) in Batches::new(&run).map_while(Result::ok) {
                if next < end_offset && lacks_offset(&header, next) {
                    return Ok(true);
                }
                next = next.max(header.next_offset());
            }
            // The read has found no further batch, so the remaining offsets are a gap.
            if next == from {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
