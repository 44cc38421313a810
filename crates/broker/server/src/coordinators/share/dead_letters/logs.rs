//! Reads the records for dead letters, and appends the letters on this broker or another broker.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::records::{BatchHeader, Batches, RecordRefs, open_batch};
use protocol::{ErrorCode, Records};
use storage::{AppendError, AppendInfo, Origin, ReadLimit, ReadRequest};
use tokio::time::Instant;

use super::letters::LetterBatch;
use super::topic::LetterPartition;
use crate::node::Node;
use crate::partitions::tier::{TierReader, TierUse};
use crate::partitions::{Partition, Partitions};

/// The records of a batch that is larger after decompression get letters without a copy.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
const READ_BYTES: usize = 1 << 20;
/// The time for which the leader of a dead letter partition waits for its followers.
const REPLICATION_TIMEOUT_MS: u16 = 20_000;

/// Offers the records of the source to a batch until it is full. Stops at a record that it cannot read. Can wait for
/// the disk. Returns the chunk that it needs from the tier to continue.
pub(super) fn copy_records(reader: TierReader, source: &Partition, letters: &mut LetterBatch) -> Option<TierUse> {
    loop {
        let next = letters.next_offset()?;
        let offset = next.max(source.log_start_offset());
        let request = ReadRequest { offset, max_bytes: READ_BYTES, min_one_batch: true, up_to: ReadLimit::LogEnd };
        let read = reader.read(source, request).ok()?;
        let Some(run) = source.log.load(read.slice.data).ok()? else { return read.tiered };
        for (header, batch) in Batches::new(&run).map_while(Result::ok) {
            if letters.next_offset().is_some_and(|next| next < header.next_offset()) {
                copy_batch(&header, batch, letters);
                letters.skip_to(header.next_offset());
            }
        }
        if letters.next_offset() == Some(next) {
            return None;
        }
    }
}

fn copy_batch(header: &BatchHeader, batch: &[u8], letters: &mut LetterBatch) {
    let Ok((header, payload)) = open_batch(header, batch, DECOMPRESSED_BYTES_MAX.min(*storage::DECOMPRESSED_BYTES_MAX))
    else {
        return;
    };
    for record in RecordRefs::new(header.records_count, &payload).map_while(Result::ok) {
        letters.offer(header.base_offset.wrapping_add(record.offset_delta.into()), record.key, record.value);
    }
}

/// Writes a batch once, as a producer with acks=all does.
pub(super) async fn produce(
    node: &Node,
    partitions: &Partitions,
    partition: LetterPartition,
    batch: Bytes,
) -> Result<(), ErrorCode> {
    let written = match partition.leader {
        ..0 => Err(ErrorCode::LeaderNotAvailable),
        leader if leader == node.id => append(node, partitions, partition, batch).await,
        _ => send(node, partition, batch).await,
    };

    // A restore point that lacks the letter must not have the start offset after its record.
    node.pass_hold().await;
    written
}

async fn append(
    node: &Node,
    partitions: &Partitions,
    destination: LetterPartition,
    batch: Bytes,
) -> Result<(), ErrorCode> {
    let pass = node.pass_hold().await;
    let partition = partitions.by_id(destination.topic_id, destination.index)?;
    // Only the handler of Produce validates schemas.
    if partition.key_validation.or(partition.value_validation).is_some() {
        return send(node, destination, batch).await;
    }

    partition.check(replica::Replica::check_produce)?;
    let now_ms = node.host.clock.now_ms();
    let info = AppendInfo { leader_epoch: partition.leader_epoch, now_ms, origin: Origin::Client };
    let appended = partition.append(pass, batch.into(), info, None).map_err(|error| match error {
        // A frozen log is moving to another log directory.
        AppendError::Leadership(_) | AppendError::Frozen(_) => ErrorCode::NotLeaderOrFollower,
        error => error.code(),
    })?;

    partition.meter.produced();
    if partition.acknowledgements.wait(vec![appended.pending]).await != Ok(true) {
        return Err(ErrorCode::KafkaStorageError);
    }
    let deadline = Instant::now() + Duration::from_millis(REPLICATION_TIMEOUT_MS.into());
    partitions.served.committed(&partition, appended.last_offset + 1, deadline).await
}

async fn send(node: &Node, destination: LetterPartition, batch: Bytes) -> Result<(), ErrorCode> {
    let LetterPartition { topic_id, index, leader, .. } = destination;
    let partition_data = vec![PartitionProduceData { index, records: Records::from(batch) }];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: REPLICATION_TIMEOUT_MS.into(),
        topic_data: vec![TopicProduceData { topic_id, partition_data, ..Default::default() }],
        ..Default::default()
    };
    let response = node.ask_broker(leader, &request).await?;
    let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
    match result.ok_or(ErrorCode::UnknownServerError)?.error_code {
        0 => Ok(()),
        code => Err(code.into()),
    }
}
