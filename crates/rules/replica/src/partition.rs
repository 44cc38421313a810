//! What the cluster metadata says about a partition, and the settings that replication uses.

/// The registration of a broker that has a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Broker {
    /// The broker id.
    pub id: i32,
    /// The broker epoch. -1 if the broker is not registered.
    pub epoch: i64,
    /// Whether the controller has fenced the broker, or does not know it.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub shutting_down: bool,
}

impl Broker {
    /// Whether the controller accepts the broker as a new in-sync replica (KIP-841).
    pub(crate) fn may_join_isr(&self) -> bool {
        !self.fenced && !self.shutting_down
    }
}

/// The state of a partition in the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionState {
    /// The broker id of the leader. `None` if the partition has no leader.
    pub leader: Option<i32>,
    /// Grows with each election.
    pub leader_epoch: i32,
    /// Grows with each change of the partition.
    pub partition_epoch: i32,
    /// The brokers with a replica, including this one and the witness.
    pub replicas: Vec<Broker>,
    /// The node id of the partition's witness, if the cluster has one.
    pub witness: Option<i32>,
    /// The other replicas in the zone of the leader. With only these, the ISR counts as a single copy.
    pub neighbors: Vec<i32>,
    /// The broker ids of the in-sync replicas.
    pub isr: Vec<i32>,
    /// The broker ids of the eligible leader replicas: they have all committed records, but are not in sync (KIP-966).
    pub elr: Vec<i32>,
    /// The number of replicas that a reassignment adds, and that are neither in sync nor eligible to lead.
    pub incomplete_new_replicas: usize,
}

/// The settings that replication uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `min.insync.replicas` of the topic.
    pub min_insync_replicas: usize,
    /// `replica.lag.time.max.ms` of the broker.
    pub replica_lag_time_max_ms: i64,
    /// `yeoul.replica.slow.ms` of the broker. With 0, no replica counts as slow.
    pub slow_ms: i64,
}

impl Settings {
    /// Returns the size that the ISR needs. A partition never needs more in-sync replicas than it has replicas.
    pub(crate) fn min_isr(&self, replicas: usize) -> usize {
        self.min_insync_replicas.min(replicas)
    }
}
