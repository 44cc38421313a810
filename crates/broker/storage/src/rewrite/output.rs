//! Writes the new segment of a rewrite in large chunks.

use std::io;
use std::sync::Arc;

use host::{File, OpenMode};
use protocol::records::BatchHeader;

use super::error::RewriteError;
use crate::error::StorageError;
use crate::files::names;
use crate::files::transaction_index::AbortedTransaction;
use crate::segment::{PartitionDir, Segment};

/// Bytes per write. Each is flushed, because a single flush of a whole segment would stall the producers.
const WRITE_BYTES: usize = 1024 * 1024;

/// Called with the number of bytes after each read or write. Can pause, or cancel the rewrite with an error.
pub(crate) type OnProgress<'a> = &'a dyn Fn(usize) -> Result<(), RewriteError>;

/// A new segment with `.cleaned` files.
pub(crate) struct Output {
    segment: Segment,
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    /// Position of the buffer in the file.
    at: u64,
    index_interval_bytes: u32,
}

impl Output {
    /// Creates the files.
    pub(super) fn create(
        partition_dir: &Arc<PartitionDir>,
        base_offset: i64,
        index_interval_bytes: u32,
    ) -> Result<Output, RewriteError> {
        let segment = Segment::create_cleaned(partition_dir.clone(), base_offset)?;
        let path = segment.path(names::LOG);
        let file =
            partition_dir.disk().open(&path, OpenMode::ReadWrite).map_err(|source| StorageError::io(&path, source))?;
        Ok(Output { segment, file, buffer: Vec::new(), at: 0, index_interval_bytes })
    }

    /// Appends a batch.
    pub(crate) fn push(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        on_progress: OnProgress<'_>,
    ) -> Result<(), RewriteError> {
        let position = self.segment.append(header, self.index_interval_bytes);
        if position + batch.len() as u64 > i32::MAX as u64 {
            // Batches can grow when they are compressed again or converted from an old format.
            return Err(RewriteError::TooLarge { segment: self.segment.base_offset() });
        }

        for chunk in batch.chunks(WRITE_BYTES) {
            self.buffer.extend_from_slice(chunk);
            if self.buffer.len() >= WRITE_BYTES {
                on_progress(self.buffer.len())?;
                self.write()?;
                self.file.sync_data().map_err(|source| self.error(source))?;
            }
        }
        Ok(())
    }

    /// Adds an aborted transaction, whose marker was appended.
    pub(crate) fn push_aborted(&mut self, entry: AbortedTransaction) {
        self.segment.append_aborted(entry);
    }

    /// Writes the rest of the buffer, and flushes the log file. The indexes are still in memory.
    pub(crate) fn finish(&mut self) -> Result<(), RewriteError> {
        self.write()?;
        let ended = self.file.set_len(self.segment.size()).and_then(|()| self.file.sync_data());
        ended.map_err(|source| self.error(source))
    }

    pub(crate) fn segment(&self) -> &Segment {
        &self.segment
    }

    pub(super) fn into_segment(self) -> Segment {
        self.segment
    }

    fn write(&mut self) -> Result<(), RewriteError> {
        self.file.write_all_at(&self.buffer, self.at).map_err(|source| self.error(source))?;
        self.at += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn error(&self, source: io::Error) -> RewriteError {
        StorageError::io(&self.segment.path(names::LOG), source).into()
    }
}
