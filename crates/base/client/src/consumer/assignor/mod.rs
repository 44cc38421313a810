//! Kafka's assignors. The leader of a classic group uses them to compute the assignment.

mod cooperative;
mod sticky;

use std::collections::BTreeMap;

use protocol::TopicPartition;

use super::subscription::Counts;
pub use sticky::{PreviousAssignment, assign_sticky};

/// The topics that each member subscribes to.
pub type Members = BTreeMap<String, Vec<String>>;
/// The partitions for each member, by topic.
pub type Assignments = BTreeMap<String, Vec<(String, Vec<i32>)>>;

/// A strategy to distribute partitions among group members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Gives each member a consecutive range of each topic's partitions.
    Range,
    /// Gives one partition after another to the next member.
    RoundRobin,
    /// Balances the number of partitions, and moves as few of them as possible (KIP-54).
    Sticky,
    /// Like `Sticky`, and members keep reading the partitions that do not move during the rebalance (KIP-429).
    CooperativeSticky,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Assignor; 4] =
        [Assignor::Range, Assignor::RoundRobin, Assignor::Sticky, Assignor::CooperativeSticky];

    /// Its name in the group protocol.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::Sticky => "sticky",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The class name of the same assignor in Kafka's client.
    pub fn class(self) -> &'static str {
        match self {
            Assignor::Range => "org.apache.kafka.clients.consumer.RangeAssignor",
            Assignor::RoundRobin => "org.apache.kafka.clients.consumer.RoundRobinAssignor",
            Assignor::Sticky => "org.apache.kafka.clients.consumer.StickyAssignor",
            Assignor::CooperativeSticky => "org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
        }
    }

    /// Finds an assignor by its name or by its class name in Kafka's client.
    pub fn named(name: &str) -> Option<Assignor> {
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name || assignor.class() == name)
    }

    /// Whether a member with these assignors keeps its partitions during a rebalance.
    /// All of its assignors must be cooperative.
    pub fn are_cooperative(assignors: &[Assignor]) -> bool {
        assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky)
    }

    /// Computes the assignment. Only the sticky assignors use the previous assignment.
    pub fn assign(
        self,
        topics: &Counts,
        members: &Members,
        previous: &BTreeMap<String, PreviousAssignment>,
    ) -> Assignments {
        match self {
            Assignor::Range => assign_ranges(topics, members),
            Assignor::RoundRobin => assign_in_turn(topics, members),
            Assignor::Sticky => assign_sticky(topics, members, previous),
            Assignor::CooperativeSticky => cooperative::withhold(assign_sticky(topics, members, previous), previous),
        }
    }
}

/// Groups partitions by topic.
fn by_topic(partitions: Vec<TopicPartition>) -> Vec<(String, Vec<i32>)> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for tp in partitions {
        topics.entry(tp.topic.to_string()).or_default().push(tp.partition);
    }
    topics.into_iter().collect()
}

/// Gives one partition after another to the next member that subscribes to its topic, in the order of the member ids.
fn assign_in_turn(topics: &Counts, members: &Members) -> Assignments {
    let mut partitions: BTreeMap<&str, Vec<TopicPartition>> =
        members.keys().map(|member| (member.as_str(), Vec::new())).collect();
    let mut turn = members.iter().cycle();
    for (topic, count) in topics {
        // The search in the endless cycle ends only at a subscriber.
        if !members.values().any(|wants| wants.contains(topic)) {
            continue;
        }
        for partition in 0..*count {
            let next = turn.find(|(_, wants)| wants.contains(topic));
            if let Some(assignment) = next.and_then(|(member, _)| partitions.get_mut(member.as_str())) {
                assignment.push(TopicPartition::new(topic.as_str(), partition));
            }
        }
    }

    partitions.into_iter().map(|(member, partitions)| (member.to_owned(), by_topic(partitions))).collect()
}

/// Splits each topic into ranges, one for each member in the order of the member ids. The first ranges are longer if
/// the partitions do not divide evenly.
fn assign_ranges(topics: &Counts, members: &Members) -> Assignments {
    let mut assigned: Assignments = members.keys().map(|member| (member.clone(), Vec::new())).collect();
    for (topic, partitions) in topics {
        let wanting: Vec<&String> =
            members.iter().filter(|(_, wants)| wants.contains(topic)).map(|(member, _)| member).collect();
        for (member, run) in wanting.iter().zip(runs(*partitions, wanting.len())) {
            if !run.is_empty()
                && let Some(assignment) = assigned.get_mut(*member)
            {
                assignment.push((topic.clone(), run));
            }
        }
    }
    assigned
}

fn runs(partitions: i32, members: usize) -> impl Iterator<Item = Vec<i32>> {
    let members = i32::try_from(members).unwrap_or(i32::MAX).max(1);
    let each = partitions / members;
    let more = partitions % members;
    (0..members).map(move |at| {
        let first = at * each + at.min(more);
        (first..first + each + i32::from(at < more)).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignments(partitions: i32, members: &[&str]) -> Vec<Vec<i32>> {
        let topics = BTreeMap::from([("t".to_owned(), partitions)]);
        let members = members.iter().map(|id| ((*id).to_owned(), vec!["t".to_owned()])).collect();
        let assigned = assign_ranges(&topics, &members);
        assigned.into_values().map(|assignment| assignment.into_iter().flat_map(|(_, run)| run).collect()).collect()
    }

    #[test]
    fn the_first_members_get_the_remaining_partitions() {
        assert_eq!(assignments(7, &["b", "a", "c"]), [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
        assert_eq!(assignments(2, &["a", "b", "c"]), [vec![0], vec![1], vec![]]);
        assert_eq!(assignments(3, &["a"]), [vec![0, 1, 2]]);
    }

    #[test]
    fn round_robin_gives_each_partition_to_the_next_member() {
        let topics = BTreeMap::from([("t".to_owned(), 3), ("u".to_owned(), 2), ("v".to_owned(), 1)]);
        let both = vec!["t".to_owned(), "u".to_owned()];
        let members = BTreeMap::from([
            ("a".to_owned(), both.clone()),
            ("b".to_owned(), both),
            ("c".to_owned(), vec!["u".to_owned()]),
        ]);
        let assignments = assign_in_turn(&topics, &members);
        assert_eq!(assignments["a"], [("t".to_owned(), vec![0, 2])]);
        assert_eq!(assignments["b"], [("t".to_owned(), vec![1]), ("u".to_owned(), vec![0])]);
        assert_eq!(assignments["c"], [("u".to_owned(), vec![1])]);
        assert!(assign_in_turn(&topics, &BTreeMap::new()).is_empty());
    }

    #[test]
    fn a_member_gets_only_partitions_of_its_topics() {
        let topics = BTreeMap::from([("t".to_owned(), 2), ("u".to_owned(), 2)]);
        let members = BTreeMap::from([
            ("a".to_owned(), vec!["t".to_owned(), "u".to_owned()]),
            ("b".to_owned(), vec!["u".to_owned()]),
        ]);
        let assigned = assign_ranges(&topics, &members);
        assert_eq!(assigned["a"], [("t".to_owned(), vec![0, 1]), ("u".to_owned(), vec![0])]);
        assert_eq!(assigned["b"], [("u".to_owned(), vec![1])]);
    }
}
