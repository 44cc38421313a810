//! Fills the index of one replica from its log, and reads the records that it names. Both block on the disk.

use std::collections::BTreeSet;
use std::error::Error;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use lookup::{Ends, Index, KeyHash, Ledger, OFFSET_END, Scanned, Span, Write};
use protocol::messages::{RoundFinding, UndecidedWrite, ValueHeader, ValueRecord};
use protocol::records::{BatchError, BatchHeader, Batches, ErasedRecords, RecordRef, RecordRefs, open_batch};
use protocol::view::Progress;
use storage::{DECOMPRESSED_BYTES_MAX, ErasedTopic, Log, ReadError, ReadLimit, ReadRequest, SliceData};

use super::awaited::Awaited;
use super::keys::{EncodedKey, Keys};
use super::pools::{SMALL_BATCH_BYTES, owner};
use super::snapshots::SnapshotState;
use super::{Lookups, needs_index};
use crate::partitions::Partition;
use crate::security::Turn;

const READ_BYTES: usize = 256 << 10;
/// The reads of one catch-up, during which the topic's lookups wait.
const READS_MAX: usize = 4;
/// The keys for one call of the decoder.
const DECODED_KEYS_MAX: usize = 1024;
const RECORD_BYTES_MAX: usize = 32 << 20;
/// The memory that a header needs in an answer, without its contents.
pub(super) const HEADER_BYTES: usize = 256;
/// How many removed records a lookup skips, beyond one for each form of its key.
const GONE_MAX: usize = 8;
/// The records that one step checks after an erasure.
const ERASED_CHECKS_MAX: usize = 4096;
/// Each answer of a view carries the cause in its progress record.
const CAUSE_BYTES_MAX: usize = 2000;

/// The error is an English clause about the partition.
pub(super) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// What an index reads from.
pub(super) struct Source<'a> {
    pub(super) lookups: &'a Arc<Lookups>,
    pub(super) partition: &'a Partition,
    pub(super) keys: &'a mut Keys,
    pub(super) large_turn: &'a mut Option<Turn>,
}

impl Source<'_> {
    fn load(&mut self, data: SliceData) -> Outcome<Bytes> {
        if data.len() > SMALL_BATCH_BYTES {
            self.take_large_turn();
        }
        Ok(self.partition.log.load(data)?.unwrap_or_default())
    }

    /// Calls `open` with a limit for inflated bytes. No header has that size, so a large batch needs a second call.
    fn inflate<T>(&mut self, mut open: impl FnMut(&mut Keys, usize) -> Result<T, BatchError>) -> Result<T, BatchError> {
        match open(self.keys, SMALL_BATCH_BYTES) {
            Err(BatchError::TooLarge { .. }) => self.take_large_turn(),
            outcome => return outcome,
        }
        open(self.keys, *DECOMPRESSED_BYTES_MAX)
    }

    fn take_large_turn(&mut self) {
        if self.large_turn.is_none() {
            let owner = owner(&self.lookups.node, &self.keys.topic);
            *self.large_turn = Some(tasks::block_on(self.lookups.pools.large_batches.take(&owner)));
        }
    }

    fn has_lost_index(&self) -> bool {
        let topic_id = self.partition.log.id().topic_id;
        !needs_index(&self.lookups.node, topic_id) || self.lookups.budget.lock().is_evicted(topic_id)
    }
}

/// The writes that a scan has found.
#[derive(Default)]
struct Writes {
    hashed: Vec<(KeyHash, Write)>,
    /// The keys that need the decoder.
    encoded_keys: Vec<EncodedKey>,
    encoded_writes: Vec<Write>,
    /// The last committed progress record of a view, with its offset.
    progress: Option<(i64, Progress)>,
}

impl Writes {
    /// Returns the memory that the write needs.
    fn add(&mut self, keys: &mut Keys, record: &RecordRef<'_>, write: Write) -> usize {
        let Some(key) = EncodedKey::of_record(record) else {
            self.hashed.push((keys.hash(record.key.unwrap_or_default()), write));
            return size_of::<(KeyHash, Write)>();
        };
        let bytes = size_of::<(EncodedKey, Write)>() + key.bytes.len() + key.header.as_ref().map_or(0, Vec::len);
        self.encoded_keys.push(key);
        self.encoded_writes.push(write);
        bytes
    }

    /// Hashes the encoded keys too. After a failure, each key gets its own call, so that an error names its record.
    fn decode(&mut self, source: &mut Source<'_>, awaited: &mut Awaited) -> Outcome<()> {
        let mut count_max = DECODED_KEYS_MAX;
        let mut done = 0;
        while let Some(next) = self.encoded_writes.get(done) {
            // Slow keys can take hours, and the index keeps its memory until this loop ends.
            if source.has_lost_index() {
                return Err("it has lost its index".into());
            }

            let keys = &self.encoded_keys[done..self.encoded_keys.len().min(done + count_max)];
            match source.keys.hash_encoded(source.lookups, keys, awaited) {
                Ok(hashes) => {
                    let writes = self.encoded_writes[done..].iter().copied();
                    done += hashes.len();
                    self.hashed.extend(hashes.into_iter().zip(writes));
                }
                Err(_) if count_max > 1 => count_max = 1,
                Err(why) => return Err(format!("at offset {}, {why}", next.offset).into()),
            }
        }
        Ok(())
    }
}

/// An index, and the evidence that it describes a log.
#[derive(Default)]
pub(super) struct ReplicaIndex {
    pub(super) index: Index,
    /// The index has read nothing beyond them.
    pub(super) ends: Ends,
    /// The leader epoch of the last record below `ends`. An offset and an epoch never name two records.
    pub(super) last_epoch: Option<i32>,
    pub(super) erased: Option<Arc<ErasedTopic>>,
    /// Whether an entry can name an erased record, and so hide an older record of its key.
    pub(super) precedes_erasure: bool,
    /// The offset from which erased entries must still be dropped. `None` unless that replaces a rebuild.
    unchecked_from: Option<i64>,
    /// Whether records were gone before the loaded index could read them.
    has_missed_records: bool,
    /// These parts of keys end with the index, so the rebuild after an erasure also removes them.
    pub(super) awaited: Awaited,
    pub(super) snapshot: SnapshotState,
    /// The newest committed progress record of a view, with its offset. The index itself omits its key.
    progress: Option<(i64, Progress)>,
    /// Why the last read has failed.
    failure: Option<String>,
}

impl ReplicaIndex {
    /// Returns the memory that counts for the budget.
    pub(super) fn bytes(&self) -> usize {
        self.index.bytes() + self.awaited.bytes()
    }

    /// Returns the offset and the contents of a view's progress record, unless the log has lost it.
    pub(super) fn progress(&self) -> Option<&(i64, Progress)> {
        self.progress.as_ref().filter(|(offset, _)| self.index.offset_range().contains(offset))
    }

    /// Whether the log still has the history that the index has read. A move to another directory keeps it.
    pub(super) fn describes(&self, log: &Log) -> bool {
        log.high_watermark() >= self.ends.high_watermark
            && log.local_log_start_offset() >= self.ends.start
            && log.listed_epoch(self.ends.high_watermark - 1) == self.last_epoch
    }

    /// Looks at the log again, and returns the records that the index lacks. Never waits for the disk.
    pub(super) fn observe(&mut self, log: &Log, uptime_ms: i64) -> Option<Span> {
        let start = log.local_log_start_offset();
        let ends = Ends { start, stable: log.last_stable_offset(), high_watermark: log.high_watermark() };
        let last_epoch = log.listed_epoch(ends.high_watermark - 1);
        if ends.high_watermark < self.ends.high_watermark || !self.describes(log) {
            *self = ReplicaIndex::default();
        }
        self.ends = ends;
        self.last_epoch = last_epoch;
        let erased = log.erased();
        let has_same_erasures = erased.as_ref().map(Arc::as_ptr) == self.erased.as_ref().map(Arc::as_ptr);
        self.erased = erased;
        if !has_same_erasures && self.index.bytes() > 0 {
            self.unchecked_from = self.can_drop_erased_keys(log).then_some(0);
            self.precedes_erasure = true;
        }
        self.index.next_span(ends, uptime_ms)
    }

    /// A topic with puts has a long history, so its index avoids the rebuild after an erasure if it can.
    fn can_drop_erased_keys(&self, log: &Log) -> bool {
        if !self.index.has_puts || self.needs_rebuild() {
            return false;
        }
        let Some(erased) = self.erased_records(log) else { return true };

        // An erasure can name only the newest record of a key. An index that has not read it has an older offset.
        let unread = self.index.offset_range().end..i64::MAX;
        let has_read_all = self.index.is_loaded() && !self.has_missed_records && !erased.overlaps(unread);
        has_read_all && erased.covers_older_values()
    }

    fn erased_records(&self, log: &Log) -> Option<&ErasedRecords> {
        self.erased.as_ref()?.of_partition(log.id().partition)
    }

    /// Whether only a new index knows the values that an erasure has left.
    pub(super) fn needs_rebuild(&self) -> bool {
        self.precedes_erasure && self.unchecked_from.is_none()
    }

    /// Whether [`drop_dead_keys`](Self::drop_dead_keys) has work.
    pub(super) fn has_dead_keys(&self) -> bool {
        self.unchecked_from.is_some() || self.index.has_dead_keys()
    }

    /// Forgets the ids whose retention has passed. The end of a topic's puts also ends its ids and its expiries.
    pub(super) fn age_ledger(&mut self, partition: &Partition, now_ms: i64) {
        if partition.has_puts {
            self.index.forget_ids(put_id_retention_ms(&partition.log), now_ms);
        } else {
            self.index.ledger = Ledger::default();
        }
    }

    /// Drops some of the keys that are deleted, expired or erased.
    pub(super) fn drop_dead_keys(&mut self, source: &mut Source<'_>) -> Outcome<()> {
        self.index.drop_dead_keys();
        let Some(from) = self.unchecked_from else { return Ok(()) };

        // An erasure names the offset of each newest record, but only a read shows that it has hit that record.
        let erased = self.erased_records(&source.partition.log);
        let named =
            BTreeSet::from_iter(erased.into_iter().flat_map(ErasedRecords::key_offsets).filter(|it| *it >= from));
        let suspects = BTreeSet::from_iter(self.index.offsets().filter(|offset| named.contains(offset)));
        let mut gone = Vec::new();
        for &offset in suspects.iter().take(ERASED_CHECKS_MAX) {
            if read_record(source, offset, &mut 0)?.is_none() {
                gone.push(offset);
            }
        }

        if !gone.is_empty() {
            self.index.remove(&gone);
        }
        self.unchecked_from = suspects.into_iter().nth(ERASED_CHECKS_MAX);
        self.precedes_erasure = self.unchecked_from.is_some();
        Ok(())
    }

    /// Reads a limited part of the log. Returns whether the index has all records that were committed before the call.
    pub(super) fn catch_up(&mut self, source: &mut Source<'_>) -> Outcome<bool> {
        let uptime_ms = source.lookups.node.host.clock.uptime_ms();
        let mut next = self.observe(&source.partition.log, uptime_ms);
        for _ in 0..READS_MAX {
            let Some(span) = &next else { break };
            let has_gap = self.read(span, source);
            self.failure = has_gap.as_ref().err().map(ToString::to_string);
            next = if has_gap? {
                self.observe(&source.partition.log, uptime_ms)
            } else {
                self.index.next_span(self.ends, uptime_ms)
            };
        }
        Ok(next.is_none())
    }

    /// Fails unless a short catch-up suffices. It leaves a load to the job, which obeys the budget after each step.
    pub(super) fn make_current(&mut self, source: &mut Source<'_>) -> Outcome<()> {
        if self.index.is_loaded() && self.catch_up(source)? {
            return Ok(());
        }
        let loading = format!("its index is loading, at offset {} of {}", self.index.stable_end(), self.ends.stable);
        Err(self.failure.clone().unwrap_or(loading).into())
    }

    /// Indexes the first records of a span. Returns whether they have a gap.
    fn read(&mut self, span: &Span, source: &mut Source<'_>) -> Outcome<bool> {
        if span.offsets.end > OFFSET_END {
            return Err("its offsets exceed the 48 bits of an index".into());
        }

        let had_turn = source.large_turn.is_some();
        let outcome = scan(span, source);
        // The batches are gone, so other topics need not wait for the decoder.
        if !had_turn {
            *source.large_turn = None;
        }

        let (scanned, mut writes) = outcome?;
        writes.decode(source, &mut self.awaited)?;
        self.index.has_puts = source.partition.has_puts;
        self.index.is_view = source.partition.is_view;
        self.has_missed_records |= scanned.has_gap && self.index.is_loaded();
        self.index.apply(scanned, &writes.hashed);
        if let Some((offset, mut progress)) = writes.progress {
            progress.cause = progress.cause.map(|text| text[..text.floor_char_boundary(CAUSE_BYTES_MAX)].to_owned());
            self.progress = Some((offset, progress));
        }
        self.age_ledger(source.partition, source.lookups.node.host.clock.now_ms());
        Ok(scanned.has_gap)
    }

    /// Adds what this partition has of a key. The index must be [current](Self::make_current).
    pub(super) fn find(&mut self, forms: &[KeyHash], source: &mut Source<'_>, found: &mut RoundFinding) -> Outcome<()> {
        if let Some((_, progress)) = self.progress() {
            found.view_as_of_ms = progress.as_of_ms.unwrap_or(-1);
            found.view_cause = progress.cause.clone().unwrap_or_default();
        }

        let mut gone = Vec::new();
        while let Some(offset) = self.index.newest(forms, &gone) {
            if let Some(record) = read_record(source, offset, &mut found.read_bytes)? {
                lookup::add_record(found, record);
                break;
            }
            // Compaction can have removed the record in favor of a newer one.
            self.make_current(source)?;
            if self.needs_rebuild() || gone.len() == forms.len() + GONE_MAX {
                return Err("its index is loading again, because records were erased or removed".into());
            }
            gone.push(offset);
        }

        // The age of a view says what its rows include, so nobody waits for its next step.
        if !source.partition.is_view
            && let Some(offset) = self.index.undecided(forms)
        {
            let partition = source.partition.log.id().partition;
            found.undecided.push(UndecidedWrite { partition, offset, stable_offset: self.index.stable_end() });
        }
        Ok(())
    }
}

fn scan(span: &Span, source: &mut Source<'_>) -> Outcome<(Scanned, Writes)> {
    let log = &source.partition.log;
    let up_to = if span.is_stable { ReadLimit::LastStable } else { ReadLimit::HighWatermark };
    let request = ReadRequest { offset: span.offsets.start, max_bytes: READ_BYTES, min_one_batch: true, up_to };
    let (slice, aborted) =
        if span.is_stable { log.read_with_aborted(request)? } else { (log.read(request)?, Vec::new()) };
    let batches = source.load(slice.data)?;
    if batches.is_empty() {
        // A missing marker and a follower's truncation also give no batches.
        let plain = log.read(request)?;
        let is_gap = plain.data.is_empty() && plain.readable_end >= span.offsets.end;
        if !is_gap || source.partition.check_still_leads().is_err() {
            return Err(format!("offset {} is not readable yet", request.offset).into());
        }
    }

    let is_aborted = |batch: &BatchHeader| {
        let mut own = aborted.iter().filter(|it| it.producer_id == batch.producer_id);
        own.any(|it| (it.first_offset..=it.last_offset).contains(&batch.last_offset()))
    };
    let is_view = source.partition.is_view;
    let mut writes = Writes::default();
    let scanned = source.inflate(|keys, bytes_max| {
        span.scan(&batches, bytes_max, is_aborted, |record, write| match Progress::of(record) {
            Some(progress) if is_view => {
                if span.is_stable {
                    writes.progress = Some((write.offset, progress));
                }
                0
            }
            _ => writes.add(keys, record, write),
        })
    })?;
    Ok((scanned, writes))
}

/// Returns `yeoul.put.id.retention.ms`.
pub(super) fn put_id_retention_ms(log: &Log) -> i64 {
    log.config().compaction.put_id_retention_ms.unwrap_or(i64::MAX)
}

/// Returns `None` if the record has left the log. Adds the inflated size of its batch to `read_bytes`.
pub(super) fn read_record(source: &mut Source<'_>, offset: i64, read_bytes: &mut i64) -> Outcome<Option<ValueRecord>> {
    Ok(read_batch(source, offset, offset..=offset, read_bytes)?.1.pop())
}

/// Reads the first batch that ends at `offset` or later. Returns its base offset, and its `wanted` records.
pub(super) fn read_batch(
    source: &mut Source<'_>,
    offset: i64,
    wanted: RangeInclusive<i64>,
    read_bytes: &mut i64,
) -> Outcome<(i64, Vec<ValueRecord>)> {
    let log = &source.partition.log;
    let mut records = Vec::new();
    let slice = match log.read(ReadRequest { offset, max_bytes: 1, min_one_batch: true, up_to: ReadLimit::LogEnd }) {
        Err(ReadError::OffsetOutOfRange { log_start_offset, .. }) if offset < log_start_offset => {
            return Ok((offset, records));
        }
        slice => slice?,
    };

    let batches = source.load(slice.data)?;
    let Some((header, bytes)) = Batches::new(&batches).next().transpose()? else { return Ok((offset, records)) };
    let (header, payload) = source.inflate(|_, bytes_max| open_batch(&header, bytes, bytes_max))?;
    *read_bytes += payload.len() as i64;
    for record in RecordRefs::new(header.records_count, &payload) {
        let record = record?;
        let record_offset = header.base_offset.saturating_add(record.offset_delta.into());
        if wanted.contains(&record_offset) {
            checked_size(&record, record_offset)?;
            records.push(copy_of(&record, &header, log.id().partition, record_offset));
        }
        if record_offset >= *wanted.end() {
            break;
        }
    }
    Ok((header.base_offset, records))
}

/// Returns the memory for a copy of the value and the headers, or fails above the limit.
/// A small batch can inflate to millions of headers, and a copy of each needs 32 times its size.
pub(super) fn checked_size(record: &RecordRef<'_>, offset: i64) -> Outcome<usize> {
    let mut bytes = record.value.map_or(0, <[u8]>::len);
    for (key, value) in record.headers().flatten().take(RECORD_BYTES_MAX / HEADER_BYTES + 1) {
        bytes += HEADER_BYTES + key.len() + value.map_or(0, <[u8]>::len);
    }
    if bytes > RECORD_BYTES_MAX {
        return Err(format!("the record at offset {offset} exceeds 32 MiB. Read it with `yeoul consume`").into());
    }
    Ok(bytes)
}

pub(super) fn copy_of(record: &RecordRef<'_>, batch: &BatchHeader, partition: i32, offset: i64) -> ValueRecord {
    let copy = Bytes::copy_from_slice;
    let headers = record.headers().flatten().map(|(key, value)| ValueHeader { key: copy(key), value: value.map(copy) });
    ValueRecord {
        partition,
        offset,
        timestamp: batch.timestamp_of(record),
        key: record.key.map(copy).unwrap_or_default(),
        value: record.value.map(copy),
        headers: headers.collect(),
        batch_attributes: batch.attributes,
        producer_id: batch.producer_id,
        producer_epoch: batch.producer_epoch,
    }
}
