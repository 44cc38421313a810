//! The position in one partition, and the outcomes of its transactions (pure).
//!
//! Below the last stable offset, the leader lists the aborted transactions. Behind it, only the markers tell the
//! outcomes, and they follow their records. So the cursor reads that part twice.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchError, BatchHeader, Record, read_end_txn, records};

use super::{Extent, Lack, ReadError};
use crate::consumer::DECOMPRESSED_BYTES_MAX;
use crate::{FetchedBatch, FetchedBatches, InvalidBatch, Outcome};

/// A verified batch of a reading.
#[derive(Debug)]
pub struct Batch {
    /// Its partition.
    pub partition: i32,
    /// The broker that has sent it.
    pub leader: i32,
    /// The offsets that the reading passes with it. The batch can have further records, which do not count.
    pub offsets: Range<i64>,
    /// The parsed header.
    pub header: BatchHeader,
    /// The whole batch.
    pub bytes: Bytes,
    /// The outcome of its transaction.
    pub outcome: Outcome,
}

impl Batch {
    /// Whether it has committed records of an application.
    pub fn is_visible(&self) -> bool {
        !self.header.is_control() && self.outcome == Outcome::Committed
    }

    /// Whether compaction or an erasure has removed records in it, or right before it.
    pub fn has_gap(&self) -> bool {
        self.header.base_offset > self.offsets.start || self.header.records_count <= self.header.last_offset_delta
    }

    /// Returns its records within [`Batch::offsets`].
    ///
    /// # Errors
    /// [`ReadError::Damaged`], also from the iterator.
    pub fn records(&self) -> Result<impl Iterator<Item = Result<Record, ReadError>>, ReadError> {
        let all = records(&self.bytes, DECOMPRESSED_BYTES_MAX).map_err(|error| self.damaged(error))?;
        let own = all.filter(|record| record.as_ref().map_or(true, |record| self.offsets.contains(&record.offset)));
        Ok(own.map(|record| record.map_err(|error| self.damaged(error))))
    }

    /// Adds the place to an error in its records.
    pub fn damaged(&self, error: BatchError) -> ReadError {
        ReadError::Damaged { partition: self.partition, offset: self.header.base_offset, error }
    }
}

/// What a fetch asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The records below the last stable offset.
    Stable,
    /// The markers behind it.
    Markers,
    /// The records behind it.
    Unstable,
}

impl Phase {
    pub(super) fn isolation_level(self) -> i8 {
        i8::from(self == Phase::Stable)
    }
}

#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) partition: i32,
    pub(super) extent: Extent,
    pub(super) position: i64,
    /// Whether a gap moves the ends.
    pub(super) follows_end: bool,
    /// The number of the last response that has advanced this cursor.
    pub(super) turn: u64,
    selected: Range<i64>,
    /// The outcome at each marker, by producer id and offset.
    markers: BTreeMap<(i64, i64), Outcome>,
    /// `markers` is complete from the position to this offset.
    markers_end: i64,
}

impl Cursor {
    pub(super) fn new(partition: i32, extent: Extent) -> Cursor {
        Cursor {
            partition,
            extent,
            position: extent.start,
            follows_end: false,
            turn: 0,
            selected: extent.offsets(),
            markers: BTreeMap::new(),
            markers_end: extent.start,
        }
    }

    pub(super) fn select(&mut self, offsets: Range<i64>) {
        self.position = offsets.start;
        self.markers_end = offsets.start;
        self.selected = offsets;
    }

    pub(super) fn offsets_left(&self) -> u64 {
        self.selected.end.saturating_sub(self.position).max(0).cast_unsigned()
    }

    pub(super) fn has_read_all(&self) -> bool {
        self.selected.start <= self.extent.start && self.offsets_left() == 0
    }

    pub(super) fn next_fetch(&self) -> Option<(i64, Phase)> {
        if self.position >= self.selected.end {
            None
        } else if self.position < self.extent.stable_end {
            Some((self.position, Phase::Stable))
        } else if self.markers_end < self.extent.end {
            Some((self.markers_end.max(self.position), Phase::Markers))
        } else {
            Some((self.position, Phase::Unstable))
        }
    }

    /// Adds the batches of a response whose only error can be OFFSET_OUT_OF_RANGE. Returns what they lack.
    pub(super) fn accept(
        &mut self,
        leader: i32,
        data: PartitionData,
        batches: &mut Vec<Batch>,
    ) -> Result<Option<Lack>, ReadError> {
        let partition = self.partition;
        let Some((mut offset, phase)) = self.next_fetch() else { return Ok(None) };
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(Some(Lack::Removed { partition, offset }));
        }

        let (end, aborted) = match phase {
            Phase::Stable => (self.extent.stable_end.min(self.selected.end), data.aborted_transactions),
            Phase::Markers => (self.extent.end, None),
            Phase::Unstable => (self.selected.end, None),
        };
        let mut lack = None;
        for fetched in FetchedBatches::new(data.records.into_bytes(), aborted) {
            if offset >= end {
                break;
            }
            let FetchedBatch { header, bytes, outcome } = match fetched {
                Ok(batch) => batch,
                Err(InvalidBatch { header: Some(header), .. }) if header.is_control() => {
                    return Ok(Some(Lack::UnknownOutcome { partition, offset: header.base_offset }));
                }
                Err(InvalidBatch { header, error }) => {
                    let offset = header.map_or(offset, |header| header.base_offset);
                    return Err(ReadError::Damaged { partition, offset, error });
                }
            };
            let offsets = offset..header.next_offset().clamp(offset, end);
            offset = offsets.end;
            let mut batch = Batch { partition, leader, offsets, header, bytes, outcome };

            if phase == Phase::Markers {
                self.add_marker(&batch)?;
                continue;
            }
            if self.follows_end && batch.has_gap() && batch.offsets.start < data.last_stable_offset {
                // The record that has replaced the missing one can belong to the transaction that this read omits.
                if phase == Phase::Unstable {
                    return Ok(Some(Lack::Removed { partition, offset: batch.offsets.start }));
                }
                self.extend(data.last_stable_offset, data.high_watermark);
            }
            if phase == Phase::Unstable {
                batch.outcome = self.outcome_of(&header);
            }
            if batch.outcome == Outcome::Open && header.base_offset < end {
                let producer_id = header.producer_id;
                lack.get_or_insert(Lack::OpenTransaction { partition, offset: header.base_offset, producer_id });
            }
            self.position = offset;
            batches.push(batch);
        }
        Ok(lack)
    }

    /// A leader can report lower ends after its restart.
    fn extend(&mut self, stable_end: i64, end: i64) {
        self.extent.stable_end = self.extent.stable_end.max(stable_end);
        self.extent.end = self.extent.end.max(end).max(stable_end);
        self.selected.end = self.extent.end;
    }

    fn add_marker(&mut self, batch: &Batch) -> Result<(), ReadError> {
        self.markers_end = batch.offsets.end;
        let marker = read_end_txn(&batch.bytes).map_err(|error| batch.damaged(error))?;
        if let Some(marker) = marker
            && batch.header.base_offset < self.extent.end
        {
            let outcome = if marker.committed { Outcome::Committed } else { Outcome::Aborted };
            self.markers.insert((batch.header.producer_id, batch.header.base_offset), outcome);
        }
        Ok(())
    }

    /// The next marker of its producer ends the transaction of a batch.
    fn outcome_of(&self, header: &BatchHeader) -> Outcome {
        if !header.is_transactional() || header.is_control() {
            return Outcome::Committed;
        }
        let later = (header.producer_id, header.base_offset)..=(header.producer_id, i64::MAX);
        self.markers.range(later).next().map_or(Outcome::Open, |(_, outcome)| *outcome)
    }
}
