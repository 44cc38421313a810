//! Finds batches in the segment files.

use std::sync::Arc;
use std::time::Duration;

use protocol::records::{BatchHeader, verify};

use super::LogSegments;
use crate::error::StorageError;
use crate::files::leader_epochs::LeaderEpochs;
use crate::log::{ReadRequest, SliceData};
use crate::segment::{BatchChecker, Pages, Segment, SegmentError, SegmentRange};

impl LogSegments {
    /// Finds the range in a segment file. Returns `None` if no segment has a batch at or after the offset.
    pub(in crate::log) fn read_file(
        &self,
        request: &ReadRequest,
        limit: i64,
    ) -> Result<Option<SliceData>, StorageError> {
        let mut segment = self.holding(request.offset);
        while let Some(current) = segment {
            let found = self.find_range(&current, request, limit);
            if let Some((range, pages)) = found.inspect_err(|error| self.suspect_after(error, &current))? {
                let SegmentRange { position, len, base_offset, end_offset } = range;
                let offsets = base_offset..end_offset;
                let is_unlisted = current.findings().is_some_and(|found| found.has_unlisted_epochs);
                let epochs = if is_unlisted { LeaderEpochs::default() } else { self.state.expected_epochs(&offsets) };
                let checker = BatchChecker::new(len, offsets, epochs);
                let check = self.state.context.suspects.watch(&self.state.id, &current, checker);

                let file = Arc::clone(&pages.file);
                let may_have_empty_batches = current.has_empty_batches();
                return Ok(Some(SliceData::File {
                    file,
                    position,
                    len,
                    base_offset,
                    end_offset,
                    may_have_empty_batches,
                    pages,
                    check,
                }));
            }

            // The segment has the next batch, but this read cannot return it. A later segment would skip it.
            if current.locate(request.offset, current.size())?.is_some() {
                return Ok(Some(SliceData::Empty));
            }

            if current.base_offset() > request.offset {
                self.check_continues(&current)?;
            }
            segment = self.after(&current);
            if let Some(next) = &segment {
                next.check_start()?;
            }
        }
        Ok(None)
    }

    fn find_range(
        &self,
        segment: &Arc<Segment>,
        request: &ReadRequest,
        limit: i64,
    ) -> Result<Option<(SegmentRange, Pages)>, SegmentError> {
        let cold_reads = Arc::clone(&self.state.context.cold_reads);
        let begun = cold_reads.clock.monotonic();
        let mut pages =
            Pages { segment: Arc::clone(segment), file: segment.log_file()?, cold_reads, search_time: Duration::ZERO };
        pages.load_unchecked(request.offset, request.max_bytes);
        let range = segment.range(request.offset, request.max_bytes, request.min_one_batch, limit);
        pages.search_time = pages.cold_reads.clock.monotonic().saturating_sub(begun);

        let range = range.inspect_err(|error| pages.evict_damaged(error))?;
        Ok(range.map(|range| (range, pages)))
    }

    pub(in crate::log) fn verify_gap(&self, offset: i64) -> Result<(), SegmentError> {
        let Some(segment) = self.holding(offset) else { return Ok(()) };
        segment.verify_gap(offset).inspect_err(|error| self.suspect_after(error, &segment))
    }

    pub(in crate::log) fn end_below(&self, offset: i64) -> Result<i64, StorageError> {
        let segments = self.all();
        let mut end_offset = offset;
        for segment in segments.iter().rev().filter(|segment| segment.base_offset() <= offset) {
            end_offset = segment.end_below(offset)?;
            if end_offset > segment.base_offset() || end_offset <= self.state.offsets.log_start() {
                break;
            }
        }
        Ok(end_offset)
    }

    /// Returns the first batch in the segments that ends at or after an offset, and whether its segment is inactive.
    pub(in crate::log) fn stored_batch(&self, offset: i64) -> Result<Option<(BatchHeader, bool)>, StorageError> {
        let mut segment = self.holding(offset);
        while let Some(current) = segment {
            let next = self.after(&current);
            if let Some(located) = current.locate(offset, current.size())? {
                return Ok(Some((located.header, next.is_some())));
            }
            segment = next;
        }
        Ok(None)
    }

    /// Like [`stored_batch`](Self::stored_batch), but searches only one segment, and omits a batch with a wrong
    /// checksum.
    pub(in crate::log) fn valid_batch(&self, offset: i64) -> Result<Option<(BatchHeader, bool)>, StorageError> {
        let Some(segment) = self.holding(offset) else { return Ok(None) };
        let Some(located) = segment.locate(offset, segment.size())? else { return Ok(None) };
        let batch = segment.read(located.position, located.header.size_in_bytes())?;
        if verify(&batch).is_err() {
            return Ok(None);
        }

        let is_inactive = self.after(&segment).is_some();
        Ok(Some((located.header, is_inactive)))
    }
}
