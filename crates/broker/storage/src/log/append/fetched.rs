//! Appends records that a follower has fetched from its leader.

use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::records::{BatchError, BatchHeader, Batches, OFFSET_MAX, verify};

use super::PendingAppend;
use super::validate::CheckedBatch;
use crate::log::replica::Role;
use crate::log::retention::Source;
use crate::log::segments::BOUNDARY_OFFSETS;
use crate::log::{AppendError, Log};

impl Log {
    /// Appends the records of a fetch response with the leader's offsets and leader epochs.
    /// `leader_epoch` is the one of the fetch request.
    ///
    /// Checks the checksums and offsets, but decompresses only to remove erased records.
    /// Ignores an incomplete batch at the end, and all batches from
    /// the first one with a newer leader epoch on. Appends only as many batches as fit into the journal at once.
    /// Keeps `records` in memory.
    ///
    /// Returns the new end of the log. Wait for it before you fetch the next records, because the fetch offset tells
    /// the leader which records this replica has stored.
    ///
    /// # Errors
    /// No batch is appended, not even those before an invalid batch.
    ///
    /// - `Leadership`: the log does not follow in this epoch.
    /// - `Invalid`: a batch is damaged, or its offsets do not follow the end of the log.
    /// - `LargerThanJournal`: the first batch alone is too large.
    /// - `Storage`: as for [`append`](Log::append).
    pub fn append_fetched(self: &Arc<Self>, records: Bytes, leader_epoch: i32) -> Result<PendingAppend, AppendError> {
        self.append_fetched_with(records, &[], leader_epoch)
    }

    /// Like [`append_fetched`](Log::append_fetched), with the [arrivals](Log::arrivals_from) of the leader.
    ///
    /// # Errors
    /// The same.
    pub fn append_fetched_with(
        self: &Arc<Self>,
        records: Bytes,
        arrivals: &[ArrivalSpan],
        leader_epoch: i32,
    ) -> Result<PendingAppend, AppendError> {
        let mut writer = self.writer.lock();
        writer.leadership.check(Role::Follower, leader_epoch)?;
        self.state.check_usable()?;
        self.state.check_disk_space()?;

        let facts = FetchFacts {
            is_empty: self.is_empty(),
            log_end_offset: self.log_end_offset(),
            leader_epoch,
            bytes_max: self.state.context.journal.records_bytes_max(),
        };
        let records = self.without_erased(records)?;
        let (size, batches) = facts.check(&records)?;
        self.state.check_fits_journal(size)?;

        let now_ms = self.state.context.host.clock.now_ms();
        let config = self.state.config.load();
        Ok(self.append_final(&mut writer, records.slice(..size), &batches, Source::Copy(arrivals), &config, now_ms)?)
    }

    /// Returns whether an append of `bytes` is so large that the small appends of other logs should not wait for it.
    pub fn is_bulk(&self, bytes: usize) -> bool {
        bytes >= self.state.context.large_writes.bulk_bytes()
    }

    /// Returns whether the log has no batches, not even below the log start offset.
    pub(in crate::log) fn is_empty(&self) -> bool {
        self.local_log_start_offset() == self.log_end_offset() && self.size_bytes() == 0
    }
}

/// The facts that determine which fetched batches can be appended.
struct FetchFacts {
    is_empty: bool,
    log_end_offset: i64,
    leader_epoch: i32,
    /// Largest size of all batches together, unless there is only one.
    bytes_max: usize,
}

impl FetchFacts {
    /// Returns the batches to append and their size.
    fn check(&self, records: &[u8]) -> Result<(usize, Vec<CheckedBatch>), AppendError> {
        let mut size = 0;
        let mut next_offset = self.log_end_offset;
        let mut checked = Vec::new();
        for batch in Batches::new(records) {
            let bytes = match batch {
                Err(BatchError::Short { .. }) => break,
                batch => batch?.1,
            };
            if size > 0 && size + bytes.len() > self.bytes_max {
                break;
            }

            let header = verify(bytes)?.following(next_offset);
            if header.partition_leader_epoch > self.leader_epoch {
                break;
            }
            check_follows(&header, next_offset, self.is_empty && checked.is_empty())?;

            checked.push(CheckedBatch::of(header, bytes)?);
            next_offset = header.next_offset();
            size += bytes.len();
        }
        Ok((size, checked))
    }
}

/// Checks that a batch follows the previous batch. Compaction can leave gaps between them. The first batch of an empty
/// log can start before the log start offset, which can be within a batch.
pub(in crate::log) fn check_follows(header: &BatchHeader, next_offset: i64, is_first: bool) -> Result<(), BatchError> {
    check_offset(header.base_offset)?;
    if !header.is_legacy() && i64::from(header.last_offset_delta) >= BOUNDARY_OFFSETS {
        return Err(BatchError::InvalidRecord("the batch has too many offsets"));
    }
    let follows = header.base_offset >= next_offset || (is_first && header.last_offset() >= next_offset);
    if !follows {
        return Err(BatchError::InvalidRecord("the batch does not follow the end of the log"));
    }
    Ok(())
}

/// Checks an offset that the leader has sent.
pub(in crate::log) fn check_offset(offset: i64) -> Result<(), BatchError> {
    if !(0..=OFFSET_MAX).contains(&offset) {
        return Err(BatchError::InvalidRecord("the offset is negative or too large"));
    }
    Ok(())
}
