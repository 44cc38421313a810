//! The batches that producers send.

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;

use super::clients::Clients;
use super::events::Event;
use super::features::Feature;
use crate::clients::random_value;
use crate::history::records_of;
use crate::world::now_ms;

/// Twice the default of `producer.id.expiration.ms`.
const BACKFILL_AGE_MS: i64 = 2 * 86_400_000;

impl Clients {
    pub fn builder(&self) -> BatchBuilder {
        let compression =
            if self.has(Feature::Compression) { self.any_of(&Compression::ALL) } else { Compression::None };
        BatchBuilder::new(0, compression)
    }

    /// Returns a batch and the number of its records. `value` receives the index of a record.
    pub fn batch(&self, builder: BatchBuilder, value: impl Fn(i32) -> Option<String>) -> (Bytes, i32) {
        self.batch_at(now_ms(), builder, value)
    }

    pub fn idempotent_batch(&self, producer_id: i64, sequence: i32) -> (Bytes, i32) {
        let age_ms = if self.has(Feature::Backfill) { BACKFILL_AGE_MS } else { 0 };
        self.batch_at(now_ms() - age_ms, self.builder().producer(producer_id, 0, sequence), |index| {
            self.any_value(index)
        })
    }

    fn batch_at(
        &self,
        timestamp: i64,
        mut builder: BatchBuilder,
        value: impl Fn(i32) -> Option<String>,
    ) -> (Bytes, i32) {
        let count = if self.has(Feature::SeveralRecords) { self.any_of(&[1, 1, 2, 5]) } else { 1 };
        for index in 0..count {
            // Compaction soon replaces the records of frequent keys. A rare key shows the loss of its record.
            let key = self.random.below(self.any_of(&[3, 20, 10_000])).to_string();
            builder.push(timestamp, Some(key.as_bytes()), value(index).as_ref().map(String::as_bytes), &[]);
        }
        (builder.build(), count)
    }

    /// Returns a unique value, or a tombstone. Only the first record of a batch can be large, so that the batch fits
    /// `max.message.bytes`.
    pub fn any_value(&self, index: i32) -> Option<String> {
        let large_percent = if index == 0 && self.has(Feature::LargeRecords) { 20 } else { 0 };
        let is_tombstone = self.has(Feature::Compaction) && self.random.below(8) == 0;
        (!is_tombstone).then(|| random_value(&self.random, large_percent))
    }

    pub fn add_acknowledged(&self, partition: i32, offset: i64, batch: &Bytes) {
        self.history.add(partition, offset, batch);
        let header = self.history.known.borrow()[&(partition, offset)].header;
        self.events.add_if(header.records_count > 1, Event::SeveralRecords);
        self.events.add_if(header.compression().is_ok_and(|codec| codec != Compression::None), Event::CompressedBatch);
        let has_tombstone = self.has(Feature::Compaction) && records_of(batch).any(|record| record.value.is_none());
        self.events.add_if(has_tombstone, Event::Tombstone);
    }
}
