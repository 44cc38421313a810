//! Renames the files of segments that compaction replaces or retention deletes.
//!
//! A reader can hold a segment and open one of its files only after a rename.
//! So renaming and opening files use the same lock.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use host::{File, OpenMode};

use super::{PartitionDir, Segment, SegmentError, State};
use crate::files::{names, remove_if_there};

/// The state of a segment's files, which determines the suffix of their names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileState {
    /// Part of the log.
    #[default]
    InLog,
    /// `.cleaned`: incomplete, and removed after a crash.
    Cleaned,
    /// `.swap`: complete, and about to replace other segments.
    Swap,
    /// `.deleted`: removed after a delay, so that readers can finish.
    Deleted,
}

impl FileState {
    /// Returns the suffix of the file names.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            FileState::InLog => "",
            FileState::Cleaned => names::CLEANED,
            FileState::Swap => names::SWAP,
            FileState::Deleted => names::DELETED,
        }
    }
}

impl Segment {
    /// Creates a segment with `.cleaned` files, which will replace other segments. Removes files of an earlier attempt.
    pub(crate) fn create_cleaned(partition_dir: Arc<PartitionDir>, base_offset: i64) -> Result<Segment, SegmentError> {
        let segment = Segment::with(partition_dir, base_offset, 0, State::new(0, base_offset));
        *segment.file_state.write() = FileState::Cleaned;
        for suffix in names::SEGMENT_FILES {
            remove_if_there(segment.partition_dir.disk(), &segment.path(suffix))?;
        }
        Ok(segment)
    }

    /// Opens a segment with `.swap` files for reading.
    pub(crate) fn open_swap(partition_dir: Arc<PartitionDir>, base_offset: i64) -> Result<Segment, SegmentError> {
        let segment = Segment::sealed(partition_dir, base_offset, 0, base_offset);
        *segment.file_state.write() = FileState::Swap;
        let len = segment.log_file()?.len().map_err(|source| segment.io_error(names::LOG, source))?;
        segment.state.write().size = len;
        Ok(segment)
    }

    /// Removes the files. Ignores errors.
    pub(crate) fn remove_files(&self) {
        for suffix in names::SEGMENT_FILES {
            let _ = self.partition_dir.disk().remove_file(&self.path(suffix));
        }
    }

    pub(crate) fn file_state(&self) -> FileState {
        *self.file_state.read()
    }

    /// Returns the path of the file with this suffix.
    pub fn path(&self, suffix: &str) -> PathBuf {
        self.path_in(*self.file_state.read(), suffix)
    }

    pub(super) fn path_in(&self, file_state: FileState, suffix: &str) -> PathBuf {
        let mut path = self.partition_dir.file(self.base_offset, suffix).into_os_string();
        path.push(file_state.suffix());
        path.into()
    }

    /// Opens a file under its current name.
    pub(super) fn open_file(&self, suffix: &str, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file_state = self.file_state.read();
        self.partition_dir.disk().open(&self.path_in(*file_state, suffix), mode)
    }

    /// Renames the files. The caller must flush the directory. After an error, another call renames the rest.
    pub(crate) fn rename_files(&self, to: FileState) -> Result<(), SegmentError> {
        let mut file_state = self.file_state.write();
        if *file_state == to {
            return Ok(());
        }

        // Only `.swap` files tell a start after a crash that it must finish a replacement.
        let skips_swap = *file_state == FileState::Cleaned && to == FileState::InLog;
        assert!(!skips_swap, "a cleaned segment joins the log without the suffix .swap");

        let mut files = names::SEGMENT_FILES;
        // The log file gets the suffix `.swap` last and loses it first, so that its name tells whether all files are
        // complete.
        if *file_state != FileState::Swap {
            files.reverse();
        }

        for suffix in files {
            let renamed =
                self.partition_dir.disk().rename(&self.path_in(*file_state, suffix), &self.path_in(to, suffix));
            // No original may give way to a segment without a log file.
            let is_required = to == FileState::Swap && suffix == names::LOG;
            match renamed {
                Err(error) if error.kind() == io::ErrorKind::NotFound && !is_required => {}
                renamed => {
                    renamed.map_err(|source| SegmentError::Io { path: self.path_in(*file_state, suffix), source })?
                }
            }
        }

        *file_state = to;
        Ok(())
    }
}
