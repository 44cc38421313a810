//! Makes the deletion of several segments atomic. Only the first kept segment is sure to have a producer snapshot, so
//! a crash must not leave another one first. The log start offset cannot serve as the mark: retention on a full disk
//! does not store it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{DirEntry, Disk, OpenMode};

use super::LogSegments;
use super::swap::{offset_of, remove};
use crate::error::StorageError;
use crate::files::{is_full, names};
use crate::segment::{PartitionDir, Segment};

impl LogSegments {
    /// Stores that a start must delete the segments below `first_kept`, and returns the path of the mark.
    pub(super) fn mark_deletion(&self, removed: &[Arc<Segment>], first_kept: i64) -> Result<PathBuf, StorageError> {
        // After a crash, a segment that the mark omits could stay, although earlier or later ones are gone.
        let covers_all = removed.iter().all(|segment| segment.base_offset() < first_kept);
        assert!(covers_all, "the deletion mark of {} omits a removed segment", self.state.id);

        let disk = self.partition_dir.disk();
        let path = self.partition_dir.path.join(names::of_offset(first_kept, names::DELETION_MARK));
        // The name of the kept snapshot must reach the disk first.
        self.sync_partition_dir()?;

        let marked = match disk.open(&path, OpenMode::ReadWrite) {
            // A full file system can refuse even an empty file.
            Err(error) if is_full(error.kind()) => match any_index(disk, removed) {
                Some(index) => disk.rename(&index, &path),
                None => Err(error),
            },
            created => created.map(drop),
        };
        marked.map_err(|source| StorageError::io(&path, source))?;

        // The mark must be durable before the first segment is renamed.
        self.sync_partition_dir()?;
        Ok(path)
    }

    /// Removes the marks of failed deletions, before the log uses their offsets again.
    pub(super) fn remove_deletion_marks(&self) -> Result<(), StorageError> {
        let dir = &self.partition_dir.path;
        let entries = self.partition_dir.disk().list(dir).map_err(|source| StorageError::io(dir, source))?;
        remove_marks(&self.partition_dir, &entries)
    }
}

/// Completes an interrupted deletion of segments. Returns whether there was one.
pub(crate) fn finish_deletion(disk: &Arc<dyn Disk>, dir: &Path, entries: &[DirEntry]) -> Result<bool, StorageError> {
    let Some(first_kept) = marked_offsets(entries).max() else { return Ok(false) };
    let partition_dir = PartitionDir::without_topic(disk.clone(), dir.to_owned());

    // After a failed deletion, compaction can have merged the kept records into an earlier segment.
    if entries.iter().any(|entry| names::offset_in(&entry.name, names::LOG) == Some(first_kept)) {
        // The mark can be only in the page cache.
        disk.sync_dir(dir).map_err(|source| StorageError::io(dir, source))?;
        let deleted = entries.iter().filter(|entry| is_below(&entry.name, first_kept));
        remove(&partition_dir, deleted.map(|entry| entry.name.clone()))?;
    }
    remove_marks(&partition_dir, entries)?;
    Ok(true)
}

/// Returns a file of these segments that a start can rebuild. A crash can have lost some of them.
fn any_index(disk: &dyn Disk, segments: &[Arc<Segment>]) -> Option<PathBuf> {
    let indexes = |segment: &Arc<Segment>| [segment.path(names::OFFSET_INDEX), segment.path(names::TIME_INDEX)];
    segments.iter().flat_map(indexes).find(|index| disk.exists(index))
}

fn is_below(name: &str, first_kept: i64) -> bool {
    let snapshot = names::offset_in(name, names::PRODUCER_SNAPSHOT);
    offset_of(name).or(snapshot).is_some_and(|offset| offset < first_kept)
}

fn marked_offsets(entries: &[DirEntry]) -> impl Iterator<Item = i64> {
    entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::DELETION_MARK))
}

fn remove_marks(partition_dir: &PartitionDir, entries: &[DirEntry]) -> Result<(), StorageError> {
    remove(partition_dir, marked_offsets(entries).map(|offset| names::of_offset(offset, names::DELETION_MARK)))
}
