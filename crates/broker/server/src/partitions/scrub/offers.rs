//! Reads another replica for a repair, with Inspect. Unlike Fetch, this also reads a replica outside the ISR, and says where its hole ends.
//!
//! The request has a topic id, a partition (i32) and an offset (i64). The response has the kind of the [`Offer`] (u8), and then its
//! batches or its offset (i64).

use std::time::Duration;

use bytes::{Buf, Bytes};
use protocol::{DecodeError, ErrorCode, Reader, Writer};
use storage::Offer;

use crate::node::Node;
use crate::node::inspect::Kind;
use crate::partitions::ServedPartitions;
use crate::partitions::replication::PartitionId;

const TIMEOUT: Duration = Duration::from_secs(10);
const BATCHES: u8 = 0;
const LACKS: u8 = 1;
const DAMAGED: u8 = 2;

/// Returns `None` if the broker does not answer, is Apache Kafka, or cannot read its replica now.
pub(super) async fn ask(node: &Node, broker: i32, (topic_id, partition): PartitionId, offset: i64) -> Option<Offer> {
    let mut request = Writer::new();
    request.uuid(topic_id);
    request.i32(partition);
    request.i64(offset);
    let mut response = node.inspect(broker, Kind::Offer, request.into_bytes(), TIMEOUT).await.ok()?;
    match response.try_get_u8().ok()? {
        BATCHES => Some(Offer::Batches(response)),
        LACKS => response.try_get_i64().ok().map(Offer::LacksBelow),
        DAMAGED => response.try_get_i64().ok().map(Offer::DamagedBelow),
        _ => None,
    }
}

/// Answers the request of another broker.
pub(crate) async fn answer(served: &ServedPartitions, request: Bytes) -> Result<Bytes, ErrorCode> {
    let read = |mut request: Reader| Ok::<_, DecodeError>((request.uuid()?, request.i32()?, request.i64()?));
    let valid = read(Reader::new(request)).ok().filter(|(_, _, offset)| *offset < i64::MAX);
    let (topic_id, number, offset) = valid.ok_or(ErrorCode::InvalidRequest)?;
    let partition = served.in_any_role(topic_id, number).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let response = |kind: u8, rest: &[u8]| Ok([&[kind], rest].concat().into());
    match quorum::spawn_blocking(move || partition.log.offer(offset)).await {
        Ok(Ok(Offer::Batches(batches))) => response(BATCHES, &batches),
        Ok(Ok(Offer::LacksBelow(offset))) => response(LACKS, &offset.to_be_bytes()),
        Ok(Ok(Offer::DamagedBelow(offset))) => response(DAMAGED, &offset.to_be_bytes()),
        _ => Err(ErrorCode::KafkaStorageError),
    }
}
