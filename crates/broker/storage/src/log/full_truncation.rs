//! Removes all records of a log, and starts it again at another offset.

use super::{Log, Writer};
use crate::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::remove_if_there;
use crate::journal::Lsn;

impl Log {
    /// Removes all records and leader epochs. Only a seed keeps producers. `lsn` is the journal entry of the restart.
    pub(super) fn restart_to(&self, writer: &mut Writer, offset: i64, lsn: Lsn) -> Result<(), StorageError> {
        self.end_positions();
        {
            let mut state = self.destage.lock();
            state.finished = false;
            state.segment_cuts += 1;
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
            let cost = self.tail.write().restart_at(offset);
            self.context.budget.give_back(cost);
            self.offsets.restart_at(&state, offset);
        }
        self.moving.note_restart();
        self.aborted.truncate(0);
        writer.snapshots.clear();
        self.set_producers(writer, self.seeded_producers(offset)?);
        writer.active = self.active_facts(writer.active.jitter_seed);
        writer.routing.truncate(offset);
        Ok(())
    }
}
