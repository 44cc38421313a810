//! Applies committed metadata on this broker: settings, logs and coordinators.
//!
//! A separate thread applies the metadata, because creating and deleting logs blocks on the disk. Clients see a change
//! only after it has been applied.

mod roles;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use arc_swap::ArcSwap;
use config::{BrokerConfig, TopicConfig};
use controller::Assignment;
use diagnostics::{Fault, ReplicaFault};
use host::threads::{Mutex, Receiver, Sender};
use host::{Clock, HashMap};
use metadata::{ConfigResource, Delta, Index, LeaderRecovery, ResourceType, Topic};
use protocol::{PartitionId, TopicPartition, Uuid};
use quorum::{CommittedImage, MetadataListener};
use replica::WitnessPartition;
use storage::{AppendError, Log, LogConfig, LogDir, StorageError, TopicIdPartition};
use tasks::watch;
use text::shell_word;
use tier::start::ReplicaKind;
use tokio::sync::mpsc::UnboundedSender;

use crate::coordinators::groups::Groups;
use crate::coordinators::share::coordinators::ShareStates;
use crate::coordinators::shell::CoordinatedTopic;
use crate::coordinators::transactions::Transactions;
use crate::log_dirs::directories::{Directories, LogLocation, MissingRecords, OpenDirectory};
use crate::log_dirs::log_settings;
use crate::membership::{Incarnation, Membership, assignments, stored_epoch};
use crate::node::internal_topics::METADATA;
use crate::node::memory::Parallelism;
use crate::node::{Node, Retry, overrides_in, topic_settings};
use crate::partitions::erasures::Erasures;
use crate::partitions::replication::Replicas;
use crate::partitions::tier::start::{Starts, loader};
use crate::partitions::{Partitions, ServedPartitions, in_sync_min};
use crate::security::quotas::Quotas;

/// The delay before an unusable log is tried again.
const RETRY: Retry = Retry::after(Duration::from_secs(1));

/// An event for the publisher.
pub(crate) enum Update {
    /// A metadata image and its changes. No changes are given for the first image, which contains everything that was
    /// loaded.
    Metadata(Arc<CommittedImage>, Option<Delta>),
    /// A log directory went offline.
    Offline(Arc<LogDir>),
    /// Tiered partitions need another check.
    Tier,
}

/// Why the publisher stops waiting.
enum Wakeup {
    Update(Update),
    /// Unusable logs, strays or the stored epoch need another attempt.
    Retry,
    /// The queue is closed and empty.
    Closed,
}

/// The queue between the quorum and the publisher.
pub(crate) struct Queue(Mutex<Option<Sender<Update>>>);

impl Queue {
    pub(crate) fn new(sender: Sender<Update>) -> Queue {
        Queue(Mutex::new(Some(sender)))
    }

    fn send(&self, update: Update) {
        if let Some(sender) = &*self.0.lock() {
            // The publisher has ended if the broker is stopping.
            let _ = sender.send(update);
        }
    }

    /// Notifies the publisher when a log directory goes offline.
    pub(crate) fn watch(self: &Arc<Self>, dir: &Arc<LogDir>) {
        let queue = Arc::clone(self);
        let watched = Arc::downgrade(dir);
        let report = move |_| {
            if let Some(dir) = watched.upgrade() {
                queue.send(Update::Offline(dir));
            }
        };
        dir.when_offline(Box::new(report));
    }

    /// Passes the answers of the store to the publisher.
    pub(crate) fn watch_tier(self: &Arc<Self>, node: &Arc<Node>, partitions: &Partitions) {
        let queue = Arc::clone(self);
        loader::start(node, partitions, Box::new(move || queue.send(Update::Tier)));
    }

    /// Closes the queue. The publisher ends after the queued events.
    pub(crate) fn close(&self) {
        self.0.lock().take();
    }
}

impl MetadataListener for Queue {
    fn loaded(&self, image: &Arc<CommittedImage>) {
        self.send(Update::Metadata(Arc::clone(image), None));
    }

    fn committed(&self, image: &Arc<CommittedImage>, delta: Delta) {
        self.send(Update::Metadata(Arc::clone(image), Some(delta)));
    }
}

/// The thread that applies committed metadata.
pub(crate) struct Publisher {
    /// See [`decompressed_bytes`](crate::node::memory::decompressed_bytes).
    pub(crate) decompressed_bytes: RangeInclusive<usize>,
    pub(crate) parallelism: Parallelism,
    pub(crate) node_id: i32,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) incarnation: Incarnation,
    pub(crate) membership: Arc<Membership>,
    pub(crate) directories: Arc<Directories>,
    pub(crate) partitions: Arc<ServedPartitions>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) erasures: Arc<Erasures>,
    pub(crate) tier: Arc<crate::partitions::tier::Tier>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) share_states: Arc<ShareStates>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) config: Arc<ArcSwap<BrokerConfig>>,
    pub(crate) published: watch::Sender<Arc<CommittedImage>>,
    /// Sends the directories of replicas to the task that reports them to the controller.
    pub(crate) assigned: UnboundedSender<Assignment>,
    /// Partitions whose logs are unusable. They are retried.
    pub(crate) unusable: HashMap<PartitionId, Unusable>,
    /// Whether stray logs still need their new names. A full disk prevents the rename, so it is retried.
    pub(crate) has_strays: bool,
    /// The removed replicas whose logs could be neither opened nor renamed. They count as strays.
    pub(crate) removed_unopened: BTreeMap<PartitionId, TopicPartition>,
    pub(crate) cluster_id: String,
    pub(crate) starts: Starts,
}

/// A partition whose log is unusable.
pub(crate) struct Unusable {
    is_new: bool,
    reason: String,
    fault: ReplicaFault,
}

impl Publisher {
    /// Applies events until the queue is closed.
    pub(crate) fn run(mut self, updates: &Receiver<Update>) {
        let mut has_partitions = false;
        let mut retry_at = None;
        let mut lacks_epoch = false;
        loop {
            let faults = self.unusable.values().map(|unusable| unusable.fault.clone());
            self.replicas.faults.set_unusable(faults.collect());

            match self.next(updates, &mut retry_at, lacks_epoch) {
                Wakeup::Closed => return,
                Wakeup::Retry => {
                    lacks_epoch =
                        stored_epoch::update(&self.directories, self.incarnation, &self.published.get().image, true);
                    self.retry();
                }
                Wakeup::Update(Update::Offline(dir)) => self.remove_directory(&dir),
                Wakeup::Update(Update::Tier) => {
                    for id in self.starts.take_answers() {
                        self.resume_start(id, Ok(()));
                    }
                }
                Wakeup::Update(Update::Metadata(image, delta)) => {
                    lacks_epoch = stored_epoch::update(&self.directories, self.incarnation, &image.image, lacks_epoch);
                    self.apply_image(image, delta, &mut has_partitions);
                }
            }

            self.finish_starts();
        }
    }

    /// Waits for the next event, or for the time of a retry.
    fn next(&self, updates: &Receiver<Update>, retry_at: &mut Option<Duration>, lacks_epoch: bool) -> Wakeup {
        if self.unusable.is_empty() && !self.has_strays && !lacks_epoch {
            return updates.recv().map_or(Wakeup::Closed, Wakeup::Update);
        }

        // Frequent updates must not postpone the retry.
        let now = self.clock.monotonic();
        let wait = retry_at.get_or_insert(now + RETRY.pause()).saturating_sub(now);
        let received = if wait.is_zero() { Err(RecvTimeoutError::Timeout) } else { updates.recv_timeout(wait) };

        match received {
            Ok(update) => Wakeup::Update(update),
            Err(RecvTimeoutError::Timeout) => {
                *retry_at = None;
                Wakeup::Retry
            }
            Err(RecvTimeoutError::Disconnected) => Wakeup::Closed,
        }
    }

    /// Applies an image, and then shows it to the clients. `has_partitions` tells whether partitions are applied yet.
    fn apply_image(&mut self, image: Arc<CommittedImage>, delta: Option<Delta>, has_partitions: &mut bool) {
        if delta.as_ref().is_none_or(|delta| delta.quotas_changed) {
            self.quotas.apply(&image.image.quotas);
        }

        // The changes that a starting broker replays are not recent.
        let delta = if *has_partitions { delta } else { None };
        if *has_partitions {
            let before = self.published.get();
            let now_ms = self.clock.now_ms();
            self.groups.start_new_partitions(&before.image, &image.image, delta.as_ref(), now_ms);
        }

        // Older metadata contains the leaderships of the previous process, and may lack partitions that are on disk.
        *has_partitions |= self.incarnation.registration(&image.image).is_some();
        if *has_partitions {
            if delta.as_ref().is_none_or(|delta| delta.erasures_changed) {
                self.tier.forget_chunks();
                self.erasures.hide(&image.image, &self.directories);
            }
            self.tier.unclean_elections.note(&image.image);
        }

        // A coordinator that starts with this image must already know its topics.
        self.groups.set_image(&self.published.get().image, &image.image, delta.as_ref());
        self.share_states.set_image(&image.image);

        match delta {
            Some(delta) => self.publish(&image, &delta),
            None if *has_partitions => self.publish_all(&image),
            None => self.apply_broker_settings(&image),
        }
        self.published.send_replace(image);
    }

    /// Tries again to rename the strays, and to use the unusable logs.
    fn retry(&mut self) {
        let committed = self.published.get();
        if self.has_strays {
            self.rename_strays(&committed);
        }

        let unusable: Vec<_> = self.unusable.iter().map(|(key, unusable)| (*key, unusable.is_new)).collect();
        for (id, is_new) in unusable {
            match committed.image.topics.by_id(id.topic_id) {
                Some(topic) => self.apply_partitions(&committed, topic, &BTreeSet::from([id.partition]), is_new),
                None => drop(self.unusable.remove(&id)),
            }
        }
    }

    /// Executes the planned truncations. The answers stay until then, because the next check of these logs needs them.
    fn finish_starts(&mut self) {
        while let Some(results) = self.starts.truncate_logs_fully() {
            for (id, result) in results {
                self.resume_start(id, result);
            }
        }
        self.starts.release_answers();
    }

    /// Applies a partition again, after the work for which its replica has waited.
    fn resume_start(&mut self, id: PartitionId, awaited: Result<(), AppendError>) {
        let committed = self.published.get();
        let Some(topic) = committed.image.topics.by_id(id.topic_id) else { return };

        match awaited {
            Ok(()) => self.apply_partitions(&committed, topic, &BTreeSet::from([id.partition]), false),
            Err(error) => self.note_unusable(topic, id.partition, false, &error),
        }
    }

    /// Stops serving all partitions in a log directory.
    fn remove_directory(&mut self, dir: &Arc<LogDir>) {
        for partition in self.partitions.remove_in(dir) {
            self.resign(&partition.log.id().topic, partition.log.id().partition);
        }
        self.replicas.remove_in(dir);
        assignments::report_failure(&self.membership, &self.directories);
    }

    /// Applies the metadata that was loaded at startup, or from the snapshot of a controller.
    fn publish_all(&mut self, committed: &CommittedImage) {
        let before = self.published.get();
        let deleted = before.image.topics.iter().filter(|topic| committed.image.topics.by_id(topic.id).is_none());
        let deleted_topics = deleted.map(|topic| (topic.id, Arc::clone(topic))).collect();
        let logs = self.remove_topics(&Delta { deleted_topics, ..Delta::default() });

        // Controllers that were all formatted again know neither this process nor its topics.
        // Nobody has deleted these, so they become strays.
        let epoch_in = |image| self.incarnation.registration(image).map(|known| known.broker_epoch);
        if epoch_in(&before.image).is_none_or(|epoch| epoch_in(&committed.image) == Some(epoch)) {
            self.delete_logs(&logs);
        }

        self.rename_strays(committed);
        self.apply_broker_settings(committed);
        self.apply_local_topics(committed);
    }

    fn publish(&mut self, committed: &CommittedImage, delta: &Delta) {
        self.update_broker_settings(committed, delta);
        if delta.features_changed {
            self.transactions.apply_settings(&self.config.load(), &committed.image);
        }

        let logs = self.remove_topics(delta);
        self.delete_logs(&logs);

        for (changed, may_be_new) in [(&delta.changed_partitions, true), (&delta.tiers_changed, false)] {
            for (topic_id, numbers) in changed {
                if let Some(topic) = committed.image.topics.by_id(*topic_id) {
                    self.apply_partitions(committed, topic, numbers, may_be_new);
                }
            }
        }
        self.replicas.brokers_changed(&committed.image, &delta.changed_brokers);

        // A single witness belongs to all partitions, and the feature changes when the last or the second one leaves.
        // Each registration can change how several witnesses share the partitions.
        let cluster = &committed.image.cluster;
        let affects_witness = |id: &i32| cluster.is_witness(*id) || cluster.witnesses().len() > 1;
        if delta.features_changed || delta.changed_brokers.iter().any(affects_witness) {
            self.apply_local_topics(committed);
        }

        for resource in &delta.changed_configs {
            if resource.resource_type == ResourceType::TOPIC
                && let Some(topic) = committed.image.topics.by_name(&resource.name)
            {
                self.apply_topic(committed, topic);
            }
        }
    }

    fn update_broker_settings(&mut self, committed: &CommittedImage, delta: &Delta) {
        let own = ConfigResource::broker(self.node_id);
        let all = ConfigResource::all_brokers();
        if !delta.changed_configs.contains(&own) && !delta.changed_configs.contains(&all) {
            return;
        }
        self.apply_broker_settings(committed);
        self.apply_local_topics(committed);
    }

    fn apply_broker_settings(&self, committed: &CommittedImage) {
        let of = |resource| overrides_in(committed, &resource);
        let own = of(ConfigResource::broker(self.node_id));
        let all = of(ConfigResource::all_brokers());
        self.config.store(Arc::new(self.config.load().with_dynamic(&all, &own)));
        self.transactions.apply_settings(&self.config.load(), &committed.image);
        self.groups.configure(|state| state.reconfigure(&self.config.load()));
    }

    /// Applies the partitions that this broker has or should have, and the topics of the coordinators.
    /// Skips the rest of a large cluster.
    fn apply_local_topics(&mut self, committed: &CommittedImage) {
        let topics = &committed.image.topics;
        if self.config.load().node.roles.witness {
            return topics.iter().for_each(|topic| self.apply_topic(committed, topic));
        }

        let ids: Vec<_> = self.directories.online().flat_map(|opened| opened.dir.stored_ids()).collect();
        let stored = ids.iter().map(|id| (&*id.topic, id.partition));
        let assigned = topics.indexed(Index::Broker(self.node_id)).map(|(topic, number, _)| (&*topic.name, number));
        let mut local = BTreeMap::from(self.coordinated_topics().map(|topic| (topic.name(), BTreeSet::new())));
        for (name, number) in stored.chain(assigned) {
            local.entry(name).or_default().insert(number);
        }

        for (name, numbers) in local {
            if let Some(topic) = &topics.by_name(name) {
                self.apply_partitions(committed, topic, &numbers, false);
            }
        }
    }

    fn apply_topic(&mut self, committed: &CommittedImage, topic: &Topic) {
        let numbers = topic.partitions().map(|(number, _)| number).collect();
        self.apply_partitions(committed, topic, &numbers, false);
    }

    /// Stops serving the deleted topics, and returns their logs.
    fn remove_topics(&mut self, delta: &Delta) -> Vec<Arc<Log>> {
        let mut deleted = Vec::new();
        for topic in delta.deleted_topics.values() {
            for (number, _) in topic.partitions() {
                deleted.extend(self.remove_replica(topic, number));
            }
            self.partitions.remove_topic(topic.id);
            self.directories.forget_preferences(&topic.name);
        }

        let names: Vec<String> = delta.deleted_topics.values().map(|topic| topic.name.to_string()).collect();
        if !names.is_empty() {
            self.groups.topics_deleted(&names);
            self.share_states.topics_deleted(delta.deleted_topics.keys().copied().collect());
        }
        deleted
    }

    /// Ends the role of a replica that this broker no longer has, and deletes its copies. Returns the logs to delete:
    /// a crash at the end of a move leaves one in each of two directories.
    fn remove_replica(&mut self, topic: &Topic, number: i32) -> Vec<Arc<Log>> {
        self.unusable.remove(&PartitionId::new(topic.id, number));
        self.starts.forget(PartitionId::new(topic.id, number));
        let name = TopicPartition::new(Arc::clone(&topic.name), number);

        // The role ends first, because the disk of a copy can be slow.
        self.end_role(topic, number);
        self.delete_copies(&name, topic.id);

        for opened in self.directories.online().filter(|opened| opened.dir.is_unopened(&name)) {
            if let Err(error) = opened.dir.rename_strays(std::slice::from_ref(&name)) {
                tracing::error!(%error, "cannot set the damaged log of a removed replica aside; retrying every second");
                self.removed_unopened.insert(PartitionId::new(topic.id, number), name.clone());
                self.has_strays = true;
            }
        }

        let stored = self.directories.online().filter_map(|opened| opened.dir.log(&name));
        // A power failure can take the topic id of a new log.
        let is_unused = |log: &Log| log.id().topic_id.is_zero() && log.size_bytes() == 0;
        stored.filter(|log| log.id().topic_id == topic.id || is_unused(log)).collect()
    }

    /// The logs of a directory share a flush.
    fn delete_logs(&self, logs: &[Arc<Log>]) {
        for OpenDirectory { dir, .. } in self.directories.online() {
            let inside = logs.iter().filter(|log| log.dir().parent() == Some(dir.path()));
            let partitions: Vec<_> = inside.map(|log| log.id().topic_partition()).collect();
            if !partitions.is_empty()
                && let Err(error) = dir.delete_logs(&partitions)
            {
                tracing::error!(%error, "cannot delete the logs of deleted topics");
            }
        }
    }

    /// Deletes the unfinished copies of a log. If this fails, the thread that moves the replica tries again.
    fn delete_copies(&self, partition: &TopicPartition, topic_id: Uuid) {
        for OpenDirectory { dir, .. } in self.directories.online() {
            if dir.future_log(partition).is_some_and(|copy| copy.id().topic_id == topic_id)
                && let Err(error) = dir.delete_future_log(partition)
            {
                tracing::warn!(%partition, %error, "cannot delete the copy of a removed replica");
            }
        }
    }

    /// `may_be_new` allows partitions at epoch 0 to be new.
    /// The logs of new partitions do not exist in any directory yet.
    fn apply_partitions(
        &mut self,
        committed: &CommittedImage,
        topic: &Topic,
        numbers: &BTreeSet<i32>,
        may_be_new: bool,
    ) {
        let settings = topic_settings(committed, &self.config.load(), &topic.name);
        if let Some(coordinators) = self.coordinators_of(&topic.name) {
            coordinators.set_partition_count(i32::try_from(topic.partition_count()).unwrap_or(i32::MAX));
        }

        let kind = self.replica_kind(committed, topic);
        let assigned = |&number: &i32| {
            let known = topic.partition(number)?;
            Some(AssignedReplica {
                committed,
                topic,
                settings: &settings,
                number,
                known,
                kind,
                is_new: may_be_new && known.partition_epoch == 0,
            })
        };
        let partitions = numbers.iter().filter_map(assigned);
        if kind == ReplicaKind::Witness {
            return self.apply_as_witness(partitions);
        }

        let mut removed = Vec::new();
        for assigned in partitions {
            if assigned.known.replicas.contains(&self.node_id) {
                self.apply_or_retry(&assigned);
            } else {
                removed.extend(self.remove_replica(topic, assigned.number));
            }
        }
        self.delete_logs(&removed);
    }

    fn replica_kind(&self, committed: &CommittedImage, topic: &Topic) -> ReplicaKind {
        if self.config.load().node.roles.witness {
            ReplicaKind::Witness
        } else if committed.image.tiers.is_tiered(topic.id) {
            ReplicaKind::Tiered
        } else if committed.image.tiers.is_backed_up(topic.id) {
            ReplicaKind::BackedUp
        } else {
            ReplicaKind::Local
        }
    }

    /// Discards the logs that the witness no longer needs, and then creates those for the partitions that lack a
    /// broker.
    fn apply_as_witness<'a>(&mut self, partitions: impl Iterator<Item = AssignedReplica<'a>>) {
        let Some(dir) = self.directories.online().next().map(|only| Arc::clone(&only.dir)) else { return };
        let mut discarded = Vec::new();
        let mut replicated = Vec::new();
        for assigned @ AssignedReplica { committed, topic, settings, number, known, .. } in partitions {
            let log = dir.log(&TopicPartition::new(Arc::clone(&topic.name), number));
            let cluster = &committed.image.cluster;
            let is_registered = cluster.is_witness(self.node_id);
            let witnessed = WitnessPartition {
                is_electable: known.has_committed_records(self.node_id),
                brokers_in_sync: cluster.copies_on_brokers(known),
                min_isr: in_sync_min(settings, known),
                has_begun: is_registered && log.is_some_and(|log| log.role_epoch() == Some(known.leader_epoch)),
            };

            if !witnessed.keeps_log() {
                for log in self.remove_replica(topic, number) {
                    save_abandoned(&dir, &log, known);
                    discarded.push(log);
                }
            }
            if cluster.assigned_witness(known) == Some(self.node_id) && witnessed.replicates() {
                replicated.push(assigned);
            } else {
                self.end_role(topic, number);
            }
        }

        self.delete_logs(&discarded);
        for assigned in replicated.iter() {
            self.apply_or_retry(assigned);
        }
    }

    fn apply_or_retry(&mut self, assigned @ &AssignedReplica { topic, number, is_new, .. }: &AssignedReplica<'_>) {
        self.removed_unopened.remove(&PartitionId::new(topic.id, number));
        match self.apply_replica(assigned) {
            // A full truncation that keeps failing logs its reason only once.
            Ok(()) if self.starts.will_truncate_fully(PartitionId::new(topic.id, number)) => {}
            Ok(()) => drop(self.unusable.remove(&PartitionId::new(topic.id, number))),
            Err(error) => self.note_unusable(topic, number, is_new, &error),
        }
    }

    fn apply_replica(&mut self, assigned: &AssignedReplica<'_>) -> Result<(), AppendError> {
        let AssignedReplica { topic, number, known, .. } = *assigned;
        if known.leader < 0 {
            self.update_cleanup(assigned);
            // A request may still hold the log.
            if let Some(log) = self.end_role(topic, number) {
                log.become_follower(known.leader_epoch)?;
            }
            return Ok(());
        }

        if known.leader != self.node_id {
            // Resign first. Otherwise the next leader's high watermark would release the coordinator's waiting replies.
            self.stop_leading(topic, number);
        }

        let LocatedLog { log, directory, former } =
            self.log_of(assigned).inspect_err(|_| self.update_cleanup(assigned))?;
        // Rule 11 of the witness: at a gap, the absent broker would discard the second copy of the older records.
        log.set_compaction_suspended(assigned.needs_witness());
        log.set_backup_end(assigned.committed.image.tiers.backup_end(topic.id, number));

        self.start_replica(assigned, &log, &directory)?;

        // No reader uses the former directory any more.
        if let Some(former) = former {
            delete_former(&former, &log.id().topic_partition());
        }
        Ok(())
    }

    /// Retention and compaction also run on a log that gets no role, so they need the topic's current settings.
    fn update_cleanup(&self, assigned: &AssignedReplica<'_>) {
        let name = TopicPartition::new(Arc::clone(&assigned.topic.name), assigned.number);
        let logs = self.directories.online().filter_map(|opened| opened.dir.log(&name));
        for log in logs.filter(|log| log.id().topic_id == assigned.topic.id) {
            let Some(config) = log_settings::changed_cleanup(&log.config(), &self.log_config(assigned)) else {
                continue;
            };
            // Only the next role tells the cleaner what the other replicas and the backup have.
            log.set_compaction_suspended(true);
            log.update_config(config);
            if assigned.kind != ReplicaKind::Tiered {
                log.set_tier(0, 0);
            }
        }
    }

    fn stop_leading(&self, topic: &Topic, number: i32) {
        self.partitions.stop_leading(topic.id, number);
        self.resign(&topic.name, number);
    }

    /// Stops to lead or to follow. Returns the log if it had a role.
    fn end_role(&self, topic: &Topic, number: i32) -> Option<Arc<Log>> {
        let served = self.partitions.in_any_role(topic.id, number).map(|partition| Arc::clone(&partition.log));
        self.partitions.remove(topic.id, number);
        self.resign(&topic.name, number);
        self.replicas.remove(PartitionId::new(topic.id, number)).map(|replica| replica.log()).or(served)
    }

    fn resign(&self, topic: &str, number: i32) {
        if let Some(coordinators) = self.coordinators_of(topic) {
            coordinators.resign(number);
        }
    }

    fn coordinators_of(&self, topic: &str) -> Option<&dyn CoordinatedTopic> {
        self.coordinated_topics().into_iter().find(|coordinated| coordinated.name() == topic)
    }

    fn coordinated_topics(&self) -> [&dyn CoordinatedTopic; 3] {
        [&*self.groups, &*self.transactions, &*self.share_states]
    }

    /// Marks a partition as unusable, so that it is retried. Logs each reason once.
    fn note_unusable(&mut self, topic: &Topic, number: i32, is_new: bool, error: &AppendError) {
        self.end_role(topic, number);
        self.replicas.withdraw(PartitionId::new(topic.id, number));

        let key = PartitionId::new(topic.id, number);
        let reason = error.to_string();
        let leads = topic.partition(number).is_some_and(|known| known.leader == self.node_id);
        let fault = if leads { Fault::UnusableLeader } else { Fault::UnusableFollower };
        let fault = ReplicaFault {
            fault,
            broker: self.node_id,
            topic: Arc::clone(&topic.name),
            partition: number,
            path: None,
            offset: None,
        };
        let before = self.unusable.insert(key, Unusable { is_new, reason: reason.clone(), fault });

        // The log directory has already logged the logs that it could not open.
        let is_named = matches!(error, AppendError::Storage(StorageError::Unopened { .. }));
        if !is_named && before.is_none_or(|before| before.reason != reason) {
            tracing::error!(topic = %topic.name, partition = number, %error, "the log of a partition is unusable; retrying every second");
        }
    }

    fn log_config(&self, replica: &AssignedReplica<'_>) -> LogConfig {
        let AssignedReplica { topic, settings, kind, .. } = *replica;
        let config = log_settings::of_topic(&topic.name, settings, &self.decompressed_bytes);
        match kind {
            ReplicaKind::Local | ReplicaKind::BackedUp => config,
            ReplicaKind::Tiered => {
                LogConfig { local_retention: Some(log_settings::local_retention(settings)), ..config }
            }
            ReplicaKind::Witness => log_settings::of_witness(config),
        }
    }

    /// Returns the log of a partition. Creates it if it does not exist.
    fn log_of(&self, replica: &AssignedReplica<'_>) -> Result<LocatedLog, StorageError> {
        let AssignedReplica { topic, number, known, .. } = *replica;
        let assigned = known.directory_of(self.node_id);
        let config = self.log_config(replica);
        let id = TopicIdPartition::new(Arc::clone(&topic.name), topic.id, number);
        let partition = id.topic_partition();

        let mut former = None;
        let cordoned = self.directories.ids_of(&self.config.load().logs.cordoned_dirs);
        let directory = match self.directories.locate(
            &partition,
            assigned,
            replica.missing_records(self.node_id),
            &cordoned,
        )? {
            LogLocation::Found(directory) => directory,
            LogLocation::New(directory) => {
                // The journal cannot tell a log from the copy of a former replica.
                directory.dir.delete_future_log(&partition)?;
                directory
            }
            LogLocation::Copied(copy, original) => {
                promote_copy(&copy.dir, &partition, &config)?;
                tracing::info!(%partition, dir = %copy.dir.path().display(), "moved the replica to another log directory");
                former = original.cloned();
                copy
            }
        };

        identify_log(directory, &id, known.leader == self.node_id)?;
        if let Some(log) = directory.dir.log(&partition).filter(|log| log.has_damaged_producers()) {
            settle_damaged_producers(&directory.dir, &log, replica, self.node_id)?;
        }

        let replace = || {
            directory.dir.rename_strays(std::slice::from_ref(&partition))?;
            directory.dir.create_log(&id, config.clone())
        };
        let log = match directory.dir.create_log(&id, config.clone()) {
            Err(StorageError::OtherTopic(_)) => replace(),
            Err(StorageError::Unopened { .. }) if replica.is_dispensable(self.node_id) => {
                tracing::warn!(%partition, "the broker sets the log aside that it cannot open, and copies the leader's log. Check the disk");
                replace()
            }
            made => made,
        }?;

        // Until this log works, another directory can have the only readable one.
        if former.is_none() {
            for other in self.directories.other_holders(&partition, directory.id) {
                other.dir.rename_strays(std::slice::from_ref(&partition))?;
            }
        }

        if directory.id != assigned && replica.kind != ReplicaKind::Witness {
            let topic_id = topic.id;
            let partition = number;
            let directory = directory.id;
            // The receiver is gone if the broker is stopping.
            let _ = self.assigned.send(Assignment { topic_id, partition, directory });
        }
        Ok(LocatedLog { log, directory: directory.clone(), former })
    }

    /// Marks logs as stray if the metadata does not know their partitions, for example because the topic was deleted
    /// while this broker was down.
    fn rename_strays(&mut self, committed: &CommittedImage) {
        let is_repeated = std::mem::take(&mut self.has_strays);
        for OpenDirectory { dir, .. } in self.directories.online() {
            let unopened = self.removed_unopened.values().filter(|name| dir.is_unopened(name));
            let strays: Vec<TopicPartition> = dir
                .stored_ids()
                .iter()
                .filter(|id| &*id.topic != METADATA && !is_known(committed, id))
                .map(TopicIdPartition::topic_partition)
                .chain(unopened.cloned())
                .collect();

            if let Err(error) = dir.rename_strays(&strays) {
                self.has_strays = true;
                if !is_repeated {
                    tracing::error!(%error, "cannot rename stray partition directories; retrying every second");
                }
            }
        }

        if !self.has_strays {
            self.removed_unopened.clear();
        }
    }
}

/// A replica that the metadata assigns to this broker.
#[derive(Clone, Copy)]
struct AssignedReplica<'a> {
    committed: &'a CommittedImage,
    topic: &'a Topic,
    settings: &'a TopicConfig,
    number: i32,
    known: &'a metadata::Partition,
    kind: ReplicaKind,
    is_new: bool,
}

impl AssignedReplica<'_> {
    /// Whether the other replicas have all committed records, so that this one can start empty.
    fn is_dispensable(&self, node_id: i32) -> bool {
        let known = self.known;
        let is_witness = self.kind == ReplicaKind::Witness;
        // If the minimum needs all replicas, the ISR cannot reach it without this one.
        let has_all_others = known.replicas.len() > 1 && known.brokers_in_sync().count() + 1 == known.replicas.len();
        let has_enough = has_all_others || known.isr.len() >= in_sync_min(self.settings, known);
        !known.has_committed_records(node_id) && (is_witness || has_enough)
    }

    /// Whether the partition can commit records only with the witness.
    fn needs_witness(&self) -> bool {
        let cluster = &self.committed.image.cluster;
        cluster.has_witness()
            && cluster.copies_on_brokers(self.known) < 2
            && in_sync_min(self.settings, self.known) == 2
    }

    fn missing_records(&self, node_id: i32) -> MissingRecords {
        match self.known.has_committed_records(node_id) {
            _ if self.is_new => MissingRecords::None,
            true => MissingRecords::Unknown,
            false if self.known.adding_replicas.contains(&node_id) => MissingRecords::NotCopied,
            false => MissingRecords::AtLeader,
        }
    }
}

/// The log of a partition and its directory.
struct LocatedLog {
    log: Arc<Log>,
    directory: OpenDirectory,
    /// The previous directory, if the log has just moved.
    former: Option<OpenDirectory>,
}

/// A log without a topic id can belong to an older topic with the same name. A follower copies the leader's log
/// instead. A leader has no better copy.
fn identify_log(directory: &OpenDirectory, id: &TopicIdPartition, leads: bool) -> Result<(), StorageError> {
    let dir = &directory.dir;
    let partition = id.topic_partition();
    let Some(log) = dir.log(&partition).filter(|log| log.id().topic_id.is_zero()) else { return Ok(()) };
    if leads {
        dir.adopt_log(&log, id)?;
        tracing::warn!(%partition, "the log had no topic id, and no other replica leads. The broker assumes that it belongs to the current topic");
    } else if log.log_end_offset() == 0 {
        // A power failure can take the topic id of a new log, and a witness creates logs in each absence.
        dir.adopt_log(&log, id)?;
    } else {
        dir.rename_strays(std::slice::from_ref(&partition))?;
        tracing::warn!(%partition, "the log had no topic id, so the broker has set it aside and copies the leader's log");
    }
    Ok(())
}

/// Replaces a log whose producer state can be wrong. Fails while the other replicas may lack some of its records,
/// and for the only replica.
fn settle_damaged_producers(
    dir: &LogDir,
    log: &Log,
    replica: &AssignedReplica<'_>,
    node_id: i32,
) -> Result<(), StorageError> {
    let is_only_replica = replica.known.replicas.len() == 1;
    if is_only_replica || !replica.is_dispensable(node_id) {
        let path = log.dir().join(storage::files::names::DAMAGED_PRODUCERS);
        let case = if is_only_replica {
            "No other replica exists. To continue with all records"
        } else {
            "The broker copies the log again when enough other replicas are in sync. If they are lost"
        };
        let advice = format!(
            "the state of its producers comes from a damaged batch. {case}, stop the broker, run `rm {}`, and start \
             it again. A retry can then appear twice, or a transaction can hang",
            shell_word(&path.to_string_lossy())
        );
        return Err(StorageError::Io { path, source: Arc::new(std::io::Error::other(advice)) });
    }

    let partition = log.id().topic_partition();
    tracing::warn!(
        %partition,
        "the state of the log's producers comes from a damaged batch. The broker sets the log aside, and copies the \
         leader's log. Check the disk"
    );
    dir.rename_strays(std::slice::from_ref(&partition))
}

/// After an unclean election, the witness can have the last copy of some records.
fn save_abandoned(dir: &LogDir, log: &Log, known: &metadata::Partition) {
    if known.leader_recovery != LeaderRecovery::Recovering {
        return;
    }

    let partition = log.id();
    match dir.save_before_truncation(log, log.local_log_start_offset()) {
        Ok(Some(dir)) => tracing::error!(
            %partition, dir = %dir.display(),
            "an unclean election has given up the records of the witness. This directory keeps them for 7 days. To read them, run \
             `yeoul dump-log --print-data-log --files FILE` for each .saved file"
        ),
        Ok(None) => {}
        Err(error) => {
            tracing::error!(%partition, %error, "the witness cannot save the records that an unclean election has given up")
        }
    }
}

/// A copy has the settings from the start of its move, and retention can run right after the promotion.
fn promote_copy(dir: &LogDir, partition: &TopicPartition, config: &LogConfig) -> Result<(), StorageError> {
    if let Some(copy) = dir.future_log(partition)
        && let Some(updated) = log_settings::changed_cleanup(&copy.config(), config)
    {
        copy.update_config(updated);
    }
    dir.promote_future_log(partition).map(drop)
}

/// Deletes the original of a log that has moved.
fn delete_former(former: &OpenDirectory, partition: &TopicPartition) {
    if let Err(error) = former.dir.delete_log(partition) {
        // The next start marks it as stray.
        tracing::error!(%error, %partition, "cannot delete the log in the previous directory");
    }
}

fn is_known(committed: &CommittedImage, id: &TopicIdPartition) -> bool {
    let topic = committed.image.topics.by_name(&id.topic);
    topic.is_some_and(|topic| {
        let same = id.topic_id.is_zero() || id.topic_id == topic.id;
        same && topic.partition(id.partition).is_some()
    })
}
