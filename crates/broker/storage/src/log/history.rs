//! The *history* of a log: the producers of records that it lacks, from another replica. A witness has skipped these records. A broker
//! has deleted them, and then lost their snapshot. An empty or damaged file means that the log must ask a replica.

use std::sync::atomic::Ordering;

use super::Log;
use super::producer_files::snapshot_path;
use crate::files::producer_snapshot;
use crate::producers::sequences_below;
use crate::segment::PartitionDir;
use crate::{ProducerEntry, StorageError};

const NAME: &str = "history.seed";

impl PartitionDir {
    /// Returns the history below an offset, and notes its loss.
    pub(super) fn load_history(&self, offset: i64) -> Vec<ProducerEntry> {
        let loaded = producer_snapshot::load(&*self.disk, &self.path.join(NAME));
        self.lacks_history.fetch_or(loaded.is_err(), Ordering::AcqRel);
        sequences_below(loaded.ok().flatten().unwrap_or_default(), offset)
    }

    /// Stores the loss, because later snapshots will look whole. An empty file also fits on a full disk.
    pub(super) fn lose_history(&self) {
        self.lacks_history.store(true, Ordering::Release);
        let file = self.disk.open(&self.path.join(NAME), host::OpenMode::ReadWrite);
        let emptied = file.and_then(|file| file.set_len(0).and_then(|()| file.sync_data()));
        let error = emptied.and_then(|()| self.disk.sync_dir(&self.path)).err().map(tracing::field::display);
        tracing::warn!(
            dir = %self.path.display(), error,
            "no intact snapshot has the producers of the deleted records. Unless another replica has them, a retry can appear twice"
        );
    }
}

impl Log {
    /// Whether the log has lost producers, so that the batch of an unknown producer can be a retry.
    pub fn lacks_history(&self) -> bool {
        self.partition_dir.lacks_history.load(Ordering::Acquire)
    }

    /// Returns a committed offset from which the log has all records.
    pub fn history_end(&self) -> i64 {
        self.epochs().first().map_or(0, |first| first.start_offset).max(self.log_start_offset())
    }

    /// Stores another replica's [seed](Log::seed_at) of committed records, and adds it to the producers. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or `Closed` after a deletion.
    pub fn store_history(&self, seed: Vec<ProducerEntry>) -> Result<(), StorageError> {
        self.store_producers(&self.dir().join(NAME), seed.clone())?;
        let mut writer = self.writer.lock();
        writer.producers.add_history(&sequences_below(seed, self.log_end_offset()));
        writer.expects_retries = true;
        self.partition_dir.lacks_history.store(false, Ordering::Release);
        Ok(())
    }

    /// Leaves at least an empty file at the next log start, so that a start notices the loss. A missing file means "no producers".
    pub(super) fn reserve_snapshot(&self, offset: i64) {
        if offset > self.first_segment_offset() {
            let _ =
                self.partition_dir.disk.open(&snapshot_path(&self.partition_dir, offset), host::OpenMode::ReadWrite);
        }
    }
}
