//! The part of the [points](::tier::point) that concerns single partitions: their cuts, and what a copy keeps for them.
//! The folder `points` has the rounds.

use std::ops::Range;
use std::sync::{Arc, Weak};

use ::tier::point::{self, CopyLimits, CutState};
use host::threads::Mutex;
use metadata::Image;
use protocol::PartitionId;
use protocol::messages::{TierCut, TierPointer};
use storage::Log;
use tasks::watch;
use tokio::sync::Notify;

use super::leader::Leader;
use super::status::Progress;
use crate::node::hold::TimedGate;
use crate::partitions::tier::{Tier, tier_epochs};
use crate::partitions::{Partition, ServedPartitions};

/// How a round reaches the rest of a broker.
pub(crate) struct RoundSignals {
    /// Closed while the store lacks records of the cuts.
    pub(crate) deletions: TimedGate,
    /// Each change lets the group coordinators store their offsets.
    pub(crate) offsets_due: watch::Sender<i64>,
}

impl Default for RoundSignals {
    fn default() -> RoundSignals {
        RoundSignals { deletions: TimedGate::default(), offsets_due: watch::channel(0).0 }
    }
}

/// What the leader of a partition knows about the points.
#[derive(Default)]
pub(super) struct PointProgress {
    /// The partition's offsets in the newest point. A new leader assumes the lowest.
    offsets: Range<i64>,
    /// The uptime of that point, or of the start of the term, in milliseconds.
    pub(super) since_ms: i64,
    pub(super) limits: CopyLimits,
    /// Ends the pause of the tail backups.
    pub(super) needs_tail_backup: Arc<Notify>,
    /// Ends the pause of the retention.
    pub(super) has_new_start: Arc<Notify>,
}

/// The cut of a led partition during a round.
pub(crate) struct LedCut {
    pub(crate) cut: TierCut,
    pub(crate) leader_epoch: i32,
    /// A round that never ends must not keep a deleted log.
    log: Weak<Log>,
    truncation_count: u64,
    has_asked_for_tail_backup: bool,
}

impl LedCut {
    /// Waits for neither the disk nor the store.
    pub(crate) fn read(image: &Image, led: &Partition) -> LedCut {
        let log = &led.log;
        let partition = log.id().partition;
        let pointer = image.tiers.pointer(led.topic_id, partition);

        // Keep this order. Each transaction that begins below the stable offset must end below the end offset.
        let truncation_count = log.truncation_count();
        let stable_offset = log.last_stable_offset();
        let end_offset = log.log_end_offset();

        // A former leader can have raised the start of the copy beyond the start of this log.
        let start_offset = led.log_start_offset().max(pointer.map_or(0, |it| it.start)).min(end_offset);
        let objects_end = pointer.map_or(0, |it| it.end);
        let epochs = point::epochs_of_cut(tier_epochs(&log.epochs()), objects_end, end_offset, led.leader_epoch);
        LedCut {
            cut: TierCut { topic_id: led.topic_id, partition, start_offset, stable_offset, end_offset, epochs },
            leader_epoch: led.leader_epoch,
            log: Arc::downgrade(log),
            truncation_count,
            has_asked_for_tail_backup: false,
        }
    }

    /// Asks for a tail backup as soon as the records are committed.
    /// The log of a coordinator has no copy, so its commit is enough.
    pub(crate) fn advance(&mut self, image: &Image, served: &ServedPartitions, tier: &Tier) -> CutState {
        let Some(led) = served.get(self.cut.topic_id, self.cut.partition) else { return CutState::Lost };
        let state = if led.log.high_watermark() < self.cut.end_offset {
            CutState::Waiting
        } else if image.tiers.generation(led.topic_id).is_none() {
            CutState::Stored
        } else {
            self.check_copy(tier)
        };

        // This comes last. After a truncation, other records can have reached the same offsets.
        let is_same_log = std::ptr::eq(self.log.as_ptr(), Arc::as_ptr(&led.log))
            && led.leader_epoch == self.leader_epoch
            && led.log.truncation_count() == self.truncation_count;
        if is_same_log { state } else { CutState::Lost }
    }

    fn check_copy(&mut self, tier: &Tier) -> CutState {
        let Some(progress) = self.progress(tier) else { return CutState::Waiting };
        let progress = progress.lock();
        let coverage = progress.coverage.filter(|(term, _)| term.leader_epoch == self.leader_epoch);
        let state = progress.point.limits.state_of(&self.cut, coverage.map(|(_, it)| it.end_offset));
        if state == CutState::Waiting && !self.has_asked_for_tail_backup {
            self.has_asked_for_tail_backup = true;
            progress.point.needs_tail_backup.notify_one();
        }
        state
    }

    /// Tells the leader that the newest point has this cut.
    pub(crate) fn note_stored(&self, tier: &Tier, uptime_ms: i64) {
        let Some(progress) = self.progress(tier) else { return };
        let mut progress = progress.lock();
        let offsets = self.cut.start_offset..self.cut.end_offset;
        if offsets.start != progress.point.offsets.start {
            progress.point.has_new_start.notify_one();
        }
        if offsets != progress.point.offsets {
            progress.has_work.notify_one();
        }
        progress.point.offsets = offsets;
        progress.point.since_ms = uptime_ms;
    }

    fn progress(&self, tier: &Tier) -> Option<Arc<Mutex<Progress>>> {
        tier.leaders.progress.lock().get(&PartitionId::new(self.cut.topic_id, self.cut.partition)).cloned()
    }
}

impl Leader {
    /// Returns the offsets in the newest point, which the copy must keep. `None` if the copy waits for no point.
    pub(super) fn offsets_in_point(&self) -> Option<Range<i64>> {
        let published = self.node.published();
        let image = &published.image;
        let PartitionId { topic_id, partition: number } = self.term.id;
        if !point::are_taken(image) || !point::covers(image, image.topics.by_id(topic_id)?, number) {
            return None;
        }
        // The next point needs the tail backups, and they need the full copy.
        if self.term.is_backup && self.awaits_copy() {
            return None;
        }

        let wait_max_ms = point::wait_max_ms(self.node.config().tier.backup_interval_ms.cast_signed());
        let uptime_ms = self.node.host.clock.uptime_ms();
        let progress = self.progress.lock();
        (uptime_ms - progress.point.since_ms < wait_max_ms).then(|| progress.point.offsets.clone())
    }

    /// Whether a tier's next upload would drop records of the newest point.
    ///
    /// If the log's start has passed all objects, the next object replaces them and their tail backups.
    pub(super) fn upload_awaits_point(&self, pointer: &TierPointer) -> bool {
        pointer.start >= pointer.end
            && self.offsets_in_point().is_some_and(|kept| !kept.is_empty() && kept.start < pointer.start)
    }

    /// Returns the offset below which the store may drop records, if the log starts at `start`.
    pub(super) fn droppable_below(&self, start: i64) -> i64 {
        self.offsets_in_point().map_or(start, |kept| start.min(kept.start))
    }
}
