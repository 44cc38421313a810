//! Repairs batches with a single flipped bit.

use protocol::records::{BatchError, BatchHeader, HEADER_BYTES, verify};

use super::SegmentError;
use super::scan::VerifiedBatches;
use crate::files::flipped_bit::{FlippedBit, flipped_bit};

/// Header bytes that the checksum does not cover but that determine the end of the batch: length and format.
const UNCOVERED: [usize; 5] = [8, 9, 10, 11, 16];
/// Position of the checksum, which is big-endian and covers all later bytes.
const CRC_AT: usize = 17;
const COVERED_AT: usize = CRC_AT + 4;
/// A power failure loses whole sectors of a write, and leaves zeros in their place.
const SECTOR_BYTES: usize = 512;

/// A flipped bit: the byte index in the batch, and a mask for the bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flip {
    index: usize,
    mask: u8,
}

impl Flip {
    fn undo(self, bytes: &mut [u8]) {
        if let Some(byte) = bytes.get_mut(self.index) {
            *byte ^= self.mask;
        }
    }

    fn of_uncovered() -> impl Iterator<Item = Flip> {
        UNCOVERED.into_iter().flat_map(|index| (0..8).map(move |bit| Flip { index, mask: 1 << bit }))
    }

    /// Returns the flipped bit of a batch with a valid length.
    fn of_covered(batch: &[u8]) -> Option<Flip> {
        let Err(BatchError::CorruptCrc { stored, computed }) = verify(batch) else { return None };
        Some(match flipped_bit(batch.len() - COVERED_AT, stored, computed)? {
            FlippedBit::InMessage { index, mask } => Flip { index: COVERED_AT + index, mask },
            FlippedBit::InChecksum => {
                let bit = (stored ^ computed).trailing_zeros() as usize;
                Flip { index: COVERED_AT - 1 - bit / 8, mask: 1 << (bit % 8) }
            }
        })
    }
}

impl VerifiedBatches<'_> {
    /// Repairs the damaged batch that [`next`](VerifiedBatches::next) returned in the file, and returns whether it
    /// succeeded.
    /// Batches from `flushed_below` on can be torn writes, whose checksum can suggest a flipped bit by chance.
    pub(super) fn repair(&mut self, flushed_below: i64) -> Result<bool, SegmentError> {
        let mut header = self.bytes(HEADER_BYTES)?.to_vec();
        let Some(flip) = self.find_flip(&header)? else { return Ok(false) };
        flip.undo(&mut header);
        let Ok(header) = BatchHeader::parse(&header) else { return Ok(false) };

        let is_certain = flip.index < CRC_AT || header.last_offset() < flushed_below || self.is_whole(&header)?;
        if is_certain {
            self.flip(flip.index, flip.mask)?;
        }
        Ok(is_certain)
    }

    /// Returns whether all of the next batch has reached the disk: it lacks no sector, and a valid batch follows.
    fn is_whole(&mut self, header: &BatchHeader) -> Result<bool, SegmentError> {
        let position = self.position();
        let size = header.size_in_bytes();
        let unaligned = (position.next_multiple_of(SECTOR_BYTES as u64) - position) as usize;
        let (sectors, _) = self.bytes(size)?.get(unaligned..).unwrap_or_default().as_chunks::<SECTOR_BYTES>();
        Ok(!sectors.contains(&[0; SECTOR_BYTES]) && self.valid_at(position + size as u64)? != [None])
    }

    fn find_flip(&mut self, header: &[u8]) -> Result<Option<Flip>, SegmentError> {
        for flip in Flip::of_uncovered() {
            let mut header = header.to_vec();
            flip.undo(&mut header);
            if let Some(mut batch) = self.batch_of(&header)? {
                flip.undo(&mut batch);
                if verify(&batch).is_ok() {
                    return Ok(Some(flip));
                }
            }
        }

        Ok(self.batch_of(header)?.and_then(|batch| Flip::of_covered(&batch)))
    }

    /// Returns the bytes of the batch, if this is a possible header: the next batch or the end of the records must
    /// follow.
    fn batch_of(&mut self, header: &[u8]) -> Result<Option<Vec<u8>>, SegmentError> {
        let Some(header) = BatchHeader::parse(header).ok().filter(|header| !header.is_legacy()) else {
            return Ok(None);
        };
        let is_possible = self.is_followed(&header, header.base_offset)? || self.precedes_zeros(&header)?;
        Ok(if is_possible { Some(self.bytes(header.size_in_bytes())?.to_vec()) } else { None })
    }
}
