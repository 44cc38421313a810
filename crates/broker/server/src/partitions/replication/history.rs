//! Copies the producers that a log [has lost](storage::Log::lacks_history) from another replica.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use storage::ProducerEntry;

use super::{LocalReplica, Replicas};
use crate::node::{LastSuccess, Node};
use crate::partitions::scrub::peer_reads;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(node: Arc<Node>, replicas: Arc<Replicas>, success: LastSuccess) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut lacking = replicas.all();
        lacking.retain(|replica| replica.log().lacks_history());
        join_all(lacking.iter().map(|replica| restore(&node, replica))).await;
        success.record_if(lacking.iter().all(|replica| !replica.log().lacks_history()));
    }
}

async fn restore(node: &Node, replica: &LocalReplica) {
    let log = replica.log();
    let Some(snapshot) = find(node, replica, log.history_end()).await else { return };
    // After an error, the log still lacks its history.
    let _ = tasks::spawn_blocking(move || log.store_history(snapshot)).await;
}

/// Asks the replicas that have all committed records.
/// Returns an empty snapshot if all have lost theirs, and `None` while one is silent or has another version.
pub(super) async fn find(node: &Node, replica: &LocalReplica, offset: i64) -> Option<Vec<ProducerEntry>> {
    let committed = node.quorum.image();
    let partition = committed.image.topics.by_id(replica.id.topic_id)?.partition(replica.id.partition)?;
    let peers = Vec::from_iter(partition.isr.iter().chain(partition.elr.iter()).copied().filter(|id| *id != node.id));

    let mut is_lost = true;
    for peer in peers {
        match peer_reads::base_snapshot(node, peer, replica.id, offset).await {
            Ok(snapshot) => return Some(snapshot),
            Err(error) => is_lost &= error == peer_reads::LACKS_HISTORY,
        }
    }
    is_lost.then(Vec::new)
}
