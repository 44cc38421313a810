//! The leader epochs of a log, from which a follower learns where it differs from its leader.

use protocol::records::BatchHeader;

use crate::error::StorageError;
use crate::files::leader_epochs::{EpochStart, LeaderEpochs};
use crate::log::Log;

impl Log {
    /// Lets the oldest leader epoch begin at the log start offset, if a deletion has moved that offset into a gap. A
    /// follower with an older epoch would otherwise keep its records in the gap. Compaction keeps the last header of
    /// each epoch, so a gap has the epoch of the next batch. That is not true of a witness. Can block on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn extend_first_epoch(&self) -> Result<(), StorageError> {
        let start = self.local_log_start_offset();
        let lacks_epoch = (1..self.log_end_offset()).contains(&start) && self.listed_epoch(start).is_none();
        if lacks_epoch
            && self.segments.missing_start().is_none()
            && let Some(first) = self.batch_with_epoch(start)?
        {
            self.state.epochs.write().extend_first(first.base_offset, self.local_log_start_offset());
        }
        Ok(())
    }

    /// Returns the first batch that ends at or after an offset. An old format or a damaged batch proves nothing.
    /// Can block on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn batch_with_epoch(&self, offset: i64) -> Result<Option<BatchHeader>, StorageError> {
        let in_tail =
            self.state.tail.read().since(offset).next().and_then(|batch| BatchHeader::parse(&batch.bytes).ok());
        let found = self.segments.stored_batch(offset).map(|stored| stored.map(|(batch, _)| batch).or(in_tail));
        match found {
            Ok(Some(batch)) if batch.partition_leader_epoch >= 0 => Ok(Some(batch)),
            Err(error) if error.disk_error().is_some() => Err(error),
            Err(_) => {
                self.segments.suspect(offset);
                Ok(None)
            }
            Ok(_) => Ok(None),
        }
    }

    /// Returns the leader epoch of a stored batch without a flipped bit.
    /// `None` for a deleted batch, whose epoch the log has forgotten.
    pub(in crate::log) fn true_epoch(&self, batch: &BatchHeader) -> Option<i32> {
        let stored = batch.partition_leader_epoch;
        let listed = self.listed_epoch(batch.last_offset()).filter(|listed| *listed != stored);
        if batch.last_offset() < self.local_log_start_offset() {
            return None;
        }
        Some(listed.or_else(|| self.higher_epoch_around(batch)).unwrap_or(stored))
    }

    /// Returns the epoch before and after a batch, if it is the same and above the batch's own. Epochs never fall, but
    /// a follower that copies a flipped epoch also lists it.
    fn higher_epoch_around(&self, batch: &BatchHeader) -> Option<i32> {
        let after =
            self.state.epochs.read().epoch_at(batch.next_offset()).filter(|it| *it > batch.partition_leader_epoch)?;
        let before = self.batch_with_epoch(batch.base_offset - 1).ok()??;
        (before.partition_leader_epoch == after).then_some(after)
    }

    /// Returns the newest leader epoch in which records were appended.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.state.epochs.read().latest().map(|latest| latest.epoch)
    }

    /// Returns the leader epoch of the record before the log start offset. A log that has deleted this record knows it
    /// at least until it commits another one.
    pub fn last_deleted_epoch(&self) -> Option<i32> {
        self.state.epochs.read().last_deleted.map(|last| last.epoch)
    }

    /// Returns the start of each leader epoch, ascending.
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.state.epochs.read().entries().to_vec()
    }

    /// Returns the largest epoch that is not above `epoch`, and its end offset, exclusive (OffsetForLeaderEpoch).
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.state.epochs.read().end_offset_for(epoch, self.log_end_offset())
    }

    /// Returns the leader epoch of an offset, according to the list of epochs.
    pub fn listed_epoch(&self, offset: i64) -> Option<i32> {
        self.state.epochs.read().epoch_at(offset)
    }

    /// Returns a copy of the leader epochs, for several lookups.
    pub(crate) fn leader_epochs(&self) -> LeaderEpochs {
        self.state.epochs.read().clone()
    }
}
