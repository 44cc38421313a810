//! Compares the leader epoch file, which has no checksum, with the batches.

use super::Log;
use crate::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};

/// A start checks only the newest epochs, because each needs a search in a segment. Replicas diverge in these epochs.
const CHECKED_EPOCHS_MAX: usize = 3;

impl Log {
    /// Rebuilds the leader epochs if a batch contradicts them. All records must be in segments.
    pub(super) fn verify_epochs(&self) -> Result<(), StorageError> {
        let (start, end, epochs) = (self.log_start_offset(), self.log_end_offset(), self.epochs());
        let checked = epochs.iter().rev().take(CHECKED_EPOCHS_MAX).chain(epochs.first());
        let boundaries = checked.map(|epoch| epoch.start_offset).filter(|offset| *offset > start);
        for offset in boundaries.flat_map(|offset| [offset - 1, offset]).chain([end - 1]) {
            if offset >= start && !self.epochs_match_batch(offset)? {
                return self.rebuild_epochs();
            }
        }
        Ok(())
    }

    fn epochs_match_batch(&self, offset: i64) -> Result<bool, StorageError> {
        let batch = match self.stored_batch(offset) {
            Ok(Some((batch, _))) if batch.partition_leader_epoch >= 0 => batch,
            Err(error) if error.disk_error().is_some() => return Err(error),
            // An old format or a damaged batch proves nothing.
            _ => return Ok(true),
        };
        let offsets = [batch.base_offset.max(self.log_start_offset()), batch.last_offset()];
        let epochs = self.epochs.read();
        let is_confirmed = |epoch: i32| {
            let difference = (epoch ^ batch.partition_leader_epoch).cast_unsigned();
            // No damaged digit of the file flips a single high bit. So the batch is the damaged one.
            difference == 0 || (difference.is_power_of_two() && difference >= 16)
        };
        Ok(offsets.iter().all(|offset| epochs.epoch_at(*offset).is_some_and(is_confirmed)))
    }

    fn rebuild_epochs(&self) -> Result<(), StorageError> {
        let path = self.dir().join(leader_epochs::NAME);
        tracing::warn!(path = %path.display(), "the leader epoch file contradicts the log: the broker restores it from the log");
        let (mut epochs, segments) = (LeaderEpochs::default(), self.segments.read().clone());
        for segment in segments {
            segment.add_epochs(&mut epochs)?;
            segment.release_file();
        }
        epochs.truncate_from_start(self.log_start_offset());
        let stored = leader_epochs::store(&*self.partition_dir.disk, &path, &epochs);
        *self.epochs.write() = epochs;
        // On a full disk, the next flush or the next start does this again.
        stored.or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error.into()) })
    }
}
