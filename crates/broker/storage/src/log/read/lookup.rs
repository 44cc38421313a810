//! Finds offsets by timestamp.

use protocol::records::{BatchHeader, NO_TIMESTAMP, records};

use crate::error::StorageError;
use crate::log::state::TailBatch;
use crate::log::{DECOMPRESSED_BYTES_MAX, Log, OffsetSpec, ReadError, TimestampOffset};

impl Log {
    /// Returns the requested offset (ListOffsets), or `None` if there is no such record. `Latest` is the high
    /// watermark. Can block on disk I/O.
    ///
    /// # Errors
    /// `Deleted` if the log was deleted. A search by timestamp fails with `Storage` if it meets an unreadable file or a
    /// damaged batch.
    pub fn offset_for_timestamp(&self, spec: OffsetSpec) -> Result<Option<TimestampOffset>, ReadError> {
        let find = || match spec {
            OffsetSpec::Timestamp(timestamp) => self.segments.retry_if_replaced(|| self.first_at_or_after(timestamp)),
            OffsetSpec::Latest => Ok(Some(self.latest())),
            OffsetSpec::Earliest | OffsetSpec::EarliestLocal => Ok(Some(self.earliest())),
            OffsetSpec::MaxTimestamp => self.segments.retry_if_replaced(|| self.with_max_timestamp()),
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => Ok(None),
        };
        self.checked_read(|| Ok(find()?))
    }

    /// Returns the high watermark with the current leader epoch.
    fn latest(&self) -> TimestampOffset {
        let leader_epoch = self.latest_epoch().unwrap_or(-1);
        TimestampOffset { timestamp: -1, offset: self.high_watermark(), leader_epoch }
    }

    /// Returns the log start offset with the epoch of its record.
    fn earliest(&self) -> TimestampOffset {
        self.with_epoch(TimestampOffset { timestamp: -1, offset: self.local_log_start_offset(), leader_epoch: -1 })
    }

    fn first_at_or_after(&self, timestamp: i64) -> Result<Option<TimestampOffset>, StorageError> {
        self.with_start(|from| self.first_from(from, timestamp))
    }

    /// Calls `search` with the log start offset. Repeats this if the offset has changed in the meantime, because
    /// segments may have been deleted.
    fn with_start<T>(&self, search: impl Fn(i64) -> Result<T, StorageError>) -> Result<T, StorageError> {
        loop {
            let start = self.local_log_start_offset();
            let found = search(start);
            if start == self.local_log_start_offset() {
                return found;
            }
        }
    }

    fn first_from(&self, from: i64, timestamp: i64) -> Result<Option<TimestampOffset>, StorageError> {
        // Read the tail first: batches evicted after this point are already in segments.
        let in_tail = self.in_tail(|batch| batch.max_timestamp >= timestamp);
        for segment in self.segments.since(from) {
            let is_older = segment.is_older_than(timestamp, from);
            if is_older.inspect_err(|error| self.segments.suspect_after(error, &segment))? {
                continue;
            }

            let found = segment.find_timestamp(timestamp, from, segment.size(), *DECOMPRESSED_BYTES_MAX);
            if let Some(found) = found.inspect_err(|error| self.segments.suspect_after(error, &segment))? {
                let timestamp = found.timestamp;
                let offset = found.offset;
                let leader_epoch = found.leader_epoch;
                return Ok(Some(TimestampOffset { timestamp, offset, leader_epoch }));
            }
        }

        for batch in &in_tail {
            let wanted = |found: &TimestampOffset| found.timestamp >= timestamp && found.offset >= from;
            if let Some(found) = find_in(batch, wanted)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the batches in memory that match.
    fn in_tail(&self, wanted: impl Fn(&TailBatch) -> bool) -> Vec<TailBatch> {
        self.state.tail.read().since(i64::MIN).filter(|batch| wanted(batch)).cloned().collect()
    }

    fn with_epoch(&self, found: TimestampOffset) -> TimestampOffset {
        let leader_epoch = self.state.epochs.read().epoch_at(found.offset).unwrap_or(-1);
        TimestampOffset { leader_epoch, ..found }
    }

    fn with_max_timestamp(&self) -> Result<Option<TimestampOffset>, StorageError> {
        self.with_start(|from| self.max_from(from))
    }

    /// Searches all of the segment that contains the log start offset, like Kafka.
    /// So the result can be below the log start offset.
    fn max_from(&self, start: i64) -> Result<Option<TimestampOffset>, StorageError> {
        let from = self.segments.holding(start).map_or(0, |segment| segment.base_offset());
        // An empty batch keeps the timestamp of its former records.
        let has_records =
            |batch: &TailBatch| BatchHeader::parse(&batch.bytes).is_ok_and(|header| header.records_count > 0);
        let in_tail = self.in_tail(|batch| batch.last_offset >= from && has_records(batch));
        let mut max = in_tail.iter().map(|batch| batch.max_timestamp).max();

        for segment in self.segments.since(from) {
            let known = segment.max_timestamp().and_then(|known| segment.verify_times(start).map(|()| known));
            let known = known.inspect_err(|error| self.segments.suspect_after(error, &segment))?;
            max = max.max(known.map(|known| known.timestamp));
        }
        self.first_from(from, max.unwrap_or(NO_TIMESTAMP))
    }
}

/// Returns the first matching record of a batch.
fn find_in(
    batch: &TailBatch,
    wanted: impl Fn(&TimestampOffset) -> bool,
) -> Result<Option<TimestampOffset>, StorageError> {
    let corrupt = |error: protocol::records::BatchError| StorageError::Failing(error.to_string().into());
    let records = records(&batch.bytes, *DECOMPRESSED_BYTES_MAX).map_err(corrupt)?;
    let leader_epoch = records.header().partition_leader_epoch;
    for record in records {
        let record = record.map_err(corrupt)?;
        let found = TimestampOffset { timestamp: record.timestamp, offset: record.offset, leader_epoch };
        if wanted(&found) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
