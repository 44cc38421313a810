//! A frame: the unit that is written to the ring.
//!
//! A frame starts at a block boundary with a header of 64 bytes, little-endian: magic (8 bytes), journal id (u64),
//! sequence number (u64), number of the first entry (u64), number of the last entry (u64), payload length (u32),
//! whether the payload continues in the next frame (u32), session (u64), number of unfinished frames (u32), CRC-32C of
//! all these fields and the payload (u32). The payload follows, and then zeroes up to the end of the block.
//!
//! The payload consists of complete entries, or of a part of one entry that is too large for a frame. A
//! [seal](super::ring) has no payload.

use host::{AlignedBuffer, BLOCK_BYTES};

use crate::files::flipped_bit::{FlippedBit, flipped_bit};

/// Header size in bytes.
pub(super) const HEADER_BYTES: usize = 64;
/// Largest size of a frame in bytes.
pub(crate) const FRAME_BYTES_MAX: usize = 1024 * 1024;
/// Largest payload of a frame in bytes.
pub(super) const PAYLOAD_BYTES_MAX: usize = FRAME_BYTES_MAX - HEADER_BYTES;

const MAGIC: [u8; 8] = *b"YEOULJF1";
const LENGTH_AT: usize = 40;
const CRC_AT: usize = HEADER_BYTES - 4;
/// Size of the fields that identify a frame: magic, journal id, sequence number and first entry.
const IDENTITY_BYTES: usize = 32;

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub(super) journal_id: u64,
    pub(super) sequence: u64,
    pub(super) first_lsn: u64,
    /// Number of its last entry, even if that entry continues in the next frame.
    pub(super) last_lsn: u64,
    pub(super) payload_bytes: u32,
    /// Whether the last entry continues in the next frame.
    pub(super) continues: bool,
    /// Number of the broker run that wrote the frame. It never decreases from frame to frame.
    pub(super) session: u64,
    /// How many earlier frames were unfinished when this one began. A frame is *finished* when it and all earlier ones
    /// are on disk. Always 0 in format version 2.
    pub(super) unfinished: u32,
}

/// A frame and its position in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlacedFrame {
    pub(super) position: u64,
    pub(super) header: FrameHeader,
}

impl PlacedFrame {
    /// Returns the position after the frame.
    pub(super) fn end(&self) -> u64 {
        self.position + self.header.frame_bytes() as u64
    }
}

impl FrameHeader {
    /// Returns the sequence number of the oldest frame that was unfinished when this one began, which can be its own.
    pub(super) fn first_unfinished(&self) -> u64 {
        self.sequence.saturating_sub(self.unfinished.into())
    }

    /// Returns whether another frame was finished when this one began.
    pub(super) fn saw_finished(&self, sequence: u64) -> bool {
        sequence < self.first_unfinished()
    }

    /// Returns the size of the frame in the ring, in bytes.
    pub(super) fn frame_bytes(&self) -> usize {
        (HEADER_BYTES + self.payload_bytes as usize).next_multiple_of(BLOCK_BYTES)
    }

    fn to_bytes(self) -> [u8; CRC_AT] {
        let mut bytes = [0; CRC_AT];
        bytes[..8].copy_from_slice(&MAGIC);
        for (at, field) in (8..).step_by(8).zip([self.journal_id, self.sequence, self.first_lsn, self.last_lsn]) {
            bytes[at..at + 8].copy_from_slice(&field.to_le_bytes());
        }
        bytes[40..44].copy_from_slice(&self.payload_bytes.to_le_bytes());
        bytes[44..48].copy_from_slice(&u32::from(self.continues).to_le_bytes());
        bytes[48..56].copy_from_slice(&self.session.to_le_bytes());
        bytes[56..60].copy_from_slice(&self.unfinished.to_le_bytes());
        bytes
    }

    /// Parses a header with a valid length. Does not check the checksum.
    pub(super) fn parse(bytes: &[u8]) -> Option<FrameHeader> {
        let header: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let u64_at = |at: usize| header[at..].first_chunk().map(|field| u64::from_le_bytes(*field));
        let u32_at = |at: usize| header[at..].first_chunk().map(|field| u32::from_le_bytes(*field));
        let parsed = FrameHeader {
            journal_id: u64_at(8)?,
            sequence: u64_at(16)?,
            first_lsn: u64_at(24)?,
            last_lsn: u64_at(32)?,
            payload_bytes: u32_at(40)?,
            continues: u32_at(44)? == 1,
            session: u64_at(48)?,
            unfinished: u32_at(56)?,
        };

        let possible = header[..8] == MAGIC && parsed.payload_bytes as usize <= PAYLOAD_BYTES_MAX;
        possible.then_some(parsed)
    }

    /// Returns whether the bytes start a frame with the same journal id, sequence number and first entry, apart from
    /// one flipped bit.
    pub(super) fn resembles(&self, bytes: &[u8]) -> bool {
        let own = self.to_bytes();
        let other = bytes.get(..IDENTITY_BYTES).unwrap_or_default();
        let differing: u32 = own.iter().zip(other).map(|(own, other)| (own ^ other).count_ones()).sum();
        other.len() == IDENTITY_BYTES && differing <= 1
    }

    /// Returns the payload of the frame at the start of `frame` if the checksum is correct.
    pub(super) fn payload<'a>(&self, frame: &'a [u8]) -> Option<&'a [u8]> {
        let payload = frame.get(HEADER_BYTES..HEADER_BYTES + self.payload_bytes as usize)?;
        let stored = u32::from_le_bytes(*frame[CRC_AT..].first_chunk()?);
        let head: &[u8; CRC_AT] = frame.first_chunk()?;
        (stored == checksum(head, payload)).then_some(payload)
    }
}

/// Repairs a frame with a single flipped bit. Returns whether the frame is intact now.
pub(super) fn repair(frame: &mut [u8]) -> bool {
    repair_bit(frame) || repair_length(frame)
}

fn is_whole(frame: &[u8]) -> bool {
    FrameHeader::parse(frame).is_some_and(|header| header.payload(frame).is_some())
}

/// Repairs a flipped bit anywhere except in the payload length. The length determines which bytes the checksum covers.
fn repair_bit(frame: &mut [u8]) -> bool {
    let Some((payload_bytes, stored, computed)) = checksums(frame) else { return false };
    match flipped_bit(CRC_AT + payload_bytes, stored, computed) {
        Some(FlippedBit::InChecksum) => {
            frame[CRC_AT..HEADER_BYTES].copy_from_slice(&computed.to_le_bytes());
        }
        // The checksum is between the header and the payload.
        Some(FlippedBit::InMessage { index, mask }) => {
            let at = if index < CRC_AT { index } else { index + 4 };
            frame[at] ^= mask;
        }
        None => return false,
    }
    is_whole(frame)
}

/// Returns the payload length, the stored checksum and the computed one.
fn checksums(frame: &[u8]) -> Option<(usize, u32, u32)> {
    let payload_bytes = u32::from_le_bytes(*frame.get(LENGTH_AT..)?.first_chunk()?) as usize;
    let payload = frame.get(HEADER_BYTES..HEADER_BYTES.checked_add(payload_bytes)?)?;
    let stored = u32::from_le_bytes(*frame[CRC_AT..].first_chunk()?);
    Some((payload_bytes, stored, checksum(frame.first_chunk()?, payload)))
}

/// Repairs a flipped bit in the payload length, by trying each of its bits.
fn repair_length(frame: &mut [u8]) -> bool {
    for bit in 0..32 {
        let index = LENGTH_AT + bit / 8;
        let mask = 1 << (bit % 8);
        frame[index] ^= mask;
        if is_whole(frame) {
            return true;
        }
        frame[index] ^= mask;
    }
    false
}

fn checksum(header: &[u8; CRC_AT], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(header), payload)
}

/// A buffer for building frames.
pub(super) struct FrameBuffer {
    buffer: AlignedBuffer,
    payload_bytes: usize,
    payload_bytes_max: usize,
}

impl FrameBuffer {
    pub(super) fn new() -> FrameBuffer {
        let buffer = AlignedBuffer::zeroed(FRAME_BYTES_MAX);
        FrameBuffer { buffer, payload_bytes: 0, payload_bytes_max: PAYLOAD_BYTES_MAX }
    }

    /// Returns the free space for payload, in bytes.
    pub(super) fn free_bytes(&self) -> usize {
        self.payload_bytes_max - self.payload_bytes
    }

    pub(super) fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    /// Appends as many bytes as fit, and returns their number.
    pub(super) fn push(&mut self, bytes: &[u8]) -> usize {
        let len = bytes.len().min(self.free_bytes());
        let start = HEADER_BYTES + self.payload_bytes;
        self.buffer.as_mut_slice()[start..start + len].copy_from_slice(&bytes[..len]);
        self.payload_bytes += len;
        len
    }

    pub(super) fn clear(&mut self) {
        self.payload_bytes = 0;
    }

    /// Starts a new frame with the given payload limit.
    pub(super) fn restart(&mut self, payload_bytes_max: usize) {
        self.payload_bytes_max = payload_bytes_max.min(PAYLOAD_BYTES_MAX);
        self.clear();
    }

    /// Returns the complete frame in whole blocks. Sets the payload length in the header.
    pub(super) fn finish(&mut self, header: FrameHeader) -> &[u8] {
        let header = FrameHeader { payload_bytes: self.payload_bytes as u32, ..header };
        let end = HEADER_BYTES + self.payload_bytes;
        let frame_end = header.frame_bytes();
        let bytes = &mut self.buffer.as_mut_slice()[..frame_end];

        let head = header.to_bytes();
        let crc = checksum(&head, &bytes[HEADER_BYTES..end]);
        bytes[..CRC_AT].copy_from_slice(&head);
        bytes[CRC_AT..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        bytes[end..].fill(0);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: FrameHeader = FrameHeader {
        journal_id: 7,
        sequence: 8,
        first_lsn: 9,
        last_lsn: 10,
        payload_bytes: 0,
        continues: true,
        session: 11,
        unfinished: 5,
    };

    #[test]
    fn a_written_frame_can_be_read() {
        let mut buffer = FrameBuffer::new();
        assert_eq!(buffer.push(&[1; 5000]), 5000);
        let frame = buffer.finish(HEADER).to_vec();
        assert_eq!(frame.len(), 8192);
        let header = FrameHeader::parse(&frame).unwrap();
        assert_eq!(header, FrameHeader { payload_bytes: 5000, ..HEADER });
        assert_eq!(header.payload(&frame), Some(&[1; 5000][..]));
    }

    #[test]
    fn a_frame_accepts_no_more_than_its_largest_payload() {
        let mut buffer = FrameBuffer::new();
        assert_eq!(buffer.push(&vec![1; FRAME_BYTES_MAX]), PAYLOAD_BYTES_MAX);
        assert_eq!((buffer.free_bytes(), buffer.finish(HEADER).len()), (0, FRAME_BYTES_MAX));
    }

    #[test]
    fn any_single_flipped_bit_of_a_frame_is_repaired() {
        let mut buffer = FrameBuffer::new();
        buffer.push(b"payload");
        let frame = buffer.finish(HEADER).to_vec();
        for bit in 0..(HEADER_BYTES + b"payload".len()) * 8 {
            let mut flipped = frame.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(HEADER.resembles(&flipped), "bit {bit}");
            assert!(repair(&mut flipped), "bit {bit}");
            assert_eq!(flipped, frame, "bit {bit}");
        }
    }

    #[test]
    fn a_torn_frame_cannot_be_repaired() {
        let mut buffer = FrameBuffer::new();
        buffer.push(&[0x5a; 9_000]);
        let frame = buffer.finish(HEADER).to_vec();
        for torn in (512..frame.len() - 512).step_by(512) {
            let mut rest = frame.clone();
            rest[torn..].fill(0);
            assert!(!repair(&mut rest), "torn at {torn}");
        }
    }

    #[test]
    fn a_frame_with_any_changed_byte_is_invalid() {
        let mut buffer = FrameBuffer::new();
        buffer.push(b"payload");
        let frame = buffer.finish(HEADER).to_vec();
        for at in 0..HEADER_BYTES + b"payload".len() {
            let mut changed = frame.clone();
            changed[at] ^= 0x40;
            let payload = FrameHeader::parse(&changed).and_then(|header| header.payload(&changed).map(<[u8]>::to_vec));
            assert_eq!(payload, None, "byte {at}");
        }
    }
}
