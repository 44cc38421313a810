//! Applies committed metadata on this broker: settings, logs and group coordinators.
//!
//! A separate thread applies the metadata, because creating and deleting logs blocks on the disk. Clients see a change only after it has
//! been applied.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use arc_swap::ArcSwap;
use config::{BrokerConfig, TopicConfig};
use controller::Assignment;
use host::HashMap;
use host::threads::{Mutex, Receiver, Sender};
use metadata::{ConfigResource, Delta, ResourceType, Topic};
use protocol::{ErrorCode, Uuid};
use quorum::{CommittedImage, MetadataListener, watch};
use storage::{Log, LogDir, StorageError, TopicIdPartition, TopicPartition};
use tokio::sync::mpsc::UnboundedSender;

use crate::assignments::Event;
use crate::broker::overrides_in;
use crate::directories::{Directories, LogLocation, OpenDirectory};
use crate::groups::Groups;
use crate::internal_topics::{CONSUMER_OFFSETS, METADATA};
use crate::log_settings;
use crate::partitions::{Partition, Partitions};

/// The delay before an unusable log is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// An event for the publisher.
pub(crate) enum Update {
    /// A metadata image and its changes. No changes are given for the first image, which contains everything that was loaded.
    Metadata(Arc<CommittedImage>, Option<Delta>),
    /// A log directory went offline.
    Offline(Arc<LogDir>),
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
        let (queue, watched) = (Arc::clone(self), Arc::downgrade(dir));
        let report = move |_| {
            if let Some(dir) = watched.upgrade() {
                queue.send(Update::Offline(dir));
            }
        };
        dir.when_offline(Box::new(report));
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
    pub(crate) node_id: i32,
    pub(crate) directories: Arc<Directories>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) config: Arc<ArcSwap<BrokerConfig>>,
    pub(crate) published: watch::Sender<Arc<CommittedImage>>,
    /// Sends changes of the log directories to the task that reports them to the controller.
    pub(crate) events: UnboundedSender<Event>,
    /// Partitions whose logs are unusable. They are retried.
    pub(crate) unusable: HashMap<(Uuid, i32), Unusable>,
}

/// A partition whose log is unusable.
pub(crate) struct Unusable {
    is_new: bool,
    reason: String,
}

impl Publisher {
    /// Applies events until the queue is closed.
    pub(crate) fn run(mut self, updates: &Receiver<Update>) {
        while let Some(update) = self.next(updates) {
            match update {
                None => self.retry(),
                Some(Update::Offline(dir)) => self.remove_directory(&dir),
                Some(Update::Metadata(image, delta)) => {
                    match delta {
                        None => self.publish_all(&image),
                        Some(delta) => self.publish(&image, &delta),
                    }
                    self.published.send_replace(image);
                }
            }
        }
    }

    /// Waits for the next event. Returns `Some(None)` when unusable logs must be retried, and `None` when the queue is closed.
    fn next(&self, updates: &Receiver<Update>) -> Option<Option<Update>> {
        if self.unusable.is_empty() {
            return updates.recv().ok().map(Some);
        }
        match updates.recv_timeout(RETRY) {
            Ok(update) => Some(Some(update)),
            Err(RecvTimeoutError::Timeout) => Some(None),
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }

    /// Tries again to use the unusable logs.
    fn retry(&mut self) {
        let committed = self.published.get();
        let unusable: Vec<_> = self.unusable.iter().map(|(key, unusable)| (*key, unusable.is_new)).collect();
        for ((topic_id, number), is_new) in unusable {
            match committed.image.topics.by_id(topic_id) {
                Some(topic) => self.apply_partitions(&committed, topic, &BTreeSet::from([number]), is_new),
                None => drop(self.unusable.remove(&(topic_id, number))),
            }
        }
    }

    /// Stops serving all partitions in a log directory.
    fn remove_directory(&mut self, dir: &Arc<LogDir>) {
        for partition in self.partitions.remove_in(dir) {
            self.resign(&partition.log.id().topic, partition.log.id().partition);
        }
        self.report(Event::Offline);
    }

    /// The receiver is gone if the broker is stopping.
    fn report(&self, event: Event) {
        let _ = self.events.send(event);
    }

    /// Applies the metadata that was loaded at startup.
    fn publish_all(&mut self, committed: &CommittedImage) {
        self.rename_strays(committed);
        self.apply_broker_settings(committed);
        committed.image.topics.iter().for_each(|topic| self.apply_topic(committed, topic));
    }

    fn publish(&mut self, committed: &CommittedImage, delta: &Delta) {
        self.update_broker_settings(committed, delta);
        self.delete_topics(delta);
        for (topic_id, numbers) in &delta.changed_partitions {
            if let Some(topic) = committed.image.topics.by_id(*topic_id) {
                self.apply_partitions(committed, topic, numbers, true);
            }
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
        let (own, all) = (ConfigResource::broker(self.node_id), ConfigResource::all_brokers());
        if !delta.changed_configs.contains(&own) && !delta.changed_configs.contains(&all) {
            return;
        }
        self.apply_broker_settings(committed);
        self.report(Event::Cordoned);
        committed.image.topics.iter().for_each(|topic| self.apply_topic(committed, topic));
    }

    fn apply_broker_settings(&self, committed: &CommittedImage) {
        let of = |resource| overrides_in(committed, &resource);
        let (own, all) = (of(ConfigResource::broker(self.node_id)), of(ConfigResource::all_brokers()));
        self.config.store(Arc::new(self.config.load().with_dynamic(&all, &own)));
    }

    fn apply_topic(&mut self, committed: &CommittedImage, topic: &Topic) {
        let numbers = topic.partitions().map(|(number, _)| number).collect();
        self.apply_partitions(committed, topic, &numbers, false);
    }

    fn delete_topics(&self, delta: &Delta) {
        let mut deleted: HashMap<*const LogDir, (Arc<LogDir>, Vec<TopicPartition>)> = HashMap::default();
        for (topic_id, topic) in &delta.deleted_topics {
            for partition in self.partitions.remove_topic(*topic_id) {
                self.resign(&topic.name, partition.log.id().partition);
                let dir = &partition.log_dir;
                let of_dir = deleted.entry(Arc::as_ptr(dir)).or_insert_with(|| (Arc::clone(dir), Vec::new()));
                of_dir.1.push(partition.log.id().topic_partition());
            }
        }
        let names: Vec<String> = delta.deleted_topics.values().map(|topic| topic.name.to_string()).collect();
        if !names.is_empty() {
            self.groups.topics_deleted(&names);
        }
        self.delete_copies(delta);
        for (dir, partitions) in deleted.into_values() {
            if let Err(error) = dir.delete_logs(&partitions) {
                tracing::error!(%error, "cannot delete the logs of deleted topics");
            }
        }
    }

    /// Deletes unfinished copies of the logs of deleted topics.
    fn delete_copies(&self, delta: &Delta) {
        for OpenDirectory { dir, .. } in self.directories.online() {
            let copies = dir.future_logs().into_iter().map(|log| log.id().clone());
            for id in copies.filter(|id| delta.deleted_topics.contains_key(&id.topic_id)) {
                if let Err(error) = dir.delete_future_log(&id.topic_partition()) {
                    tracing::error!(%error, "cannot delete the copy of a deleted topic's log");
                }
            }
        }
    }

    /// `may_be_new` allows partitions at epoch 0 to be new. The logs of new partitions do not exist in any directory yet.
    fn apply_partitions(
        &mut self,
        committed: &CommittedImage,
        topic: &Topic,
        numbers: &BTreeSet<i32>,
        may_be_new: bool,
    ) {
        let overrides = overrides_in(committed, &ConfigResource::topic(&*topic.name));
        let settings = TopicConfig::resolve(&self.config.load(), &overrides);
        let log_config = log_settings::of_topic(&topic.name, &settings);
        for number in numbers {
            let Some(known) = topic.partition(*number) else { continue };
            let is_new = may_be_new && known.partition_epoch == 0;
            if known.leader != self.node_id {
                if let Some(former) = self.partitions.get(topic.id, *number) {
                    // A request may still hold the partition. The log knows no newer epoch, because the metadata determines it.
                    let _ = former.log.become_follower(known.leader_epoch);
                }
                self.partitions.remove(topic.id, *number);
                self.resign(&topic.name, *number);
                self.unusable.remove(&(topic.id, *number));
                continue;
            }
            match self.log_of(topic, *number, known.directory_of(self.node_id), is_new, &log_config) {
                Ok(LocatedLog { log, directory, former }) => {
                    let partition = Partition {
                        log,
                        log_dir: directory.dir,
                        acknowledgements: directory.acknowledgements,
                        leader_epoch: known.leader_epoch,
                        in_sync: known.isr.len(),
                        in_sync_min: in_sync_min(&settings, known.replicas.len()),
                        meter: self.partitions.meter(topic.id, *number),
                    };
                    let id = partition.log.id().topic_partition();
                    self.lead(topic, *number, partition);
                    // No reader uses the former directory any more.
                    former.iter().for_each(|former| delete_former(former, &id));
                }
                Err(error) => {
                    self.partitions.remove(topic.id, *number);
                    self.note_unusable(topic, *number, is_new, &error);
                }
            }
        }
    }

    fn lead(&mut self, topic: &Topic, number: i32, partition: Partition) {
        self.unusable.remove(&(topic.id, number));
        if let Err(error) = partition.log.become_leader(partition.leader_epoch) {
            tracing::error!(partition = %partition.log.id(), %error, "the metadata contains an old leader epoch");
        }
        let partition = Arc::new(partition);
        self.partitions.put(topic.id, number, Arc::clone(&partition));
        if &*topic.name == CONSUMER_OFFSETS {
            let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
            self.groups.set_partition_count(count);
            self.groups.lead(number, partition.leader_epoch, Arc::clone(&partition.log));
        }
    }

    fn resign(&self, topic: &str, number: i32) {
        if topic == CONSUMER_OFFSETS {
            self.groups.resign(number, ErrorCode::NotCoordinator);
        }
    }

    /// Marks a partition as unusable, so that it is retried. Logs each reason once.
    fn note_unusable(&mut self, topic: &Topic, number: i32, is_new: bool, error: &StorageError) {
        self.resign(&topic.name, number);
        let (key, reason) = ((topic.id, number), error.to_string());
        let before = self.unusable.insert(key, Unusable { is_new, reason: reason.clone() });
        // The log directory has already logged the logs that it could not open.
        let is_named = matches!(error, StorageError::Unopened { .. });
        if !is_named && before.is_none_or(|before| before.reason != reason) {
            tracing::error!(topic = %topic.name, partition = number, %error, "the log of a partition is unusable; retrying every second");
        }
    }

    /// Returns the log of a partition. Creates it if it does not exist.
    fn log_of(
        &self,
        topic: &Topic,
        number: i32,
        assigned: Uuid,
        is_new: bool,
        config: &storage::LogConfig,
    ) -> Result<LocatedLog, StorageError> {
        let id = TopicIdPartition::new(Arc::clone(&topic.name), topic.id, number);
        let partition = id.topic_partition();
        let mut former = None;
        let cordoned = self.directories.ids_of(&self.config.load().logs.cordoned_dirs);
        let directory = match self.directories.locate(&partition, assigned, is_new, &cordoned)? {
            LogLocation::Found(directory) | LogLocation::New(directory) => directory,
            LogLocation::Copied(copy, original) => {
                copy.dir.promote_future_log(&partition)?;
                tracing::info!(%partition, dir = %copy.dir.path().display(), "moved the replica to another log directory");
                former = original.cloned();
                copy
            }
        };
        if former.is_none() {
            for other in self.directories.other_holders(&partition, directory.id) {
                other.dir.rename_strays(std::slice::from_ref(&partition))?;
            }
        }
        let log = match directory.dir.create_log(&id, config.clone()) {
            Err(StorageError::OtherTopic(_)) => {
                directory.dir.rename_strays(&[partition])?;
                directory.dir.create_log(&id, config.clone())
            }
            made => made,
        }?;
        if directory.id != assigned {
            let (topic_id, partition, directory) = (topic.id, number, directory.id);
            self.report(Event::Assigned(Assignment { topic_id, partition, directory }));
        }
        Ok(LocatedLog { log, directory: directory.clone(), former })
    }

    /// Marks logs as stray if the metadata does not know their partitions, for example because the topic was deleted while this broker was
    /// down.
    fn rename_strays(&self, committed: &CommittedImage) {
        for OpenDirectory { dir, .. } in self.directories.online() {
            let strays: Vec<TopicPartition> = dir
                .logs()
                .iter()
                .filter(|log| &*log.id().topic != METADATA && !is_known(committed, log.id()))
                .map(|log| log.id().topic_partition())
                .collect();
            if let Err(error) = dir.rename_strays(&strays) {
                tracing::error!(%error, "cannot rename stray partition directories");
            }
        }
    }
}

/// Returns the number of in-sync replicas that acks=all requires: `min.insync.replicas`, but at most the number of replicas.
fn in_sync_min(settings: &TopicConfig, replicas: usize) -> usize {
    usize::try_from(settings.min_insync_replicas).unwrap_or(0).min(replicas)
}

/// The log of a partition and its directory.
struct LocatedLog {
    log: Arc<Log>,
    directory: OpenDirectory,
    /// The previous directory, if the log has just moved.
    former: Option<OpenDirectory>,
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
