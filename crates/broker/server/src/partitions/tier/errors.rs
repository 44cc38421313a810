//! The errors of all tier operations, and their way into the log.

use std::time::Duration;

use ::tier::{Folder, FormatError};
use host::threads::Mutex;
use store::StoreError;

use super::Tier;
use crate::node::Node;

/// An outage hits all partitions, so the log gets only one error in this time.
const LOG_PAUSE_MS: i64 = 10_000;
/// A lasting failure repeats within this time.
const RECENT_MS: i64 = 120_000;
/// A missing file is a fault of the store only if the broker applies all earlier commits within this time.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why an operation on the tier has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "this broker keeps the local segments, because it cannot find the partition's manifest in its store. Check that rsm.config.url \
         names the same store on all brokers. A directory must be shared. The cause: {0}"
    )]
    Unseen(StoreError),
    #[error("the replica must start at the end of the tier, and waits until it can read the store. The cause: {0}")]
    Start(Box<TierError>),
    #[error("{partition} cannot load its backup: {cause}")]
    Load { partition: String, cause: String },
    #[error("the last object of {key} has no usable producer state: {reason}. Replace its files with a copy")]
    NoProducers { key: String, reason: String },
    #[error(
        "{key} in the store is damaged: {error}. Replace it with a copy. `yeoul delete-records` skips it, but also deletes all older records"
    )]
    Damaged { key: String, error: FormatError },
    #[error(
        "the manifest lists no object with offset {0}. `yeoul delete-records` skips the gap, but also deletes all older records"
    )]
    Unlisted(i64),
    #[error("the broker is stopping")]
    Stopping,
    #[error(
        "the store does not match the metadata at {0}, so the leader neither uploads nor deletes there. Check that `rsm.config.url` \
         names the same store on all brokers, and that nothing else changes it"
    )]
    OtherStore(String),
    #[error("the controller has not accepted a change of the tier: {0:?}. If this lasts, run `yeoul status`")]
    Commit(protocol::ErrorCode),
    #[error("{}", storage::ExportError::Gap(*.0))]
    Gap(i64),
    /// An obstacle that usually ends by itself.
    #[error("{0}")]
    Busy(String),
    /// The leader cannot read the records to upload.
    #[error("{0}")]
    LocalLog(String),
}

impl TierError {
    /// Whether the error usually ends by itself.
    pub(super) fn is_brief(&self) -> bool {
        matches!(self, TierError::Commit(_) | TierError::Busy(_))
    }

    /// Whether old metadata can explain the error, because each commit deletes the previous manifest.
    pub(super) fn is_mismatch(&self) -> bool {
        matches!(self, TierError::OtherStore(_) | TierError::Store(StoreError::NotFound(_)))
    }
}

/// The last error in the log, with its uptime in milliseconds.
pub(super) type LastError = Mutex<Option<(String, i64)>>;

impl Tier {
    /// Logs an error, unless another one was logged a moment ago. A broker that stops interrupts its own operations.
    pub(crate) fn report(&self, node: &Node, folder: &Folder, error: &TierError) {
        // The heartbeat reports these two while they last. Their repetitions would hide other errors.
        let is_reported = matches!(error, TierError::Store(StoreError::Barred | StoreError::Unidentified(_)));
        if node.stopping.get() || is_reported {
            return;
        }

        let uptime_ms = node.host.clock.uptime_ms();
        let mut last = self.last_error.lock();
        if last.as_ref().is_none_or(|(_, logged_ms)| uptime_ms - logged_ms >= LOG_PAUSE_MS) {
            tracing::error!(folder = folder.as_str(), "tiered storage has failed: {error}");
            *last = Some((error.to_string(), uptime_ms));
        }
    }

    /// Returns a [reported](Tier::report) error of the last two minutes.
    pub(crate) fn last_error(&self, node: &Node) -> Option<String> {
        let (error, logged_ms) = self.last_error.lock().clone()?;
        (node.host.clock.uptime_ms() - logged_ms < RECENT_MS).then_some(error)
    }
}
