//! Placement of replicas on brokers.

use std::collections::BTreeMap;

use metadata::{DirectoryId, Image, LeaderRecovery, Partition};
use protocol::messages::RegisterBrokerRecord;
use protocol::{ApiError, ErrorCode, Uuid};

use crate::{Context, zones};

/// Returns the replicas of new partitions, distributed over brokers and racks.
/// The first replica of each partition becomes the leader.
///
/// The active brokers lead in turn, from a random start. As in Apache Kafka, another rack matters more than an active
/// broker: a fence is temporary, but the placement stays.
/// Fully cordoned brokers get no replicas. Neither do brokers that are shutting down, unless the cluster has two zones.
pub(crate) fn place_replicas(
    context: &mut Context<'_>,
    partitions: usize,
    replication_factor: i16,
) -> Result<Vec<Vec<i32>>, ApiError> {
    let active = usable_brokers(context.image, false);
    let fenced = usable_brokers(context.image, true);

    let refused = |why: &str| {
        let message = format!("Unable to replicate the partition {replication_factor} time(s): {why}");
        Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
    };
    if active.is_empty() {
        return refused("All brokers are currently fenced, or have all their log directories cordoned.");
    }
    let registered = active.len() + fenced.len();
    let wanted = usize::from(replication_factor.unsigned_abs());
    if wanted > registered {
        return refused(&format!(
            "The target replication factor of {replication_factor} cannot be reached because only {registered} \
             broker(s) are registered or some brokers have all their log directories cordoned."
        ));
    }
    if wanted > 1 && zones::awaits_second_zone(context) {
        return refused(
            "All brokers are in one zone, and a controller has not registered as a broker. Start the second zone.",
        );
    }

    // A round gives each active broker one partition to lead. In a large cluster, most topics end within their first
    // round. So both the first leader and the first round are random. Otherwise a leader would have the same followers
    // in all these topics.
    let draw = (context.random)();
    let count = active.len() as u64;
    let first_leader = (draw % count) as usize;
    let first_round = (draw / count % (count - 1).max(1)) as usize;

    let replicas = |partition: usize| {
        let turn = first_leader + partition;
        let mut brokers = rotated(&active, turn);

        // Each round gives a leader other followers, so that its partitions move to different brokers when it fails.
        let round = first_round + partition / active.len();
        let followers = brokers.split_off(1);
        brokers.extend(rotated(&followers, round));

        // A fenced broker is the last choice within its rack.
        brokers.extend(rotated(&fenced, turn));
        alternate_racks(brokers.into_iter()).iter().take(wanted).map(|broker| broker.broker_id).collect()
    };
    let placed: Vec<Vec<i32>> = (0..partitions).map(replicas).collect();
    match placed.first().and_then(|replicas| zones::only_zone(&context.image.cluster, replicas)) {
        Some(zone) => refused(&format!("All brokers outside zone {zone} have all their log directories cordoned.")),
        None => Ok(placed),
    }
}

/// Returns the fenced or the active brokers that accept replicas, in an order that alternates between racks.
fn usable_brokers(image: &Image, fenced: bool) -> Vec<&RegisterBrokerRecord> {
    let cluster = &image.cluster;
    let has_two_zones = cluster.has_two_zones();
    let has_state = |broker: &RegisterBrokerRecord| match fenced {
        true => broker.fenced || (has_two_zones && broker.in_controlled_shutdown),
        false => cluster.is_active(broker.broker_id),
    };
    let usable = cluster.brokers().filter(|broker| has_state(broker) && cluster.accepts_replicas(broker.broker_id));
    let mut brokers: Vec<&RegisterBrokerRecord> = usable.map(AsRef::as_ref).collect();
    brokers.sort_by_key(|broker| &broker.rack);
    alternate_racks(brokers.into_iter())
}

/// Returns the first broker of each rack, then the second broker of each rack, and so on.
fn alternate_racks<'a>(brokers: impl Iterator<Item = &'a RegisterBrokerRecord>) -> Vec<&'a RegisterBrokerRecord> {
    // The rank of a broker is the number of earlier brokers in its rack.
    let mut counts: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    let mut ranked = Vec::new();
    for broker in brokers {
        let count = counts.entry(broker.rack.as_deref()).or_default();
        ranked.push((*count, broker));
        *count += 1;
    }

    // The sort is stable, so brokers of equal rank keep their order, and the first broker stays first.
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, broker)| broker).collect()
}

/// Returns the items from the index `steps` on, and then the earlier ones. The index wraps around.
fn rotated<T: Copy>(items: &[T], steps: usize) -> Vec<T> {
    let (front, back) = items.split_at(steps % items.len().max(1));
    [back, front].concat()
}

/// Checks replicas from the request. Their number must equal that of the previous partition.
pub(crate) fn check_manual(image: &Image, replicas: &[i32], replication_factor: Option<usize>) -> Result<(), ApiError> {
    let refused = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return refused("The manual partition assignment includes an empty replica list.".into());
    }

    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    if let Some(unknown) = sorted.iter().find(|id| image.cluster.broker(**id).is_none()) {
        return refused(format!(
            "The manual partition assignment includes broker {unknown}, but no such broker is registered."
        ));
    }
    if let Some(witness) = image.cluster.witnesses().find(|id| replicas.contains(id)) {
        return refused(format!(
            "The manual partition assignment includes node {witness}, but a witness takes no replicas."
        ));
    }
    if let Some(cordoned) = sorted.iter().find(|id| !image.cluster.accepts_replicas(**id)) {
        return refused(format!(
            "The manual partition assignment includes broker {cordoned}, but all its log directories are cordoned."
        ));
    }
    if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        return refused(format!("The manual partition assignment includes the broker {} more than once.", pair[0]));
    }
    if let Some(zone) = zones::only_zone(&image.cluster, replicas) {
        return refused(format!(
            "The manual partition assignment includes only brokers of zone {zone}, but a partition needs a replica in \
             each of the two zones."
        ));
    }
    match replication_factor {
        Some(expected) if expected != replicas.len() => refused(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {expected} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// Creates a partition with these replicas. The active ones are in sync, and the first of them leads. Returns `None`
/// without an active replica.
pub(crate) fn new_partition(image: &Image, replicas: Vec<i32>) -> Option<Partition> {
    let isr: Vec<i32> = replicas.iter().copied().filter(|id| image.cluster.is_active(*id)).collect();
    let directories = if image.features.metadata_version().has_directories() {
        replicas.iter().map(|id| default_directory(image, *id)).collect()
    } else {
        Vec::new()
    };
    Some(Partition {
        leader: *isr.first()?,
        replicas,
        directories,
        isr,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader_recovery: LeaderRecovery::Recovered,
        leader_epoch: 0,
        partition_epoch: 0,
    })
}

/// The log directory of a new replica. A broker with several directories chooses one itself and reports it (KIP-858).
pub(crate) fn default_directory(image: &Image, broker_id: i32) -> Uuid {
    match image.cluster.broker(broker_id).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        Some([]) | None => DirectoryId::MIGRATING,
        Some(_) => DirectoryId::UNASSIGNED,
    }
}
