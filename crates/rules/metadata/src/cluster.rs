//! Brokers and controllers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::{
    BrokerRegistrationChangeRecord, MetadataRecord, RegisterBrokerRecord, RegisterControllerRecord,
    UnregisterBrokerRecord,
};
use rpds::RedBlackTreeMapSync;

use protocol::Uuid;

use crate::{ApplyError, DirectoryId, Partition, marks_witness};

/// The registered brokers and controllers. Each registration is stored as the record that creates it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    brokers: RedBlackTreeMapSync<i32, Arc<RegisterBrokerRecord>>,
    controllers: RedBlackTreeMapSync<i32, Arc<RegisterControllerRecord>>,
    witnesses: BTreeSet<i32>,
}

impl Cluster {
    /// Returns the registration of a broker or of a witness.
    pub fn broker(&self, id: i32) -> Option<&Arc<RegisterBrokerRecord>> {
        self.brokers.get(&id)
    }

    /// Returns all registered brokers ordered by id, including fenced ones. No witness is among them.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<RegisterBrokerRecord>> {
        self.brokers.values().filter(|broker| !self.is_witness(broker.broker_id))
    }

    /// Returns all nodes that send heartbeats, ordered by id.
    pub fn brokers_and_witness(&self) -> impl Iterator<Item = &Arc<RegisterBrokerRecord>> {
        self.brokers.values()
    }

    /// Returns the node ids of the registered witnesses in ascending order, including fenced ones.
    pub fn witnesses(&self) -> impl ExactSizeIterator<Item = i32> + Clone {
        self.witnesses.iter().copied()
    }

    /// Whether a witness is registered.
    pub fn has_witness(&self) -> bool {
        !self.witnesses.is_empty()
    }

    /// Whether this node is a registered witness.
    pub fn is_witness(&self, id: i32) -> bool {
        self.witnesses.contains(&id)
    }

    /// Returns the only witness that may join the ISR of a partition.
    ///
    /// A witness keeps a partition while it has records of it. The other partitions follow their preferred leaders,
    /// which the witnesses take in turn. The next witness stands in for an absent one.
    pub fn assigned_witness(&self, partition: &Partition) -> Option<i32> {
        let count = self.witnesses.len();
        if count < 2 {
            return self.witnesses().next();
        }
        if let Some(storing) = self.witness_of(partition) {
            return Some(storing);
        }

        let preferred_leader = *partition.replicas.first()?;
        let rank = self.brokers().take_while(|broker| broker.broker_id < preferred_leader).count();
        let mut candidates = self.witnesses().cycle().skip(rank % count).take(count);
        candidates.clone().find(|id| self.is_active(*id)).or_else(|| candidates.next())
    }

    /// Returns the witness that is in sync or eligible.
    /// It then has committed records of the partition that a broker lacks.
    pub fn witness_of(&self, partition: &Partition) -> Option<i32> {
        self.witnesses().find(|id| partition.has_committed_records(*id))
    }

    /// Returns the nodes that can be in the ISR of a partition, with the witness last. A single replica has no witness.
    pub fn replicas_and_witness<'a>(&self, partition: &'a Partition) -> impl Iterator<Item = i32> + Clone + use<'a> {
        let witness = if partition.replicas.len() > 1 { self.assigned_witness(partition) } else { None };
        partition.replicas.iter().copied().chain(witness)
    }

    /// Whether a node is a replica of the partition, or its witness.
    /// Apache Kafka can leave other nodes in the ELR, which have no log.
    pub fn is_assigned(&self, partition: &Partition, node_id: i32) -> bool {
        self.replicas_and_witness(partition).any(|id| id == node_id)
    }

    /// Returns the ids of the registered nodes that do not know a feature. A node with both roles can occur twice.
    pub fn nodes_without(&self, feature: &str) -> impl Iterator<Item = i32> {
        self.nodes_below(feature, i16::MIN)
    }

    /// Like [`nodes_without`](Cluster::nodes_without), for the nodes that do not support a level of the feature.
    pub fn nodes_below(&self, feature: &str, level: i16) -> impl Iterator<Item = i32> {
        let supports = move |name: &str, level_max: i16| name == feature && level_max >= level;
        let brokers = self
            .brokers
            .values()
            .filter(move |node| !node.features.iter().any(|it| supports(&it.name, it.max_supported_version)));
        let controllers = self
            .controllers()
            .filter(move |node| !node.features.iter().any(|it| supports(&it.name, it.max_supported_version)));
        brokers.map(|it| it.broker_id).chain(controllers.map(|it| it.controller_id))
    }

    /// Whether a broker has registered with a store for tiered topics.
    pub fn has_tier_store(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.features.iter().any(|it| it.name == crate::TIER_STORE))
    }

    /// Returns the broker that does the work in the store that belongs to no partition. A controller may have no store.
    pub fn tier_caretaker(&self) -> Option<i32> {
        self.brokers.keys().copied().filter(|id| self.is_active(*id) && self.has_tier_store(*id)).min()
    }

    /// Whether a broker may lead partitions and be in sync: it is registered, not fenced, and not shutting down.
    pub fn is_active(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    /// Whether a log directory of a broker is online, as far as known: it is registered, or its id is not known yet.
    pub fn is_directory_online(&self, broker_id: i32, directory: Uuid) -> bool {
        let unknown = directory == DirectoryId::MIGRATING || directory == DirectoryId::UNASSIGNED;
        let registered = self.brokers.get(&broker_id).map(|broker| broker.log_dirs.as_slice()).unwrap_or_default();
        unknown || (registered.is_empty() && directory != DirectoryId::LOST) || registered.contains(&directory)
    }

    /// Whether the replica of a partition on a broker may be the leader and in sync.
    pub fn is_replica_online(&self, partition: &Partition, broker_id: i32) -> bool {
        self.is_active(broker_id) && self.is_directory_online(broker_id, partition.directory_of(broker_id))
    }

    /// Whether a broker has a log directory that accepts new replicas (KIP-1066).
    pub fn accepts_replicas(&self, broker_id: i32) -> bool {
        self.brokers.get(&broker_id).is_some_and(|broker| {
            let cordoned = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
            broker.log_dirs.is_empty() || broker.log_dirs.iter().any(|id| !cordoned.contains(id))
        })
    }

    /// Returns a controller by id.
    pub fn controller(&self, id: i32) -> Option<&Arc<RegisterControllerRecord>> {
        self.controllers.get(&id)
    }

    /// Returns all registered controllers ordered by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<RegisterControllerRecord>> {
        self.controllers.values()
    }

    pub(crate) fn register_broker(&mut self, record: &RegisterBrokerRecord) {
        self.witnesses.remove(&record.broker_id);
        if record.features.iter().any(|feature| marks_witness(&feature.name, feature.min_supported_version)) {
            self.witnesses.insert(record.broker_id);
        }
        self.update_broker(record.clone());
    }

    pub(crate) fn unregister_broker(&mut self, record: &UnregisterBrokerRecord) -> Result<(), ApplyError> {
        self.expect("UnregisterBrokerRecord", record.broker_id, record.broker_epoch)?;
        self.brokers.remove_mut(&record.broker_id);
        self.witnesses.remove(&record.broker_id);
        Ok(())
    }

    pub(crate) fn set_fenced(
        &mut self,
        record: &'static str,
        id: i32,
        broker_epoch: i64,
        fenced: bool,
    ) -> Result<(), ApplyError> {
        let mut broker = RegisterBrokerRecord::clone(self.expect(record, id, broker_epoch)?);
        broker.fenced = fenced;
        self.update_broker(broker);
        Ok(())
    }

    pub(crate) fn change_broker(&mut self, record: &BrokerRegistrationChangeRecord) -> Result<(), ApplyError> {
        const NAME: &str = "BrokerRegistrationChangeRecord";
        let invalid = |field, value: i8| ApplyError::InvalidValue { record: NAME, field, value: value.into() };
        let mut broker = self.expect(NAME, record.broker_id, record.broker_epoch)?.as_ref().clone();

        match record.fenced {
            0 => {}
            1 => broker.fenced = true,
            -1 => broker.fenced = false,
            other => return Err(invalid("fenced", other)),
        }
        match record.in_controlled_shutdown {
            0 => {}
            1 => broker.in_controlled_shutdown = true,
            other => return Err(invalid("inControlledShutdown", other)),
        }

        if !record.log_dirs.is_empty() {
            broker.log_dirs.clone_from(&record.log_dirs);
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned_log_dirs.clone_from(&record.cordoned_log_dirs);
        }

        self.update_broker(broker);
        Ok(())
    }

    fn update_broker(&mut self, mut broker: RegisterBrokerRecord) {
        if !broker.fenced {
            broker.features.retain(|feature| !feature.name.starts_with(crate::CLEAN_SINCE));
        }
        self.brokers.insert_mut(broker.broker_id, Arc::new(broker));
    }

    fn expect(
        &self,
        record: &'static str,
        broker_id: i32,
        broker_epoch: i64,
    ) -> Result<&Arc<RegisterBrokerRecord>, ApplyError> {
        let broker = self.brokers.get(&broker_id).filter(|broker| broker.broker_epoch == broker_epoch);
        broker.ok_or(ApplyError::UnknownBroker { record, broker_id, broker_epoch })
    }

    pub(crate) fn register_controller(&mut self, record: &RegisterControllerRecord) {
        self.controllers.insert_mut(record.controller_id, Arc::new(record.clone()));
    }

    pub(crate) fn unregister_controller(&mut self, id: i32) -> Result<(), ApplyError> {
        let removed = self.controllers.remove_mut(&id);
        if !removed {
            return Err(ApplyError::UnknownController(id));
        }
        Ok(())
    }

    pub(crate) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.brokers.values().map(|broker| RegisterBrokerRecord::clone(broker).into()));
        let controllers = self.controllers.values();
        records.extend(controllers.map(|controller| RegisterControllerRecord::clone(controller).into()));
    }
}
