//! Cleans one log.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use host::HashMap;
use protocol::records::{BatchError, BatchHeader, RecordRefs, open_batch, read_end_txn};

use super::CleanerSettings;
use super::choice::DirtyPart;
use super::filter::{CleaningRound, Filter, Outcome};
use super::grouping::{GroupLimits, Member, group};
use super::input::{ReadBatch, SegmentReader};
use super::live_keys::{LiveKeys, MovedKeys};
use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, names};
use crate::index_rebuild::IndexRebuild;
use crate::log::{DECOMPRESSED_BYTES_MAX, Inactive, Log, Replacement};
use crate::log_dir::LogDir;
use crate::repair::Scan;
use crate::rewrite::{OnProgress, Output, RewriteError, SegmentRewrite};
use crate::segment::{Segment, SegmentError, remedy};

/// The result of a cleaning.
#[derive(Clone, Debug, PartialEq)]
pub struct CleaningReport {
    /// The log.
    pub log: TopicIdPartition,
    /// First dirty offset before the cleaning.
    pub first_dirty_offset: i64,
    /// End of the cleaned part, exclusive.
    pub end_offset: i64,
    /// Number of keys in the dirty part.
    pub keys: usize,
    /// Size of the segments before, in bytes.
    pub bytes_before: u64,
    /// Size of the segments after, in bytes.
    pub bytes_after: u64,
    /// Batches that cannot be read and were kept unchanged.
    pub unreadable: Option<UnreadableBatches>,
    /// Duration of the cleaning.
    pub took: Duration,
}

/// Batches that the cleaner could not read and kept unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableBatches {
    /// Offset of the first one.
    pub first_offset: i64,
    /// Number of batches. A segment that cannot be read to its end counts as one batch.
    pub count: usize,
    /// What is wrong with the first one.
    pub reason: String,
}

impl UnreadableBatches {
    /// Adds a batch.
    fn add(known: &mut Option<UnreadableBatches>, offset: i64, reason: &dyn Display) {
        match known {
            Some(known) => known.count += 1,
            None => {
                *known = Some(UnreadableBatches { first_offset: offset, count: 1, reason: reason.to_string() });
            }
        }
    }
}

/// One cleaning of a log.
pub(super) struct Cleaning<'a> {
    pub(super) dir: &'a LogDir,
    pub(super) log: &'a Arc<Log>,
    pub(super) dirty_part: DirtyPart,
    pub(super) rewrite: &'a SegmentRewrite<'a>,
    /// Whether the log had to keep its tombstones and markers after its dirty part was determined.
    pub(super) keeps_deletions: bool,
    /// The keys of the topic, if it has grown.
    pub(super) live_keys: Option<Arc<LiveKeys>>,
    pub(super) settings: &'a CleanerSettings,
    /// The current time in milliseconds.
    pub(super) now_ms: i64,
    /// Secret key of the hashes.
    pub(super) secret: [u8; 16],
    /// Limits the speed, or cancels the cleaning.
    pub(super) on_progress: OnProgress<'a>,
}

/// The result of rewriting segments.
#[derive(Debug, Default)]
struct RewriteTotals {
    bytes_before: u64,
    bytes_after: u64,
    unreadable: Option<UnreadableBatches>,
}

/// Base offsets of segments that cannot be read to their end. They are kept unchanged.
type SkippedSegments = BTreeSet<i64>;

impl Cleaning<'_> {
    /// Cleans the log as far as the memory for keys allows. Keeps segments that cannot be read to their end.
    pub(super) fn run(&self) -> Result<CleaningReport, RewriteError> {
        self.prepare()?;

        let mut skipped = self.mark_damaged()?;
        let mut unreadable = None;
        let mut suspects = BTreeSet::new();
        loop {
            match self.run_without(&skipped) {
                // Each segment causes one more attempt at most, so the loop ends.
                Err(RewriteError::Unreadable { segment, offset, source }) if suspects.insert(segment) => {
                    if self.confirm_damage(segment)? {
                        skipped.insert(segment);
                        UnreadableBatches::add(&mut unreadable, offset, &source);
                    }
                    self.log.segments().suspect(segment);
                }
                Err(error @ RewriteError::IncompleteIndex(_)) => {
                    self.log.segments().distrust_indexes()?;
                    return Err(error);
                }
                done => {
                    return done
                        .map(|cleaned| CleaningReport { unreadable: unreadable.or(cleaned.unreadable), ..cleaned });
                }
            }
        }
    }

    /// Scans a segment. The cleaned offset passes a skipped segment, and only the removal of a corrupt range lowers it
    /// again. Without such a range, a later cleaning would remove the tombstones of that segment, and keep their
    /// values.
    fn confirm_damage(&self, base_offset: i64) -> Result<bool, RewriteError> {
        let segment = self.log.segments().holding(base_offset).ok_or(RewriteError::Canceled)?;
        let mut scan = Scan::new(self.log, Arc::clone(&segment));
        while let bytes @ 1.. = scan.step()? {
            (self.on_progress)(bytes as usize)?;
        }

        let found = segment.findings().filter(|found| found.is_complete).ok_or(RewriteError::Canceled)?;
        if found.has_damaged_bytes() {
            segment.mark()?;
        }
        Ok(found.has_damaged_bytes())
    }

    /// Marks the damaged segments, and returns all segments that the cleaning must skip.
    ///
    /// A new segment would turn the missing end of a file into a gap, and its other corrupt ranges would count as
    /// repaired.
    fn mark_damaged(&self) -> Result<SkippedSegments, RewriteError> {
        let mut damaged =
            SkippedSegments::from_iter(self.log.segments().damaged().map(|segment| segment.base_offset()));
        for segment in self.log.segments().all() {
            if damaged.contains(&segment.base_offset()) {
                segment.mark()?;
            } else if segment.awaits_check() {
                // If its corrupt range has vanished, the check must first lower the cleaned offset.
                damaged.insert(segment.base_offset());
                self.log.segments().suspect(segment.base_offset());
            }

            match self.log.segments().check_continues(&segment) {
                Err(SegmentError::Corrupt { .. }) => {
                    damaged.insert(segment.base_offset());
                }
                checked => checked?,
            }
        }
        Ok(damaged)
    }

    /// Stores the offsets that a start needs after this cleaning, and verifies the transaction indexes.
    fn prepare(&self) -> Result<(), RewriteError> {
        // A repair has lowered the cleaned offset since the dirty part was determined.
        let cleaned_end = self.dir.cleaned_offset(self.log).unwrap_or(i64::MAX).max(self.log.local_log_start_offset());
        if cleaned_end < self.dirty_part.first_dirty_offset {
            return Err(RewriteError::Canceled);
        }

        // After a crash, `Log::truncation_loses_keys` must know that the records of this cleaning were committed.
        self.dir.store_high_watermarks()?;
        self.log.persist_recovery_point()?;

        let on_progress = |bytes| (self.on_progress)(bytes).is_ok();
        let rebuild = IndexRebuild { log: self.log, on_progress: &on_progress };
        for segment in self.log.segments().all() {
            if !on_progress(0) || !rebuild.verify(&segment)? {
                return Err(RewriteError::Canceled);
            }
        }
        Ok(())
    }

    fn run_without(&self, skipped: &SkippedSegments) -> Result<CleaningReport, RewriteError> {
        let mut segments = self.log.segments().inactive();
        segments.retain(|(_, end_offset)| *end_offset <= self.dirty_part.first_uncleanable_offset);

        let mut reader = SegmentReader::new(self.settings.read_bytes());
        let map = self.build_map(&segments, skipped, &mut reader)?;
        let end_offset = map.latest_offset() + 1;

        segments.retain(|(segment, _)| segment.base_offset() < end_offset);
        let rewritten = self.rewrite_groups(&segments, skipped, &map, end_offset, &mut reader)?;

        Ok(CleaningReport {
            log: self.log.id().clone(),
            first_dirty_offset: self.dirty_part.first_dirty_offset,
            end_offset,
            keys: map.len(),
            bytes_before: rewritten.bytes_before,
            bytes_after: rewritten.bytes_after,
            unreadable: rewritten.unreadable,
            took: Duration::ZERO,
        })
    }

    /// Maps the keys of the dirty part to their last offsets, until the end or until the memory is full. Ignores
    /// unreadable batches: if one contains a key, the last readable record of that key is kept.
    fn build_map(
        &self,
        segments: &[Inactive],
        skipped: &SkippedSegments,
        reader: &mut SegmentReader,
    ) -> Result<OffsetMap, RewriteError> {
        let DirtyPart { first_dirty_offset, first_uncleanable_offset, .. } = self.dirty_part;
        let offsets = usize::try_from(first_uncleanable_offset - first_dirty_offset).unwrap_or(0);
        let bytes_max = self.settings.map_bytes();
        let load_factor = self.settings.load_factor;
        let mut map = OffsetMap::new(bytes_max, load_factor, offsets, &self.secret);

        let mut transactions = self.transactions(first_dirty_offset)?;
        for (segment, end_offset) in segments.iter().filter(|(_, end)| *end > first_dirty_offset) {
            if skipped.contains(&segment.base_offset()) {
                transactions.see_unreadable();
            } else if self.map_segment(segment, &mut map, &mut transactions, reader)? {
                return Ok(map);
            }
            map.note_offset(end_offset - 1);
        }
        Ok(map)
    }

    /// Adds the keys of a segment. Returns whether the map is full.
    fn map_segment(
        &self,
        segment: &Segment,
        map: &mut OffsetMap,
        transactions: &mut CleanedTransactions,
        reader: &mut SegmentReader,
    ) -> Result<bool, RewriteError> {
        let from = self.dirty_part.first_dirty_offset;
        let mut is_full = false;
        let mut on_batch = |ReadBatch { header, bytes }: ReadBatch<'_>| {
            if header.is_control() {
                transactions.see_control(&header, read_end_txn(bytes).ok().flatten());
            } else if !transactions.see_records(&header) {
                // An unreadable batch adds no keys, and does not end the mapping.
                is_full = matches!(note_keys(map, &header, bytes, from), Ok(false));
            }

            if transactions.is_contradicted() {
                return Err(RewriteError::IncompleteIndex(header.base_offset));
            }

            if !is_full {
                map.note_offset(header.last_offset());
            }
            Ok(!is_full)
        };

        match locate(segment, from)? {
            Some(position) => reader.read(segment, position, self.on_progress, &mut on_batch)?,
            None => segment.release_file(),
        }
        Ok(is_full)
    }

    /// Returns the transactions of batches from an offset on.
    fn transactions(&self, from: i64) -> Result<CleanedTransactions, StorageError> {
        let aborted = self.log.aborted_transactions(from, self.dirty_part.first_uncleanable_offset);
        aborted.map(CleanedTransactions::new)
    }

    fn rewrite_groups(
        &self,
        segments: &[Inactive],
        skipped: &SkippedSegments,
        map: &OffsetMap,
        end_offset: i64,
        reader: &mut SegmentReader,
    ) -> Result<RewriteTotals, RewriteError> {
        let producers = self.log.last_records();
        let epochs = self.log.epochs();
        let rules = self.log.config().compaction;
        let moved_keys = rules.keys_settle_ms.map(|settle_ms| MovedKeys {
            live_keys: self.live_keys.as_deref(),
            partition: self.log.id().partition,
            settle_ms,
        });
        let round = CleaningRound {
            now_ms: self.now_ms,
            delete_retention_ms: rules.delete_retention_ms,
            keeps_tombstones: rules.keeps_tombstones,
            put_id_retention_ms: rules.put_id_retention_ms,
            moved_keys,
            end_offset,
            keeps_deletions: self.keeps_deletions,
        };

        self.log.segments().remove_snapshots_with_transactions(end_offset)?;
        let mut filter = Filter::new(map, &producers, &epochs, self.transactions(i64::MIN)?, round);

        let mut rewritten = RewriteTotals::default();
        let is_skipped = |(segment, _): &Inactive| skipped.contains(&segment.base_offset());
        for (number, segments) in segments.split(is_skipped).enumerate() {
            // A skipped segment lies between two parts of the split.
            if number > 0 {
                filter.pass_unreadable();
            }
            for group in self.groups(segments)? {
                let base_offset = segments[group.start].0.base_offset();
                let unreadable = rewritten.unreadable.clone();
                self.rewrite_group(&segments[group], &mut filter, reader, &mut rewritten)?;
                if rewritten.unreadable != unreadable {
                    self.log.segments().suspect(base_offset);
                }
            }
        }
        Ok(rewritten)
    }

    fn groups(&self, segments: &[Inactive]) -> Result<Vec<Range<usize>>, RewriteError> {
        let dir = self.log.dir();
        let entries =
            self.log.segments().partition_dir().disk().list(dir).map_err(|source| StorageError::io(dir, source))?;
        let lens: HashMap<&str, u64> = entries.iter().map(|entry| (entry.name.as_str(), entry.len)).collect();
        let index_len =
            |base_offset, suffix| lens.get(names::of_offset(base_offset, suffix).as_str()).copied().unwrap_or_default();

        let config = self.log.config();
        let member = |(segment, end_offset): &Inactive| Member {
            base_offset: segment.base_offset(),
            end_offset: *end_offset,
            size_bytes: segment.size(),
            offset_index_bytes: index_len(segment.base_offset(), names::OFFSET_INDEX),
            time_index_bytes: index_len(segment.base_offset(), names::TIME_INDEX),
            is_held: config.retention.holds(self.log.arrival(segment.base_offset()..*end_offset), self.now_ms),
        };
        let members: Vec<Member> = segments.iter().map(member).collect();

        let segment_bytes = u64::from(config.segment_bytes);
        let index_bytes = u64::from(config.index_bytes);
        Ok(group(&members, GroupLimits { segment_bytes, index_bytes }))
    }

    /// Writes a new segment, and replaces the segments of a group with it.
    fn rewrite_group(
        &self,
        group: &[Inactive],
        filter: &mut Filter<'_>,
        reader: &mut SegmentReader,
        rewritten: &mut RewriteTotals,
    ) -> Result<(), RewriteError> {
        let [(first, _), ..] = group else { return Ok(()) };
        let originals: Vec<Arc<Segment>> = group.iter().map(|(segment, _)| segment.clone()).collect();
        let end_offset = group.last().map_or(0, |(_, end_offset)| *end_offset);

        let mut bytes_before = 0;
        let (cleaned, is_same) = self.rewrite.write(first.base_offset(), |output| {
            bytes_before = originals.iter().map(|original| original.size()).sum();
            let is_same = self.copy_all(group, filter, output, reader, &mut rewritten.unreadable)?;
            output.finish()?;
            if !is_same {
                self.check_replaceable(&originals)?;
            }
            Ok(is_same)
        })?;

        rewritten.bytes_before += bytes_before;
        if is_same {
            cleaned.remove_files();
            rewritten.bytes_after += bytes_before;
            return Ok(());
        }

        self.rewrite.commit(&cleaned, &Replacement::Compacted { originals: &originals, end_offset })?;
        rewritten.bytes_after += cleaned.size();
        Ok(())
    }

    /// Copies the remaining records of a group. Returns whether it is a single segment that did not change.
    fn copy_all(
        &self,
        group: &[Inactive],
        filter: &mut Filter<'_>,
        output: &mut Output,
        reader: &mut SegmentReader,
        unreadable: &mut Option<UnreadableBatches>,
    ) -> Result<bool, RewriteError> {
        let mut is_same = group.len() == 1;
        for (segment, _) in group {
            is_same &= self.copy(segment, filter, output, reader, unreadable)?;
        }
        Ok(is_same)
    }

    /// Copies the remaining records of a segment. Returns whether it did not change. Keeps batches that cannot be read.
    fn copy(
        &self,
        segment: &Segment,
        filter: &mut Filter<'_>,
        output: &mut Output,
        reader: &mut SegmentReader,
        unreadable: &mut Option<UnreadableBatches>,
    ) -> Result<bool, RewriteError> {
        let mut is_same = true;
        reader.read(segment, 0, self.on_progress, &mut |ReadBatch { header, bytes }| {
            let (outcome, index_entry) = filter.filter(&header, bytes).unwrap_or_else(|fault| {
                UnreadableBatches::add(unreadable, header.base_offset, &format!("{fault}{}", remedy(&fault)));
                (Outcome::Unchanged, filter.pass_damaged(&header))
            });

            if filter.is_contradicted() {
                return Err(RewriteError::IncompleteIndex(header.base_offset));
            }

            is_same &= outcome == Outcome::Unchanged;
            match outcome {
                Outcome::Unchanged => output.push(&header, bytes, self.on_progress)?,
                Outcome::Changed(batch) => {
                    let header = BatchHeader::parse(&batch).expect("the filter returns valid batches");
                    output.push(&header, &batch, self.on_progress)?;
                }
                Outcome::Removed => {}
            }

            if let Some(entry) = index_entry {
                output.push_aborted(entry);
            }
            Ok(true)
        })?;
        Ok(is_same)
    }

    /// Cancels the cleaning if it has relied on facts that no longer hold.
    fn check_replaceable(&self, originals: &[Arc<Segment>]) -> Result<(), RewriteError> {
        let are_whole = originals.iter().all(|original| self.log.segments().corrupt_ranges_of(original).is_empty());
        // A copy that has begun meanwhile can have a value that this cleaning removes together with its tombstone.
        let has_new_copy = !self.keeps_deletions && self.log.keeps_deletions();
        if are_whole && !has_new_copy { Ok(()) } else { Err(RewriteError::Canceled) }
    }
}

/// Returns the position of the first batch that ends at or after an offset.
fn locate(segment: &Segment, offset: i64) -> Result<Option<u64>, RewriteError> {
    match segment.locate(offset, segment.size()) {
        Err(SegmentError::Corrupt { source, .. }) => {
            Err(RewriteError::Unreadable { segment: segment.base_offset(), offset, source })
        }
        located => Ok(located?.map(|located| located.position)),
    }
}

/// Adds the keys of a batch. Returns `false` if the map is full. Adds nothing if a record cannot be read.
fn note_keys(map: &mut OffsetMap, header: &BatchHeader, batch: &[u8], from: i64) -> Result<bool, BatchError> {
    let (header, payload) = open_batch(header, batch, *DECOMPRESSED_BYTES_MAX)?;
    let records = RecordRefs::new(header.records_count, &payload);

    // Read all records first, so that an unreadable one leaves the map unchanged.
    for record in records.clone() {
        record?;
    }

    for record in records {
        let record = record?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        let is_added = offset < from || record.key.is_none_or(|key| map.put(key, offset));
        if !is_added {
            return Ok(false);
        }
    }
    Ok(true)
}
