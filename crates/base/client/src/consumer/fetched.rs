//! Fetched records that the caller has not read (pure). Batches stay as received and are decoded record by record.

use bytes::Bytes;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchError, Batches, Record, RecordIter, records};
use protocol::{Records, TopicPartition};

use super::ConsumerRecord;
use crate::batches::{FetchedBatch, FetchedBatches};
use crate::error::ClientError;

/// Maximum size of a decompressed batch.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The unread part of the fetched records of one partition.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) partition: TopicPartition,
    /// The offset of the next record to return.
    next: i64,
    /// The offset after the last complete batch.
    end: i64,
    /// Batches that are not decoded yet.
    batches: FetchedBatches,
    /// The batch that is being decoded.
    open: Option<RecordIter>,
    /// The error of the batch at `next`. Each later read returns it again, so that the caller skips no records.
    failure: Option<BatchError>,
}

impl Fetched {
    /// Wraps the response for a partition that was fetched from this offset.
    pub(super) fn new(tp: TopicPartition, from: i64, read_committed: bool, data: PartitionData) -> Fetched {
        let bytes = match data.records {
            Records::Bytes(bytes) => bytes,
            _ => Bytes::new(),
        };
        let whole = Batches::new(&bytes).map_while(Result::ok);
        let end = whole.last().map_or(from, |(header, _)| header.next_offset());

        let aborted = if read_committed { data.aborted_transactions } else { None };
        let batches = FetchedBatches::new(bytes, aborted);
        Fetched { partition: tp, next: from, end, batches, open: None, failure: None }
    }

    /// Returns the offset of the next record to return.
    pub(super) fn next(&self) -> i64 {
        self.next
    }

    /// Returns the offset after the last complete batch, where the next fetch starts.
    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// Whether the response has no records for this partition.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// Returns the size of the batches that are not decoded yet.
    pub(super) fn bytes(&self) -> usize {
        self.batches.remaining_bytes()
    }

    /// Adds records until `found` has `count_max`. Returns whether the partition is exhausted. After an error, the next
    /// call continues at the same place.
    pub(super) fn take_records(
        &mut self,
        found: &mut Vec<ConsumerRecord>,
        count_max: usize,
    ) -> Result<bool, ClientError> {
        self.read(found, count_max).map_err(|error| self.corrupt(&error))
    }

    /// Adds the records of the next batch. Returns false if no batch remains.
    pub(super) fn take_batch(&mut self, found: &mut Vec<ConsumerRecord>) -> Result<bool, ClientError> {
        let mut read = || {
            let has_batch = self.open_next()?;
            while self.read_record(found)? {}
            Ok(has_batch)
        };
        read().map_err(|error| self.corrupt(&error))
    }

    fn corrupt(&self, error: &BatchError) -> ClientError {
        let why = format!("at offset {}, {error}", self.next);
        ClientError::Corrupt { topic: self.partition.topic.to_string(), partition: self.partition.partition, why }
    }

    fn read(&mut self, found: &mut Vec<ConsumerRecord>, count_max: usize) -> Result<bool, BatchError> {
        while found.len() < count_max {
            if !self.read_record(found)? && !self.open_next()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the next record of the open batch. Returns false if there is none.
    fn read_record(&mut self, found: &mut Vec<ConsumerRecord>) -> Result<bool, BatchError> {
        let Some(open) = &mut self.open else { return Ok(false) };
        let Some(record) = open.next().transpose()? else {
            self.next = open.header().next_offset();
            self.open = None;
            return Ok(false);
        };

        // A batch may start before the fetch offset.
        if record.offset >= self.next {
            self.next = record.offset + 1;
            found.push(self.owned(record));
        }
        Ok(true)
    }

    fn owned(&self, record: Record) -> ConsumerRecord {
        ConsumerRecord {
            topic: self.partition.topic.clone(),
            partition: self.partition.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: self.open.as_ref().map(|open| open.header().timestamp_type()).unwrap_or_default(),
            key: record.key,
            value: record.value,
            headers: record.headers,
            delivery_count: None,
        }
    }

    /// Opens the next batch, or skips it if the caller must not see it. Returns false if there is none.
    fn open_next(&mut self) -> Result<bool, BatchError> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let Some(batch) = self.batches.next() else { return Ok(false) };

        let opened = batch.map_err(|invalid| invalid.error).and_then(|batch| self.open_batch(&batch));
        self.failure = opened.clone().err();
        opened.map(|()| true)
    }

    fn open_batch(&mut self, batch: &FetchedBatch) -> Result<(), BatchError> {
        if batch.is_visible() {
            self.open = Some(records(&batch.bytes, DECOMPRESSED_BYTES_MAX)?);
        } else {
            self.next = batch.header.next_offset();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::messages::fetch_response::AbortedTransaction;
    use protocol::records::{BatchBuilder, BatchHeader, empty_batch, end_txn_marker};

    use super::*;

    fn batch(offset: i64, values: &[&'static str], producer: Option<i64>) -> Bytes {
        let mut builder = BatchBuilder::new(offset, Compression::Lz4);
        if let Some(id) = producer {
            builder = builder.producer(id, 0, 0).transactional();
        }
        for value in values {
            builder.push(1, None, Some(value.as_bytes()), &[]);
        }
        builder.build()
    }

    fn marker(offset: i64, producer_id: i64, committed: bool) -> Bytes {
        let mut marker = end_txn_marker(1, producer_id, 0, committed, 0).to_vec();
        // The offset is the first field, and the checksum does not cover it.
        marker[..8].copy_from_slice(&offset.to_be_bytes());
        marker.into()
    }

    /// Returns the values that are read from these batches, the next offset, and whether there was no error.
    fn values(read_committed: bool, from: i64, batches: &[Bytes], aborted: &[(i64, i64)]) -> (Vec<String>, i64, bool) {
        let aborted = aborted
            .iter()
            .map(|(producer_id, first_offset)| AbortedTransaction {
                producer_id: *producer_id,
                first_offset: *first_offset,
            })
            .collect();
        let data = PartitionData {
            records: Records::Bytes(batches.concat().into()),
            aborted_transactions: Some(aborted),
            ..PartitionData::default()
        };
        let mut fetched = Fetched::new(TopicPartition::new("t", 0), from, read_committed, data);
        let mut found = Vec::new();
        let result = fetched.take_records(&mut found, usize::MAX);
        let text = |record: ConsumerRecord| String::from_utf8_lossy(&record.value.unwrap()).into_owned();
        (found.into_iter().map(text).collect(), fetched.next(), result.is_ok())
    }

    #[test]
    fn records_before_the_position_are_skipped() {
        let batches = [batch(10, &["a", "b", "c"], None), batch(13, &["d"], None)];
        let (values, position, is_whole) = values(false, 11, &batches, &[]);
        assert_eq!((values, position, is_whole), (vec!["b".into(), "c".into(), "d".into()], 14, true));
    }

    #[test]
    fn the_position_passes_batches_whose_records_are_erased() {
        let erased = |offset| empty_batch(&BatchHeader::parse(&batch(offset, &["x", "y"], None)).unwrap());
        let batches = [erased(0), erased(2), batch(4, &["a"], None), erased(5)];
        assert_eq!(values(false, 1, &batches, &[]), (vec!["a".into()], 7, true));
        assert_eq!(values(true, 0, &batches[..2], &[]), (vec![], 4, true));
    }

    #[test]
    fn an_incomplete_batch_is_left_for_the_next_fetch() {
        let whole = batch(1, &["b"], None);
        let batches = [batch(0, &["a"], None), whole.slice(..whole.len() - 1)];
        assert_eq!(values(false, 0, &batches, &[]), (vec!["a".into()], 1, true));
    }

    #[test]
    fn records_before_a_corrupt_batch_are_returned() {
        let mut damaged = batch(1, &["b"], None).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let batches = [batch(0, &["a"], None), damaged.into()];
        assert_eq!(values(false, 0, &batches, &[]), (vec!["a".into()], 1, false));
    }

    #[test]
    fn no_later_call_passes_a_corrupt_batch() {
        let mut damaged = batch(0, &["a"], None).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let bytes = [Bytes::from(damaged), batch(1, &["b"], None)].concat();
        let data = PartitionData { records: Records::Bytes(bytes.into()), ..PartitionData::default() };
        let mut fetched = Fetched::new(TopicPartition::new("t", 0), 0, false, data);

        for _ in 0..2 {
            assert!(fetched.take_records(&mut Vec::new(), 1).is_err());
        }
        assert_eq!(fetched.next(), 0);
    }

    #[test]
    fn read_committed_skips_aborted_transactions() {
        let batches = [
            batch(0, &["aborted"], Some(7)),
            batch(1, &["committed"], Some(8)),
            marker(2, 7, false),
            batch(3, &["committed later"], Some(7)),
            marker(4, 7, true),
            marker(5, 8, true),
        ];
        let committed = vec!["committed".to_owned(), "committed later".to_owned()];
        assert_eq!(values(true, 0, &batches, &[(7, 0)]), (committed, 6, true));
        let all = vec!["aborted".to_owned(), "committed".to_owned(), "committed later".to_owned()];
        assert_eq!(values(false, 0, &batches, &[(7, 0)]), (all, 6, true));
    }

    #[test]
    fn a_call_returns_at_most_the_requested_number_of_records() {
        let bytes = [batch(0, &["a", "b", "c"], None), batch(3, &["d"], None)].concat();
        let data = PartitionData { records: Records::Bytes(bytes.into()), ..PartitionData::default() };
        let mut fetched = Fetched::new(TopicPartition::new("t", 0), 0, false, data);
        let mut offsets = Vec::new();
        let mut steps = Vec::new();
        for _ in 0..3 {
            let mut found = Vec::new();
            let is_all = fetched.take_records(&mut found, 2).unwrap();
            offsets.extend(found.iter().map(|record| record.offset));
            steps.push((fetched.next(), is_all));
        }
        assert_eq!((offsets, steps), (vec![0, 1, 2, 3], vec![(2, false), (4, false), (4, true)]));
        assert_eq!(fetched.end(), 4);
    }
}
