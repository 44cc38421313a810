//! Reads another replica for a repair, with Inspect. Unlike Fetch, this also reads a replica outside the ISR, and says
//! where its corrupt range ends.
//!
//! The request has a topic id, a partition (i32) and an offset (i64). The response has the kind of the
//! [`RepairResponse`] (u8), and then its batches or its offset (i64). A negative offset in the request stands for
//! [`Wanted::FirstCorruptRange`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use protocol::records::Batches;
use protocol::{DecodeError, ErrorCode, PartitionId, Reader};
use storage::files::producer_snapshot;
use storage::{ProducerEntry, RepairResponse};

use crate::node::inspect::Kind;
use crate::node::{Node, long_work};
use crate::partitions::{Partition, ServedPartitions};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The answer to a request for a base snapshot from a replica that has lost producers.
pub(crate) const LACKS_HISTORY: ErrorCode = ErrorCode::UnknownProducerId;
const BATCHES: u8 = 0;
const LACKS: u8 = 1;
const DAMAGED: u8 = 2;

/// The subject of a request.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// The batches from this offset on.
    Offset(i64),
    /// The start of the first known corrupt range, as [`RepairResponse::DamagedBelow`].
    /// Each other answer means that the replica knows none.
    FirstCorruptRange,
}

fn request(PartitionId { topic_id, partition }: PartitionId, offset: i64) -> Bytes {
    [&topic_id.0[..], &partition.to_be_bytes(), &offset.to_be_bytes()].concat().into()
}

fn requested(served: &ServedPartitions, request: Bytes) -> Result<(Arc<Partition>, i64), ErrorCode> {
    let read = |mut request: Reader| Ok::<_, DecodeError>((request.uuid()?, request.i32()?, request.i64()?));
    let valid = read(Reader::new(request)).ok().filter(|(_, _, offset)| *offset < i64::MAX);
    let (topic_id, number, offset) = valid.ok_or(ErrorCode::InvalidRequest)?;
    Ok((served.in_any_role(topic_id, number).ok_or(ErrorCode::NotLeaderOrFollower)?, offset))
}

/// Returns [`storage::Log::base_snapshot_at`] of another replica. Apache Kafka has none.
pub(crate) async fn base_snapshot(
    node: &Node,
    broker: i32,
    id: PartitionId,
    at: i64,
) -> Result<Vec<ProducerEntry>, ErrorCode> {
    match node.inspect(broker, Kind::BaseSnapshot, request(id, at), TIMEOUT).await {
        Err(ErrorCode::UnsupportedVersion) => Ok(Vec::new()),
        response => producer_snapshot::decode(&response?).or(Err(ErrorCode::CorruptMessage)),
    }
}

pub(crate) fn answer_base_snapshot(served: &ServedPartitions, request: Bytes) -> Result<Bytes, ErrorCode> {
    let (partition, offset) = requested(served, request)?;
    let encode =
        || partition.log.base_snapshot_at(offset).map(|snapshot| producer_snapshot::encode(snapshot, None).into());
    let lacked_history = partition.log.lacks_history();
    let snapshot = long_work::run_blocking(encode).map_err(|error| {
        tracing::warn!(%error, "a follower waits for producers that this node cannot read. Start all brokers, and run `yeoul scrub --bootstrap-server BROKER`");
        error.code()
    });
    if lacked_history || partition.log.lacks_history() { Err(LACKS_HISTORY) } else { snapshot }
}

/// Returns the offset after the last record that a leader has stored.
pub(crate) async fn log_end(node: &Node, leader: i32, id: PartitionId) -> Result<i64, ErrorCode> {
    let mut response = node.inspect(leader, Kind::LogEnd, request(id, 0), TIMEOUT).await?;
    response.try_get_i64().or(Err(ErrorCode::CorruptMessage))
}

pub(crate) fn answer_log_end(served: &ServedPartitions, request: Bytes) -> Result<Bytes, ErrorCode> {
    let (partition, _) = requested(served, request)?;
    if !partition.leads {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(Bytes::copy_from_slice(&partition.log.acknowledged_end().to_be_bytes()))
}

/// Fails if the broker does not answer, is Apache Kafka, or cannot read its replica now.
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
    let mut response = node.inspect(broker, Kind::Repair, request(id, offset), TIMEOUT).await?;

    let decoded = match response.try_get_u8() {
        Ok(BATCHES) => Some(RepairResponse::Batches(response)),
        Ok(LACKS) => response.try_get_i64().ok().map(RepairResponse::LacksBelow),
        Ok(DAMAGED) => response.try_get_i64().ok().map(RepairResponse::DamagedBelow),
        _ => None,
    };
    decoded.ok_or(ErrorCode::CorruptMessage)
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
pub(crate) async fn answer(node: &Node, served: &ServedPartitions, request: Bytes) -> Result<Bytes, ErrorCode> {
    let (partition, offset) = requested(served, request)?;
    let response = |kind: u8, rest: &[u8]| Ok([&[kind], rest].concat().into());

    if node.is_witness() {
        if offset < 0 {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        // The missing history would otherwise look like a gap from compaction.
        let first_offset = partition.log.epochs().first().map_or(i64::MAX, |first| first.start_offset);
        if offset < first_offset {
            return response(LACKS, &first_offset.to_be_bytes());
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
        Ok(Ok(RepairResponse::Batches(batches))) => response(BATCHES, &batches),
        Ok(Ok(RepairResponse::LacksBelow(offset))) => response(LACKS, &offset.to_be_bytes()),
        Ok(Ok(RepairResponse::DamagedBelow(offset))) => response(DAMAGED, &offset.to_be_bytes()),
        _ => Err(ErrorCode::KafkaStorageError),
    }
}
