//! Metrics of a node that runs but cannot work, and of replicas with faults.

use diagnostics::Fault;
use metadata::Index;
use replica::MoveReason;

use super::family::{Family, Value};
use crate::Broker;

const FAULT_METRICS: [(&str, &str, Fault); 8] = [
    ("yeoul_get_lost_indexes", "Replicas whose index for lookups exceeds the memory limit", Fault::LostIndex),
    ("yeoul_unusable_leaders", "Partitions that this broker should lead, but cannot open", Fault::UnusableLeader),
    ("yeoul_damaged_replicas", "Replicas with damaged or missing records that wait for their repair", Fault::Damaged),
    (
        "yeoul_irreparable_replicas",
        "Replicas with damaged records of which no other replica has a copy",
        Fault::DamagedEverywhere,
    ),
    ("yeoul_repaired_replicas", "Replicas that had damaged records during the last day", Fault::WasDamaged),
    (
        "yeoul_replicas_keeping_records",
        "Followers that keep committed records which their leader lacks",
        Fault::KeepsRecords,
    ),
    (
        "yeoul_saved_truncations",
        "Directories with committed records that a follower has truncated",
        Fault::SavedRecords,
    ),
    (
        "yeoul_slow_followers",
        "Followers that this leader keeps out of the ISR because they are slow",
        Fault::SlowFollower,
    ),
];

const MOVE_REASONS: [(&str, MoveReason); 3] = [
    ("lacks_records", MoveReason::LacksRecords),
    ("unreachable", MoveReason::Unreachable),
    ("unfit", MoveReason::Unfit),
];

pub(super) fn of_node(broker: &Broker) -> Vec<Family> {
    let health = &broker.node.health;
    let faults = &broker.partitions.replicas.faults;
    let found = [broker.partitions.faults(), crate::lookups::faults(&broker.lookups)].concat();
    let published = broker.node.published();
    let leaderless = published.image.topics.indexed(Index::Leaderless);
    let lost = leaderless.filter(|(_, _, partition)| controller::empty_leader(&published.image, partition).is_some());
    let gauge = |name, help, value| Family::gauge(name, help).with(Vec::new(), value);
    let mut moves =
        Family::counter("yeoul_leader_moves", "Leaders that the controller has replaced at the request of this broker");
    for (label, reason) in MOVE_REASONS {
        moves.add(vec![("reason", label.to_owned())], Value::Counter(faults.move_count(reason)));
    }

    let mut families = vec![
        gauge(
            "yeoul_disk_hanging",
            "Whether a disk of this node finishes no write",
            Value::flag(health.has_hanging_disk.get()),
        ),
        gauge(
            "yeoul_broker_isolated",
            "Whether neither a controller nor a follower answers",
            Value::flag(health.is_isolated.get()),
        ),
        gauge(
            "yeoul_lost_partitions",
            "Partitions whose replicas have all lost their log directories",
            Value::whole(lost.count()),
        ),
        gauge(
            "yeoul_controller_recovering",
            "Whether this controller has an empty disk, and does not vote yet",
            Value::flag(broker.node.is_recovering_controller()),
        ),
        gauge(
            "yeoul_controller_observing",
            "Whether this controller is not among the voters",
            Value::flag(broker.node.is_observing_controller()),
        ),
        gauge(
            "yeoul_taken_over",
            "Whether one of two machines has taken over",
            Value::flag(published.image.features.is_taken_over()),
        ),
        moves,
    ];

    let count = |fault| Value::whole(found.iter().filter(|replica| replica.fault == fault).count());
    families.extend(FAULT_METRICS.map(|(name, help, fault)| gauge(name, help, count(fault))));
    families
}
