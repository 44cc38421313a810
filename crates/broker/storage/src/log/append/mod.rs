//! Appends records to a log.

mod fetchable_end;
mod fetched;
mod pending_append;
mod roll;
mod route;
mod validate;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use protocol::records::{BatchHeader, SchemaCheck, set_base_offset_and_epoch};

pub(super) use fetched::{check_follows, check_offset};
pub(super) use pending_append::PastTruncations;
pub use pending_append::PendingAppend;
pub(super) use roll::ActiveFacts;
pub(super) use route::Routing;
pub(super) use validate::CheckedBatch;

use super::producer_state::PendingSnapshot;
use super::replica::Role;
use super::retention::Source;
use super::state::TailBatch;
use super::{AppendError, AppendInfo, AppendResult, Log, LogConfig, Writer};
use crate::error::StorageError;
use crate::journal::{Entry, EntryKind};
use crate::producers::{Admission, Duplicate, Origin};
use validate::{CheckedRecords, check};

impl Log {
    /// Appends batches and assigns their offsets. Wait for [`AppendResult::pending`] before you acknowledge the
    /// records.
    /// Never blocks on disk I/O.
    ///
    /// Changes a `BytesMut` in place and keeps it in memory. A `Bytes` is copied first if it is shared. An append for a
    /// client must first wait while the journal [is busy](crate::Journal::is_busy).
    ///
    /// Only the leader's log accepts appends, and only with its current leader epoch; see
    /// [`become_leader`](Log::become_leader).
    ///
    /// # Errors
    /// The log stays unchanged.
    ///
    /// - `Invalid`, `MessageTooLarge`, `RecordListTooLarge` or `LargerThanJournal`: the records break a rule or a
    ///   limit, so a retry fails too.
    /// - `Leadership`: the log does not lead in this epoch.
    /// - `Producer`: the epoch, the sequence number or the transaction does not match the producer's state.
    /// - `Frozen`: a move has paused the log. Append the returned records again when the move has ended.
    /// - `Storage`: a refusal, a [fenced epoch](Log::fenced_epoch), or the disk error that keeps the journal from
    ///   growing for a large batch.
    pub fn append(
        self: &Arc<Self>,
        records: impl Into<BytesMut>,
        info: AppendInfo,
    ) -> Result<AppendResult, AppendError> {
        self.append_with_schemas(records.into(), info, None)
    }

    /// Like [`append`](Log::append), and checks the schema ids in a client's batch.
    ///
    /// # Errors
    /// Also `UnknownSchema`, with the unchanged batch. `schemas` then lists the records.
    pub fn append_with_schemas(
        self: &Arc<Self>,
        records: BytesMut,
        info: AppendInfo,
        schemas: Option<&mut SchemaCheck<'_>>,
    ) -> Result<AppendResult, AppendError> {
        self.append_owned(records, info, schemas, None)
    }

    /// Like [`append`](Log::append), but only if the first record gets this offset.
    /// The caller then knows all earlier records.
    ///
    /// # Errors
    /// Also `OtherEnd`.
    pub fn append_at(
        self: &Arc<Self>,
        offset: i64,
        records: BytesMut,
        info: AppendInfo,
    ) -> Result<AppendResult, AppendError> {
        self.append_owned(records, info, None, Some(offset))
    }

    fn append_owned(
        self: &Arc<Self>,
        records: BytesMut,
        info: AppendInfo,
        schemas: Option<&mut SchemaCheck<'_>>,
        offset: Option<i64>,
    ) -> Result<AppendResult, AppendError> {
        let frozen = self.moving.frozen.read();
        if *frozen && !self.is_deleted() {
            return Err(AppendError::Frozen(records));
        }

        // Validation can decompress, so it runs before `writer` is locked.
        let config = self.state.config.load();
        let checked = check(records, &info, &config, schemas)?;
        self.state.check_fits_journal(checked.bytes.len())?;

        let mut writer = self.writer.lock();
        writer.leadership.check(Role::Leader, info.leader_epoch)?;
        self.state.check_usable()?;
        self.state.check_disk_space()?;
        self.check_not_fenced(info.leader_epoch)?;
        if offset.is_some_and(|offset| offset != self.log_end_offset()) {
            return Err(AppendError::OtherEnd);
        }

        if let Some(duplicate) = writer.admit(&checked.batches, info.origin, self.local_log_start_offset())? {
            return Ok(self.answer_duplicate(duplicate));
        }

        let appended = self.append_checked(&mut writer, checked, &info, &config)?;
        let is_fetchable = self.make_fetchable(&writer, appended.last_offset + 1, &config);
        drop(writer);
        drop(frozen);

        if is_fetchable {
            self.watchers.call_followers();
        } else if config.ack_from_memory {
            self.watchers.call();
        }
        Ok(appended)
    }

    /// Returns the result for a duplicate batch, which may not be on disk yet.
    /// The batch's timestamp replaces the time of the append.
    pub(super) fn answer_duplicate(self: &Arc<Self>, duplicate: Duplicate) -> AppendResult {
        AppendResult {
            base_offset: duplicate.base_offset,
            last_offset: duplicate.last_offset,
            log_append_time_ms: duplicate.timestamp,
            local_log_start_offset: self.local_log_start_offset(),
            pending: self.pending_to_end(),
            stored_bytes: 0,
            duplicate: true,
        }
    }

    fn append_checked(
        self: &Arc<Self>,
        writer: &mut Writer,
        checked: CheckedRecords,
        info: &AppendInfo,
        config: &LogConfig,
    ) -> Result<AppendResult, AppendError> {
        let CheckedRecords { bytes, mut batches, log_append_time_ms } = checked;
        let base_offset = self.log_end_offset();
        let bytes = assign_offsets(bytes, &mut batches, base_offset, info.leader_epoch);
        let byte_count = bytes.len();
        let pending = self.append_final(writer, bytes, &batches, Source::Producer, config, info.now_ms)?;

        let last_offset = batches.last().map_or(base_offset, |batch| batch.header.last_offset());
        self.counts.add(last_offset + 1 - base_offset, byte_count);
        let local_log_start_offset = self.local_log_start_offset();
        Ok(AppendResult {
            base_offset,
            last_offset,
            log_append_time_ms,
            local_log_start_offset,
            pending,
            stored_bytes: byte_count,
            duplicate: false,
        })
    }

    /// Appends batches that have their final offsets and leader epochs, and returns their end.
    pub(super) fn append_final(
        self: &Arc<Self>,
        writer: &mut Writer,
        records: Bytes,
        batches: &[CheckedBatch],
        source: Source<'_>,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<PendingAppend, StorageError> {
        let Some((first, last)) = batches.first().zip(batches.last()) else { return Ok(self.pending_to_end()) };
        let offset = first.header.base_offset;
        let log_end_offset = self.log_end_offset();
        let route = self.choose_route(writer, log_end_offset, records.len())?;

        // The append is admitted, and only its writer can fail it now. Push to the tail before submitting, so that a
        // reader woken by the flush finds the batch.
        let spans = source.spans(offset.max(log_end_offset)..last.header.next_offset(), batches, config, now_ms);
        self.prepare_arrivals(writer, &spans, first.header.max_timestamp, config);
        self.add_batches(writer, records.clone(), batches, config, now_ms);
        self.add_arrivals(writer, spans);

        let append = Entry {
            kind: EntryKind::Append,
            owner: self.clone(),
            offset,
            end_offset: last.header.next_offset(),
            leader_epoch: last.header.partition_leader_epoch,
            records,
        };
        self.submit(writer, route, append);
        self.counts.note_append(now_ms);
        Ok(self.pending_to_end())
    }

    /// Adds batches to the tail, and updates producers, transactions and leader epochs. Does this for one batch after
    /// the other, because a segment that starts between them needs a snapshot of the producers.
    fn add_batches(
        &self,
        writer: &mut Writer,
        mut records: Bytes,
        batches: &[CheckedBatch],
        config: &LogConfig,
        now_ms: i64,
    ) {
        let mut end_offset = self.log_end_offset();
        let mut tail_batches = Vec::with_capacity(batches.len());
        for CheckedBatch { header, marker } in batches {
            let bytes = records.split_to(header.size_in_bytes());
            tail_batches.push(writer.tail_batch(end_offset, header, bytes, config, now_ms));
            end_offset = header.next_offset();

            let aborted = writer.producers.record(header, *marker);
            self.state.aborted.add(aborted);
            self.state.note_epoch(header);
        }

        // The last stable offset must stop at a new transaction before another thread can find its batch.
        if writer.producers.first_unstable_offset().is_some() || self.state.offsets.has_unstable() {
            self.update_last_stable_offset(writer);
        }
        self.state.push(tail_batches);
    }

    /// Returns when the appends that are changing the log at this moment have ended.
    pub(crate) fn wait_for_appends(&self) {
        drop(self.writer.lock());
    }
}

impl Writer {
    /// Checks the batches against the producer state. Returns the existing batch if one is a duplicate.
    fn admit(
        &self,
        batches: &[CheckedBatch],
        origin: Origin,
        local_log_start_offset: i64,
    ) -> Result<Option<Duplicate>, AppendError> {
        for batch in batches {
            if let Admission::Duplicate(duplicate) = self.producers.check(&batch.header, batch.marker, origin)? {
                if duplicate.last_offset < local_log_start_offset {
                    self.producers.check_old_duplicate(&batch.header)?;
                }
                return Ok(Some(duplicate));
            }
        }
        Ok(None)
    }

    /// Creates a batch for the tail, at the end of the active segment or the start of the next.
    pub(super) fn tail_batch(
        &mut self,
        log_end_offset: i64,
        header: &BatchHeader,
        bytes: Bytes,
        config: &LogConfig,
        now_ms: i64,
    ) -> TailBatch {
        let rolls = std::mem::take(&mut self.rolls_next) || self.active.must_roll(header, config, now_ms);
        let batch = TailBatch {
            base_offset: header.base_offset.min(log_end_offset),
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            rolls,
            arrival: 0,
            bytes,
        };

        if rolls {
            let base_offset = batch.segment_base_offset();
            self.snapshots.reserve_exact(1);
            self.snapshots.push(PendingSnapshot::at_roll(base_offset, &self.producers));
            self.active = self.active.successor(base_offset, now_ms);
        }
        self.active.note(header, config);
        self.snapshot_schedule.note_batch(batch.bytes.len());
        batch
    }
}

/// Writes offsets and the leader epoch to the batches and their headers.
fn assign_offsets(mut bytes: BytesMut, batches: &mut [CheckedBatch], base_offset: i64, leader_epoch: i32) -> Bytes {
    let mut at = 0;
    let mut offset = base_offset;
    for CheckedBatch { header, .. } in batches {
        set_base_offset_and_epoch(&mut bytes[at..], offset, leader_epoch);
        header.base_offset = offset;
        header.partition_leader_epoch = leader_epoch;
        offset = header.next_offset();
        at += header.size_in_bytes();
    }
    bytes.freeze()
}
