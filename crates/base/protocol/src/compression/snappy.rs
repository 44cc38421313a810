//! Snappy blocks, with or without the frame of snappy-java.
//!
//! The frame starts with a magic number of 8 bytes, its version, and the oldest compatible version (32 bits each).
//! Blocks follow, each after its length (32 bits). All integers are big-endian.

use std::io::{self, Read};

use super::Failure;

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
const VERSION: u32 = 1;
const HEADER_LEN: usize = 16;
/// Uncompressed size of a block, the default of snappy-java.
const BLOCK_LEN: usize = 32 * 1024;
/// Maximum compression ratio. A copy of up to 64 bytes needs at least 2 bytes, so a block with a higher ratio is
/// invalid.
const EXPANSION_MAX: usize = 32;

pub(super) fn compress(data: &[u8]) -> io::Result<Vec<u8>> {
    let mut output = MAGIC.to_vec();
    output.extend_from_slice(&VERSION.to_be_bytes());
    output.extend_from_slice(&VERSION.to_be_bytes());

    let mut encoder = snap::raw::Encoder::new();
    for block in data.chunks(BLOCK_LEN) {
        let compressed = encoder.compress_vec(block)?;
        // The size of a 32 KiB block always fits into 32 bits.
        output.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
        output.extend_from_slice(&compressed);
    }
    Ok(output)
}

/// Writes a frame only if `model` has one.
pub(super) fn compress_like(model: &[u8], data: &[u8]) -> io::Result<Vec<u8>> {
    if model.starts_with(MAGIC) { compress(data) } else { Ok(snap::raw::Encoder::new().compress_vec(data)?) }
}

pub(super) fn decompress(data: &[u8], max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut output = Vec::new();
    for block in Blocks::new(data) {
        append_block(&mut output, block?, max_bytes)?;
    }
    Ok(output)
}

/// A read fails with `FileTooLarge` at a block of more than `block_bytes_max` bytes.
pub(super) fn decoder(data: &[u8], block_bytes_max: usize) -> impl Read + '_ {
    Decoder { blocks: Blocks::new(data), block: Vec::new(), taken: 0, block_bytes_max }
}

/// Returns why Kafka's Java clients cannot read the frames, from their headers.
/// Java checks the version of every frame except the first.
pub(super) fn unreadable_in_java(data: &[u8]) -> Option<&'static str> {
    let mut blocks = Blocks::new(data);
    // The iterator learns the versions of the frames while it passes them.
    blocks.by_ref().for_each(drop);
    blocks.has_old_frame.then_some("a frame after the first has a version below 1")
}

/// Decompresses one block at a time.
struct Decoder<'a> {
    blocks: Blocks<'a>,
    block: Vec<u8>,
    taken: usize,
    block_bytes_max: usize,
}

impl Read for Decoder<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.block.len() {
            let Some(block) = self.blocks.next() else { return Ok(0) };
            self.block.clear();
            self.taken = 0;
            append_block(&mut self.block, block?, self.block_bytes_max).map_err(|failure| match failure {
                Failure::Io(error) => error,
                Failure::TooLarge => io::ErrorKind::FileTooLarge.into(),
            })?;
        }

        let read = (&self.block[self.taken..]).read(buf)?;
        self.taken += read;
        Ok(read)
    }
}

/// Iterates over the compressed blocks. Input without a frame is a single block.
struct Blocks<'a> {
    rest: &'a [u8],
    is_framed: bool,
    is_over: bool,
    /// Number of frame headers read.
    frames_count: usize,
    /// Whether a frame after the first has a version that Java does not support.
    has_old_frame: bool,
}

impl<'a> Blocks<'a> {
    fn new(data: &'a [u8]) -> Blocks<'a> {
        let is_framed = data.starts_with(MAGIC);
        Blocks { rest: data, is_framed, is_over: false, frames_count: 0, has_old_frame: false }
    }

    fn framed(&mut self) -> Option<io::Result<&'a [u8]>> {
        // Input may contain several frames, which snappy-java also reads.
        while self.rest.starts_with(MAGIC) {
            let Some((header, rest)) = self.rest.split_first_chunk::<HEADER_LEN>() else {
                return Some(Err(cut_short()));
            };
            self.has_old_frame |= self.frames_count > 0 && !has_known_version(header);
            self.frames_count += 1;
            self.rest = rest;
        }
        if self.rest.is_empty() {
            return None;
        }

        let block = self
            .rest
            .split_first_chunk()
            .and_then(|(len, body)| body.split_at_checked(u32::from_be_bytes(*len) as usize));
        let Some((block, after)) = block else { return Some(Err(cut_short())) };
        self.rest = after;
        Some(Ok(block))
    }
}

impl<'a> Iterator for Blocks<'a> {
    type Item = io::Result<&'a [u8]>;

    fn next(&mut self) -> Option<io::Result<&'a [u8]>> {
        if self.is_over {
            return None;
        }
        let next = if self.is_framed { self.framed() } else { Some(Ok(self.rest)) };
        self.is_over = !self.is_framed || !matches!(next, Some(Ok(_)));
        next
    }
}

fn has_known_version(header: &[u8; HEADER_LEN]) -> bool {
    let [.., a, b, c, d, _, _, _, _] = *header;
    i32::from_be_bytes([a, b, c, d]) >= VERSION as i32
}

fn append_block(output: &mut Vec<u8>, block: &[u8], max_bytes: usize) -> Result<(), Failure> {
    let claimed = snap::raw::decompress_len(block).map_err(io::Error::from)?;
    if claimed > block.len().saturating_mul(EXPANSION_MAX) {
        return Err(io::Error::other("the claimed size of a block is too large").into());
    }

    let start = output.len();
    if claimed > max_bytes.saturating_sub(start) {
        return Err(Failure::TooLarge);
    }

    output.resize(start + claimed, 0);
    let written = snap::raw::Decoder::new().decompress(block, &mut output[start..]).map_err(io::Error::from)?;
    output.truncate(start + written);
    Ok(())
}

fn cut_short() -> io::Error {
    io::ErrorKind::UnexpectedEof.into()
}
