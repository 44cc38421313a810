//! Finds the wanted records of one partition (pure).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::ErasureEntry;
use protocol::records::{BatchHeader, NO_TIMESTAMP, Record, TimestampType};

use super::originals::Trace;
use super::{Kind, Originals, Refusal, Selection};
use client::Outcome;
use client::reading::{Batch, PARTITION_BYTES, Reading};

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

/// Searches the batches of a partition, including those of aborted and open transactions. Call [`Scan::steer`] before
/// each fetch of the reading, and [`Scan::finish`] with its answer.
#[derive(Debug)]
pub struct Scan {
    partition: i32,
    offsets: Range<i64>,
    /// Offsets leave this set when the scan passes them.
    wanted: Wanted,
    /// The first unread offset.
    position: i64,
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

        Ok(Scan { partition, offsets, wanted, position: start, records_read: 0, lacks_batch: false })
    }

    /// Moves the reading to the next wanted offset.
    pub fn steer(&self, reading: &mut Reading) {
        let Wanted::Offsets(wanted) = &self.wanted else { return };

        let mut offsets = wanted.range((self.position, None)..).map(|(offset, _)| *offset);
        let first = offsets.next().unwrap_or(self.offsets.end);
        let is_second_near = offsets.next().is_some_and(|second| second - first <= NEAR_OFFSETS);
        reading.seek(self.partition, first);
        reading.partition_bytes = if is_second_near { PARTITION_BYTES } else { 1 };
    }

    /// Adds the wanted records of a batch to the selection.
    ///
    /// # Errors
    /// Each error is final.
    pub fn add(&mut self, batch: &Batch, selection: &mut Selection) -> Result<(), Refusal> {
        let header = &batch.header;
        let kind = match batch.outcome {
            Outcome::Committed => Kind::Committed,
            Outcome::Aborted => Kind::Aborted,
            Outcome::Open | Outcome::Unknown => Kind::Open,
        };

        for record in batch.records()? {
            let record = record?;
            if !self.advance_to(header, &record, selection)? {
                continue;
            }
            // A key loses all its values, whatever the outcome.
            if selection.is_compacted && kind == Kind::Open && !matches!(self.wanted, Wanted::Key { .. }) {
                return Err(Refusal::OpenTransaction { offset: record.offset });
            }
            selection.add(self.partition, header.partition_leader_epoch, &record, kind)?;

            let mut trace = Trace::of(&record);
            trace.has_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
            selection.traces.insert((self.partition, record.offset), trace);
        }

        self.lacks_batch |= header.base_offset > batch.offsets.start;
        self.position = batch.offsets.end;
        Ok(())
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
    pub fn finish(self, selection: &mut Selection) {
        let partition = self.partition;
        let Range { start, end } = self.offsets.clone();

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
                let has_copy = selection.has_table || selection.is_backed_up || !selection.views.is_empty();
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
