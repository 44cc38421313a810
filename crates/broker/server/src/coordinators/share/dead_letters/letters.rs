//! Builds the batches of a dead letter topic, in Kafka's format. Pure.

use bytes::Bytes;
use coordinator::share_state::SharePartitionKey;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, HEADER_BYTES, Header};
use share_partition::{Cause, DeadRecords};

/// The limit for a batch with several letters, so that a large `max.message.bytes` costs no memory.
const BATCH_BYTES_TARGET: usize = 1 << 20;

/// A batch under construction. It takes the letters in order, until it is full.
pub(super) struct LetterBatch {
    key: SharePartitionKey,
    source_topic: String,
    /// The records without a letter so far, last range first.
    remaining: Vec<DeadRecords>,
    builder: BatchBuilder,
    /// `max.message.bytes` of the dead letter topic.
    bytes_max: usize,
    now_ms: i64,
    is_full: bool,
}

/// A finished batch.
pub(super) struct Letters {
    pub(super) batch: Bytes,
    pub(super) count: u64,
    /// The records for later batches, in order.
    pub(super) remaining: Vec<DeadRecords>,
}

impl LetterBatch {
    /// `records` must be sorted.
    pub(super) fn new(
        key: SharePartitionKey,
        source_topic: String,
        records: &[DeadRecords],
        bytes_max: usize,
        now_ms: i64,
    ) -> LetterBatch {
        let remaining = records.iter().rev().copied().collect();
        let builder = BatchBuilder::new(0, Compression::None);
        LetterBatch { key, source_topic, remaining, builder, bytes_max, now_ms, is_full: false }
    }

    /// Returns the offset of the next letter's record. `None` if the batch takes no more letters.
    pub(super) fn next_offset(&self) -> Option<i64> {
        if self.is_full {
            return None;
        }
        self.remaining.last().map(|records| records.first_offset)
    }

    /// Copies a record of the source if it needs a letter. Offsets must ascend.
    pub(super) fn offer(&mut self, offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.skip_to(offset);
        if self.next_offset() == Some(offset) {
            self.push(key, value);
        }
    }

    /// Adds letters without a copy for the records below an offset.
    pub(super) fn skip_to(&mut self, offset: i64) {
        while self.next_offset().is_some_and(|next| next < offset) {
            self.push(None, None);
        }
    }

    /// Fills the rest of the batch with letters without a copy.
    pub(super) fn finish(mut self) -> Letters {
        self.skip_to(i64::MAX);
        self.remaining.reverse();
        let count = self.builder.records_count().unsigned_abs().into();
        Letters { batch: self.builder.build(), count, remaining: self.remaining }
    }

    fn push(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(&records) = self.remaining.last() else { return };
        let headers = self.headers(&records);
        // A record that no batch can hold gets a letter without a copy.
        let fits = HEADER_BYTES + BatchBuilder::record_bytes_max(key, value, &headers) <= self.bytes_max;
        let (key, value) = if fits { (key, value) } else { (None, None) };
        let bytes = self.builder.size_in_bytes() + BatchBuilder::record_bytes_max(key, value, &headers);
        self.is_full = bytes > self.bytes_max.min(BATCH_BYTES_TARGET) && !self.builder.is_empty();
        if !self.is_full {
            self.builder.push(self.now_ms, key, value, &headers);
            self.remaining.pop();
            if records.first_offset < records.last_offset {
                self.remaining.push(DeadRecords { first_offset: records.first_offset + 1, ..records });
            }
        }
    }

    fn headers(&self, records: &DeadRecords) -> [Header; 6] {
        let message = match records.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryCountExceeded => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.source_topic.clone()),
            ("__dlq.errors.partition", self.key.partition.to_string()),
            ("__dlq.errors.offset", records.first_offset.to_string()),
            ("__dlq.errors.group", self.key.group_id.to_string()),
            ("__dlq.errors.delivery.count", records.delivery_count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ]
        .map(|(name, value)| Header { key: Bytes::from_static(name.as_bytes()), value: Some(value.into()) })
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;
    use protocol::records::records;

    use super::*;

    fn rejected(first_offset: i64, last_offset: i64) -> DeadRecords {
        DeadRecords { first_offset, last_offset, delivery_count: 1, cause: Cause::Rejected }
    }

    fn batch(dead: &[DeadRecords], bytes_max: usize) -> LetterBatch {
        let key = SharePartitionKey { group_id: "g".into(), topic_id: Uuid::ZERO, partition: 0 };
        LetterBatch::new(key, "t".to_owned(), dead, bytes_max, 9)
    }

    /// Returns the source offset and the size of the value of each letter.
    fn contents(letters: &Letters) -> Vec<(String, Option<usize>)> {
        let offset = |header: &Header| String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()).into();
        let letters = records(&letters.batch, usize::MAX).into_iter().flatten().flatten();
        letters.map(|letter| (offset(&letter.headers[2]), letter.value.map(|value| value.len()))).collect()
    }

    #[test]
    fn missing_and_oversized_records_get_letters_without_a_copy() {
        let mut batch = batch(&[rejected(1, 3), rejected(7, 7)], 2_000);
        for (offset, bytes) in [(0, 1), (2, 10), (3, 5_000), (4, 1)] {
            batch.offer(offset, None, Some(&vec![0; bytes]));
        }
        let expected = [("1", None), ("2", Some(10)), ("3", None), ("7", None)];
        assert_eq!(contents(&batch.finish()), expected.map(|(offset, bytes)| (offset.to_owned(), bytes)));
    }

    #[test]
    fn a_record_that_does_not_fit_keeps_its_copy_for_the_next_batch() {
        let mut batch = batch(&[rejected(0, 2), rejected(5, 6)], 2_000);
        for offset in 0..7 {
            batch.offer(offset, None, Some(&[0; 1_000]));
        }
        let letters = batch.finish();
        assert!(letters.batch.len() <= 2_000);
        assert_eq!((letters.count, letters.remaining), (1, vec![rejected(1, 2), rejected(5, 6)]));
    }
}
