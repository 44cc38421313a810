//! The followers to which leaders have redirected the consumer (KIP-392). Pure.

use std::collections::HashMap;
use std::time::Duration;

use protocol::TopicPartition;
use tokio::time::Instant;

/// The preferred read replica of each partition, and the time of the redirection.
#[derive(Debug, Default)]
pub(super) struct ReadReplicas(HashMap<TopicPartition, (i32, Instant)>);

impl ReadReplicas {
    pub(super) fn get(&self, tp: &TopicPartition) -> Option<i32> {
        self.0.get(tp).map(|(follower, _)| *follower)
    }

    pub(super) fn redirect(&mut self, tp: TopicPartition, follower: i32, now: Instant) {
        self.0.insert(tp, (follower, now));
    }

    /// Returns a partition to its leader. The result is false if the consumer already reads from the leader.
    pub(super) fn remove(&mut self, tp: &TopicPartition) -> bool {
        self.0.remove(tp).is_some()
    }

    /// Returns all partitions of an unreachable broker to their leaders.
    pub(super) fn remove_broker(&mut self, broker: i32) {
        self.0.retain(|_, (follower, _)| *follower != broker);
    }

    /// Lets the leaders choose again, because an isolated follower does not know that it lags. Keeps the followers in
    /// `outstanding`, because their next response must not count as the leader's.
    pub(super) fn expire(&mut self, now: Instant, age_max: Duration, outstanding: &[i32]) {
        self.0.retain(|_, (follower, since)| now - *since < age_max || outstanding.contains(follower));
    }
}
