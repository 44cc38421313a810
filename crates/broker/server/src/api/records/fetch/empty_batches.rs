//! Keeps empty batches, which erasure and compaction leave, from consumers that cannot pass them.
//!
//! KafkaJS (Fetch version 11) never advances after a response without a record. kafka-go (version 10) then returns to
//! offset 1, and it panics at two adjacent empty batches. It also stays in a compressed batch that has lost its last
//! records. Both pass a gap between offsets. kafka-python 2.0.2 (version 4) raises an IndexError if it gets only empty
//! batches.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::{BatchHeader, Batches, RecordRefs, open_batch, verify};
use storage::{AbortedTransaction, ReadLimit, ReadRequest, SliceData};

use crate::partitions::tier::TierReader;
use crate::partitions::{Partition, PartitionRead};

/// Consumers with a later version of Fetch get the batches as they are stored.
const VERSION_MAX: i16 = 11;
const KAFKAJS_VERSION: i16 = 11;
pub(super) const KAFKA_GO_VERSION: i16 = 10;
const KAFKA_PYTHON_VERSION: i16 = 4;
/// The size of a read in search of records.
const READ_BYTES: usize = 1024 * 1024;
/// After this many bytes of empty batches, the next fetch continues the search.
const SEARCH_BYTES_MAX: usize = 16 * READ_BYTES;
/// A batch that decompresses to more bytes counts as a batch with records.
const DECOMPRESSED_BYTES_MAX: usize = 16 * READ_BYTES;

/// Returns whether a read from `offset` can contain a batch without records for the consumer.
fn may_be_in(data: &SliceData, offset: i64, version: i16) -> bool {
    let is_begun = |base_offset: i64| version == KAFKA_GO_VERSION && base_offset < offset;
    let may_be_empty = |header: BatchHeader| header.records_count == 0 || is_begun(header.base_offset);
    match data {
        SliceData::Empty => false,
        SliceData::Memory(batches) => batches.iter().any(|batch| BatchHeader::parse(batch).is_ok_and(may_be_empty)),
        SliceData::File { may_have_empty_batches, base_offset, .. } => {
            *may_have_empty_batches || is_begun(*base_offset)
        }
    }
}

/// Returns whether the reader can fail at the batches of this read, or at the order of its aborted transactions.
pub(super) fn needs_filter(read: &PartitionRead, request: &ReadRequest, version: i16) -> bool {
    let is_old_consumer = version <= VERSION_MAX && request.up_to != ReadLimit::Follower;
    let needs_order = version == KAFKAJS_VERSION && read.aborted.as_ref().is_some_and(|aborted| aborted.len() > 1);
    is_old_consumer && (needs_order || may_be_in(&read.slice.data, request.offset, version))
}

/// Sorts transactions by the first of these batches that belongs to them. KafkaJS takes at most one from the list for
/// each record. So it would deliver an aborted record that follows the erased start of another transaction. Other
/// clients sort the list themselves.
fn sort_by_appearance<'a>(aborted: &mut [AbortedTransaction], batches: impl Iterator<Item = &'a BatchHeader>) {
    let ends = BTreeSet::from_iter(batches.map(|header| (header.producer_id, header.last_offset())));
    aborted.sort_by_key(|entry| {
        let next = ends.range((entry.producer_id, entry.first_offset)..).next();
        next.filter(|end| **end <= (entry.producer_id, entry.last_offset)).map_or(i64::MAX, |(_, offset)| *offset)
    });
}

/// Returns whether an undamaged batch has lost all its records from `offset` on.
fn is_empty_from(offset: i64, header: &BatchHeader, batch: &[u8]) -> bool {
    let has_gaps = !header.is_legacy() && header.records_count <= header.last_offset_delta;
    if header.base_offset >= offset || !has_gaps || verify(batch).is_err() {
        return false;
    }
    let Ok((header, payload)) = open_batch(header, batch, DECOMPRESSED_BYTES_MAX) else { return false };
    let is_before = |delta: i32| header.base_offset.saturating_add(delta.into()) < offset;
    RecordRefs::new(header.records_count, &payload)
        .all(|record| record.is_ok_and(|record| is_before(record.offset_delta)))
}

/// Returns the next batches with records and their size, starting with `read`, the result of `request`. If there are
/// none, returns the size 0 and at most the last empty batch, with which a consumer reaches the end offset.
pub(super) fn filter(
    reader: TierReader,
    partition: &Partition,
    mut read: PartitionRead,
    request: ReadRequest,
    version: i16,
) -> Result<(PartitionRead, usize), ErrorCode> {
    let known = partition.empty_run.lock().clone();
    let offset = if known.contains(&request.offset) { known.end - 1 } else { request.offset };
    let mut search =
        ReadRequest { offset, max_bytes: request.max_bytes.min(READ_BYTES), min_one_batch: true, ..request };
    if offset != request.offset || read.slice.data.len() > READ_BYTES {
        read = reader.read(partition, search)?;
    }

    let mut searched_bytes = 0;
    loop {
        let data = std::mem::replace(&mut read.slice.data, SliceData::Empty);
        let run = partition.log.load(data);
        // A truncation by the next leader can also overtake the load of the bytes.
        partition.check_readable()?;
        let run = run.map_err(|error| error.code())?.unwrap_or_default();
        let mut batches = Vec::from_iter(Batches::new(&run).map_while(Result::ok));
        let Some(&last) = batches.last() else { return Ok((read, 0)) };
        batches.retain(|(header, _)| header.records_count != 0);
        batches.retain(|(header, batch)| version != KAFKA_GO_VERSION || !is_empty_from(request.offset, header, batch));

        let has_records = !batches.is_empty();
        if !has_records {
            search = ReadRequest { offset: last.0.next_offset(), max_bytes: READ_BYTES, ..search };
            *partition.empty_run.lock() = request.offset..search.offset;
            searched_bytes += run.len();
            if search.offset < read.slice.readable_end && searched_bytes < SEARCH_BYTES_MAX {
                read = reader.read(partition, search)?;
                continue;
            }
            if !matches!(version, KAFKA_GO_VERSION | KAFKA_PYTHON_VERSION) {
                batches.push(last);
            }
        }

        if let Some(aborted) = &mut read.aborted {
            let unread = batches.iter().filter(|(header, batch)| !is_empty_from(request.offset, header, batch));
            sort_by_appearance(aborted, unread.map(|(header, _)| header));
        }

        read.slice.data = fitting(batches.iter().map(|(_, batch)| *batch), &request);
        let bytes = if has_records { read.slice.data.len() } else { 0 };
        return Ok((read, bytes));
    }
}

/// Copies the batches, because a slice would keep the whole read in memory.
fn fitting<'a>(batches: impl Iterator<Item = &'a [u8]>, request: &ReadRequest) -> SliceData {
    let mut size = 0;
    let fitting = batches.take_while(|batch| {
        size += batch.len();
        size <= request.max_bytes || (request.min_one_batch && size == batch.len())
    });
    let batches = Vec::from_iter(fitting.map(Bytes::copy_from_slice));
    if batches.is_empty() { SliceData::Empty } else { SliceData::Memory(batches) }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    #[test]
    fn a_transaction_with_an_erased_start_follows_those_whose_records_come_first() {
        let one = BatchBuilder::new(0, Compression::None).append(0, None, None, &[]).build();
        let batch =
            |(producer_id, base_offset)| BatchHeader { producer_id, base_offset, ..BatchHeader::parse(&one).unwrap() };
        let entry = |(producer_id, first_offset, last_offset)| AbortedTransaction {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: 0,
        };
        let mut aborted = [(6, 0, 7), (7, 1, 8), (8, 2, 9)].map(entry);
        sort_by_appearance(&mut aborted, [(8, 2), (7, 3), (8, 4)].map(batch).iter());
        assert_eq!(aborted.map(|entry| entry.producer_id), [8, 7, 6]);
    }
}
