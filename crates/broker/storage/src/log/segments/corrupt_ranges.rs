//! The corrupt ranges of a log: reads refuse them, and report the signs of further damage.
//! `docs/internals/decisions/repair.md` has the reasons.

use std::ops::Range;
use std::sync::Arc;

use host::DirEntry;
use protocol::Uuid;
use protocol::records::BatchError;

use super::LogSegments;
use super::gaps::BOUNDARY_OFFSETS;
use super::version::LogVersion;
use crate::error::StorageError;
use crate::files::names;
use crate::segment::{CorruptRange, CorruptionScan, Findings, Segment, SegmentError};

/// Known damage.
impl LogSegments {
    /// Returns the offset from which a missing record is a corrupt range.
    pub(crate) fn first_expected_offset(&self) -> i64 {
        if self.is_of_witness() { self.state.epochs_start() } else { self.state.offsets.log_start() }
    }

    pub(crate) fn is_of_witness(&self) -> bool {
        self.state.context.witness_mark.is_set()
    }

    pub(crate) fn damaged(&self) -> impl Iterator<Item = Arc<Segment>> {
        let is_scanned = |segment: &Arc<Segment>| segment.findings().is_some_and(|found| found.is_complete);
        self.all().into_iter().filter(is_scanned).filter(|segment| !self.corrupt_ranges_of(segment).is_empty())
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

    /// Returns the corrupt range before the first segment, if the log starts earlier.
    /// Its first batch can start below the log start offset.
    pub(crate) fn missing_start(&self) -> Option<CorruptRange> {
        let first = self.list.read().first()?.base_offset();
        let missing = self.first_expected_offset()..first;
        let is_corrupt = !missing.is_empty() && !is_wide(&missing) && !self.state.offsets.is_truncating();
        is_corrupt.then_some(CorruptRange { offsets: 0..first, ..CorruptRange::default() })
    }

    /// Fails if an offset is in a corrupt range. A reader would otherwise get damaged records, or skip the missing
    /// ones.
    pub(crate) fn check_whole(&self, offset: i64) -> Result<(), SegmentError> {
        if offset >= self.state.tail.read().start_offset() {
            return Ok(());
        }
        let Some(segment) = self.holding(offset) else {
            return Ok(());
        };

        self.check_end(&segment)?;
        let mut corrupt_ranges = self.missing_start().into_iter().chain(self.corrupt_ranges_of(&segment));
        match corrupt_ranges.find(|range| range.offsets.contains(&offset)) {
            Some(range) => Err(segment.refusal(&range)),
            None => Ok(()),
        }
    }

    /// Fails if records are missing between a segment and the next one. They can include the markers of transactions.
    pub(crate) fn check_continues(&self, segment: &Arc<Segment>) -> Result<(), SegmentError> {
        self.check_end(segment)?;
        match self.corrupt_ranges_of(segment).pop() {
            Some(range) if range.positions.is_empty() => Err(segment.refusal(&range)),
            _ => Ok(()),
        }
    }

    /// Compares the end of a segment with the next segment, once.
    /// A reader would take missing records for a gap from compaction.
    fn check_end(&self, segment: &Arc<Segment>) -> Result<(), SegmentError> {
        // Before its first role, a log does not know whether its topic is compacted.
        let is_served = self.state.status.has_role() && self.state.id.topic_id != Uuid::METADATA_TOPIC_ID;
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

        let mut corrupt_ranges = Vec::new();
        if !offsets.is_empty() {
            corrupt_ranges.push(CorruptRange {
                missing_bytes: segment.missing_bytes(offsets.start),
                offsets,
                positions: size..size,
                ..CorruptRange::default()
            });
        }
        segment.set_findings(Findings { corrupt_ranges, ..Findings::default() });

        if !self.corrupt_ranges_of(segment).is_empty() {
            self.state.context.suspects.add(&self.state.id, segment);
        }
        Ok(())
    }
}

/// Suspected damage.
impl LogSegments {
    /// Asks for a [check](crate::Scan::next_suspect) of the segment with this offset, because a reader has met damage.
    /// Never blocks.
    pub fn suspect(&self, offset: i64) {
        if let Some(segment) = self.holding(offset) {
            self.state.context.suspects.add(&self.state.id, &segment);
        }
    }

    pub(crate) fn suspect_file_of(&self, error: &SegmentError) {
        let SegmentError::Corrupt { path, .. } = error else { return };
        let base_offset = path.file_name().and_then(|name| names::offset_in(name.to_str()?, names::LOG));
        if let Some(offset) = base_offset {
            self.suspect(offset);
        }
    }

    pub(crate) fn suspect_after(&self, error: &SegmentError, segment: &Segment) {
        if error.is_damage() {
            self.state.context.suspects.add(&self.state.id, segment);
        }
    }

    /// Asks for a check of the segment with this offset, and returns the error for its reader.
    pub(crate) fn damage_at(&self, offset: i64, fault: BatchError) -> StorageError {
        self.suspect(offset);
        match self.holding(offset) {
            Some(segment) => {
                let located = segment.locate(offset, segment.size()).ok().flatten();
                segment.corrupt(located.map_or(0, |batch| batch.position), fault).into()
            }
            None => StorageError::Failing(fault.to_string().into()),
        }
    }

    /// Asks for a check of the segments that had corrupt ranges before the start, or that follow missing segments.
    pub(in crate::log) fn suspect_marked(&self, entries: &[DirEntry]) {
        let marked = entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::DAMAGED));
        for offset in marked {
            match self.holding(offset).filter(|segment| segment.base_offset() == offset) {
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
    pub(super) fn remove_mark_of_damage(&self, base_offset: i64) {
        let path = self.partition_dir.path.join(names::of_offset(base_offset, names::DAMAGED));
        let _ = self.partition_dir.disk().remove_file(&path);
    }
}

/// Scans, which turn a suspicion into knowledge.
impl LogSegments {
    /// Returns a scan of the batches that the segment has now, and the version to pass to [`end_scan`](Self::end_scan).
    pub(crate) fn begin_scan(&self, segment: &Segment) -> (CorruptionScan, LogVersion) {
        let locked = self.lock();
        // An open file stays readable after somebody has deleted it.
        if !locked.destage.unsynced.iter().any(|unsynced| std::ptr::eq(&**unsynced, segment)) {
            segment.release_file();
        }

        let offsets = segment.base_offset()..self.end_of(segment);
        let epochs = self.state.expected_epochs(&offsets);
        let scan = CorruptionScan::new(segment.size(), offsets, self.state.offsets.log_start()).with_epochs(epochs);
        (scan, self.version.load())
    }

    /// Stores the findings of a scan. If they are outdated, the segment becomes a suspect instead.
    pub(crate) fn end_scan(&self, segment: &Arc<Segment>, findings: Findings, version: LogVersion) {
        // The cleaner may have skipped a segment that was unreadable for a while.
        // It must see those keys before it removes tombstones.
        let was_damaged = segment.findings().is_some_and(|known| known.has_damaged_bytes()) || segment.awaits_check();
        let is_damaged = findings.has_damaged_bytes();
        let has_healed = was_damaged && !is_damaged;
        if has_healed && self.may_be_compacted() && !self.try_to_clean_again(segment) {
            return self.state.context.suspects.add(&self.state.id, segment);
        }

        let locked = self.lock();
        if !self.contains(segment) || !self.state.status.is_open() {
            return;
        }
        let is_filled = findings.corrupt_ranges.last().is_some_and(|range| range.offsets.end > self.end_of(segment));
        if self.version.load().were_segments_truncated_since(version) || is_filled {
            return self.state.context.suspects.add(&self.state.id, segment);
        }
        segment.set_findings(findings);
        drop(locked);

        if is_damaged || !self.corrupt_ranges_of(segment).is_empty() {
            // The cleaner repeats this before it relies on the mark.
            let _ = segment.mark();
        } else if segment.is_marked() {
            self.remove_mark_of_damage(segment.base_offset());
        }
    }

    /// Lowers the cleaned offset to a segment, and returns whether it could. A running cleaning would raise it again.
    fn try_to_clean_again(&self, segment: &Segment) -> bool {
        if !self.rewrite.try_take() {
            return false;
        }
        let lowered = self.lower_cleaned_offset(segment.base_offset());
        self.rewrite.release();
        lowered.is_ok()
    }
}

/// Only compaction leaves a gap of this width.
fn is_wide(offsets: &Range<i64>) -> bool {
    offsets.end - offsets.start >= BOUNDARY_OFFSETS
}
