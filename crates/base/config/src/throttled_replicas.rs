//! The replicas of a topic to which a replication throttle applies (KIP-73).

use std::collections::BTreeSet;

/// The value of `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// `*`
    All,
    /// Pairs of a partition number and a broker id.
    Listed(BTreeSet<(i32, i32)>),
}

impl ThrottledReplicas {
    /// Ignores numbers that are too large for a partition or a broker.
    pub(crate) fn parse(words: &[String]) -> ThrottledReplicas {
        let pair = |word: &String| {
            let (partition, broker_id) = word.split_once(':')?;
            partition.parse().ok().zip(broker_id.parse().ok())
        };
        match words {
            [only] if only == "*" => ThrottledReplicas::All,
            _ => ThrottledReplicas::Listed(words.iter().filter_map(pair).collect()),
        }
    }

    /// Whether the throttle applies to the replica of a partition on a broker.
    pub fn contains(&self, partition: i32, broker_id: i32) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Listed(pairs) => pairs.contains(&(partition, broker_id)),
        }
    }
}
