//! State that the task of the quorum shares with its callers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16};
use std::time::Duration;

use arc_swap::ArcSwap;
use host::Host;
use host::threads::Mutex;
use storage::files::FileError;
use storage::{Log, LogDir};
use tasks::{spawn_blocking, watch};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::activity::{ChannelMeter, LogMeter};
use crate::changes::{DiskFull, PendingChanges};
use crate::{CommittedImage, Leadership, MetadataLease, QuorumError, QuorumNetwork, QuorumSettings, VoterStatus};

/// Interval at which a full disk is checked for free space.
pub(crate) const RETRY: Duration = Duration::from_millis(100);

/// The progress of the task of the quorum.
#[derive(Clone)]
pub(crate) enum Phase {
    CatchingUp,
    CaughtUp,
    Ended(QuorumError),
}

/// State that the task of the quorum shares with its callers.
pub(crate) struct Shared {
    pub(crate) host: Host,
    pub(crate) log_dir: Arc<LogDir>,
    pub(crate) log: Arc<Log>,
    pub(crate) settings: QuorumSettings,
    pub(crate) network: QuorumNetwork,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) voter_status: watch::Sender<VoterStatus>,
    pub(crate) phase: watch::Sender<Phase>,
    /// Held while a thread adds or removes snapshots, and moves the start of the log.
    pub(crate) snapshot_files: Mutex<()>,
    /// The committed metadata.
    pub(crate) image: ArcSwap<CommittedImage>,
    pub(crate) lease: Arc<MetadataLease>,
    /// The committed level of `kraft.version`.
    pub(crate) kraft_version: AtomicI16,
    /// Changes that are decided but not committed yet. Closed when the quorum stops or has failed.
    pub(crate) pending: Mutex<PendingChanges>,
    /// Signals that there are new changes, or that the quorum stops.
    pub(crate) has_changes: Notify,
    /// Whether this node must resign if it leads.
    pub(crate) must_resign: AtomicBool,
    /// The leader for which this node must not wait.
    pub(crate) silent_leader: Mutex<Option<i32>>,
    /// Whether a stopping leader must not wait for the other voters.
    pub(crate) skips_handover: AtomicBool,
    pub(crate) meter: Mutex<LogMeter>,
    pub(crate) channel_meter: Arc<ChannelMeter>,
}

impl Shared {
    /// Reads the log from an offset on: at once from memory, or on a thread that may block.
    pub(crate) async fn read_log<T: Send + 'static>(
        &self,
        offset: i64,
        read: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> Result<T, QuorumError> {
        if !self.log.is_cold(offset) {
            return Ok(read(&self.log));
        }
        let log = self.log.clone();
        spawn_blocking(move || read(&log)).await.map_err(QuorumError::failed)
    }

    /// Writes on a thread that may block. While the disk is full, repeats this until the quorum stops.
    pub(crate) async fn write_when_possible<T: Send + 'static>(
        self: &Arc<Self>,
        write: impl FnOnce(&Shared) -> Result<T, QuorumError> + Clone + Send + 'static,
    ) -> Result<T, QuorumError> {
        let mut has_warned = false;
        loop {
            let shared = self.clone();
            let write = write.clone();
            let error = match spawn_blocking(move || write(&shared)).await.map_err(QuorumError::failed)? {
                Err(QuorumError::File(error)) if error.is_disk_full() => error.to_string(),
                Err(QuorumError::Storage(error)) if error.is_damaged_batch() => return Err(error.into()),
                Err(QuorumError::Storage(error)) if self.log_dir.failure().is_none() => error.to_string(),
                result => return result,
            };

            if !has_warned {
                has_warned = true;
                tracing::warn!(%error, "the metadata quorum cannot write; trying again until there is space");
            }
            if self.pending.lock().is_closed() {
                return Err(QuorumError::Stopped);
            }
            sleep(RETRY).await;
        }
    }

    /// Makes the directory of a new log durable. After a power failure, the journal restores its records, but no vote
    /// and no snapshot.
    pub(crate) fn flush_directory_entry(&self) -> Result<(), QuorumError> {
        let parent = self.log_dir.path();
        Ok(self.host.disk.sync_dir(parent).map_err(|source| FileError::Io { path: parent.to_owned(), source })?)
    }

    /// Returns the error for new changes if the disk is full.
    pub(crate) fn disk_full(&self) -> Option<DiskFull> {
        let error = self.log_dir.refusal()?;
        if self.log_dir.failure().is_some() {
            return None;
        }

        Some(DiskFull { error, has_reserve: self.log_dir.essential_refusal().is_none() })
    }
}
