//! Writes the marker that ends a transaction in a partition of this broker.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use protocol::ErrorCode;
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::records::end_txn_marker;
use storage::{AppendError, AppendInfo, AppendResult, Origin};
use tokio::time::Instant;

use crate::coordinators::groups::Groups;
use crate::node::Node;
use crate::node::hold::HoldPass;
use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::partitions::{Partition, Partitions, ServedPartitions};

/// The time that a marker waits for the followers. The request contains no timeout.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Appends a marker during the call. The future completes when all in-sync replicas have the marker.
pub(crate) fn write_marker(
    node: &Node,
    pass: HoldPass,
    partitions: &Partitions,
    groups: &Groups,
    topic: &str,
    number: i32,
    marker: &WritableTxnMarker,
) -> impl Future<Output = ErrorCode> + use<> {
    let partition = partitions.by_name(topic, number).and_then(|found| check_producer(marker).map(|()| found));
    if partition.is_ok() && topic == CONSUMER_OFFSETS {
        return groups.write_marker(number, marker).left_future();
    }
    let appended = partition.and_then(|partition| append(node, pass, partition, marker));
    let served = Arc::clone(&partitions.served);
    let outcome = async move { committed(&served, appended?).await };
    outcome.map(|outcome| outcome.err().unwrap_or(ErrorCode::None)).right_future()
}

/// Kafka has no specific error for a marker without a producer.
fn check_producer(marker: &WritableTxnMarker) -> Result<(), ErrorCode> {
    if marker.producer_id < 0 || marker.producer_epoch < 0 { Err(ErrorCode::UnknownServerError) } else { Ok(()) }
}

fn append(
    node: &Node,
    pass: HoldPass,
    partition: Arc<Partition>,
    marker: &WritableTxnMarker,
) -> Result<(Arc<Partition>, AppendResult), ErrorCode> {
    partition.check(replica::Replica::check_produce)?;
    let WritableTxnMarker { producer_id, producer_epoch, transaction_result, coordinator_epoch, .. } = *marker;
    let now_ms = node.host.clock.now_ms();
    let batch = end_txn_marker(now_ms, producer_id, producer_epoch, transaction_result, coordinator_epoch);
    let origin = Origin::Marker { is_v2: marker.transaction_version >= 2 };
    let info = AppendInfo { leader_epoch: partition.leader_epoch, now_ms, origin };
    match partition.append(pass, batch.into(), info, None) {
        Ok(appended) => Ok((partition, appended)),
        // A frozen log is moving to another log directory. The sender retries after this error.
        Err(AppendError::Leadership(_) | AppendError::Frozen(_)) => Err(ErrorCode::NotLeaderOrFollower),
        Err(error) => Err(error.code()),
    }
}

async fn committed(
    served: &ServedPartitions,
    (partition, appended): (Arc<Partition>, AppendResult),
) -> Result<(), ErrorCode> {
    if partition.acknowledgements.wait(vec![appended.pending]).await != Ok(true) {
        return Err(ErrorCode::KafkaStorageError);
    }
    served.committed(&partition, appended.last_offset + 1, Instant::now() + REPLICATION_TIMEOUT).await?;
    // The log may have moved to another log directory in the meantime.
    served.current(&partition).unwrap_or(partition).log.refresh_last_stable_offset();
    Ok(())
}
