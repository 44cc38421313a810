//! Reads the batches of a log file in order.

use std::ops::Range;
use std::sync::Arc;

use host::File;
use protocol::records::{BatchError, BatchHeader, HEADER_BYTES, LENGTH_END, verify};

use super::corrupt_ranges::CorruptionScan;
use super::neighbors::{Neighbors, breaks_epoch_order};
use super::{Segment, SegmentError};
use crate::files::leader_epochs::{EpochStart, LeaderEpochs};
use crate::files::names;

/// Bytes per read when only headers are needed.
const HEADERS_BYTES: usize = 4 * 1024;
/// Bytes per read when the headers of many small batches are needed.
/// A larger read would delay the writes of the journal.
const READ_AHEAD_BYTES: usize = 128 * 1024;
/// Bytes per read when whole batches are needed.
const BATCHES_BYTES: usize = 1024 * 1024;

/// Position of the format in a batch.
const MAGIC_AT: usize = 16;

/// A part of a log file, read through a buffer.
struct Window<'a> {
    segment: &'a Segment,
    file: Arc<dyn File>,
    /// File position of the buffer.
    start: u64,
    bytes: Vec<u8>,
    read_bytes: usize,
    bypasses_cache: bool,
    /// End of the readable part.
    end: u64,
}

impl<'a> Window<'a> {
    fn new(segment: &'a Segment, end: u64, read_bytes: usize) -> Result<Window<'a>, SegmentError> {
        let file = segment.log_file()?;
        Ok(Window { segment, file, start: 0, bytes: Vec::new(), read_bytes, bypasses_cache: false, end })
    }

    /// Returns `len` bytes at a position, or fewer at the end.
    fn get(&mut self, position: u64, len: usize) -> Result<&[u8], SegmentError> {
        let left = self.end.saturating_sub(position);
        let len = len.min(usize::try_from(left).unwrap_or(usize::MAX));
        let held = self.start..self.start + self.bytes.len() as u64;
        if position < held.start || position + len as u64 > held.end {
            let want = (len.max(self.read_bytes) as u64).min(left) as usize;
            self.bytes.resize(want, 0);

            let is_search = self.read_bytes < BATCHES_BYTES;
            if is_search && want > 0 && !self.file.is_cached(position + want as u64 - 1) {
                self.segment.note_loaded(position..position + want as u64);
            }
            if !is_search && !self.bypasses_cache {
                self.file.stream(position..position + want as u64);
            }

            let read = if self.bypasses_cache {
                self.file.read_exact_uncached_at(&mut self.bytes, position)
            } else {
                self.file.read_exact_at(&mut self.bytes, position)
            };
            read.map_err(|source| self.segment.io_error(names::LOG, source))?;
            self.start = position;
        }

        let from = (position - self.start) as usize;
        Ok(&self.bytes[from..from + len])
    }
}

/// Iterates over the headers of the batches between two positions. Skips a batch that extends beyond the end.
pub(super) struct Headers<'a> {
    window: Window<'a>,
    position: u64,
    reads_ahead: bool,
}

impl<'a> Headers<'a> {
    pub(super) fn new(segment: &'a Segment, position: u64, end: u64) -> Result<Headers<'a>, SegmentError> {
        Ok(Headers { window: Window::new(segment, end, HEADERS_BYTES)?, position, reads_ahead: false })
    }

    /// Reads larger chunks while the batches are small.
    pub(super) fn with_read_ahead(self) -> Headers<'a> {
        Headers { reads_ahead: true, ..self }
    }

    /// Returns the next header without advancing, if it is readable.
    pub(super) fn peek(&mut self) -> Result<Option<BatchHeader>, SegmentError> {
        Ok(BatchHeader::parse(self.window.get(self.position, HEADER_BYTES)?).ok())
    }

    /// Returns the position of the next batch.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next position and header.
    pub(super) fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, SegmentError> {
        let position = self.position;
        let bytes = self.window.get(position, HEADER_BYTES)?;
        if bytes.len() < LENGTH_END {
            return Ok(None);
        }
        let header = match BatchHeader::parse(bytes) {
            Err(BatchError::Short { .. }) => return Ok(None),
            header => header.map_err(|source| self.window.segment.corrupt(position, source))?,
        };

        let next = position + header.size_in_bytes() as u64;
        if next > self.window.end {
            return Ok(None);
        }

        self.position = next;
        let is_small = self.reads_ahead && header.size_in_bytes() < READ_AHEAD_BYTES / 2;
        self.window.read_bytes = if is_small { READ_AHEAD_BYTES } else { HEADERS_BYTES };
        Ok(Some((position, header)))
    }
}

/// Iterates over whole batches and verifies them.
pub(super) struct VerifiedBatches<'a> {
    window: Window<'a>,
    position: u64,
    has_repaired: bool,
}

impl<'a> VerifiedBatches<'a> {
    pub(super) fn new(segment: &'a Segment, position: u64, end: u64) -> Result<VerifiedBatches<'a>, SegmentError> {
        let window = Window::new(segment, end, BATCHES_BYTES)?;
        Ok(VerifiedBatches { window, position, has_repaired: false })
    }

    /// Does the same, and bypasses the page cache.
    pub(super) fn uncached(segment: &'a Segment, position: u64, end: u64) -> Result<VerifiedBatches<'a>, SegmentError> {
        let window = Window { bypasses_cache: true, ..Window::new(segment, end, BATCHES_BYTES)? };
        Ok(VerifiedBatches { window, position, has_repaired: false })
    }

    /// Like [`next`](VerifiedBatches::next), but reads a large batch only if another one follows.
    /// A damaged length then costs no memory.
    #[expect(clippy::type_complexity, reason = "either the disk fails, or the batch does")]
    pub(super) fn next_bounded(&mut self) -> Result<Option<Result<(BatchHeader, &[u8]), BatchError>>, SegmentError> {
        if let Ok(header) = BatchHeader::parse(self.bytes(HEADER_BYTES)?)
            && header.size_in_bytes() > BATCHES_BYTES
            && !self.is_followed(&header, header.base_offset)?
        {
            return Ok(Some(Err(BatchError::InvalidRecord("no batch follows at the end of the batch"))));
        }
        self.next()
    }

    /// Returns the next batch, or what is wrong with it.
    #[expect(clippy::type_complexity, reason = "either the disk fails, or the batch does")]
    pub(super) fn next(&mut self) -> Result<Option<Result<(BatchHeader, &[u8]), BatchError>>, SegmentError> {
        let bytes = self.window.get(self.position, HEADER_BYTES)?;
        if bytes.is_empty() {
            return Ok(None);
        }

        let header = match BatchHeader::parse(bytes) {
            Ok(header) => header,
            Err(error) => return Ok(Some(Err(error))),
        };

        // If the length extends beyond the end, this returns fewer bytes.
        let batch = self.window.get(self.position, header.size_in_bytes())?;
        let verified = verify(batch);
        if verified.is_ok() {
            self.position += batch.len() as u64;
        }
        Ok(Some(verified.map(|header| (header, batch))))
    }

    /// Returns the position of the next batch.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the headers of the valid batches that follow each other from a position on. Does not advance.
    pub(super) fn valid_at<const N: usize>(&mut self, position: u64) -> Result<[Option<BatchHeader>; N], SegmentError> {
        let current = std::mem::replace(&mut self.position, position);
        let mut headers = [None; N];
        for header in &mut headers {
            let Some(Ok((valid, _))) = self.next()? else { break };
            *header = Some(valid);
        }
        self.position = current;
        Ok(headers)
    }

    /// Returns how the next batch contradicts its neighbors, if it is otherwise valid. Does not advance.
    pub(super) fn contradiction(&mut self, neighbors: Neighbors) -> Result<Option<BatchError>, SegmentError> {
        let continues = |next: BatchHeader| {
            next.base_offset == neighbors.previous_end && Some(next.partition_leader_epoch) == neighbors.previous_epoch
        };
        if BatchHeader::parse(self.bytes(HEADER_BYTES)?).is_ok_and(continues) {
            return Ok(None);
        }

        let [Some(batch), next] = self.valid_at(self.position)? else { return Ok(None) };
        Ok(Neighbors { next, ..neighbors }.check(&batch).err())
    }

    /// Advances from a damaged batch to the next bytes that look like a header of this segment, or to the end.
    pub(super) fn seek_header(&mut self) -> Result<(), SegmentError> {
        let base_offset = self.window.segment.base_offset;
        let offsets = base_offset..=base_offset.saturating_add(i64::from(i32::MAX));
        let is_header = |bytes: &[u8]| {
            bytes[MAGIC_AT] == 2 && BatchHeader::parse(bytes).is_ok_and(|header| offsets.contains(&header.base_offset))
        };

        self.position += 1;
        while self.position + HEADER_BYTES as u64 <= self.window.end {
            let mut candidates = self.window.get(self.position, READ_AHEAD_BYTES)?.windows(HEADER_BYTES);
            let count = candidates.len();
            let found = candidates.position(is_header);
            self.position += found.unwrap_or(count) as u64;
            if found.is_some() {
                return Ok(());
            }
        }
        self.position = self.window.end;
        Ok(())
    }

    /// Returns `len` bytes from the start of the next batch on, or fewer at the end.
    pub(super) fn bytes(&mut self, len: usize) -> Result<&[u8], SegmentError> {
        self.window.get(self.position, len)
    }

    /// Repairs a flipped bit in the file, at a byte index of the next batch.
    pub(super) fn flip(&mut self, index: usize, mask: u8) -> Result<(), SegmentError> {
        let byte = self.window.get(self.position + index as u64, 1)?[0] ^ mask;
        self.overwrite(index, &[byte])
    }

    /// Replaces damaged bytes in the file, at a byte index of the next batch. They are on disk when this returns.
    fn overwrite(&mut self, index: usize, correct: &[u8]) -> Result<(), SegmentError> {
        let Window { file, segment, bytes, .. } = &mut self.window;
        let written = file.write_all_at(correct, self.position + index as u64);
        written.and_then(|()| file.sync_data()).map_err(|source| segment.io_error(names::LOG, source))?;
        bytes.clear();
        self.has_repaired = true;

        let path = segment.path(names::LOG);
        let position = self.position;
        tracing::warn!(path = %path.display(), position, "repaired a damaged batch: check the disk");
        Ok(())
    }

    /// Returns whether a repair has changed the file.
    pub(super) fn has_repaired(&self) -> bool {
        self.has_repaired
    }

    /// Repairs the header of the next batch if it differs from a correct copy in one bit, or only in the fields that
    /// the CRC omits. Returns whether the header now equals the copy.
    pub(super) fn repair_header(&mut self, copy: &[u8]) -> Result<bool, SegmentError> {
        let header = &copy[..HEADER_BYTES.min(copy.len())];
        match self.bytes(header.len())? {
            stored if header.starts_with(stored) => Ok(true),
            stored if stored.get(MAGIC_AT..) == header.get(MAGIC_AT..) => self.restore(header),
            _ => self.repair_from(header),
        }
    }

    /// Replaces the next bytes with a correct copy, unless the file ends earlier. Returns whether the file has changed.
    pub(super) fn restore(&mut self, copy: &[u8]) -> Result<bool, SegmentError> {
        let stored = self.bytes(copy.len())?;
        if stored.len() < copy.len() || stored == copy {
            return Ok(false);
        }
        self.overwrite(0, copy)?;
        Ok(true)
    }

    /// Repairs the start of the next batch if it differs from a correct copy in exactly one bit.
    /// Returns whether it did.
    pub(super) fn repair_from(&mut self, copy: &[u8]) -> Result<bool, SegmentError> {
        let masks = self.bytes(copy.len())?.iter().zip(copy).map(|(stored, correct)| stored ^ correct);
        let mut differences = masks.enumerate().filter(|(_, mask)| *mask != 0);
        match (differences.next(), differences.next()) {
            (Some((index, mask)), None) if mask.is_power_of_two() => self.flip(index, mask).map(|()| true),
            _ => Ok(false),
        }
    }

    /// Skips the damaged batch that [`next`](VerifiedBatches::next) returned, if it ends below an offset and the next
    /// batch can still be found.
    pub(super) fn skip_damaged(&mut self, below: i64) -> Result<Option<(BatchHeader, &[u8])>, SegmentError> {
        let Ok(header) = BatchHeader::parse(self.bytes(HEADER_BYTES)?) else { return Ok(None) };
        let is_last = header.next_offset() == below && self.precedes_zeros(&header)?;
        if header.last_offset() >= below || !(is_last || self.is_followed(&header, header.last_offset())?) {
            return Ok(None);
        }

        let position = self.position;
        self.position += header.size_in_bytes() as u64;
        Ok(Some((header, self.window.get(position, header.size_in_bytes())?)))
    }

    /// Returns whether the length of the batch leads to a header that has neither the next offset nor a valid checksum.
    pub(super) fn precedes_false_header(&mut self, header: &BatchHeader) -> Result<bool, SegmentError> {
        let end = self.window.end.min(self.position + header.size_in_bytes() as u64);
        let Ok(next) = BatchHeader::parse(self.window.get(end, HEADER_BYTES)?) else { return Ok(false) };
        if next.base_offset == header.next_offset() {
            return Ok(false);
        }

        let current = std::mem::replace(&mut self.position, end);
        let is_valid = matches!(self.next_bounded()?, Some(Ok(_)));
        self.position = current;
        Ok(!is_valid)
    }

    /// Returns whether zeros follow the batch, like the reserved space after the last one.
    pub(super) fn precedes_zeros(&mut self, header: &BatchHeader) -> Result<bool, SegmentError> {
        let after = self.window.get(self.position + header.size_in_bytes() as u64, HEADER_BYTES)?;
        Ok(!after.is_empty() && after.iter().all(|byte| *byte == 0))
    }

    /// Returns whether the file ends after the batch, or the next batch has a base offset above `offset`.
    pub(super) fn is_followed(&mut self, header: &BatchHeader, offset: i64) -> Result<bool, SegmentError> {
        let end = self.position + header.size_in_bytes() as u64;
        if end >= self.window.end {
            return Ok(end == self.window.end);
        }
        let next = BatchHeader::parse(self.window.get(end, HEADER_BYTES)?);
        Ok(next.is_ok_and(|next| next.base_offset > offset))
    }
}

impl Segment {
    /// Adds the leader epochs of all readable batches. Omits a damaged epoch, which would replace the epochs of
    /// other batches. If damage hides later batches, reads the batches between the corrupt ranges, and takes the epochs
    /// within such a range from `former`.
    pub(crate) fn add_epochs(&self, epochs: &mut LeaderEpochs, former: &[EpochStart]) -> Result<(), SegmentError> {
        let (size, end_offset) = self.extent();
        // A damaged length can lead to bytes that only resemble a header.
        let mut unverified = epochs.clone();
        if self.add_epochs_within(0..size, &mut unverified)? {
            *epochs = unverified;
            return Ok(());
        }

        let mut scan = CorruptionScan::new(size, self.base_offset..end_offset, self.base_offset);
        while scan.step(self)? > 0 {}

        let mut position = 0;
        for range in scan.finish(self).corrupt_ranges {
            self.add_epochs_within(position..range.positions.start, epochs)?;
            if let Ok(first) = self.header_at(range.positions.start)?
                && range.offsets.contains(&first.base_offset)
                && epochs.latest().is_none_or(|latest| latest.epoch < first.partition_leader_epoch)
            {
                epochs.assign(first.partition_leader_epoch, first.base_offset);
            }
            for start in former.iter().filter(|start| range.offsets.contains(&start.start_offset)) {
                epochs.assign(start.epoch, start.start_offset);
            }
            position = range.positions.end;
        }
        self.add_epochs_within(position..size, epochs).map(drop)
    }

    /// Returns whether the headers lead to the end of the range.
    fn add_epochs_within(&self, positions: Range<u64>, epochs: &mut LeaderEpochs) -> Result<bool, SegmentError> {
        let mut headers = Headers::new(self, positions.start, positions.end)?.with_read_ahead();
        let mut read = || match headers.next() {
            Err(SegmentError::Corrupt { .. }) => Ok(None),
            next => next.map(|next| next.map(|(_, header)| header)),
        };

        let mut next = read()?;
        while let Some(BatchHeader { partition_leader_epoch: epoch, base_offset, .. }) = next {
            next = read()?;
            let previous = epochs.latest().map(|latest| latest.epoch);
            let is_damaged = next.is_some_and(|next| breaks_epoch_order(previous, epoch, next.partition_leader_epoch));
            if !is_damaged {
                epochs.assign(epoch, base_offset);
            }
        }
        Ok(headers.position() == positions.end)
    }

    /// Returns the header of the batch at a position, or what is wrong with it.
    pub(crate) fn header_at(&self, position: u64) -> Result<Result<BatchHeader, BatchError>, SegmentError> {
        let mut window = Window::new(self, self.size(), HEADERS_BYTES)?;
        Ok(BatchHeader::parse(window.get(position, HEADER_BYTES)?))
    }

    /// Returns whether the file contains a whole header of zeros at a position.
    pub(super) fn has_zeros_at(&self, position: u64, end: u64) -> Result<bool, SegmentError> {
        Ok(Window::new(self, end, HEADERS_BYTES)?.get(position, HEADER_BYTES)? == [0; HEADER_BYTES])
    }

    pub(crate) fn corrupt(&self, position: u64, source: BatchError) -> SegmentError {
        SegmentError::Corrupt { path: self.path(names::LOG), position, source }
    }
}
