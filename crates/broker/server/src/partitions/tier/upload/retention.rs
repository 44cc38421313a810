//! Raises the log start offset of a tiered partition, for retention and DeleteRecords. This never writes to the store.
//!
//! The pointer moves first, and the local log follows. The upload loop deletes the objects later (KAFKA-15352).

use std::sync::Arc;

use ::tier::retention::{Extent, Limits, Untiered, start_after_deletion};
use protocol::messages::TierPointer;
use protocol::{ErrorCode, PartitionId};
use storage::{Log, SegmentPart, StorageError};
use tokio::time::timeout;

use super::leader::{Leader, Term, on_disk};
use crate::node::Node;
use crate::partitions::Partition;
use crate::partitions::tier::TierError;

/// Deletes the tiered records below an offset, if the topic is tiered.
pub(crate) async fn delete_below(node: &Node, partition: &Partition, offset: i64) -> Result<(), ErrorCode> {
    let published = node.published();
    let id = PartitionId::new(partition.topic_id, partition.log.id().partition);
    let Some(generation) = published.image.tiers.generation(id.topic_id) else { return Ok(()) };
    if published.image.tiers.is_backed_up(id.topic_id)
        || published.image.tiers.pointer(id.topic_id, id.partition).is_some_and(|pointer| pointer.start >= offset)
    {
        return Ok(());
    }

    // Read the log first, because any pointer lets local retention move its start.
    let local_start = partition.log.local_log_start_offset();
    let committed = node.quorum.image().image.tiers.pointer(id.topic_id, id.partition).map(|pointer| pointer.start);
    let pointer = starting_at(start_after_deletion(offset, committed, local_start));
    let term = Term { id, generation, leader_epoch: partition.leader_epoch, is_backup: false };
    // Clients repeat the request after this error.
    term.commit(node, "", &pointer).await.map_err(|_| ErrorCode::NotLeaderOrFollower)
}

fn starting_at(start: i64) -> TierPointer {
    TierPointer { start, ..Default::default() }
}

impl Leader {
    /// Applies retention, and finds the segments to upload. Never returns.
    pub(super) async fn apply_retention(&self) {
        let mut oldest = None;
        let mut failures = 0;
        let has_new_start = Arc::clone(&self.progress.lock().point.has_new_start);
        loop {
            match Box::pin(self.examine(&mut oldest)).await {
                Ok(()) => failures = 0,
                Err(error) => _ = self.count_failure(&mut failures, &self.cause_of(error).await),
            }
            let _ = timeout(self.pause(failures).min(self.pause(0)), has_new_start.notified()).await;
        }
    }

    pub(super) async fn raise_start(&self, start: i64) -> Result<(), TierError> {
        self.commit("", &starting_at(start)).await
    }

    async fn examine(&self, oldest: &mut Option<Extent>) -> Result<(), TierError> {
        let Some(partition) = self.partition() else { return Ok(()) };
        if self.term.is_backup {
            return self.examine_backup(&partition.log).await;
        }

        let local_start = partition.log.local_log_start_offset();
        if self.pointer().is_none() {
            self.raise_start(local_start).await?;
        }
        let Some(pointer) = self.pointer() else { return Ok(()) };

        let has_current_settings = self.node.settings_lease()();
        let settings = self.settings(&partition);
        let now_ms = self.node.host.clock.now_ms();
        let untiered = self.survey(Arc::clone(&partition.log), pointer.end).await?;
        let lag = Limits { ms: settings.tier.copy_lag_ms, bytes: settings.tier.copy_lag_bytes, counts_arrival: false };

        let uploadable = self.uploadable(&untiered, &partition.log, &pointer, now_ms);
        let due = if settings.tier.is_copy_disabled { &[] } else { uploadable.due_for_upload(lag, now_ms) };
        self.progress.lock().set_waiting(due, now_ms);
        self.has_work.notify_one();

        let retention = Limits {
            ms: settings.retention_ms,
            bytes: settings.retention_bytes,
            counts_arrival: settings.counts_arrival,
        };
        if settings.cleanup_policy.delete
            && has_current_settings
            && let Some(start) = self.expired_below(&pointer, &untiered, retention, oldest).await?
        {
            self.raise_start(start).await?;
            tracing::info!(log = %partition.log.id(), log_start = start, "records of a tiered topic have expired");
        }
        Ok(())
    }

    /// The log applies retention itself, and the settings of tiering have no effect.
    async fn examine_backup(&self, log: &Arc<Log>) -> Result<(), TierError> {
        self.follow_log_start(log).await?;
        let Some(pointer) = self.pointer() else { return Ok(()) };
        let untiered = self.survey(Arc::clone(log), pointer.end).await?;
        let now_ms = self.node.host.clock.now_ms();
        let uploadable = self.uploadable(&untiered, log, &pointer, now_ms);
        self.progress.lock().set_waiting(&uploadable.closed, now_ms);
        let compared = self.compare_copy(&pointer, log).await;
        self.has_work.notify_one();
        compared
    }

    /// Counts the stable part of the open segment as closed, if it has too many tail backups.
    fn uploadable(&self, untiered: &Untiered, log: &Log, pointer: &TierPointer, now_ms: i64) -> Untiered {
        let stable_end = self.offsets(log).stable_end();
        let mut backlog = self.backlog.lock();
        backlog.trim(pointer.end);

        let mut uploadable = untiered.clone();
        if untiered.closed.is_empty()
            && let Some(end_offset) = stable_end
            && backlog.is_due(end_offset)
        {
            let bytes = std::mem::take(&mut uploadable.active_bytes);
            uploadable.closed.push(Extent { end_offset, bytes, max_timestamp: now_ms, ..Extent::default() });
        }
        uploadable
    }

    async fn survey(&self, log: Arc<Log>, end: i64) -> Result<Untiered, TierError> {
        let _permit = self.tier.leaders.surveys.acquire().await;
        on_disk(move || Ok(untiered(&log, end)?)).await
    }

    async fn expired_below(
        &self,
        pointer: &TierPointer,
        untiered: &Untiered,
        retention: Limits,
        oldest: &mut Option<Extent>,
    ) -> Result<Option<i64>, TierError> {
        let now_ms = self.node.host.clock.now_ms();
        let without_store = untiered.expired_below(Extent::of_tier(pointer).as_slice(), retention, now_ms);
        if without_store.is_some() || !untiered.may_expire(pointer, *oldest, retention, now_ms) {
            return Ok(without_store);
        }

        // The download continues after the timeout, so a later round finds the manifest in the cache.
        let manifest =
            match timeout(self.pause(0), self.tier.manifest(&self.node, &self.folder, &pointer.manifest)).await {
                Ok(Ok(manifest)) => manifest,
                Ok(Err(error)) if self.pointer().as_ref() == Some(pointer) => return Err(error),
                _ => return Ok(None),
            };
        let objects = Extent::of_objects(&manifest, pointer.start);
        *oldest = objects.first().copied();
        Ok(untiered.expired_below(&objects, retention, now_ms))
    }
}

fn untiered(log: &Log, end: i64) -> Result<Untiered, StorageError> {
    let extent = |SegmentPart { end_offset, bytes, largest_timestamp, arrival }| Extent {
        end_offset,
        bytes,
        max_timestamp: largest_timestamp,
        arrival,
    };
    let mut closed = Vec::from_iter(log.parts_from(end.max(log.local_log_start_offset()))?.into_iter().map(extent));
    let active_bytes = closed.pop().map_or(0, |active| active.bytes);
    closed.retain(|segment| segment.bytes > 0);
    Ok(Untiered { closed, active_bytes, high_watermark: log.high_watermark() })
}
