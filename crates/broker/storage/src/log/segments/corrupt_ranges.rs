//! The corrupt ranges of a log: reads refuse them, and report the signs of further damage. `docs/decisions/repair.md` has the reasons.

use std::ops::Range;
use std::sync::Arc;

use host::DirEntry;
use protocol::Uuid;

use super::gaps::BOUNDARY_OFFSETS;
use crate::error::StorageError;
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::{evict_pages_from, names};
use crate::log::Log;
use crate::segment::{CorruptRange, CorruptionScan, Findings, Segment, SegmentError};

/// A check of all batches of a segment. The log knows the corrupt ranges when it ends.
pub struct Scan {
    log: Arc<Log>,
    segment: Arc<Segment>,
    /// With the log's number of segment truncations at the first step.
    progress: Option<(CorruptionScan, u64)>,
    is_suspect: bool,
}

impl Scan {
    pub(crate) fn new(log: &Arc<Log>, segment: Arc<Segment>) -> Scan {
        Scan { log: Arc::clone(log), segment, progress: None, is_suspect: false }
    }

    /// Checks a segment in which a reader has met damage.
    pub(crate) fn of_suspect(log: &Arc<Log>, segment: Arc<Segment>) -> Scan {
        Scan { is_suspect: true, ..Scan::new(log, segment) }
    }

    /// Returns the log of the segment.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns the offset in the names of the segment's files.
    pub fn base_offset(&self) -> i64 {
        self.segment.base_offset()
    }

    /// Checks the next few MiB, past the page cache. Returns their size, or 0 at the end. Blocks on disk I/O.
    ///
    /// # Errors
    /// The process has too many open files. An unreadable file is no error, but a corrupt range.
    pub fn step(&mut self) -> Result<u64, StorageError> {
        let Scan { log, segment, progress, is_suspect } = self;
        let (scan, segment_truncations) = progress.get_or_insert_with(|| log.begin_scan(segment));
        let bytes = segment.borrow_file(|| scan.step(segment))?;
        if bytes == 0 {
            let findings = scan.finish(segment);
            // The disk is whole, so the reader may have met a damaged page in the cache.
            if *is_suspect && !findings.has_damaged_bytes() {
                let _ = segment.borrow_file(|| segment.log_file().map(|file| evict_pages_from(&*file, 0)));
            }
            log.end_scan(segment, findings, *segment_truncations);
        }
        Ok(bytes)
    }
}

impl Log {
    /// Returns a check for each segment.
    pub fn scans(self: &Arc<Self>) -> Vec<Scan> {
        self.segments_from(0).into_iter().map(|segment| Scan::new(self, segment)).collect()
    }

    fn begin_scan(&self, segment: &Segment) -> (CorruptionScan, u64) {
        let state = self.destage.lock();
        // An open file stays readable after somebody has deleted it.
        if !state.unsynced.iter().any(|unsynced| std::ptr::eq(&**unsynced, segment)) {
            segment.release_file();
        }
        let offsets = segment.base_offset()..self.end_of(segment);
        let epochs = self.expected_epochs(&offsets);
        (
            CorruptionScan::new(segment.size(), offsets, self.local_log_start_offset()).with_epochs(epochs),
            state.segment_truncations,
        )
    }

    /// Returns the leader epochs that the batches at these offsets must have.
    pub(in crate::log) fn expected_epochs(&self, offsets: &Range<i64>) -> LeaderEpochs {
        // A truncation removes epochs before their batches.
        if self.is_truncating() { LeaderEpochs::default() } else { self.epochs.read().within(offsets) }
    }

    fn end_scan(&self, segment: &Arc<Segment>, findings: Findings, segment_truncations: u64) {
        // The cleaner may have skipped a segment that was unreadable for a while. It must see those keys before it removes tombstones.
        let was_damaged = segment.findings().is_some_and(|known| known.has_damaged_bytes()) || segment.awaits_check();
        let is_damaged = findings.has_damaged_bytes();
        let has_healed = was_damaged && !is_damaged;
        let clean_again = || Ok(self.context.lower_cleaned_offsets([(self.id(), segment.base_offset())])?);
        if has_healed && self.may_be_compacted() && self.rewriting(clean_again).is_err() {
            return self.context.suspects.add(self, segment);
        }
        let state = self.destage.lock();
        if self.position_of(std::slice::from_ref(segment)).is_none() || self.is_deleted() || self.is_closed() {
            return;
        }
        let is_filled = findings.corrupt_ranges.last().is_some_and(|range| range.offsets.end > self.end_of(segment));
        if state.segment_truncations != segment_truncations || is_filled {
            return self.context.suspects.add(self, segment);
        }
        segment.set_findings(findings);
        drop(state);
        if is_damaged || !self.corrupt_ranges_of(segment).is_empty() {
            // The cleaner repeats this before it relies on the mark.
            let _ = segment.mark();
        } else if segment.is_marked() {
            self.remove_mark_of_damage(segment.base_offset());
        }
    }

    /// Returns the offset at which the next segment starts, or else the end of the batches.
    pub(in crate::log) fn end_of(&self, segment: &Segment) -> i64 {
        self.segment_after(segment).map_or_else(|| segment.next_offset(), |next| next.base_offset())
    }

    /// Returns the offset from which a missing record is a corrupt range.
    pub(in crate::log) fn first_expected_offset(&self) -> i64 {
        if self.config.load().is_of_witness { self.history_end() } else { self.local_log_start_offset() }
    }

    /// Returns the offsets whose records are known to be damaged or missing, in ascending order. Can block on disk I/O.
    pub fn corrupt_ranges(&self) -> Vec<Range<i64>> {
        let corrupt_ranges = self.damaged_segments().flat_map(|segment| self.corrupt_ranges_of(&segment));
        let start = self.first_expected_offset();
        self.missing_start()
            .into_iter()
            .chain(corrupt_ranges)
            .map(|range| range.offsets.start.max(start)..range.offsets.end)
            .collect()
    }

    pub(crate) fn damaged_segments(&self) -> impl Iterator<Item = Arc<Segment>> {
        let is_scanned = |segment: &Arc<Segment>| segment.findings().is_some_and(|found| found.is_complete);
        self.segments_from(0)
            .into_iter()
            .filter(is_scanned)
            .filter(|segment| !self.corrupt_ranges_of(segment).is_empty())
    }

    /// Omits deleted records, the history of a witness, and the gaps that compaction can have caused.
    pub(crate) fn corrupt_ranges_of(&self, segment: &Segment) -> Vec<CorruptRange> {
        let Some(found) = segment.findings() else { return Vec::new() };
        let is_gap = |range: &CorruptRange| {
            range.positions.is_empty()
                && range.missing_bytes == 0
                && (found.has_gaps || is_wide(&range.offsets) || self.may_be_compacted())
        };
        let has_records =
            |range: &&CorruptRange| range.offsets.end > range.offsets.start.max(self.first_expected_offset());
        found.corrupt_ranges.iter().filter(has_records).filter(|range| !is_gap(range)).cloned().collect()
    }

    /// Returns the corrupt range before the first segment, if the log starts earlier. Its first batch can start below the log start offset.
    pub(in crate::log) fn missing_start(&self) -> Option<CorruptRange> {
        let first = self.segments.read().first()?.base_offset();
        let missing = self.first_expected_offset()..first;
        let is_corrupt = !missing.is_empty() && !is_wide(&missing) && !self.is_truncating();
        is_corrupt.then_some(CorruptRange { offsets: 0..first, ..CorruptRange::default() })
    }

    /// Fails if an offset is in a corrupt range. A reader would otherwise get damaged records, or skip the missing ones.
    pub(in crate::log) fn check_whole(&self, offset: i64) -> Result<(), SegmentError> {
        let Some(segment) = self.is_below_tail(offset).then(|| self.segment_holding(offset)).flatten() else {
            return Ok(());
        };
        self.check_end(&segment)?;
        let mut corrupt_ranges = self.missing_start().into_iter().chain(self.corrupt_ranges_of(&segment));
        corrupt_ranges
            .find(|range| range.offsets.contains(&offset))
            .map_or(Ok(()), |range| Err(segment.refusal(&range)))
    }

    /// Fails if records are missing between a segment and the next one. They can include the markers of transactions.
    pub(crate) fn check_continues(&self, segment: &Arc<Segment>) -> Result<(), SegmentError> {
        self.check_end(segment)?;
        let missing = self.corrupt_ranges_of(segment).pop().filter(|range| range.positions.is_empty());
        missing.map_or(Ok(()), |range| Err(segment.refusal(&range)))
    }

    /// Compares the end of a segment with the next segment, once. A reader would take missing records for a gap from compaction.
    fn check_end(&self, segment: &Arc<Segment>) -> Result<(), SegmentError> {
        // Before its first role, a log does not know whether its topic is compacted.
        let is_served = self.status.has_role() && self.id.topic_id != Uuid::METADATA_TOPIC_ID;
        if segment.is_writable() || segment.findings().is_some() || !is_served {
            return Ok(());
        }
        let (size, end) = segment.extent();
        let offsets = match segment.borrow_file(|| segment.end_below(end)) {
            Ok(stored_end) => stored_end..end,
            // The read itself reports damage, and handles a file that is being replaced.
            Err(SegmentError::Corrupt { .. }) => end..end,
            Err(SegmentError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        let range = |offsets: Range<i64>| CorruptRange {
            missing_bytes: segment.missing_bytes(offsets.start),
            offsets,
            positions: size..size,
            ..CorruptRange::default()
        };
        let corrupt_ranges = Vec::from_iter((!offsets.is_empty()).then(|| range(offsets)));
        segment.set_findings(Findings { corrupt_ranges, ..Findings::default() });
        if !self.corrupt_ranges_of(segment).is_empty() {
            self.context.suspects.add(self, segment);
        }
        Ok(())
    }

    /// Asks for a [check](crate::LogDir::next_suspect) of the segment with this offset, because a reader has met damage. Never blocks.
    pub fn suspect(&self, offset: i64) {
        self.segment_holding(offset).inspect(|segment| self.context.suspects.add(self, segment));
    }

    pub(in crate::log) fn suspect_file_of(&self, error: &SegmentError) {
        let SegmentError::Corrupt { path, .. } = error else { return };
        let base_offset = path.file_name().and_then(|name| names::offset_in(name.to_str()?, names::LOG));
        base_offset.inspect(|offset| self.suspect(*offset));
    }

    pub(in crate::log) fn suspect_after(&self, error: &SegmentError, segment: &Segment) {
        if error.is_damage() {
            self.context.suspects.add(self, segment);
        }
    }

    /// Asks for a check of the segments that had corrupt ranges before the start, or that follow missing segments.
    pub(in crate::log) fn suspect_marked(&self, entries: &[DirEntry]) {
        let marked = entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::DAMAGED));
        for offset in marked {
            match self.segment_holding(offset).filter(|segment| segment.base_offset() == offset) {
                Some(segment) => segment.doubt_times(),
                None => self.remove_mark_of_damage(offset),
            }
            self.suspect(offset);
        }
        if let Some(range) = self.missing_start() {
            self.suspect(range.offsets.end);
        }
    }

    /// A remaining mark costs only a check.
    pub(in crate::log) fn remove_mark_of_damage(&self, base_offset: i64) {
        let _ = self.partition_dir.disk.remove_file(&self.dir().join(names::of_offset(base_offset, names::DAMAGED)));
    }
}

/// Only compaction leaves a gap of this width.
fn is_wide(offsets: &Range<i64>) -> bool {
    offsets.end - offsets.start >= BOUNDARY_OFFSETS
}
