//! Truncation of a log.

mod full_truncation;

use std::sync::Arc;

use bytes::Bytes;
use protocol::records::BatchHeader;

use super::append::{ActiveFacts, check_offset};
use super::replica::Role;
use super::segments::{DestageState, sync_segment, trim};
use super::{AppendError, Log, PendingAppend, Writer};
use crate::context::{Context, in_parallel};
use crate::error::StorageError;
use crate::files::{TopicIdPartition, names, remove_if_there};
use crate::journal::{Entry, EntryKind, Lsn};
use crate::segment::{Segment, SegmentError};

/// A truncation that has begun.
pub(crate) struct Truncation {
    log: Arc<Log>,
    /// The new end of the log.
    offset: i64,
    /// Removes all records, and also moves the log start offset to the new end.
    is_full: bool,
    /// Whether the log has records to remove.
    removes_records: bool,
    /// Whether this is a follower's first attempt, so that neither the log nor the journal has changed yet.
    can_cancel: bool,
    /// The end of the log before the truncation.
    end: PendingAppend,
}

impl Truncation {
    pub(crate) fn log_id(&self) -> &TopicIdPartition {
        &self.log.id
    }

    /// Returns the offset from which all records are removed.
    pub(crate) fn kept_end(&self) -> i64 {
        if self.is_full { 0 } else { self.offset }
    }

    pub(crate) fn removes_records(&self) -> bool {
        self.removes_records
    }

    /// Waits until all records are acknowledged, and flushes the remaining ones if necessary: the journal neither contains records that a
    /// segment writer has yet to write, nor those that are only in the page cache.
    pub(crate) fn prepare(&mut self) -> Result<(), StorageError> {
        self.end.wait()?;
        if self.is_full || !self.removes_records {
            return Ok(());
        }
        let last_start = self.log.writer.lock().last_start;
        if let Some(lsn) = last_start {
            // The log start offset must be final. If this entry is lost, the old offset remains.
            let _ = self.log.context.journal.wait_durable(lsn);
        }
        let end_offset = self.log.end_below(self.offset).inspect_err(|error| self.cancel_for_repair(error))?;
        let local_start = self.log.local_log_start_offset();
        if end_offset < local_start {
            // The segments must not end below the log start offset.
            (self.offset, self.is_full) = (self.offset.min(local_start), true);
            self.log.offsets.begin_full_truncation();
            return Ok(());
        }
        if self.can_cancel {
            // `apply` reads the same batches, but only after it has truncated the log.
            let rebuilt = self.log.rebuild_producers(end_offset).inspect_err(|error| self.cancel_for_repair(error));
            rebuilt.map_err(|error| if self.log.is_closed() { StorageError::Closed } else { error })?;
        }
        self.offset = end_offset;
        self.log.offsets.begin_truncation(end_offset);
        if self.log.durable_end_offset() < self.offset {
            self.log.flush()?;
        }
        if self.log.durable_end_offset() < self.offset {
            // A segment writer writes them again after a failed flush.
            return Err(StorageError::Failing("the remaining records are not on disk yet".into()));
        }
        Ok(())
    }

    /// Cancels the truncation if a damaged batch hides the new end or its producer state. Only a repair helps then,
    /// and no repair runs during a truncation.
    fn cancel_for_repair(&self, error: &StorageError) {
        if let StorageError::Segment(error) = error
            && matches!(**error, SegmentError::Corrupt { .. })
            && self.can_cancel
        {
            self.finish();
            self.log.suspect_file_of(error);
        }
    }

    /// Returns the journal entries. A new log start offset after a truncation to 0 means that the log was fully truncated, and starts there.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        let entry = |kind, offset| self.log.entry(kind, offset);
        let start = self.is_full.then(|| entry(EntryKind::Start, self.offset));
        std::iter::once(entry(EntryKind::Truncate, self.kept_end())).chain(start)
    }

    /// Truncates the log after its journal entries are on disk. `lsn` is the number of the last one or a later one.
    pub(crate) fn apply(&self, lsn: Lsn) -> Result<(), StorageError> {
        let mut writer = self.log.writer.lock();
        if self.log.is_closed() {
            // A copy may replace the log soon, and must then be truncated instead.
            return Err(StorageError::Closed);
        }
        let is_allowed = writer.leadership.led_epoch().is_none() || self.kept_end() >= self.log.high_watermark();
        assert!(is_allowed, "a truncation of {} lowers the high watermark of its leader", self.log.id);
        if self.is_full {
            self.log.apply_full_truncation(&mut writer, self.offset, lsn)
        } else {
            self.log.truncate_to(&mut writer, self.offset, lsn)
        }
    }

    /// Accepts appends again. Before this, the new recovery point must be on disk.
    pub(crate) fn finish(&self) {
        self.log.offsets.end_truncation();
        self.log.mark_dirty();
    }
}

impl Log {
    /// Creates a journal entry without records.
    pub(crate) fn entry(self: &Arc<Self>, kind: EntryKind, offset: i64) -> Entry {
        Entry { kind, owner: self.clone(), offset, end_offset: i64::MIN, leader_epoch: -1, records: Bytes::new() }
    }

    /// Makes the creation of a log without a directory durable. After an error, the log is unusable. Blocks on disk I/O.
    pub(crate) fn journal_creation(self: &Arc<Self>) -> Result<(), StorageError> {
        // A lost entry resets only an intact log. That reset would miss the directory, and take the disk offline.
        self.status.mark_broken();
        let journal = &self.context.journal;
        journal.wait_durable(journal.submit(self.entry(EntryKind::Create, 0))?)?;
        self.status.clear_broken();
        Ok(())
    }

    /// Removes all records of a follower from `offset` on, and leader epochs that start there or later. If the offset is within a batch,
    /// removes the whole batch. Also removes a gap before the offset.
    ///
    /// If the offset is below the log start offset, [truncates the log fully](Log::truncate_fully_and_start_at) and starts it there. The truncation and all remaining records are
    /// on disk when this returns, because the next fetch offset tells the leader so. Blocks on disk I/O.
    ///
    /// Only one thread may truncate a log. [`LogDir::truncate_logs`](crate::LogDir::truncate_logs) truncates several logs faster.
    ///
    /// # Errors
    /// - `Invalid` for a negative offset, and `Leadership` if the log does not follow in this epoch. The log stays unchanged.
    /// - `Storage` with a refusal or a disk error. The log can be partly truncated. It then rejects appends and cannot lead, until another
    ///   truncation succeeds. If a damaged batch hides the new end or its producer state, the log stays unchanged, so that a repair can run.
    pub fn truncate(self: &Arc<Self>, offset: i64, leader_epoch: i32) -> Result<(), AppendError> {
        let begun = self.begin_truncation(offset, Some(leader_epoch))?;
        Ok(finish_truncations(&self.context, vec![begun])?)
    }

    /// Truncates the log in any role.
    pub(super) fn truncate_copy(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        let begun = self.begin_truncation(offset, None)?;
        Ok(finish_truncations(&self.context, vec![begun])?)
    }

    /// Completes a truncation that a move or a full disk has interrupted, for a shutdown. A copy of the log can keep the removed
    /// records, as after a crash: its follower truncates it again.
    pub(crate) fn complete_truncation(self: &Arc<Self>) {
        if self.is_truncating() && !self.context.has_stopped() {
            self.thaw();
            // After an error, the log cannot finish, and the next start recovers it.
            let _ = self.truncate_copy(i64::MAX);
        }
    }

    /// Truncates the log fully, in any role.
    pub(super) fn truncate_copy_fully(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        let begun = self.begin(&mut self.writer.lock(), offset, true)?;
        Ok(finish_truncations(&self.context, vec![begun])?)
    }

    /// Removes all records of a follower. The log then starts and ends at `offset`, and so does the high watermark. A follower needs this if the
    /// leader has deleted the next records. The truncation is on disk when this returns. Otherwise, the same applies as to
    /// [`truncate`](Log::truncate).
    ///
    /// # Errors
    /// Those of [`truncate`](Log::truncate). Also `Invalid` if the offset is so large that later offsets could overflow.
    pub fn truncate_fully_and_start_at(self: &Arc<Self>, offset: i64, leader_epoch: i32) -> Result<(), AppendError> {
        Ok(finish_truncations(&self.context, vec![self.begin_full_truncation(offset, leader_epoch)?])?)
    }

    pub(crate) fn begin_full_truncation(
        self: &Arc<Self>,
        offset: i64,
        leader_epoch: i32,
    ) -> Result<Truncation, AppendError> {
        check_offset(offset)?;
        let mut writer = self.writer.lock();
        writer.leadership.check(Role::Follower, leader_epoch)?;
        let begun = self.begin(&mut writer, offset, true)?;
        if self.must_use_journal() {
            // The journal can hold the deletion of an earlier log of this partition. Recovery would apply it to this empty log.
            self.context.journal.submit(self.entry(EntryKind::Create, 0))?;
        }
        Ok(begun)
    }

    /// Begins a truncation, and rejects appends until it is complete if there are records to remove.
    pub(crate) fn begin_truncation(
        self: &Arc<Self>,
        offset: i64,
        leader_epoch: Option<i32>,
    ) -> Result<Truncation, AppendError> {
        // An offset above the end of the log removes nothing.
        check_offset(offset.min(0))?;
        let mut writer = self.writer.lock();
        leader_epoch.map_or(Ok(()), |epoch| writer.leadership.check(Role::Follower, epoch))?;
        if offset < self.log_end_offset() || self.is_truncating() {
            let is_full = offset < self.local_log_start_offset();
            let can_cancel = leader_epoch.is_some() && !self.is_truncating();
            return Ok(Truncation { can_cancel, ..self.begin(&mut writer, offset, is_full)? });
        }
        self.check_intact()?;
        // The journal can contain lost appends until it works again. They would return at the next start.
        self.context.essential_refusal().map_or(Ok(()), Err)?;
        self.epochs.write().truncate_from_end(offset);
        let end = self.pending_to_end();
        Ok(Truncation { log: self.clone(), offset, is_full: false, removes_records: false, can_cancel: false, end })
    }

    /// `is_full` is set if all records must be removed.
    fn begin(self: &Arc<Self>, _writer: &mut Writer, offset: i64, is_full: bool) -> Result<Truncation, StorageError> {
        self.check_intact()?;
        let local_start = self.local_log_start_offset();
        // After a failed truncation, its journal entry remains.
        let unfinished = self.offsets.truncating_to().unwrap_or(i64::MAX);
        let (offset, is_full) = match offset {
            _ if is_full => (offset, true),
            _ if unfinished < local_start => (local_start, true),
            _ => (offset.min(unfinished), false),
        };
        if is_full {
            self.offsets.begin_full_truncation();
        } else {
            self.offsets.begin_truncation(offset);
        }
        let end = self.pending_to_end();
        Ok(Truncation { log: self.clone(), offset, is_full, removes_records: true, can_cancel: false, end })
    }

    /// Truncates the segments, the tail, the producer state and the leader epochs. `lsn` is the truncation's journal entry.
    pub(super) fn truncate_to(&self, writer: &mut Writer, offset: i64, lsn: Lsn) -> Result<(), StorageError> {
        self.fail_pending_appends();
        {
            let mut state = self.destage.lock();
            state.finished = false;
            self.status.use_journal_until(lsn);
            // Lower all ends before the disk can fail, so that checkpoints and another attempt find a consistent log.
            self.offsets.truncate(&state, offset);
            self.truncate_tail(offset);
            state.segment_truncations += 1;
            // The truncation makes the segment forget its corrupt ranges.
            if self
                .segment_holding(offset)
                .and_then(|segment| segment.findings())
                .is_some_and(|found| !found.corrupt_ranges.is_empty())
            {
                self.suspect(offset);
            }
            state.dir_unsynced |= self.truncate_snapshots(&mut state, offset)?;
            self.truncate_segments(&mut state, offset)?;
            // An earlier attempt can have failed in its flush. Its removed records must not return beside new ones in the journal.
            self.rewind_if_necessary(&mut state)?;
            if state.has_failed_write {
                self.discard_failed_write(&mut state)?;
            }
        }
        self.truncate_memory(writer, offset)
    }

    fn truncate_tail(&self, offset: i64) {
        let cost = self.tail.write().truncate(offset);
        self.context.budget.give_back(cost);
    }

    /// Truncates a log with lost appends to its last acknowledged record.
    pub(crate) fn reset(&self) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        if let Some(error @ StorageError::Offline { .. }) = self.context.failure() {
            // The journal can be in the middle of a write when the directory goes offline. The next start recovers the log.
            return Err(error);
        }
        assert!(
            !self.context.journal.has_queued_append(self),
            "the journal would write records that {} removes",
            self.id
        );
        // A segment writer that does not know about the loss yet can still write some of the appends. Wait until it has finished.
        self.remove_unacknowledged_writes().or_else(|error| self.unless_deleted(error))?;
        self.fail_pending_appends();
        self.reset_fetchable_end(&writer);
        self.truncate_memory(&mut writer, self.acknowledged_end()).or_else(|error| self.unless_deleted(error))?;
        // Records that were acknowledged from memory remain, but the journal may have dropped them.
        writer.routing.truncate(self.durable_end_offset());
        if let Some(leader_epoch) = writer.leadership.led_epoch() {
            self.begin_epoch(leader_epoch);
        }
        self.status.clear_broken();
        Ok(())
    }

    /// Removes the bytes of lost appends from the segments, because new records will have the same offsets.
    fn remove_unacknowledged_writes(&self) -> Result<(), StorageError> {
        let mut state = self.destage.lock();
        self.truncate_segments(&mut state, i64::MAX)?;
        if state.has_failed_write { self.discard_failed_write(&mut state) } else { Ok(()) }
    }

    /// Deletion renames the directory, so the files are missing. That is no disk failure.
    fn unless_deleted(&self, error: StorageError) -> Result<(), StorageError> {
        if self.is_deleted() { Ok(()) } else { Err(error) }
    }

    /// Truncates the state in memory.
    fn truncate_memory(&self, writer: &mut Writer, offset: i64) -> Result<(), StorageError> {
        self.truncate_tail(offset);
        self.epochs.write().truncate_from_end(offset);
        self.destage.lock().stored_epochs = None;
        writer.snapshots.retain(|snapshot| snapshot.offset <= offset);
        self.aborted.truncate(offset);
        self.set_producers(writer, self.rebuild_producers(offset)?);
        writer.active = self.active_facts(writer.active.jitter_seed);
        writer.routing.truncate(offset);
        Ok(())
    }

    /// Returns the state that the active segment will have after all batches in memory are written.
    pub(super) fn active_facts(&self, jitter_seed: u64) -> ActiveFacts {
        let (config, now_ms) = (self.config.load(), self.context.host.clock.now_ms());
        let active = self.segments.read().last().cloned();
        let mut facts = match active {
            Some(active) => ActiveFacts::of(active.facts(), jitter_seed),
            None => ActiveFacts::starting_at(self.tail.read().start_offset(), now_ms, jitter_seed),
        };
        let destaged_end = self.offsets.destaged_end();
        for batch in self.tail.read().since(destaged_end) {
            if batch.rolls {
                facts = ActiveFacts::starting_at(batch.segment_base_offset(), now_ms, jitter_seed);
            }
            if let Ok(header) = BatchHeader::parse(&batch.bytes) {
                facts.note(&header, &config);
            }
        }
        facts
    }

    /// Truncates the segments. This is on disk when it returns.
    pub(super) fn truncate_segments(&self, state: &mut DestageState, offset: i64) -> Result<(), StorageError> {
        // A failed write after a wide gap can leave an empty segment above the written records.
        let offset = offset.min(self.offsets.destaged_end());
        if self.segments.read().last().is_none_or(|last| last.next_offset() <= offset) {
            self.offsets.set_destaged_end(state, offset);
            return Ok(());
        }
        state.segment_truncations += 1;
        // Readers can fail because of removed files, and must then try again.
        self.segments.count_replacement();
        let removed = self.remove_segments_above(offset)?;
        state.unsynced.retain(|segment| segment.base_offset() <= offset);
        if removed > 0 {
            // Otherwise, a power failure could leave a gap between the last segment and a removed one.
            self.sync_partition_dir()?;
        }
        self.truncate_last_segment(state, offset, removed > 0)?;
        self.offsets.set_destaged_end(state, offset);
        Ok(())
    }

    /// Removes the segments that start above an offset, from the last one on, and returns their number.
    pub(super) fn remove_segments_above(&self, offset: i64) -> Result<usize, StorageError> {
        let mut removed = 0;
        let next = || self.segments.write().pop_if(|last| last.base_offset() > offset);
        while let Some(last) = next() {
            if let Err(error) = self.remove_segment(&last) {
                self.segments.write().push(last);
                return Err(error);
            }
            removed += 1;
        }
        Ok(removed)
    }

    /// Truncates the last segment. `reopen` is set if it was complete. After an error, the next rewind finishes the truncation.
    fn truncate_last_segment(&self, state: &mut DestageState, offset: i64, reopen: bool) -> Result<(), StorageError> {
        let Some(mut last) = self.segments.read().last().cloned() else { return Ok(()) };
        let (base_offset, now_ms) = (last.base_offset(), self.context.host.clock.now_ms());
        let index_interval_bytes = self.config.load().index_interval_bytes;
        if base_offset == offset {
            last = Arc::new(Segment::create(self.partition_dir.clone(), base_offset, now_ms)?);
            sync_segment(state, &last)?;
            // The segment also shows where the log starts.
            self.sync_partition_dir()?;
        } else if reopen || !last.is_writable() {
            last.flush_indexes(false)?;
            last = Arc::new(Segment::open(self.partition_dir.clone(), base_offset, now_ms, index_interval_bytes)?);
        }
        state.allocated_end = 0;
        state.unsynced.retain(|segment| segment.base_offset() < base_offset);
        // If the segment ended at the offset, it was not truncated, and not flushed either.
        state.unsynced.push(last.clone());
        if let Some(slot) = self.segments.write().last_mut() {
            *slot = last.clone();
        }
        if last.next_offset() > offset {
            // The truncation also flushes the remaining records.
            let truncated = last.truncate(offset, index_interval_bytes).map_err(StorageError::from);
            // A rewind would only fail again at a damaged batch.
            truncated.inspect_err(|error| state.must_rewind |= error.disk_error().is_some())?;
        }
        Ok(())
    }

    pub(super) fn remove_segment(&self, segment: &Segment) -> Result<(), StorageError> {
        for suffix in names::SEGMENT_FILES {
            remove_if_there(&*self.partition_dir.disk, &segment.path(suffix))?;
        }
        Ok(())
    }

    /// Truncates the segments to the flushed records if a flush has failed. Later batches are still in memory and are written again.
    pub(super) fn rewind_if_necessary(&self, state: &mut DestageState) -> Result<(), StorageError> {
        if state.must_rewind {
            self.rewind(state)?;
            state.must_rewind = false;
        }
        Ok(())
    }

    fn rewind(&self, state: &mut DestageState) -> Result<(), StorageError> {
        let flushed_end = self.offsets.flushed_end();
        // Otherwise the next start reads them from the journal.
        self.check_in_memory(flushed_end)?;
        self.truncate_segments(state, flushed_end)?;
        self.tail.write().undestage_from(flushed_end);
        // The failed flush can have been that of a truncation.
        Ok(self.trim_last_segment(state)?.map_or(Ok(()), |last| last.finish_index_truncation())?)
    }

    /// Removes all bytes after the last batch of the log, and flushes that. Returns the last segment.
    pub(super) fn trim_last_segment(&self, state: &mut DestageState) -> Result<Option<Arc<Segment>>, StorageError> {
        state.allocated_end = 0;
        let Some(last) = self.segments.read().last().cloned() else { return Ok(None) };
        trim(&last)?;
        sync_segment(state, &last).map(|()| Some(last))
    }

    /// Fails for good unless the tail has all records from an offset on, so that they can be written again after a failed flush.
    pub(super) fn check_in_memory(&self, offset: i64) -> Result<(), StorageError> {
        if self.tail.read().start_offset() > offset {
            let reason = "a flush failed, and its records are no longer in memory";
            return Err(StorageError::Offline { dir: self.context.dir.clone(), reason: reason.into() });
        }
        Ok(())
    }
}

/// Completes truncations that have begun.
pub(crate) fn finish_truncations(context: &Context<Log>, truncations: Vec<Truncation>) -> Result<(), StorageError> {
    execute(context, truncations).inspect_err(|error| context.handle_disk_error(error))
}

fn execute(context: &Context<Log>, mut truncations: Vec<Truncation>) -> Result<(), StorageError> {
    // Continue after an error, because only the first attempt can release a damaged log for its repair.
    let prepared = Vec::from_iter(truncations.iter_mut().map(Truncation::prepare));
    prepared.into_iter().collect::<Result<(), _>>()?;
    truncations.retain(Truncation::removes_records);
    if truncations.is_empty() {
        return Ok(());
    }
    context.lower_cleaned_offsets(truncations.iter().map(|it| (it.log_id(), it.kept_end())))?;
    let last = context.journal.submit_all(truncations.iter().flat_map(Truncation::entries))?;
    // Wait without a lock of the logs: the journal may be waiting for a checkpoint, which needs them.
    context.journal.wait_durable(last)?;
    in_parallel(&truncations, || |truncation: &Truncation| truncation.apply(last))?;
    // A start after a crash would trust new records below an old recovery point without verifying them.
    context.store_recovery_points()?;
    context.lower_high_watermarks()?;
    truncations.iter().for_each(Truncation::finish);
    Ok(())
}
