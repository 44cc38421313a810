//! Removes this broker from the in-sync replicas of partitions whose records it cannot store, or must copy again.
//!
//! A full disk does not stop a broker. Without this, its partitions would keep a leader that rejects all records, or
//! wait for a follower until `replica.lag.time.max.ms` ends.
//!
//! A leader that stays after a full disk may have [fenced](storage::Log::fenced_epoch) its epoch.
//! It then asks for the next one.

use protocol::messages::AlterPartitionRequest;
use protocol::messages::alter_partition_request::{PartitionData, TopicData};
use protocol::{PartitionId, Uuid};

use super::proposals::PROPOSALS_MAX;
use super::{Replicas, Shared, by_topic};
use crate::node::Node;

/// The replicas repeat their wish every second, so a lost or rejected request needs no handling.
pub(super) async fn run(node: &Node, replicas: &Replicas) {
    let Shared { withdrawals, fenced_epochs, .. } = &*replicas.shared;
    loop {
        tokio::select! {
            biased;
            () = withdrawals.filled() => {}
            () = fenced_epochs.filled() => {}
        }

        let committed = node.quorum.image();
        let known = |id: PartitionId| committed.image.topics.by_id(id.topic_id)?.partition(id.partition);
        let renewals = Vec::from_iter(fenced_epochs.take().into_iter().filter_map(|(id, fenced)| {
            let partition = known(id).filter(|known| known.leader_epoch == fenced)?;
            Some((id.topic_id, controller::epoch_renewal(id.partition, partition)))
        }));
        let withdrawal =
            |id: PartitionId| Some((id.topic_id, controller::withdrawal(node.id, id.partition, known(id)?)?));
        // A withdrawal ends the epoch too, and would be outdated after a renewal.
        let withdrawals = Vec::from_iter(withdrawals.take().into_keys().filter_map(withdrawal));

        if let partitions @ 1.. = send(node, &withdrawals).await {
            tracing::warn!(
                partitions,
                "this node left the in-sync replicas of partitions whose records it cannot store or must copy again"
            );
        }
        if let partitions @ 1.. = send(node, &renewals).await {
            tracing::info!(partitions, "this leader continues in a new leader epoch, because its disk was full");
        }
    }
}

/// Returns the number of proposals that the controller has accepted.
pub(crate) async fn send(node: &Node, proposals: &[(Uuid, PartitionData)]) -> usize {
    let mut accepted = 0;
    for proposals in proposals.chunks(PROPOSALS_MAX) {
        let topics = by_topic(proposals.iter().cloned(), |topic_id, partitions| TopicData { topic_id, partitions });
        let request = AlterPartitionRequest { broker_id: node.id, broker_epoch: node.epoch(), topics };
        let topics = node.ask_controller(&request).await.unwrap_or_default().topics;
        accepted += topics.iter().flat_map(|topic| &topic.partitions).filter(|result| result.error_code == 0).count();
    }
    accepted
}
