//! Rebuilds batches during compaction, with the remaining records at their original offsets.

use std::ops::Range;

use bytes::Bytes;

use super::batch::checksum;
use super::cursor::{Cursor, put_varint, put_varlong};
use super::header::{COMPRESSION_MASK, CRC_AT, DELETE_HORIZON, HEADER_BYTES};
use super::{BATCH_OVERHEAD, BatchError, BatchHeader, NO_TIMESTAMP, RecordRef, RecordRefs};
use crate::compression::{Compression, compress_like};

/// The records of a batch to keep, as ranges in its decompressed bytes.
#[derive(Clone, Debug)]
pub struct KeptRecords {
    /// Ascending; adjacent ranges are merged.
    ranges: Vec<Range<usize>>,
    count: i32,
    max_timestamp: i64,
}

impl Default for KeptRecords {
    fn default() -> KeptRecords {
        KeptRecords { ranges: Vec::new(), count: 0, max_timestamp: NO_TIMESTAMP }
    }
}

impl KeptRecords {
    /// Removes all records.
    pub fn clear(&mut self) {
        self.ranges.clear();
        self.count = 0;
        self.max_timestamp = NO_TIMESTAMP;
    }

    /// Keeps the record in this range. Add records in ascending order.
    pub fn add(&mut self, range: Range<usize>, timestamp: i64) {
        self.count += 1;
        self.max_timestamp = self.max_timestamp.max(timestamp);
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
    }

    /// Returns the number of records.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// Builds a batch with only these records. Keeps the offsets, producer fields and compression type. Sets the delete
    /// horizon if it is given (KIP-534), otherwise keeps the existing one. Snappy gets a frame only if the whole batch
    /// `original` has one, or has an old format.
    ///
    /// # Errors
    /// Only if `original`, `header` and `payload` are not those from which the ranges came:
    /// [`BatchError::InvalidRecord`] or [`BatchError::UnknownCompression`].
    /// [`BatchError::Compression`] if the codec's library fails.
    pub fn rebuild(
        &self,
        original: &[u8],
        header: &BatchHeader,
        payload: &[u8],
        delete_horizon_ms: Option<i64>,
    ) -> Result<Bytes, BatchError> {
        let mut records = self.records(header, payload, delete_horizon_ms)?;
        let mut header = BatchHeader {
            records_count: self.count,
            max_timestamp: self.max_timestamp,
            base_timestamp: delete_horizon_ms.unwrap_or(header.base_timestamp),
            ..*header
        };
        if delete_horizon_ms.is_some() {
            header.attributes |= DELETE_HORIZON;
        }

        let compression = header.compression()?;
        if compression != Compression::None {
            let is_legacy = BatchHeader::parse(original)?.is_legacy();
            let model = if is_legacy { None } else { original.get(HEADER_BYTES..) };
            records = compress_like(compression, model, &records)?;
        }
        Ok(assemble(header, &records))
    }

    fn records(
        &self,
        header: &BatchHeader,
        payload: &[u8],
        delete_horizon_ms: Option<i64>,
    ) -> Result<Vec<u8>, BatchError> {
        let mut records = Vec::with_capacity(self.ranges.iter().map(ExactSizeIterator::len).sum());
        for range in &self.ranges {
            match delete_horizon_ms {
                None => records.extend_from_slice(&payload[range.clone()]),
                Some(base) => rebase(header, &payload[range.clone()], base, &mut records)?,
            }
        }
        Ok(records)
    }
}

/// Builds an empty batch with the same header. It preserves the last sequence number of the producer.
pub fn empty_batch(header: &BatchHeader) -> Bytes {
    without_records(header, NO_TIMESTAMP)
}

/// Like [`empty_batch`], for an erasure. It keeps the base timestamp, unless the batch
/// [may lack a deletion](may_lack_deletion) already.
pub(super) fn erased_batch(header: &BatchHeader) -> Bytes {
    without_records(header, if may_lack_deletion(header) { NO_TIMESTAMP } else { header.base_timestamp })
}

/// Returns whether compaction may have removed an expired tombstone or transaction marker from a batch.
///
/// Such a batch keeps its delete horizon (KIP-534).
/// With its last record, it loses its base timestamp instead, also in Apache Kafka.
pub fn may_lack_deletion(header: &BatchHeader) -> bool {
    match header.records_count {
        0 => header.base_timestamp == NO_TIMESTAMP,
        count => count <= header.last_offset_delta && header.delete_horizon_ms().is_some(),
    }
}

fn without_records(header: &BatchHeader, base_timestamp: i64) -> Bytes {
    let header = BatchHeader {
        attributes: header.attributes & !(COMPRESSION_MASK | DELETE_HORIZON),
        base_timestamp,
        records_count: 0,
        ..*header
    };
    assemble(header, &[])
}

fn assemble(header: BatchHeader, records: &[u8]) -> Bytes {
    let size = HEADER_BYTES + records.len();
    let header = BatchHeader { batch_length: (size - BATCH_OVERHEAD) as i32, ..header };
    let mut batch = Vec::with_capacity(size);
    batch.extend_from_slice(&header.to_bytes());
    batch.extend_from_slice(records);

    let crc = checksum(&batch);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

/// Rewrites records relative to another base timestamp.
fn rebase(header: &BatchHeader, mut records: &[u8], base_timestamp: i64, out: &mut Vec<u8>) -> Result<(), BatchError> {
    let mut body = Vec::new();
    while !records.is_empty() {
        let mut cursor = Cursor(records);
        let len = cursor.varint()?;
        let mut record = Cursor(cursor.sized(len)?);
        records = cursor.0;

        body.clear();
        body.push(record.byte()?);
        let timestamp = header.timestamp_at(record.varlong()?);
        put_varlong(&mut body, timestamp.wrapping_sub(base_timestamp));
        body.extend_from_slice(record.0);

        put_varint(out, body.len() as i32);
        out.extend_from_slice(&body);
    }
    Ok(())
}

/// Iterates over the records of a batch and their ranges in the decompressed bytes. An error ends the iteration.
pub fn records_with_ranges(
    records_count: i32,
    payload: &[u8],
) -> impl Iterator<Item = Result<(Range<usize>, RecordRef<'_>), BatchError>> {
    let mut records = RecordRefs::new(records_count, payload);
    let mut start = 0;
    std::iter::from_fn(move || {
        let record = records.next()?;
        let range = start..payload.len() - records.remaining();
        start = range.end;
        Some(record.map(|record| (range, record)))
    })
}
