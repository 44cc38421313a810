//! Reads another replica for a repair. Unlike Fetch, this also reads a replica outside the ISR, and says where its
//! corrupt range ends. A negative offset in the request stands for [`Wanted::FirstCorruptRange`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{
    LogPosition, ReadBaseSnapshotRequest, ReadBaseSnapshotResponse, ReadLogEndRequest, ReadLogEndResponse,
    ReadReplicaRequest, ReadReplicaResponse,
};
use protocol::records::Batches;
use protocol::{ErrorCode, PartitionId};
use storage::files::producer_snapshot;
use storage::{ProducerEntry, RepairResponse};

use crate::node::{Node, long_work};
use crate::partitions::{Partition, ServedPartitions};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The answer to a request for a base snapshot from a replica that has lost producers.
pub(crate) const LACKS_HISTORY: ErrorCode = ErrorCode::UnknownProducerId;

/// The subject of a request.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// The batches from this offset on.
    Offset(i64),
    /// The start of the first known corrupt range, as [`RepairResponse::DamagedBelow`].
    /// Each other answer means that the replica knows none.
    FirstCorruptRange,
}

fn position(PartitionId { topic_id, partition }: PartitionId, offset: i64) -> LogPosition {
    LogPosition { topic_id, partition, offset }
}

fn requested(served: &ServedPartitions, at: LogPosition) -> Result<(Arc<Partition>, i64), ErrorCode> {
    if at.offset == i64::MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok((served.in_any_role(at.topic_id, at.partition).ok_or(ErrorCode::NotLeaderOrFollower)?, at.offset))
}

/// Whether a broker has none of Yeoul's features. Another version of Yeoul can lack the same requests as Apache Kafka.
pub(crate) fn is_apache_kafka(node: &Node, broker: i32) -> bool {
    let committed = node.quorum.image();
    let registration = committed.image.cluster.broker(broker);
    registration.is_some_and(|known| known.features.iter().all(|feature| !feature.name.starts_with("yeoul.")))
}

/// Returns [`storage::Log::base_snapshot_at`] of another replica. Apache Kafka has none.
pub(crate) async fn base_snapshot(
    node: &Node,
    broker: i32,
    id: PartitionId,
    at: i64,
) -> Result<Vec<ProducerEntry>, ErrorCode> {
    let request = ReadBaseSnapshotRequest { sender: node.proof(), position: position(id, at) };
    match node.ask_node(broker, &request, TIMEOUT).await {
        Err(ErrorCode::UnsupportedVersion) if is_apache_kafka(node, broker) => Ok(Vec::new()),
        response => producer_snapshot::decode(&response?.snapshot).or(Err(ErrorCode::CorruptMessage)),
    }
}

pub(crate) fn answer_base_snapshot(
    served: &ServedPartitions,
    request: ReadBaseSnapshotRequest,
) -> Result<ReadBaseSnapshotResponse, ErrorCode> {
    let (partition, offset) = requested(served, request.position)?;
    let encode =
        || partition.log.base_snapshot_at(offset).map(|snapshot| producer_snapshot::encode(snapshot, None).into());
    let lacked_history = partition.log.lacks_history();
    let snapshot = long_work::run_blocking(encode).map_err(|error| {
        tracing::warn!(%error, "a follower waits for producers that this node cannot read. Start all brokers, and run `yeoul scrub --bootstrap-server BROKER`");
        error.code()
    });
    if lacked_history || partition.log.lacks_history() {
        return Err(LACKS_HISTORY);
    }
    Ok(ReadBaseSnapshotResponse { error_code: 0, snapshot: snapshot? })
}

/// Returns the offset after the last record that a leader has stored.
pub(crate) async fn log_end(node: &Node, leader: i32, id: PartitionId) -> Result<i64, ErrorCode> {
    let request = ReadLogEndRequest { sender: node.proof(), topic_id: id.topic_id, partition: id.partition };
    Ok(node.ask_node(leader, &request, TIMEOUT).await?.end_offset)
}

pub(crate) fn answer_log_end(
    served: &ServedPartitions,
    request: ReadLogEndRequest,
) -> Result<ReadLogEndResponse, ErrorCode> {
    match served.in_any_role(request.topic_id, request.partition) {
        Some(led) if led.leads => Ok(ReadLogEndResponse { error_code: 0, end_offset: led.log.acknowledged_end() }),
        _ => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Fails if the broker does not answer, lacks the request, or cannot read its replica now.
pub(crate) async fn ask(
    node: &Node,
    broker: i32,
    id: PartitionId,
    wanted: Wanted,
) -> Result<RepairResponse, ErrorCode> {
    let offset = match wanted {
        Wanted::Offset(offset) => offset,
        Wanted::FirstCorruptRange => -1,
    };
    let request = ReadReplicaRequest { sender: node.proof(), position: position(id, offset) };

    let response = node.ask_node(broker, &request, TIMEOUT).await?;
    Ok(match response.batches {
        Some(batches) => RepairResponse::Batches(batches),
        None if response.is_damaged => RepairResponse::DamagedBelow(response.below_offset),
        None => RepairResponse::LacksBelow(response.below_offset),
    })
}

/// Checks that another broker can read all its records with these offsets. Damage gives `KAFKA_STORAGE_ERROR`.
pub(crate) async fn verify(node: &Node, broker: i32, id: PartitionId, offsets: Range<i64>) -> Result<(), ErrorCode> {
    let Range { start: mut offset, end } = offsets;
    // Callers repeat a failed check, which must not read the whole log again.
    let first_damage = ask(node, broker, id, Wanted::FirstCorruptRange).await?;
    if matches!(first_damage, RepairResponse::DamagedBelow(start) if start < end) {
        return Err(ErrorCode::KafkaStorageError);
    }

    while offset < end {
        let next = match ask(node, broker, id, Wanted::Offset(offset)).await? {
            RepairResponse::Batches(batches) => {
                Batches::new(&batches).map_while(Result::ok).last().map(|(last, _)| last.next_offset())
            }
            RepairResponse::DamagedBelow(_) => return Err(ErrorCode::KafkaStorageError),
            // The rules of the replica compare the ends of the logs.
            RepairResponse::LacksBelow(offset) => Some(offset),
        };
        offset = next.filter(|next| *next > offset).ok_or(ErrorCode::CorruptMessage)?;
    }
    Ok(())
}

/// Answers the request of another broker. A witness refuses [`Wanted::FirstCorruptRange`], so that it never passes for
/// a whole log.
pub(crate) async fn answer(
    node: &Node,
    served: &ServedPartitions,
    request: ReadReplicaRequest,
) -> Result<ReadReplicaResponse, ErrorCode> {
    let (partition, offset) = requested(served, request.position)?;
    let below = |below_offset| ReadReplicaResponse { below_offset, ..Default::default() };

    if node.is_witness() {
        if offset < 0 {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        // The missing history would otherwise look like a gap from compaction.
        let first_offset = partition.log.epochs().first().map_or(i64::MAX, |first| first.start_offset);
        if offset < first_offset {
            return Ok(below(first_offset));
        }
    }

    let read = move || {
        if offset < 0
            && let Some(range) = partition.log.corrupt_ranges().first()
        {
            return Ok(RepairResponse::DamagedBelow(range.start));
        }
        RepairResponse::read(&partition.log, offset)
    };
    match tasks::spawn_blocking(read).await {
        Ok(Ok(RepairResponse::Batches(batches))) => Ok(ReadReplicaResponse { batches: Some(batches), ..below(0) }),
        Ok(Ok(RepairResponse::LacksBelow(offset))) => Ok(below(offset)),
        Ok(Ok(RepairResponse::DamagedBelow(offset))) => Ok(ReadReplicaResponse { is_damaged: true, ..below(offset) }),
        _ => Err(ErrorCode::KafkaStorageError),
    }
}
