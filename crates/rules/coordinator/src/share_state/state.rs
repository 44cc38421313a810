//! The share coordinator as a replicated state: applies records, and keeps its log short.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use config::ShareTopic;
use coordinator_runtime::{Decision, Now, ReplicatedState, Token};
use metadata::Image;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use protocol::{EncodeError, ErrorCode, Uuid};
use rpds::RedBlackTreeMapSync;

use super::batches::{complete_below, merge};
use super::{Change, Operation, Outcome, Prune, Record, Reply, Request, SharePartitionKey, Snapshot, Update};
use crate::log::fill_batches;
use crate::state::of_append;

/// The share partitions of one partition of `__share_group_state`. Change the public fields with
/// [`configure`](coordinator_runtime::Runtime::configure). A clone takes constant time, for the restore points.
#[derive(Clone, Debug)]
pub struct ShareCoordinatorState {
    /// The settings.
    pub settings: ShareTopic,
    /// `max.message.bytes` of the topic. It limits the batches of a share partition.
    pub batch_bytes_max: usize,
    /// The metadata that decides which partitions exist.
    pub image: Arc<Image>,
    pub(super) partitions: RedBlackTreeMapSync<SharePartitionKey, Arc<SharePartition>>,
    /// The offset of the next record. The log has no gaps, so counting is exact.
    /// A skipped record can only make it too low.
    pub(super) next_offset: i64,
}

/// The state of a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SharePartition {
    /// The last snapshot with all later updates.
    pub(super) current: Snapshot,
    /// The highest leader epoch so far. An initialization resets only the epoch in `current`.
    pub(super) fencing_leader_epoch: i32,
    pub(super) snapshot_offset: i64,
    pub(super) updates_since_snapshot: i32,
}

/// The part of the state that a record overwrites.
#[derive(Debug)]
pub struct SavedPartition {
    key: SharePartitionKey,
    partition: Option<Arc<SharePartition>>,
    next_offset: i64,
}

/// The timers of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The next snapshots of the share partitions that keep old records alive.
    ColdSnapshots,
    /// The next deletion of replaced records.
    Prune,
}

impl SharePartition {
    fn with_update(&self, update: &Update) -> SharePartition {
        SharePartition {
            current: self.current.with_update(update),
            fencing_leader_epoch: self.fencing_leader_epoch.max(update.leader_epoch),
            snapshot_offset: self.snapshot_offset,
            updates_since_snapshot: self.updates_since_snapshot.saturating_add(1),
        }
    }
}

impl Snapshot {
    /// Older versions of Kafka write -1 for a field that does not change.
    pub(super) fn with_update(&self, update: &Update) -> Snapshot {
        let stored = &self.progress;
        let start_offset = if update.start_offset == -1 { stored.start_offset } else { update.start_offset };
        let progress = Update {
            snapshot_epoch: stored.snapshot_epoch,
            leader_epoch: if update.leader_epoch == -1 { stored.leader_epoch } else { update.leader_epoch },
            writer_epoch: update.writer_epoch,
            start_offset,
            delivery_complete_count: update.delivery_complete_count,
            batches: merge(&stored.batches, &update.batches, start_offset),
        };
        Snapshot { progress, ..*self }
    }

    /// Returns the record that stores this state again.
    pub(super) fn rewritten(mut self, now_ms: i64) -> Change {
        self.progress.snapshot_epoch = self.progress.snapshot_epoch.wrapping_add(1);
        Change::Snapshot(Snapshot { write_timestamp_ms: now_ms, ..self })
    }
}

impl ShareCoordinatorState {
    /// Creates the state of an empty log, without topics.
    pub fn new(settings: ShareTopic) -> Self {
        let (image, partitions) = Default::default();
        ShareCoordinatorState { settings, batch_bytes_max: usize::MAX, image, partitions, next_offset: 0 }
    }

    /// Returns the offset at which each share partition can start anew, if it has started. The stored start offset is
    /// one acknowledgement behind.
    pub fn start_offsets(&self) -> impl Iterator<Item = (&SharePartitionKey, i64)> {
        let all = self.partitions.iter().map(|(key, partition)| (key, &partition.current.progress));
        let started = all.filter(|(_, progress)| progress.start_offset >= 0);
        started.map(|(key, progress)| (key, complete_below(&progress.batches, progress.start_offset)))
    }

    /// Builds the batches to append for an [`Effect::Append`](coordinator_runtime::Effect::Append). `now_ms` is the
    /// time in milliseconds since 1970.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`] if a group id has more than 32,767 bytes. There is no batch for the other records then.
    pub fn encode(&self, records: &[Record], now_ms: i64) -> Result<Vec<Bytes>, EncodeError> {
        let codec = u8::try_from(self.settings.compression_id).ok().and_then(Compression::from_id);
        let new_builder = || BatchBuilder::new(0, codec.unwrap_or(Compression::None));
        fill_batches(records.iter().map(Record::encode), now_ms, self.batch_bytes_max, new_builder)
    }

    /// Returns the offset of the first record that a load needs.
    /// The last record always stays, because a load counts from its offset.
    fn needed_offset(&self) -> i64 {
        self.partitions.values().map(|partition| partition.snapshot_offset).min().unwrap_or(self.next_offset - 1)
    }

    /// Writes the old snapshots again, so that the records behind them can be deleted.
    /// Rests while the log contains nothing else.
    fn snapshot_cold(&self, now: Now, decision: &mut Decision<Self>) {
        if usize::try_from(self.next_offset - self.needed_offset()) == Ok(self.partitions.size()) {
            return;
        }

        let interval_ms = self.settings.cold_snapshot_interval_ms.unsigned_abs();
        for (key, partition) in &self.partitions {
            if now.wall_ms.abs_diff(partition.current.write_timestamp_ms) >= interval_ms {
                decision.append(Record::new(key, partition.current.clone().rewritten(now.wall_ms)));
            }
        }
    }

    /// The start offsets in a topic with a kept copy stay until the copy has them, or ends.
    fn remove_deleted_topics(&self, is_deleted: impl Fn(Uuid) -> bool, decision: &mut Decision<Self>) {
        let kept = BTreeSet::from_iter(self.image.deleted_with_copy().map(|it| it.topic_id));
        self.remove_topics(|id| is_deleted(id) && !kept.contains(&id), decision);
    }

    fn remove_topics(&self, is_deleted: impl Fn(Uuid) -> bool, decision: &mut Decision<Self>) {
        for key in self.partitions.keys().filter(|key| is_deleted(key.topic_id)) {
            decision.append(Record::new(key, Change::Tombstone));
        }
    }

    fn schedule(&self, timer: Timer, now: Now, decision: &mut Decision<Self>) {
        let interval_ms = match timer {
            Timer::ColdSnapshots => self.settings.cold_snapshot_interval_ms,
            Timer::Prune => self.settings.prune_interval_ms,
        };
        decision.set_timer(timer, now.uptime_ms.saturating_add(interval_ms));
    }

    fn store(&mut self, key: &SharePartitionKey, partition: Option<Arc<SharePartition>>) {
        if let Some(partition) = partition {
            self.partitions.insert_mut(key.clone(), partition);
        } else {
            self.partitions.remove_mut(key);
        }
    }
}

impl ReplicatedState for ShareCoordinatorState {
    type Record = Record;
    type Request = Request;
    type Reply = Reply;
    type Message = Prune;
    type Inverse = SavedPartition;
    type Timer = Timer;
    type Live = ();

    fn apply(&mut self, Record { key, change, batch_offset }: &Record) {
        let offset = self.next_offset.max(batch_offset.unwrap_or(0));
        self.next_offset = offset.saturating_add(1);

        // A pruned log can start with updates whose snapshot is gone.
        // A later snapshot or tombstone replaces their result.
        let absent = SharePartition { snapshot_offset: offset, ..SharePartition::default() };
        let before = self.partitions.get(key).map_or(&absent, Arc::as_ref);
        let after = match change {
            Change::Snapshot(snapshot) => Some(SharePartition {
                current: snapshot.clone(),
                fencing_leader_epoch: before.fencing_leader_epoch.max(snapshot.progress.leader_epoch),
                ..absent
            }),
            Change::Update(update) => Some(before.with_update(update)),
            Change::Tombstone => None,
        };
        self.store(key, after.map(Arc::new));
    }

    fn inverse(&self, Record { key, .. }: &Record) -> SavedPartition {
        SavedPartition { key: key.clone(), partition: self.partitions.get(key).cloned(), next_offset: self.next_offset }
    }

    fn revert(&mut self, saved: &SavedPartition) {
        self.store(&saved.key, saved.partition.clone());
        self.next_offset = saved.next_offset;
    }

    fn lead(&self, now: Now, decision: &mut Decision<Self>) {
        self.schedule(Timer::ColdSnapshots, now, decision);
        self.schedule(Timer::Prune, now, decision);
    }

    fn decide(&self, (): &mut (), now: Now, token: Token, request: Request, decision: &mut Decision<Self>) {
        let result = match request {
            Request::Partition(key, operation) => match self.execute(&key, operation, now.wall_ms) {
                Ok((outcome, change)) => {
                    if let Some(change) = change {
                        decision.append(Record::new(&key, change));
                    }
                    Ok(outcome)
                }
                Err(error) => Err(error),
            },
            Request::TopicsDeleted(mut topic_ids) => {
                topic_ids.sort_unstable();
                self.remove_deleted_topics(|id| topic_ids.binary_search(&id).is_ok(), decision);
                Ok(Outcome::Done)
            }
            Request::StartOffsetsStored(mut topic_ids) => {
                topic_ids.sort_unstable();
                self.remove_topics(|id| topic_ids.binary_search(&id).is_ok(), decision);
                Ok(Outcome::Done)
            }
        };
        decision.reply(token, Reply::Decided(result));
    }

    fn is_read(request: &Request) -> bool {
        matches!(request, Request::Partition(_, Operation::Summarize { .. }))
    }

    fn read_stalled(committed: Option<&Self>, (): &(), request: &Request) -> Option<Reply> {
        let Request::Partition(key, Operation::Summarize { include_incomplete }) = request else { return None };
        Some(Reply::Decided(committed?.summarize(key, *include_incomplete)))
    }

    fn expire(&self, (): &mut (), now: Now, timer: Timer, decision: &mut Decision<Self>) {
        match timer {
            Timer::ColdSnapshots => self.snapshot_cold(now, decision),
            Timer::Prune => {
                // A topic can be deleted while this partition has no coordinator.
                self.remove_deleted_topics(|id| self.image.topics.by_id(id).is_none(), decision);
                decision.send(Prune { log_start_offset: self.needed_offset().max(0) });
            }
        }
        self.schedule(timer, now, decision);
    }

    fn refuse(&self, _: Request, error: ErrorCode) -> Reply {
        Reply::Failed(error)
    }

    fn fail(_: Reply, error: ErrorCode) -> Reply {
        Reply::Failed(of_append(error))
    }

    fn abandon((): (), _: ErrorCode) -> Vec<(Token, Reply)> {
        Vec::new()
    }
}
