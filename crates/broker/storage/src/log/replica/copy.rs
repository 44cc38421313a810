//! Copies a log to another log directory while it is in use (KIP-113).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use host::threads::{Mutex, RwLock};
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::records::{BatchError, Batches, read_end_txn, verify};

use crate::error::StorageError;
use crate::log::append::{CheckedBatch, check_follows};
use crate::log::read::Load;
use crate::log::retention::Source;
use crate::log::segments::LogVersion;
use crate::log::{AppendError, Log, PendingAppend};

/// The state of a log's move to another log directory.
pub(in crate::log) struct MoveState {
    /// Whether appends are paused. Each append holds this lock for reading.
    pub(in crate::log) frozen: RwLock<bool>,
    /// The copy in the other log directory.
    copy: Mutex<Weak<Log>>,
    /// Whether the log may have been fully truncated since it was last copied.
    /// This is unknown after the log was opened.
    may_be_fully_truncated: AtomicBool,
}

impl MoveState {
    pub(in crate::log) fn new() -> MoveState {
        MoveState { frozen: RwLock::new(false), copy: Mutex::default(), may_be_fully_truncated: AtomicBool::new(true) }
    }

    pub(in crate::log) fn note_full_truncation(&self) {
        self.may_be_fully_truncated.store(true, Ordering::Release);
    }

    /// Returns whether the log may have been fully truncated since the last call.
    fn take_full_truncation(&self) -> bool {
        self.may_be_fully_truncated.swap(false, Ordering::AcqRel)
    }
}

impl Log {
    /// Rejects appends until the log is [thawed](Log::thaw).
    /// Waits for running appends, and returns a pending append for all records.
    pub fn freeze(self: &Arc<Self>) -> PendingAppend {
        *self.moving.frozen.write() = true;
        let _writer = self.writer.lock();
        self.state.status.set_closed(true);
        self.pending_to_end()
    }

    /// Accepts appends again, and calls the [watchers](Log::watch).
    pub fn thaw(&self) {
        let writer = self.writer.lock();
        self.state.status.set_closed(self.is_deleted());
        drop(writer);
        *self.moving.frozen.write() = false;
        self.watchers.call();
    }

    /// Returns whether the log is frozen. That ends soon: either appends are accepted again, or another log replaces
    /// this one.
    pub fn is_frozen(&self) -> bool {
        *self.moving.frozen.read() && !self.is_deleted()
    }

    /// Copies the next records, about 1 MiB, and waits until the copy has flushed them. Before that, truncates the copy
    /// where this log was truncated. Copies records above the high watermark only while the log is frozen, because
    /// others can still be truncated. Returns the number of bytes, or 0 if nothing is left to copy. Blocks on disk I/O.
    ///
    /// # Errors
    /// The records of this log stay unchanged. The copy can be partly truncated, and the next call continues from
    /// there.
    ///
    /// - `Storage`: a disk error in either log, a damaged batch, or a refusal of the copy.
    /// - `Invalid`: the leader epochs of the batches fall. A retry fails too.
    /// - `LargerThanJournal`: the batches do not fit into the journal of the copy.
    pub fn copy_to(&self, copy: &Arc<Log>) -> Result<usize, AppendError> {
        if self.is_half_loaded() {
            // The copy would count as whole.
            return Err(StorageError::Truncating.into());
        }

        *self.moving.copy.lock() = Arc::downgrade(copy);
        loop {
            let version = self.segments.version();
            self.empty_outdated(copy)?;
            self.truncate_diverged(copy)?;
            self.copy_base_snapshot_to(copy)?;
            let last_deleted = self.state.epochs.read().last_deleted;
            copy.state.epochs.write().last_deleted =
                last_deleted.filter(|last| last.start_offset + 1 == copy.local_log_start_offset());

            let limit = if self.is_frozen() { self.log_end_offset() } else { self.high_watermark() };
            let offset = copy.log_end_offset();
            let read = self.read_whole_run(offset, limit, Load::Verified);
            if offset < self.local_log_start_offset() {
                // Retention has overtaken the copy.
                // The read can have skipped a marker, whose transaction would stay open.
                continue;
            }
            let records = read.inspect_err(|error| self.handle_disk_error(error))?;
            if self.segments.version().was_truncated_since(version) {
                // These records can follow others than the copy has.
                continue;
            }

            let Some(records) = records else { return Ok(0) };
            self.flush_copied(&records).inspect_err(|error| self.handle_disk_error(error))?;
            copy.append_copy(&records, &self.arrivals_from(offset))?.wait()?;
            self.check_progress(copy, offset, version)?;
            return Ok(records.len());
        }
    }

    /// Returns whether a copy in another log directory has begun.
    pub(super) fn has_copy(&self) -> bool {
        self.moving.copy.lock().upgrade().is_some_and(|copy| !copy.is_deleted())
    }

    /// Fails if the next call would truncate and copy the batches from `offset` on again.
    /// No checksum covers the leader epoch of a batch.
    fn check_progress(&self, copy: &Log, offset: i64, version: LogVersion) -> Result<(), BatchError> {
        let repeats = self.common_end(copy) <= offset;
        if repeats && !self.segments.is_truncated_since(version) && self.local_log_start_offset() <= offset {
            return Err(BatchError::InvalidRecord("the leader epoch of a batch contradicts leader-epoch-checkpoint"));
        }
        Ok(())
    }

    /// Empties the copy of a compacted log that may have been fully truncated. The copy can
    /// [lack keys](Log::truncation_loses_keys) that this log has received again, and the leader epochs do not show
    /// that. After a start, the cleaner may also not have known the copy.
    /// Also empties a copy with [damaged producers](Log::has_damaged_producers).
    fn empty_outdated(&self, copy: &Arc<Log>) -> Result<(), AppendError> {
        if copy.has_damaged_producers() {
            copy.truncate_copy_fully(self.local_log_start_offset())?;
            copy.trust_producers()?;
        }

        if self.moving.take_full_truncation() && self.segments.may_be_compacted() && !copy.is_empty() {
            let truncated = copy.truncate_copy_fully(self.local_log_start_offset());
            return truncated.inspect_err(|_| self.moving.note_full_truncation());
        }
        Ok(())
    }

    /// Repeats the partial and full truncations of this log in a copy.
    fn truncate_diverged(&self, copy: &Arc<Log>) -> Result<(), AppendError> {
        let local_start = self.local_log_start_offset();
        let common_end = self.common_end(copy);
        if !(copy.local_log_start_offset()..=common_end).contains(&local_start) {
            copy.truncate_copy_fully(local_start)
        } else if common_end < copy.log_end_offset() || copy.is_truncating() {
            copy.truncate_copy(common_end)
        } else {
            Ok(())
        }
    }

    /// Flushes records that were acknowledged from memory. Otherwise a power failure could remove them only from this
    /// log. A single replica keeps its leader epoch, so the copy would not notice that.
    fn flush_copied(&self, records: &[u8]) -> Result<(), StorageError> {
        let end_offset = Batches::new(records).flatten().last().map_or(0, |(header, _)| header.next_offset());
        if end_offset > self.durable_end_offset() {
            self.flush()?;
        }
        Ok(())
    }

    /// Continues with the producer state of the copy that has become this log. A snapshot contains only the last batch
    /// of each producer, but a producer can repeat five batches.
    pub(crate) fn take_producers_of(&self, copy: &Log) {
        let producers = std::mem::take(&mut copy.writer.lock().producers);
        self.set_producers(&mut self.writer.lock(), producers);
    }

    /// Returns the end of the records that a copy has in common with this log.
    fn common_end(&self, copy: &Log) -> i64 {
        let epochs = copy.state.epochs.read().clone();
        self.state.epochs.read().common_end(self.log_end_offset(), &epochs, copy.log_end_offset())
    }

    /// Returns about 1 MiB of whole batches below the high watermark from an offset on, or `None` at the end.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error if a segment is unreadable, or the header of the first batch is damaged.
    pub fn read_acknowledged(&self, offset: i64) -> Result<Option<Bytes>, StorageError> {
        let read = self.read_run(offset, self.high_watermark());
        read.inspect_err(|error| self.handle_disk_error(error))
    }

    /// Appends batches of the original log to this copy with the same offsets. Skips those that the copy already has.
    ///
    /// # Errors
    /// `Invalid` if a batch is incomplete, damaged or out of order. `LargerThanJournal` and `Storage` as for
    /// [`append`](Log::append). No batch is appended.
    pub fn append_copy(
        self: &Arc<Self>,
        records: &Bytes,
        arrivals: &[ArrivalSpan],
    ) -> Result<PendingAppend, AppendError> {
        let mut writer = self.writer.lock();
        self.state.check_usable()?;

        let (records, batches) =
            missing(&self.without_erased(records.clone())?, self.log_end_offset(), self.is_empty())?;
        self.state.check_fits_journal(records.len())?;

        let now_ms = self.state.context.host.clock.now_ms();
        Ok(self.append_final(
            &mut writer,
            records,
            &batches,
            Source::Copy(arrivals),
            &self.state.config.load(),
            now_ms,
        )?)
    }
}

/// Verifies the batches, and returns those that end at or after an offset.
fn missing(records: &Bytes, offset: i64, is_empty: bool) -> Result<(Bytes, Vec<CheckedBatch>), AppendError> {
    let mut start = 0;
    let mut next_offset = offset;
    let mut batches = Vec::new();
    for batch in Batches::new(records) {
        let (_, bytes) = batch?;
        let header = verify(bytes)?;
        if header.last_offset() < offset && batches.is_empty() {
            start += bytes.len();
            continue;
        }

        let header = header.following(next_offset);
        check_follows(&header, next_offset, is_empty && batches.is_empty())?;
        next_offset = header.next_offset();
        let marker = if header.is_control() { read_end_txn(bytes)? } else { None };
        batches.push(CheckedBatch { header, marker });
    }
    Ok((records.slice(start..), batches))
}
