//! Plans an even spread of replicas and leaders over brokers (pure).
//! `docs/internals/decisions/operations.md#rebalancing-gives-each-move-a-price` explains the method.
//!
//! The planner first places the replicas, and then chooses a leader among the replicas of each partition. It therefore
//! never copies records to balance the leaders. Both phases use the same search, with different rules.

#![warn(clippy::missing_errors_doc)]

mod leaders;
mod placement;
mod replicas;
mod search;

use std::collections::BTreeMap;

/// A broker of the cluster.
#[derive(Clone, Debug)]
pub struct Broker {
    /// Its node ID.
    pub id: i32,
    /// Its `broker.rack`. A broker without a rack counts as a separate rack.
    pub rack: Option<String>,
    /// Its part in the plan.
    pub role: Role,
    /// The limit for the total size of its new replicas.
    /// Replicas that leave do not raise the limit, because they can leave last.
    pub incoming_bytes_max: u64,
}

/// The part of a broker in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The broker can gain and lose replicas and leaders.
    Balanced,
    /// The broker keeps its replicas and leaders, for example because it is fenced or cordoned.
    Excluded,
    /// The broker loses all replicas.
    Drained,
}

/// A partition and its load.
#[derive(Clone, Debug)]
pub struct Partition {
    /// A number that only the partitions of the same topic share.
    pub topic: usize,
    /// The node IDs of its replicas, the preferred leader first. Replicas on unknown brokers stay.
    pub replicas: Vec<i32>,
    /// The size of one replica.
    pub bytes: u64,
    /// The bytes per second that producers write.
    pub traffic: u64,
    /// Whether the plan may change the partition. For example, a new replica cannot copy a partition without a leader.
    pub is_movable: bool,
}

/// Returns the new replicas of each partition, in the order of `partitions` and with the preferred leader first.
///
/// `tolerance` is the accepted difference between two brokers, as a fraction of the average load.
///
/// If a broker is [`Role::Drained`], only the replicas of drained brokers move.
/// Such a replica stays if no other broker can take it.
pub fn plan(brokers: &[Broker], partitions: &[Partition], tolerance: f64) -> Vec<Vec<i32>> {
    let brokers = with_unknown(brokers, partitions);
    let index = |id: &i32| brokers.partition_point(|broker| broker.id < *id);
    let current: Vec<Vec<usize>> = partitions.iter().map(|it| it.replicas.iter().map(index).collect()).collect();

    let placed = replicas::place(&brokers, partitions, &current, tolerance);
    let ordered = leaders::choose(&brokers, partitions, &current, placed, tolerance);
    ordered.iter().map(|replicas| replicas.iter().map(|index| brokers[*index].id).collect()).collect()
}

/// Like [`plan`], but only adds replicas until each partition has `replicas_min`, and balances the leaders. A partition
/// keeps fewer if no broker can take another replica.
pub fn grow(brokers: &[Broker], partitions: &[Partition], replicas_min: usize, tolerance: f64) -> Vec<Vec<i32>> {
    // The missing replicas start on imaginary brokers with negative IDs, and the first plan drains these.
    let imaginary = (i32::MIN..0).take(replicas_min);
    let drained = imaginary.clone().map(|id| Broker { id, rack: None, role: Role::Drained, incoming_bytes_max: 0 });

    let mut grown = partitions.to_vec();
    for partition in &mut grown {
        partition.replicas.extend(imaginary.clone().skip(partition.replicas.len()));
    }
    let placed = plan(&Vec::from_iter(drained.chain(brokers.iter().cloned())), &grown, tolerance);
    for (partition, replicas) in grown.iter_mut().zip(placed) {
        partition.replicas = replicas.into_iter().filter(|id| *id >= 0).collect();
    }

    // The second plan only balances the leaders, because it treats every broker as full.
    let full = brokers.iter().map(|broker| Broker { incoming_bytes_max: 0, ..broker.clone() });
    plan(&Vec::from_iter(full), &grown, tolerance)
}

/// Sorts the brokers by ID, and adds the unknown brokers that have replicas.
fn with_unknown(brokers: &[Broker], partitions: &[Partition]) -> Vec<Broker> {
    let mut all: BTreeMap<i32, Broker> = brokers.iter().map(|broker| (broker.id, broker.clone())).collect();
    for &id in partitions.iter().flat_map(|partition| &partition.replicas) {
        all.entry(id).or_insert(Broker { id, rack: None, role: Role::Excluded, incoming_bytes_max: 0 });
    }
    all.into_values().collect()
}
