//! Loads the backup of a partition into a log that has no role. [`::tier::start::next_step`] decides when.
//!
//! Nothing changes before the store has answered, and the disk has room. After an error of the store, a load continues
//! if the manifest is the same. Otherwise it begins again, because a mix of two copies can revive a deleted key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::tier::manifests::end_of_gap;
use ::tier::start::{ReplicaKind, Standing, needs_tail_backups};
use ::tier::tail_backups;
use ::tier::{CHUNK_BYTES, Folder, chunks_from, objects_from, unseal, verify_chunk};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use host::threads::Mutex;
use protocol::PartitionId;
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::messages::{TierChunk, TierObject, TierPointer, TierTailBackup};
use protocol::records::{end_txn_marker, set_base_offset_and_epoch};
use storage::{AppendError, Log, StorageError};
use store::StoreError;
use tokio::sync::{Semaphore, mpsc};

use super::gathering::Gathering;
use super::replica::{StartingReplica, save_replaced, standing_of, survives_loss};
use super::tier_end::find_manifest;
use crate::log_dirs::directories::OpenDirectory;
use crate::node::Node;
use crate::partitions::CommittedTier;
use crate::partitions::tier::read::salvage::{stored_copy, tail_backup_names};
use crate::partitions::tier::{Tier, TierError};

/// A load downloads this many chunks at once. As many wait for the disk, and as many are being written.
const CHUNKS_MAX: usize = 4;
/// Each attempt waits for checkpoints, whose cost grows with the number of logs. So many attempts must share them.
const ATTEMPTS_MAX: usize = 128;

/// The load of one log. The publisher begins and cancels it.
pub(super) struct BackupLoad {
    pub(super) id: PartitionId,
    pub(super) folder: Folder,
    pub(super) log: Arc<Log>,
    /// The epoch in which the load began.
    pub(super) leader_epoch: i32,
    /// Otherwise the objects stay in the tier.
    takes_objects: bool,
    directory: OpenDirectory,
    /// Held during each change of the log.
    changing: Mutex<()>,
    /// Whether the load is complete or cancelled.
    has_ended: AtomicBool,
    pub(super) has_failed: AtomicBool,
}

/// Why an attempt has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Store(TierError),
    #[error("{0} in the store is damaged. Replace it with a copy")]
    Damaged(String),
    #[error("the copy needs {needed} bytes, but {dir} has room for {usable}. Free space there, or enlarge the disk")]
    NoRoom { needed: u64, usable: u64, dir: String },
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl From<TierError> for LoadError {
    fn from(error: TierError) -> LoadError {
        match error {
            // The usual advice needs a leader.
            TierError::Damaged { key, .. } => LoadError::Damaged(key),
            error => LoadError::Store(error),
        }
    }
}

impl From<StoreError> for LoadError {
    fn from(error: StoreError) -> LoadError {
        LoadError::Store(error.into())
    }
}

impl BackupLoad {
    pub(super) fn new(replica: &StartingReplica<'_>, folder: &Folder) -> Arc<BackupLoad> {
        Arc::new(BackupLoad {
            id: replica.id,
            folder: folder.clone(),
            log: Arc::clone(replica.log),
            leader_epoch: replica.known.leader_epoch,
            takes_objects: replica.kind == ReplicaKind::BackedUp,
            directory: replica.directory.clone(),
            changing: Mutex::default(),
            has_ended: false.into(),
            has_failed: false.into(),
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    /// Waits for a running change of the log, and prevents further ones.
    pub(super) fn cancel(&self) {
        self.has_ended.store(true, Ordering::Release);
        drop(self.changing.lock());
    }

    /// Runs work on the log in another thread, unless the load is cancelled.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&BackupLoad) -> Result<T, AppendError> + Send + 'static,
    ) -> Result<T, AppendError> {
        let load = Arc::clone(self);
        let done = tasks::spawn_blocking(move || {
            let _changing = load.changing.lock();
            if load.has_ended() { Err(StorageError::Closed.into()) } else { work(&load) }
        });
        done.await.map_err(|_| StorageError::Closed)?
    }

    async fn append(self: &Arc<Self>, runs: Vec<Bytes>, arrivals: Arc<[ArrivalSpan]>) -> Result<(), AppendError> {
        self.on_disk(move |load| load.log.append_loaded(runs, &arrivals)).await
    }

    /// Frees the space of an earlier attempt.
    fn clear(&self) -> Result<(), AppendError> {
        let _truncating = self.directory.truncating.lock();
        if self.log.is_half_loaded() { self.log.clear_for_load(0) } else { Ok(()) }
    }

    /// Sets all local records aside. A node from an old directory repeats leader epochs, so any of them can differ.
    fn begin(&self, offset: i64) -> Result<(), AppendError> {
        let _truncating = self.directory.truncating.lock();
        save_replaced(&self.directory.dir, &self.log, self.log.local_log_start_offset())?;
        self.log.begin_load(offset)
    }

    /// Aborts the open transactions from an offset on. Their markers may be lost, and no coordinator repeats those.
    fn abort_from(&self, offset: i64, leader_epoch: i32) -> Result<(), AppendError> {
        let open = self.log.producers().into_iter().filter(|it| it.current_txn_first_offset >= offset);
        let markers = open.zip(self.log.log_end_offset()..).map(|(it, marker_offset)| {
            let coordinator_epoch = it.coordinator_epoch.max(0);
            let mut marker = end_txn_marker(it.timestamp, it.producer_id, it.epoch, false, coordinator_epoch).to_vec();
            set_base_offset_and_epoch(&mut marker, marker_offset, leader_epoch);
            Bytes::from(marker)
        });
        self.log.append_loaded(markers.collect(), &[])
    }

    fn finish(&self) -> Result<(), AppendError> {
        // The mark goes first. Otherwise the publisher would take the log for the rest of an interrupted load.
        self.log.finish_load()?;
        self.has_ended.store(true, Ordering::Release);

        let end = self.log.log_end_offset();
        tracing::info!(partition = %self.log.id(), end, "the replica has loaded its backup");
        Ok(())
    }
}

/// What the loads of a broker share.
pub(super) struct BackupLoader {
    node: Arc<Node>,
    tier: Arc<Tier>,
    attempts: Semaphore,
    gathering: Gathering,
    /// Limits the downloads of records, and so their memory.
    turns: Semaphore,
    /// The running attempts, each with the size of its copy in bytes.
    running: Mutex<Vec<(Arc<BackupLoad>, u64)>>,
}

impl BackupLoader {
    pub(super) fn new(node: &Arc<Node>, tier: &Arc<Tier>) -> BackupLoader {
        let turns = Semaphore::new((node.memory.tier_bytes / (3 * CHUNKS_MAX * CHUNK_BYTES)).max(1));
        BackupLoader {
            node: Arc::clone(node),
            tier: Arc::clone(tier),
            attempts: Semaphore::new(ATTEMPTS_MAX),
            // The other half can download meanwhile.
            gathering: Gathering::new(ATTEMPTS_MAX / 2),
            turns,
            running: Mutex::default(),
        }
    }

    /// Tries to complete a load. `begun` names the manifest whose first records an earlier attempt has left in the log.
    pub(super) async fn attempt(&self, load: &Arc<BackupLoad>, begun: &mut Option<String>) -> Result<(), LoadError> {
        let _attempt = self.attempts.acquire().await;
        let tiered = stored_copy(&self.node, load.id).filter(|it| it.folder == load.folder && !load.has_ended());
        let tiered = tiered.ok_or_else(|| TierError::Busy("the backup has ended".into()))?;

        let result = self.load(load, &tiered, begun).await;
        self.running.lock().retain(|(other, _)| !Arc::ptr_eq(other, load));
        if matches!(result, Err(LoadError::Log(_))) {
            *begun = None;
            // The next attempt repeats this, but other logs may need the space now.
            let _ = load.on_disk(BackupLoad::clear).await;
        }
        result
    }

    async fn load(
        &self,
        load: &Arc<BackupLoad>,
        tiered: &CommittedTier,
        begun: &mut Option<String>,
    ) -> Result<(), LoadError> {
        let CommittedTier { folder, pointer } = tiered;
        if !pointer.manifest.is_empty() {
            // The cache does not prove that the store works, and a wrong store would list no tail backups.
            find_manifest(&self.node, tiered).await?;
        }

        let manifest = self.tier.manifest(&self.node, folder, &pointer.manifest).await?;
        let mut producers = Vec::new();
        if tiered.has_records() {
            producers = self.tier.load_end(&self.node, tiered, Vec::new()).await?.producers;
            producers.retain(survives_loss);
        }

        let start = if load.takes_objects { pointer.start } else { pointer.end };
        if begun.as_ref() != Some(&pointer.manifest) || load.log.log_end_offset() < start {
            *begun = None;
            self.begin(load, start, objects_from(&manifest, start)).await?;
            *begun = Some(pointer.manifest.clone());
        } else {
            self.reserve(load, objects_from(&manifest, start), load.log.size_bytes()).await?;
        }

        self.load_objects(load, objects_from(&manifest, load.log.log_end_offset())).await?;
        let end = load.log.log_end_offset();
        if end < pointer.end {
            load.append(vec![end_of_gap(&TierPointer { end, ..pointer.clone() }, pointer.end)], Arc::default()).await?;
        }
        if end <= pointer.end {
            self.gather(load).await;
            load.on_disk(|load| Ok(load.log.set_loaded_producers(producers)?)).await?;
        }

        if !pointer.manifest.is_empty() {
            self.load_tail_backups(load, pointer).await?;
        }

        // A log that does not continue the copy would load it again and again.
        let loaded = pointer.clone();
        if load.on_disk(move |load| Ok(standing_of(&load.log, &loaded)?)).await? != Standing::Continues {
            return Err(LoadError::Damaged(folder.key(&pointer.manifest)));
        }
        self.gather(load).await;
        Ok(load.on_disk(BackupLoad::finish).await?)
    }

    /// Precedes a step that waits for a checkpoint if the log has records.
    async fn gather(&self, load: &BackupLoad) {
        if load.log.size_bytes() > 0 {
            self.gathering.join(load.directory.dir.log_count()).await;
        }
    }

    async fn begin(&self, load: &Arc<BackupLoad>, start: i64, objects: &[TierObject]) -> Result<(), LoadError> {
        load.on_disk(BackupLoad::clear).await?;
        let needed = self.reserve(load, objects, 0).await?;
        tracing::info!(partition = %load.log.id(), bytes = needed, "the replica loads its backup");
        Ok(load.on_disk(move |load| load.begin(start)).await?)
    }

    /// Checks the space that the other loads will leave.
    /// Returns the bytes of the objects, of which the log has `loaded`.
    async fn reserve(&self, load: &Arc<BackupLoad>, objects: &[TierObject], loaded: u64) -> Result<u64, LoadError> {
        let space = load.on_disk(|load| Ok(load.directory.dir.space()?)).await?;
        let needed = objects.iter().map(|object| object.bytes.unsigned_abs()).fold(0, u64::saturating_add);

        let mut running = self.running.lock();
        let neighbors = running.iter().filter(|(it, _)| it.directory.id == load.directory.id);
        let awaited = neighbors.map(|(it, bytes)| bytes.saturating_sub(it.log.size_bytes()));
        let usable = awaited.fold(space.usable_bytes, u64::saturating_sub).saturating_add(loaded);
        if needed > usable {
            return Err(LoadError::NoRoom { needed, usable, dir: load.directory.dir.path().display().to_string() });
        }

        running.push((Arc::clone(load), needed));
        Ok(needed)
    }

    /// The downloads continue while the disk writes. No write runs when this returns.
    async fn load_objects(&self, load: &Arc<BackupLoad>, objects: &[TierObject]) -> Result<(), LoadError> {
        let _turn = self.turns.acquire().await;
        let from = load.log.log_end_offset();
        let (sender, mut receiver) = mpsc::channel(CHUNKS_MAX);
        let download = async move {
            let indexes = stream::iter(objects.to_vec()).map(|object| self.chunks_of(&load.folder, object, from));
            let chunks =
                indexes.buffered(CHUNKS_MAX).map_ok(|it| stream::iter(it).map(Ok::<_, LoadError>)).try_flatten();
            let mut runs = chunks.map_ok(|(key, chunk)| self.download(key, chunk)).try_buffered(CHUNKS_MAX).boxed();
            while let Some(run) = runs.try_next().await? {
                let Ok(()) = sender.send(run).await else { break };
            }
            Ok::<(), LoadError>(())
        };

        let span = |object: &TierObject| ArrivalSpan::new(object.base_offset, object.end_offset, object.arrival());
        let arrivals: Arc<[ArrivalSpan]> = objects.iter().map(span).collect();
        let write = async move {
            let mut runs = Vec::new();
            while receiver.recv_many(&mut runs, CHUNKS_MAX).await > 0 {
                load.append(std::mem::take(&mut runs), Arc::clone(&arrivals)).await?;
            }
            Ok::<(), LoadError>(())
        };

        let (downloaded, written) = futures::future::join(download, write).await;
        written.and(downloaded)
    }

    /// Returns the chunks of an object that end above an offset, each with the key of its file.
    async fn chunks_of(
        &self,
        folder: &Folder,
        object: TierObject,
        from: i64,
    ) -> Result<Vec<(String, TierChunk)>, LoadError> {
        let index = self.tier.index(&self.node, folder, &object).await?;
        let chunks = chunks_from(&index, from).iter().filter(|chunk| chunk.bytes > 0);
        Ok(chunks.map(|chunk| (folder.log_key(&object), chunk.clone())).collect())
    }

    /// Reads past the cache, which does not tell two copies of the same offsets apart.
    async fn download(&self, key: String, chunk: TierChunk) -> Result<Bytes, LoadError> {
        let start = chunk.position.unsigned_abs();
        let run = self.node.tier_store()?.get_range(&key, start..start + u64::from(chunk.bytes.unsigned_abs())).await?;
        let verify = move || verify_chunk(&chunk, &run).map(|()| run).map_err(|_| LoadError::Damaged(key));
        tasks::spawn_blocking(verify).await.map_err(|_| TierError::Stopping)?
    }

    /// Adds the newest records if this replica leads alone. Otherwise another replica has them.
    async fn load_tail_backups(&self, load: &Arc<BackupLoad>, pointer: &TierPointer) -> Result<(), LoadError> {
        let node = &self.node;
        let known = node
            .quorum
            .image()
            .image
            .topics
            .by_id(load.id.topic_id)
            .and_then(|it| it.partition(load.id.partition))
            .cloned();
        let Some(known) = known else { return Ok(()) };

        let is_needed = needs_tail_backups(node.id, known.leader, known.isr.len());
        if !is_needed.ok_or_else(|| TierError::Busy("the partition has no leader".into()))? {
            return Ok(());
        }

        let _turn = self.turns.acquire().await;
        let names = tail_backup_names(node, &load.folder).await?;
        let Some(newest) = tail_backups::newest(&names) else { return Ok(()) };
        let epochs = self.tail_backup(newest.key(&load.folder)).await?.epochs;
        let last_epoch = load.log.latest_epoch().unwrap_or(pointer.last_epoch);
        let chain = tail_backups::chain(&names, load.log.log_end_offset(), last_epoch, &epochs);

        let mut reads =
            stream::iter(chain).map(|name| self.tail_backup(name.key(&load.folder))).buffered(CHUNKS_MAX).boxed();
        while let Some(tail_backup) = reads.try_next().await? {
            let span = ArrivalSpan::new(0, i64::MAX, tail_backup.arrival());
            load.append(vec![tail_backup.batches], Arc::new([span])).await?;
        }

        // The indexes have the outcomes of the earlier transactions.
        let objects_end = pointer.end;
        Ok(load.on_disk(move |load| load.abort_from(objects_end, known.leader_epoch)).await?)
    }

    async fn tail_backup(&self, key: String) -> Result<TierTailBackup, LoadError> {
        let file = self.node.tier_store()?.get(&key).await?;
        unseal(file).map_err(|_| LoadError::Damaged(key))
    }
}
