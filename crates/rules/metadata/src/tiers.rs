//! The tiered topics, the pointers of their partitions, and the folders to delete.
//! `docs/internals/decisions/backup.md#the-tier` explains the design.

use protocol::Uuid;
use protocol::messages::{
    KeptTopic, MetadataRecord, TierDeletionRecord, TierIdRecord, TierPointer, TierPointerRecord, TierTopicRecord,
};
use rpds::RedBlackTreeMapSync;

use crate::{ApplyError, Delta, Image, Topics};

#[derive(Clone, Debug, PartialEq)]
struct TopicTier {
    generation: i64,
    is_backup: bool,
    pointers: RedBlackTreeMapSync<i32, TierPointer>,
}

/// The state of tiered storage. It is empty while [`TIER_VERSION`](crate::TIER_VERSION) is disabled.
/// Clones share their data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tiers {
    ids: Option<TierIdRecord>,
    topics: RedBlackTreeMapSync<Uuid, TopicTier>,
    deletions: RedBlackTreeMapSync<(Uuid, i64), TierDeletionRecord>,
}

impl Image {
    /// Returns the [restorable](Tiers::restorable) copies of the topics that no longer exist.
    pub fn deleted_with_copy(&self) -> impl Iterator<Item = &TierDeletionRecord> {
        self.tiers.restorable().map(|(it, _)| it).filter(|it| self.topics.by_id(it.topic_id).is_none())
    }
}

impl Tiers {
    /// Returns the random id that separates this cluster from a lost one with the same cluster id.
    pub fn id(&self) -> Option<Uuid> {
        self.ids.as_ref().map(|ids| ids.tier_id)
    }

    /// Returns the name of the store's identity: the cluster's first tier id.
    /// `None` until a broker has stored the identity.
    pub fn store_id(&self) -> Option<Uuid> {
        self.ids.as_ref().map(|ids| ids.store_id).filter(|id| !id.is_zero())
    }

    /// Whether a broker has seen another owner of the store, or newer metadata there.
    /// Only `yeoul storage claim` ends this.
    pub fn is_barred(&self) -> bool {
        self.ids.as_ref().is_some_and(|ids| ids.is_barred)
    }

    /// Returns the current record with the ids, as the base for a change of one field.
    pub fn id_record(&self) -> TierIdRecord {
        self.ids.clone().unwrap_or_default()
    }

    /// Returns the generation that names a topic's folder. `None` unless the topic is tiered or backed up.
    pub fn generation(&self, topic_id: Uuid) -> Option<i64> {
        self.topics.get(&topic_id).map(|topic| topic.generation)
    }

    /// Whether the store has a copy of a topic whose replicas keep all records. A tiered topic is not backed up.
    pub fn is_backed_up(&self, topic_id: Uuid) -> bool {
        self.topics.get(&topic_id).is_some_and(|topic| topic.is_backup)
    }

    /// Returns the offset after the last object of a partition, or 0. `None` unless its topic is backed up.
    pub fn backup_end(&self, topic_id: Uuid, partition: i32) -> Option<i64> {
        self.is_backed_up(topic_id).then(|| self.pointer(topic_id, partition).map_or(0, |pointer| pointer.end))
    }

    /// Like [`pointer`](Tiers::pointer), but `None` for a backed-up topic, whose readers and replicas ignore it.
    pub fn tiered_pointer(&self, topic_id: Uuid, partition: i32) -> Option<&TierPointer> {
        self.topics.get(&topic_id).filter(|topic| !topic.is_backup)?.pointers.get(&partition)
    }

    /// Whether the replicas of a topic may lack records that the store has.
    pub fn is_tiered(&self, topic_id: Uuid) -> bool {
        self.topics.get(&topic_id).is_some_and(|topic| !topic.is_backup)
    }

    /// Returns the id and the generation of each tiered or backed-up topic, ordered by id.
    pub fn topics(&self) -> impl Iterator<Item = (Uuid, i64)> {
        self.topics.iter().map(|(id, topic)| (*id, topic.generation))
    }

    /// Returns the pointer of a partition. `None` before the first commit of a leader.
    pub fn pointer(&self, topic_id: Uuid, partition: i32) -> Option<&TierPointer> {
        self.topics.get(&topic_id)?.pointers.get(&partition)
    }

    /// Returns the folders to delete. `swept_ms` is the time of the first deletion in milliseconds since 1970, or -1
    /// before it.
    pub fn deletions(&self) -> impl Iterator<Item = &TierDeletionRecord> {
        self.deletions.values().filter(|it| self.has_ended(it))
    }

    /// Returns the copies that the store still has of deleted topics, or after the end of a backup.
    /// They include purged copies until the first deletion of their folders.
    pub fn kept(&self) -> impl Iterator<Item = (&TierDeletionRecord, &KeptTopic)> {
        self.deletions().filter_map(|deletion| Some((deletion, deletion.kept.as_ref()?)))
    }

    /// Returns the [kept](Tiers::kept) copies that are not purged.
    pub fn restorable(&self) -> impl Iterator<Item = (&TierDeletionRecord, &KeptTopic)> {
        self.kept().filter(|(_, kept)| !kept.is_purged)
    }

    /// Whether a restore could find the records of any topic in the store.
    pub fn has_copies(&self) -> bool {
        !self.topics.is_empty() || self.restorable().next().is_some()
    }

    /// Returns one of the [deletions](Tiers::deletions).
    pub fn deletion(&self, topic_id: Uuid, generation: i64) -> Option<&TierDeletionRecord> {
        self.deletions.get(&(topic_id, generation)).filter(|it| self.has_ended(it))
    }

    /// Whether a folder has a deletion, even if a failover has dropped the end of its topic.
    pub fn has_deletion_record(&self, topic_id: Uuid, generation: i64) -> bool {
        self.deletions.contains_key(&(topic_id, generation))
    }

    /// The record that keeps a copy precedes the end of its topic, which a failover can drop.
    fn has_ended(&self, deletion: &TierDeletionRecord) -> bool {
        self.generation(deletion.topic_id) != Some(deletion.generation)
    }

    pub(crate) fn apply(
        &mut self,
        record: &MetadataRecord,
        topics: &Topics,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let unknown = |topic_id| ApplyError::UnknownTopic { record: record.name(), topic_id };
        match record {
            MetadataRecord::TierId(new) => self.ids = Some(new.clone()),
            &MetadataRecord::TierTopic(TierTopicRecord { topic_id, generation, is_tiered, is_backup }) => {
                let partitions = topics.by_id(topic_id).ok_or(unknown(topic_id))?.partitions();
                delta.tiers_changed.entry(topic_id).or_default().extend(partitions.map(|(number, _)| number));

                // A backed-up topic has both flags.
                if !is_tiered {
                    self.remove_topic(topic_id);
                } else if !self.topics.contains_key(&topic_id) {
                    self.topics.insert_mut(topic_id, TopicTier { generation, is_backup, pointers: Default::default() });
                }
            }
            MetadataRecord::TierPointer(new) => {
                let topic = self.topics.get_mut(&new.topic_id).ok_or(unknown(new.topic_id))?;
                topic.pointers.insert_mut(new.partition, new.pointer.clone());
                delta.tiers_changed.entry(new.topic_id).or_default().insert(new.partition);
            }
            MetadataRecord::TierDeletion(old) if old.is_complete => {
                self.deletions.remove_mut(&(old.topic_id, old.generation));
            }
            MetadataRecord::TierDeletion(new) => self.deletions.insert_mut((new.topic_id, new.generation), new.clone()),
            _ => {}
        }
        Ok(())
    }

    /// Drops the pointers of a topic, and adds the deletion of its folder.
    pub(crate) fn remove_topic(&mut self, topic_id: Uuid) {
        if let Some(generation) = self.generation(topic_id)
            && !self.has_deletion_record(topic_id, generation)
        {
            let deletion = TierDeletionRecord { topic_id, generation, ..Default::default() };
            self.deletions.insert_mut((topic_id, generation), deletion);
        }
        self.topics.remove_mut(&topic_id);
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let topics = self.topics.iter().flat_map(|(&topic_id, topic)| {
            let first =
                TierTopicRecord { topic_id, generation: topic.generation, is_tiered: true, is_backup: topic.is_backup };
            let pointers = topic.pointers.iter().map(move |(&partition, pointer)| {
                MetadataRecord::from(TierPointerRecord { topic_id, partition, pointer: pointer.clone() })
            });
            std::iter::once(first.into()).chain(pointers)
        });

        let id = self.ids.clone().map(MetadataRecord::from);
        id.into_iter().chain(topics).chain(self.deletions.values().cloned().map(MetadataRecord::from))
    }
}
