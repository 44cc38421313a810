//! Finds the corrupt ranges of a segment, whose batches are damaged or missing.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::records::{BatchError, BatchHeader, HEADER_BYTES};

use super::neighbors::check_within;
use super::scan::VerifiedBatches;
use super::{Segment, SegmentError};
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::{is_failure, names};

/// A scan returns to its caller after about this many bytes.
const STEP_BYTES: u64 = 4 << 20;
/// After a failed read, a scan continues about this far behind it.
const UNREADABLE_BYTES: usize = 1 << 20;

/// The damaged or missing batches between two valid ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CorruptRange {
    pub(crate) offsets: Range<i64>,
    /// The damaged bytes in the log file. Empty if the end of the file, or the next segment, is missing.
    pub(crate) positions: Range<u64>,
    /// The checksum in the first header, if that is readable.
    pub(crate) crc: Option<u32>,
    /// The bytes that the end of the file has lost, as far as the other files of the segment prove it.
    pub(crate) missing_bytes: u64,
    /// The only batch of the range, if just its leader epoch is in doubt.
    pub(crate) intact: Option<(BatchHeader, Bytes)>,
}

/// The result of a check of a segment.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// In the order of the file.
    pub(crate) corrupt_ranges: Vec<CorruptRange>,
    /// Whether valid batches skip offsets, which only compaction causes.
    pub(crate) has_gaps: bool,
    /// Whether adjacent batches share an epoch that the log does not list for them.
    /// That is no damage: a later leader had a lower epoch.
    pub(crate) has_unlisted_epochs: bool,
    /// Whether the check has read all batches. Otherwise it has only compared the last batch with the next segment.
    pub(crate) is_complete: bool,
}

impl Findings {
    /// Returns whether a corrupt range is more than a missing end.
    pub(crate) fn has_damaged_bytes(&self) -> bool {
        self.corrupt_ranges.iter().any(|range| !range.positions.is_empty())
    }
}

/// A check of the checksums, offsets and leader epochs of all batches, which can pause.
pub(crate) struct CorruptionScan {
    positions: Range<u64>,
    /// The offsets after the last valid batch.
    offsets: Range<i64>,
    log_start: i64,
    epochs: LeaderEpochs,
    /// Whether the position results from a search after the last corrupt range. A record's value can imitate batches,
    /// so they count only if they lead to an index entry or to the end.
    is_guessed: bool,
    findings: Findings,
}

impl CorruptionScan {
    /// Expects these offsets in the first `size` bytes.
    pub(crate) fn new(size: u64, offsets: Range<i64>, log_start: i64) -> CorruptionScan {
        let findings = Findings { is_complete: true, ..Findings::default() };
        CorruptionScan {
            positions: 0..size,
            offsets,
            log_start,
            epochs: LeaderEpochs::default(),
            is_guessed: false,
            findings,
        }
    }

    /// Also expects these leader epochs.
    pub(crate) fn with_epochs(self, epochs: LeaderEpochs) -> CorruptionScan {
        CorruptionScan { epochs, ..self }
    }

    /// Continues, and returns the number of checked bytes, or 0 at the end.
    /// Bytes that are unreadable twice are a corrupt range.
    pub(crate) fn step(&mut self, segment: &Segment) -> Result<u64, SegmentError> {
        let start = self.positions.start;
        match self.read(segment).or_else(|_| self.read(segment)) {
            Err(error) if error.is_damage() => self.add_corrupt_bytes(self.next_indexed(segment), None),
            read => read?,
        }
        Ok(self.positions.start - start)
    }

    fn next_indexed(&self, segment: &Segment) -> u64 {
        let Range { start, end } = self.positions;
        let floor = |limit| segment.offset_floor(|entry| u64::from(entry.position) <= limit).ok().flatten();
        let mut positions =
            (start..end).step_by(UNREADABLE_BYTES).filter_map(floor).map(|entry| u64::from(entry.position));
        positions.find(|position| *position > start).unwrap_or(end)
    }

    pub(crate) fn finish(&mut self, segment: &Segment) -> Findings {
        if self.open_range().is_none() && !self.offsets.is_empty() {
            self.is_guessed = false;
            self.add_corrupt_bytes(self.positions.end, None);
        }

        if let Some(last) = self.open_range() {
            last.missing_bytes = segment.missing_bytes(last.offsets.start);
        }
        std::mem::take(&mut self.findings)
    }

    fn read(&mut self, segment: &Segment) -> Result<(), SegmentError> {
        let Range { start, end } = self.positions;
        if start == end {
            return Ok(());
        }

        let mut batches = VerifiedBatches::uncached(segment, start, end)?;
        while self.positions.start < end.min(start + STEP_BYTES) {
            let position = self.positions.start;
            self.is_guessed = self.is_guessed && !segment.is_indexed(position)?;
            let Some(Ok((header, bytes))) = batches.next_bounded()? else {
                self.skip_damage(&mut batches)?;
                continue;
            };

            let checks_epoch = !self.is_guessed && !self.findings.has_unlisted_epochs;
            let is_doubted = checks_epoch && self.epochs.contradict(&header);
            let doubted = if is_doubted { Some(Bytes::copy_from_slice(bytes)) } else { None };
            match (self.fits(&header, &mut batches)?, doubted) {
                (true, None) => self.add_batch(header, batches.position()),
                (true, Some(batch)) => self.add_doubted(header, batch),
                (false, _) => self.add_corrupt_bytes(batches.position(), Some(header.crc)),
            }
        }
        Ok(())
    }

    /// The checksum does not cover the offsets. A gap is real only if the next batch follows it too.
    fn fits(&self, header: &BatchHeader, batches: &mut VerifiedBatches<'_>) -> Result<bool, SegmentError> {
        let [next] =
            if header.base_offset > self.offsets.start { batches.valid_at(batches.position())? } else { [None] };
        let end = next.map_or(i64::MAX, |next| next.base_offset).min(self.offsets.end);
        Ok(check_within(header, self.offsets.start..end).is_ok())
    }

    fn add_batch(&mut self, header: BatchHeader, end_position: u64) {
        let Range { start, end } = self.offsets;
        match self.open_range() {
            // A compressed message of an old format does not show where it starts.
            Some(range) if header.following(start) != header => {
                range.offsets.end = header.next_offset().min(end);
                range.positions.end = end_position;
            }
            Some(range) => range.offsets.end = header.base_offset,
            None => self.findings.has_gaps |= header.following(start).base_offset > start.max(self.log_start),
        }
        self.positions.start = end_position;
        self.offsets.start = header.next_offset();
    }

    /// Gives a batch with an unexpected leader epoch a separate corrupt range, unless the previous batch has that
    /// epoch too.
    fn add_doubted(&mut self, header: BatchHeader, batch: Bytes) {
        let start = if self.open_range().is_some() { header.base_offset } else { self.offsets.start };
        let positions = self.positions.start..self.positions.start + batch.len() as u64;
        self.add_batch(header, positions.end);

        let shares_epoch = |range: &mut CorruptRange| {
            let epoch = range.intact.as_ref().map(|(previous, _)| previous.partition_leader_epoch);
            range.positions.end == positions.start && epoch == Some(header.partition_leader_epoch)
        };
        self.findings.has_unlisted_epochs = self.findings.corrupt_ranges.pop_if(shares_epoch).is_some();
        if !self.findings.has_unlisted_epochs {
            let offsets = start..header.next_offset();
            let intact = Some((header, batch));
            self.findings.corrupt_ranges.push(CorruptRange {
                offsets,
                positions,
                crc: Some(header.crc),
                missing_bytes: 0,
                intact,
            });
        }
    }

    fn skip_damage(&mut self, batches: &mut VerifiedBatches<'_>) -> Result<(), SegmentError> {
        let header = BatchHeader::parse(batches.bytes(HEADER_BYTES)?).ok();
        let lacks_length = match header {
            Some(header) => batches.precedes_false_header(&header)?,
            None => true,
        };
        let is_guessed = lacks_length || batches.skip_damaged(self.offsets.end)?.is_none();
        if is_guessed {
            batches.seek_header()?;
        }

        self.add_corrupt_bytes(batches.position(), header.map(|header| header.crc));
        self.is_guessed |= is_guessed;
        Ok(())
    }

    /// Adds the bytes up to a position to a corrupt range, which has all remaining offsets until a valid batch follows.
    fn add_corrupt_bytes(&mut self, end_position: u64, crc: Option<u32>) {
        let continues = self.is_guessed || self.open_range().is_some();
        let new = CorruptRange {
            offsets: self.offsets.clone(),
            positions: self.positions.clone(),
            crc,
            ..CorruptRange::default()
        };
        let continued = if continues { self.findings.corrupt_ranges.pop() } else { None };
        let mut range = continued.unwrap_or(new);

        range.offsets.end = self.offsets.end;
        range.positions.end = end_position;
        self.offsets.start = range.offsets.start;
        self.positions.start = end_position;
        self.findings.corrupt_ranges.push(range);
    }

    /// Returns the last corrupt range if no valid batch has followed it yet.
    fn open_range(&mut self) -> Option<&mut CorruptRange> {
        self.findings.corrupt_ranges.last_mut().filter(|range| range.offsets.start == self.offsets.start)
    }
}

impl SegmentError {
    /// Whether the file is damaged, unreadable, missing or too short.
    /// A lack of memory or of file descriptors proves nothing.
    pub(crate) fn is_damage(&self) -> bool {
        let SegmentError::Io { source, .. } = self else { return matches!(self, SegmentError::Corrupt { .. }) };
        let is_missing = matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof);
        is_missing || (is_failure(source) && source.kind() != io::ErrorKind::OutOfMemory)
    }
}

impl Segment {
    /// Returns the result of the last check, unless the segment was truncated since.
    pub(crate) fn findings(&self) -> Option<Arc<Findings>> {
        self.state.read().findings.clone()
    }

    /// Stores the result of a check. An incomplete one replaces no other.
    pub(crate) fn set_findings(&self, findings: Findings) {
        let known = &mut self.state.write().findings;
        if findings.is_complete || known.is_none() {
            *known = Some(Arc::new(findings));
        }
    }

    /// Returns whether the segment was damaged, also before the start, and no check has found it whole since.
    pub(crate) fn is_marked(&self) -> bool {
        self.partition_dir.disk().exists(&self.path(names::DAMAGED))
    }

    /// Returns whether only the mark knows of damage.
    pub(crate) fn awaits_check(&self) -> bool {
        self.findings().is_none_or(|found| !found.is_complete) && self.is_marked()
    }

    /// Stores the mark of damage. It is on disk when this returns.
    pub(crate) fn mark(&self) -> Result<(), SegmentError> {
        let dir = &self.partition_dir;
        let created = dir.disk().open(&self.path(names::DAMAGED), host::OpenMode::ReadWrite);
        created.and_then(|_| dir.disk().sync_dir(&dir.path)).map_err(|source| self.io_error(names::DAMAGED, source))
    }

    /// Notes that the time index can come from a damaged header.
    pub(crate) fn doubt_times(&self) {
        let mut state = self.state.write();
        state.unverified_times = 0..state.size;
    }

    /// Ends an inactive segment at the new segment that fills its only corrupt range.
    pub(crate) fn end_at(&self, offset: i64) {
        let mut state = self.state.write();
        state.next_offset = offset;
        state.findings = Some(Arc::default());
    }

    /// Returns whether the record at an offset is in damaged bytes, also below the log start offset.
    pub(crate) fn has_damaged_bytes(&self, offset: i64) -> bool {
        let has_record = |range: &CorruptRange| !range.positions.is_empty() && range.offsets.contains(&offset);
        self.findings().is_some_and(|found| found.corrupt_ranges.iter().any(has_record))
    }

    /// Returns the corrupt ranges with damaged bytes that come last before an offset, and first after it.
    /// Reads stay between them.
    pub(super) fn corrupt_ranges_around(&self, offset: i64) -> [Option<CorruptRange>; 2] {
        let state = self.state.read();
        let mut corrupt_ranges =
            state.findings.iter().flat_map(|found| &found.corrupt_ranges).filter(|range| !range.positions.is_empty());
        let before = corrupt_ranges.clone().rfind(|range| range.offsets.end <= offset);
        [before.cloned(), corrupt_ranges.find(|range| range.offsets.start > offset).cloned()]
    }

    /// Passes the batches between two positions to `on_batch`. Fails at a damaged batch. Bypasses the page cache.
    pub(crate) fn for_each_verified<E: From<SegmentError>>(
        &self,
        Range { start, end }: Range<u64>,
        mut on_batch: impl FnMut(&BatchHeader, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        if start >= end {
            return Ok(());
        }

        let mut batches = VerifiedBatches::uncached(self, start, end)?;
        let mut position = start;
        while let Some(batch) = batches.next_bounded()? {
            let (header, bytes) = batch.map_err(|fault| self.corrupt(position, fault))?;
            on_batch(&header, bytes)?;
            position += bytes.len() as u64;
        }
        Ok(())
    }

    /// Fails if the first batch is in a corrupt range.
    pub(crate) fn check_start(&self) -> Result<(), SegmentError> {
        let first = self.findings().and_then(|found| found.corrupt_ranges.first().cloned());
        match first {
            Some(range) if range.positions.contains(&0) => Err(self.refusal(&range)),
            _ => Ok(()),
        }
    }

    /// Returns the error for a read of a corrupt range.
    pub(crate) fn refusal(&self, range: &CorruptRange) -> SegmentError {
        self.corrupt(range.positions.start, BatchError::InvalidRecord("the records are damaged or missing"))
    }

    /// Returns by how much the log file was shortened, if its batches end at this offset. The checksum file of the
    /// transaction index has the former size. An index must confirm it, because Apache Kafka leaves that file behind
    /// when it compacts the segment.
    pub(crate) fn missing_bytes(&self, end_offset: i64) -> u64 {
        let missing_bytes = self.size_at_checksum().unwrap_or(0).saturating_sub(self.size());
        if missing_bytes == 0 {
            return 0;
        }

        let by_offset = self.offset_floor(|_| true).ok().flatten().map(|entry| self.offset_of(&entry));
        let by_time = self.time_floor(|_| true).ok().flatten().map(|entry| self.timestamp_of(&entry).offset);
        let last_indexed = by_offset.max(by_time).max(self.last_stored_abort());
        if last_indexed >= Some(end_offset) { missing_bytes } else { 0 }
    }

    fn is_indexed(&self, position: u64) -> Result<bool, SegmentError> {
        let entry = self.offset_floor(|entry| u64::from(entry.position) <= position)?;
        Ok(entry.is_some_and(|entry| u64::from(entry.position) == position))
    }
}
