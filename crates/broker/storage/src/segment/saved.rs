//! Saves the valid or flushed batches that recovery cannot keep in the log.
//!
//! They first go to a [`.saved`](names::SAVED) file in the partition's directory. The log directory then moves that
//! file to a stray directory.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use host::OpenMode;
use protocol::records::BatchHeader;

use super::scan::VerifiedBatches;
use super::{Segment, SegmentError};
use crate::files::{is_full, names, remove_if_there};

/// Bytes per write.
const COPY_BYTES: u64 = 1024 * 1024;
/// A search gives up after this many headers of damaged batches, because record values can imitate headers.
/// It then saves all bytes.
const DAMAGED_HEADERS_MAX: usize = 64;

impl Segment {
    /// Copies the bytes from `start` on, if they contain a valid batch that the journal lacks. The copy is on disk when
    /// this returns. Returns its size.
    pub(super) fn save_rest(
        &self,
        start: u64,
        len: u64,
        journalled: &[(BatchHeader, Bytes)],
    ) -> Result<u64, SegmentError> {
        let Some(end) = self.end_of_unique_batches(start, len, journalled)? else { return Ok(0) };
        self.save(start..end)
    }

    /// Copies a range of the log file to a new saved file, and flushes it. Returns its size.
    pub(super) fn save(&self, Range { start, end }: Range<u64>) -> Result<u64, SegmentError> {
        let path = self.unused_saved_path(self.next_offset());
        let bytes = end - start;
        match self.copy_to(&path, start..end) {
            Err(SegmentError::Io { source, .. }) if is_full(source.kind()) => {
                remove_if_there(self.partition_dir.disk(), &path)?;
                Err(SegmentError::NoSpaceToSave { path: self.path(names::LOG), bytes, source })
            }
            copied => copied.map(|()| bytes),
        }
    }

    /// Returns a name with this offset or the next free one.
    /// A full disk can have kept the files of an earlier recovery here.
    fn unused_saved_path(&self, mut offset: i64) -> PathBuf {
        while self.partition_dir.disk().exists(&self.partition_dir.file(offset, names::SAVED)) {
            offset += 1;
        }
        self.partition_dir.file(offset, names::SAVED)
    }

    /// Copies a range of the log file to a new file, and flushes that file and its name.
    pub(crate) fn copy_to(&self, path: &Path, Range { start, end }: Range<u64>) -> Result<(), SegmentError> {
        let disk = self.partition_dir.disk();
        let dir = path.parent().unwrap_or(path);
        let io_error = |source| SegmentError::Io { path: path.to_owned(), source };
        let file = disk.open(path, OpenMode::ReadWrite).map_err(io_error)?;
        for position in (start..end).step_by(COPY_BYTES as usize) {
            let bytes = self.read(position, COPY_BYTES.min(end - position) as usize)?;
            file.write_all_at(&bytes, position - start).map_err(io_error)?;
        }
        file.sync_data().and_then(|()| disk.sync_dir(dir)).map_err(io_error)
    }

    /// Removes the log file. Renames it instead if it contains a valid batch that the journal lacks, and returns its
    /// size. The caller must flush the directory.
    pub(crate) fn save_or_remove(&self, journalled: &[(BatchHeader, Bytes)]) -> Result<u64, SegmentError> {
        let disk = self.partition_dir.disk();
        let path = self.path(names::LOG);
        if self.end_of_unique_batches(0, self.size(), journalled)?.is_none() {
            remove_if_there(disk, &path)?;
            return Ok(0);
        }

        let renamed = disk.rename(&path, &self.unused_saved_path(self.base_offset));
        renamed.map(|()| self.size()).map_err(|source| self.io_error(names::LOG, source))
    }

    /// Returns the end of the last valid batch that the journal lacks, if there is one between two positions.
    fn end_of_unique_batches(
        &self,
        start: u64,
        len: u64,
        journalled: &[(BatchHeader, Bytes)],
    ) -> Result<Option<u64>, SegmentError> {
        let is_journalled = |batch: &BatchHeader| {
            let found = journalled.binary_search_by_key(&batch.base_offset, |(header, _)| header.base_offset);
            found.is_ok_and(|index| journalled[index].0.crc == batch.crc)
        };

        let mut batches = VerifiedBatches::new(self, start, len)?;
        let mut end = None;
        let mut damaged_headers = 0;
        while let Some(batch) = batches.next()? {
            match batch.map(|(header, _)| header) {
                Ok(header) if is_journalled(&header) => {}
                Ok(_) => end = Some(batches.position()),
                Err(_) if damaged_headers == DAMAGED_HEADERS_MAX => return Ok(Some(len)),
                Err(_) => {
                    damaged_headers += 1;
                    batches.seek_header()?;
                }
            }
        }
        Ok(end)
    }
}
