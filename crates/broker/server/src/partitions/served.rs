//! The partitions that this broker leads or follows, and their logs.

use std::ops::{DerefMut, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use bytes::BytesMut;
use host::HashMap;
use host::threads::{Mutex, RwLock};
use metadata::Image;
use protocol::messages::TierPointer;
use protocol::records::SchemaCheck;
use protocol::{ErrorCode, PartitionId, Uuid};
use replica::Replica;
use storage::{
    AbortedTransaction, AppendError, AppendInfo, AppendResult, Log, LogDir, LogSlice, ReadLimit, ReadRequest,
};
use tier::Folder;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::log_dirs::acknowledgements::Acknowledgements;
use crate::meters::{PartitionCounts, PartitionMeter};
use crate::node::hold::HoldPass;
use crate::partitions::replication::LocalReplica;

/// A partition that this broker leads or follows.
#[derive(Clone)]
pub(crate) struct Partition {
    /// A follower serves only the fetches of consumers (KIP-392). False on a witness, which serves no client.
    pub(crate) leads: bool,
    /// From the metadata. The log lacks this id if its `partition.metadata` is missing.
    pub(crate) topic_id: Uuid,
    pub(crate) log: Arc<Log>,
    /// The log directory that contains the log.
    pub(crate) log_dir: Arc<LogDir>,
    /// The requests that wait for the journal of this directory.
    pub(crate) acknowledgements: Arc<Acknowledgements>,
    pub(crate) leader_epoch: i32,
    /// The uptime at which this broker has taken its role in the leader epoch, with this log.
    pub(crate) role_began_ms: i64,
    /// `None` if the partition has a single replica.
    pub(crate) replica: Option<Arc<LocalReplica>>,
    /// The number of in-sync replicas, including this one.
    pub(crate) in_sync: usize,
    /// `min.insync.replicas`.
    pub(crate) in_sync_min: usize,
    /// `yeoul.key.schema.validation`.
    pub(crate) key_validation: Option<config::SubjectStrategy>,
    /// `yeoul.value.schema.validation`.
    pub(crate) value_validation: Option<config::SubjectStrategy>,
    /// `yeoul.put.enable`.
    pub(crate) has_puts: bool,
    /// Whether the topic has `yeoul.view.query`.
    pub(crate) is_view: bool,
    /// The counters of the partition.
    pub(crate) meter: Arc<PartitionMeter>,
    /// The offsets of the empty batches that a fetch has skipped last. The next fetch need not read them again.
    pub(crate) empty_run: Arc<Mutex<Range<i64>>>,
    /// Shared with the earlier entries of the partition, because requests hold them while local retention continues.
    pub(crate) tiered: Arc<ArcSwapOption<CommittedTier>>,
}

/// The committed state of a partition's tier.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CommittedTier {
    pub(crate) folder: Folder,
    pub(crate) pointer: TierPointer,
}

impl CommittedTier {
    /// Returns `None` until the first leader of a tiered partition has committed a pointer.
    pub(crate) fn in_image(image: &Image, cluster_id: &str, id: PartitionId) -> Option<CommittedTier> {
        let pointer = image.tiers.pointer(id.topic_id, id.partition)?.clone();
        let generation = image.tiers.generation(id.topic_id)?;
        Some(CommittedTier { folder: Folder::new(cluster_id, id.topic_id, generation, id.partition), pointer })
    }

    pub(crate) fn has_records(&self) -> bool {
        self.pointer.start < self.pointer.end
    }
}

/// Returns the number of in-sync replicas that acks=all requires: `min.insync.replicas`, but at most the number of
/// replicas.
pub(crate) fn in_sync_min(settings: &config::TopicConfig, known: &metadata::Partition) -> usize {
    let replicas = known.replicas.len().saturating_sub(known.incomplete_new_replicas());
    usize::try_from(settings.min_insync_replicas).unwrap_or(0).min(replicas)
}

/// Like [`in_sync_min`], but the brokers of one zone need a further member, however many of them are in sync.
pub(crate) fn in_sync_needed(
    cluster: &metadata::Cluster,
    settings: &config::TopicConfig,
    known: &metadata::Partition,
) -> usize {
    let minimum = in_sync_min(settings, known);
    let lacks_zone = minimum > 1 && cluster.copies_on_brokers(known) == 1;
    if lacks_zone { minimum.max(known.brokers_in_sync().count() + 1) } else { minimum }
}

/// The result of [`Partition::read`].
pub(crate) struct PartitionRead {
    pub(crate) slice: LogSlice,
    /// The aborted transactions of the batches. `None` unless the reader sees only committed records.
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
    /// `None` if the read has not needed the tier.
    pub(crate) tiered: Option<super::tier::TierUse>,
}

/// The turn of a request to append records to a log directory.
pub(crate) struct JournalTurn {
    pub(crate) log_dir: Arc<LogDir>,
    bytes: usize,
}

impl Drop for JournalTurn {
    fn drop(&mut self) {
        self.log_dir.journal().end_turn(self.bytes);
    }
}

#[expect(clippy::disallowed_methods, reason = "these methods demand the pass")]
impl Partition {
    /// [`Log::append_with_schemas`], for a write that has passed the hold of a restore point.
    pub(crate) fn append(
        &self,
        _: HoldPass,
        records: BytesMut,
        info: AppendInfo,
        schemas: Option<&mut SchemaCheck<'_>>,
    ) -> Result<AppendResult, AppendError> {
        self.log.append_with_schemas(records, info, schemas)
    }

    /// The same for [`Log::append_at`].
    pub(crate) fn append_at(
        &self,
        _: HoldPass,
        offset: i64,
        records: BytesMut,
        info: AppendInfo,
    ) -> Result<AppendResult, AppendError> {
        self.log.append_at(offset, records, info)
    }
}

impl Partition {
    /// Returns the newest pointer. It covers all records that local retention had deleted before this call.
    pub(crate) fn tier(&self) -> Option<Arc<CommittedTier>> {
        self.tiered.load_full()
    }

    /// Returns the log start offset that clients and followers see. The log itself knows only its first local offset.
    pub(crate) fn log_start_offset(&self) -> i64 {
        let local_start = self.log.local_log_start_offset();
        self.tiered.load().as_ref().map_or(local_start, |tiered| tiered.pointer.start)
    }

    /// Checks a request against the rules of the replication. A single replica passes all checks.
    pub(crate) fn check(&self, check: impl FnOnce(&Replica) -> Result<(), ErrorCode>) -> Result<(), ErrorCode> {
        self.replica.as_ref().map_or(Ok(()), |replica| replica.check(check))
    }

    /// Fails if the leader epoch has ended since the request found the partition.
    pub(crate) fn check_still_leads(&self) -> Result<(), ErrorCode> {
        self.check(|rules| rules.check_leader(Some(self.leader_epoch)).map_err(|_| ErrorCode::NotLeaderOrFollower))
    }

    /// Fails if the leader epoch has ended since the request found the partition, or if this follower is not in sync.
    pub(crate) fn check_readable(&self) -> Result<(), ErrorCode> {
        let is_readable = self.replica.as_ref().map_or(self.leads, |replica| replica.is_readable(self.leader_epoch));
        if is_readable { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Reads local records. Requests use `TierReader::read`. Waits for the disk if the offset [is cold](Log::is_cold).
    ///
    /// # Errors
    /// The error of [`check_readable`](Partition::check_readable), or else that of the log.
    pub(super) fn read(&self, request: ReadRequest) -> Result<PartitionRead, ErrorCode> {
        let read = match request.up_to {
            ReadLimit::LastStable => self.log.read_with_aborted(request).map(|(slice, aborted)| (slice, Some(aborted))),
            _ => self.log.read(request).map(|slice| (slice, None)),
        };
        // Check after the read, because a truncation by the next leader can overtake it.
        self.check_readable()?;
        read.map(|(slice, aborted)| PartitionRead { slice, aborted, tiered: None }).map_err(|error| error.code())
    }

    /// Waits until the log accepts `bytes` again. Returns `None` if it was moving to another log directory.
    pub(crate) async fn await_turn(&self, bytes: usize) -> Option<JournalTurn> {
        let moved = Arc::new(Notify::new());
        let notice = Arc::clone(&moved);
        // Watch before the check, so that the end of the move cannot fall between the two.
        let _watch = self.log.watch(Arc::new(move || notice.notify_one()));
        if self.log.is_frozen() {
            moved.notified().await;
            return None;
        }

        let (sender, begun) = oneshot::channel();
        let log_dir = Arc::clone(&self.log_dir);
        // If the request has timed out already, this ends the turn.
        let begin = move || drop(sender.send(JournalTurn { log_dir, bytes }));
        self.log_dir.journal().wait_for_turn(bytes, Box::new(begin));
        begun.await.ok()
    }

    /// Whether acks=all requests are accepted.
    pub(crate) fn has_enough_in_sync(&self) -> bool {
        self.in_sync >= self.in_sync_min
    }

    /// Returns the counts since this broker began to serve the partition.
    pub(crate) fn counts(&self) -> PartitionCounts {
        self.meter.read(&self.log)
    }

    /// Like [`check_leader_epoch`](Partition::check_leader_epoch), but only -1 means no epoch.
    /// Lower numbers count as an old epoch.
    pub(crate) fn check_claimed_epoch(&self, claimed: i32) -> Result<(), ErrorCode> {
        if claimed < -1 { Err(ErrorCode::FencedLeaderEpoch) } else { self.check_leader_epoch(claimed) }
    }

    /// Compares the client's leader epoch with the current one (KIP-320).
    /// Negative numbers mean that the client sent no epoch.
    pub(crate) fn check_leader_epoch(&self, claimed: i32) -> Result<(), ErrorCode> {
        match claimed {
            ..0 => Ok(()),
            older if older < self.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            newer if newer > self.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }
}

type Topics = HashMap<Uuid, Vec<Option<Arc<Partition>>>>;

/// The partitions by topic and number. The lock for reading is never held during disk access.
///
/// A change of an entry wakes the watchers of its log, because a fetch session does not look up its parked partitions.
#[derive(Default)]
pub(crate) struct ServedPartitions {
    topics: RwLock<Topics>,
    generation: AtomicU64,
    /// The counts of partitions that this broker no longer serves, so that the broker's totals never decrease.
    past: Mutex<PartitionCounts>,
    pub(crate) isr_changes: IsrChanges,
}

/// Counts the changes of in-sync replicas during leaderships of this broker.
#[derive(Default)]
pub(crate) struct IsrChanges {
    pub(crate) shrinks: AtomicU64,
    pub(crate) expands: AtomicU64,
}

impl IsrChanges {
    fn note(&self, before: &Partition, after: &Partition) {
        self.shrinks.fetch_add((after.in_sync < before.in_sync).into(), Ordering::Relaxed);
        self.expands.fetch_add((after.in_sync > before.in_sync).into(), Ordering::Relaxed);
    }
}

impl ServedPartitions {
    /// Returns a number that rises with each change. The result of a later lookup is current until then.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    fn change(&self) -> impl DerefMut<Target = Topics> {
        let topics = self.topics.write();
        self.generation.fetch_add(1, Ordering::AcqRel);
        topics
    }

    /// Returns a partition that this broker leads.
    pub(crate) fn get(&self, topic_id: Uuid, number: i32) -> Option<Arc<Partition>> {
        self.in_any_role(topic_id, number).filter(|partition| partition.leads)
    }

    /// Looks up a partition again. Returns `None` if this broker no longer leads it.
    pub(crate) fn current(&self, earlier: &Partition) -> Option<Arc<Partition>> {
        self.get(earlier.topic_id, earlier.log.id().partition)
    }

    pub(crate) fn in_any_role(&self, topic_id: Uuid, number: i32) -> Option<Arc<Partition>> {
        let topics = self.topics.read();
        topics.get(&topic_id)?.get(usize::try_from(number).ok()?)?.clone()
    }

    /// Waits until all in-sync followers have the records below `end_offset`. The leader must have flushed them.
    pub(crate) async fn committed(&self, led: &Partition, end_offset: i64, deadline: Instant) -> Result<(), ErrorCode> {
        match self.replica_of(led)? {
            Some(replica) => replica.committed(led.leader_epoch, end_offset, deadline).await,
            None => Ok(()),
        }
    }

    /// A reassignment can add followers to a single replica during a flush.
    /// They can join the ISR and lead without the flushed records.
    fn replica_of(&self, led: &Partition) -> Result<Option<Arc<LocalReplica>>, ErrorCode> {
        if led.replica.is_some() {
            return Ok(led.replica.clone());
        }
        match self.current(led) {
            Some(current) if current.leader_epoch == led.leader_epoch => Ok(current.replica.clone()),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    pub(crate) fn put(&self, topic_id: Uuid, number: i32, partition: Arc<Partition>) {
        let Ok(index) = usize::try_from(number) else { return };
        let mut topics = self.change();
        let topic = topics.entry(topic_id).or_default();
        if topic.len() <= index {
            topic.resize(index + 1, None);
        }

        let Some(before) = topic[index].replace(Arc::clone(&partition)) else { return };
        drop(topics);
        if before.leads && partition.leads {
            self.isr_changes.note(&before, &partition);
        }
        before.log.wake_watchers();
    }

    /// Rejects the requests that need the leader from now on.
    pub(crate) fn stop_leading(&self, topic_id: Uuid, number: i32) {
        if let Some(led) = self.get(topic_id, number) {
            self.put(topic_id, number, Arc::new(Partition { leads: false, ..Partition::clone(&led) }));
        }
    }

    pub(crate) fn remove(&self, topic_id: Uuid, number: i32) {
        let Ok(index) = usize::try_from(number) else { return };
        let mut topics = self.change();
        let Some(removed) = topics.get_mut(&topic_id).and_then(|topic| topic.get_mut(index)?.take()) else { return };
        self.keep_counts([&*removed]);
        drop(topics);
        removed.log.wake_watchers();
    }

    fn keep_counts<'a>(&self, partitions: impl IntoIterator<Item = &'a Partition>) {
        let mut past = self.past.lock();
        for partition in partitions {
            *past += partition.counts();
        }
    }

    /// Returns the meter of a partition. The meter is kept while this broker serves the partition.
    pub(crate) fn meter(&self, topic_id: Uuid, number: i32) -> Arc<PartitionMeter> {
        self.in_any_role(topic_id, number).map_or_else(Arc::default, |known| Arc::clone(&known.meter))
    }

    /// Returns all partitions, in no particular order.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.topics.read().values().flatten().flatten().cloned().collect()
    }

    /// Returns the ids of the topics with a partition on this broker.
    pub(crate) fn topic_ids(&self) -> Vec<Uuid> {
        self.topics.read().keys().copied().collect()
    }

    /// Returns the partitions of a topic, ordered by number.
    pub(crate) fn of_topic(&self, topic_id: Uuid) -> Vec<Arc<Partition>> {
        self.topics.read().get(&topic_id).map(|topic| topic.iter().flatten().cloned().collect()).unwrap_or_default()
    }

    /// Returns all partitions, and the counts of the partitions that this broker no longer serves.
    pub(crate) fn all_and_past(&self) -> (Vec<Arc<Partition>>, PartitionCounts) {
        let topics = self.topics.read();
        let all = topics.values().flatten().flatten().cloned().collect();
        (all, *self.past.lock())
    }

    /// Removes and returns the partitions whose logs are in this directory.
    pub(crate) fn remove_in(&self, log_dir: &Arc<LogDir>) -> Vec<Arc<Partition>> {
        let mut topics = self.change();
        let slots = topics.values_mut().flatten();
        let is_there = |slot: &&mut Option<Arc<Partition>>| {
            slot.as_ref().is_some_and(|partition| Arc::ptr_eq(&partition.log_dir, log_dir))
        };
        let removed: Vec<_> = slots.filter(is_there).filter_map(Option::take).collect();
        drop(topics);
        self.keep_counts(removed.iter().map(|partition| &**partition));
        for partition in removed.iter() {
            partition.log.wake_watchers();
        }
        removed
    }

    /// Frees the entry of a topic whose partitions were removed.
    pub(crate) fn remove_topic(&self, topic_id: Uuid) {
        self.change().remove(&topic_id);
    }

    pub(crate) fn clear(&self) {
        self.change().clear();
    }
}
