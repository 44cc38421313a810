//! Opens batches: reads their offsets and keys, and removes the records of other members of a group with key order.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::{BatchHeader, KeptRecords, RecordRefs, open_batch, records_with_ranges, verify};
use share_partition::{AcquiredRange, Key, LogBatch, LogKeys};

use super::deliveries::Deliveries;

/// The limit for a decompressed batch. A task opens no further batch after it has decompressed this many bytes.
const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;

/// Runs work that opens batches. If it must decompress them, it waits for a permit and uses a thread that serves no
/// connections.
pub(super) async fn with_opened<T: Send + 'static>(
    deliveries: &Deliveries,
    is_compressed: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    if !is_compressed {
        return Ok(work());
    }
    let permit = deliveries.decompression_permits.clone().acquire_owned().await;
    let done = tasks::spawn_blocking(move || (work(), permit).0).await;
    done.map_err(|_| ErrorCode::UnknownServerError)
}

pub(super) fn is_compressed(batch: &Bytes) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| header.compression() != Ok(Compression::None))
}

/// Whether some offsets of the batch have no record.
pub(super) fn is_thinned(batch: &Bytes) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| header.records_count <= header.last_offset_delta)
}

/// Counts the bytes that one task decompresses.
#[derive(Default)]
struct Opener {
    decompressed_bytes: usize,
}

impl Opener {
    fn is_exhausted(&self) -> bool {
        self.decompressed_bytes >= DECOMPRESSED_BYTES_MAX
    }

    /// Returns `None` for a batch that is damaged or too large.
    fn open<'a>(&mut self, batch: &'a [u8]) -> Option<(BatchHeader, Cow<'a, [u8]>)> {
        let opened = open_batch(&verify(batch).ok()?, batch, DECOMPRESSED_BYTES_MAX).ok();
        self.decompressed_bytes += opened.as_ref().map_or(DECOMPRESSED_BYTES_MAX, |(_, payload)| payload.len());
        opened
    }

    /// Returns the records of a batch at the `wanted` offsets, or `None` if it cannot read them.
    fn keys(&mut self, batch: &[u8], wanted: &Range<i64>) -> Option<Vec<(i64, Key)>> {
        let (header, payload) = self.open(batch)?;
        let mut keys = Vec::new();
        let mut previous = -1;
        for record in RecordRefs::new(header.records_count, &payload) {
            let record =
                record.ok().filter(|it| previous < it.offset_delta && it.offset_delta <= header.last_offset_delta)?;
            previous = record.offset_delta;
            let offset = header.base_offset.checked_add(record.offset_delta.into())?;
            if offset >= wanted.end {
                break;
            }
            if offset >= wanted.start {
                keys.push((offset, record.key.map_or(Key::Null, hash)));
            }
        }
        Some(keys)
    }

    /// Returns an uncompressed batch with only the acquired records, in the form that compaction leaves.
    fn trim(&mut self, batch: &[u8], ranges: &[AcquiredRange]) -> Option<Bytes> {
        let stored = BatchHeader::parse(batch).ok().filter(|header| !header.is_legacy() && !self.is_exhausted())?;
        let ranges = &ranges[ranges.partition_point(|range| range.offsets.end <= stored.base_offset)..];
        let (mut header, payload) = self.open(batch)?;
        let mut kept = KeptRecords::default();
        let mut ranges = ranges.iter().peekable();
        for record in records_with_ranges(header.records_count, &payload) {
            let (bytes, record) = record.ok()?;
            let offset = header.base_offset.checked_add(record.offset_delta.into())?;
            while ranges.next_if(|range| range.offsets.end <= offset).is_some() {}
            let Some(range) = ranges.peek() else { break };
            if range.offsets.contains(&offset) {
                kept.add(bytes, header.timestamp_of(&record));
            }
        }

        if !(1..header.records_count).contains(&kept.count()) {
            return None;
        }
        header.attributes &= !i16::from(header.compression().ok()?.id());
        kept.rebuild(batch, &header, &payload, None).ok()
    }
}

fn hash(key: &[u8]) -> Key {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    Key::Hash(hasher.finish())
}

/// Reads keys from `wanted.start` on, in consecutive batches.
/// The result passes `wanted.end` only over offsets without records.
pub(super) fn read<'a>(batches: impl Iterator<Item = (&'a LogBatch, &'a Bytes)>, wanted: &Range<i64>) -> LogKeys {
    let mut opener = Opener::default();
    let mut records = Vec::new();
    let mut end = wanted.start;
    for (LogBatch { offsets, is_deliverable }, content) in batches {
        if !is_deliverable {
            end = offsets.end;
            continue;
        }
        let part = offsets.start.max(wanted.start)..offsets.end.min(wanted.end);
        if part.is_empty() || opener.is_exhausted() {
            end = part.start;
            break;
        }

        let unknown = || part.clone().map(|offset| (offset, Key::Unknown)).collect();
        records.append(&mut opener.keys(content, &part).unwrap_or_else(unknown));
        end = part.end;
        if end < offsets.end {
            break;
        }
    }
    LogKeys { offsets: wanted.start..end, records }
}

/// Reads the `wanted` keys of each batch, given with its offsets. Omits the batches that it cannot read.
pub(super) fn read_each(batches: &[(Range<i64>, Bytes)], wanted: &Range<i64>) -> Vec<LogKeys> {
    let mut opener = Opener::default();
    let mut all = Vec::new();
    for (offsets, content) in batches {
        if opener.is_exhausted() {
            break;
        }
        let offsets = offsets.start.max(wanted.start)..offsets.end.min(wanted.end);
        if let Some(records) = opener.keys(content, &offsets) {
            all.push(LogKeys { offsets, records });
        }
    }
    all
}

/// Removes the records that the member has not acquired, from each batch that becomes smaller.
///
/// Members receive few records of a batch at a time. Otherwise the group would receive a large batch hundreds of times.
pub(super) fn trim(batches: Vec<Bytes>, ranges: &[AcquiredRange]) -> Vec<Bytes> {
    let mut opener = Opener::default();
    let trim =
        |batch: Bytes| opener.trim(&batch, ranges).filter(|trimmed| trimmed.len() < batch.len()).unwrap_or(batch);
    batches.into_iter().map(trim).collect()
}

#[cfg(test)]
mod tests {
    use protocol::records::{BatchBuilder, records};

    use super::*;

    /// The records have the keys 0, 1, none, 0, 1, none, and so on.
    fn batch(offsets: impl IntoIterator<Item = i64>, compression: Compression) -> (LogBatch, Bytes) {
        let offsets = Vec::from_iter(offsets);
        let mut builder = BatchBuilder::new(offsets[0], compression);
        for offset in &offsets {
            let key = [(offset % 3) as u8];
            builder.push_at(*offset, *offset, (key != [2]).then_some(&key), Some(&offset.to_be_bytes()), &[]);
        }
        (LogBatch { offsets: offsets[0]..offsets[offsets.len() - 1] + 1, is_deliverable: true }, builder.build())
    }

    fn keys(batches: &[(LogBatch, Bytes)], wanted: Range<i64>) -> LogKeys {
        read(batches.iter().map(|(batch, content)| (batch, content)), &wanted)
    }

    fn damaged((batch, content): (LogBatch, Bytes)) -> (LogBatch, Bytes) {
        let mut bytes = content.to_vec();
        bytes[content.len() - 2] ^= 1;
        (batch, bytes.into())
    }

    #[test]
    fn keys_skip_removed_and_aborted_records_and_end_at_the_limit() {
        let mut log =
            [batch([0, 1, 3], Compression::Gzip), batch(6..8, Compression::None), batch(8..20, Compression::Lz4)];
        log[1].0.is_deliverable = false;
        let records = vec![(1, hash(&[1])), (3, hash(&[0])), (8, Key::Null), (9, hash(&[0]))];
        assert_eq!(keys(&log, 1..10), LogKeys { offsets: 1..10, records });
        assert_eq!(keys(&log, 1..4).offsets, 1..8);
        assert_eq!(keys(&log, 1..3).offsets, 1..3);
    }

    #[test]
    fn a_damaged_batch_has_unknown_keys_and_keeps_its_checksum() {
        let log = [damaged(batch(0..3, Compression::None))];
        assert_eq!(keys(&log, 1..10).records, [(1, Key::Unknown), (2, Key::Unknown)]);
        assert_eq!(
            trim(vec![log[0].1.clone()], &[AcquiredRange { offsets: 0..1, delivery_count: 1 }]),
            [log[0].1.clone()]
        );
    }

    #[test]
    fn a_trimmed_batch_is_valid_and_contains_only_the_acquired_records() {
        let ranges = [3..5, 150..151, 199..201].map(|offsets| AcquiredRange { offsets, delivery_count: 1 });
        let trimmed = trim(vec![batch(0..200, Compression::Zstd).1, batch(200..400, Compression::None).1], &ranges);
        for batch in trimmed.iter() {
            assert!(verify(batch).is_ok());
        }
        let found = trimmed.iter().flat_map(|batch| records(batch, usize::MAX).unwrap()).map(Result::unwrap);
        assert_eq!(Vec::from_iter(found.map(|it| (it.offset, it.timestamp))), [3, 4, 150, 199, 200].map(|it| (it, it)));
    }
}
