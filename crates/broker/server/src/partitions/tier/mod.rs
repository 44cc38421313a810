//! Tiered storage (KIP-405): old records live in a store that all brokers share.
//! The crate `tier` has the formats and the rules.
//!
//! | module | task |
//! |---|---|
//! | `leader` | the task of each leader, and its commits |
//! | `upload`, `retention` | its two loops: the first stores objects and deletes garbage, and the second raises the log start offset |
//! | `copy` | the uploads of a backed-up partition, whose replicas keep all records |
//! | `tail_backups`, `backup` | what only a recovery reads: the newest records, and the metadata |
//! | `last_upload` | completes the backup before a shutdown |
//! | `points` | the hold, the cuts of the leaders, and what a copy keeps for the newest point |
//! | `erasures`, `rewrite` | remove erased records from the store |
//! | `status` | waiting segments and errors |
//! | `heartbeat` | the store's identity, and its owner |
//! | `deletion` | deletes the folders of topics that are no longer tiered |
//! | `downloads` | loads manifests, indexes and chunks in the background, and caches them |
//! | `start` | starts a log at the tier's end, or fills it with its backup, and allows local retention |
//! | `salvage` | reads the copy for a repair |
//! | `read`, `lookup` | records below the local start, and their offsets by timestamp and by leader epoch |

pub(crate) mod backup;
mod copy;
pub(crate) mod deletion;
mod downloads;
pub(crate) mod erasures;
mod heartbeat;
pub(crate) mod last_upload;
pub(crate) mod leader;
mod lookup;
pub(crate) mod points;
mod read;
pub(crate) mod retention;
mod rewrite;
pub(crate) mod salvage;
pub(crate) mod start;
pub(crate) mod status;
mod tail_backups;
mod upload;

use std::collections::BTreeMap;
use std::time::Duration;

use ::tier::FormatError;
use host::threads::Mutex;
use protocol::messages::TierEpoch;
use storage::Throttle;
use storage::files::leader_epochs::EpochStart;
use store::StoreError;

pub(crate) use lookup::LAG_DOWNLOADS_MAX;
pub(crate) use read::{Loading, TierReader, TierUse};

/// The state of tiered storage on a broker.
#[derive(Default)]
pub(crate) struct Tier {
    downloads: downloads::Downloads,
    loads: start::loader::Loads,
    awaited: read::Awaited,
    prefetches: read::Permits<32>,
    searches: read::Permits<8>,
    decompressions: read::Permits<1>,
    leaders: leader::Leaders,
    tail_backups: tail_backups::Turns,
    writes: erasures::Writes,
    /// Set before the first backup of the metadata.
    checked_backups: tokio::sync::OnceCell<()>,
    pub(crate) schema_barrier: backup::SchemaBackupBarrier,
    pub(crate) unclean_elections: backup::UncleanElections,
    /// The last leader epoch in which each partition of `__consumer_offsets` has looked for lost offsets.
    pub(crate) recovered_offsets: Mutex<BTreeMap<i32, i32>>,
    pub(crate) last_upload: last_upload::LastUpload,
    pub(crate) rounds: points::RoundSignals,
    last_error: status::LastError,
}

/// A rate in bytes per second, and its use.
#[derive(Default)]
struct Quota(Mutex<(u64, Throttle)>);

impl Quota {
    /// Counts bytes, and returns the pause that the rate demands. A new rate starts without a debt.
    fn charge(&self, now: Duration, bytes: usize, rate: u64) -> Duration {
        let mut quota = self.0.lock();
        if quota.0 != rate {
            *quota = (rate, Throttle::default());
        }
        quota.1.note(now, bytes, rate as f64)
    }
}

fn tier_epochs(epochs: &[EpochStart]) -> Vec<TierEpoch> {
    epochs.iter().map(|it| TierEpoch { epoch: it.epoch, start_offset: it.start_offset }).collect()
}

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
    fn is_brief(&self) -> bool {
        matches!(self, TierError::Commit(_) | TierError::Busy(_))
    }

    /// Whether old metadata can explain the error, because each commit deletes the previous manifest.
    fn is_mismatch(&self) -> bool {
        matches!(self, TierError::OtherStore(_) | TierError::Store(StoreError::NotFound(_)))
    }
}
