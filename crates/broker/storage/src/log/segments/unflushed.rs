//! `N.unflushed`: an empty file that says that the segment which ends at offset N may not be flushed.
//!
//! If a topic acknowledges records from memory, a power failure can remove the end of a segment and keep the next one.
//! Compaction leaves the same kind of gap, but only below the recovery point. If the recovery point is lost, these
//! marks tell both cases apart.
//!
//! A mark needs no flush: it is created before the next segment, and the file system keeps the changes of a directory
//! in order.

use std::io;
use std::path::PathBuf;

use host::{DirEntry, OpenMode};

use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::names;

/// Returns the offsets of the marks among the files.
pub(in crate::log) fn unflushed_ends(entries: &[DirEntry]) -> impl Iterator<Item = i64> {
    entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::UNFLUSHED))
}

impl LogSegments {
    /// Takes over the marks among the files that a start has found, and removes the outdated ones.
    pub(in crate::log) fn load_marks(&self, entries: &[DirEntry]) -> Result<(), StorageError> {
        let mut locked = self.lock();
        locked.destage.unflushed_ends = unflushed_ends(entries).collect();
        locked.remove_marks(self.state.offsets.recovery_point())
    }
}

impl LockedSegments<'_> {
    /// Marks the segment that ends at an offset. Call this before the next segment is created.
    pub(super) fn mark_unflushed(&mut self, end_offset: i64) -> Result<(), StorageError> {
        let path = self.mark_path(end_offset);
        let disk = self.segments.partition_dir.disk();
        disk.open(&path, OpenMode::ReadWrite).map_err(|source| StorageError::io(&path, source))?;
        self.destage.unflushed_ends.push(end_offset);
        Ok(())
    }

    /// Removes the marks up to a recovery point, before compaction can change their segments.
    pub(super) fn remove_marks(&mut self, recovery_point: i64) -> Result<(), StorageError> {
        for end in self.destage.unflushed_ends.iter().filter(|end| **end <= recovery_point) {
            let path = self.mark_path(*end);
            match self.segments.partition_dir.disk().remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(|source| StorageError::io(&path, source))?,
            }
        }
        self.destage.unflushed_ends.retain(|end| *end > recovery_point);
        Ok(())
    }

    fn mark_path(&self, end_offset: i64) -> PathBuf {
        self.segments.partition_dir.path.join(names::of_offset(end_offset, names::UNFLUSHED))
    }
}
