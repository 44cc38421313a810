//! Consecutive batches of a log in memory. The leader needs their headers to choose records.
//!
//! A fetch usually needs only a part of a window. The following fetches of the group use the rest, and the disk sees
//! large reads.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::{BatchHeader, Batches};
use share_partition::{AcquiredRange, LogBatch, LogKeys};
use storage::{AbortedTransaction, ErasedTopic, Log, ReadLimit, ReadRequest, SliceData};
use tokio::sync::OwnedSemaphorePermit;

use super::deliveries::Deliveries;
use super::keys;
use crate::partitions::tier::TierReader;
use crate::partitions::{Partition, PartitionRead};

/// The size of a window that the partition can keep.
const KEPT_BYTES: usize = 1024 * 1024;
/// The size of a window for a single fetch.
const SINGLE_USE_BYTES: usize = 256 * 1024;
/// The time after which a partition frees an unused window.
const UNUSED_MS: i64 = 1_000;

/// A slice keeps the whole read from a file in memory.
/// A response gets copies if the read is this many times larger than its batches.
const SLICE_OVERHEAD_MAX: usize = 4;

/// The error of a read that must wait for the tier. The watchers of the log learn when to try again.
pub(super) const DOWNLOADING: ErrorCode = ErrorCode::OffsetNotAvailable;

/// The result of one read.
pub(crate) struct Window {
    read_offset: i64,
    up_to: ReadLimit,
    batches: Vec<LogBatch>,
    /// The bytes of each batch.
    contents: Vec<Bytes>,
    /// The bytes before each batch, and the total.
    positions: Vec<usize>,
    /// Whether the window is the end of the tail. Reading it again is cheap, and can find more batches.
    is_newest: bool,
    is_from_file: bool,
    /// The erased records before the read.
    erased: Option<Arc<ErasedTopic>>,
}

impl Window {
    /// Reads from the batch that contains `offset`. Batches in the tail are not copied.
    pub(crate) async fn read(
        reader: TierReader<'_>,
        partition: &Arc<Partition>,
        offset: i64,
        up_to: ReadLimit,
        can_keep: bool,
    ) -> Result<Window, ErrorCode> {
        let max_bytes = if can_keep { KEPT_BYTES } else { SINGLE_USE_BYTES };
        let erased = partition.log.erased();
        let PartitionRead { slice, aborted, tiered } =
            locate(reader, partition, ReadRequest { offset, max_bytes, min_one_batch: true, up_to }).await?;
        if reader.follow_up(partition, tiered).is_some() {
            return Err(DOWNLOADING);
        }

        let is_newest = matches!(slice.data, SliceData::Memory(_)) && slice.end_offset() >= Some(slice.readable_end);
        let is_from_file = tiered.is_some() || matches!(slice.data, SliceData::File { .. });
        let chunks = load(&partition.log, slice.data).await;
        if is_from_file {
            // A truncation by the next leader can also overtake the load of the bytes.
            partition.check_readable()?;
        }

        let mut aborted = aborted.unwrap_or_default();
        aborted.sort_unstable_by_key(|entry| (entry.producer_id, entry.first_offset));
        let mut window = Window {
            read_offset: offset,
            up_to,
            batches: Vec::new(),
            contents: Vec::new(),
            positions: vec![0],
            is_newest,
            is_from_file,
            erased,
        };

        for chunk in &chunks? {
            for batch in Batches::new(chunk) {
                let (header, bytes) = batch.map_err(|_| ErrorCode::CorruptMessage)?;
                window.push(header, chunk.slice_ref(bytes), &aborted)?;
            }
        }
        Ok(window)
    }

    fn push(&mut self, header: BatchHeader, content: Bytes, aborted: &[AbortedTransaction]) -> Result<(), ErrorCode> {
        let header = header.following(self.end_offset());
        let offsets = header.base_offset..header.next_offset();
        // The checksum of a batch does not cover its base offset.
        if offsets.is_empty() || self.batches.last().is_some_and(|last| last.offsets.end > offsets.start) {
            return Err(ErrorCode::CorruptMessage);
        }

        // librdkafka does not acknowledge a response that has only markers, so their deliveries would fail.
        let is_deliverable = header.records_count != 0 && !header.is_control() && !is_aborted(&header, aborted);
        self.positions.push(self.bytes() + content.len());
        self.batches.push(LogBatch { offsets, is_deliverable });
        self.contents.push(content);
        Ok(())
    }

    /// Returns the offset after each batch with records for applications.
    pub(crate) fn record_ends(&self) -> impl Iterator<Item = i64> {
        self.batches.iter().filter(|batch| batch.is_deliverable).map(|batch| batch.offsets.end)
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.read_offset, |last| last.offsets.end)
    }

    fn bytes(&self) -> usize {
        self.positions[self.batches.len()]
    }

    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.offsets.end <= offset)
    }

    /// Returns the batches from `offset` on that fit into `bytes_max`.
    pub(super) fn batches_from(&self, offset: i64, bytes_max: usize, min_one_batch: bool) -> &[LogBatch] {
        let first = self.index_of(offset);
        let fitting = self.positions[first + 1..].partition_point(|end| end - self.positions[first] <= bytes_max);
        &self.batches[first..self.batches.len().min(first + fitting.max(usize::from(min_one_batch)))]
    }

    /// Reads the keys from `wanted.start` on. The result can end before `wanted.end`.
    pub(super) async fn keys(
        self: Arc<Self>,
        deliveries: &Deliveries,
        wanted: Range<i64>,
    ) -> Result<LogKeys, ErrorCode> {
        let first = self.index_of(wanted.start);
        let is_compressed = self.contents[first..].iter().any(keys::is_compressed);
        let read = move || keys::read(self.batches[first..].iter().zip(&self.contents[first..]), &wanted);
        keys::with_opened(deliveries, is_compressed, read).await
    }

    /// Reads the `wanted` keys in the batches from which an erasure or compaction has removed records.
    pub(super) async fn thinned_keys(
        &self,
        deliveries: &Deliveries,
        wanted: Range<i64>,
    ) -> Result<Vec<LogKeys>, ErrorCode> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }

        let mut thinned = Vec::new();
        for (batch, content) in self.batches.iter().zip(&self.contents).skip(self.index_of(wanted.start)) {
            if batch.offsets.start < wanted.end && batch.is_deliverable && keys::is_thinned(content) {
                thinned.push((batch.offsets.clone(), content.clone()));
            }
        }
        let is_compressed = thinned.iter().any(|(_, content)| keys::is_compressed(content));
        keys::with_opened(deliveries, is_compressed, move || keys::read_each(&thinned, &wanted)).await
    }

    /// Returns each batch that contains some of these records, and the offset after the last of them.
    pub(super) fn containing(&self, ranges: &[AcquiredRange]) -> (Vec<Bytes>, i64) {
        let mut contents = Vec::new();
        let mut next = 0;
        for AcquiredRange { offsets, .. } in ranges {
            let first = next.max(self.index_of(offsets.start));
            next = self.batches.partition_point(|batch| batch.offsets.start < offsets.end).max(first);
            contents.extend_from_slice(&self.contents[first..next]);
        }
        if self.is_from_file && contents.iter().map(Bytes::len).sum::<usize>() < self.bytes() / SLICE_OVERHEAD_MAX {
            for content in contents.iter_mut() {
                *content = Bytes::copy_from_slice(content);
            }
        }
        (contents, self.batches[..next].last().map_or(0, |last| last.offsets.end))
    }
}

/// A window that waits for the next fetch. Its permit limits the memory of all such windows.
pub(super) struct KeptWindow {
    window: Arc<Window>,
    pub(super) expires_ms: i64,
    _permit: OwnedSemaphorePermit,
}

impl KeptWindow {
    /// Returns `None` if the window is too large, or not worth keeping.
    pub(super) fn new(window: &Arc<Window>, _permit: OwnedSemaphorePermit, uptime_ms: i64) -> Option<KeptWindow> {
        let is_worth = !window.is_newest && (1..=KEPT_BYTES).contains(&window.bytes());
        is_worth.then(|| KeptWindow { window: Arc::clone(window), expires_ms: uptime_ms + UNUSED_MS, _permit })
    }

    /// Returns the window if it can replace a read.
    pub(super) fn reuse(&mut self, log: &Log, offset: i64, up_to: ReadLimit, uptime_ms: i64) -> Option<Arc<Window>> {
        if log.erased().as_ref().map(Arc::as_ptr) != self.window.erased.as_ref().map(Arc::as_ptr) {
            return None;
        }
        let offsets = self.start_offset()..self.window.end_offset();
        if self.window.up_to != up_to || !offsets.contains(&offset) {
            return None;
        }

        self.expires_ms = uptime_ms + UNUSED_MS;
        Some(Arc::clone(&self.window))
    }

    /// Returns the first offset for which the window can replace a read.
    pub(super) fn start_offset(&self) -> i64 {
        let first = self.window.batches.first();
        first.map_or(i64::MAX, |first| first.offsets.start).min(self.window.read_offset)
    }
}

/// Finds the batches, on a blocking thread if the disk may be needed.
async fn locate(
    reader: TierReader<'_>,
    partition: &Arc<Partition>,
    request: ReadRequest,
) -> Result<PartitionRead, ErrorCode> {
    if !partition.log.is_cold(request.offset) {
        return reader.read(partition, request);
    }
    let node = Arc::clone(reader.node);
    let tier = Arc::clone(reader.tier);
    let partition = Arc::clone(partition);
    let read = move || TierReader { node: &node, tier: &tier }.read(&partition, request);
    tasks::spawn_blocking(read).await.map_err(|_| ErrorCode::UnknownServerError)?
}

async fn load(log: &Arc<Log>, data: SliceData) -> Result<Vec<Bytes>, ErrorCode> {
    match data {
        SliceData::Empty => Ok(Vec::new()),
        SliceData::Memory(batches) => Ok(batches),
        SliceData::File { .. } => {
            let log = Arc::clone(log);
            let load = move || log.load(data).map(Vec::from_iter).map_err(|error| error.code());
            tasks::spawn_blocking(load).await.map_err(|_| ErrorCode::UnknownServerError)?
        }
    }
}

/// `aborted` is sorted by producer and first offset.
fn is_aborted(header: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    let begun = aborted
        .partition_point(|entry| (entry.producer_id, entry.first_offset) <= (header.producer_id, header.last_offset()));
    let contains =
        |entry: &AbortedTransaction| entry.producer_id == header.producer_id && header.base_offset < entry.last_offset;
    header.is_transactional() && aborted[..begun].last().is_some_and(contains)
}
