//! The times and the keys of a log's messages, for monitoring. Nothing here takes the writer's lock.

use bytes::Bytes;
use protocol::records::{BatchHeader, Batches, HEADER_BYTES, TimestampType, records};

use crate::log::{Log, ReadLimit, ReadRequest, SliceData};

/// The limit for consecutive batches without messages that a lookup skips.
const SKIPPED_BATCHES_MAX: usize = 8;
/// If the timestamps of a batch are at most this far apart, its first timestamp stands for all its messages.
const SPREAD_MS_MAX: i64 = 1_000;
/// The limit for the size of a batch whose records a lookup decodes, before and after decompression.
const DECODED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The first message that a consumer gets from an offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextMessage {
    /// Each consumer can get it, or a consumer is already in its transaction.
    At {
        /// In milliseconds since 1970; negative if it has none.
        timestamp: i64,
        /// The start of its batch, or the requested offset if that is larger.
        offset: i64,
    },
    /// It starts the oldest open transaction, so a consumer with `read_committed` does not get it yet.
    Unstable {
        /// Its timestamp, as for [`NextMessage::At`].
        timestamp: i64,
        /// Its offset, which is the last stable offset.
        offset: i64,
        /// The id of its producer.
        producer_id: i64,
    },
    /// There is no message below the high watermark. There can be transaction markers and aborted transactions.
    Absent,
}

impl Log {
    /// Returns the time of the last append. Before the first append since the log was opened, returns the newest known
    /// timestamp.
    pub fn last_append_ms(&self) -> Option<i64> {
        self.counts.last_append_ms().or_else(|| self.newest_timestamp())
    }

    /// Returns the largest timestamp of the last batch, or of the last segment that has one in memory.
    pub fn newest_timestamp(&self) -> Option<i64> {
        let in_tail = self.state.tail.read().newest_timestamp();
        in_tail.or_else(|| self.segments.newest_timestamp())
    }

    /// Returns the first offset in memory, and the timestamp of its batch. Reads below this offset need a segment file.
    pub fn memory_start(&self) -> (i64, Option<i64>) {
        let tail = self.state.tail.read();
        (tail.start_offset(), tail.oldest_timestamp().filter(|timestamp| *timestamp >= 0))
    }

    /// Finds the first message at or after an offset. Returns `None` if the offset is out of range or the read fails.
    /// Can block on disk I/O if the offset [is cold](Log::is_cold).
    pub fn next_message(&self, mut offset: i64) -> Option<NextMessage> {
        let mut skipped = 0;
        loop {
            let data = self.batch_at(offset)?;
            if matches!(data, SliceData::Empty) {
                return Some(NextMessage::Absent);
            }

            let header = BatchHeader::parse(&start_of(&data, HEADER_BYTES)?).ok()?;
            if skipped == SKIPPED_BATCHES_MAX || self.has_messages(&header)? {
                let timestamp = timestamp_at(offset, &header, &data);
                let producer_id = header.producer_id;
                let is_unstable = header.is_transactional()
                    && offset <= header.base_offset
                    && header.base_offset == self.last_stable_offset();
                if is_unstable {
                    return Some(NextMessage::Unstable { timestamp, offset: header.base_offset, producer_id });
                }
                return Some(NextMessage::At { timestamp, offset: offset.max(header.base_offset) });
            }

            offset = header.next_offset();
            skipped += 1;
        }
    }

    /// Returns the keys of the messages before an offset, in the order of their batches from new to old. Decodes at
    /// most a few megabytes. Can block on a single read from disk, which omits the newest messages if they are large.
    pub fn keys_before(&self, mut offset: i64, count_max: usize) -> Vec<Option<Bytes>> {
        let mut keys = Vec::new();
        let mut bytes_left = 2 * DECODED_BYTES_MAX;
        let mut stored = None;
        while keys.len() < count_max {
            let Some(last) = offset.checked_sub(1) else { break };
            let batch = if self.is_below_tail(last) {
                let batches = stored.get_or_insert_with(|| self.batches_before(offset, count_max - keys.len()));
                batches.as_mut().and_then(Vec::pop)
            } else {
                self.batch_at(last).and_then(|data| start_of(&data, data.len()))
            };
            let Some(batch) = batch else { break };
            let Ok(header) = BatchHeader::parse(&batch) else { break };
            if header.base_offset > last {
                break;
            }

            let Ok(decoded) = records(&batch, bytes_left) else { break };
            for record in decoded.map_while(Result::ok) {
                let bytes: usize = record.key.iter().chain(&record.value).map(|field| field.len()).sum();
                bytes_left = bytes_left.saturating_sub(bytes);
                if !header.is_control() && keys.len() < count_max {
                    keys.push(record.key);
                }
            }

            if bytes_left == 0 {
                break;
            }
            offset = header.base_offset;
            bytes_left = bytes_left.saturating_sub(batch.len());
        }
        keys
    }

    /// Returns the batches of the `count` offsets before `end`, as far as they fit into one read.
    fn batches_before(&self, end: i64, count: usize) -> Option<Vec<Bytes>> {
        let offset = end.saturating_sub_unsigned(count as u64).max(self.local_log_start_offset());
        let request =
            ReadRequest { offset, max_bytes: DECODED_BYTES_MAX, min_one_batch: false, up_to: ReadLimit::HighWatermark };
        let run = self.load(self.read(request).ok()?.data).ok()??;
        let batches = Batches::new(&run).map_while(Result::ok).take_while(|(header, _)| header.base_offset < end);
        Some(batches.map(|(_, batch)| run.slice_ref(batch)).collect())
    }

    /// A consumer with `read_committed` never gets an aborted batch, so it may never commit an offset behind that
    /// batch.
    fn has_messages(&self, header: &BatchHeader) -> Option<bool> {
        let has_records = !header.is_control() && header.records_count > 0;
        if !has_records || !header.is_transactional() {
            return Some(has_records);
        }

        let aborted = self.aborted_transactions(header.base_offset, header.next_offset()).ok()?;
        let is_aborted = aborted.iter().any(|transaction| {
            transaction.producer_id == header.producer_id
                && (transaction.first_offset..transaction.last_offset).contains(&header.base_offset)
        });
        Some(!is_aborted)
    }

    /// A broker with thousands of quiet logs would run out of file descriptors if each lookup kept its file open.
    fn batch_at(&self, offset: i64) -> Option<SliceData> {
        let segment = if self.is_below_tail(offset) { self.segments.holding(offset) } else { None };
        let unused = segment.filter(|segment| !segment.has_open_file() || self.is_flushed());
        let read =
            self.read(ReadRequest { offset, max_bytes: 1, min_one_batch: true, up_to: ReadLimit::HighWatermark });

        if let Some(segment) = unused {
            segment.release_file();
        }
        Some(read.ok()?.data)
    }
}

/// Returns the first bytes of a slice.
fn start_of(data: &SliceData, len: usize) -> Option<Bytes> {
    match data {
        SliceData::Empty => None,
        SliceData::Memory(batches) => batches.first().cloned(),
        SliceData::File { file, position, .. } => {
            let mut bytes = vec![0; len];
            file.read_exact_at(&mut bytes, *position).ok()?;
            Some(bytes.into())
        }
    }
}

/// Returns the timestamp of the first message from `offset` on in the first batch of `data`.
/// It can be a second too early.
pub fn timestamp_at(offset: i64, header: &BatchHeader, data: &SliceData) -> i64 {
    // Compaction can replace the base timestamp with a delete horizon, which is later than all records (KIP-534).
    if header.timestamp_type() == TimestampType::LogAppendTime || header.base_timestamp > header.max_timestamp {
        return header.max_timestamp;
    }

    let is_spread = header.max_timestamp.saturating_sub(header.base_timestamp) > SPREAD_MS_MAX;
    let needs_records = is_spread && offset > header.base_offset && header.size_in_bytes() <= DECODED_BYTES_MAX;
    if !needs_records {
        return header.base_timestamp;
    }
    record_timestamp_at(offset, header, data).unwrap_or(header.base_timestamp)
}

/// Decodes the first batch of `data`, and returns the timestamp of its first record from `offset` on.
fn record_timestamp_at(offset: i64, header: &BatchHeader, data: &SliceData) -> Option<i64> {
    let batch = start_of(data, header.size_in_bytes())?;
    let mut decoded = records(&batch, DECODED_BYTES_MAX).ok()?.map_while(Result::ok);
    let found = decoded.find(|record| record.offset >= offset)?;
    Some(found.timestamp)
}
