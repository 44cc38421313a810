//! Finds the wanted records of one partition (pure).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{ErasureEntry, FetchRequest, FetchResponse};
use protocol::records::{BatchError, BatchHeader, NO_TIMESTAMP, Record, TimestampType, records};
use protocol::{ApiError, ErrorCode};

use super::originals::Trace;
use super::{Kind, Originals, Refusal, Selection};
use crate::consumer::DECOMPRESSED_BYTES_MAX;
use crate::error::check;
use crate::{ClientError, FetchedBatch, FetchedBatches};

const FETCH_BYTES: i32 = 1 << 20;
/// If the next wanted offset is further away, a fetch asks for a single batch.
const NEAR_OFFSETS: i64 = 500;
/// The start of the year 10000, in milliseconds since 1970.
const CALENDAR_END_MS: i64 = 253_402_300_800_000;

/// The records that a scan selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// Offsets. A timestamp, in milliseconds since 1970, selects only a record that has it.
    Offsets(BTreeSet<(i64, Option<i64>)>),
    /// All records with a key.
    Key {
        /// The bytes of each encoding of the key.
        encodings: BTreeSet<Bytes>,
        /// The current leader epoch of the partition.
        leader_epoch: i32,
    },
    /// All records that resemble single records of another topic. [`Originals::narrow`] then keeps the copies.
    Copies {
        /// These records.
        originals: Arc<Originals>,
        /// The current leader epoch of the partition.
        leader_epoch: i32,
    },
}

/// Reads a partition, including the records of aborted and open transactions. Send each [request](Scan::request) to the
/// leader, in version 12, and pass the response to [`Scan::accept`].
#[derive(Debug)]
pub struct Scan {
    partition: i32,
    offsets: Range<i64>,
    /// Offsets leave this set when the scan passes them.
    wanted: Wanted,
    /// The first unread offset. `None` after the end of the scan.
    position: Option<i64>,
    /// The last stable offset. The scan uses `read_committed` below it, because only that level says which records are
    /// aborted.
    stable_end: i64,
    records_read: i64,
    /// Whether a whole batch is missing. An erasure keeps each header, so this is a sign of compaction.
    lacks_batch: bool,
}

impl Scan {
    /// `offsets` reaches from the log start offset to the high watermark.
    ///
    /// # Errors
    /// A wanted offset is outside of this range. An offset below it is valid with a timestamp.
    pub fn new(partition: i32, offsets: Range<i64>, wanted: Wanted) -> Result<Scan, Refusal> {
        let Range { start, end } = offsets;
        if let Wanted::Offsets(wanted) = &wanted {
            for &(offset, timestamp) in wanted {
                if !(0..end).contains(&offset) {
                    return Err(Refusal::OutOfRange { offset, end });
                }
                if offset < start && timestamp.is_none() {
                    return Err(Refusal::Deleted { offset, start });
                }
            }
        }

        Ok(Scan {
            partition,
            offsets,
            wanted,
            position: Some(start),
            stable_end: i64::MAX,
            records_read: 0,
            lacks_batch: false,
        })
    }

    /// Returns the number of offsets after the position.
    pub fn offsets_left(&self) -> i64 {
        self.position.map_or(0, |position| self.offsets.end.saturating_sub(position))
    }

    /// Returns the offset and the size of the next fetch.
    fn next_read(&self) -> Option<(i64, i32)> {
        let position = self.position?;
        let Wanted::Offsets(wanted) = &self.wanted else { return Some((position, FETCH_BYTES)) };

        let mut offsets = wanted.range((position, None)..).map(|(offset, _)| *offset);
        let first = offsets.next().unwrap_or(self.offsets.end);
        let is_second_near = offsets.next().is_some_and(|second| second - first <= NEAR_OFFSETS);
        Some((first, if is_second_near { FETCH_BYTES } else { 1 }))
    }

    /// Returns the next request, or `None` when the selection has all wanted records.
    pub fn request(&self, selection: &Selection) -> Option<FetchRequest> {
        let (fetch_offset, partition_max_bytes) = self.next_read()?;
        let partitions =
            vec![FetchPartition { partition: self.partition, fetch_offset, partition_max_bytes, ..Default::default() }];
        Some(FetchRequest {
            max_bytes: FETCH_BYTES,
            isolation_level: i8::from(fetch_offset < self.stable_end),
            topics: vec![FetchTopic { topic: selection.topic.clone(), partitions, ..Default::default() }],
            ..Default::default()
        })
    }

    /// Adds the wanted records of the response to the selection.
    ///
    /// # Errors
    /// After [`Refusal::Unreadable`] with a [retriable](ClientError::is_retriable) error, repeat the request.
    /// All other errors are final.
    pub fn accept(&mut self, response: FetchResponse, selection: &mut Selection) -> Result<(), Refusal> {
        let Some((from, _)) = self.next_read() else { return Ok(()) };

        // A quota or a new leader can cause an empty response. It does not prove that the records are gone.
        let empty = || {
            ClientError::Refused(ApiError::new(
                ErrorCode::OffsetNotAvailable,
                format!("the leader sends nothing for offset {from}"),
            ))
        };
        check(response.error_code, None)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().ok_or_else(empty)?;
        let has_moved = data.error_code == ErrorCode::OffsetOutOfRange.code();
        check(data.error_code, has_moved.then_some("the broker has deleted records during the read. Try again"))?;

        let was_stable = from < self.stable_end;
        let stable_end = data.last_stable_offset;
        let next = self.read(from, data, selection)?;
        self.position = Some(next);
        self.stable_end = stable_end;

        if self.next_read().is_some_and(|(offset, _)| offset >= self.offsets.end) {
            self.finish(selection);
        } else if next == from && was_stable == (from < stable_end) {
            return Err(empty().into());
        }
        Ok(())
    }

    /// Returns the offset after the last complete batch.
    fn read(&mut self, from: i64, data: PartitionData, selection: &mut Selection) -> Result<i64, Refusal> {
        let bytes = data.records.into_bytes();
        let topic = selection.topic.clone();
        let partition = self.partition;
        let corrupt =
            |error: BatchError| ClientError::Corrupt { topic: topic.clone(), partition, why: error.to_string() };

        let mut next = from;
        for batch in FetchedBatches::new(bytes, data.aborted_transactions) {
            let FetchedBatch { header, bytes, is_aborted } = batch.map_err(|invalid| corrupt(invalid.error))?;
            let kind = if is_aborted {
                Kind::Aborted
            } else if header.is_transactional() && from >= self.stable_end {
                Kind::Open
            } else {
                Kind::Committed
            };

            for record in records(&bytes, DECOMPRESSED_BYTES_MAX).map_err(corrupt)? {
                let record = record.map_err(corrupt)?;
                if (next..self.offsets.end).contains(&record.offset) && self.advance_to(&header, &record, selection)? {
                    selection.add(partition, header.partition_leader_epoch, &record, kind)?;
                    let mut trace = Trace::of(&record);
                    trace.has_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
                    selection.traces.insert((partition, record.offset), trace);
                }
            }

            self.lacks_batch |= header.base_offset > next;
            next = next.max(header.next_offset());
        }
        Ok(next)
    }

    /// Settles the wanted offsets up to this record. Returns whether to select the record.
    fn advance_to(
        &mut self,
        header: &BatchHeader,
        record: &Record,
        selection: &mut Selection,
    ) -> Result<bool, Refusal> {
        self.records_read += 1;
        let offsets = match &mut self.wanted {
            Wanted::Key { encodings, .. } => {
                return Ok(!header.is_control() && record.key.as_ref().is_some_and(|key| encodings.contains(key)));
            }
            Wanted::Copies { .. } if header.is_control() => return Ok(false),
            Wanted::Copies { originals, .. } => {
                let trace = Trace::of(record);
                selection.has_records_without_origin |= trace.origin.is_none();
                return Ok(originals.resembles(&trace));
            }
            Wanted::Offsets(offsets) => offsets,
        };

        let mut is_wanted = false;
        while let Some(&(offset, timestamp)) = offsets.first().filter(|(offset, _)| *offset <= record.offset) {
            offsets.pop_first();
            let other_time = timestamp.filter(|wanted| !is_same_time(*wanted, record.timestamp));
            if offset < record.offset {
                selection.add_absent(self.partition, offset, timestamp, Kind::NotInLog);
            } else if other_time.is_some() && selection.has_table {
                selection.add_absent(self.partition, offset, timestamp, Kind::Replaced);
            } else if header.is_control() {
                return Err(Refusal::Marker { offset });
            } else if let Some(wanted) = other_time {
                return Err(Refusal::OtherRecord { offset, wanted, found: record.timestamp });
            } else {
                is_wanted = true;
            }
        }
        Ok(is_wanted)
    }

    /// Adds the entries for records that the leader no longer has.
    fn finish(&mut self, selection: &mut Selection) {
        let partition = self.partition;
        let Range { start, end } = self.offsets.clone();
        self.position = None;

        match &self.wanted {
            Wanted::Offsets(rest) => {
                for &(offset, time) in rest.iter() {
                    selection.add_absent(partition, offset, time, Kind::NotInLog);
                }
            }
            // The bytes of deleted copies can still be on a disk.
            Wanted::Copies { leader_epoch, .. } => {
                if start > 0 {
                    let scanned = ErasureEntry { partition, leader_epoch: *leader_epoch, ..Default::default() };
                    selection.add_unseen(&ErasureEntry { offset: start - 1, ..scanned }, None);
                }
            }
            Wanted::Key { encodings, leader_epoch } => {
                selection.has_removed_records |= start > 0 || (selection.is_compacted && self.records_read < end);
                // The topic may have been compacted in the past. Without these signs, a gap is only an earlier erasure.
                let has_key = selection.records.last().is_some_and(|last| last.entry.partition == partition);
                let has_copy = selection.has_table || selection.is_backed_up;
                let gaps_matter = selection.is_compacted || has_copy || has_key || self.lacks_batch;
                let unseen_end = if gaps_matter && self.records_read < end.saturating_sub(start) { end } else { start };
                // The table can have rows of an earlier topic, or rows that the log has lost. Any entry covers them.
                let unseen_end = unseen_end.max(selection.has_table.into());

                let scanned = ErasureEntry { partition, leader_epoch: *leader_epoch, ..Default::default() };
                if unseen_end > 0 {
                    let bounds = ErasureEntry { offset: unseen_end - 1, scanned_end: end, ..scanned };
                    for key in encodings.iter() {
                        selection.add_unseen(&bounds, Some(key));
                    }
                }
                if start > 0 {
                    selection.add_unseen(&ErasureEntry { offset: start - 1, ..scanned }, None);
                }
            }
        }
    }
}

/// A query also shows NULL for a timestamp that is no date, such as that of a producer which sends nanoseconds.
pub(super) fn is_same_time(wanted: i64, found: i64) -> bool {
    wanted == found || (wanted == NO_TIMESTAMP && !(0..CALENDAR_END_MS).contains(&found))
}
