//! The functions of a log that the cleaner uses.

use std::sync::Arc;
use std::time::Duration;

use host::HashMap;
use protocol::Uuid;
use protocol::records::{BatchHeader, Batches, may_lack_deletion, verify};

use crate::cleaner::{CleanError, InactiveSegment, LogFacts, deleted_files, replace_files};
use crate::error::StorageError;
use crate::log::Log;
use crate::log::segments::DestageState;
use crate::producers::LastRecord;
use crate::segment::{PartitionDir, Segment, SegmentError};

/// An inactive segment, and the base offset of the next one.
pub(crate) type Inactive = (Arc<Segment>, i64);

/// Returns whether a record is missing between the offset `next` and the end of a batch.
fn lacks_offset(header: &BatchHeader, next: i64) -> bool {
    header.base_offset > next || header.records_count <= header.last_offset_delta
}

impl Log {
    /// Returns whether the log can be compacted: its topic is compacted, and it is neither closed nor deleted. The metadata log is never
    /// compacted.
    pub(crate) fn is_cleanable(&self) -> bool {
        self.config.load().compacted
            && !self.is_deleted()
            && !self.is_truncating()
            && !self.is_closed()
            && self.id.topic_id != Uuid::METADATA_TOPIC_ID
    }

    /// Notes whether all assigned replicas are in sync. Only then does compaction remove tombstones and transaction markers. An opened
    /// log assumes that they are not, until this call or [`become_leader`](Log::become_leader).
    pub fn set_all_in_sync(&self, are_all_in_sync: bool) {
        self.status.set_all_in_sync(are_all_in_sync);
    }

    /// Returns whether a replica or a copy in another log directory can have a record without its tombstone or marker.
    pub(crate) fn keeps_deletions(&self) -> bool {
        !self.status.are_all_in_sync() || self.has_copy()
    }

    /// Cancels a cleaning if a truncation has begun since `truncation_count` was read. Truncated records must not replace older values.
    pub(crate) fn check_not_truncated(&self, truncation_count: u64) -> Result<(), CleanError> {
        if self.is_truncated_since(truncation_count) { Err(CleanError::Canceled) } else { Ok(()) }
    }

    /// Returns whether compaction may have removed records below an offset in favor of records from that offset on. A truncation there would
    /// lose their keys, so a follower must [truncate its log fully](Log::truncate_fully_and_start_at) and copy it again. Blocks on disk I/O.
    ///
    /// Only committed records replace others, so this needs an unclean election. The cleaned offset alone is no limit: it does not cover an
    /// interrupted cleaning, nor gaps that this log has copied from a leader or from another log directory.
    ///
    /// # Errors
    /// A disk error if the operating system cannot read a segment. A damaged batch is no error: the result is `true`.
    pub fn truncation_loses_keys(&self, offset: i64) -> Result<bool, StorageError> {
        let committed_end = self.high_watermark().max(self.context.cleaned_offset(self).unwrap_or(0));
        if offset >= committed_end || !self.may_be_compacted() {
            return Ok(false);
        }
        match self.has_gap_below(offset).inspect_err(|error| self.handle_disk_error(error)) {
            // A new copy also replaces damaged records. Another error, such as too many open files, proves nothing.
            Err(error) if error.disk_error().is_none() => Ok(true),
            has_gap => has_gap,
        }
    }

    /// Returns whether compaction may have removed a tombstone or a marker between the end of this log and the end of the leader's next
    /// `records`. An erasure alone never causes this, because it keeps each header.
    pub fn misses_compacted_records(&self, records: &[u8]) -> bool {
        let (mut next, mut batches) = (self.log_end_offset(), Batches::new(records).map_while(Result::ok));
        let found = batches.find(|(header, _)| {
            let expected = std::mem::replace(&mut next, header.next_offset());
            header.base_offset > expected || may_lack_deletion(header)
        });
        found.is_some_and(|(_, batch)| self.may_be_compacted() && verify(batch).is_ok())
    }

    /// The cleanup policy of a topic can change after a cleaning.
    pub(in crate::log) fn may_be_compacted(&self) -> bool {
        self.config.load().compacted || self.context.cleaned_offset(self).is_some()
    }

    /// Returns whether a record is missing between the log start offset and `end_offset`.
    fn has_gap_below(&self, end_offset: i64) -> Result<bool, StorageError> {
        let mut next = self.local_log_start_offset();
        while next < end_offset {
            let (from, run) = (next, self.read_run(next, self.log_end_offset())?.unwrap_or_default());
            for (header, _) in Batches::new(&run).map_while(Result::ok) {
                if next < end_offset && lacks_offset(&header, next) {
                    return Ok(true);
                }
                next = next.max(header.next_offset());
            }
            if next == from {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the facts that determine whether to compact the log. Can block on disk I/O if the topic limits the compaction lag.
    pub(crate) fn compaction_facts(&self, cleaned_offset: Option<i64>) -> Result<LogFacts, StorageError> {
        let rules = self.config.load().compaction;
        // A log without a role can end with records that the next leader lacks.
        let settled_offset = self.last_stable_offset().min(self.known_high_watermark()).min(self.recovery_point());
        let fact = |(segment, end_offset): Inactive| -> Result<InactiveSegment, StorageError> {
            let largest = if rules.min_compaction_lag_ms > 0 { Some(segment.largest_timestamp()?) } else { None };
            let first = if rules.max_compaction_lag_ms < i64::MAX { first_readable(&segment)? } else { None };
            Ok(InactiveSegment {
                base_offset: segment.base_offset(),
                end_offset,
                size_bytes: segment.size(),
                largest_timestamp: largest,
                first_timestamp: first,
            })
        };
        Ok(LogFacts {
            rules,
            cleaned_offset,
            local_log_start_offset: self.local_log_start_offset(),
            log_end_offset: self.log_end_offset(),
            settled_offset,
            segments: self.inactive_segments().into_iter().map(fact).collect::<Result<_, _>>()?,
        })
    }

    /// Returns all segments except the active one.
    pub(crate) fn inactive_segments(&self) -> Vec<Inactive> {
        let segments = self.segments.read();
        segments.windows(2).map(|pair| (pair[0].clone(), pair[1].base_offset())).collect()
    }

    /// Returns the last record of each producer.
    pub(crate) fn last_records(&self) -> HashMap<i64, LastRecord> {
        self.writer.lock().producers.last_records()
    }

    /// Returns the directory of the partition.
    pub(crate) fn partition_dir(&self) -> &Arc<PartitionDir> {
        &self.partition_dir
    }

    /// Stores the recovery point. After a crash, the journal is then not searched for records below it.
    pub(crate) fn persist_recovery_point(&self) -> Result<(), StorageError> {
        // The cleaner relies on the markers above the recovery point too. If they are only in memory, a crash reopens their transactions.
        let has_volatile_records = self.acknowledged_end() > self.durable_end_offset();
        // A start repeats each truncation in the journal, and appends the later batches again. That would undo a part of the cleaning.
        if has_volatile_records || self.must_use_journal() {
            return self.context.work.checkpoint_and_wait();
        }
        self.context.store_recovery_points()
    }

    /// Replaces adjacent segments with a single one that ends at `end_offset`. Deletes the old files later, so that readers can finish.
    /// Appends and readers do not wait for this.
    pub(crate) fn replace_segments(
        &self,
        originals: &[Arc<Segment>],
        cleaned: &Segment,
        end_offset: i64,
        truncation_count: u64,
    ) -> Result<(), CleanError> {
        // Deletion of segments or of the log also needs this lock.
        let mut state = self.destage.lock();
        self.check_not_truncated(truncation_count)?;
        let position = self.position_of(originals).filter(|_| self.is_cleanable()).ok_or(CleanError::Canceled)?;
        let sealed = Segment::sealed(self.partition_dir.clone(), cleaned.base_offset(), cleaned.size(), end_offset);
        self.swap_in(&mut state, position, cleaned, sealed)
    }

    /// Runs work that writes `.cleaned` files, unless other such work is running. After a failed replacement, no such work follows,
    /// because the next start needs its files.
    pub(crate) fn rewriting<T>(&self, work: impl FnOnce() -> Result<T, CleanError>) -> Result<T, CleanError> {
        let result = self.backlog.rewrite.enter().then(work).ok_or(CleanError::Canceled)?;
        self.backlog.replacement.set(matches!(result, Err(CleanError::Replace(_))));
        self.backlog.rewrite.set(self.backlog.replacement.get());
        result
    }

    /// Grows whenever stored batches are replaced or truncated.
    pub(crate) fn revision(&self) -> u64 {
        self.truncation_count() + self.segments.replacements()
    }

    pub(crate) fn is_rewriting(&self) -> bool {
        self.backlog.rewrite.get()
    }

    /// Replaces the segments at some positions of the list, which can be none, with the files of `cleaned`. Readers then use `sealed`.
    pub(in crate::log) fn swap_in(
        &self,
        state: &mut DestageState,
        position: std::ops::Range<usize>,
        cleaned: &Segment,
        sealed: Segment,
    ) -> Result<(), CleanError> {
        let (originals, end_offset) = (self.segments.read()[position.clone()].to_vec(), sealed.next_offset());
        sealed.take_max_timestamp_of(cleaned);
        cleaned.seal()?;
        replace_files(&self.partition_dir, &originals, cleaned).map_err(CleanError::Replace)?;
        self.segments.write().splice(position, [Arc::new(sealed)]);
        self.segments.count_replacement();
        // After a crash, some of the segments can still be marked as not flushed.
        let is_original = |segment: &Arc<Segment>| originals.iter().any(|known| Arc::ptr_eq(known, segment));
        state.unsynced.retain(|segment| !is_original(segment));
        for original in originals.iter().skip(1) {
            self.remove_snapshot(original.base_offset());
        }
        // The tail still contains the original batches.
        self.evict_below(end_offset);
        let delay_ms = u64::try_from(self.config.load().file_delete_delay_ms).unwrap_or(0);
        self.context.remove_after(deleted_files(&originals), Duration::from_millis(delay_ms));
        Ok(())
    }

    /// Repeats a search if it failed while segments were replaced, because their files can be missing then. The caller must not hold
    /// `destage`.
    pub(in crate::log) fn in_segments<T, E>(&self, search: impl Fn() -> Result<T, E>) -> Result<T, E> {
        loop {
            let before = self.segments.replacements();
            let found = search();
            if found.is_ok() || before == self.completed_replacements() {
                return found;
            }
        }
    }

    /// Repeats a search until no segment is replaced or truncated meanwhile. The caller must not hold `destage`.
    pub(in crate::log) fn in_unchanged_segments<T>(&self, search: impl Fn() -> T) -> T {
        loop {
            let before = self.completed_replacements();
            let found = search();
            if before == self.completed_replacements() {
                return found;
            }
        }
    }

    /// Waits for a running replacement, and returns the number of replacements so far. During a replacement, a file can be missing. This
    /// happens if the scheduled removal of an older file with the same name also removes the newer one.
    pub(in crate::log) fn completed_replacements(&self) -> u64 {
        let _state = self.destage.lock();
        self.segments.replacements()
    }

    /// Returns the positions of these segments in the list, or `None` if the list has changed.
    pub(in crate::log) fn position_of(&self, originals: &[Arc<Segment>]) -> Option<std::ops::Range<usize>> {
        let segments = self.segments.read();
        let first = originals.first()?;
        let first = segments.iter().position(|known| Arc::ptr_eq(known, first))?;
        let position = first..first + originals.len();
        let there = segments.get(position.clone())?;
        there.iter().zip(originals).all(|(known, original)| Arc::ptr_eq(known, original)).then_some(position)
    }
}

/// Returns the timestamp of the first batch, or `None` if the batch is damaged.
fn first_readable(segment: &Segment) -> Result<Option<i64>, SegmentError> {
    match segment.first_timestamp() {
        Err(SegmentError::Corrupt { .. }) => Ok(None),
        first => first,
    }
}
