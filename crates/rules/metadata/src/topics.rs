//! Topics and their partitions.

use std::ops::Bound;
use std::sync::Arc;

use protocol::messages::{MetadataRecord, PartitionChangeRecord, PartitionRecord, TopicRecord};
use protocol::{PartitionId, Uuid};
use rpds::RedBlackTreeMapSync;

use crate::indexes::Indexes;
use crate::visits::count_visit;
use crate::{ApplyError, DirectoryId, Index};

/// The value of `leader` in a change record that keeps the leader.
const NO_LEADER_CHANGE: i32 = -2;

/// Whether the leader has recovered from an unclean election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRecovery {
    /// The leader has all committed records.
    #[default]
    Recovered,
    /// The leader may lack committed records and has not finished its recovery yet.
    Recovering,
}

impl LeaderRecovery {
    /// Returns the state for its number in records and requests.
    pub fn from_code(code: i8) -> Option<LeaderRecovery> {
        [LeaderRecovery::Recovered, LeaderRecovery::Recovering].into_iter().find(|state| state.code() == code)
    }

    /// Returns the number of the state in records and requests.
    pub fn code(self) -> i8 {
        i8::from(self == LeaderRecovery::Recovering)
    }
}

/// The metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The brokers with a replica, the preferred leader first.
    /// A witness is never among them, but it can be in `isr`, `elr` and `leader`.
    pub replicas: Vec<i32>,
    /// The log directory of each replica; empty if unknown (`metadata.version` below 3.7-IV2).
    pub directories: Vec<Uuid>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The replicas that a reassignment removes.
    pub removing_replicas: Vec<i32>,
    /// The replicas that a reassignment adds.
    pub adding_replicas: Vec<i32>,
    /// Eligible leader replicas: not in sync, but with all committed records (KIP-966).
    pub elr: Vec<i32>,
    /// The last leader before both ISR and ELR became empty.
    pub last_known_elr: Vec<i32>,
    /// The broker id of the leader, or -1.
    pub leader: i32,
    /// Whether the leader has recovered from an unclean election.
    pub leader_recovery: LeaderRecovery,
    /// Incremented for each new leader.
    pub leader_epoch: i32,
    /// Incremented for each change.
    pub partition_epoch: i32,
}

impl Partition {
    fn from_record(record: &PartitionRecord) -> Result<Partition, ApplyError> {
        Ok(Partition {
            replicas: record.replicas.clone(),
            directories: record.directories.clone(),
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            elr: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
            leader: record.leader,
            leader_recovery: leader_recovery("PartitionRecord", record.leader_recovery_state)?,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
        })
    }

    /// Applies a change record. Fields that are not in the record keep their values.
    ///
    /// # Errors
    /// [`ApplyError::InvalidValue`] for an unknown leader recovery state.
    pub fn merge(&self, change: &PartitionChangeRecord) -> Result<Partition, ApplyError> {
        let mut merged = self.clone();
        let set = |field: &mut Vec<i32>, value: &Option<Vec<i32>>| {
            if let Some(value) = value {
                field.clone_from(value);
            }
        };
        set(&mut merged.isr, &change.isr);
        set(&mut merged.replicas, &change.replicas);
        set(&mut merged.removing_replicas, &change.removing_replicas);
        set(&mut merged.adding_replicas, &change.adding_replicas);
        set(&mut merged.elr, &change.eligible_leader_replicas);
        set(&mut merged.last_known_elr, &change.last_known_elr);
        if let Some(directories) = &change.directories {
            merged.directories.clone_from(directories);
        }

        if change.leader != NO_LEADER_CHANGE {
            merged.leader = change.leader;
            merged.leader_epoch = self.leader_epoch.saturating_add(1);
        }
        if change.leader_recovery_state != -1 {
            merged.leader_recovery = leader_recovery("PartitionChangeRecord", change.leader_recovery_state)?;
        }
        merged.partition_epoch = self.partition_epoch.saturating_add(1);
        Ok(merged)
    }

    /// Whether a broker's replica is known to have all committed records: it is in sync or eligible.
    pub fn has_committed_records(&self, broker_id: i32) -> bool {
        self.isr.contains(&broker_id) || self.elr.contains(&broker_id)
    }

    /// Returns the ISR without the witness.
    pub fn brokers_in_sync(&self) -> impl Iterator<Item = i32> + Clone {
        self.isr.iter().copied().filter(|id| self.replicas.contains(id))
    }

    /// Returns the members of the ISR and ELR that are no replicas: the witness, and removed replicas that Apache Kafka
    /// left in the ELR.
    pub(crate) fn non_replicas(&self) -> impl Iterator<Item = i32> {
        self.isr.iter().chain(&self.elr).copied().filter(|id| !self.replicas.contains(id))
    }

    /// Returns the leader, unless there is none or the witness leads. A witness leads only for the returning brokers.
    pub fn leading_broker(&self) -> Option<i32> {
        Some(self.leader).filter(|id| self.replicas.contains(id))
    }

    /// Returns the log directory of a broker's replica, or [`DirectoryId::MIGRATING`] if it is unknown.
    pub fn directory_of(&self, broker_id: i32) -> Uuid {
        let index = self.replicas.iter().position(|id| *id == broker_id);
        index.and_then(|index| self.directories.get(index)).copied().unwrap_or(DirectoryId::MIGRATING)
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Returns the replicas that remain when the reassignment completes.
    pub fn target_replicas(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.removing_replicas.contains(id)).collect()
    }

    /// Returns the replicas that remain if the reassignment is canceled.
    pub fn original_replicas(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.adding_replicas.contains(id)).collect()
    }

    /// Returns the number of replicas that a reassignment adds and that still lack committed records. The leader's
    /// minimum does not count them. With the witness, the number is 0: the leader could otherwise commit without an
    /// eligible replica. A removed replica in the ELR has the same effect, which gives the stricter minimum of Apache
    /// Kafka.
    pub fn incomplete_new_replicas(&self) -> usize {
        if self.non_replicas().next().is_some() {
            return 0;
        }
        self.adding_replicas.iter().filter(|id| !self.has_committed_records(**id)).count()
    }

    /// Returns the record that creates this partition.
    pub fn to_record(&self, topic_id: Uuid, partition_id: i32) -> PartitionRecord {
        let unless_empty = |ids: &Vec<i32>| (!ids.is_empty()).then(|| ids.clone());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing_replicas.clone(),
            adding_replicas: self.adding_replicas.clone(),
            leader: self.leader,
            leader_recovery_state: self.leader_recovery.code(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: unless_empty(&self.elr),
            last_known_elr: unless_empty(&self.last_known_elr),
        }
    }
}

fn leader_recovery(record: &'static str, state: i8) -> Result<LeaderRecovery, ApplyError> {
    let invalid = || ApplyError::InvalidValue { record, field: "leaderRecoveryState", value: i64::from(state) };
    LeaderRecovery::from_code(state).ok_or_else(invalid)
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// Its id. If a topic is deleted and created again, the new one has a different id (KIP-516).
    pub id: Uuid,
    partitions: RedBlackTreeMapSync<i32, Arc<Partition>>,
}

impl Topic {
    /// Returns a partition by its number.
    pub fn partition(&self, number: i32) -> Option<&Arc<Partition>> {
        count_visit();
        self.partitions.get(&number)
    }

    /// Returns the partitions and their numbers in ascending order.
    pub fn partitions(&self) -> impl Iterator<Item = (i32, &Arc<Partition>)> {
        self.partitions.iter().inspect(|_| count_visit()).map(|(number, partition)| (*number, partition))
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partitions.size()
    }
}

/// All topics, by id and by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topics {
    by_id: RedBlackTreeMapSync<Uuid, Arc<Topic>>,
    by_name: RedBlackTreeMapSync<Arc<str>, Uuid>,
    indexes: Indexes,
}

impl Topics {
    /// Returns a topic by name.
    pub fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(name).and_then(|id| self.by_id.get(id))
    }

    /// Whether the name of any topic starts with this text.
    pub fn has_prefix(&self, prefix: &str) -> bool {
        let mut from_prefix = self.by_name.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from_prefix.next().is_some_and(|(name, _)| name.starts_with(prefix))
    }

    /// Returns a topic by id.
    pub fn by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    /// Returns all topics, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_name.values().filter_map(|id| self.by_id.get(id))
    }

    /// Returns the partitions in an index with their topics and numbers, ordered by topic id and number.
    pub fn indexed(&self, index: Index) -> impl Iterator<Item = (&Arc<Topic>, i32, &Arc<Partition>)> {
        self.indexes.get(index).filter_map(|PartitionId { topic_id, partition: number }| {
            let topic = self.by_id(topic_id)?;
            Some((topic, number, topic.partition(number)?))
        })
    }

    /// Returns the number of topics.
    pub fn len(&self) -> usize {
        self.by_id.size()
    }

    /// Whether there are no topics.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn create(&mut self, record: &TopicRecord) -> Result<(), ApplyError> {
        if self.by_name.contains_key(record.name.as_str()) || self.by_id.contains_key(&record.topic_id) {
            let name = record.name.clone();
            let topic_id = record.topic_id;
            return Err(ApplyError::DuplicateTopic { name, topic_id });
        }

        let name: Arc<str> = record.name.as_str().into();
        let topic = Topic { name: name.clone(), id: record.topic_id, partitions: RedBlackTreeMapSync::new_sync() };
        self.by_id.insert_mut(topic.id, Arc::new(topic));
        self.by_name.insert_mut(name, record.topic_id);
        Ok(())
    }

    pub(crate) fn remove(&mut self, topic_id: Uuid) -> Result<Arc<Topic>, ApplyError> {
        let topic = self.expect("RemoveTopicRecord", topic_id)?.clone();
        self.by_id.remove_mut(&topic_id);
        self.by_name.remove_mut(&topic.name);
        for (number, partition) in topic.partitions() {
            self.indexes.update(PartitionId::new(topic_id, number), Some(partition), None);
        }
        Ok(topic)
    }

    pub(crate) fn add_partition(&mut self, record: &PartitionRecord) -> Result<(), ApplyError> {
        self.expect("PartitionRecord", record.topic_id)?;
        self.put(record.topic_id, record.partition_id, Partition::from_record(record)?);
        Ok(())
    }

    pub(crate) fn change_partition(&mut self, record: &PartitionChangeRecord) -> Result<(), ApplyError> {
        let topic_id = record.topic_id;
        let partition = record.partition_id;
        let topic = self.expect("PartitionChangeRecord", topic_id)?;
        let before = topic.partition(partition).ok_or(ApplyError::UnknownPartition { topic_id, partition })?;
        let merged = before.merge(record)?;
        self.put(topic_id, partition, merged);
        Ok(())
    }

    /// Clears the eligible leader replicas of a topic, or of all topics if the name is empty.
    /// Returns the partitions that had some.
    pub(crate) fn clear_elr(&mut self, topic_name: &str) -> Result<Vec<(Uuid, i32)>, ApplyError> {
        let topics: Vec<_> = if topic_name.is_empty() {
            self.by_id.values().cloned().collect()
        } else {
            let unknown = || ApplyError::UnknownTopicName { record: "ClearElrRecord", name: topic_name.to_owned() };
            vec![self.by_name(topic_name).cloned().ok_or_else(unknown)?]
        };

        let mut cleared = Vec::new();
        for topic in topics {
            cleared.extend(self.clear_elr_of(topic));
        }
        Ok(cleared)
    }

    fn clear_elr_of(&mut self, topic: Arc<Topic>) -> Vec<(Uuid, i32)> {
        let has_elr = |partition: &Partition| !(partition.elr.is_empty() && partition.last_known_elr.is_empty());
        let changed: Vec<_> = topic.partitions().filter(|(_, partition)| has_elr(partition)).collect();
        for (number, partition) in &changed {
            let partition_epoch = partition.partition_epoch.saturating_add(1);
            let partition = Partition {
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                partition_epoch,
                ..partition.as_ref().clone()
            };
            self.put(topic.id, *number, partition);
        }
        changed.into_iter().map(|(number, _)| (topic.id, number)).collect()
    }

    /// Copies only the parts of the trees that another image shares.
    fn put(&mut self, topic_id: Uuid, number: i32, partition: Partition) {
        let topic = self.by_id.get_mut(&topic_id).expect("the caller has found the topic");
        self.indexes.update(
            PartitionId::new(topic_id, number),
            topic.partition(number).map(Arc::as_ref),
            Some(&partition),
        );
        Arc::make_mut(topic).partitions.insert_mut(number, Arc::new(partition));
    }

    fn expect(&self, record: &'static str, topic_id: Uuid) -> Result<&Arc<Topic>, ApplyError> {
        self.by_id.get(&topic_id).ok_or(ApplyError::UnknownTopic { record, topic_id })
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.by_id.values().flat_map(|topic| {
            let partitions = topic.partitions().map(|(number, partition)| partition.to_record(topic.id, number).into());
            std::iter::once(TopicRecord { name: topic.name.to_string(), topic_id: topic.id }.into()).chain(partitions)
        })
    }
}
