//! Describes the differences between two states of the cluster (pure).

use std::collections::BTreeMap;

use protocol::TopicPartition;

use super::node::{NodeStatus, State, has_majority};
use super::view::{ClusterView, PartitionView};

/// A line names at most this number of partitions, and counts the others.
const NAMES_MAX: usize = 4;

/// Returns a line for each node whose process has changed, and a warning if the majority is lost.
pub fn of_nodes(old: &[NodeStatus], new: &[NodeStatus]) -> Vec<String> {
    let mut lines: Vec<String> = new.iter().filter(|node| !old.contains(node)).map(NodeStatus::to_string).collect();
    if has_majority(old) && !has_majority(new) {
        lines.push("the controllers have no majority: leaders and in-sync replicas cannot change".to_owned());
    } else if has_witness(old) && !has_witness(new) {
        lines.push("the witness is away: writes continue as long as both brokers work".to_owned());
    }
    lines
}

fn has_witness(nodes: &[NodeStatus]) -> bool {
    nodes.iter().any(|node| node.is_witness && node.state == State::Running)
}

/// Returns a line for each change of the metadata. Partitions with the same change share a line.
pub fn of_metadata(old: &ClusterView, new: &ClusterView) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(id) = new.active_controller
        && new.controller_epoch > old.controller_epoch
    {
        lines.push(format!("node {id} is the active controller"));
    }
    lines.extend(
        old.brokers.difference(&new.brokers).map(|id| format!("node {id} is fenced: clients no longer use it")),
    );
    lines.extend(new.brokers.difference(&old.brokers).map(|id| format!("node {id} is unfenced: clients can use it")));
    lines.extend(of_partitions(old, new).into_iter().map(|(change, partitions)| change.line(&names(partitions))));
    lines
}

/// A change of a partition, with node IDs. The lines have the order of the variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PartitionChange {
    Deleted,
    Created,
    LeftIsr(i32),
    JoinedIsr(i32),
    Leader(Option<i32>, Option<i32>),
    WitnessStores,
    WitnessDiscarded,
}

impl PartitionChange {
    fn between(old: Option<&PartitionView>, new: &PartitionView) -> Vec<PartitionChange> {
        let Some(old) = old else { return vec![PartitionChange::Created, PartitionChange::Leader(None, new.leader)] };
        let left = old.isr.difference(&new.isr).copied().map(PartitionChange::LeftIsr);
        let joined = new.isr.difference(&old.isr).copied().map(PartitionChange::JoinedIsr);
        let leader = (old.leader != new.leader).then_some(PartitionChange::Leader(old.leader, new.leader));
        left.chain(joined).chain(leader).collect()
    }

    fn line(self, names: &str) -> String {
        match self {
            PartitionChange::Deleted => format!("the controller deleted {names}"),
            PartitionChange::Created => format!("the controller created {names}"),
            PartitionChange::LeftIsr(id) => format!("node {id} left the in-sync replicas of {names}"),
            PartitionChange::JoinedIsr(id) => format!("node {id} joined the in-sync replicas of {names}"),
            PartitionChange::WitnessStores => format!("the witness stores the second copy of new records of {names}"),
            PartitionChange::WitnessDiscarded => {
                format!("the witness is no longer needed, and has discarded its records of {names}")
            }
            PartitionChange::Leader(_, None) => format!("no node leads {names}"),
            PartitionChange::Leader(None, Some(new)) => format!("node {new} leads {names}"),
            PartitionChange::Leader(Some(old), Some(new)) => {
                format!("node {new} replaces node {old} as leader of {names}")
            }
        }
    }
}

fn of_partitions<'a>(old: &'a ClusterView, new: &'a ClusterView) -> BTreeMap<PartitionChange, Vec<&'a TopicPartition>> {
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    for (partition, view) in &new.partitions {
        for change in PartitionChange::between(old.partitions.get(partition), view) {
            changes.entry(change).or_default().push(partition);
        }
    }
    for partition in old.partitions.keys().filter(|partition| !new.partitions.contains_key(partition)) {
        changes.entry(PartitionChange::Deleted).or_default().push(partition);
    }

    changes.insert(PartitionChange::WitnessStores, new.at_witness.difference(&old.at_witness).collect());
    changes.insert(PartitionChange::WitnessDiscarded, old.at_witness.difference(&new.at_witness).collect());
    changes.retain(|_, partitions| !partitions.is_empty());
    changes
}

/// Lists partitions, with the user's topics before internal topics.
fn names(mut partitions: Vec<&TopicPartition>) -> String {
    partitions.sort_by_key(|it| it.topic.starts_with("__"));
    let names: Vec<String> = partitions.iter().take(NAMES_MAX).map(ToString::to_string).collect();
    match partitions.len() - names.len() {
        0 => names.join(", "),
        others => format!("{} and {others} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a view of the topic `t`, in which all brokers are in sync and the first broker is the active controller.
    fn view(brokers: &[i32], leaders: &[Option<i32>]) -> ClusterView {
        let ids = || brokers.iter().copied().collect();
        let partition = |(index, &leader)| {
            (TopicPartition::new("t", index), PartitionView { leader, replicas: vec![1, 2, 3], isr: ids() })
        };
        let partitions = (0..).zip(leaders).map(partition).collect();
        ClusterView { active_controller: brokers.first().copied(), brokers: ids(), partitions, ..Default::default() }
    }

    #[test]
    fn a_failover_has_one_line_for_each_kind_of_change() {
        let old = view(&[1, 2, 3], &[1, 2, 3, 1, 1].map(Some));
        let new = ClusterView { controller_epoch: 1, ..view(&[2, 3], &[Some(2), Some(2), Some(3), Some(2), None]) };
        let expected = [
            "node 2 is the active controller",
            "node 1 is fenced: clients no longer use it",
            "node 1 left the in-sync replicas of t-0, t-1, t-2, t-3 and 1 more",
            "no node leads t-4",
            "node 2 replaces node 1 as leader of t-0, t-3",
        ];
        assert_eq!(of_metadata(&old, &new), expected);
        assert!(of_metadata(&new, &new).is_empty());
    }

    #[test]
    fn only_an_election_announces_the_active_controller() {
        let silent = ClusterView { active_controller: None, ..view(&[1], &[]) };
        assert!(of_metadata(&silent, &view(&[1], &[])).is_empty());
        let elected_again = ClusterView { controller_epoch: 1, ..view(&[1], &[]) };
        assert_eq!(of_metadata(&silent, &elected_again), ["node 1 is the active controller"]);
    }

    #[test]
    fn new_and_deleted_partitions_are_named() {
        let without = view(&[1], &[]);
        let with = view(&[1], &[Some(1)]);
        assert_eq!(of_metadata(&without, &with), ["the controller created t-0", "node 1 leads t-0"]);
        assert_eq!(of_metadata(&with, &without), ["the controller deleted t-0"]);
    }
}
