//! State that the logs of a directory share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use host::threads::{Mutex, RwLock};
use host::{HashMap, Host};

use super::announcer::Announcer;
use super::budget::Budget;
use super::cleaned_offsets::CleanedOffsets;
use super::health::Health;
use super::quarantine::QuarantinedRecords;
use super::rebuilds::Rebuilds;
use super::removals::Removals;
use super::reserve::Reserve;
use super::segment_writers::{LargeWrites, SegmentWriters};
use super::space_limits::SpaceLimits;
use super::suspects::Suspects;
use super::unopened::UnopenedLog;
use super::work::Work;
use super::{ErasedTopic, LogDirOptions};
use crate::files::TopicPartition;
use crate::journal::Journal;
use crate::log::Log;
use crate::pacing::ColdReads;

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
    pub(super) quarantine: Mutex<Vec<QuarantinedRecords>>,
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
