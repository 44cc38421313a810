//! Replaces a damaged segment with one that has the batches of other replicas in its corrupt ranges.
//!
//! A [`Scan`] finds the damage. The new segment enters the log through a [`SegmentRewrite`], so
//! a crash leaves either the old segment or the new one.

mod patch;
mod response;
mod scan;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::records::{BatchError, BatchHeader, read_end_txn};

pub use response::RepairResponse;
pub use scan::Scan;

use crate::error::StorageError;
use crate::files::names;
use crate::files::transaction_index::AbortedTransaction;
use crate::log::{Log, LogVersion, RepairPlace, Replacement};
use crate::log_dir::LogDir;
use crate::rewrite::{Output, RewriteError, SegmentRewrite};
use crate::segment::{CorruptRange, Segment};
use patch::Patch;

/// A repair collects about this many bytes in memory.
/// A larger corrupt range at the end of a segment takes several repairs.
const PATCH_BYTES_MAX: u64 = 64 << 20;

/// The repair of a segment. [Add](Repair::add_response) the [wanted](Repair::wanted) records of the other replicas, and
/// then [apply](Repair::apply) it.
pub struct Repair {
    log: Arc<Log>,
    /// `None` for the corrupt range before the first segment.
    segment: Option<Arc<Segment>>,
    patches: Vec<Patch>,
    is_compacted: bool,
    /// A witness also takes compacted batches. It removes no tombstone, and neither does a broker while another one is
    /// out of sync.
    is_of_witness: bool,
    /// Whether the corrupt range is before the first segment, and no replica has damaged bytes of its first records.
    may_be_deleted: bool,
    /// Whether the corrupt range is before the first segment, and the log may have missed the aborts of its records.
    may_lack_aborts: bool,
    /// Whether an operator has given up offsets of these corrupt ranges.
    accepts_loss: bool,
    version: LogVersion,
}

/// The losses that an operator has accepted for a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcceptedLoss {
    /// The offsets that may stay without records.
    pub offsets: Vec<Range<i64>>,
    /// The first offset of each corrupt range that may take other batches than its original ones.
    pub mixed_ranges: Vec<i64>,
}

/// The result of [`Repair::apply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// The log has the new segment. If that lacks a part of a corrupt range, this stray directory has the damaged
    /// bytes.
    Done(Option<PathBuf>),
    /// The log is busy or has changed, so a new repair must follow.
    Postponed,
}

impl Repair {
    /// Returns a repair for each segment with [corrupt ranges](Log::corrupt_ranges). Can block on disk I/O.
    pub fn all(log: &Arc<Log>) -> Vec<Repair> {
        let version = log.segments().version();
        let segments = log.segments();
        let at_start = segments.missing_start().map(|range| Repair::new(log, vec![range], None, version));
        let of_segment =
            |segment: Arc<Segment>| Repair::new(log, segments.corrupt_ranges_of(&segment), Some(segment), version);
        at_start.into_iter().chain(segments.damaged().map(of_segment)).collect()
    }

    fn new(log: &Arc<Log>, ranges: Vec<CorruptRange>, segment: Option<Arc<Segment>>, version: LogVersion) -> Repair {
        let segments = log.segments();
        let is_of_witness = segments.is_of_witness();
        let has_gaps = segment.as_ref().and_then(|segment| segment.findings()).is_some_and(|found| found.has_gaps);
        let is_compacted = !is_of_witness && (segments.may_be_compacted() || has_gaps);
        // A broker would adopt a higher log start offset of the witness, and delete the history.
        let may_be_deleted = segment.is_none() && !is_of_witness;

        Repair {
            log: Arc::clone(log),
            segment,
            patches: ranges.into_iter().map(|range| Patch::new(range, segments.first_expected_offset())).collect(),
            is_compacted,
            is_of_witness,
            may_be_deleted,
            may_lack_aborts: may_be_deleted && !is_compacted && segments.has_lost_first_snapshot(),
            accepts_loss: false,
            version,
        }
    }

    /// Returns the next offset to ask the other replicas for, or `None` if the repair takes no more.
    pub fn wanted(&self) -> Option<i64> {
        let has_room = self.patches.iter().map(Patch::size_bytes).sum::<u64>() < PATCH_BYTES_MAX;
        if !has_room {
            return None;
        }
        self.patches.iter().find(|patch| !patch.wanted.is_empty()).map(|patch| patch.wanted.start)
    }

    /// Returns whether the [wanted](Repair::wanted) batch is intact, except for its leader epoch. It is never lost.
    pub fn wants_only_epoch(&self) -> bool {
        self.patches.iter().find(|patch| !patch.wanted.is_empty()).is_some_and(|patch| patch.range.intact.is_some())
    }

    /// Takes what fits of a replica's answer for the [wanted](Repair::wanted) offset. Returns the offset below which
    /// that replica has nothing more. The leader epochs prove that a batch belongs to this log. So does a committed
    /// offset, if both replicas `are_in_sync`.
    pub fn add_response(&mut self, response: &RepairResponse, are_in_sync: bool) -> i64 {
        let belongs = |header: &BatchHeader, range_end: i64| {
            // A list that was rebuilt from the batches begins an epoch only after the corrupt range that hides its
            // first batch.
            let listed = [header.last_offset(), range_end].map(|offset| self.log.listed_epoch(offset));
            listed.contains(&Some(header.partition_leader_epoch))
                || (are_in_sync && header.next_offset() <= self.log.high_watermark())
        };

        match (response, self.patches.iter_mut().find(|patch| !patch.wanted.is_empty())) {
            (RepairResponse::Batches(records), Some(patch)) => {
                let range_end = patch.range.offsets.end;
                patch.take(records, self.is_compacted || self.is_of_witness, |header| belongs(header, range_end))
            }
            (RepairResponse::Batches(_), None) => i64::MIN,
            (RepairResponse::LacksBelow(offset), _) => *offset,
            (RepairResponse::DamagedBelow(offset), patch) => {
                self.may_be_deleted &= patch.is_none_or(|patch| !patch.batches.is_empty());
                *offset
            }
        }
    }

    /// Notes that no replica has the records from the [wanted](Repair::wanted) offset up to this one.
    pub fn lose_below(&mut self, offset: i64) {
        if let Some(patch) = self.patches.iter_mut().find(|patch| !patch.wanted.is_empty()) {
            patch.lose_below(offset);
        }
    }

    /// Returns the offsets that [`apply`](Repair::apply) would give up.
    pub fn lost(&self) -> Vec<Range<i64>> {
        if self.new_log_start().is_some() {
            return Vec::new();
        }
        self.patches.iter().flat_map(|patch| patch.lost.clone()).collect()
    }

    /// Notes the losses that an operator has accepted. Returns whether they include all [lost](Repair::lost) offsets.
    pub fn accept_loss(&mut self, accepted: &AcceptedLoss) -> bool {
        let contains = |outer: &Range<i64>, inner: &Range<i64>| outer.start <= inner.start && inner.end <= outer.end;
        let are_all = self.lost().iter().all(|lost| accepted.offsets.iter().any(|it| contains(it, lost)));

        let is_accepted = |range: &Range<i64>| {
            accepted.offsets.iter().any(|it| contains(range, it))
                || accepted.mixed_ranges.iter().any(|start| (range.start..=range.end).contains(start))
        };
        self.accepts_loss = are_all && self.patches.iter().any(|patch| is_accepted(&patch.range.offsets));
        are_all
    }

    /// Returns whether only a new copy of the whole log can fill the corrupt ranges: they are too large, compaction
    /// has made the replicas differ, or the log may have missed the aborts of their records.
    pub fn needs_new_copy(&self) -> bool {
        let is_certain = |patch: &Patch| !self.is_compacted || self.accepts_loss || patch.original_batches().is_some();
        let trusts_aborts = !self.may_lack_aborts || self.accepts_loss;
        let can_patch = self.is_filled() && self.patches.iter().all(is_certain) && trusts_aborts;
        self.new_log_start().is_none() && !can_patch
    }

    /// Returns whether each corrupt range fits into this repair, or can continue in the next one.
    pub fn is_filled(&self) -> bool {
        let is_last =
            |patch: &Patch| self.segment.iter().all(|segment| self.log.segments().end_of(segment) == patch.wanted.end);
        self.patches.iter().all(|patch| patch.wanted.is_empty() || (is_last(patch) && !self.is_compacted))
    }

    /// If no replica has the first records, retention has deleted them, and a crash has lost the new log start offset.
    fn new_log_start(&self) -> Option<i64> {
        if !self.may_be_deleted {
            return None;
        }

        let patch = self.patches.first()?;
        let first = patch.batches.first().map_or(patch.wanted.start, |(header, _)| header.base_offset);
        match patch.lost.first() {
            Some(lost) if lost.end <= first => Some(lost.end),
            _ => patch.batches.is_empty().then_some(first),
        }
    }

    /// Writes the new segment, and puts it into the log. The [lost](Repair::lost) offsets stay without records.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or new damage. The log then keeps its segment.
    ///
    /// # Panics
    /// If the repair still [wants](Repair::wanted) records.
    pub fn apply(mut self, dir: &LogDir) -> Result<RepairOutcome, StorageError> {
        assert!(self.wanted().is_none(), "a repair is applied after the other replicas have answered");
        let log = Arc::clone(&self.log);
        let done = SegmentRewrite::run_or_postpone(dir, &log, self.version, |rewrite| self.rewrite(dir, rewrite))?;
        Ok(done.map_or(RepairOutcome::Postponed, RepairOutcome::Done))
    }

    fn rewrite(&mut self, dir: &LogDir, rewrite: &SegmentRewrite<'_>) -> Result<Option<PathBuf>, RewriteError> {
        rewrite.check_current()?;
        if self.needs_new_copy() {
            return Err(RewriteError::Canceled);
        }
        if let Some(offset) = self.new_log_start() {
            self.log.advance_log_start(offset)?;
            return Ok(None);
        }

        if let Some(segment) = &self.segment {
            self.log.segments().restore_name(segment)?;
            rewrite.make_replaceable(segment)?;
        }

        // A whole segment before a missing one stays, and the missing batches get a segment of their own.
        let original = self.segment.clone().filter(|segment| {
            segment.size() == 0
                || self.patches.iter().any(|patch| !patch.range.positions.is_empty() || patch.range.missing_bytes > 0)
        });
        let aborted = match &original {
            Some(original) => original.aborted_before_damage().ok().flatten(),
            None => Some(Vec::new()),
        };

        for patch in &self.patches {
            self.log.segments().adopt_epochs(&patch.received_epochs(), patch.range.offsets.end, self.version)?;
        }
        self.complete_patches(aborted.as_deref().unwrap_or_default());
        self.erase_in_patches().map_err(|fault| StorageError::Failing(fault.to_string().into()))?;

        let first = self.batches().next().map(|(header, _)| header.base_offset);
        let base_offset = original.as_ref().map(|it| it.base_offset()).or(first).ok_or(RewriteError::Canceled)?;
        let size_bytes = original.iter().map(|it| it.size()).chain(self.patches.iter().map(Patch::size_bytes)).sum();
        dir.check_room_for_copy(self.log.dir(), size_bytes)?;

        let (new, saved) = rewrite.write(base_offset, |output| {
            let merged = self.merge(rewrite, original.as_deref(), output);
            self.keep_index(output.segment(), aborted);
            merged?;

            let saved = self.save_damaged_bytes(dir)?;
            // The cleaner has not seen the keys of the corrupt ranges. Only therefore has it kept the later tombstones.
            self.log.segments().lower_cleaned_offset(base_offset)?;
            Ok(saved)
        })?;

        rewrite.commit(&new, &self.replacement(original.is_some()))?;
        Ok(saved)
    }

    fn replacement(&self, replaces_segment: bool) -> Replacement<'_> {
        let place = match &self.segment {
            Some(segment) if replaces_segment => RepairPlace::InsteadOf(segment),
            Some(segment) => RepairPlace::After(segment),
            None => RepairPlace::AtStart(&self.patches[0].range),
        };
        let unfilled = self.patches.iter().map(|patch| patch.wanted.clone()).filter(|wanted| !wanted.is_empty());
        Replacement::Repaired { place, unfilled: unfilled.collect() }
    }

    fn complete_patches(&mut self, aborted: &[AbortedTransaction]) {
        let producers = self.log.producers();
        for patch in &mut self.patches {
            if self.is_compacted
                && let Some(original) = patch.original_batches()
            {
                patch.batches = original.to_vec();
            }
            patch.fill_lost(&self.log.leader_epochs(), aborted, &producers);
            if self.is_of_witness {
                patch.fill_end(&self.log.leader_epochs());
            }
            patch.correct_epochs(&self.log.leader_epochs());
        }
    }

    /// The other replica may not know an erasure yet.
    fn erase_in_patches(&mut self) -> Result<(), BatchError> {
        for (header, batch) in self.patches.iter_mut().flat_map(|patch| &mut patch.batches) {
            *batch = self.log.without_erased(batch.clone())?;
            *header = BatchHeader::parse(batch)?.following(header.base_offset);
        }
        Ok(())
    }

    fn batches(&self) -> impl Iterator<Item = &(BatchHeader, bytes::Bytes)> {
        self.patches.iter().flat_map(|patch| &patch.batches)
    }

    /// Merges the valid batches of the original with the patches.
    fn merge(
        &self,
        rewrite: &SegmentRewrite<'_>,
        original: Option<&Segment>,
        output: &mut Output,
    ) -> Result<(), RewriteError> {
        let on_progress = |_| if self.log.is_closed() { Err(RewriteError::Canceled) } else { Ok(()) };
        let mut patched = self.batches().peekable();
        if let Some(original) = original {
            let found = original.findings().ok_or(RewriteError::Canceled)?;
            // Another check has found further corrupt ranges meanwhile.
            let corrupt_ranges = self.log.segments().corrupt_ranges_of(original);
            if !corrupt_ranges.iter().eq(self.patches.iter().map(|patch| &patch.range)) {
                return Err(RewriteError::Canceled);
            }

            rewrite.for_each_intact_batch(original, &found, |header, batch| {
                while let Some((earlier, batch)) = patched.next_if(|(it, _)| it.base_offset < header.base_offset) {
                    output.push(earlier, batch, &on_progress)?;
                }
                output.push(header, batch, &on_progress)
            })?;
        }

        for (header, batch) in patched {
            output.push(header, batch, &on_progress)?;
        }
        output.finish()
    }

    /// Keeps a verified transaction index, because a lost batch can have been a marker.
    /// It must know the abort markers of the patches.
    fn keep_index(&self, new: &Segment, aborted: Option<Vec<AbortedTransaction>>) {
        let mut aborts =
            self.batches().filter(|(_, batch)| matches!(read_end_txn(batch), Ok(Some(end)) if !end.committed));
        let is_known = |offset| aborted.iter().flatten().any(|entry| entry.last_offset == offset);
        if aborted.is_none() || !aborts.all(|(header, _)| is_known(header.base_offset)) {
            new.doubt_index();
        }

        let entries = aborted.into_iter().flatten().filter(|entry| entry.last_offset < new.next_offset());
        for entry in entries {
            new.append_aborted(entry);
        }
    }

    /// Saves the bytes of the corrupt ranges that are not filled completely, because they can contain the last copy of
    /// a record.
    fn save_damaged_bytes(&self, dir: &LogDir) -> Result<Option<PathBuf>, StorageError> {
        let unfilled = self.patches.iter().filter(|patch| patch.lacks_records());
        let corrupt_ranges =
            Vec::from_iter(unfilled.map(|patch| &patch.range).filter(|range| !range.positions.is_empty()));
        let Some(segment) = &self.segment else { return Ok(None) };
        if corrupt_ranges.is_empty() {
            return Ok(None);
        }

        let saved = dir.create_stray(&self.log, |stray| {
            let copy = |range: &&CorruptRange| {
                segment
                    .copy_to(&stray.join(names::of_offset(range.offsets.start, names::SAVED)), range.positions.clone())
            };
            let disk = self.log.segments().partition_dir().disk();
            let path = segment.path(names::LOG);
            if corrupt_ranges.iter().try_for_each(copy).is_ok() {
                return Ok(());
            }

            // A copy ends at the first unreadable byte.
            let whole = stray.join(format!("whole{}", names::SAVED));
            disk.hard_link(&path, &whole)
                .and_then(|()| disk.sync_dir(stray))
                .map_err(|source| StorageError::io(&whole, source))
        });
        saved.map(Some)
    }
}
