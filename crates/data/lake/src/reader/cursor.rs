//! The lake's position in a topic, and the records that it has read but not committed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use client::{Connection, FetchedBatches};
use protocol::Records;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchError, BatchHeader, Header, LOST_SEQUENCE, Record, RecordRef, RecordRefs, open_batch};
use tracing::warn;

use super::history::{Comparison, Fingerprints};
use crate::error::{LakeError, Result};
use crate::iceberg::metadata::{FormerTopic, Position, Progress};
use crate::rows::Row;

/// The maximum size of a decompressed batch.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// Each snapshot repeats the positions of this many deleted topics.
const FORMER_TOPICS_MAX: usize = 3;
/// A header needs 2 bytes in a batch, but 64 bytes in memory.
const HEADERS_MAX: usize = 100_000;
const TOO_MANY_HEADERS: &str = "the record has more than 100,000 headers, and `_headers` lacks the others";

/// An offset for each partition.
pub type Offsets = BTreeMap<i32, i64>;

/// Offsets that the cursor has passed without their records.
pub struct Gap {
    pub partition: i32,
    /// The number of missing records.
    pub count: i64,
    /// The batch that lacks them. `None` if whole batches are missing, which no erasure causes.
    pub batch: Option<Range<i64>>,
}

pub struct Cursor {
    /// The positions after `rows`.
    pub progress: Progress,
    pub fingerprints: Fingerprints,
    /// The cursor is full when its rows need this much memory.
    pub bytes_max: usize,
    /// The end of the last accepted loss that this cursor has passed.
    pub loss_ends: Offsets,
    /// Whether the table has ever reached the end of all partitions.
    pub was_complete: bool,
    /// The gaps among the records that are younger than the table. The caller removes them.
    pub gaps: Vec<Gap>,
    rows: Vec<Row>,
    /// This many rows have their schemas.
    pub(super) resolved: usize,
    bytes: usize,
    /// The last stable offsets of the last responses.
    ends: Offsets,
    /// When each partition last delivered a batch, counted in batches.
    turns: BTreeMap<i32, u64>,
    batches: u64,
    /// For each partition, the connection on which its log has agreed with `progress`.
    pub(super) compared: BTreeMap<i32, Connection>,
}

impl Cursor {
    /// Continues after a table's last snapshot.
    pub fn new(progress: Progress, bytes_max: usize) -> Cursor {
        Cursor {
            progress,
            fingerprints: Fingerprints::default(),
            bytes_max,
            loss_ends: Offsets::new(),
            was_complete: false,
            gaps: Vec::new(),
            rows: Vec::new(),
            resolved: 0,
            bytes: 0,
            ends: Offsets::new(),
            turns: BTreeMap::new(),
            batches: 0,
            compared: BTreeMap::new(),
        }
    }

    /// Turns to the topic that now has the table's name. A restored topic continues where the lake has left its
    /// origin, and the next fetches find the records that it has lost. Any other topic is read from its start.
    pub fn follow(&mut self, topic_id: String, first_topic_id: Option<String>, is_upsert: bool) {
        if self.progress.topic_id == topic_id {
            return;
        }

        let lineage = first_topic_id.as_deref().unwrap_or(&topic_id);
        if self.progress.lineage() == lineage {
            // The restore has changed the producer ids, which the checksums cover.
            self.fingerprints.forget_checksums();
        } else {
            let returned = self.progress.former_topics.extract_if(.., |it| it.lineage == lineage).next();
            self.leave_topic();
            // An upsert table needs the records again, because the topic in between can have replaced their rows.
            if !is_upsert && let Some(former) = returned {
                self.progress.partitions = former.partitions;
                self.progress.timestamps_max = former.timestamps_max;
            }
        }
        self.progress.topic_id = topic_id;
        self.progress.first_topic_id = first_topic_id;
        self.progress.successor = None;
        self.progress.accepted_successor = None;
    }

    /// A restored topic lacks the partitions that were added after its backup, so no fetch finds their loss.
    pub fn lose_other_partitions(&mut self, existing: &Offsets) {
        let others = self.progress.partitions.extract_if(.., |partition, _| !existing.contains_key(partition));
        for (partition, position) in Vec::from_iter(others) {
            self.fingerprints.truncate(partition, 0);
            if position.offset > 0 {
                self.progress.truncated_offsets += position.offset;
                self.progress.lose(partition, 0..position.offset);
            }
        }
    }

    fn leave_topic(&mut self) {
        let progress = &mut self.progress;
        if progress.partitions.is_empty() {
            return;
        }

        warn!(
            "the topic was deleted and created again. The table keeps its rows, so `_partition` and `_offset` can repeat"
        );
        self.fingerprints = Fingerprints::default();
        progress.shortened.clear();
        progress.first_ends.clear();
        let partitions = std::mem::take(&mut progress.partitions);
        for (partition, position) in &partitions {
            progress.lose(*partition, 0..position.offset);
        }

        if partitions.values().any(|position| position.offset > 0) {
            let lineage = progress.lineage().to_owned();
            let timestamps_max = progress.timestamps_max.clone();
            progress.former_topics.push(FormerTopic { lineage, partitions, timestamps_max });
        }
        if progress.former_topics.len() > FORMER_TOPICS_MAX {
            progress.former_topics.remove(0);
        }
    }

    pub fn position(&self, partition: i32) -> Position {
        self.progress.partitions.get(&partition).copied().unwrap_or(Position { epoch: -1, offset: 0 })
    }

    fn set_position(&mut self, partition: i32, position: Position) {
        if self.progress.partitions.insert(partition, position).is_none() {
            self.progress.timestamps_max.insert(partition, -1);
            if !self.was_added(partition) {
                self.progress.first_ends.insert(partition, self.ends.get(&partition).copied().unwrap_or(0));
            }
        }
        if self.progress.first_ends.get(&partition).is_some_and(|end| *end <= position.offset) {
            self.progress.first_ends.remove(&partition);
        }
    }

    /// Whether a partition without a position is younger than the table, and so began at 0.
    /// After a loss, it can be a restored partition instead.
    fn was_added(&self, partition: i32) -> bool {
        self.was_complete && self.progress.losses.last(partition).is_none()
    }

    /// Notes what is missing between the position and the end of a batch.
    fn note_gaps(&mut self, partition: i32, header: &BatchHeader, must_be_whole: bool) {
        let first_end = self.progress.first_ends.get(&partition).copied().unwrap_or(0);
        let from = self.position(partition).offset.max(first_end);
        if from < header.base_offset {
            self.gaps.push(Gap { partition, count: header.base_offset - from, batch: None });
        }

        let count = i64::from(header.last_offset_delta) + 1 - i64::from(header.records_count);
        if must_be_whole && from <= header.base_offset && count > 0 {
            self.gaps.push(Gap { partition, count, batch: Some(header.base_offset..header.next_offset()) });
        }
    }

    /// Returns the lowest timestamp that no record before the position has, unless the log has another history.
    pub fn unread_timestamp(&self, partition: i32) -> Option<i64> {
        let read = self.progress.timestamps_max.get(&partition).filter(|read| **read >= 0)?;
        read.checked_add(1)
    }

    /// Takes the offset of the log's first record from [`Cursor::unread_timestamp`] on, or -1. Returns the first offset
    /// that is certainly unread.
    pub fn first_unread(&self, partition: i32, offset: i64) -> i64 {
        let position = self.position(partition).offset;
        if (0..position).contains(&offset) { offset } else { position }
    }

    /// Applies a finished comparison. Fails with `Truncated` if that moves the position back.
    ///
    /// A replicated log survives a node with old files, so a batch that is merely missing raises no doubt there.
    pub fn conclude(&mut self, comparison: &Comparison, is_replicated: bool) -> Result<()> {
        let Comparison { partition, confirmed, end, .. } = *comparison;
        let position = self.position(partition).offset;
        let unconfirmed = confirmed..position;
        let is_shortened = self.progress.shortened.remove(&partition);
        if end < position || (is_shortened && !unconfirmed.is_empty()) {
            self.progress.has_missed_history |= !comparison.is_conclusive();
            // Compaction can have removed the first records of the new history.
            self.progress.lose(partition, unconfirmed);
            return self.rewind(partition, Position { epoch: -1, offset: end });
        }

        if !is_replicated && self.fingerprints.bounds(partition).is_some_and(|[.., last_end]| confirmed < last_end) {
            let ranges = self.progress.unconfirmed.entry(partition).or_default();
            ranges.push(unconfirmed);
            ranges.dedup();
        }
        Ok(())
    }

    fn raise_timestamp(&mut self, partition: i32, timestamp: i64) {
        self.progress.timestamps_max.entry(partition).and_modify(|known| *known = timestamp.max(*known));
    }

    /// Returns a number that is lower for partitions that have waited longer.
    pub fn turn(&self, partition: i32) -> u64 {
        self.turns.get(&partition).copied().unwrap_or(0)
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }

    pub fn has_reached(&self, ends: &Offsets) -> bool {
        ends.iter().all(|(partition, end)| self.position(*partition).offset >= *end)
    }

    /// Returns the number of offsets that the brokers had and the cursor has not read.
    pub fn lag(&self) -> i64 {
        self.ends.iter().map(|(partition, end)| end.saturating_sub(self.position(*partition).offset).max(0)).sum()
    }

    pub(super) fn unresolved(&mut self) -> Option<&mut Row> {
        self.rows.get_mut(self.resolved)
    }

    /// Drops the rows that lack their schemas, and moves the positions back to them.
    pub(super) fn unread(&mut self) {
        for Row { partition, epoch, record, .. } in self.rows.drain(self.resolved..).rev() {
            self.progress.partitions.insert(partition, Position { epoch, offset: record.offset });
        }
    }

    /// Makes the cursor full, so that its rows are converted soon.
    pub(super) fn fill(&mut self) {
        self.bytes = self.bytes.max(self.bytes_max);
    }

    pub fn take_rows(&mut self) -> Vec<Row> {
        self.bytes = 0;
        self.resolved = 0;
        self.fingerprints.trim();
        std::mem::take(&mut self.rows)
    }

    /// Adds the response for a partition, as far as there is room.
    pub fn add(&mut self, data: PartitionData) -> Result<()> {
        let partition = data.partition_index;
        let diverging = &data.diverging_epoch;
        if diverging.end_offset >= 0 {
            let offset = diverging.end_offset.min(self.position(partition).offset);
            return self.rewind(partition, Position { epoch: diverging.epoch, offset });
        }

        self.ends.insert(partition, data.last_stable_offset);
        // From now on, deleted offsets count as skipped, even if the partition is still empty.
        self.set_position(partition, self.position(partition));

        let Records::Bytes(bytes) = data.records else { return Ok(()) };
        let added = self.add_batches(partition, FetchedBatches::new(bytes, data.aborted_transactions));
        added.map_err(|why| LakeError::Batch { partition, offset: self.position(partition).offset, why })
    }

    fn add_batches(&mut self, partition: i32, batches: FetchedBatches) -> std::result::Result<(), BatchError> {
        for batch in batches {
            if self.is_full() {
                break;
            }
            let batch = batch.map_err(|invalid| invalid.error)?;

            let header = batch.header;
            let epoch = header.partition_leader_epoch;
            let from = self.position(partition).offset;
            let mut next = header.next_offset();
            let first_row = self.rows.len();
            if batch.is_visible() {
                next = self.add_records(partition, &header, from, &batch.bytes)?.unwrap_or(next);
            } else {
                // A single row keeps its whole response in memory.
                self.bytes += batch.bytes.len();
            }
            if next <= from {
                continue;
            }

            let offsets = header.next_offset().saturating_sub(header.base_offset.min(from));
            let is_whole = i64::from(header.records_count) >= offsets;
            self.raise_timestamp(partition, header.max_timestamp);
            self.fingerprints.add(partition, &header, &self.rows[first_row..]);
            let is_accepted_loss =
                header.records_count == 0 && !header.has_producer_id() && header.base_sequence == LOST_SEQUENCE;
            if is_accepted_loss {
                self.loss_ends.insert(partition, next);
            }
            if !is_whole {
                self.progress.gaps += 1;
                self.note_gaps(partition, &header, batch.is_visible() && !is_accepted_loss);
                // Another replica can still have the compacted records.
                self.raise_timestamp(partition, chrono::Utc::now().timestamp_millis());
            }

            self.set_position(partition, Position { epoch, offset: next });
            self.batches += 1;
            self.turns.insert(partition, self.batches);
        }
        Ok(())
    }

    /// Adds the records from an offset. Returns the next offset if a very large batch did not fit.
    /// An error adds nothing.
    fn add_records(
        &mut self,
        partition: i32,
        header: &BatchHeader,
        from: i64,
        batch: &Bytes,
    ) -> std::result::Result<Option<i64>, BatchError> {
        let (rows_before, bytes_before) = (self.rows.len(), self.bytes);
        let epoch = header.partition_leader_epoch;
        let (header, payload) = match open_batch(header, batch, DECOMPRESSED_BYTES_MAX)? {
            (header, Cow::Borrowed(payload)) => (header, batch.slice_ref(payload)),
            (header, Cow::Owned(payload)) => (header, payload.into()),
        };

        for raw in RecordRefs::new(header.records_count, &payload) {
            let raw = match raw {
                Ok(raw) => raw,
                Err(error) => {
                    self.rows.truncate(rows_before);
                    self.bytes = bytes_before;
                    return Err(error);
                }
            };
            let mut record = to_record(&raw, &header, &payload);
            if self.bytes >= 2 * self.bytes_max {
                return Ok(Some(record.offset));
            }
            if record.offset >= from && !columns::is_reserved_record(record.key.as_deref(), record.value.as_deref()) {
                let error = (record.headers.len() > HEADERS_MAX).then_some(TOO_MANY_HEADERS.into());
                record.headers.truncate(HEADERS_MAX);
                self.bytes += size_in_memory(&record);
                self.rows.push(Row { error, ..Row::new(partition, epoch, record) });
            }
        }
        Ok(None)
    }

    /// Moves the position into the log, after the broker rejected it.
    pub fn reset(&mut self, partition: i32, start: i64, end: i64) -> Result<()> {
        let offset = self.position(partition).offset;
        if offset > end {
            self.progress.shortened.insert(partition);
            return self.rewind(partition, Position { epoch: -1, offset: end });
        }

        if offset < start && (self.progress.partitions.contains_key(&partition) || self.was_added(partition)) {
            warn!(
                "the table lacks offsets {offset} to {} of partition {partition}, which the broker has deleted. Raise retention.ms",
                start - 1
            );
            self.progress.skipped_offsets += start - offset;
        }
        if offset < start {
            self.fingerprints.truncate(partition, 0);
        }

        self.ends.insert(partition, end);
        self.set_position(partition, Position { epoch: -1, offset: offset.max(start) });
        Ok(())
    }

    fn rewind(&mut self, partition: i32, to: Position) -> Result<()> {
        let lost = self.position(partition).offset - to.offset;
        self.set_position(partition, to);
        if lost == 0 {
            return Ok(());
        }

        warn!(
            "the broker truncated partition {partition} to offset {}. The table keeps the rows of the {lost} lost offsets",
            to.offset
        );
        self.progress.truncated_offsets += lost;
        self.compared.remove(&partition);
        self.progress.lose(partition, to.offset..to.offset + lost);
        Err(LakeError::Truncated(partition))
    }
}

/// Stops after the first header beyond the limit.
fn to_record(raw: &RecordRef, batch: &BatchHeader, payload: &Bytes) -> Record {
    let owned = |slice: &[u8]| payload.slice_ref(slice);
    let headers = raw.headers().flatten().take(HEADERS_MAX + 1);
    Record {
        offset: batch.base_offset.wrapping_add(raw.offset_delta.into()),
        timestamp: batch.timestamp_of(raw),
        key: raw.key.map(owned),
        value: raw.value.map(owned),
        headers: headers.map(|(key, value)| Header { key: owned(key), value: value.map(owned) }).collect(),
    }
}

fn size_in_memory(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| size_of::<Header>() + header.key.len() + length(&header.value));
    size_of::<Row>() + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::messages::fetch_response::{AbortedTransaction, EpochEndOffset};
    use protocol::records::{BatchBuilder, Batches, empty_batch};

    use super::*;

    fn at(offset: i64) -> Cursor {
        let partitions = [(0, Position { epoch: 3, offset })].into();
        Cursor::new(Progress { topic_id: "a".into(), partitions, ..Progress::default() }, 100)
    }

    #[test]
    fn a_truncated_log_is_read_again_from_the_point_of_divergence() {
        let mut cursor = at(100);
        let data =
            PartitionData { diverging_epoch: EpochEndOffset { epoch: 2, end_offset: 90 }, ..PartitionData::default() };
        assert!(matches!(cursor.add(data), Err(LakeError::Truncated(0))));
        assert_eq!((cursor.position(0), cursor.progress.truncated_offsets), (Position { epoch: 2, offset: 90 }, 10));
    }

    #[test]
    fn a_newer_record_before_the_position_shows_another_history_with_the_same_epoch() {
        let mut builder = BatchBuilder::new(0, Compression::None);
        for timestamp in [5, 9, 7] {
            builder.push(timestamp, None, None, &[]);
        }
        let mut cursor = Cursor::new(Progress::default(), 10_000);
        cursor.add(PartitionData { records: Records::Bytes(builder.build()), ..PartitionData::default() }).unwrap();
        assert_eq!(cursor.unread_timestamp(0), Some(10));
        assert_eq!([-1, 3, 1].map(|offset| cursor.first_unread(0, offset)), [3, 3, 1]);
        assert!(matches!(cursor.conclude(&Comparison::new(0, 0, 0, 1), false), Err(LakeError::Truncated(0))));
        let is_lost = |(offset, timestamp)| cursor.progress.losses.can_include(0, offset, timestamp);
        assert_eq!([(0, 5), (1, 9), (2, 7), (2, 10), (3, 7)].map(is_lost), [true, true, true, false, false]);
        assert_eq!(cursor.position(0).offset, 1);
    }

    #[test]
    fn only_a_marked_empty_batch_is_an_accepted_loss() {
        let header = BatchHeader::parse(&BatchBuilder::new(100, Compression::None).build()).unwrap();
        for (base_sequence, end) in [(-1, None), (i32::from_be_bytes(*b"LOST"), Some(101))] {
            let mut cursor = at(100);
            let records = Records::Bytes(empty_batch(&BatchHeader { base_sequence, ..header }));
            cursor.add(PartitionData { records, ..PartitionData::default() }).unwrap();
            assert_eq!(cursor.loss_ends.get(&0).copied(), end);
        }
    }

    #[test]
    fn each_partition_with_a_position_has_a_highest_timestamp() {
        let mut cursor = Cursor::new(Progress::default(), 100);
        cursor.add(PartitionData::default()).unwrap();
        cursor.reset(1, 5, 9).unwrap();
        let diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 0 };
        cursor.add(PartitionData { partition_index: 2, diverging_epoch, ..PartitionData::default() }).unwrap();
        assert_eq!(cursor.progress.timestamps_max, BTreeMap::from([(0, -1), (1, -1), (2, -1)]));
    }

    #[test]
    fn deleted_offsets_count_as_skipped_only_after_the_first_read_of_a_partition() {
        let mut cursor = at(100);
        cursor.reset(0, 130, 200).unwrap();
        cursor.reset(1, 500, 600).unwrap();
        assert_eq!((cursor.position(0).offset, cursor.position(1).offset), (130, 500));
        assert_eq!((cursor.progress.skipped_offsets, cursor.lag()), (30, 170));
    }

    #[test]
    fn deleted_offsets_count_as_skipped_in_an_added_partition_but_not_in_a_restored_one() {
        let mut cursor = at(100);
        cursor.follow("restored".into(), None, false);
        cursor.was_complete = true;
        cursor.reset(0, 50, 100).unwrap();
        cursor.reset(1, 7, 9).unwrap();
        assert_eq!(cursor.progress.skipped_offsets, 7);
    }

    #[test]
    fn the_offsets_of_an_erased_batch_are_passed_and_do_not_count_as_lost() {
        let mut builder = BatchBuilder::new(100, Compression::Lz4);
        builder.push(0, None, None, &[]);
        let (header, _) = Batches::new(&builder.build()).next().unwrap().unwrap();
        let mut cursor = at(100);
        let records = Records::Bytes(empty_batch(&header));
        cursor.add(PartitionData { records, last_stable_offset: 101, ..PartitionData::default() }).unwrap();
        assert_eq!((cursor.lag(), cursor.progress.skipped_offsets, cursor.take_rows().len()), (0, 0, 0));
    }

    #[test]
    fn missing_batches_and_missing_records_count_as_gaps() {
        for (offset, is_emptied, gaps) in [(100, false, 0), (101, false, 1), (100, true, 1)] {
            let mut builder = BatchBuilder::new(offset, Compression::None);
            builder.push(0, None, None, &[]);
            let batch = builder.build();
            let mut cursor = at(100);
            let emptied = empty_batch(&BatchHeader::parse(&batch).unwrap());
            let records = Records::Bytes(if is_emptied { emptied } else { batch });
            cursor.add(PartitionData { records, ..PartitionData::default() }).unwrap();
            assert_eq!(cursor.progress.gaps, gaps);
        }
    }

    #[test]
    fn only_the_gaps_after_the_first_end_of_a_partition_are_losses() {
        let mut cursor = Cursor::new(Progress::default(), 10_000);
        for (offset, last_stable_offset) in [(3, 6), (8, 9), (11, 12)] {
            let mut builder = BatchBuilder::new(offset, Compression::None);
            builder.push(0, None, None, &[]);
            let records = Records::Bytes(builder.build());
            cursor.add(PartitionData { records, last_stable_offset, ..PartitionData::default() }).unwrap();
        }
        assert_eq!(Vec::from_iter(cursor.gaps.iter().map(|gap| gap.count)), [2, 2]);
        assert!(cursor.progress.first_ends.is_empty());
    }

    #[test]
    fn aborted_batches_count_as_memory() {
        let mut builder = BatchBuilder::new(100, Compression::None).producer(7, 0, 0).transactional();
        builder.push(0, None, Some(&[0; 100]), &[]);
        let aborted_transactions = Some(vec![AbortedTransaction { producer_id: 7, first_offset: 100 }]);
        let mut cursor = at(100);
        let records = Records::Bytes(builder.build());
        cursor.add(PartitionData { records, aborted_transactions, ..PartitionData::default() }).unwrap();
        assert!(cursor.is_full() && cursor.take_rows().is_empty());
    }

    #[test]
    fn a_topic_with_another_id_is_read_from_its_start() {
        let mut cursor = at(100);
        cursor.follow("b".into(), None, false);
        assert_eq!(cursor.position(0).offset, 0);
    }

    #[test]
    fn each_restore_of_a_topic_continues_at_its_position() {
        let mut cursor = at(100);
        for topic_id in ["b", "c"] {
            cursor.follow(topic_id.into(), Some("a".into()), false);
            assert_eq!(cursor.position(0).offset, 100);
            assert!(cursor.progress.losses.is_empty());
        }
    }

    #[test]
    fn a_partition_that_a_restored_topic_lacks_is_lost_and_begins_again() {
        let mut cursor = at(100);
        cursor.reset(1, 7, 9).unwrap();
        cursor.lose_other_partitions(&[(0, 0)].into());
        assert_eq!([0, 1].map(|partition| cursor.position(partition).offset), [100, 0]);
        assert!(cursor.progress.truncated_offsets == 7 && cursor.progress.losses.last(1).is_some());
    }

    #[test]
    fn only_an_upsert_table_reads_a_restored_topic_again_after_a_namesake() {
        for (is_upsert, offset) in [(false, 100), (true, 0)] {
            let mut cursor = at(100);
            cursor.follow("namesake".into(), None, is_upsert);
            cursor.reset(0, 5, 9).unwrap();
            cursor.follow("b".into(), Some("a".into()), is_upsert);
            assert_eq!(cursor.position(0).offset, offset);
        }
    }

    #[test]
    fn deleted_offsets_count_as_skipped_in_a_partition_that_was_empty() {
        let mut cursor = at(100);
        cursor.add(PartitionData { partition_index: 1, ..PartitionData::default() }).unwrap();
        cursor.reset(1, 8, 10).unwrap();
        assert_eq!(cursor.progress.skipped_offsets, 8);
    }

    #[test]
    fn a_record_with_too_many_headers_is_an_error() {
        let mut builder = BatchBuilder::new(100, Compression::None);
        builder.push(0, None, None, &vec![Header { key: Bytes::new(), value: None }; 2 * HEADERS_MAX]);
        let mut cursor = at(100);
        cursor.add(PartitionData { records: Records::Bytes(builder.build()), ..PartitionData::default() }).unwrap();
        let row = cursor.take_rows().remove(0);
        assert_eq!((row.record.headers.len(), row.error.as_deref()), (HEADERS_MAX, Some(TOO_MANY_HEADERS)));
    }
}
