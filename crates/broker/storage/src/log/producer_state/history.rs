//! The *history* of a log: the producers of records that it lacks, from another replica. A witness has skipped these records. A broker
//! has deleted them, and then lost their snapshot. An empty or damaged file means that the log must ask a replica.

use std::sync::atomic::Ordering;

use host::HashSet;

use super::snapshot_path;
use crate::error::StorageError;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::files::{remove_if_there, store_whole};
use crate::log::Log;
use crate::producers::sequences_below;
use crate::segment::PartitionDir;

const NAME: &str = "history.seed";

impl PartitionDir {
    /// Returns the history below an offset, and notes its loss.
    pub(in crate::log) fn load_history(&self, offset: i64) -> Vec<ProducerEntry> {
        let path = self.path.join(NAME);
        let loaded = producer_snapshot::load(&*self.disk, &path);
        // Without a free file descriptor, the load of a missing file fails too.
        self.lacks_history.fetch_or(loaded.is_err() && self.disk.exists(&path), Ordering::AcqRel);
        sequences_below(loaded.ok().flatten().unwrap_or_default(), offset)
    }

    /// Stores the loss, because later snapshots will look whole. An empty file also fits on a full disk.
    pub(in crate::log) fn lose_history(&self) {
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

    /// Whether the log may have lost the transactions that are open at its first segment. A history has none. Blocks on disk I/O.
    pub(in crate::log) fn has_lost_first_snapshot(&self) -> bool {
        let disk = &*self.partition_dir.disk;
        let path = snapshot_path(&self.partition_dir, self.first_segment_offset());
        producer_snapshot::load(disk, &path).is_err() || disk.exists(&self.dir().join(NAME))
    }

    /// Returns a committed offset from which the log has all records.
    pub fn history_end(&self) -> i64 {
        self.epochs().first().map_or(0, |first| first.start_offset).max(self.local_log_start_offset())
    }

    /// Stores another replica's [base producer snapshot](Log::base_snapshot_at) of committed records, and adds it to the producers. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or `Closed` after a deletion.
    pub fn store_history(&self, snapshot: Vec<ProducerEntry>) -> Result<(), StorageError> {
        self.store_producers(&self.dir().join(NAME), snapshot.clone())?;
        let mut writer = self.writer.lock();
        writer.producers.add_history(&sequences_below(snapshot, self.log_end_offset()));
        writer.expects_retries = true;
        self.partition_dir.lacks_history.store(false, Ordering::Release);
        Ok(())
    }

    /// Returns the ids of the current producers that the history has too.
    pub(in crate::log) fn producers_with_history(&self) -> HashSet<i64> {
        let load = || producer_snapshot::load(&*self.partition_dir.disk, &self.dir().join(NAME)).ok().flatten();
        let history = if self.producer_count() > 0 { load() } else { None };
        history.iter().flatten().map(|entry| entry.producer_id).filter(|id| self.has_producer(*id)).collect()
    }

    /// Removes expired producers from the history. A start would otherwise revive them, with outdated sequence numbers.
    pub(in crate::log) fn forget_history(&self, expired: &HashSet<i64>) -> Result<(), StorageError> {
        let (disk, path) = (&*self.partition_dir.disk, self.dir().join(NAME));
        let _state = self.destage.lock();
        if expired.is_empty() || self.is_deleted() || self.is_closed() {
            return Ok(());
        }
        let mut history = producer_snapshot::load(disk, &path)?.unwrap_or_default();
        history.retain(|entry| !expired.contains(&entry.producer_id));
        if history.is_empty() {
            return Ok(remove_if_there(disk, &path).map(drop)?);
        }
        Ok(store_whole(disk, &path, &producer_snapshot::encode(history, self.partition_dir.snapshot_fingerprint()))?)
    }

    /// Leaves a snapshot at the next log start, and returns whether the earlier segments may go. They stay while their producers do not fit
    /// on the disk. After other errors, an empty file lets a start notice the loss. A missing file means "no producers".
    #[must_use]
    pub(in crate::log) fn reserve_snapshot(&self, offset: i64) -> bool {
        if offset <= self.first_segment_offset() {
            return true;
        }
        let Err(error) = self.keep_producers_at(offset) else { return true };
        // All replicas can be full at once, so no other one may have these producers.
        if error.is_disk_full() && self.producer_count() > 0 {
            return false;
        }
        tracing::warn!(log = %self.id, %error, "cannot restore a producer snapshot before its records leave the disk");
        let _ = self.partition_dir.disk.open(&snapshot_path(&self.partition_dir, offset), host::OpenMode::ReadWrite);
        true
    }
}
