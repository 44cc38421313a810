//! State that the logs of a directory share.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::threads::{Mutex, RwLock};
use host::{HashMap, Host};

use super::announcer::Announcer;
use super::cleaned_offsets::CleanedOffsets;
use super::cut_records::CutRecords;
use super::health::Health;
use super::rebuilds::Rebuilds;
use super::removals::Removals;
use super::reserve::Reserve;
use super::segment_writers::{LargeWrites, SegmentWriters};
use super::suspects::Suspects;
use super::unopened::UnopenedLog;
use super::work::Work;
use super::{ColdReads, ErasedTopic, LogDirOptions, SpaceLimits};
use crate::TopicPartition;
use crate::journal::Journal;
use crate::log::Log;
use crate::tail::Overflow;

/// State that the logs of a directory share.
pub(crate) struct Context {
    pub(crate) host: Host,
    pub(crate) dir: PathBuf,
    pub(crate) options: LogDirOptions,
    pub(crate) journal: Journal,
    pub(crate) cold_reads: Arc<ColdReads>,
    pub(crate) work: Arc<Work>,
    pub(super) segment_writers: SegmentWriters,
    pub(super) memory_writers: SegmentWriters,
    pub(crate) large_writes: Arc<LargeWrites>,
    pub(crate) announcer: Arc<Announcer>,
    /// The last journal entry that deletes a log.
    pub(crate) last_deletion: AtomicU64,
    pub(super) health: Health,
    pub(crate) space_limits: SpaceLimits,
    pub(super) reserve: Reserve,
    pub(crate) budget: Budget,
    pub(crate) removals: Removals,
    pub(crate) rebuilds: Rebuilds,
    pub(super) cut_records: Mutex<Vec<CutRecords>>,
    pub(crate) suspects: Suspects,
    /// By topic id.
    pub(crate) erased: arc_swap::ArcSwap<BTreeMap<protocol::Uuid, Arc<ErasedTopic>>>,
    /// Held while a repair or an erasure changes files, so that a shutdown can wait for it.
    pub(crate) repairing: Mutex<()>,
    pub(crate) logs: RwLock<HashMap<TopicPartition, Arc<Log>>>,
    /// Incomplete copies of logs from other log directories.
    pub(crate) futures: RwLock<HashMap<TopicPartition, Arc<Log>>>,
    /// Logs whose files could not be opened.
    pub(super) unopened: RwLock<HashMap<TopicPartition, UnopenedLog>>,
    /// Held while the checkpoint file of the cleaner is written.
    pub(super) cleaned_offsets: Mutex<CleanedOffsets>,
    /// Held while a checkpoint file is written.
    pub(super) checkpointing: Mutex<()>,
    /// The positive offsets in `replication-offset-checkpoint`.
    pub(super) stored_high_watermarks: arc_swap::ArcSwap<super::open::Offsets>,
    /// Held while that file is compared or written.
    pub(super) storing_high_watermarks: Mutex<()>,
}

impl Context {
    /// Schedules files or directories for removal.
    pub(crate) fn remove_after(&self, paths: Vec<PathBuf>, delay: Duration) {
        self.removals.add(paths, self.host.clock.monotonic().saturating_add(delay));
        self.work.disk_may_have_space();
    }

    /// Returns all logs, including incomplete copies, in no particular order.
    pub(crate) fn all_logs(&self) -> Vec<Arc<Log>> {
        let logs = self.logs.read();
        logs.values().chain(self.futures.read().values()).cloned().collect()
    }
}

/// Tails up to this total size stay in memory without a reader, for consumers that start a moment later.
const SMALL_TAILS_BYTES: usize = 32 * 1024 * 1024;

/// The memory budget of all tails together.
pub(crate) struct Budget {
    used_bytes: AtomicUsize,
    bytes_max: usize,
    /// A log has released batches. All logs must follow, because they share frames.
    is_releasing: AtomicBool,
    /// Batches that can be evicted, as a log and an end offset, from the oldest on.
    evictable: Mutex<VecDeque<(Weak<Log>, i64)>>,
    pub(crate) overflow: Overflow,
}

impl Budget {
    pub(super) fn new(bytes_max: usize) -> Budget {
        Budget {
            used_bytes: AtomicUsize::new(0),
            bytes_max,
            is_releasing: AtomicBool::new(false),
            evictable: Mutex::default(),
            overflow: Overflow::default(),
        }
    }

    pub(crate) fn take(&self, bytes: usize) {
        self.used_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// Returns the used bytes and the limit.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.used_bytes.load(Ordering::Acquire), self.bytes_max)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.used_bytes.load(Ordering::Acquire) > self.bytes_max
    }

    fn exceeds_small_size(&self, factor: usize) -> bool {
        self.used_bytes.load(Ordering::Acquire) > factor * SMALL_TAILS_BYTES.min(self.bytes_max / 4)
    }

    /// Starts to release the batches that no reader needs, if the tails are large. Returns whether a release is under way. It lasts until
    /// a checkpoint has packed the other batches.
    pub(crate) fn start_release_if_due(&self) -> bool {
        let is_large = self.exceeds_small_size(1);
        self.is_releasing.fetch_or(is_large, Ordering::AcqRel) || is_large
    }

    /// Releases the batches that no reader needs, and packs the other flushed batches.
    pub(super) fn release(&self, mut logs: Vec<Arc<Log>>) {
        logs.retain(|log| log.awaits_readers());
        logs.iter().for_each(|log| log.release_passed());
        self.is_releasing.store(false, Ordering::Release);
        let is_urgent = self.exceeds_small_size(2);
        // Even a small tail can hold many frames.
        let unpacked_logs = logs.iter().filter(|log| log.pack_tail(is_urgent)).count();
        self.is_releasing.fetch_or(unpacked_logs > 0, Ordering::AcqRel);
        self.evictable.lock().retain(|(log, below)| log.upgrade().is_some_and(|log| !log.is_below_tail(below - 1)));
        // Readers also advance or leave after the last append, so a further checkpoint must follow.
        if let Some(log) = logs.iter().find(|log| log.awaits_readers()).filter(|_| self.start_release_if_due()) {
            log.mark_dirty();
        }
    }

    /// Marks the batches of a log below an offset as evictable, because they are on disk in its segments.
    pub(super) fn may_evict(&self, log: &Arc<Log>, below: i64) {
        self.evictable.lock().push_back((Arc::downgrade(log), below));
    }

    /// Evicts the oldest batches until the budget is no longer exceeded or no batch is evictable.
    pub(super) fn evict(&self) {
        while self.is_exceeded() {
            let Some((log, below)) = self.evictable.lock().pop_front() else { return };
            if let Some(log) = log.upgrade() {
                log.evict_below(below);
            }
        }
    }
}
