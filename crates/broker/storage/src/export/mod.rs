//! Reads committed records for the tier. No repair reaches a tiered record, so an export waits for the repair of local
//! damage.

mod buffers;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::Arrival;
use protocol::records::{BatchError, BatchHeader, Batches};
use thiserror::Error;

pub use buffers::RunBuffers;

use crate::error::StorageError;
use crate::files::leader_epochs::EpochStart;
use crate::files::producer_snapshot;
use crate::files::transaction_index::AbortedTransaction;
use crate::log::{Load, Log, run_from};
use crate::segment::check_within;

/// Why an export has failed. Discard all its batches.
#[derive(Debug, Error)]
pub enum ExportError {
    /// The records are not stable or are deleted, or the leadership has ended.
    #[error("the log has changed during the upload")]
    Changed,
    /// An export that [continues a backup](Export::continuing_backup) lacks a record of the batch after this offset.
    #[error("compaction has removed records after offset {0}, so the backup waits for a full copy")]
    Gap(i64),
    /// The rebuild is queued.
    #[error(
        "the upload waits for the rebuild of a transaction index. If this lasts, run `yeoul scrub --bootstrap-server BROKER`"
    )]
    Unverified,
    /// A damaged segment is a suspect now.
    #[error("cannot read the local records: {0}. The upload follows their repair, which `yeoul scrub --status` shows")]
    Storage(#[from] StorageError),
}

/// A running export. All its functions block on disk I/O.
pub struct Export {
    log: Arc<Log>,
    offsets: Range<i64>,
    next_offset: i64,
    leader_epoch: i32,
    epochs: Vec<EpochStart>,
    /// The log start offset of the backup that the export continues.
    backup_start: Option<i64>,
    /// The offset after the last batch before the first gap.
    gap: Option<i64>,
    buffers: Arc<RunBuffers>,
}

/// The state of the log at the end of an export.
#[derive(Debug)]
pub struct ExportSummary {
    /// The offset after the last batch. It is below the requested end if compaction has left a gap there.
    pub end_offset: i64,
    /// The leader epochs of the batches. Old message formats have none.
    pub epochs: Vec<EpochStart>,
    /// The producer snapshot at the end, in Kafka's format.
    pub producers: Bytes,
    /// The arrival of the records.
    pub arrival: Arrival,
}

impl Export {
    /// Begins to export a leader's records. They must end between two batches, at or below the high watermark.
    pub fn new(log: &Arc<Log>, offsets: Range<i64>, leader_epoch: i32) -> Export {
        Export {
            log: Arc::clone(log),
            next_offset: offsets.start,
            offsets,
            leader_epoch,
            epochs: Vec::new(),
            backup_start: None,
            gap: None,
            buffers: Arc::default(),
        }
    }

    /// Lets the export fail at a gap, which can have had the tombstone or the marker for a record of the backup.
    /// `start` is the log start offset of the backup.
    pub fn continuing_backup(self, start: i64) -> Export {
        Export { backup_start: Some(start), ..self }
    }

    /// Lets the export share its buffers with others.
    pub fn with_buffers(self, buffers: Arc<RunBuffers>) -> Export {
        Export { buffers, ..self }
    }

    /// Returns all aborted transactions that overlap the offsets, also those that end later.
    /// The records must be stable.
    ///
    /// # Errors
    /// See [`ExportError`].
    pub fn aborted(&self) -> Result<Vec<AbortedTransaction>, ExportError> {
        // Each attempt would otherwise upload the batches before a known corrupt range again.
        for range in self.log.corrupt_ranges().into_iter().filter(|range| range.start < self.offsets.end) {
            self.log.segments().check_whole(range.start.max(self.offsets.start)).map_err(StorageError::from)?;
        }

        let is_stable = || self.log.is_stable_below(self.offsets.end);
        let was_stable = is_stable();
        let aborted = self.checked(self.log.verified_aborted(self.offsets.start, self.offsets.end))?;
        if !was_stable || !is_stable() {
            return Err(ExportError::Changed);
        }
        aborted.ok_or(ExportError::Unverified)
    }

    /// Returns about 1 MiB of verified batches without erased records, or `None` at the end.
    ///
    /// # Errors
    /// See [`ExportError`].
    pub fn read(&mut self) -> Result<Option<Bytes>, ExportError> {
        let run = match self.log.segments().holding(self.next_offset) {
            _ if self.next_offset >= self.offsets.end => Ok(None),
            Some(segment) => segment.borrow_file(|| self.read_run()),
            // A new log has its first batches only in the tail.
            None => self.read_run(),
        };
        let run = self.checked(run)?;

        let ends_early = self.backup_start.is_some() && run.is_none() && self.next_offset < self.offsets.end;
        if let Some(offset) = self.gap {
            return Err(ExportError::Gap(offset));
        }
        if ends_early {
            return Err(ExportError::Gap(self.next_offset));
        }
        Ok(run)
    }

    /// Ends the export after the last [`read`](Export::read).
    ///
    /// # Errors
    /// See [`ExportError`].
    pub fn finish(self) -> Result<ExportSummary, ExportError> {
        // Read this first, because the check below shows that the log has not forgotten it.
        let arrival = self.log.arrival(self.offsets.clone());
        let producers = self.checked(self.log.rebuild_producers(self.offsets.end))?;
        let producers = producer_snapshot::encode(producers.to_full_snapshot(), None).into();
        Ok(ExportSummary { end_offset: self.next_offset, epochs: self.epochs, producers, arrival })
    }

    /// A truncation or a deletion can overtake a read, and then also explains its error.
    fn checked<T>(&self, result: Result<T, StorageError>) -> Result<T, ExportError> {
        let Export { log, offsets, .. } = self;
        let leads = log.led_epoch() == Some(self.leader_epoch) && !log.is_deleted();
        let has_records = log.local_log_start_offset() <= offsets.start && offsets.end <= log.high_watermark();
        if leads && has_records { Ok(result?) } else { Err(ExportError::Changed) }
    }

    fn read_run(&mut self) -> Result<Option<Bytes>, StorageError> {
        self.log.segments().check_whole(self.next_offset)?;
        let data = self.log.read_visible(&run_from(self.next_offset), self.offsets.end)?;
        let run = self.log.load_into(data, Load::Verified, self.buffers.take())?;
        let run = run.map(|bytes| self.buffers.lend(bytes));
        for batch in Batches::new(run.as_deref().unwrap_or_default()) {
            let accepted = batch.and_then(|(header, _)| self.accept(header.following(self.next_offset)));
            accepted.map_err(|fault| self.log.segments().damage_at(self.next_offset, fault))?;
        }
        Ok(run.filter(|run| !run.is_empty()))
    }

    /// Checks that a batch continues the export.
    fn accept(&mut self, header: BatchHeader) -> Result<(), BatchError> {
        // DeleteRecords can cut inside a batch, and the empty batch of an accepted loss replaces several batches.
        let may_be_cut = self.next_offset == self.offsets.start
            && header.last_offset() >= self.next_offset
            && (self.next_offset == self.log.local_log_start_offset()
                || self.backup_start == Some(self.next_offset)
                || header.records_count == 0);
        let lowest_offset = if may_be_cut { 0 } else { self.next_offset };
        check_within(&header, lowest_offset..self.offsets.end)?;

        if self.backup_start.is_some() && self.log.has_gap_at(&header, self.next_offset) {
            self.gap.get_or_insert(self.next_offset);
        }

        // A replica discards its log if its list has another epoch for the tier's last record.
        if let Some(epoch) = self.log.listed_epoch(header.last_offset())
            && self.epochs.last().is_none_or(|last| last.epoch < epoch)
        {
            self.epochs.push(EpochStart { epoch, start_offset: header.base_offset.max(self.next_offset) });
        }

        self.next_offset = header.next_offset();
        Ok(())
    }
}
