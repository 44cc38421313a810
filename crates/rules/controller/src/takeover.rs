//! The end of a takeover. `quorum::Survivor` begins it,
//! and `docs/internals/decisions/replication.md#the-takeover` has the reasons.

use metadata::{Image, Partition, TAKEOVER_VERSION};
use protocol::messages::FeatureLevelRecord;

use crate::Decision;
use crate::partition_change::NO_LEADER;

/// Lets `min.insync.replicas` apply again when the other machine votes and is in sync, or has left the cluster.
/// Replies whether it did.
pub fn end_takeover(image: &Image, is_only_voter: bool) -> Decision<bool> {
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    let lacks_vote = is_only_voter && image.cluster.brokers().nth(1).is_some();
    if !image.features.is_taken_over() || lacks_vote || partitions.any(|(_, partition)| lacks_replica(partition)) {
        return Decision::unchanged(false);
    }

    let mark = FeatureLevelRecord { name: TAKEOVER_VERSION.to_owned(), feature_level: 0 };
    Decision { records: vec![mark.into()], reply: true }
}

/// A partition without a leader may never return, so the others must not wait for it.
fn lacks_replica(partition: &Partition) -> bool {
    let in_sync = partition.brokers_in_sync().count();
    partition.leader != NO_LEADER && in_sync + partition.incomplete_new_replicas() < partition.replicas.len()
}
