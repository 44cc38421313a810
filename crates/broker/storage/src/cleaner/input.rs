//! Reads whole segments in large chunks.

use std::io;
use std::sync::Arc;

use host::File;
use protocol::records::{BatchError, BatchHeader, HEADER_BYTES, verify};

use crate::error::StorageError;
use crate::files::names;
use crate::rewrite::{OnProgress, RewriteError};
use crate::segment::{Segment, check_within};

/// Smallest size of a read.
const READ_BYTES_MIN: usize = 64 * 1024;

/// A batch of a segment.
pub(super) struct ReadBatch<'a> {
    pub(super) header: BatchHeader,
    pub(super) bytes: &'a [u8],
}

/// Called with each batch. Returns `false` to stop.
pub(super) type OnBatch<'a> = &'a mut dyn FnMut(ReadBatch<'_>) -> Result<bool, RewriteError>;

/// Reads segments with a shared buffer.
pub(super) struct SegmentReader {
    buffer: Vec<u8>,
}

/// A part of a file, read through a buffer.
struct Window<'a> {
    buffer: &'a mut Vec<u8>,
    file: Arc<dyn File>,
    /// File position of the next read.
    next: u64,
    /// End of the segment in the file.
    end: u64,
    /// Start of the unread bytes in the buffer.
    from: usize,
    to: usize,
}

impl SegmentReader {
    /// Creates a reader with a buffer of `read_bytes`.
    pub(super) fn new(read_bytes: usize) -> SegmentReader {
        SegmentReader { buffer: vec![0; read_bytes.max(READ_BYTES_MIN)] }
    }

    /// Reads and verifies the batches of a segment from `position` on, which must be the start of a batch.
    /// Closes the file afterwards.
    ///
    /// # Errors
    /// [`RewriteError::Unreadable`] at a damaged batch.
    pub(super) fn read(
        &mut self,
        segment: &Segment,
        position: u64,
        on_progress: OnProgress<'_>,
        on_batch: OnBatch<'_>,
    ) -> Result<(), RewriteError> {
        let read = self.read_open(segment, position, on_progress, on_batch);
        segment.release_file();
        read
    }

    fn read_open(
        &mut self,
        segment: &Segment,
        position: u64,
        on_progress: OnProgress<'_>,
        on_batch: OnBatch<'_>,
    ) -> Result<(), RewriteError> {
        let file = segment.log_file()?;
        let mut window = Window::new(&mut self.buffer, file, position, segment.size());
        let mut position = position;
        let mut offset = segment.base_offset();
        let io = |source| StorageError::io(&segment.path(names::LOG), source);

        loop {
            let unreadable = |source| RewriteError::Unreadable { segment: segment.base_offset(), offset, source };
            window.fill_and_report(HEADER_BYTES, on_progress, io)?;
            if window.bytes().is_empty() {
                return Ok(());
            }

            let header = BatchHeader::parse(window.bytes()).map_err(unreadable)?;
            let size = header.size_in_bytes();
            if size as u64 > window.left() {
                let remaining = usize::try_from(window.left()).unwrap_or(usize::MAX);
                return Err(unreadable(BatchError::Short { needed: size, remaining }));
            }

            let next_position = position + size as u64;
            // Check a large length before allocating memory for it.
            if size > window.buffer.len() {
                check_offsets(segment, &header, offset, next_position)?.map_err(unreadable)?;
            }

            window.fill_and_report(size + HEADER_BYTES, on_progress, io)?;
            let bytes = window.bytes().get(..size).unwrap_or_default();
            // Without the adjacent batches, the corrupt range would grow, and a repair could not prove what it had.
            verify(bytes).map_err(unreadable)?;

            // The CRC does not cover the offset. After compaction, a damaged offset would look like a gap.
            let next = window.bytes().get(size..).and_then(|next| BatchHeader::parse(next).ok());
            let next_offset = next.map_or(segment.next_offset(), |next| next.base_offset);
            if header.base_offset != offset && check_within(&header, offset..next_offset).is_err() {
                check_offsets(segment, &header, offset, next_position)?.map_err(unreadable)?;
            }

            if !on_batch(ReadBatch { header, bytes })? {
                return Ok(());
            }
            offset = header.next_offset();
            position = next_position;
            window.from += size;
        }
    }
}

/// Checks that the offsets of a possibly damaged batch match the adjacent batches.
/// `offset` is the end of the previous batch.
fn check_offsets(
    segment: &Segment,
    header: &BatchHeader,
    offset: i64,
    next_position: u64,
) -> Result<Result<(), BatchError>, RewriteError> {
    let next_offset = if next_position == segment.size() {
        segment.next_offset()
    } else {
        match segment.header_at(next_position)? {
            Ok(next) => next.base_offset,
            Err(error) => return Ok(Err(error)),
        }
    };
    Ok(check_within(header, offset..next_offset))
}

impl<'a> Window<'a> {
    fn new(buffer: &'a mut Vec<u8>, file: Arc<dyn File>, position: u64, end: u64) -> Window<'a> {
        Window { buffer, file, next: position, end, from: 0, to: 0 }
    }

    fn bytes(&self) -> &[u8] {
        self.buffer.get(self.from..self.to).unwrap_or_default()
    }

    /// Returns the number of bytes up to the end of the segment.
    fn left(&self) -> u64 {
        self.bytes().len() as u64 + self.end.saturating_sub(self.next)
    }

    /// Calls [`fill`](Window::fill), and `on_progress` if anything was read.
    fn fill_and_report(
        &mut self,
        wanted: usize,
        on_progress: OnProgress<'_>,
        failed: impl Fn(io::Error) -> StorageError,
    ) -> Result<(), RewriteError> {
        match self.fill(wanted).map_err(failed)? {
            0 => Ok(()),
            read => on_progress(read),
        }
    }

    /// Reads until the buffer contains `wanted` bytes or the segment ends. Returns the number of bytes read.
    fn fill(&mut self, wanted: usize) -> io::Result<usize> {
        if self.to.saturating_sub(self.from) >= wanted || self.next >= self.end {
            return Ok(0);
        }

        let kept = self.to - self.from;
        self.buffer.copy_within(self.from..self.to, 0);
        if wanted > self.buffer.len() {
            self.buffer.resize(wanted, 0);
        }

        let left = usize::try_from(self.end - self.next).unwrap_or(usize::MAX);
        let read = left.min(self.buffer.len() - kept);
        self.file.stream(self.next..self.next + read as u64);
        self.file.read_exact_at(&mut self.buffer[kept..kept + read], self.next)?;

        self.from = 0;
        self.to = kept + read;
        self.next += read as u64;
        Ok(read)
    }
}
