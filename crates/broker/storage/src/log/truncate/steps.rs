//! The steps of a truncation, in their order. Many logs can share the steps that flush a common file.

use std::sync::Arc;

use crate::context::{Context, in_parallel};
use crate::error::StorageError;
use crate::journal::{Entry, EntryKind, Lsn};
use crate::log::append::check_offset;
use crate::log::replica::Role;
use crate::log::{AppendError, Log, PendingAppend, Writer};
use crate::segment::SegmentError;

/// A truncation that has begun. [`run`](Truncation::run) completes it.
#[must_use]
#[derive(Clone)]
pub(crate) struct Truncation {
    log: Arc<Log>,
    /// The new end of the log.
    offset: i64,
    extent: Extent,
    /// Whether this is a follower's first attempt, so that neither the log nor the journal has changed yet.
    can_cancel: bool,
    /// All appends before the truncation.
    earlier_appends: PendingAppend,
}

/// The records that a truncation removes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// The log ends early enough. The truncation only waits for the earlier appends.
    Nothing,
    /// Those from the new end on.
    Suffix,
    /// The log start offset moves to the new end too.
    Full,
}

/// Step 1.
impl Truncation {
    /// Begins to remove the records from `offset` on. The log must follow in `leader_epoch`. `None` allows any role.
    pub(crate) fn begin(log: &Arc<Log>, offset: i64, leader_epoch: Option<i32>) -> Result<Truncation, AppendError> {
        // Only a negative offset is invalid. One above the end of the log removes nothing.
        check_offset(offset.min(0))?;

        let writer = log.writer.lock();
        if let Some(leader_epoch) = leader_epoch {
            writer.leadership.check(Role::Follower, leader_epoch)?;
        }
        if offset >= log.log_end_offset() && !log.is_truncating() {
            return Ok(Truncation::of_empty_epochs(log, &writer, offset)?);
        }

        let extent = if offset < log.local_log_start_offset() { Extent::Full } else { Extent::Suffix };
        let can_cancel = leader_epoch.is_some() && !log.is_truncating();
        let begun = Truncation::reject_appends(log, &writer, offset, extent)?;
        Ok(Truncation { can_cancel, ..begun })
    }

    /// Begins to remove all records of a follower, which then starts at `offset`.
    pub(crate) fn begin_full(log: &Arc<Log>, offset: i64, leader_epoch: i32) -> Result<Truncation, AppendError> {
        check_offset(offset)?;
        let writer = log.writer.lock();
        writer.leadership.check(Role::Follower, leader_epoch)?;
        let begun = Truncation::reject_appends(log, &writer, offset, Extent::Full)?;

        if log.state.must_use_journal() {
            // The journal can hold the deletion of an earlier log of this partition. Recovery would apply it to this
            // empty log.
            log.state.context.journal.submit(log.entry(EntryKind::Create, 0))?;
        }
        Ok(begun)
    }

    /// Like [`begin_full`](Self::begin_full), for the copy of a log that moves to another log directory.
    pub(super) fn begin_full_of_copy(copy: &Arc<Log>, offset: i64) -> Result<Truncation, StorageError> {
        Truncation::reject_appends(copy, &copy.writer.lock(), offset, Extent::Full)
    }

    /// Removes only the leader epochs that have no records.
    fn of_empty_epochs(log: &Arc<Log>, _writer: &Writer, offset: i64) -> Result<Truncation, StorageError> {
        log.state.check_intact()?;
        // The journal can contain lost appends until it works again. They would return at the next start.
        if let Some(refusal) = log.state.context.essential_refusal() {
            return Err(refusal);
        }

        log.state.epochs.write().truncate_from_end(offset);
        let earlier_appends = log.pending_to_end();
        Ok(Truncation { log: log.clone(), offset, extent: Extent::Nothing, can_cancel: false, earlier_appends })
    }

    /// Marks the log as truncating. The writer's lock ensures that no append is running.
    fn reject_appends(
        log: &Arc<Log>,
        _writer: &Writer,
        mut offset: i64,
        mut extent: Extent,
    ) -> Result<Truncation, StorageError> {
        log.state.check_intact()?;

        let offsets = &log.state.offsets;
        let local_start = offsets.log_start();
        // The journal entry of a failed truncation remains, so this one must remove at least as much.
        if extent == Extent::Suffix
            && let Some(unfinished_end) = offsets.truncating_to()
        {
            if unfinished_end < local_start {
                offset = local_start;
                extent = Extent::Full;
            } else {
                offset = offset.min(unfinished_end);
            }
        }

        if extent == Extent::Full {
            offsets.begin_full_truncation();
        } else {
            offsets.begin_truncation(offset);
        }
        let earlier_appends = log.pending_to_end();
        Ok(Truncation { log: log.clone(), offset, extent, can_cancel: false, earlier_appends })
    }
}

/// Steps 2 to 6.
impl Truncation {
    /// Completes the truncation. Blocks on disk I/O.
    pub(super) fn run(self) -> Result<(), StorageError> {
        let context = Arc::clone(&self.log.state.context);
        Truncation::run_all(&context, vec![self])
    }

    /// Completes truncations in one log directory. They share the write of the journal and the checkpoint files.
    pub(crate) fn run_all(context: &Context<Log>, truncations: Vec<Truncation>) -> Result<(), StorageError> {
        Truncation::run_steps(context, truncations).inspect_err(|error| context.handle_disk_error(error))
    }

    fn run_steps(context: &Context<Log>, mut truncations: Vec<Truncation>) -> Result<(), StorageError> {
        // Step 2 continues after an error, because only the first attempt can release a damaged log for its repair.
        let mut prepared = Ok(());
        for truncation in &mut truncations {
            let result = truncation.prepare();
            prepared = prepared.and(result);
        }
        prepared?;

        truncations.retain(|truncation| truncation.extent != Extent::Nothing);
        if truncations.is_empty() {
            return Ok(());
        }

        // The cleaner must read the new records at these offsets.
        let kept_ends = truncations.iter().map(|truncation| (truncation.log.id(), truncation.kept_end()));
        context.lower_cleaned_offsets(kept_ends)?;
        Truncation::run_prepared(context, &truncations)
    }

    /// Journals, applies and finishes at least one truncation.
    fn run_prepared(context: &Context<Log>, truncations: &[Truncation]) -> Result<(), StorageError> {
        assert!(!truncations.is_empty(), "an empty list of truncations has no journal entry to wait for");

        // Step 3 holds no lock of the logs: the journal may be waiting for a checkpoint, which needs them.
        let entries: Vec<Entry> = truncations.iter().flat_map(Truncation::entries).collect();
        let entry_count = entries.len() as u64;
        let last_entry = context.journal.submit_all(entries.into_iter())?;
        let first_entry = Lsn(last_entry.0 + 1 - entry_count);
        context.journal.wait_durable(last_entry)?;

        // The pin keeps the entries in the journal until step 5 is done, so that a start can repeat the truncation.
        let pin = context.journal_pin.read();
        if context.journal.released() >= first_entry {
            drop(pin);
            // A checkpoint came first, perhaps because the journal is too small for all these entries.
            for half in truncations.chunks(truncations.len().div_ceil(2)) {
                Truncation::run_prepared(context, half)?;
            }
            return Ok(());
        }

        // Step 4.
        in_parallel(truncations.to_vec(), move |truncation| truncation.apply(last_entry))?;

        // Step 5. A start after a crash would take new records below the old offsets for flushed and committed.
        context.store_recovery_points()?;
        context.lower_high_watermarks()?;
        drop(pin);

        // Step 6.
        for truncation in truncations {
            truncation.accept_appends();
        }
        Ok(())
    }

    /// Determines the final end of the log, and makes the records below it durable.
    fn prepare(&mut self) -> Result<(), StorageError> {
        self.earlier_appends.wait()?;
        if self.extent == Extent::Nothing {
            return Ok(());
        }

        // A swap changes the batches that determine the new end. No further one can begin after step 1.
        if let Err(error) = self.log.segments.complete_swap() {
            // A resumed truncation could no longer give way to a repair.
            if self.can_cancel {
                self.accept_appends();
            }
            return Err(error);
        }
        if self.extent == Extent::Full {
            return Ok(());
        }

        let last_start = self.log.writer.lock().last_start;
        if let Some(lsn) = last_start {
            // The log start offset must be final. If this entry is lost, the old offset remains.
            let _ = self.log.state.context.journal.wait_durable(lsn);
        }

        let end_offset = self.log.end_below(self.offset).inspect_err(|error| self.cancel_if_damaged(error))?;
        let local_start = self.log.local_log_start_offset();
        if end_offset < local_start {
            // The segments must not end below the log start offset.
            self.offset = self.offset.min(local_start);
            self.extent = Extent::Full;
            self.log.state.offsets.begin_full_truncation();
            return Ok(());
        }

        if self.can_cancel
            && let Err(error) = self.check_kept_batches(end_offset)
        {
            self.cancel_if_damaged(&error);
            return Err(if self.log.is_closed() { StorageError::Closed } else { error });
        }

        self.offset = end_offset;
        self.log.state.offsets.begin_truncation(end_offset);
        self.flush_kept_records()
    }

    /// A trial: `apply` needs the same batches, but would meet their damage only after it has truncated the log.
    fn check_kept_batches(&self, end_offset: i64) -> Result<(), StorageError> {
        self.log.segments.check_kept_headers(end_offset)?;
        self.log.rebuild_producers(end_offset).map(drop)
    }

    /// The next appends go to the journal, which must not continue after records that only the page cache has.
    fn flush_kept_records(&self) -> Result<(), StorageError> {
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
    fn cancel_if_damaged(&self, error: &StorageError) {
        if let StorageError::Segment(error) = error
            && matches!(**error, SegmentError::Corrupt { .. })
            && self.can_cancel
        {
            self.accept_appends();
            self.log.segments.suspect_file_of(error);
        }
    }

    /// Returns the offset from which all records are removed.
    fn kept_end(&self) -> i64 {
        if self.extent == Extent::Full { 0 } else { self.offset }
    }

    /// Returns the journal entries. A full truncation is a truncation to 0, followed by a new log start offset.
    fn entries(&self) -> Vec<Entry> {
        let mut entries = vec![self.log.entry(EntryKind::Truncate, self.kept_end())];
        if self.extent == Extent::Full {
            entries.push(self.log.entry(EntryKind::Start, self.offset));
        }
        entries
    }

    /// Truncates the log after its journal entries are on disk. `lsn` is the number of the last one or a later one.
    fn apply(&self, lsn: Lsn) -> Result<(), StorageError> {
        assert!(
            self.extent != Extent::Nothing,
            "a truncation of {} that must keep all records is applied",
            self.log.id()
        );
        // Without the entry, a start after a crash could not finish a half-done truncation.
        let is_journaled = lsn <= self.log.state.context.journal.durable();
        assert!(is_journaled, "a truncation of {} removes records before its entry is on disk", self.log.id());

        let mut writer = self.log.writer.lock();
        if self.log.is_closed() {
            // A copy may replace the log soon, and must then be truncated instead.
            return Err(StorageError::Closed);
        }
        let is_allowed = writer.leadership.led_epoch().is_none() || self.kept_end() >= self.log.high_watermark();
        assert!(is_allowed, "a truncation of {} lowers the high watermark of its leader", self.log.id());

        if self.extent == Extent::Full {
            self.log.apply_full_truncation(&mut writer, self.offset, lsn)
        } else {
            self.log.apply_truncation(&mut writer, self.offset, lsn)
        }
    }

    fn accept_appends(&self) {
        self.log.state.offsets.end_truncation();
        self.log.mark_dirty();
    }
}
