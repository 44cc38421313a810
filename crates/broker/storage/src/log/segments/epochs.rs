//! Keeps the file `leader-epoch-checkpoint` in step with the leader epochs in memory.

use super::replace::ReplaceError;
use super::version::LogVersion;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::leader_epochs::{self, EpochStart};

impl LogSegments {
    /// Lets the next flush store the leader epochs. After a truncation, the same ends can enclose other epochs.
    pub(in crate::log) fn outdate_epoch_file(&self) {
        self.lock().destage.stored_epochs = None;
    }

    /// Lists the epochs of the `batches` that other replicas have sent for a corrupt range, which ends at `end_offset`.
    pub(crate) fn adopt_epochs(
        &self,
        batches: &[EpochStart],
        end_offset: i64,
        version: LogVersion,
    ) -> Result<(), ReplaceError> {
        let start = self.state.offsets.log_start();
        let listed = |batch: &EpochStart| self.state.epochs.read().epoch_at(batch.start_offset.max(start));
        if batches.iter().all(|batch| listed(batch) == Some(batch.epoch)) {
            return Ok(());
        }

        let mut locked = self.lock();
        if !self.is_current(version) {
            return Err(ReplaceError::Outdated);
        }

        let mut epochs = self.state.epochs.write();
        let log_end_offset = self.state.tail.read().end_offset();
        let Some(adopted) = epochs.with_batches(batches, end_offset, log_end_offset) else { return Ok(()) };
        *epochs = adopted;
        drop(epochs);

        locked.destage.stored_epochs = None;
        locked.flush_epochs().map_err(ReplaceError::Storage)
    }
}

impl LockedSegments<'_> {
    /// Replaces the leader epoch file if it is outdated. It is on disk when this returns.
    pub(super) fn flush_epochs(&mut self) -> Result<(), StorageError> {
        let mut epochs = self.state.epochs.read().clone();
        let has_committed_record =
            self.state.status.has_role() && self.state.offsets.high_watermark() > self.state.offsets.log_start();
        if !has_committed_record {
            epochs = epochs.with_last_deleted();
        }
        if epochs.ends() == self.destage.stored_epochs {
            return Ok(());
        }

        let path = self.segments.partition_dir.path.join(leader_epochs::NAME);
        leader_epochs::store(self.segments.partition_dir.disk(), &path, &epochs)?;
        self.destage.stored_epochs = epochs.ends();
        Ok(())
    }
}
