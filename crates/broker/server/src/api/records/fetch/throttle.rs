//! Applies `leader.replication.throttled.rate` to the fetch of a follower (KIP-73).
//!
//! A fetch session puts the partitions with records at its end.
//! The throttled partitions therefore take turns at its start.

use std::time::Duration;

use replica::Allowance;

use super::{Reading, Target};
use crate::Broker;

/// The throttled part of a fetch.
pub(super) struct Throttled {
    follower: i32,
    rate: u64,
    /// The indexes of the throttled targets.
    indexes: Vec<usize>,
    /// The time until the follower's turn, if it must wait. The response must not take longer.
    pub(super) delay: Option<Duration>,
}

impl Throttled {
    /// Limits or withholds the records of the throttled targets. Returns `None` if there are no such targets.
    pub(super) fn apply(broker: &Broker, follower: i32, targets: &mut [Target]) -> Option<Throttled> {
        let rate = broker.node.config().replication.leader_throttled_rate?;
        let indexes: Vec<usize> = (0..targets.len()).filter(|index| is_throttled(&targets[*index], follower)).collect();
        if indexes.is_empty() {
            return None;
        }

        let now = broker.node.host.clock.monotonic();
        let (allowed, delay) = match broker.partitions.replicas.leader_quota.lock().allowance(follower, now, rate) {
            Allowance::Bytes(bytes) => (bytes, None),
            Allowance::After(delay) => (0, Some(delay)),
        };

        let mut left = allowed;
        for index in &indexes {
            let target = &mut targets[*index];
            target.requested.bytes_max = target.requested.bytes_max.min(allowed);
            // With only a small remainder, a partition would waste its turn.
            target.is_withheld = left < target.requested.bytes_max.max(1);
            left = left.saturating_sub(target.requested.bytes_max);
        }
        Some(Throttled { follower, rate, indexes, delay })
    }

    /// Charges the quota for the throttled records of a response.
    pub(super) fn record(&self, broker: &Broker, reading: &Reading) {
        let reads = self.indexes.iter().flat_map(|index| &reading.partitions[*index]);
        let bytes = reads.map(|read| read.slice.data.len()).sum();
        broker.partitions.replicas.leader_quota.lock().record(
            self.follower,
            broker.node.host.clock.monotonic(),
            self.rate,
            bytes,
        );
    }
}

fn is_throttled(target: &Target, follower: i32) -> bool {
    let replica = target.partition.as_ref().ok().and_then(|partition| partition.replica.as_ref());
    replica.is_some_and(|replica| {
        target.requested.fetch_offset < replica.log().readable_end(storage::ReadLimit::Follower)
            && replica.throttles(follower)
    })
}
