//! Checks the offsets of batches for readers. The CRC of a batch does not cover its offset, so a consumer cannot notice
//! such damage.

use protocol::records::{BatchError, BatchHeader};

use super::neighbors::check_within;
use super::scan::Headers;
use super::{Segment, SegmentError};
use crate::files::offset_index::OffsetEntry;

/// Iterates over the headers between two batch boundaries.
/// Fails at a batch whose offsets or length contradict its neighbors.
pub(super) struct Ordered<'a> {
    segment: &'a Segment,
    headers: Headers<'a>,
    end: u64,
    /// The end offset of the segment, or [`i64::MAX`] while its headers are still being read.
    end_offset: i64,
    /// The offset after the previous batch, as far as it is known.
    next_offset: i64,
    /// The offset of the index entry that points at the next batch.
    indexed_offset: Option<i64>,
}

impl<'a> Ordered<'a> {
    /// Starts at an index entry, or else at the start of the segment.
    pub(super) fn at_entry(
        segment: &'a Segment,
        entry: Option<OffsetEntry>,
        end: u64,
    ) -> Result<Ordered<'a>, SegmentError> {
        let position = entry.map_or(0, |entry| u64::from(entry.position));
        let indexed_offset = entry.map(|entry| segment.offset_of(&entry));
        Ok(Ordered { indexed_offset, ..Ordered::at_batch(segment, position, segment.base_offset, end)? })
    }

    /// Starts at a batch with a checked offset.
    pub(super) fn at_batch(
        segment: &'a Segment,
        position: u64,
        offset: i64,
        end: u64,
    ) -> Result<Ordered<'a>, SegmentError> {
        let headers = Headers::new(segment, position, end)?;
        let (size, end_offset) = segment.extent();
        let end_offset = if end <= size && end_offset > segment.base_offset { end_offset } else { i64::MAX };
        Ok(Ordered { segment, headers, end, end_offset, next_offset: offset, indexed_offset: None })
    }

    /// Reads larger chunks while the batches are small.
    pub(super) fn with_read_ahead(self) -> Ordered<'a> {
        Ordered { headers: self.headers.with_read_ahead(), ..self }
    }

    /// Returns the position of the next batch.
    pub(super) fn position(&self) -> u64 {
        self.headers.position()
    }

    /// Returns the next position and header.
    pub(super) fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, SegmentError> {
        let position = self.position();
        let Some((_, header)) = self.headers.next()? else {
            let fault = BatchError::InvalidRecord("the batch extends beyond the end of the segment");
            return if position == self.end { Ok(None) } else { Err(self.segment.corrupt(position, fault)) };
        };

        // Further damage can hide the next batch. A batch beyond the end would look as if readers had to wait for it.
        let offsets = self.next_offset..self.offset_limit(&header)?.min(self.end_offset);
        check_within(&header, offsets).map_err(|fault| self.segment.corrupt(position, fault))?;

        self.next_offset = header.next_offset();
        if header.records_count == 0 {
            self.segment.state.write().has_empty_batches = true;
        }
        Ok(Some((position, header)))
    }

    /// Returns an offset that the batch, which was just read, must not reach.
    fn offset_limit(&mut self, header: &BatchHeader) -> Result<i64, SegmentError> {
        // An index entry of Apache Kafka can cover several batches.
        let indexed_end = self.indexed_offset.take().map(|indexed| indexed + 1);
        if header.base_offset <= self.next_offset || indexed_end.is_some_and(|end| header.next_offset() >= end) {
            return Ok(indexed_end.unwrap_or(i64::MAX));
        }

        // A gap is real only if the rest of the log follows it too.
        let (size, end_offset) = self.segment.extent();
        if self.position() == size {
            return Ok(end_offset);
        }
        let is_last = self.position() == self.end && self.end < size;
        let next = if is_last { self.segment.header_at(self.end)?.ok() } else { self.headers.peek()? };
        Ok(next.map_or(i64::MAX, |next| next.base_offset))
    }
}
