//! Reads whole segments in large pieces, bypassing the page cache if possible, so that compaction does not evict data that consumers need.

use std::io;
use std::sync::Arc;

use host::{AlignedBuffer, BLOCK_BYTES, File};
use protocol::records::{BatchError, BatchHeader, HEADER_BYTES, verify};

use super::CleanError;
use crate::StorageError;
use crate::files::names;
use crate::segment::{Segment, check_within};

/// Smallest size of a read.
const READ_BYTES_MIN: usize = 64 * 1024;

/// Called with the number of bytes after each read. Can pause, or cancel the cleaning with an error.
pub(super) type Pace<'a> = &'a dyn Fn(usize) -> Result<(), CleanError>;

/// A batch of a segment.
pub(super) struct ReadBatch<'a> {
    pub(super) header: BatchHeader,
    pub(super) bytes: &'a [u8],
}

/// Called with each batch. Returns `false` to stop.
pub(super) type OnBatch<'a> = &'a mut dyn FnMut(ReadBatch<'_>) -> Result<bool, CleanError>;

/// Reads segments with a shared buffer.
pub(super) struct SegmentReader {
    buffer: AlignedBuffer,
    direct: bool,
}

/// A part of a file, read through a buffer.
struct Window<'a> {
    buffer: &'a mut AlignedBuffer,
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
    /// Creates a reader with a buffer of `read_bytes`. If `direct` is set, reads bypass the page cache.
    pub(super) fn new(read_bytes: usize, direct: bool) -> SegmentReader {
        SegmentReader { buffer: AlignedBuffer::zeroed(read_bytes.max(READ_BYTES_MIN)), direct }
    }

    /// Reads and verifies the batches of a segment from `position` on, which must be the start of a batch. Closes the file afterwards.
    ///
    /// # Errors
    /// [`CleanError::Unreadable`] at a damaged batch.
    pub(super) fn read(
        &mut self,
        segment: &Segment,
        position: u64,
        pace: Pace<'_>,
        on_batch: OnBatch<'_>,
    ) -> Result<(), CleanError> {
        let read = self.read_open(segment, position, pace, on_batch);
        segment.release_file();
        read
    }

    fn read_open(
        &mut self,
        segment: &Segment,
        position: u64,
        pace: Pace<'_>,
        on_batch: OnBatch<'_>,
    ) -> Result<(), CleanError> {
        let file = segment.log_file()?;
        let file = if self.direct { file.direct().unwrap_or(file) } else { file };
        let mut window = Window::new(&mut self.buffer, file, position, segment.size());
        let (mut position, mut offset) = (position, segment.base_offset());
        let io = |source| StorageError::io(&segment.path(names::LOG), source);
        loop {
            let unreadable = |source| CleanError::Unreadable { segment: segment.base_offset(), offset, source };
            window.fill_at_pace(HEADER_BYTES, pace, io)?;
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
            window.fill_at_pace(size + HEADER_BYTES, pace, io)?;
            let bytes = window.bytes().get(..size).unwrap_or_default();
            // Without the adjacent batches, the hole would grow, and a repair could not prove what it had.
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

/// Checks that the offsets of a possibly damaged batch match the adjacent batches. `offset` is the end of the previous batch.
fn check_offsets(
    segment: &Segment,
    header: &BatchHeader,
    offset: i64,
    next_position: u64,
) -> Result<Result<(), BatchError>, CleanError> {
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
    fn new(buffer: &'a mut AlignedBuffer, file: Arc<dyn File>, position: u64, end: u64) -> Window<'a> {
        let within = position % BLOCK_BYTES as u64;
        // Reads start at a block boundary, so skip the bytes before the position.
        let from = within as usize;
        Window { buffer, file, next: position - within, end, from, to: 0 }
    }

    fn bytes(&self) -> &[u8] {
        self.buffer.as_slice().get(self.from..self.to).unwrap_or_default()
    }

    /// Returns the number of bytes up to the end of the segment.
    fn left(&self) -> u64 {
        self.bytes().len() as u64 + self.end.saturating_sub(self.next)
    }

    /// Calls [`fill`](Window::fill), and `pace` if anything was read.
    fn fill_at_pace(
        &mut self,
        wanted: usize,
        pace: Pace<'_>,
        failed: impl Fn(io::Error) -> StorageError,
    ) -> Result<(), CleanError> {
        match self.fill(wanted).map_err(failed)? {
            0 => Ok(()),
            read => pace(read),
        }
    }

    /// Reads until the buffer contains `wanted` bytes or the segment ends. Returns the number of bytes read.
    fn fill(&mut self, wanted: usize) -> io::Result<usize> {
        if self.to.saturating_sub(self.from) >= wanted || self.next >= self.end {
            return Ok(0);
        }
        let kept = self.move_to_front(wanted);
        let read = self.read_into(kept)?;
        let left = usize::try_from(self.end - self.next).unwrap_or(usize::MAX);
        self.to = kept + read.min(left);
        self.next += read as u64;
        Ok(read)
    }

    /// Moves the unread bytes to the front of the buffer so that they end at a block boundary, and returns that position.
    fn move_to_front(&mut self, wanted: usize) -> usize {
        if self.to == 0 {
            return 0;
        }
        let left = self.to - self.from;
        let kept = left.next_multiple_of(BLOCK_BYTES);
        let needed = kept + (wanted - left).next_multiple_of(BLOCK_BYTES);
        if needed > self.buffer.len() {
            let mut larger = AlignedBuffer::zeroed(needed);
            larger.as_mut_slice()[kept - left..kept].copy_from_slice(self.bytes());
            *self.buffer = larger;
        } else {
            self.buffer.as_mut_slice().copy_within(self.from..self.to, kept - left);
        }
        (self.from, self.to) = (kept - left, kept);
        kept
    }

    /// Fills the buffer from `at` on, or up to the end of the file.
    fn read_into(&mut self, at: usize) -> io::Result<usize> {
        let buffer = &mut self.buffer.as_mut_slice()[at..];
        let mut filled = 0;
        while filled < buffer.len() {
            let read = self.file.read_at(&mut buffer[filled..], self.next + filled as u64)?;
            filled += read;
            // A direct read must start at a block boundary. A partial block is the end of the file.
            if read == 0 || !filled.is_multiple_of(BLOCK_BYTES) {
                break;
            }
        }
        if filled == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(filled) }
    }
}
