//! Removes this broker from the in-sync replicas of partitions whose records it cannot store, or must copy again.
//!
//! A full disk does not stop a broker. Without this, its partitions would keep a leader that rejects all records, or wait for a follower
//! until `replica.lag.time.max.ms` ends.

use protocol::messages::AlterPartitionRequest;
use protocol::messages::alter_partition_request::TopicData;

use super::proposals::PROPOSALS_MAX;
use super::{Replicas, by_topic};
use crate::node::Node;

/// The replicas repeat their wish every second, so a lost or rejected request needs no handling.
pub(super) async fn run(node: &Node, replicas: &Replicas) {
    let inbox = &replicas.shared.withdrawals;
    loop {
        inbox.filled().await;
        let committed = node.quorum.image();
        let withdrawals = Vec::from_iter(inbox.take().into_keys().filter_map(|(topic_id, number)| {
            let partition = committed.image.topics.by_id(topic_id)?.partition(number)?;
            Some((topic_id, controller::withdrawal(node.id, number, partition)?))
        }));
        for withdrawals in withdrawals.chunks(PROPOSALS_MAX) {
            let topics =
                by_topic(withdrawals.iter().cloned(), |topic_id, partitions| TopicData { topic_id, partitions });
            let request = AlterPartitionRequest { broker_id: node.id, broker_epoch: node.epoch(), topics };
            let topics = node.ask_controller(&request).await.unwrap_or_default().topics;
            let partitions =
                topics.iter().flat_map(|topic| &topic.partitions).filter(|result| result.error_code == 0).count();
            if partitions > 0 {
                tracing::warn!(
                    partitions,
                    "this node left the in-sync replicas of partitions whose records it cannot store or must copy again"
                );
            }
        }
    }
}
