//! Removes all records of a log, and starts it again at another offset.

use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::remove_if_there;
use crate::journal::Lsn;
use crate::log::{Log, Writer};

impl Log {
    /// Removes all records and leader epochs. Only a base snapshot keeps producers. `lsn` is the journal entry of the truncation.
    pub(in crate::log) fn apply_full_truncation(
        &self,
        writer: &mut Writer,
        offset: i64,
        lsn: Lsn,
    ) -> Result<(), StorageError> {
        self.fail_pending_appends();
        {
            let mut state = self.destage.lock();
            state.finished = false;
            state.segment_truncations += 1;
            self.status.use_journal_until(lsn);
            self.segments.count_replacement();
            self.truncate_snapshots(&mut state, -1)?;
            self.remove_segments_above(-1)?;
            // A start after a crash must not read the old epochs together with the new log start offset.
            remove_if_there(&*self.partition_dir.disk, &self.dir().join(leader_epochs::NAME))?;
            self.sync_partition_dir()?;
            state.unsynced.clear();
            (state.allocated_end, state.stored_epochs) = (0, None);
            *self.epochs.write() = LeaderEpochs::default();
            let cost = self.tail.write().truncate_fully_and_start_at(offset);
            self.context.budget.give_back(cost);
            self.offsets.truncate_fully_and_start_at(&state, offset);
        }
        self.moving.note_full_truncation();
        self.aborted.truncate(0);
        writer.snapshots.clear();
        self.set_producers(writer, self.restore_base_snapshot(offset)?);
        writer.active = self.active_facts(writer.active.jitter_seed);
        writer.routing.truncate(offset);
        Ok(())
    }
}
