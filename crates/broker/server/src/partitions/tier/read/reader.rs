//! Reads a partition for a client, from its log or from the tier.
//!
//! 1. [`TierReader::read`] uses only the chunks in memory, so it never waits for the store. It can run on any thread.
//! 2. [`TierReader::follow_up`] starts the download of a missing chunk, or the read-ahead.
//! 3. The reader tries again when the download has ended. If its fetch ends earlier, the next fetch finds the chunk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::tier::reading::{aborted_in, spans};
use ::tier::{CHUNK_BYTES, Folder, objects_from};
use bytes::Bytes;
use futures::future::join_all;
use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::messages::{TierAbort, TierPointer};
use protocol::records::Batches;
use storage::{AbortedTransaction, Log, LogSlice, ReadLimit, ReadRequest, SliceData};
use tasks::watch;
use tokio::time::sleep;

use super::downloads::{Chunk, ChunkSource};
use crate::node::{Node, Phase, Retry};
use crate::partitions::tier::errors::CATCH_UP_TIMEOUT;
use crate::partitions::tier::{Tier, TierError};
use crate::partitions::{Partition, PartitionRead};

/// The limit for the offsets that wait for a chunk. Further readers get empty responses, and try again.
const AWAITED_MAX: usize = 1_024;
/// After a failure, readers get the error for this time without a new request to the store.
const RETRY: Retry = Retry::after(Duration::from_secs(1));
/// A download leaves the queue if no reader has asked for it during this time.
const PATIENCE: Duration = Duration::from_secs(5);
/// A slice keeps its whole chunk in memory. A response gets copies if the chunk is this many times larger.
const SLICE_OVERHEAD_MAX: usize = 8;

/// The downloads for which readers wait, by folder and offset.
pub(crate) type Awaited = Mutex<BTreeMap<(Folder, i64), Arc<Wait>>>;

/// The part of the tier in a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TierUse {
    /// The read is empty, because the chunk with this offset is not in memory. This is not the end of the partition.
    Missing(i64),
    /// The batches are from the tier. The reader will soon need `ahead` chunks from `next_offset` on.
    Found { next_offset: i64, ahead: usize },
}

/// The download of a missing chunk. The watchers of the log also learn of its end.
#[derive(Clone)]
pub(crate) struct Loading(Option<Arc<Wait>>);

pub(crate) struct Wait {
    has_failed: watch::Receiver<bool>,
    is_repeated: AtomicBool,
}

impl Wait {
    /// Completes when only the table and the task know this wait.
    /// A departed reader must not fill the cache with unread chunks.
    async fn abandoned(self: Arc<Self>) {
        while self.is_repeated.swap(false, Ordering::Relaxed) || Arc::strong_count(&self) > 2 {
            sleep(PATIENCE).await;
        }
    }
}

impl Loading {
    pub(crate) fn has_failed(&self) -> bool {
        self.0.as_ref().is_some_and(|wait| wait.has_failed.get())
    }

    /// Waits until a new read can have another result.
    pub(crate) async fn changed(self) {
        let had_failed = self.has_failed();
        match self.0 {
            Some(wait) => drop(wait.has_failed.clone().wait_for(|failed| *failed != had_failed).await),
            None => RETRY.wait().await,
        }
    }
}

/// Reads partitions with and without a tier.
#[derive(Clone, Copy)]
pub(crate) struct TierReader<'a> {
    pub(crate) node: &'a Arc<Node>,
    pub(crate) tier: &'a Arc<Tier>,
}

impl TierReader<'_> {
    /// Like [`Partition::read`], and continues in the tier. Pass the result to [`follow_up`](Self::follow_up).
    pub(crate) fn read(self, partition: &Partition, mut request: ReadRequest) -> Result<PartitionRead, ErrorCode> {
        loop {
            // Local retention follows the pointer.
            // So a pointer from after the read covers all that the read has missed.
            let mut local = partition.read(request);
            let Some(tier) = partition.tier() else { return local };
            if let Ok(read) = &mut local {
                read.slice.log_start_offset = tier.pointer.start;
            }

            let offset = request.offset;
            let log = &partition.log;
            match local {
                local if request.up_to == ReadLimit::Follower => return local,
                Err(ErrorCode::OffsetOutOfRange | ErrorCode::KafkaStorageError) | Ok(_)
                    if offset < tier.pointer.start =>
                {
                    return Err(ErrorCode::OffsetOutOfRange);
                }
                Err(ErrorCode::OffsetOutOfRange | ErrorCode::KafkaStorageError) if offset < tier.pointer.end => {}
                // Another replica has the records between the tier and this log.
                Err(ErrorCode::OffsetOutOfRange) if offset < log.local_log_start_offset() => {
                    return Err(ErrorCode::KafkaStorageError);
                }
                local => return local,
            }

            let mut read = without_records(log, &tier.pointer, request.up_to);
            if offset >= read.slice.readable_end || (request.max_bytes == 0 && !request.min_one_batch) {
                return Ok(read);
            }
            match self.tier.downloads.cached(&tier.folder, offset) {
                None => return Ok(PartitionRead { tiered: Some(TierUse::Missing(offset)), ..read }),
                Some(gap) if gap.batches.is_empty() => request.offset = gap.end_offset(),
                Some(chunk) => return self.fill(&mut read, log, &chunk, request).map(|()| read),
            }
        }
    }

    fn fill(self, read: &mut PartitionRead, log: &Log, chunk: &Chunk, request: ReadRequest) -> Result<(), ErrorCode> {
        let (batches, next_offset) = take_batches(log, chunk, request, read.slice.readable_end)?;
        if !batches.is_empty() {
            read.slice.data = SliceData::Memory(batches);
            if let Some(aborted) = &mut read.aborted {
                aborted.extend(aborted_in(&chunk.aborted, request.offset..next_offset).map(aborted_transaction));
            }
        }

        let downloads = &self.tier.downloads;
        downloads.note_read(self.node, chunk);
        let ahead = if next_offset < chunk.end_offset() { 0 } else { downloads.note_finished(self.node, chunk) };
        read.tiered = Some(TierUse::Found { next_offset, ahead });
        Ok(())
    }

    /// Starts the downloads after a read. Returns `Some` exactly if a chunk was missing.
    pub(crate) fn follow_up(self, partition: &Arc<Partition>, tiered: Option<TierUse>) -> Option<Loading> {
        match tiered? {
            TierUse::Missing(offset) => return Some(Loading(self.request(partition, offset))),
            TierUse::Found { ahead: 0, .. } => {}
            TierUse::Found { next_offset, ahead } => self.prefetch(partition, next_offset, ahead),
        }
        None
    }

    fn request(self, partition: &Arc<Partition>, offset: i64) -> Option<Arc<Wait>> {
        let key = (partition.tier()?.folder.clone(), offset);
        let mut awaited = self.tier.awaited.lock();
        if let Some(wait) = awaited.get(&key) {
            wait.is_repeated.store(true, Ordering::Relaxed);
            return Some(Arc::clone(wait));
        }
        if awaited.len() >= AWAITED_MAX {
            return None;
        }

        let (failed, has_failed) = watch::channel(false);
        let wait = Arc::new(Wait { has_failed, is_repeated: true.into() });
        awaited.insert(key.clone(), Arc::clone(&wait));
        let abandoned = Arc::clone(&wait).abandoned();

        let node = Arc::clone(self.node);
        let tier = Arc::clone(self.tier);
        let partition = Arc::clone(partition);
        self.node.scheduler.spawn("tier-read", Phase::Broker, async move {
            let reader = TierReader { node: &node, tier: &tier };
            let loaded = tokio::select! {
                biased;
                loaded = reader.with_newest_pointer(&partition, || reader.load(&partition, offset)) => loaded,
                () = abandoned => Ok(()),
            };
            if loaded.is_err() {
                failed.send_replace(true);
                RETRY.wait().await;
            }
            tier.awaited.lock().remove(&key);
            partition.log.wake_watchers();
        });
        Some(wait)
    }

    /// Repeats work whose objects a newer manifest has replaced. Reports other failures.
    pub(super) async fn with_newest_pointer<T, F: Future<Output = Result<T, TierError>>>(
        self,
        partition: &Partition,
        work: impl Fn() -> F,
    ) -> Result<T, ErrorCode> {
        let manifest = || partition.tier().map(|tier| tier.pointer.manifest.clone());
        loop {
            let before = manifest();
            let error = match work().await {
                Ok(done) => return Ok(done),
                Err(TierError::Stopping) => return Err(ErrorCode::NotLeaderOrFollower),
                Err(error) => error,
            };

            let is_confirmed =
                !error.is_mismatch() || (manifest() == before && self.node.catches_up(CATCH_UP_TIMEOUT).await);
            if error.is_mismatch() && manifest() != before {
                continue;
            }
            if is_confirmed && let Some(tier) = partition.tier() {
                self.tier.report(self.node, &tier.folder, &error);
            }
            return Err(ErrorCode::KafkaStorageError);
        }
    }

    async fn load(self, partition: &Partition, offset: i64) -> Result<(), TierError> {
        match self.locate(partition, offset, 1).await?.pop() {
            Some(source) => self.tier.downloads.chunk(self.node, source).await.map(drop),
            None if offset < partition.log_start_offset() => Ok(()),
            None => Err(TierError::Unlisted(offset)),
        }
    }

    /// Loads chunks if the cache has room. The reader that needs them reports a failure.
    pub(super) fn prefetch(self, partition: &Arc<Partition>, offset: i64, count: usize) {
        let Ok(permit) = Arc::clone(&self.tier.prefetches.0).try_acquire_owned() else { return };
        if offset >= partition.log.local_log_start_offset() {
            return;
        }

        let node = Arc::clone(self.node);
        let tier = Arc::clone(self.tier);
        let partition = Arc::clone(partition);
        self.node.scheduler.spawn("tier-read", Phase::Broker, async move {
            let sources = TierReader { node: &node, tier: &tier }.locate(&partition, offset, count).await;
            for source in sources.into_iter().flatten() {
                if !tier.downloads.prefetch(&node, source) {
                    break;
                }
            }
            drop(permit);
        });
    }

    /// Returns up to `count` consecutive chunks, of which the first covers `offset`.
    async fn locate(self, partition: &Partition, offset: i64, count: usize) -> Result<Vec<ChunkSource>, TierError> {
        let Some(tier) = partition.tier() else { return Ok(Vec::new()) };
        let folder = &tier.folder;
        let mut sources = Vec::new();
        let manifest = self.tier.manifest(self.node, folder, &tier.pointer.manifest).await?;
        let local_start = partition.log.local_log_start_offset().max(offset + 1);

        let mut objects = objects_from(&manifest, offset);
        objects = &objects[..objects.partition_point(|object| object.base_offset < local_start)];
        if objects.first().is_some_and(|first| first.base_offset > offset) {
            return Ok(sources);
        }

        while sources.len() < count
            && let Some(next) = objects.first()
        {
            // Small objects would otherwise cost a round trip each.
            let together = (count - sources.len()).div_ceil(1 + next.bytes as usize / CHUNK_BYTES).min(objects.len());
            let indexes = Vec::from_iter(objects[..together].iter().map(|it| self.tier.index(self.node, folder, it)));
            let indexes = join_all(indexes).await;
            for (object, index) in objects.iter().zip(indexes) {
                let index = index?;
                let spans = spans(object, &index, offset).into_iter().take(count - sources.len());
                sources.extend(spans.map(|span| ChunkSource::new(folder, &manifest, object, &index, span)));
            }
            objects = &objects[together..];
        }
        Ok(sources)
    }
}

fn without_records(log: &Log, pointer: &TierPointer, up_to: ReadLimit) -> PartitionRead {
    // In this order, because each can rise up to the next.
    let slice = LogSlice {
        readable_end: log.readable_end(up_to),
        last_stable_offset: log.last_stable_offset(),
        high_watermark: log.high_watermark(),
        log_end_offset: log.log_end_offset(),
        log_start_offset: pointer.start,
        data: SliceData::Empty,
    };
    PartitionRead { slice, aborted: (up_to == ReadLimit::LastStable).then(Vec::new), tiered: None }
}

/// Returns the requested batches below `limit` without their erased records, and the offset after them.
fn take_batches(log: &Log, chunk: &Chunk, request: ReadRequest, limit: i64) -> Result<(Vec<Bytes>, i64), ErrorCode> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    let mut next_offset = request.offset;
    for batch in Batches::new(&chunk.batches) {
        let (header, batch) = batch.map_err(|_| ErrorCode::KafkaStorageError)?;
        if header.next_offset() <= request.offset {
            continue;
        }
        let fits = bytes + batch.len() <= request.max_bytes || (request.min_one_batch && bytes == 0);
        if !fits || header.base_offset >= limit {
            break;
        }
        batches.push(log.without_erased(chunk.batches.slice_ref(batch)).map_err(|_| ErrorCode::KafkaStorageError)?);
        bytes += batch.len();
        next_offset = header.next_offset();
    }

    if bytes < chunk.batches.len() / SLICE_OVERHEAD_MAX {
        for batch in batches.iter_mut() {
            *batch = Bytes::copy_from_slice(batch);
        }
    }
    Ok((batches, next_offset))
}

fn aborted_transaction(&TierAbort { producer_id, first_offset, last_offset }: &TierAbort) -> AbortedTransaction {
    AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset: first_offset }
}

/// Limits the tasks of one kind, which a hanging store would accumulate.
pub(crate) struct Permits<const COUNT: usize>(pub(crate) Arc<tokio::sync::Semaphore>);

impl<const COUNT: usize> Default for Permits<COUNT> {
    fn default() -> Self {
        Permits(Arc::new(tokio::sync::Semaphore::new(COUNT)))
    }
}
