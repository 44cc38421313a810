//! Writes and removes the producer snapshots beside the segments. `log::producer_state` decides what they contain.

use std::path::{Path, PathBuf};

use host::HashSet;

use super::version::LogVersion;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::files::{names, remove_if_there, store_whole};
use crate::log::producer_state::PendingSnapshot;
use crate::segment::PartitionDir;

impl LogSegments {
    /// Writes snapshots, unless a deletion, or a truncation since `version`, has outdated them.
    pub(in crate::log) fn store_snapshots(
        &self,
        snapshots: Vec<PendingSnapshot>,
        version: LogVersion,
    ) -> Result<(), StorageError> {
        // While this lock is held, no truncation can remove snapshots.
        let mut locked = self.lock();
        if self.state.status.is_deleted() || self.version().was_truncated_since(version) {
            return Ok(());
        }

        // A snapshot above a running truncation would displace the one that the truncation needs.
        let kept_end = self.state.offsets.truncating_to().unwrap_or(i64::MAX);
        for snapshot in snapshots {
            if !snapshot.at_roll && snapshot.offset > kept_end {
                continue;
            }
            self.store_snapshot(&snapshot)?;
            if !snapshot.at_roll {
                locked.keep_snapshot(snapshot.offset);
            }
        }
        Ok(())
    }

    /// No batches restore the snapshot at the log's start, so a crash must not tear that one.
    fn store_snapshot(&self, snapshot: &PendingSnapshot) -> Result<(), StorageError> {
        let dir = &self.partition_dir;
        let offset = snapshot.offset;
        let is_first = self.list.read().first().is_some_and(|first| first.base_offset() == offset);
        if is_first && dir.load_snapshot(offset).is_some() {
            return Ok(());
        }

        if is_first && offset > 0 {
            return Ok(store_whole(dir.disk(), &snapshot_path(dir, offset), &snapshot.encode(dir))?);
        }
        snapshot.store(dir)
    }

    /// Writes and flushes the snapshot that a start after a clean shutdown needs. It replaces those of the checkpoints.
    pub(in crate::log) fn store_last_snapshot(&self, snapshot: &PendingSnapshot) -> Result<(), StorageError> {
        if snapshot.offset == 0 {
            return Ok(());
        }

        let bytes = snapshot.encode(&self.partition_dir);
        store_whole(self.partition_dir.disk(), &snapshot_path(&self.partition_dir, snapshot.offset), &bytes)?;

        let before = std::mem::replace(&mut self.lock().destage.kept_snapshots, [None, Some(snapshot.offset)]);
        for offset in before.into_iter().flatten().filter(|offset| *offset != snapshot.offset) {
            self.remove_snapshot(offset);
        }
        Ok(())
    }

    /// Writes and flushes producers that no batch of the log can restore.
    pub(in crate::log) fn store_producers(
        &self,
        path: &Path,
        producers: Vec<ProducerEntry>,
    ) -> Result<(), StorageError> {
        self.store_file(path, &producer_snapshot::encode(producers, self.partition_dir.snapshot_fingerprint()))
    }

    /// Writes and flushes a snapshot from the batches of `version`. Fails with `Truncating` if they may be gone.
    pub(in crate::log) fn store_rebuilt_snapshot(
        &self,
        offset: i64,
        producers: Vec<ProducerEntry>,
        version: LogVersion,
    ) -> Result<(), StorageError> {
        let bytes = producer_snapshot::encode(producers, self.partition_dir.snapshot_fingerprint());
        self.store_file_since(&snapshot_path(&self.partition_dir, offset), &bytes, Some(version))
    }

    /// Removes a small file of the log for good. After a deletion, its path can belong to another log.
    pub(in crate::log) fn remove_file(&self, path: &Path) -> Result<(), StorageError> {
        let _locked = self.lock();
        if self.state.status.is_deleted() {
            return Err(StorageError::Closed);
        }

        let was_there = remove_if_there(self.partition_dir.disk(), path)?;
        if !was_there {
            // An earlier attempt can have failed in its flush.
            self.sync_partition_dir()?;
        }
        Ok(())
    }

    /// Writes and flushes a small file of the log.
    pub(in crate::log) fn store_file(&self, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
        self.store_file_since(path, bytes, None)
    }

    fn store_file_since(&self, path: &Path, bytes: &[u8], version: Option<LogVersion>) -> Result<(), StorageError> {
        let store = || -> Result<(), StorageError> {
            let mut locked = self.lock();
            if self.state.status.is_deleted() {
                return Err(StorageError::Closed);
            }
            if version.is_some_and(|version| self.version().were_segments_truncated_since(version)) {
                return Err(StorageError::Truncating);
            }

            // The journal would restore the directory of a new log, but not the file in it.
            locked.flush_new_names()?;
            Ok(store_whole(self.partition_dir.disk(), path, bytes)?)
        };

        match store() {
            Err(error) if error.is_disk_full() && self.state.context.free_space_for_small_file() => store(),
            stored => stored,
        }
    }

    /// Creates an empty file in place of a missing snapshot, so that a start notices the loss. Ignores errors.
    pub(in crate::log) fn mark_snapshot_lost(&self, offset: i64) {
        let path = snapshot_path(&self.partition_dir, offset);
        let _ = self.partition_dir.disk().open(&path, host::OpenMode::ReadWrite);
    }

    /// Removes expired producers from the history. A start would otherwise revive them, with outdated sequence numbers.
    pub(in crate::log) fn forget_history(&self, expired: &HashSet<i64>) -> Result<(), StorageError> {
        let disk = self.partition_dir.disk();
        let path = self.partition_dir.path.join(names::PRODUCER_HISTORY);
        let _locked = self.lock();
        if expired.is_empty() || !self.state.status.is_open() {
            return Ok(());
        }

        let mut history = producer_snapshot::load(disk, &path)?.unwrap_or_default();
        history.retain(|entry| !expired.contains(&entry.producer_id));
        if history.is_empty() {
            remove_if_there(disk, &path)?;
        } else {
            let bytes = producer_snapshot::encode(history, self.partition_dir.snapshot_fingerprint());
            store_whole(disk, &path, &bytes)?;
        }
        Ok(())
    }

    /// Whether the log may have lost the transactions that are open at its first segment. A history has none.
    /// Blocks on disk I/O.
    pub(crate) fn has_lost_first_snapshot(&self) -> bool {
        let disk = self.partition_dir.disk();
        let path = snapshot_path(&self.partition_dir, self.first_base_offset());
        producer_snapshot::load(disk, &path).is_err()
            || disk.exists(&self.partition_dir.path.join(names::PRODUCER_HISTORY))
    }

    pub(super) fn remove_snapshot(&self, offset: i64) {
        let is_segment = self.list.read().iter().any(|segment| segment.base_offset() == offset);
        if !is_segment {
            // An extra snapshot is harmless.
            let _ = self.partition_dir.disk().remove_file(&snapshot_path(&self.partition_dir, offset));
        }
    }

    /// Removes the snapshots that an interrupted truncation has left above the end of the log.
    pub(in crate::log) fn remove_truncated_snapshots(&self, end_offset: i64) -> Result<(), StorageError> {
        self.lock().truncate_snapshots(end_offset).map(drop)
    }

    /// Removes the snapshots below an offset that have open transactions, before compaction removes their markers. If a
    /// start had to use such a snapshot, the transaction would never end.
    pub(crate) fn remove_snapshots_with_transactions(&self, end_offset: i64) -> Result<(), StorageError> {
        let disk = self.partition_dir.disk();
        for offset in self.snapshots_in_dir()?.into_iter().filter(|offset| *offset < end_offset) {
            let path = snapshot_path(&self.partition_dir, offset);
            let entries = producer_snapshot::load(disk, &path).ok().flatten().unwrap_or_default();
            if entries.iter().any(|entry| entry.current_txn_first_offset >= 0) {
                let _ = disk.remove_file(&path);
            }
        }

        let segments = self.list.read();
        for segment in segments.iter().filter(|it| it.base_offset() < end_offset) {
            segment.forget_open_at_start();
        }
        Ok(())
    }

    pub(in crate::log) fn snapshots_in_dir(&self) -> Result<Vec<i64>, StorageError> {
        let entries = self.partition_dir.disk().list(&self.partition_dir.path);
        let entries = entries.map_err(|source| StorageError::io(&self.partition_dir.path, source))?;
        Ok(snapshot_offsets(entries.iter().map(|entry| entry.name.as_str())))
    }
}

impl LockedSegments<'_> {
    /// Keeps the last two snapshots that do not belong to a segment. A start needs the older one until the recovery
    /// point of the newer one is on disk.
    fn keep_snapshot(&mut self, offset: i64) {
        let [oldest, newest] = self.destage.kept_snapshots;
        if newest == Some(offset) {
            return;
        }

        self.destage.kept_snapshots = [newest, Some(offset)];
        self.destage.indexes_are_due = true;
        if let Some(oldest) = oldest {
            self.segments.remove_snapshot(oldest);
        }
    }

    /// Removes the snapshots above the new end of the log, because they contain truncated records.
    /// Returns whether there were any.
    pub(super) fn truncate_snapshots(&mut self, end_offset: i64) -> Result<bool, StorageError> {
        let offsets = self.segments.snapshots_in_dir()?;
        remove_snapshots_above(&self.segments.partition_dir, &offsets, end_offset);
        self.destage.kept_snapshots =
            self.destage.kept_snapshots.map(|kept| kept.filter(|offset| *offset <= end_offset));
        Ok(offsets.last().is_some_and(|last| *last > end_offset))
    }
}

/// Returns the offsets of the snapshots among the files, in ascending order.
pub(in crate::log) fn snapshot_offsets<'a>(file_names: impl Iterator<Item = &'a str>) -> Vec<i64> {
    let mut offsets: Vec<i64> =
        file_names.filter_map(|name| names::offset_in(name, names::PRODUCER_SNAPSHOT)).collect();
    offsets.sort_unstable();
    offsets
}

/// Removes snapshots above an offset. After a crash, they may not match the remaining records.
pub(in crate::log) fn remove_snapshots_above(partition_dir: &PartitionDir, offsets: &[i64], above: i64) {
    for offset in offsets.iter().filter(|offset| **offset > above) {
        let _ = partition_dir.disk().remove_file(&snapshot_path(partition_dir, *offset));
    }
}

pub(in crate::log) fn snapshot_path(partition_dir: &PartitionDir, offset: i64) -> PathBuf {
    partition_dir.path.join(names::of_offset(offset, names::PRODUCER_SNAPSHOT))
}
