//! Finds batches and records in a segment.

use std::io;

use bytes::Bytes;
use host::OpenMode;
use protocol::records::{BatchHeader, Checksum, HEADER_BYTES, Record, records, verify};

use super::index::{Entry, Floor, floor_in_file};
use super::neighbors::check_count;
use super::ordered::Ordered;
use super::scan::Headers;
use super::{Segment, SegmentError, TimestampOffset};
use crate::files::names;
use crate::files::offset_index::OffsetEntry;
use crate::files::time_index::TimeEntry;

/// Bytes per read of a skipped batch, whose length can be damaged too.
const SKIPPED_READ_BYTES: usize = 128 * 1024;

/// Checks a batch that a search skips, such as the one before a gap in the offsets.
type SkipCheck = fn(&Segment, LocatedBatch) -> Result<(), SegmentError>;

/// A batch in the log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocatedBatch {
    /// Position of the batch.
    pub position: u64,
    /// Header of the batch.
    pub header: BatchHeader,
}

/// A range of whole batches in the log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentRange {
    /// Position of the first batch.
    pub position: u64,
    /// Size in bytes. At least one batch.
    pub len: usize,
    /// Base offset of the first batch, which can be below the requested offset.
    pub base_offset: i64,
    /// The offset after the last batch, or a later one up to the start of the next batch.
    pub end_offset: i64,
}

/// The end of a range.
struct Stop {
    position: u64,
    /// Base offset of the batch at this position if it was read, or the end of the previous batch if it is damaged.
    next_offset: Option<i64>,
    /// The last offset of that batch, if no previous batch has confirmed its offsets.
    unconfirmed: Option<i64>,
    is_damaged: bool,
}

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundTimestamp {
    /// Timestamp of the record in milliseconds.
    pub timestamp: i64,
    /// Offset of the record.
    pub offset: i64,
    /// Leader epoch of the record.
    pub leader_epoch: i32,
}

impl Segment {
    /// Returns the first batch that ends at or after `offset`. It contains the offset unless compaction removed that
    /// record. Returns `None` if there is no such batch before `end_position`.
    ///
    /// # Errors
    /// `Io` if a file is unreadable. `Corrupt` if the search meets a damaged header.
    /// A missing or wrong index only makes it slower.
    pub fn locate(&self, offset: i64, end_position: u64) -> Result<Option<LocatedBatch>, SegmentError> {
        self.search(offset, end_position, Segment::check_record_count)
    }

    fn check_record_count(&self, batch: LocatedBatch) -> Result<(), SegmentError> {
        check_count(&batch.header).map_err(|fault| self.corrupt(batch.position, fault))
    }

    /// Fails if the offset is in a gap behind a damaged batch, because a lowered last offset imitates a gap.
    pub(crate) fn verify_gap(&self, offset: i64) -> Result<(), SegmentError> {
        self.search(offset, self.size(), Segment::verify_skipped).map(drop)
    }

    /// Verifies the CRC of a batch that a search skips because of its header. No reader would verify it.
    pub(crate) fn verify_skipped(&self, LocatedBatch { position, header }: LocatedBatch) -> Result<(), SegmentError> {
        let mut checksum = Checksum::new(&header);
        let size = header.size_in_bytes();
        for start in (0..size).step_by(SKIPPED_READ_BYTES) {
            checksum.update(&self.read(position + start as u64, SKIPPED_READ_BYTES.min(size - start))?);
        }
        checksum.verify().map_err(|fault| self.corrupt(position, fault))
    }

    /// Verifies the first batch that a truncation at `offset` removes, if it starts earlier.
    /// With a raised last offset, a batch that must remain seems to contain the offset.
    pub(super) fn verify_if_split(&self, batch: LocatedBatch, offset: i64) -> Result<(), SegmentError> {
        if batch.header.base_offset < offset { self.verify_skipped(batch) } else { Ok(()) }
    }

    fn search(&self, offset: i64, end_position: u64, check: SkipCheck) -> Result<Option<LocatedBatch>, SegmentError> {
        let hint = self.offset_floor(|entry| self.offset_of(entry) <= offset)?;
        let located = self.scan_for(hint, end_position, offset, check);

        // The index may be damaged although the log is not. An entry with this very offset excludes a gap.
        let is_wrong = |entry: OffsetEntry| match &located {
            Ok(located) => {
                self.offset_of(&entry) == offset && located.is_none_or(|batch| batch.header.base_offset > offset)
            }
            Err(error) => matches!(error, SegmentError::Corrupt { .. }),
        };
        if hint.is_some_and(is_wrong) {
            return self.scan_for(None, end_position, offset, check);
        }
        located
    }

    /// Returns the leader epoch of the last batch, if it is in memory.
    pub(crate) fn known_last_epoch(&self) -> Option<i32> {
        let state = self.state.read();
        state.last_batch.filter(|last| last.end_position == state.size).map(|last| last.leader_epoch)
    }

    /// Returns the end of the last whole batch below an offset, or the base offset if there is no such batch.
    pub(crate) fn end_below(&self, offset: i64) -> Result<i64, SegmentError> {
        self.search_end_below(offset, |_, _| Ok(()))
    }

    /// Checks the order and the record counts of the headers that a truncation at `offset` reads again.
    pub(crate) fn check_headers_below(&self, offset: i64) -> Result<(), SegmentError> {
        self.search_end_below(offset, Segment::check_record_count).map(drop)
    }

    fn search_end_below(&self, offset: i64, check: SkipCheck) -> Result<i64, SegmentError> {
        let hint = self.offset_floor(|entry| self.offset_of(entry) < offset)?;
        match self.scan_end_below(hint, offset, check) {
            Ok(end_offset) if end_offset > self.base_offset => Ok(end_offset),
            // The index may be damaged although the log is not.
            _ => self.scan_end_below(None, offset, check),
        }
    }

    fn scan_end_below(&self, start: Option<OffsetEntry>, offset: i64, check: SkipCheck) -> Result<i64, SegmentError> {
        let mut batches = Ordered::at_entry(self, start, self.size())?;
        let mut end_offset = self.base_offset;
        while end_offset < offset
            && let Some((position, header)) = batches.next()?
        {
            if header.last_offset() >= offset {
                self.verify_if_split(LocatedBatch { position, header }, offset)?;
                break;
            }
            check(self, LocatedBatch { position, header })?;
            end_offset = header.next_offset();
        }
        Ok(end_offset)
    }

    fn scan_for(
        &self,
        start: Option<OffsetEntry>,
        end: u64,
        offset: i64,
        check: SkipCheck,
    ) -> Result<Option<LocatedBatch>, SegmentError> {
        let [corrupt, _] = self.corrupt_ranges_around(offset);
        // Start behind a corrupt range, because the search could not pass its damaged headers.
        let in_the_way =
            corrupt.filter(|range| start.is_none_or(|entry| u64::from(entry.position) < range.positions.end));
        let mut batches = match in_the_way {
            Some(range) => Ordered::at_batch(self, range.positions.end.min(end), range.offsets.end, end)?,
            None => Ordered::at_entry(self, start, end)?,
        };

        let mut previous = None;
        let mut found = None;
        while let Some((position, header)) = batches.next()? {
            if header.last_offset() >= offset {
                found = Some(LocatedBatch { position, header });
                break;
            }
            previous = Some(LocatedBatch { position, header });
        }

        let gap_end = found.map_or_else(|| self.next_offset(), |batch| batch.header.base_offset);
        if let Some(previous) = previous
            && offset < gap_end
        {
            check(self, previous)?;
        }
        Ok(found)
    }

    /// Returns a range of batches with at most `max_bytes`, starting with the batch that contains `offset`. If
    /// `min_one` is set, the first batch can be larger. Returns `None` if there is nothing to read. The range ends
    /// before a batch with damaged offsets, and a read of that batch fails.
    ///
    /// `limit` is the first offset that the reader cannot see, such as the high watermark.
    /// It is the start of a batch, or after all batches.
    ///
    /// # Errors
    /// Those of [`locate`](Segment::locate), for the first batch and for the batch at `limit`.
    pub fn range(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        limit: i64,
    ) -> Result<Option<SegmentRange>, SegmentError> {
        let truncations = self.resume.truncations();
        // Read both only once, because an append or a truncation can change them during the read.
        let [_, corrupt] = self.corrupt_ranges_around(offset.max(self.base_offset));
        let (size, next_offset) =
            corrupt.map_or_else(|| self.extent(), |range| (range.positions.start, range.offsets.start));
        let Some((position, base_offset)) = self.begin(offset, size)?.filter(|(_, first)| *first < limit) else {
            return Ok(None);
        };

        let hidden = if limit < next_offset { self.locate(limit, size)? } else { None };
        let end_position = hidden.map_or(size, |hidden| hidden.position);
        let stop = self.whole_batches(position, base_offset, max_bytes as u64, end_position)?;
        if let Some(next_offset) = stop.next_offset
            && !stop.is_damaged
        {
            self.resume.note(truncations, next_offset, stop.position);
        }

        if stop.position > position {
            let len = (stop.position - position) as usize;
            let end_offset = stop.next_offset.unwrap_or(limit.min(next_offset));
            return Ok(Some(SegmentRange { position, len, base_offset, end_offset }));
        }

        if !min_one {
            return Ok(None);
        }
        let first = Headers::new(self, position, end_position)?.next()?;
        Ok(first.map(|(_, header)| SegmentRange {
            position,
            len: header.size_in_bytes(),
            base_offset,
            end_offset: header.next_offset(),
        }))
    }

    /// Returns whether one of the [ranges](Segment::range) so far can contain a batch without records.
    pub(crate) fn has_empty_batches(&self) -> bool {
        self.state.read().has_empty_batches
    }

    /// Returns position and base offset of the first batch that ends at or after `offset`.
    pub(super) fn begin(&self, offset: i64, end_position: u64) -> Result<Option<(u64, i64)>, SegmentError> {
        if let Some(position) = self.resume.get(offset)
            && position < end_position
        {
            return Ok(Some((position, offset)));
        }
        let located = self.locate(offset, end_position)?;
        Ok(located.map(|first| (first.position, first.header.base_offset)))
    }

    /// Returns the end of the whole batches that fit into `max_bytes`.
    /// `position` is the start of the batch at `offset`.
    fn whole_batches(
        &self,
        position: u64,
        offset: i64,
        max_bytes: u64,
        end_position: u64,
    ) -> Result<Stop, SegmentError> {
        let limit = position.saturating_add(max_bytes).min(end_position);
        let is_checked = !self.state.read().unchecked.overlaps(&(position..limit));
        if is_checked && limit == end_position {
            return Ok(Stop { position: end_position, next_offset: None, unconfirmed: None, is_damaged: false });
        }

        // A reader of a single batch asks for less than a header. The index cannot shorten its search.
        let uses_index = is_checked && max_bytes >= HEADER_BYTES as u64;
        let hint = if uses_index { self.offset_floor(|entry| u64::from(entry.position) <= limit)? } else { None };
        if let Some(entry) = hint.filter(|entry| u64::from(entry.position) > position) {
            match last_end(Ordered::at_entry(self, Some(entry), end_position)?, limit) {
                // The index may be damaged although the log is not.
                Ok(Stop { is_damaged: true, .. }) | Err(SegmentError::Corrupt { .. }) => {}
                // A later read at a flipped, lower offset would resume at this batch, and skip records.
                Ok(Stop { unconfirmed: Some(last), .. }) if last != self.offset_of(&entry) => {}
                stop => return stop,
            }
        }

        let batches = Ordered::at_batch(self, position, offset, end_position)?;
        if is_checked {
            return last_end(batches, limit);
        }
        let stop = last_end(batches.with_read_ahead(), limit)?;
        let checked_end = if stop.is_damaged { stop.position } else { limit };
        self.state.write().unchecked.remove(&(position..checked_end));
        Ok(stop)
    }

    /// Returns the first record at or after `from_offset` with at least this timestamp.
    ///
    /// # Errors
    /// Those of [`locate`](Segment::locate). Also `Corrupt` if the search passes a damaged batch, or cannot decode a
    /// matching one within `decompressed_bytes_max`.
    pub fn find_timestamp(
        &self,
        timestamp: i64,
        from_offset: i64,
        end_position: u64,
        decompressed_bytes_max: usize,
    ) -> Result<Option<FoundTimestamp>, SegmentError> {
        let Some(start) = self.start_for_time(timestamp, from_offset, end_position)? else {
            return Ok(None);
        };

        let skips_unverified = self.state.read().unverified_times.start < start.position;
        if skips_unverified {
            match self.verify_times(from_offset) {
                // The search can end before that batch.
                Err(SegmentError::Corrupt { position, .. }) if position >= start.position => {}
                verified => verified?,
            }
        }

        let mut headers = Ordered::at_batch(self, start.position, start.header.base_offset, end_position)?;
        while let Some((position, header)) = headers.next()? {
            if header.max_timestamp < timestamp || header.last_offset() < from_offset {
                self.verify_skipped(LocatedBatch { position, header })?;
                continue;
            }

            let wanted = |record: &Record| record.timestamp >= timestamp && record.offset >= from_offset;
            if let Some(record) = self.find_record(position, &header, decompressed_bytes_max, wanted)? {
                let timestamp = record.timestamp;
                let offset = record.offset;
                let leader_epoch = header.partition_leader_epoch;
                return Ok(Some(FoundTimestamp { timestamp, offset, leader_epoch }));
            }
        }
        Ok(None)
    }

    /// Returns a batch to start the search with. No earlier record at or after `from_offset` has at least this
    /// timestamp.
    fn start_for_time(
        &self,
        timestamp: i64,
        from_offset: i64,
        end_position: u64,
    ) -> Result<Option<LocatedBatch>, SegmentError> {
        // An entry with a flipped offset can point at a later batch with the same timestamp.
        // The earlier of two entries is safe.
        if let Some(last) = self.time_floor(|entry| entry.timestamp < timestamp)?
            && let Some(below) = self.time_floor(|entry| entry.timestamp < last.timestamp)?
            && (from_offset + 1..=self.time_offset(&last)).contains(&self.time_offset(&below))
        {
            match self.batch_of(&below, end_position) {
                Ok(None) | Err(SegmentError::Corrupt { .. }) => {}
                located => return located,
            }
        }
        self.locate(from_offset, end_position)
    }

    /// Returns the batch of a time index entry, or `None` if the log contradicts the entry.
    fn batch_of(&self, entry: &TimeEntry, end_position: u64) -> Result<Option<LocatedBatch>, SegmentError> {
        let located = self.locate(self.time_offset(entry), end_position)?;
        Ok(located.filter(|batch| batch.header.max_timestamp == entry.timestamp))
    }

    fn find_record(
        &self,
        position: u64,
        header: &BatchHeader,
        decompressed_bytes_max: usize,
        wanted: impl Fn(&Record) -> bool,
    ) -> Result<Option<Record>, SegmentError> {
        let corrupt = |source| self.corrupt(position, source);
        let batch = self.read(position, header.size_in_bytes())?;
        verify(&batch).map_err(corrupt)?;
        for record in records(&batch, decompressed_bytes_max).map_err(corrupt)? {
            let record = record.map_err(corrupt)?;
            if wanted(&record) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Reads bytes from the log file.
    ///
    /// # Errors
    /// `Io` if the file is unreadable, or ends before the last byte.
    pub fn read(&self, position: u64, len: usize) -> Result<Bytes, SegmentError> {
        let mut bytes = vec![0; len];
        let read = self.log_file()?.read_exact_at(&mut bytes, position);
        read.map_err(|source| self.io_error(names::LOG, source))?;
        Ok(bytes.into())
    }

    /// Returns the largest timestamp, if a record has one. The result is cached.
    ///
    /// # Errors
    /// `Io` if a file is unreadable, and `Corrupt` if a header is damaged. The next call searches again.
    pub fn max_timestamp(&self) -> Result<Option<TimestampOffset>, SegmentError> {
        let (known, size) = {
            let state = self.state.read();
            (state.max_timestamp, state.size)
        };
        if known.is_some() || size == 0 {
            return Ok(known);
        }

        let indexed = match self.time_floor(|_| true)? {
            Some(last) => match self.max_behind(&last, size, size) {
                Err(SegmentError::Corrupt { .. }) => None,
                Ok(None) => {
                    // Only an intact batch proves that the entry is wrong.
                    if let Some(batch) = self.locate(self.time_offset(&last), size)? {
                        self.verify_skipped(batch)?;
                    }
                    None
                }
                max => max?,
            },
            None => None,
        };

        let max = match indexed {
            None => self.scan_max_timestamp(0, size)?,
            indexed => indexed,
        };
        self.state.write().max_timestamp = max;
        Ok(max)
    }

    /// Returns whether a search from this offset on can skip the segment.
    /// Fails if damage can have lowered the largest timestamp.
    pub(crate) fn is_older_than(&self, timestamp: i64, from_offset: i64) -> Result<bool, SegmentError> {
        if self.max_timestamp()?.map_or(-1, |max| max.timestamp) >= timestamp {
            return Ok(false);
        }
        self.verify_times(from_offset)?;
        Ok(true)
    }

    /// Verifies the batches whose headers have determined the largest timestamp, once.
    /// Omits those below the log start offset.
    pub(crate) fn verify_times(&self, from_offset: i64) -> Result<(), SegmentError> {
        let positions = self.state.read().unverified_times.clone();
        if positions.is_empty() {
            return Ok(());
        }

        // Otherwise each search would read up to the damage again.
        if let Some(found) = self.findings().filter(|found| found.has_damaged_bytes()) {
            let mut corrupt_ranges =
                found.corrupt_ranges.iter().filter(|range| range.intact.is_none() && range.offsets.end > from_offset);
            let corrupt = corrupt_ranges
                .find(|range| range.positions.start < positions.end && positions.start < range.positions.end);
            return match corrupt {
                Some(range) => Err(self.refusal(range)),
                None => Ok(()),
            };
        }

        let mut headers = Headers::new(self, positions.start, positions.end.min(self.size()))?;
        while let Some((position, header)) = headers.next()? {
            if header.last_offset() >= from_offset {
                self.verify_skipped(LocatedBatch { position, header })?;
            }
        }
        self.state.write().unverified_times = 0..0;
        Ok(())
    }

    /// Returns the largest timestamp before `position`, given the last time index entry. Also reads the batches after
    /// that entry, because the end of the index can be lost, and retention depends on the result. Returns `None` if the
    /// log contradicts the entry.
    pub(super) fn max_behind(
        &self,
        last: &TimeEntry,
        position: u64,
        end_position: u64,
    ) -> Result<Option<TimestampOffset>, SegmentError> {
        let Some(batch) = self.batch_of(last, end_position)? else { return Ok(None) };
        let behind = self.scan_max_timestamp(batch.position, position)?;
        Ok(behind.filter(|behind| behind.timestamp > last.timestamp).or(Some(self.timestamp_of(last))))
    }

    /// Returns the largest timestamp in milliseconds. Returns the modification time of the file if no record has a
    /// timestamp, like Kafka, or if a batch is damaged.
    pub(crate) fn largest_timestamp(&self) -> Result<i64, SegmentError> {
        match self.max_timestamp() {
            Ok(Some(max)) if max.timestamp >= 0 => self.raise_if_damaged(max.timestamp),
            Err(error) if !matches!(error, SegmentError::Corrupt { .. }) => Err(error),
            // An erasure of all records writes a new file, which must not delay retention.
            Ok(None) if let Ok(Some(timestamp @ 0..)) = self.first_timestamp() => Ok(timestamp),
            _ => self.modified_ms(),
        }
    }

    /// Raises the largest timestamp to the modification time if damage can have lowered it.
    fn raise_if_damaged(&self, timestamp: i64) -> Result<i64, SegmentError> {
        self.borrow_file(|| match self.verify_times(self.base_offset) {
            Err(error) if error.is_damage() => Ok(timestamp.max(self.modified_ms()?)),
            verified => verified.map(|()| timestamp),
        })
    }

    pub(crate) fn modified_ms(&self) -> Result<i64, SegmentError> {
        self.log_file()?.modified_ms().map_err(|source| self.io_error(names::LOG, source))
    }

    /// Returns the largest timestamp of the first batch, if there is one. The result is cached.
    pub(crate) fn first_timestamp(&self) -> Result<Option<i64>, SegmentError> {
        let (known, size) = {
            let state = self.state.read();
            (state.first_timestamp, state.size)
        };
        if known.is_some() || size == 0 {
            return Ok(known);
        }

        let first = Headers::new(self, 0, size)?.next()?.map(|(_, header)| header.max_timestamp);
        self.state.write().first_timestamp = first;
        self.release_file();
        Ok(first)
    }

    /// Returns the last whole batch, if there is one.
    pub(crate) fn last_batch(&self) -> Result<Option<LocatedBatch>, SegmentError> {
        let start = self.offset_floor(|_| true)?.map_or(0, |entry| u64::from(entry.position));
        let mut headers = Headers::new(self, start, self.size())?;
        let mut last = None;
        while let Some((position, header)) = headers.next()? {
            last = Some(LocatedBatch { position, header });
        }
        Ok(last)
    }

    /// Returns the first batch that ends at or after an offset, and verifies its CRC. Uses no index, and accepts gaps.
    pub(crate) fn first_batch_reaching(&self, offset: i64) -> Result<Option<BatchHeader>, SegmentError> {
        let mut headers = Headers::new(self, 0, self.size())?.with_read_ahead();
        while let Some((position, header)) = headers.next()? {
            if header.last_offset() >= offset {
                self.verify_skipped(LocatedBatch { position, header })?;
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    /// Returns the largest timestamp of the batches between two positions.
    fn scan_max_timestamp(&self, start: u64, end: u64) -> Result<Option<TimestampOffset>, SegmentError> {
        let mut headers = Headers::new(self, start, end)?;
        let mut max: Option<TimestampOffset> = None;
        while let Some((_, header)) = headers.next()? {
            if header.records_count > 0 && header.max_timestamp > max.map_or(-1, |max| max.timestamp) {
                max = Some(TimestampOffset { timestamp: header.max_timestamp, offset: header.last_offset() });
            }
        }
        self.state.write().add_unverified_times(start..end);
        Ok(max)
    }

    pub(super) fn offset_of(&self, entry: &OffsetEntry) -> i64 {
        self.base_offset + i64::from(entry.relative_offset)
    }

    /// Converts a time index entry.
    pub(super) fn timestamp_of(&self, entry: &TimeEntry) -> TimestampOffset {
        TimestampOffset { timestamp: entry.timestamp, offset: self.time_offset(entry) }
    }

    fn time_offset(&self, entry: &TimeEntry) -> i64 {
        self.base_offset + i64::from(entry.relative_offset)
    }

    pub(super) fn offset_floor(
        &self,
        holds: impl Fn(&OffsetEntry) -> bool,
    ) -> Result<Option<OffsetEntry>, SegmentError> {
        let floor = self.state.read().offsets.floor(&holds);
        self.floor(names::OFFSET_INDEX, floor, holds)
    }

    pub(super) fn time_floor(&self, holds: impl Fn(&TimeEntry) -> bool) -> Result<Option<TimeEntry>, SegmentError> {
        let floor = self.state.read().times.floor(&holds);
        self.floor(names::TIME_INDEX, floor, holds)
    }

    fn floor<E: Entry>(
        &self,
        suffix: &str,
        floor: Floor<E>,
        holds: impl Fn(&E) -> bool,
    ) -> Result<Option<E>, SegmentError> {
        let count = match floor {
            Floor::Found(entry) => return Ok(Some(entry)),
            Floor::InFile(0) => return Ok(None),
            Floor::InFile(count) => count,
        };
        let searched = match self.open_file(suffix, OpenMode::Read) {
            // Without an index, the search only takes longer.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.and_then(|file| floor_in_file(&*file, count, holds)),
        };
        searched.map_err(|source| self.io_error(suffix, source))
    }
}

/// Returns the end of the last batch that ends at or before `limit`.
/// Stops before a damaged batch, and fails if that is the first one.
fn last_end(mut batches: Ordered<'_>, limit: u64) -> Result<Stop, SegmentError> {
    let mut end_offset = None;
    loop {
        let position = batches.position();
        match batches.next() {
            Ok(Some((_, header))) if batches.position() <= limit => end_offset = Some(header.next_offset()),
            Err(SegmentError::Corrupt { .. }) if end_offset.is_some() => {
                return Ok(Stop { position, next_offset: end_offset, unconfirmed: None, is_damaged: true });
            }
            beyond => {
                let beyond = beyond?.map(|(_, header)| header);
                let next_offset = beyond.map(|header| header.base_offset);
                let unconfirmed = if end_offset.is_none() { beyond.map(|header| header.last_offset()) } else { None };
                return Ok(Stop { position, next_offset, unconfirmed, is_damaged: false });
            }
        }
    }
}
