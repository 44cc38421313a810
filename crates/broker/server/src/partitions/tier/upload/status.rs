//! The segments that wait for their upload, and the age of the backup: for the console and the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::tier::retention::Extent;
use ::tier::tail_backups::Coverage;
use metadata::Image;
use protocol::{PartitionId, Uuid};

use super::leader::Term;
use crate::partitions::Partition;
use crate::partitions::tier::Tier;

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
}
