//! The segments that wait for their upload, the age of the backup, and the errors of all tier operations: for the log,
//! the console and the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::tier::Folder;
use ::tier::retention::Extent;
use ::tier::tail_backups::Coverage;
use host::threads::Mutex;
use metadata::Image;
use protocol::{PartitionId, Uuid};
use store::StoreError;

use super::leader::Term;
use super::{Tier, TierError};
use crate::node::Node;
use crate::partitions::Partition;

/// An outage hits all partitions, so the log gets only one error in this time.
const LOG_PAUSE_MS: i64 = 10_000;
/// A lasting failure repeats within this time.
const RECENT_MS: i64 = 120_000;
/// A missing file is a fault of the store only if the broker applies all earlier commits within this time.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The uploads of a partition that this broker leads.
pub(crate) struct TierStatus {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) waiting_bytes: u64,
    pub(crate) waiting_segments: usize,
    /// When this leader first saw the oldest waiting segment, in milliseconds since 1970.
    pub(crate) waiting_since_ms: Option<i64>,
    /// Why the last operation has failed.
    pub(crate) error: Option<String>,
}

/// The state of a leader's uploads.
#[derive(Default)]
pub(super) struct Progress {
    /// The segments by end offset, each with the time since which it waits.
    pub(super) waiting: BTreeMap<i64, (Extent, i64)>,
    pub(super) error: Option<String>,
    pub(super) coverage: Option<(Term, Coverage)>,
    pub(super) point: super::points::PointProgress,
    pub(super) completed_pass: super::last_upload::Pass,
    pub(super) erasures: super::erasures::Work,
    /// Ends the pause of the upload loop.
    pub(super) has_work: Arc<tokio::sync::Notify>,
}

impl Progress {
    pub(super) fn set_waiting(&mut self, segments: &[Extent], now_ms: i64) {
        let since_ms = |end_offset| self.waiting.get(&end_offset).map_or(now_ms, |(_, since_ms)| *since_ms);
        self.waiting = segments.iter().map(|it| (it.end_offset, (*it, since_ms(it.end_offset)))).collect();
    }
}

/// The last error in the log, with its uptime in milliseconds.
pub(super) type LastError = Mutex<Option<(String, i64)>>;

impl Tier {
    /// Returns the state of the tiered partitions that this broker leads. Waits for neither the disk nor the store.
    pub(crate) fn status(&self) -> Vec<TierStatus> {
        Vec::from_iter(self.leaders.progress.lock().iter().map(|(&PartitionId { topic_id, partition }, progress)| {
            let Progress { waiting, error, .. } = &*progress.lock();
            TierStatus {
                topic_id,
                partition,
                waiting_bytes: waiting.values().map(|(segment, _)| segment.bytes).sum(),
                waiting_segments: waiting.len(),
                waiting_since_ms: waiting.values().next().map(|(_, since_ms)| *since_ms),
                error: error.clone(),
            }
        }))
    }

    /// Returns the age of a led partition's backup or tier in milliseconds. `None` without one, or if it is unknown.
    pub(crate) fn backup_lag_ms(&self, image: &Image, led: &Partition, uptime_ms: i64) -> Option<i64> {
        // The store's owner can have replaced or deleted this cluster's objects.
        if image.tiers.is_barred() {
            return None;
        }

        let progress =
            Arc::clone(self.leaders.progress.lock().get(&PartitionId::new(led.topic_id, led.log.id().partition))?);
        let (term, coverage) = progress.lock().coverage?;
        // The task of a leader outlives its term for a moment.
        term.is_current(image).then(|| coverage.lag_ms(led.log.high_watermark(), uptime_ms))
    }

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
