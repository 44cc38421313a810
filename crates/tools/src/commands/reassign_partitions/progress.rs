//! Formats the progress of a plan like Kafka's tool.

use std::collections::BTreeMap;

use client::{PartitionReassignment, Replica, ReplicaLogDirs};
use protocol::TopicPartition;

use crate::reassignment::plan::{Replicas, joined};

/// Lists the active reassignments.
pub fn ongoing(reassignments: &BTreeMap<TopicPartition, PartitionReassignment>) -> Vec<String> {
    if reassignments.is_empty() {
        return vec!["No partition reassignments found.".to_owned()];
    }

    let some = |label: &str, brokers: &[i32]| match brokers {
        [] => String::new(),
        _ => format!(" {label}: {}.", joined(brokers, ",")),
    };
    let line = |(partition, known): (&TopicPartition, &PartitionReassignment)| {
        let replicas = joined(&known.replicas, ",");
        let adding = some("adding", &known.adding_replicas);
        format!("{partition}: replicas: {replicas}.{adding}{}", some("removing", &known.removing_replicas))
    };
    let title = "Current partition reassignments:".to_owned();
    std::iter::once(title).chain(reassignments.iter().map(line)).collect()
}

/// Formats the progress of the plan's partitions. `current` contains the replicas of existing partitions.
pub fn of_partitions(
    plan: &Replicas,
    ongoing: &BTreeMap<TopicPartition, PartitionReassignment>,
    current: &Replicas,
) -> Vec<String> {
    let line = |(partition, target): (&TopicPartition, &Vec<i32>)| {
        if ongoing.contains_key(partition) {
            return format!("Reassignment of partition {partition} is still in progress.");
        }
        match current.get(partition).map_or(&[][..], Vec::as_slice) {
            current if current == target => format!("Reassignment of partition {partition} is completed."),
            current => format!(
                "There is no active reassignment of partition {partition}, but replica set is {} rather than {}.",
                joined(current, ","),
                joined(target, ",")
            ),
        }
    };
    let title = "Status of partition reassignment:".to_owned();
    std::iter::once(title).chain(plan.iter().map(line)).collect()
}

/// Returns whether a replica is not moving between log directories.
pub fn is_settled(found: &ReplicaLogDirs) -> bool {
    found.current.is_some() && found.future.is_none()
}

/// Formats the progress of the replicas for which the plan sets a log directory.
pub fn of_replicas(requested: &BTreeMap<Replica, String>, found: &BTreeMap<Replica, ReplicaLogDirs>) -> Vec<String> {
    let missing = ReplicaLogDirs::default();
    let found = |replica| found.get(replica).unwrap_or(&missing);
    requested.iter().map(|(replica, target)| of_replica(replica, target, found(replica))).collect()
}

fn of_replica(replica: &Replica, target: &str, found: &ReplicaLogDirs) -> String {
    let partition = &replica.partition;
    let broker = replica.broker;
    match (found.current.as_deref(), found.future.as_deref()) {
        (None, _) => format!(
            "Partition {partition} is not found in any live log dir on broker {broker}. There is likely an offline log \
             directory on the broker."
        ),
        (Some(_), Some(future)) if future == target => {
            format!("Reassignment of replica {replica} is still in progress.")
        }
        (Some(_), Some(future)) => {
            format!("Partition {partition} on broker {broker} is being moved to log dir {future} instead of {target}.")
        }
        (Some(current), None) if current == target => {
            format!("Reassignment of replica {replica} completed successfully.")
        }
        (Some(current), None) => {
            format!("Partition {partition} on broker {broker} is not being moved from log dir {current} to {target}.")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_partition(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    fn reassignment(replicas: &[i32], adding: &[i32], removing: &[i32]) -> PartitionReassignment {
        PartitionReassignment {
            replicas: replicas.to_vec(),
            adding_replicas: adding.to_vec(),
            removing_replicas: removing.to_vec(),
        }
    }

    #[test]
    fn active_reassignments_are_listed_with_added_and_removed_replicas() {
        assert_eq!(ongoing(&BTreeMap::new()), ["No partition reassignments found."]);
        let known = BTreeMap::from([
            (topic_partition(0), reassignment(&[1, 2, 3], &[3], &[1, 2])),
            (topic_partition(1), reassignment(&[1, 2], &[], &[2])),
        ]);
        let expected = [
            "Current partition reassignments:",
            "t-0: replicas: 1,2,3. adding: 3. removing: 1,2.",
            "t-1: replicas: 1,2. removing: 2.",
        ];
        assert_eq!(ongoing(&known), expected);
    }

    #[test]
    fn a_partition_is_completed_in_progress_or_elsewhere() {
        let plan = Replicas::from([0, 1, 2, 3].map(|partition| (topic_partition(partition), vec![2, 1])));
        let ongoing = BTreeMap::from([(topic_partition(1), reassignment(&[1, 2], &[2], &[]))]);
        let current = Replicas::from([
            (topic_partition(0), vec![2, 1]),
            (topic_partition(1), vec![1]),
            (topic_partition(2), vec![1]),
        ]);
        let expected = [
            "Status of partition reassignment:",
            "Reassignment of partition t-0 is completed.",
            "Reassignment of partition t-1 is still in progress.",
            "There is no active reassignment of partition t-2, but replica set is 1 rather than 2,1.",
            "There is no active reassignment of partition t-3, but replica set is  rather than 2,1.",
        ];
        assert_eq!(of_partitions(&plan, &ongoing, &current), expected);
    }

    #[test]
    fn a_replica_is_completed_in_progress_or_elsewhere() {
        let replica = Replica { broker: 1, partition: topic_partition(0) };
        let state = |current: &str, future: &str| {
            let path = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            of_replica(&replica, "/b", &ReplicaLogDirs { current: path(current), future: path(future) })
        };
        assert_eq!(state("/b", ""), "Reassignment of replica t-0-1 completed successfully.");
        assert_eq!(state("/a", "/b"), "Reassignment of replica t-0-1 is still in progress.");
        let elsewhere = "Partition t-0 on broker 1 is being moved to log dir /c instead of /b.";
        assert_eq!(state("/a", "/c"), elsewhere);
        let not_moving = "Partition t-0 on broker 1 is not being moved from log dir /a to /b.";
        assert_eq!(state("/a", ""), not_moving);
        let missing = "Partition t-0 is not found in any live log dir on broker 1. There is likely an offline log directory on the broker.";
        assert_eq!(state("", ""), missing);
    }
}
