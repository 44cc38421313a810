//! The differences between two images.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use crate::{ConfigResource, Topic};

/// The differences between two images. The newer image contains the new values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// Created topics.
    pub created_topics: BTreeSet<Uuid>,
    /// Deleted topics, as in the older image.
    pub deleted_topics: BTreeMap<Uuid, Arc<Topic>>,
    /// Created or changed partitions, including those of new topics.
    pub changed_partitions: BTreeMap<Uuid, BTreeSet<i32>>,
    /// Resources with changed settings, except deleted topics.
    pub changed_configs: BTreeSet<ConfigResource>,
    /// Brokers that were registered, changed or unregistered.
    pub changed_brokers: BTreeSet<i32>,
    /// Whether feature levels have changed.
    pub features_changed: bool,
    /// Whether new producer ids were allocated.
    pub producer_ids_changed: bool,
    /// Whether controllers were registered, changed or unregistered.
    pub controllers_changed: bool,
    /// Whether ACLs, credentials or tokens have changed.
    pub security_changed: bool,
    /// Whether quotas have changed.
    pub quotas_changed: bool,
    /// Whether erasures were added or removed, or their progress has changed.
    pub erasures_changed: bool,
    /// Partitions with a new tier pointer, and all partitions of topics whose tiering was switched on or off.
    pub tiers_changed: BTreeMap<Uuid, BTreeSet<i32>>,
}

impl Delta {
    /// Whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        *self == Delta::default()
    }

    /// Adds the changes of a later delta.
    pub(crate) fn merge(&mut self, later: Delta) {
        // Deletions come first, because the later delta can create a topic with the same name and change its settings.
        for topic in later.deleted_topics.into_values() {
            self.topic_deleted(topic);
        }

        self.created_topics.extend(later.created_topics);
        for (topic_id, partitions) in later.changed_partitions {
            self.changed_partitions.entry(topic_id).or_default().extend(partitions);
        }
        for (topic_id, partitions) in later.tiers_changed {
            self.tiers_changed.entry(topic_id).or_default().extend(partitions);
        }

        self.changed_configs.extend(later.changed_configs);
        self.changed_brokers.extend(later.changed_brokers);
        self.features_changed |= later.features_changed;
        self.producer_ids_changed |= later.producer_ids_changed;
        self.controllers_changed |= later.controllers_changed;
        self.security_changed |= later.security_changed;
        self.quotas_changed |= later.quotas_changed;
        self.erasures_changed |= later.erasures_changed;
    }

    pub(crate) fn topic_deleted(&mut self, topic: Arc<Topic>) {
        self.changed_partitions.remove(&topic.id);
        self.tiers_changed.remove(&topic.id);
        self.changed_configs.remove(&ConfigResource::topic(&*topic.name));
        // A topic that was created and deleted in between is in neither image.
        if !self.created_topics.remove(&topic.id) {
            self.deleted_topics.insert(topic.id, topic);
        }
    }

    pub(crate) fn partition_changed(&mut self, topic_id: Uuid, partition: i32) {
        self.changed_partitions.entry(topic_id).or_default().insert(partition);
    }
}
