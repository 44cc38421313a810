//! The *history* of a log: the producers of records that it lacks, from another replica. A witness has skipped these
//! records. A broker has deleted them, and then lost their snapshot.
//! An empty or damaged file means that the log must ask a replica.

use std::sync::atomic::Ordering;

use host::HashSet;

use crate::error::StorageError;
use crate::files::names;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::log::Log;
use crate::producers::sequences_below;
use crate::segment::PartitionDir;

/// Returns the history below an offset, and notes its loss.
pub(in crate::log) fn load_history(dir: &PartitionDir, offset: i64) -> Vec<ProducerEntry> {
    let path = dir.path.join(names::PRODUCER_HISTORY);
    let loaded = producer_snapshot::load(dir.disk(), &path);
    // Without a free file descriptor, the load of a missing file fails too.
    dir.lacks_history.fetch_or(loaded.is_err() && dir.disk().exists(&path), Ordering::AcqRel);
    sequences_below(loaded.ok().flatten().unwrap_or_default(), offset)
}

/// Stores the loss, because later snapshots will look whole. An empty file also fits on a full disk.
pub(in crate::log) fn lose_history(dir: &PartitionDir) {
    dir.lacks_history.store(true, Ordering::Release);
    let file = dir.disk().open(&dir.path.join(names::PRODUCER_HISTORY), host::OpenMode::ReadWrite);
    let emptied = file.and_then(|file| file.set_len(0).and_then(|()| file.sync_data()));
    let error = emptied.and_then(|()| dir.disk().sync_dir(&dir.path)).err().map(tracing::field::display);

    tracing::warn!(
        dir = %dir.path.display(), error,
        "no intact snapshot has the producers of the deleted records. Unless another replica has them, a retry can appear twice"
    );
}

impl Log {
    /// Whether the log has lost producers, so that the batch of an unknown producer can be a retry.
    pub fn lacks_history(&self) -> bool {
        self.segments.partition_dir().lacks_history.load(Ordering::Acquire)
    }

    /// Returns a committed offset from which the log has all records.
    pub fn history_end(&self) -> i64 {
        self.state.epochs_start()
    }

    /// Stores another replica's [base producer snapshot](Log::base_snapshot_at) of committed records, and adds it to
    /// the producers. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or `Closed` after a deletion.
    pub fn store_history(&self, snapshot: Vec<ProducerEntry>) -> Result<(), StorageError> {
        self.segments.store_producers(&self.dir().join(names::PRODUCER_HISTORY), snapshot.clone())?;

        let mut writer = self.writer.lock();
        writer.producers.add_history(&sequences_below(snapshot, self.log_end_offset()));
        writer.expects_retries = true;
        self.segments.partition_dir().lacks_history.store(false, Ordering::Release);
        Ok(())
    }

    /// Notes that the log [lacks its history](Log::lacks_history), before it skips records. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or `Closed` after a deletion.
    pub fn postpone_history(&self) -> Result<(), StorageError> {
        self.segments.store_file(&self.dir().join(names::PRODUCER_HISTORY), &[])?;
        self.segments.partition_dir().lacks_history.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns the ids of the current producers that the history has too.
    pub(super) fn producers_with_history(&self) -> HashSet<i64> {
        if self.producer_count() == 0 {
            return HashSet::default();
        }

        let path = self.dir().join(names::PRODUCER_HISTORY);
        let history = producer_snapshot::load(self.segments.partition_dir().disk(), &path).ok().flatten();
        history.iter().flatten().map(|entry| entry.producer_id).filter(|id| self.has_producer(*id)).collect()
    }

    /// Leaves a snapshot at the next log start, and returns whether the earlier segments may go. They stay while their
    /// producers do not fit on the disk. After other errors, an empty file lets a start notice the loss.
    /// A missing file means "no producers".
    #[must_use]
    pub(in crate::log) fn reserve_snapshot(&self, offset: i64) -> bool {
        if offset <= self.segments.first_base_offset() {
            return true;
        }

        // After a truncation, before or during the replay, the caller must choose its offset again.
        let version = self.segments.settled_version();
        if offset > self.log_end_offset() {
            return false;
        }
        let Err(error) = self.keep_producers_at(offset, version) else { return true };
        if self.segments.version().were_segments_truncated_since(version) {
            return false;
        }

        // All replicas can be full at once, so no other one may have these producers.
        if error.is_disk_full() && self.producer_count() > 0 {
            return false;
        }

        tracing::warn!(log = %self.state.id, %error, "cannot restore a producer snapshot before its records leave the disk");
        self.segments.mark_snapshot_lost(offset);
        true
    }
}
