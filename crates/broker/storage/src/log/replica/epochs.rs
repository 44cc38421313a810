//! Compares the leader epoch file with the batches.

use protocol::records::BatchHeader;

use crate::cleaner::CleanError;
use crate::error::StorageError;
use crate::files::leader_epochs::{self, EpochStart, LeaderEpochs};
use crate::log::Log;

/// Each check needs a search in a segment. In a file that matches its checksum, only the newest epochs can be outdated.
const CHECKED_EPOCHS_MAX: usize = 2;

impl Log {
    /// Rebuilds the leader epochs if the batches contradict them. All records must be in segments.
    pub(in crate::log) fn verify_epochs(&self, match_checksum: Option<bool>) -> Result<(), StorageError> {
        let (start, end, epochs) = (self.local_log_start_offset(), self.log_end_offset(), self.epochs());
        let count = if match_checksum == Some(true) { CHECKED_EPOCHS_MAX } else { epochs.len() };
        let checked = epochs.iter().rev().take(count).chain(epochs.first());
        let boundaries = checked.map(|epoch| epoch.start_offset).filter(|offset| *offset > start);
        let last_epoch = self.segments.read().last().and_then(|active| active.known_last_epoch());
        let is_end_confirmed = last_epoch.is_some() && last_epoch == self.latest_epoch();
        let last = (!is_end_confirmed).then_some(end - 1);
        for offset in boundaries.flat_map(|offset| [offset - 1, offset]).chain(last) {
            if offset >= start && self.refutes_epochs(offset, match_checksum)? {
                return self.rebuild_epochs();
            }
        }
        Ok(())
    }

    /// Lets the oldest leader epoch begin at the log start offset, if a deletion has moved that offset into a gap. A follower with an older
    /// epoch would otherwise keep its records in the gap. Compaction keeps the last header of each epoch, so a gap has the epoch of the next
    /// batch. That is not true of a witness. Can block on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn extend_first_epoch(&self) -> Result<(), StorageError> {
        let start = self.local_log_start_offset();
        let lacks_epoch = (1..self.log_end_offset()).contains(&start) && self.listed_epoch(start).is_none();
        if lacks_epoch
            && self.missing_start().is_none()
            && let Some(first) = self.batch_with_epoch(start)?
        {
            self.epochs.write().extend_first(first.base_offset, self.local_log_start_offset());
        }
        Ok(())
    }

    /// Returns the first batch that ends at or after an offset. An old format or a damaged batch proves nothing. Can block on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn batch_with_epoch(&self, offset: i64) -> Result<Option<BatchHeader>, StorageError> {
        let in_tail = self.tail.read().since(offset).next().and_then(|batch| BatchHeader::parse(&batch.bytes).ok());
        match self.stored_batch(offset).map(|stored| stored.map(|(batch, _)| batch).or(in_tail)) {
            Ok(Some(batch)) if batch.partition_leader_epoch >= 0 => Ok(Some(batch)),
            Err(error) if error.disk_error().is_some() => Err(error),
            Err(_) => {
                self.suspect(offset);
                Ok(None)
            }
            Ok(_) => Ok(None),
        }
    }

    /// Returns whether the batch at an offset shows that the list is wrong. If the batch can be the wrong one, a repair decides.
    fn refutes_epochs(&self, offset: i64, match_checksum: Option<bool>) -> Result<bool, StorageError> {
        let Some(batch) = self.batch_with_epoch(offset)? else { return Ok(false) };
        let offsets = [batch.base_offset.max(self.local_log_start_offset()), batch.last_offset()];
        let [first, last] = offsets.map(|offset| self.listed_epoch(offset));
        if first.is_none() || first != last {
            return Ok(true);
        }
        if first == Some(batch.partition_leader_epoch) {
            return Ok(false);
        }
        let adjacent = [self.batch_with_epoch(batch.base_offset - 1)?, self.batch_with_epoch(batch.next_offset())?];
        let mut others = adjacent.iter().flatten().filter(|other| other.base_offset != batch.base_offset);
        let is_refuted = match_checksum == Some(false) || others.any(|other| self.epochs.read().contradict(other));
        if !is_refuted {
            self.suspect(batch.last_offset());
        }
        Ok(is_refuted)
    }

    /// Lists the epochs of the `batches` that other replicas have sent for a corrupt range, which ends at `end_offset`.
    pub(in crate::log) fn adopt_epochs(
        &self,
        batches: &[EpochStart],
        end_offset: i64,
        truncation_count: u64,
    ) -> Result<(), CleanError> {
        let start = self.local_log_start_offset();
        if batches.iter().all(|batch| self.listed_epoch(batch.start_offset.max(start)) == Some(batch.epoch)) {
            return Ok(());
        }
        let mut state = self.destage.lock();
        self.check_current(truncation_count)?;
        let mut epochs = self.epochs.write();
        let Some(adopted) = epochs.with_batches(batches, end_offset, self.log_end_offset()) else { return Ok(()) };
        *epochs = adopted;
        drop(epochs);
        state.stored_epochs = None;
        Ok(self.flush_epochs(&mut state)?)
    }

    /// Returns the leader epoch of a stored batch without a flipped bit. `None` for a deleted batch, whose epoch the log has forgotten.
    pub(in crate::log) fn true_epoch(&self, batch: &BatchHeader) -> Option<i32> {
        let stored = batch.partition_leader_epoch;
        let listed = self.listed_epoch(batch.last_offset()).filter(|listed| *listed != stored);
        let epoch = || listed.or_else(|| self.higher_epoch_around(batch)).unwrap_or(stored);
        (batch.last_offset() >= self.local_log_start_offset()).then(epoch)
    }

    /// Returns the epoch before and after a batch, if it is the same and above the batch's own. Epochs never fall, but a follower that
    /// copies a flipped epoch also lists it.
    fn higher_epoch_around(&self, batch: &BatchHeader) -> Option<i32> {
        let after = self.epochs.read().epoch_at(batch.next_offset()).filter(|it| *it > batch.partition_leader_epoch)?;
        let before = self.batch_with_epoch(batch.base_offset - 1).ok()??;
        (before.partition_leader_epoch == after).then_some(after)
    }

    fn rebuild_epochs(&self) -> Result<(), StorageError> {
        let path = self.dir().join(leader_epochs::NAME);
        tracing::warn!(path = %path.display(), "the leader epoch file contradicts the log: the broker restores it from the log");
        let (mut epochs, segments) = (LeaderEpochs::default(), self.segments.read().clone());
        for segment in segments {
            segment.add_epochs(&mut epochs, &self.epochs())?;
            segment.release_file();
        }
        epochs.truncate_from_start(self.local_log_start_offset());
        let stored = leader_epochs::store(&*self.partition_dir.disk, &path, &epochs);
        *self.epochs.write() = epochs;
        // On a full disk, the next flush or the next start does this again.
        stored.or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error.into()) })
    }
}
