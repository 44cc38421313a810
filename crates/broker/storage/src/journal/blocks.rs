//! Buffered reads of the ring.

use std::io;
use std::ops::Range;

use host::{AlignedBuffer, BLOCK_BYTES, File};

use super::file::read_up_to;
use super::frame::{FRAME_BYTES_MAX, FrameHeader};

/// Bytes per read.
const WINDOW_BYTES: usize = 4 * FRAME_BYTES_MAX;

/// Reads the journal's file through a buffer.
pub(super) struct Blocks<'a> {
    file: &'a dyn File,
    /// End of the ring.
    end: u64,
    window: AlignedBuffer,
    /// The part of the file in the buffer.
    held: Range<u64>,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(file: &'a dyn File, end: u64) -> Blocks<'a> {
        Blocks { file, end, window: AlignedBuffer::zeroed(WINDOW_BYTES), held: 0..0 }
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns up to `len` bytes from the start of a block. Returns fewer at the end of the file.
    pub(super) fn bytes(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let wanted_end = (position + len as u64).min(self.end);
        if position >= wanted_end {
            return Ok(&[]);
        }

        if position < self.held.start || wanted_end > self.held.end {
            let window_end = (position + WINDOW_BYTES as u64).min(self.end);
            let window = &mut self.window.as_mut_slice()[..(window_end - position) as usize];
            let read = read_up_to(self.file, window, position)?;
            self.held = position..position + read as u64;
        }

        let from = (position - self.held.start) as usize;
        let to = wanted_end.min(self.held.end).saturating_sub(self.held.start) as usize;
        Ok(&self.window.as_slice()[from.min(to)..to])
    }

    /// Returns the header of the frame at a position if the frame is intact.
    pub(super) fn whole_frame(&mut self, position: u64) -> io::Result<Option<FrameHeader>> {
        let Some(header) = FrameHeader::parse(self.bytes(position, BLOCK_BYTES)?) else { return Ok(None) };
        let is_whole = header.payload(self.bytes(position, header.frame_bytes())?).is_some();
        Ok(is_whole.then_some(header))
    }
}
