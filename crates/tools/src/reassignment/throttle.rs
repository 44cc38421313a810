//! Determines the throttled replicas and brokers of a reassignment.

use std::collections::{BTreeMap, BTreeSet};

use client::PartitionReassignment;
use config::keys::broker::{
    FOLLOWER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_RATE,
    REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
};
use config::keys::topic::{FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS};
use protocol::TopicPartition;

use super::plan::Replicas;

/// The broker configs that limit the replication rate.
pub(crate) const BROKER_CONFIGS: [&str; 3] = [LEADER_RATE, FOLLOWER_RATE, LOG_DIRS_RATE];
/// The topic configs that list the throttled replicas.
pub const TOPIC_CONFIGS: [&str; 2] = [LEADER_REPLICAS, FOLLOWER_REPLICAS];

/// The broker config that limits the bytes per second that leaders send to throttled replicas.
pub const LEADER_RATE: &str = LEADER_REPLICATION_THROTTLED_RATE.name;
/// The broker config that limits the bytes per second that throttled followers fetch.
pub const FOLLOWER_RATE: &str = FOLLOWER_REPLICATION_THROTTLED_RATE.name;
pub(crate) const LOG_DIRS_RATE: &str = REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name;
const LEADER_REPLICAS: &str = LEADER_REPLICATION_THROTTLED_REPLICAS.name;
const FOLLOWER_REPLICAS: &str = FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name;

/// The brokers that send and receive a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The replicas before the move.
    pub sources: BTreeSet<i32>,
    /// The replicas that the move adds.
    pub destinations: BTreeSet<i32>,
}

/// Returns the active moves, and those that a plan adds or changes. A changed move keeps its sources.
///
/// # Errors
/// Fails if the replicas of a partition in the plan are unknown.
pub(crate) fn moves(
    ongoing: &BTreeMap<TopicPartition, PartitionReassignment>,
    plan: &Replicas,
    current: &Replicas,
) -> Result<BTreeMap<TopicPartition, Move>, String> {
    let mut moves: BTreeMap<TopicPartition, Move> =
        ongoing.iter().map(|(partition, known)| (partition.clone(), active_move(known))).collect();
    for (partition, target) in plan {
        let sources = match (moves.get(partition), current.get(partition)) {
            (Some(known), _) => known.sources.clone(),
            (None, Some(replicas)) => replicas.iter().copied().collect(),
            (None, None) => {
                return Err(format!("Trying to reassign a topic partition {partition} with 0 replicas"));
            }
        };
        let destinations = target.iter().copied().filter(|broker| !sources.contains(broker)).collect();
        moves.insert(partition.clone(), Move { sources, destinations });
    }
    Ok(moves)
}

fn active_move(known: &PartitionReassignment) -> Move {
    let destinations: BTreeSet<i32> = known.adding_replicas.iter().copied().collect();
    let sources = known.replicas.iter().copied().filter(|broker| !destinations.contains(broker)).collect();
    Move { sources, destinations }
}

/// Returns the brokers that send or receive partitions.
pub fn brokers(moves: &BTreeMap<TopicPartition, Move>) -> BTreeSet<i32> {
    moves.values().flat_map(|known| known.sources.union(&known.destinations).copied()).collect()
}

/// Returns the configs of each topic that list its throttled replicas, as `partition:broker,partition:broker`.
pub fn topic_configs(moves: &BTreeMap<TopicPartition, Move>) -> BTreeMap<String, [(&'static str, String); 2]> {
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (TopicPartition { topic, partition }, known) in moves {
        let [leaders, followers] = topics.entry(topic).or_default();
        leaders.extend(known.sources.iter().map(|broker| format!("{partition}:{broker}")));
        followers.extend(known.destinations.iter().map(|broker| format!("{partition}:{broker}")));
    }

    let list = |replicas: BTreeSet<String>| replicas.into_iter().collect::<Vec<_>>().join(",");
    let settings = |[leaders, followers]: [BTreeSet<String>; 2]| {
        [(LEADER_REPLICAS, list(leaders)), (FOLLOWER_REPLICAS, list(followers))]
    };
    topics.into_iter().map(|(topic, replicas)| (topic.to_owned(), settings(replicas))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_partition(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    #[test]
    fn leaders_are_throttled_on_the_sources_and_followers_on_the_destinations() {
        let current = Replicas::from([
            (topic_partition(0), vec![1, 2]),
            (topic_partition(10), vec![1]),
            (topic_partition(2), vec![3]),
        ]);
        let plan = Replicas::from([
            (topic_partition(0), vec![2, 3]),
            (topic_partition(10), vec![4]),
            (topic_partition(2), vec![3]),
        ]);
        let moves = moves(&BTreeMap::new(), &plan, &current).unwrap();
        assert_eq!(brokers(&moves), BTreeSet::from([1, 2, 3, 4]));
        // The replicas are sorted as text.
        let leaders = (LEADER_REPLICAS, "0:1,0:2,10:1,2:3".to_owned());
        let followers = (FOLLOWER_REPLICAS, "0:3,10:4".to_owned());
        assert_eq!(topic_configs(&moves), BTreeMap::from([("t".to_owned(), [leaders, followers])]));
    }

    #[test]
    fn a_changed_move_keeps_its_sources() {
        let known = |replicas: &[i32], adding: &[i32]| PartitionReassignment {
            replicas: replicas.to_vec(),
            adding_replicas: adding.to_vec(),
            removing_replicas: Vec::new(),
        };
        let ongoing =
            BTreeMap::from([(topic_partition(0), known(&[1, 2], &[2])), (topic_partition(1), known(&[1, 5], &[5]))]);
        let plan = Replicas::from([(topic_partition(0), vec![3])]);
        let current = Replicas::from([(topic_partition(0), vec![1, 2])]);
        let moves = moves(&ongoing, &plan, &current).unwrap();
        assert_eq!(moves[&topic_partition(0)].sources, BTreeSet::from([1]));
        assert_eq!(moves[&topic_partition(0)].destinations, BTreeSet::from([3]));
        assert_eq!(brokers(&moves), BTreeSet::from([1, 3, 5]));
    }

    #[test]
    fn a_partition_without_replicas_cannot_move() {
        let plan = Replicas::from([(topic_partition(0), vec![3])]);
        let words = "Trying to reassign a topic partition t-0 with 0 replicas".to_owned();
        assert_eq!(moves(&BTreeMap::new(), &plan, &Replicas::new()), Err(words));
    }
}
