//! The records that a leader has locked for this member (pure).
//! A response has whole batches, so it can also contain other records.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use protocol::messages::fetch_response::PartitionData;
use protocol::messages::share_fetch_response::AcquiredRecords;
use protocol::{Records, TopicPartition};

use crate::consumer::ConsumerRecord;
use crate::consumer::fetched::Fetched;
use crate::error::ClientError;

/// The acquired records of one partition that the caller has not read.
#[derive(Debug)]
pub(super) struct Acquired {
    fetched: Fetched,
    /// The acquired offsets that are neither returned nor reported as gaps, in ascending order.
    ranges: VecDeque<AcquiredRecords>,
}

impl Acquired {
    /// Wraps the response for a partition. Returns `None` if the member has acquired no offset.
    pub(super) fn new(tp: TopicPartition, records: Records, mut ranges: Vec<AcquiredRecords>) -> Option<Acquired> {
        ranges.retain(|range| (0..=range.last_offset).contains(&range.first_offset));
        ranges.sort_by_key(|range| range.first_offset);
        let from = ranges.first()?.first_offset;

        // The leader applies the isolation level of the group: it does not acquire aborted records.
        let fetched = Fetched::new(tp, from, false, PartitionData { records, ..PartitionData::default() });
        Some(Acquired { fetched, ranges: ranges.into() })
    }

    /// Whether no acquired offset remains.
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Adds the acquired records of the next batch to `found`. Returns the acquired offsets that have no record.
    ///
    /// # Errors
    /// The batch is corrupt.
    pub(super) fn take_batch(
        &mut self,
        found: &mut Vec<ConsumerRecord>,
    ) -> Result<Vec<RangeInclusive<i64>>, ClientError> {
        let mut batch = Vec::new();
        let mut gaps = Vec::new();
        if !self.fetched.take_batch(&mut batch)? {
            // No batch remains, so the other acquired offsets are gaps.
            return Ok(self.ranges.drain(..).map(|range| range.first_offset..=range.last_offset).collect());
        }

        for record in batch {
            if let Some(count) = self.advance_to(record.offset, &mut gaps) {
                found.push(ConsumerRecord { delivery_count: Some(count), ..record });
            }
        }
        Ok(gaps)
    }

    /// Removes the acquired offsets up to this one; the earlier ones are gaps.
    /// Returns the delivery count if the offset is acquired.
    fn advance_to(&mut self, offset: i64, gaps: &mut Vec<RangeInclusive<i64>>) -> Option<i16> {
        while let Some(passed) = self.ranges.pop_front_if(|range| range.last_offset < offset) {
            gaps.push(passed.first_offset..=passed.last_offset);
        }

        let range = self.ranges.front_mut().filter(|range| range.first_offset <= offset)?;
        let count = range.delivery_count;
        if range.first_offset < offset {
            gaps.push(range.first_offset..=offset - 1);
        }

        if offset < range.last_offset {
            range.first_offset = offset + 1;
        } else {
            self.ranges.pop_front();
        }
        Some(count)
    }
}
