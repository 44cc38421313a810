//! Verifies stored batches that arrive in chunks of any size (pure).
//!
//! The CRC of a batch covers neither its length, nor its base offset, nor its leader epoch. So the checker compares
//! them with what the log knows.

use std::ops::Range;

use protocol::records::{BatchError, BatchHeader, Checksum, HEADER_BYTES};

use super::neighbors::check_within;
use crate::files::leader_epochs::LeaderEpochs;

const WRONG_EPOCH: BatchError =
    BatchError::InvalidRecord("the leader epoch of the batch does not match the leader epochs of the log");
const WRONG_LENGTH: BatchError =
    BatchError::InvalidRecord("the length of the batch does not match the adjacent batches");

/// Checks consecutive batches: each CRC matches, the offsets rise, and each leader epoch is the listed one, so that
/// epochs never fall.
///
/// Compaction leaves gaps, so only the next batch reveals a raised offset.
/// Trust no batch before the last chunk has passed.
#[derive(Clone, Debug)]
pub struct BatchChecker {
    /// The offsets that later batches can have.
    offsets: Range<i64>,
    epochs: LeaderEpochs,
    /// The bytes of the batches whose header has not passed yet.
    later_bytes: usize,
    /// The start of a header, if a chunk has ended there.
    header: Vec<u8>,
    body: Option<Body>,
}

/// A batch whose header has passed.
#[derive(Clone, Debug)]
struct Body {
    missing_bytes: usize,
    checksum: Checksum,
}

impl BatchChecker {
    /// Expects whole batches of `len` bytes in all, within `offsets`.
    /// A batch before the first of the `epochs` can have any epoch.
    pub fn new(len: usize, offsets: Range<i64>, epochs: LeaderEpochs) -> BatchChecker {
        BatchChecker { offsets, epochs, later_bytes: len, header: Vec::new(), body: None }
    }

    /// Checks the next bytes. When all expected bytes have passed, all batches are whole and valid.
    ///
    /// # Errors
    /// What is wrong with a batch. The checker is of no further use then.
    pub fn feed(&mut self, mut chunk: &[u8]) -> Result<(), BatchError> {
        while !chunk.is_empty() {
            chunk = match self.body.take() {
                Some(body) => self.feed_body(body, chunk)?,
                None => self.feed_header(chunk)?,
            };
        }
        Ok(())
    }

    /// Returns the rest of the chunk.
    fn feed_header<'a>(&mut self, chunk: &'a [u8]) -> Result<&'a [u8], BatchError> {
        let carried = self.header.len();
        self.header.extend_from_slice(&chunk[..chunk.len().min(HEADER_BYTES - carried)]);
        let header = match BatchHeader::parse(&self.header) {
            Err(BatchError::Short { .. }) if self.header.len() < self.later_bytes => return Ok(&[]),
            header => header?,
        };

        self.later_bytes = self.later_bytes.checked_sub(header.size_in_bytes()).ok_or(WRONG_LENGTH)?;
        check_within(&header, self.offsets.clone())?;
        self.offsets.start = header.next_offset();
        if self.epochs.contradict(&header) {
            return Err(WRONG_EPOCH);
        }

        let mut checksum = Checksum::new(&header);
        checksum.update(&self.header[..carried]);
        self.header.clear();
        self.feed_body(Body { missing_bytes: header.size_in_bytes() - carried, checksum }, chunk)
    }

    /// Returns the rest of the chunk.
    fn feed_body<'a>(&mut self, mut body: Body, chunk: &'a [u8]) -> Result<&'a [u8], BatchError> {
        let (own, rest) = chunk.split_at(chunk.len().min(body.missing_bytes));
        body.checksum.update(own);
        body.missing_bytes -= own.len();
        match body.missing_bytes {
            0 => body.checksum.verify()?,
            _ => self.body = Some(body),
        }
        Ok(rest)
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    fn batches(places: &[(i64, i32)]) -> Vec<u8> {
        let build = |&(offset, epoch): &(i64, i32)| {
            BatchBuilder::new(offset, Compression::None).leader_epoch(epoch).append(1, None, None, &[]).build()
        };
        places.iter().flat_map(build).collect()
    }

    /// Epoch 2 begins at offset 4, and epoch 3 at offset 6.
    fn passes(bytes: &[u8], offsets: Range<i64>, chunk_bytes: usize) -> bool {
        let mut epochs = LeaderEpochs::default();
        epochs.assign(2, 4);
        epochs.assign(3, 6);
        let mut checker = BatchChecker::new(bytes.len(), offsets, epochs);
        bytes.chunks(chunk_bytes).all(|chunk| checker.feed(chunk).is_ok())
    }

    #[test]
    fn gaps_old_formats_and_unknown_epochs_pass_in_chunks_of_any_size() {
        // Format 0, without key and value. It is shorter than the header of a batch.
        let old = [&[0; 11][..], &[14], &0xa7ec6803_u32.to_be_bytes(), &[0, 0], &[0xff; 8]].concat();
        let bytes = [old.clone(), batches(&[(2, 1), (4, 2), (5, -1), (9, 3)])].concat();
        assert!((1..=bytes.len()).all(|size| passes(&bytes, 0..20, size) && passes(&old, 0..1, size)));
    }

    #[test]
    fn each_flipped_bit_fails_also_in_a_single_batch() {
        for places in [&[(4, 2)][..], &[(4, 2), (5, 2), (6, 3)]] {
            let whole = batches(places);
            let offsets = 4..4 + places.len() as i64;
            assert!(passes(&whole, offsets.clone(), 7));
            for bit in 0..8 * whole.len() {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert!([7, 1_000].iter().all(|size| !passes(&bytes, offsets.clone(), *size)), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_range_that_ends_within_a_batch_fails() {
        let bytes = batches(&[(4, 2)]);
        assert!((1..bytes.len()).all(|len| !passes(&bytes[..len], 4..5, 7)));
    }
}
