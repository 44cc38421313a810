//! Tiered storage (KIP-405): old records live in a store that all brokers share.
//! The crate `tier` has the formats and the rules.
//!
//! | folder | task |
//! |---|---|
//! | [`read`] | reads the store, for clients and for repairs |
//! | [`start`] | starts a log at the tier's end, or fills it with its backup |
//! | [`upload`] | writes to the store, and deletes there |
//!
//! A folder uses only those before it in this table, and `tests/all/layers.rs` checks that.
//! All of them keep their state in [`Tier`], and share the `errors`.

mod errors;
pub(crate) mod read;
pub(crate) mod start;
pub(crate) mod upload;

use std::collections::BTreeMap;
use std::time::Duration;

use host::threads::Mutex;
use protocol::messages::TierEpoch;
use storage::Throttle;
use storage::files::leader_epochs::EpochStart;

pub(crate) use self::errors::TierError;
pub(crate) use self::read::lookup::LAG_DOWNLOADS_MAX;
pub(crate) use self::read::reader::{Loading, TierReader, TierUse};

/// The state of tiered storage on a broker.
#[derive(Default)]
pub(crate) struct Tier {
    downloads: read::downloads::Downloads,
    loads: start::loader::Loads,
    awaited: read::reader::Awaited,
    prefetches: read::reader::Permits<32>,
    searches: read::reader::Permits<8>,
    decompressions: read::reader::Permits<1>,
    leaders: upload::leader::Leaders,
    tail_backups: upload::tail_backups::Turns,
    writes: upload::erasures::Writes,
    /// Set before the first backup of the metadata.
    checked_backups: tokio::sync::OnceCell<()>,
    pub(crate) schema_barrier: upload::backup::SchemaBackupBarrier,
    pub(crate) unclean_elections: upload::backup::UncleanElections,
    /// The last leader epoch in which each partition of `__consumer_offsets` has looked for lost offsets.
    pub(crate) recovered_offsets: Mutex<BTreeMap<i32, i32>>,
    pub(crate) last_upload: upload::last_upload::LastUpload,
    pub(crate) rounds: upload::points::RoundSignals,
    last_error: errors::LastError,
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
