//! What the logs of a directory share: the journal, the memory budget, the queues of the threads, the checkpoint files,
//! and the health of the disk.
//!
//! A log holds its [`Context`], and the context holds all logs. [`Member`] lists its calls back to a log.

mod announcer;
mod append_waiters;
mod budget;
mod cleaned_offsets;
mod erased;
mod health;
mod high_watermarks;
mod offset_files;
mod parallel;
mod rebuilds;
mod removals;
mod reserve;
mod segment_writers;
mod space_limits;
mod suspects;
mod wipes;
mod witness;
mod work;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::threads::{Mutex, RwLock};
use host::{HashMap, Host};
use protocol::TopicPartition;

pub use append_waiters::{AppendPosition, AppendWaiters};
pub use erased::ErasedTopic;
pub(crate) use offset_files::{Offsets, UnopenedLog};
pub(crate) use parallel::{in_parallel, on_threads, threads_for};
pub(crate) use segment_writers::{FLUSHING_THREADS, MEMORY_THREADS};
pub(crate) use space_limits::SpaceLimits;
pub use space_limits::overhead_bytes;
pub use suspects::ReadCheck;
pub(crate) use work::{CheckpointWaiter, Todo};

use crate::error::StorageError;
use crate::files::names;
use crate::journal::{Journal, JournalCallbacks, JournalLimits, JournalParts, Owner};
use crate::pacing::ColdReads;
use announcer::Announcer;
use budget::Budget;
use cleaned_offsets::CleanedOffsets;
use health::Health;
use offset_files::OffsetList;
use rebuilds::Rebuilds;
use removals::Removals;
use reserve::Reserve;
use segment_writers::{LargeWrites, SegmentWriters};
use suspects::Suspects;
use work::Work;

/// A log, as far as its context needs it.
pub(crate) trait Member: Owner + 'static {
    /// An append that a caller waits for.
    type PendingAppend: Send;

    /// Returns whether an append is acknowledged or lost, or `None` if that is not known yet.
    fn outcome(append: &Self::PendingAppend) -> Option<Result<(), StorageError>>;
    /// Returns the first offset in the log's own files.
    fn local_log_start_offset(&self) -> i64;
    /// Returns the offset from which a start after a crash must verify the batches.
    fn recovery_point(&self) -> i64;
    /// Returns the high watermark with which the replica may start. Acquires the writer's lock.
    fn known_high_watermark(&self) -> i64;
    /// Evicts the flushed batches that have left the window of the [`Budget`].
    fn evict_outside_window(&self);
    /// Calls the watchers of the high watermark.
    fn call_watchers(&self);
}

/// The sizes and settings that a context obeys. [`LogDirOptions`](crate::LogDirOptions) describes them.
pub(crate) struct Limits {
    pub(crate) space: SpaceLimits,
    pub(crate) journal: JournalLimits,
    pub(crate) tail_bytes_max: usize,
    pub(crate) large_write_bytes: Option<usize>,
    pub(crate) checkpoint_bytes: u64,
    pub(crate) has_peers: bool,
}

/// State that the logs of a directory share. `L` is the type of the logs.
pub(crate) struct Context<L: Member> {
    pub(crate) host: Host,
    pub(crate) dir: PathBuf,
    /// The segment writers request a checkpoint after this many bytes.
    pub(crate) checkpoint_bytes: u64,
    /// Other nodes can have replicas.
    pub(crate) has_peers: bool,
    pub(crate) journal: Arc<Journal>,
    pub(crate) cold_reads: Arc<ColdReads>,
    pub(crate) work: Arc<Work<L>>,
    pub(crate) segment_writers: SegmentWriters<L>,
    pub(crate) memory_writers: SegmentWriters<L>,
    pub(crate) large_writes: Arc<LargeWrites>,
    pub(crate) announcer: Arc<Announcer<L>>,
    /// The last journal entry that deletes a log.
    pub(crate) last_deletion: AtomicU64,
    pub(crate) health: Health,
    pub(crate) settings_lease: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    pub(crate) witness_mark: witness::WitnessMark,
    pub(crate) space_limits: SpaceLimits,
    pub(crate) reserve: Arc<Reserve>,
    pub(crate) budget: Budget,
    pub(crate) removals: Removals,
    pub(crate) rebuilds: Rebuilds,
    pub(crate) suspects: Suspects,
    /// By topic id.
    pub(crate) erased: arc_swap::ArcSwap<BTreeMap<protocol::Uuid, Arc<ErasedTopic>>>,
    /// Held while a thread removes erased records from a batch that inflates to a large size.
    pub(crate) large_erasure: Mutex<()>,
    /// Held while a repair or an erasure changes files, so that a shutdown can wait for it.
    pub(crate) repairing: Mutex<()>,
    pub(crate) logs: RwLock<HashMap<TopicPartition, Arc<L>>>,
    /// Incomplete copies of logs from other log directories.
    pub(crate) futures: RwLock<HashMap<TopicPartition, Arc<L>>>,
    /// Logs whose files could not be opened.
    pub(crate) unopened: RwLock<HashMap<TopicPartition, UnopenedLog>>,
    /// Held while the checkpoint file of the cleaner is written.
    pub(crate) cleaned_offsets: Mutex<CleanedOffsets>,
    /// Its readers keep all entries in the journal, and must not wait for the journal. A checkpoint is its writer while
    /// it stores the recovery points and releases entries. Acquired before `checkpointing` and all locks of a log.
    pub(crate) journal_pin: RwLock<()>,
    /// The entries of `log-start-offset-checkpoint`, if this process has stored them and no write has failed since.
    /// Held while that file or the recovery points are written.
    checkpointing: Mutex<Option<OffsetList>>,
    /// The positive offsets in `replication-offset-checkpoint`.
    stored_high_watermarks: arc_swap::ArcSwap<Offsets>,
    /// Held while that file is compared or written.
    storing_high_watermarks: Mutex<()>,
}

impl<L: Member> Context<L> {
    /// Creates a context without logs, and connects the journal to its queues. Starts no thread.
    pub(crate) fn new(host: Host, path: &Path, limits: Limits, parts: JournalParts) -> Self {
        let reserve = Arc::new(Reserve::new(&*host.disk, path.join(names::RESERVE), limits.space.reserve_bytes));
        let journal_reserve = reserve.clone();
        let disk = host.disk.clone();

        let work = Arc::new(Work::default());
        let destage_work = work.clone();
        let wipe_work = work.clone();
        let announcer = Arc::new(Announcer::default());
        let announced = announcer.clone();
        let cold_reads = Arc::new(ColdReads::new(Arc::clone(&host.clock)));
        let reads = Arc::clone(&cold_reads);
        let large_writes = Arc::new(LargeWrites::new(limits.large_write_bytes));
        let journal_writes = large_writes.clone();
        let callbacks = JournalCallbacks {
            release_reserve: Box::new(move || journal_reserve.release(&*disk)),
            needs_space: Box::new(move || destage_work.journal_needs_space()),
            needs_wipe: Box::new(move || wipe_work.journal_needs_wipe()),
            written: Box::new(move |bytes, took| {
                reads.note(bytes, took);
                journal_writes.note(bytes, took);
            }),
            announced: Box::new(move || announced.announce()),
        };
        let journal = Arc::new(Journal::new(parts, limits.journal, callbacks));

        Context {
            witness_mark: witness::WitnessMark::load(&*host.disk, path),
            host,
            dir: path.to_owned(),
            budget: Budget::new(limits.tail_bytes_max),
            removals: Removals::default(),
            rebuilds: Rebuilds::default(),
            suspects: Default::default(),
            erased: Default::default(),
            large_erasure: Mutex::default(),
            repairing: Mutex::new(()),
            space_limits: limits.space,
            reserve,
            checkpoint_bytes: limits.checkpoint_bytes,
            has_peers: limits.has_peers,
            journal,
            cold_reads,
            work,
            segment_writers: SegmentWriters::default(),
            memory_writers: SegmentWriters::default(),
            large_writes,
            announcer,
            last_deletion: AtomicU64::new(0),
            health: Health::default(),
            settings_lease: OnceLock::new(),
            logs: RwLock::default(),
            futures: RwLock::default(),
            unopened: RwLock::default(),
            cleaned_offsets: Mutex::default(),
            journal_pin: RwLock::new(()),
            checkpointing: Mutex::default(),
            stored_high_watermarks: Default::default(),
            storing_high_watermarks: Mutex::new(()),
        }
    }

    /// Whether the logs may delete records by their settings. Ask before you read the settings.
    pub(crate) fn has_current_settings(&self) -> bool {
        self.settings_lease.get().is_none_or(|is_valid| is_valid())
    }

    /// Schedules files or directories for removal.
    pub(crate) fn remove_after(&self, paths: Vec<PathBuf>, delay: Duration) {
        self.removals.add(paths, self.host.clock.monotonic().saturating_add(delay));
        self.work.disk_may_have_space();
    }

    /// Returns all logs, including incomplete copies, in no particular order.
    pub(crate) fn all_logs(&self) -> Vec<Arc<L>> {
        let logs = self.logs.read();
        logs.values().chain(self.futures.read().values()).cloned().collect()
    }
}
