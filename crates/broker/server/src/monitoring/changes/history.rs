//! Derives the changes of topics, settings and brokers from the records of the metadata log. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use metadata::{ConfigResource, ResourceType, marks_witness};
use protocol::Uuid;
use protocol::messages::{ConfigRecord, MetadataRecord, RegisterBrokerRecord};
use quorum::PastBatch;

use super::access::AccessHistory;
use super::{CHANGES_MAX, Event, SettingOwner, author_name, shortened};

/// A change in the metadata log. Its offset is equal on all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Logged {
    pub(super) offset: i64,
    pub(super) time_ms: i64,
    /// The author, if the record names it.
    pub(super) by: Option<String>,
    pub(super) event: Event,
}

/// The changes up to an offset, and the part of the metadata that gives later records their meaning.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The offset of the next batch.
    pub(super) end_offset: i64,
    /// The time from which `changes` is complete.
    pub(super) since_ms: Option<i64>,
    /// Oldest first.
    pub(super) changes: VecDeque<Logged>,
    /// The name and the partition count of each topic.
    topics: BTreeMap<Uuid, (String, i32)>,
    /// The values of sensitive settings are empty.
    settings: BTreeMap<SettingOwner, BTreeMap<String, String>>,
    incarnations: BTreeMap<i32, Uuid>,
    /// The incarnation with which each broker went down.
    down: BTreeMap<i32, Uuid>,
    witnesses: BTreeSet<i32>,
    access: AccessHistory,
    /// The topic whose records continue the last change.
    growing: Option<Uuid>,
    /// The state to which an abort of the open transaction returns (KIP-868).
    before_transaction: Option<Box<History>>,
}

impl History {
    /// Starts from the records of a snapshot.
    pub(super) fn at(end_offset: i64, snapshot: Vec<MetadataRecord>) -> History {
        let mut history = History { end_offset, ..History::default() };
        for record in snapshot {
            drop(history.apply(record));
        }
        history
    }

    pub(super) fn add(&mut self, batch: PastBatch) {
        self.since_ms.get_or_insert(batch.time_ms);
        if self.before_transaction.is_none() {
            self.growing = None;
        }
        for (offset, record) in (batch.base_offset..).zip(batch.records) {
            let by =
                if let MetadataRecord::Erasure(erasure) = &record { author_name(&erasure.principal) } else { None };
            let logged = self.apply(record).map(|event| Logged { offset, time_ms: batch.time_ms, by, event });
            self.changes.extend(logged);
            if self.changes.len() > CHANGES_MAX {
                self.changes.pop_front();
                self.since_ms = self.changes.front().map(|oldest| oldest.time_ms);
            }
        }
        self.end_offset = batch.end_offset;
    }

    fn apply(&mut self, record: MetadataRecord) -> Option<Event> {
        match record {
            MetadataRecord::Partition(record) => self.add_partition(record.topic_id, record.partition_id),
            MetadataRecord::Config(record) => self.change_setting(record),
            MetadataRecord::Topic(record) => {
                self.growing = Some(record.topic_id);
                self.topics.insert(record.topic_id, (record.name.clone(), 0));
                Some(Event::TopicCreated { topic: record.name, partitions: 0 })
            }
            other => {
                self.growing = None;
                self.apply_other(other)
            }
        }
    }

    fn apply_other(&mut self, record: MetadataRecord) -> Option<Event> {
        match record {
            MetadataRecord::RemoveTopic(record) => {
                let (topic, _) = self.topics.remove(&record.topic_id)?;
                self.settings.remove(&SettingOwner::Topic(topic.clone()));
                return Some(Event::TopicDeleted { topic });
            }
            MetadataRecord::Erasure(record) => {
                let erasure = record.erasure_id.to_string();
                return Some(Event::RecordsErased {
                    topic: record.topic_name,
                    messages: record.entries.len(),
                    erasure,
                });
            }
            MetadataRecord::RegisterBroker(record) => return self.register(&record),
            MetadataRecord::BrokerRegistrationChange(record) if record.fenced != 0 => {
                return self.set_fenced(record.broker_id, record.fenced > 0);
            }
            MetadataRecord::UnregisterBroker(record) => {
                self.incarnations.remove(&record.broker_id)?;
                return Some(match self.witnesses.take(&record.broker_id) {
                    Some(witness) => Event::WitnessRemoved { witness },
                    None => Event::BrokerRemoved { broker: record.broker_id },
                });
            }
            MetadataRecord::BeginTransaction(_) => self.before_transaction = Some(Box::new(self.clone())),
            MetadataRecord::EndTransaction(_) => self.before_transaction = None,
            MetadataRecord::AbortTransaction(_) => *self = *self.before_transaction.take()?,
            other => return self.access.apply(&other),
        }
        None
    }

    fn add_partition(&mut self, topic_id: Uuid, partition: i32) -> Option<Event> {
        let (topic, count) = self.topics.get_mut(&topic_id).filter(|(_, count)| partition >= *count)?;
        let from = std::mem::replace(count, partition.saturating_add(1));
        let is_continued = self.growing.replace(topic_id) == Some(topic_id);
        match self.changes.back_mut().map(|last| &mut last.event) {
            Some(Event::TopicCreated { partitions: to, .. } | Event::PartitionsAdded { to, .. }) if is_continued => {
                *to = *count;
                None
            }
            _ => Some(Event::PartitionsAdded { topic: topic.clone(), from, to: *count }),
        }
    }

    fn change_setting(&mut self, record: ConfigRecord) -> Option<Event> {
        let resource = ConfigResource { resource_type: ResourceType(record.resource_type), name: record.resource_name };
        let owner = SettingOwner::of(resource).filter(|owner| !owner.is_state(&record.name))?;
        let is_sensitive = owner.is_sensitive(&record.name);
        let value = record.value.map(|value| if is_sensitive { String::new() } else { value });

        let before = self.store_setting(&owner, &record.name, value.clone());
        // The settings of a new topic or a new cluster are part of its creation.
        let is_unchanged = before == value && !(is_sensitive && value.is_some());
        if is_unchanged || self.is_being_created(&owner) || self.incarnations.is_empty() {
            return None;
        }

        self.growing = None;
        let [from, to] =
            if is_sensitive { [None, None] } else { [before, value].map(|value| value.as_deref().map(shortened)) };
        Some(Event::SettingChanged { owner, name: shortened(&record.name), from, to, is_sensitive })
    }

    /// Returns the previous value.
    fn store_setting(&mut self, owner: &SettingOwner, name: &str, value: Option<String>) -> Option<String> {
        let mut settings = self.settings.remove(owner).unwrap_or_default();
        let before = settings.remove(name);
        settings.extend(value.map(|value| (name.to_owned(), value)));
        if !settings.is_empty() {
            self.settings.insert(owner.clone(), settings);
        }
        before
    }

    fn is_being_created(&self, owner: &SettingOwner) -> bool {
        if self.growing.is_none() {
            return false;
        }
        let last = self.changes.back().map(|last| &last.event);
        matches!((last, owner), (Some(Event::TopicCreated { topic, .. }), SettingOwner::Topic(name)) if topic == name)
    }

    fn set_fenced(&mut self, broker: i32, is_fenced: bool) -> Option<Event> {
        let can_fail_over = self.incarnations.len() > 1 && !self.witnesses.contains(&broker);
        if !can_fail_over {
            return None;
        }

        let incarnation = *self.incarnations.get(&broker)?;
        if is_fenced {
            (self.down.insert(broker, incarnation) != Some(incarnation)).then_some(Event::BrokerDown { broker })
        } else {
            (self.down.remove(&broker) == Some(incarnation)).then_some(Event::BrokerReturned { broker })
        }
    }

    fn register(&mut self, record: &RegisterBrokerRecord) -> Option<Event> {
        let broker = record.broker_id;
        match self.incarnations.insert(broker, record.incarnation_id) {
            Some(before) if before == record.incarnation_id => None,
            _ if record.features.iter().any(|it| marks_witness(&it.name, it.min_supported_version)) => {
                self.witnesses.insert(broker);
                Some(Event::WitnessStarted { witness: broker })
            }
            None => Some(Event::BrokerAdded { broker }),
            Some(_) => Some(Event::BrokerRestarted { broker }),
        }
    }
}
