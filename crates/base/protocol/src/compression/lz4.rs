//! LZ4, in the LZ4 frame format.

use std::io::{self, Read, Write};

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

/// Kafka's default level selects the fast compressor, all others the high-compression one.
const FAST_LEVEL: i32 = 9;
/// The highest compression level.
const LEVEL_MAX: i32 = 12;

/// Compresses into independent blocks of 64 KiB, as Kafka does.
pub(super) fn compress(data: &[u8], level: Option<i32>) -> io::Result<Vec<u8>> {
    match level {
        None | Some(FAST_LEVEL) => fast(data),
        Some(level) => high_compression(data, level.clamp(1, LEVEL_MAX).unsigned_abs()),
    }
}

fn high_compression(data: &[u8], level: u32) -> io::Result<Vec<u8>> {
    let mut encoder = lz4::EncoderBuilder::new()
        .level(level)
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(Vec::new())?;
    encoder.write_all(data)?;
    let (frame, ended) = encoder.finish();
    ended?;
    Ok(frame)
}

fn fast(data: &[u8]) -> io::Result<Vec<u8>> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(data)?;
    Ok(encoder.finish()?)
}

/// Decompresses the first frame and ignores any bytes after it, as Kafka does.
pub(super) fn decoder(data: &[u8]) -> io::Result<impl Read + '_> {
    let len = frame_len(data).ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    Ok(FrameDecoder::new(&data[..len]))
}

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
// Flags in the first byte after the magic number.
const VERSION_BITS: u8 = 0xc0;
const VERSION: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const RESERVED: u8 = 0x02;
const DICTIONARY_ID: u8 = 0x01;

/// Returns why Kafka's Java clients cannot read a frame, from its header.
/// The reference decoder of LZ4 accepts all of these frames.
pub(super) fn unreadable_in_java(frame: &[u8]) -> Option<&'static str> {
    let flags = *frame.get(MAGIC.len())?;
    if !frame.starts_with(&MAGIC) {
        Some("it does not start with an LZ4 frame")
    } else if flags & VERSION_BITS != VERSION {
        Some("its frame version is unknown")
    } else if flags & INDEPENDENT_BLOCKS == 0 {
        Some("its blocks are linked, but must be independent")
    } else if flags & DICTIONARY_ID != 0 {
        Some("it needs a dictionary")
    } else if flags & RESERVED != 0 {
        Some("it uses reserved bits")
    } else {
        None
    }
}

/// Returns the length of the frame including its end mark. `None` if there is no end mark.
///
/// The decoder treats the end of the input as the end of the frame, so it would accept a truncated frame.
fn frame_len(data: &[u8]) -> Option<usize> {
    let flags = *data.get(4)?;
    let if_set = |flag: u8, len: usize| if flags & flag != 0 { len } else { 0 };
    // Magic number, flags, block descriptor, optional fields, header checksum.
    let mut at = 4 + 1 + 1 + if_set(CONTENT_SIZE, 8) + if_set(DICTIONARY_ID, 4) + 1;
    loop {
        let size = u32::from_le_bytes(*data.get(at..)?.first_chunk()?);
        at += 4;
        if size == 0 {
            let end = at + if_set(CONTENT_CHECKSUM, 4);
            return (end <= data.len()).then_some(end);
        }
        // If the highest bit is set, the block is not compressed.
        at += (size & 0x7fff_ffff) as usize + if_set(BLOCK_CHECKSUMS, 4);
    }
}
