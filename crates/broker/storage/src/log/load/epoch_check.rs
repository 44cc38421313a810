//! Compares the leader epoch file with the batches.

use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::log::Log;

/// Each check needs a search in a segment. In a file that matches its checksum, only the newest epochs can be outdated.
const CHECKED_EPOCHS_MAX: usize = 2;

/// The check of the leader epochs that a start has loaded.
pub(super) struct EpochCheck<'a> {
    pub(super) log: &'a Log,
    /// `None` if the leader epoch file has no checksum.
    pub(super) match_checksum: Option<bool>,
}

impl EpochCheck<'_> {
    /// Rebuilds the leader epochs if the batches contradict them. All records must be in segments.
    pub(super) fn run(&self) -> Result<(), StorageError> {
        let start = self.log.local_log_start_offset();
        let end = self.log.log_end_offset();
        let epochs = self.log.epochs();

        let count = if self.match_checksum == Some(true) { CHECKED_EPOCHS_MAX } else { epochs.len() };
        let checked = epochs.iter().rev().take(count).chain(epochs.first());
        let boundaries = checked.map(|epoch| epoch.start_offset).filter(|offset| *offset > start);

        let last_epoch = self.log.segments.active().and_then(|active| active.known_last_epoch());
        let is_end_confirmed = last_epoch.is_some() && last_epoch == self.log.latest_epoch();
        let last = (!is_end_confirmed).then_some(end - 1);

        // A wrong boundary shows in the batch before it, or in the batch after it.
        for offset in boundaries.flat_map(|offset| [offset - 1, offset]).chain(last) {
            if offset >= start && self.refutes_epochs(offset)? {
                return self.rebuild_epochs();
            }
        }
        Ok(())
    }

    /// Returns whether the batch at an offset shows that the list is wrong.
    /// If the batch can be the wrong one, a repair decides.
    fn refutes_epochs(&self, offset: i64) -> Result<bool, StorageError> {
        let Some(batch) = self.log.batch_with_epoch(offset)? else { return Ok(false) };
        let offsets = [batch.base_offset.max(self.log.local_log_start_offset()), batch.last_offset()];
        let [first, last] = offsets.map(|offset| self.log.listed_epoch(offset));
        if first.is_none() || first != last {
            return Ok(true);
        }
        if first == Some(batch.partition_leader_epoch) {
            return Ok(false);
        }

        // A second batch decides. The adjacent ones can be damaged, so the first batch of the log counts too.
        let offsets = [batch.base_offset - 1, batch.next_offset(), self.log.local_log_start_offset()];
        let others: Vec<_> = offsets.into_iter().map(|at| self.log.batch_with_epoch(at)).collect::<Result<_, _>>()?;
        let mut others = others.iter().flatten().filter(|other| other.base_offset != batch.base_offset);
        let is_refuted =
            self.match_checksum == Some(false) || others.any(|other| self.log.state.epochs.read().contradict(other));
        if !is_refuted {
            self.log.segments.suspect(batch.last_offset());
        }
        Ok(is_refuted)
    }

    fn rebuild_epochs(&self) -> Result<(), StorageError> {
        let path = self.log.dir().join(leader_epochs::NAME);
        tracing::warn!(path = %path.display(), "the leader epoch file contradicts the log: the broker restores it from the log");

        let mut epochs = LeaderEpochs::default();
        let segments = self.log.segments.all();
        for segment in segments {
            segment.add_epochs(&mut epochs, &self.log.epochs())?;
            segment.release_file();
        }
        epochs.truncate_from_start(self.log.local_log_start_offset());

        let stored = leader_epochs::store(self.log.segments.partition_dir().disk(), &path, &epochs);
        *self.log.state.epochs.write() = epochs;
        // On a full disk, the next flush or the next start does this again.
        match stored {
            Err(error) if !error.is_disk_full() => Err(error.into()),
            _ => Ok(()),
        }
    }
}
