//! Splits a byte stream into frames: a length of four bytes, then the message.

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::{Budget, Charge};

const LENGTH_BYTES: usize = 4;
/// The smallest allocation for a partially received frame.
const ALLOCATION_BYTES_MIN: usize = 256;
/// The memory of a frame beside its bytes. A single read can complete thousands of tiny frames.
const OVERHEAD_BYTES: usize = 96;
/// A connection that has sent a frame of up to this size gets memory for another frame of that size early.
const TRUST_BYTES_MAX: usize = 1024 * 1024;
/// This memory is at most this many times the received part of the new frame.
const TRUST_FACTOR: usize = 16;
/// From this size on, a frame is read directly into its own memory. Smaller parts pass through a shared buffer.
const DIRECT_BYTES_MIN: usize = 8 * 1024;

/// The first four bytes of a frame are not a valid length: zero, negative, or above the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a frame of {} bytes is not between 1 and {bytes_max}", i32::from_be_bytes(*.bytes))]
pub struct InvalidLength {
    /// The received bytes. Another protocol can be recognized by them.
    pub bytes: [u8; LENGTH_BYTES],
    /// The limit in bytes.
    pub bytes_max: usize,
}

/// The reason why no more frames can be read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The stream failed.
    #[error("{0}")]
    Stream(#[from] io::Error),
    /// The length of a frame is invalid.
    #[error("{0}")]
    Length(#[from] InvalidLength),
}

/// A complete frame and its share of the memory budget.
#[derive(Debug)]
pub struct Frame {
    /// The message without the length, in a separate allocation.
    pub bytes: Bytes,
    /// Returns the memory to the budget when it is dropped.
    pub charge: Charge,
}

/// A partially received frame.
struct Partial {
    size: usize,
    bytes: Vec<u8>,
    charge: Charge,
}

/// Assembles frames. Allocates memory for the received bytes, never for the announced length.
pub struct FrameReader {
    budget: Arc<Budget>,
    bytes_max: usize,
    length: [u8; LENGTH_BYTES],
    length_bytes: usize,
    partial: Option<Partial>,
    /// The size of the largest complete frame so far, up to a limit.
    trusted_bytes: usize,
}

impl FrameReader {
    /// Creates an assembler for frames of up to `bytes_max` bytes.
    pub fn new(budget: Arc<Budget>, bytes_max: usize) -> FrameReader {
        FrameReader { budget, bytes_max, length: [0; 4], length_bytes: 0, partial: None, trusted_bytes: 0 }
    }

    /// Whether a frame has started.
    pub fn is_inside_frame(&self) -> bool {
        self.partial.is_some() || self.length_bytes > 0
    }

    /// Reads once from a stream, and adds the frames that this completes to `frames`. Returns the number of bytes,
    /// which is 0 at the end of the stream. Bytes pass through `scratch`, except the rest of a large frame, which is
    /// read into its own memory.
    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        scratch: &mut [u8],
        frames: &mut VecDeque<Frame>,
    ) -> Poll<Result<usize, ReadError>> {
        if let Some((buf, limit)) = self.direct(scratch.len()) {
            // The future keeps no state between polls, so each poll can create a new one.
            let read = ready!(pin!(stream.read_buf(&mut buf.limit(limit))).poll(cx))?;
            self.finish(frames);
            return Poll::Ready(Ok(read));
        }

        let mut buf = ReadBuf::new(scratch);
        ready!(Pin::new(stream).poll_read(cx, &mut buf))?;
        self.push(buf.filled(), frames)?;
        Poll::Ready(Ok(buf.filled().len()))
    }

    /// Appends received bytes, and adds the frames that they complete to `frames`.
    fn push(&mut self, mut bytes: &[u8], frames: &mut VecDeque<Frame>) -> Result<(), InvalidLength> {
        while !bytes.is_empty() {
            if self.partial.is_none() && !self.begin(&mut bytes)? {
                return Ok(());
            }
            if let Some(partial) = &mut self.partial {
                let taken = bytes.len().min(partial.missing());
                partial.make_room(taken, self.trusted_bytes);
                partial.bytes.put_slice(&bytes[..taken]);
                bytes.advance(taken);
            }
            self.finish(frames);
        }
        Ok(())
    }

    /// Reads the length. Returns false if more bytes of it are missing.
    fn begin(&mut self, bytes: &mut &[u8]) -> Result<bool, InvalidLength> {
        let taken = bytes.len().min(LENGTH_BYTES - self.length_bytes);
        self.length[self.length_bytes..][..taken].copy_from_slice(&bytes[..taken]);
        self.length_bytes += taken;
        bytes.advance(taken);
        if self.length_bytes < LENGTH_BYTES {
            return Ok(false);
        }

        let size = self.check(self.length)?;
        let charge = Charge::none(&self.budget);
        self.partial = Some(Partial { size, bytes: Vec::new(), charge });
        Ok(true)
    }

    fn check(&self, bytes: [u8; LENGTH_BYTES]) -> Result<usize, InvalidLength> {
        let size = usize::try_from(i32::from_be_bytes(bytes)).unwrap_or(0);
        if (1..=self.bytes_max).contains(&size) {
            Ok(size)
        } else {
            Err(InvalidLength { bytes, bytes_max: self.bytes_max })
        }
    }

    /// Returns the memory that the partial frame holds and the number of its received bytes.
    pub fn unfinished(&self) -> (usize, u64) {
        self.partial.as_ref().map_or((0, 0), |partial| (partial.charge.units(), partial.bytes.len() as u64))
    }

    /// Whether [`poll_read`](FrameReader::poll_read) can continue without allocating memory.
    /// `worthwhile` is the size of its scratch buffer.
    pub fn has_memory(&self, worthwhile: usize) -> bool {
        let has_spare = |partial: &Partial| partial.bytes.capacity() > partial.bytes.len();
        self.partial.as_ref().is_some_and(|partial| partial.is_direct(worthwhile) && has_spare(partial))
    }

    /// Returns the buffer to read into and the number of bytes to read. None unless much of the frame has arrived and
    /// at least `worthwhile` bytes are missing.
    fn direct(&mut self, worthwhile: usize) -> Option<(&mut Vec<u8>, usize)> {
        let partial = self.partial.as_mut().filter(|partial| partial.is_direct(worthwhile))?;
        partial.make_room(1, self.trusted_bytes);
        let room = partial.bytes.capacity() - partial.bytes.len();
        let limit = room.min(partial.missing());
        Some((&mut partial.bytes, limit))
    }

    /// Adds the current frame to `frames` if it is complete.
    fn finish(&mut self, frames: &mut VecDeque<Frame>) {
        let Some(partial) = self.partial.take_if(|partial| partial.missing() == 0) else { return };
        self.trusted_bytes = self.trusted_bytes.max(partial.size.min(TRUST_BYTES_MAX));
        self.length_bytes = 0;
        frames.push_back(Frame { bytes: partial.bytes.into(), charge: partial.charge });
    }
}

impl Partial {
    fn missing(&self) -> usize {
        self.size - self.bytes.len()
    }

    fn is_direct(&self, worthwhile: usize) -> bool {
        self.bytes.len() >= DIRECT_BYTES_MIN && self.missing() >= worthwhile
    }

    /// Allocates memory for at least `least` more bytes.
    fn make_room(&mut self, least: usize, trusted: usize) {
        let capacity = self.bytes.capacity();
        let arrived = self.bytes.len();
        if capacity - arrived >= least {
            return;
        }

        let wanted = capacity_for(arrived + least, trusted).min(self.size);
        self.bytes.reserve_exact(wanted - arrived);
        self.charge.resize(OVERHEAD_BYTES + self.bytes.capacity());
    }
}

/// Returns the memory for a frame with this many received bytes: twice that, or more if the connection has already sent
/// a frame of `trusted` bytes.
fn capacity_for(arrived: usize, trusted: usize) -> usize {
    let ahead = arrived.max(ALLOCATION_BYTES_MIN);
    let trusted = if trusted <= arrived.saturating_mul(TRUST_FACTOR) { trusted } else { 0 };
    (arrived + ahead).max(trusted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_reader() -> (FrameReader, Arc<Budget>) {
        let budget = Budget::new(1 << 20);
        (FrameReader::new(Arc::clone(&budget), 100 << 20), budget)
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as i32).to_be_bytes(), body].concat()
    }

    #[test]
    fn frames_are_assembled_from_chunks_of_any_size() {
        let wire = [framed(b"one"), framed(&[7; 100_000]), framed(b"three")].concat();
        for step in [1, 2, 3, 5, 4096, 65_537, wire.len()] {
            let (mut frame_reader, budget) = frame_reader();
            let mut frames = VecDeque::new();
            for chunk in wire.chunks(step) {
                frame_reader.push(chunk, &mut frames).unwrap();
            }
            let bodies: Vec<usize> = frames.iter().map(|frame| frame.bytes.len()).collect();
            assert_eq!(bodies, [3, 100_000, 5]);
            assert!(!frame_reader.is_inside_frame());
            drop(frames);
            assert_eq!(budget.used(), 0);
        }
    }

    #[test]
    fn a_frame_needs_no_more_memory_than_its_size_and_can_be_changed_in_place() {
        let (mut frame_reader, budget) = frame_reader();
        let mut frames = VecDeque::new();
        for chunk in framed(&[1; 70_000]).chunks(16_384) {
            frame_reader.push(chunk, &mut frames).unwrap();
        }
        assert_eq!(budget.used(), 70_000 + OVERHEAD_BYTES);
        assert!(frames[0].bytes.is_unique());
    }

    #[test]
    fn an_invalid_length_is_an_error() {
        for size in [0, -1, i32::MIN, i32::MAX] {
            let (mut frame_reader, _) = frame_reader();
            let error = InvalidLength { bytes: size.to_be_bytes(), bytes_max: 100 << 20 };
            assert_eq!(frame_reader.push(&size.to_be_bytes(), &mut VecDeque::new()), Err(error));
        }
    }

    #[test]
    fn memory_grows_with_the_received_bytes_not_with_the_announced_length() {
        let (mut frame_reader, budget) = frame_reader();
        let mut frames = VecDeque::new();
        frame_reader.push(&50_000_000_i32.to_be_bytes(), &mut frames).unwrap();
        assert_eq!(budget.used(), 0);
        let mut arrived = 0;
        for bytes in [10, 1_000, 100_000, 100, 1_000_000] {
            frame_reader.push(&vec![1; bytes], &mut frames).unwrap();
            arrived += bytes;
            assert!(
                budget.used() <= 2 * arrived + ALLOCATION_BYTES_MIN + OVERHEAD_BYTES,
                "{} for {arrived}",
                budget.used()
            );
        }
    }

    #[test]
    fn a_connection_that_sent_a_large_frame_gets_memory_for_the_next_one_early() {
        let (mut frame_reader, budget) = frame_reader();
        let mut frames = VecDeque::new();
        frame_reader.push(&framed(&[1; TRUST_BYTES_MAX]), &mut frames).unwrap();
        frames.clear();
        frame_reader.push(&framed(&[1; TRUST_BYTES_MAX])[..1_004], &mut frames).unwrap();
        assert!(budget.used() <= 2_000 + OVERHEAD_BYTES, "{}", budget.used());
        frame_reader.push(&vec![1; TRUST_BYTES_MAX / TRUST_FACTOR], &mut frames).unwrap();
        assert_eq!(budget.used(), TRUST_BYTES_MAX + OVERHEAD_BYTES);
    }

    #[test]
    fn a_large_frame_is_read_into_its_own_memory() {
        let (mut frame_reader, _) = frame_reader();
        let mut frames = VecDeque::new();
        frame_reader.push(&framed(&[1; 100_000])[..50_000], &mut frames).unwrap();
        assert!(frame_reader.direct(60_000).is_none());
        while let Some((buf, limit)) = frame_reader.direct(1) {
            assert!(limit > 0);
            buf.put_bytes(1, limit);
            frame_reader.finish(&mut frames);
        }
        assert_eq!(frames[0].bytes, vec![1; 100_000]);
    }
}
