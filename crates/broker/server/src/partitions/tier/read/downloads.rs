//! Downloads manifests, indexes and chunks. Each download has its own task, so it serves all readers and survives their
//! timeouts.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::tier::cache::{Cache, Need};
use ::tier::reading::aborted_in;
use ::tier::{Folder, unseal, verify_chunk};
use bytes::Bytes;
use host::threads::Mutex;
use protocol::Message;
use protocol::messages::{TierAbort, TierChunk, TierEpoch, TierIndex, TierManifest, TierObject};
use tasks::watch;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::node::{Node, Phase};
use crate::partitions::tier::{Quota, Tier, TierError};

/// The concurrent requests to the store for each cache.
const REQUESTS_MAX: usize = 32;
/// A decoded manifest or index needs about this many times the bytes of its file.
const DECODED_FACTOR: usize = 3;
/// A download that waits for memory checks this often whether the protection of a chunk has ended.
const ROOM_CHECK: Duration = Duration::from_millis(100);
const EXPIRY_CHECK: Duration = Duration::from_secs(30);

/// `None` while the download runs.
type Download<V> = watch::Receiver<Option<Result<Arc<V>, TierError>>>;
/// The folder, the end offset and the start offset.
/// A tiered offset never changes its record, so a new manifest outdates no chunk.
type ChunkKey = (Folder, i64, i64);

#[derive(Default)]
pub(crate) struct Downloads {
    manifests: Arc<SharedCache<String, TierManifest>>,
    indexes: Arc<SharedCache<String, TierIndex>>,
    chunks: Arc<SharedCache<ChunkKey, Chunk>>,
    /// Awaited chunks get their memory in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    has_room: Notify,
    quota: Quota,
}

/// Verified batches, which can include erased records. Their readers need neither the manifest nor the index.
pub(super) struct Chunk {
    key: ChunkKey,
    pub(super) batches: Bytes,
    pub(super) aborted: Vec<TierAbort>,
    pub(super) epochs: Vec<TierEpoch>,
}

impl Chunk {
    pub(super) fn end_offset(&self) -> i64 {
        self.key.1
    }
}

/// A chunk before its download. It does not keep the manifest and the index in memory.
pub(super) struct ChunkSource {
    pub(super) log_key: String,
    entry: TierChunk,
    chunk: Chunk,
}

impl ChunkSource {
    pub(super) fn new(
        folder: &Folder,
        manifest: &TierManifest,
        object: &TierObject,
        index: &TierIndex,
        (offsets, entry): (Range<i64>, TierChunk),
    ) -> ChunkSource {
        let key = (folder.clone(), offsets.end, offsets.start);
        let aborted = aborted_in(&index.aborted, offsets).cloned().collect();
        let chunk = Chunk { key, batches: Bytes::new(), aborted, epochs: manifest.epochs.clone() };
        ChunkSource { log_key: folder.log_key(object), entry, chunk }
    }

    fn stored_bytes(&self) -> usize {
        self.entry.bytes.unsigned_abs() as usize
    }

    fn memory_bytes(&self) -> usize {
        self.stored_bytes() + size_of_val(&*self.chunk.aborted) + size_of_val(&*self.chunk.epochs)
    }

    async fn download(self, node: &Node) -> Result<Arc<Chunk>, TierError> {
        let start = self.entry.position.unsigned_abs();
        let batches = match self.stored_bytes() as u64 {
            0 => Bytes::new(),
            bytes => node.tier_store()?.get_range(&self.log_key, start..start + bytes).await?,
        };
        let verify = move || match verify_chunk(&self.entry, &batches) {
            Ok(()) => Ok(Arc::new(Chunk { batches, ..self.chunk })),
            Err(error) => Err(TierError::Damaged { key: self.log_key, error }),
        };
        tasks::spawn_blocking(verify).await.map_err(|_| TierError::Stopping)?
    }
}

struct SharedCache<K, V> {
    entries: Mutex<Cache<K, Download<V>>>,
    requests: Semaphore,
    /// Changes only under the lock of `entries`.
    has_expiry_task: AtomicBool,
}

impl<K, V> Default for SharedCache<K, V> {
    fn default() -> Self {
        SharedCache { entries: Mutex::default(), requests: Semaphore::new(REQUESTS_MAX), has_expiry_task: false.into() }
    }
}

impl<K: Ord + Clone + Send + 'static, V: Send + Sync + 'static> SharedCache<K, V> {
    /// Runs a task until the cache is empty. The caller holds the lock of the entries.
    fn expire_later(self: &Arc<Self>, node: &Node) {
        if self.has_expiry_task.swap(true, Ordering::Relaxed) {
            return;
        }
        let cache = Arc::clone(self);
        let clock = Arc::clone(&node.host.clock);
        node.scheduler.spawn("tier-cache-expiry", Phase::Broker, async move {
            loop {
                sleep(EXPIRY_CHECK).await;
                let mut entries = cache.entries.lock();
                if !entries.expire(clock.uptime_ms()) {
                    return cache.has_expiry_task.store(false, Ordering::Relaxed);
                }
            }
        });
    }
}

impl<M: Message + Send + Sync + 'static> SharedCache<String, M> {
    async fn get(self: &Arc<Self>, node: &Node, key: String) -> Result<Arc<M>, TierError> {
        let message = completed(self.begin(node, key.clone())?).await?;
        self.entries.lock().note_finished(&key, node.host.clock.uptime_ms());
        Ok(message)
    }

    fn begin(self: &Arc<Self>, node: &Node, key: String) -> Result<Download<M>, TierError> {
        let store = node.tier_store()?;
        let mut entries = self.entries.lock();
        if let Some(download) = entries.get(&key) {
            return Ok(download.clone());
        }

        let (sender, download) = watch::channel(None);
        entries.begin(key.clone(), download.clone(), 0);
        self.expire_later(node);

        let cache = Arc::clone(self);
        let clock = Arc::clone(&node.host.clock);
        let bytes_max = node.memory.tier_bytes / 4;
        node.scheduler.spawn("tier-download", Phase::Broker, async move {
            let _request = cache.requests.acquire().await;
            let file = store.get(&key).await;
            let bytes = file.as_ref().map_or(0, Bytes::len) * DECODED_FACTOR;
            let damaged = |error| TierError::Damaged { key: key.clone(), error };
            let result = file.map_err(TierError::from).and_then(|file| unseal(file).map(Arc::new).map_err(damaged));

            let uptime_ms = clock.uptime_ms();
            let mut entries = cache.entries.lock();
            entries.remove(&key);
            if result.is_ok() {
                entries.make_room(bytes, bytes_max, Need::Awaited, uptime_ms);
                entries.begin(key.clone(), sender.subscribe(), bytes);
                entries.note_finished(&key, uptime_ms);
            }
            sender.send_replace(Some(result));
        });
        Ok(download)
    }
}

async fn completed<V>(mut download: Download<V>) -> Result<Arc<V>, TierError> {
    download.wait_for(Option::is_some).await.ok().flatten().unwrap_or(Err(TierError::Stopping))
}

impl Tier {
    /// Returns a manifest from the cache or the store. An empty name gives an empty manifest.
    /// The caller reports errors.
    pub(crate) async fn manifest(
        &self,
        node: &Node,
        folder: &Folder,
        name: &str,
    ) -> Result<Arc<TierManifest>, TierError> {
        if name.is_empty() { Ok(Arc::default()) } else { self.downloads.manifests.get(node, folder.key(name)).await }
    }

    /// Returns the index of an object from the cache or the store. The caller reports errors.
    pub(crate) async fn index(
        &self,
        node: &Node,
        folder: &Folder,
        object: &TierObject,
    ) -> Result<Arc<TierIndex>, TierError> {
        self.downloads.indexes.get(node, folder.index_key(object)).await
    }

    /// Call this before the erasures change. A chunk can have the records of an erasure that the metadata is about to
    /// forget.
    pub(crate) fn forget_chunks(&self) {
        *self.downloads.chunks.entries.lock() = Cache::default();
    }
}

impl Downloads {
    /// Returns the chunk that covers an offset, if it is in memory.
    pub(super) fn cached(&self, folder: &Folder, offset: i64) -> Option<Arc<Chunk>> {
        let entries = self.chunks.entries.lock();
        let later = entries.starting_at((folder.clone(), offset, i64::MAX)).take_while(|((of, ..), _)| of == folder);
        later.filter(|((.., start), _)| *start <= offset).find_map(|(_, download)| download.get()?.ok())
    }

    pub(super) fn note_read(&self, node: &Node, chunk: &Chunk) {
        self.chunks.entries.lock().note_read(&chunk.key, node.host.clock.uptime_ms());
    }

    /// Returns the number of chunks to read ahead.
    pub(super) fn note_finished(&self, node: &Node, chunk: &Chunk) -> usize {
        let ahead = self.chunks.entries.lock().note_finished(&chunk.key, node.host.clock.uptime_ms());
        self.has_room.notify_one();
        ahead
    }

    /// Waits for the quota and for memory, and then for the chunk.
    pub(super) async fn chunk(&self, node: &Arc<Node>, source: ChunkSource) -> Result<Arc<Chunk>, TierError> {
        let known = self.chunks.entries.lock().get(&source.chunk.key).cloned();
        if let Some(download) = known {
            return completed(download).await;
        }

        let turn = self.turn.lock().await;
        let mut source = Some(source);
        loop {
            if let Some(download) = self.try_begin(node, &mut source, Need::Awaited) {
                drop(turn);
                return completed(download).await;
            }
            let _ = timeout(ROOM_CHECK, self.has_room.notified()).await;
        }
    }

    /// Starts a download that delays no reader. Returns false if that is impossible.
    pub(super) fn prefetch(&self, node: &Arc<Node>, source: ChunkSource) -> bool {
        self.turn.try_lock().is_ok() && self.try_begin(node, &mut Some(source), Need::Optional).is_some()
    }

    /// Takes the source if its download starts.
    fn try_begin(&self, node: &Arc<Node>, source: &mut Option<ChunkSource>, need: Need) -> Option<Download<Chunk>> {
        let (key, bytes) = source.as_ref().map(|source| (source.chunk.key.clone(), source.memory_bytes()))?;
        let uptime_ms = node.host.clock.uptime_ms();
        let mut entries = self.chunks.entries.lock();
        if let Some(download) = entries.get(&key) {
            return Some(download.clone());
        }

        let fits = self.charge(node, 0).is_zero() && entries.make_room(bytes, node.memory.tier_bytes, need, uptime_ms);
        if !fits {
            return None;
        }
        let source = source.take()?;
        self.charge(node, source.stored_bytes());
        let (sender, download) = watch::channel(None);
        entries.begin(key.clone(), download.clone(), bytes);
        self.chunks.expire_later(node);

        let cache = Arc::clone(&self.chunks);
        let shared = Arc::clone(node);
        node.scheduler.spawn("tier-download", Phase::Broker, async move {
            let _request = cache.requests.acquire().await;
            let result = source.download(&shared).await;
            match result {
                Ok(_) => cache.entries.lock().note_loaded(&key, shared.host.clock.uptime_ms()),
                Err(_) => cache.entries.lock().remove(&key),
            }
            sender.send_replace(Some(result));
        });
        Some(download)
    }

    /// Returns the time until `remote.log.manager.fetch.max.bytes.per.second` allows a further download.
    fn charge(&self, node: &Node, bytes: usize) -> Duration {
        self.quota.charge(node.host.clock.monotonic(), bytes, node.config().tier.fetch_bytes_per_second_max)
    }
}
