//! The end of a takeover. `quorum::Survivor` begins it, and `docs/decisions/witness.md` has the reasons.

use metadata::{Image, Partition, TAKEOVER_VERSION};
use protocol::messages::{FeatureLevelRecord, PartitionChangeRecord};

use crate::Decision;
use crate::partition_change::{NO_LEADER, is_replicated};

/// Lets `min.insync.replicas` apply again when the other machine votes and is in sync, or has left the cluster. Replies whether it did.
///
/// Each partition gets a new epoch. Otherwise a leader that still counts the minimum as 1 could remove its follower and commit alone,
/// while the controller keeps that follower eligible.
pub fn end_takeover(image: &Image, is_only_voter: bool) -> Decision<bool> {
    let partitions =
        || image.topics.iter().flat_map(|topic| topic.partitions().map(|(number, it)| (topic.id, number, it)));
    let lacks_vote = is_only_voter && image.cluster.brokers().nth(1).is_some();
    if !image.features.is_taken_over() || lacks_vote || partitions().any(|(.., partition)| lacks_replica(partition)) {
        return Decision::unchanged(false);
    }
    let epochs = partitions().filter(|(.., it)| is_replicated(it)).map(|(topic_id, partition_id, it)| {
        PartitionChangeRecord { topic_id, partition_id, isr: Some(it.isr.clone()), ..Default::default() }.into()
    });
    let mark = FeatureLevelRecord { name: TAKEOVER_VERSION.to_owned(), feature_level: 0 };
    Decision { records: epochs.chain([mark.into()]).collect(), reply: true }
}

/// A partition without a leader may never return, so the others must not wait for it.
fn lacks_replica(partition: &Partition) -> bool {
    let in_sync = partition.brokers_in_sync().count();
    partition.leader != NO_LEADER && in_sync + partition.incomplete_new_replicas() < partition.replicas.len()
}
