//! Writes compacted segments in large pieces, bypassing the page cache if possible.

use std::io;
use std::sync::Arc;

use host::{AlignedBuffer, BLOCK_BYTES, File, OpenMode};
use protocol::records::BatchHeader;

use super::CleanError;
use super::input::Pace;
use crate::StorageError;
use crate::files::names;
use crate::files::transaction_index::AbortedTransaction;
use crate::segment::{PartitionDir, Segment};

/// Bytes per write.
const WRITE_BYTES: usize = 1024 * 1024;

/// A new segment with `.cleaned` files.
pub(crate) struct Output {
    segment: Segment,
    file: Arc<dyn File>,
    buffer: AlignedBuffer,
    filled: usize,
    /// Position of the buffer in the file.
    at: u64,
    index_interval_bytes: u32,
}

impl Output {
    /// Creates the files.
    pub(crate) fn create(
        partition_dir: &Arc<PartitionDir>,
        base_offset: i64,
        index_interval_bytes: u32,
        direct: bool,
    ) -> Result<Output, CleanError> {
        let segment = Segment::create_cleaned(partition_dir.clone(), base_offset)?;
        let path = segment.path(names::LOG);
        let mode = if direct { OpenMode::Direct } else { OpenMode::ReadWrite };
        let file = partition_dir.disk.open(&path, mode).map_err(|source| StorageError::io(&path, source))?;
        let buffer = AlignedBuffer::zeroed(WRITE_BYTES);
        Ok(Output { segment, file, buffer, filled: 0, at: 0, index_interval_bytes })
    }

    /// Appends a batch.
    pub(crate) fn push(&mut self, header: &BatchHeader, mut batch: &[u8], pace: Pace<'_>) -> Result<(), CleanError> {
        let position = self.segment.append(header, self.index_interval_bytes);
        if position + batch.len() as u64 > i32::MAX as u64 {
            // Batches can grow when they are compressed again or converted from an old format.
            return Err(CleanError::TooLarge { segment: self.segment.base_offset() });
        }
        while !batch.is_empty() {
            let len = batch.len().min(self.buffer.len() - self.filled);
            self.buffer.as_mut_slice()[self.filled..self.filled + len].copy_from_slice(&batch[..len]);
            self.filled += len;
            batch = &batch[len..];
            if self.filled == self.buffer.len() {
                pace(self.filled)?;
                self.write()?;
            }
        }
        Ok(())
    }

    /// Adds an aborted transaction, whose marker was appended.
    pub(crate) fn push_aborted(&mut self, entry: AbortedTransaction) {
        self.segment.append_aborted(entry);
    }

    /// Writes the rest of the buffer, and flushes the log file. The indexes are still in memory.
    pub(crate) fn finish(&mut self) -> Result<(), CleanError> {
        self.write()?;
        let ended = self.file.set_len(self.segment.size()).and_then(|()| self.file.sync_data());
        ended.map_err(|source| self.error(source))
    }

    /// Returns the segment.
    pub(crate) fn into_segment(self) -> Segment {
        self.segment
    }

    fn write(&mut self) -> Result<(), CleanError> {
        let mut len = self.filled;
        if self.file.is_direct() {
            len = len.next_multiple_of(BLOCK_BYTES);
            self.buffer.as_mut_slice()[self.filled..len].fill(0);
        }
        let written = self.file.write_all_at(&self.buffer.as_slice()[..len], self.at);
        written.map_err(|source| self.error(source))?;
        self.at += self.filled as u64;
        self.filled = 0;
        Ok(())
    }

    fn error(&self, source: io::Error) -> CleanError {
        StorageError::io(&self.segment.path(names::LOG), source).into()
    }
}
