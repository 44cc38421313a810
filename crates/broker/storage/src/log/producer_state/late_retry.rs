//! Searches the log for the first copy of a retried batch. [`EarlierBatches`] explains the need.

use std::ops::Range;
use std::sync::Arc;

use protocol::records::{BatchHeader, Batches};

use crate::error::StorageError;
use crate::log::read::Load;
use crate::log::replica::Role;
use crate::log::{AppendError, AppendResult, Log, Writer};
use crate::producers::EarlierBatches;

/// A search reads this many offsets first, and doubles the number in each step.
const FIRST_STEP_OFFSETS: i64 = 16;
/// The limit for a step. A step keeps the header of each batch in memory.
const STEP_OFFSETS_MAX: i64 = 16 * 1024;
/// A search gives up after this many bytes.
const SEARCH_BYTES_MAX: usize = 128 * 1024 * 1024;

impl Writer {
    fn begin_search(&mut self, retry: &BatchHeader) -> Option<EarlierBatches> {
        if std::mem::take(&mut self.expects_retries) {
            self.producers.allow_searches();
        }
        self.producers.earlier_batches(retry).cloned()
    }
}

impl Log {
    /// Notes that a producer has received an error for an appended batch.
    /// The next search includes all batches up to that time.
    pub fn expect_late_retries(&self) {
        self.writer.lock().expects_retries = true;
    }

    /// Returns the first copy of a batch that [`append`](Log::append) has rejected as out of order. Finds only batches
    /// of former leaders and [expected retries](Log::expect_late_retries). Can block on disk I/O.
    ///
    /// # Errors
    /// Only a search fails: with `Leadership` if the log does not lead in this epoch afterwards, or with `Storage` if a
    /// segment is unreadable. The next call repeats the search.
    /// `Producer` if the batch can be a retry, but the search has not found it.
    pub fn find_late_retry(
        self: &Arc<Self>,
        retry: &BatchHeader,
        leader_epoch: i32,
    ) -> Result<Option<AppendResult>, AppendError> {
        let Some(mut earlier) = self.writer.lock().begin_search(retry) else {
            return Ok(None);
        };
        // The search reads the disk, so it runs on a copy, without `writer`.
        let searched = self.search_backwards(&mut earlier, retry);

        let mut writer = self.writer.lock();
        writer.leadership.check(Role::Leader, leader_epoch)?;
        searched?;

        let Some(current) = writer.producers.earlier_batches(retry) else { return Ok(None) };
        *current = earlier;
        if let Some(duplicate) = current.duplicate(retry) {
            return Ok(Some(self.answer_duplicate(duplicate)));
        }
        writer.producers.check_late_retry(retry, self.high_watermark())?;
        Ok(None)
    }

    fn search_backwards(&self, earlier: &mut EarlierBatches, retry: &BatchHeader) -> Result<(), StorageError> {
        let mut start = i64::MAX;
        let mut step = FIRST_STEP_OFFSETS;
        let mut budget = SEARCH_BYTES_MAX;
        while let Some(end) = earlier.unread_end(retry) {
            // Compaction can leave a step without batches, so `end` alone would not advance.
            let end = end.min(start);
            start = (end - step).max(self.local_log_start_offset());
            match self.headers_in(start..end, &mut budget)? {
                Some(headers) if start < end => {
                    for header in headers.iter().rev() {
                        earlier.add(header, retry);
                    }
                }
                _ => earlier.give_up(),
            }
            step = STEP_OFFSETS_MAX.min(step * 2);
        }
        Ok(())
    }

    /// Returns the headers of the batches that end in the range, or `None` if they exceed the `budget` of bytes.
    fn headers_in(&self, offsets: Range<i64>, budget: &mut usize) -> Result<Option<Vec<BatchHeader>>, StorageError> {
        /// Even a read without batches costs a lookup in the index.
        const READ_COST_BYTES: usize = 4096;

        let mut headers = Vec::new();
        let mut next = offsets.start;
        while next < offsets.end {
            let run = self.read_whole_run(next, offsets.end, Load::Verified)?.unwrap_or_default();
            let Some(rest) = budget.checked_sub(run.len() + READ_COST_BYTES) else { return Ok(None) };
            *budget = rest;

            let known = headers.len();
            let read = Batches::new(&run).map_while(Result::ok).map(|(header, _)| header);
            headers.extend(read.filter(|header| (next..offsets.end).contains(&header.last_offset())));
            next = headers[known..].last().map_or(offsets.end, BatchHeader::next_offset);
        }
        Ok(Some(headers))
    }
}
