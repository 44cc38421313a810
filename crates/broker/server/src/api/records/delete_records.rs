//! DeleteRecords (KIP-107): advances log start offsets.
//! The response is sent when the new offsets are durable on all live replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use protocol::ErrorCode;
use protocol::messages::delete_records_request::DeleteRecordsTopic;
use protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::Node;
use crate::node::internal_topics::is_internal;
use crate::partitions::Partition;
use crate::partitions::tier::upload::retention::delete_below;

/// The response contains this if the request failed.
const NO_LOW_WATERMARK: i64 = -1;

/// The requested offsets by topic and partition. If a partition occurs several times, the last one counts, as in Kafka.
type RequestedOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

/// An accepted deletion, with its offset.
enum Submitted {
    Local(Arc<Partition>, i64, Flush),
    /// The log must keep the records until the pointer has moved.
    Tiered(Arc<Partition>, i64),
}

/// The result of the flush of a new log start offset. `None` if the log starts there already.
type Flush = Option<oneshot::Receiver<bool>>;

impl Handle for DeleteRecordsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // The store may still lack the records for a restore point.
        let Some(delay) = broker.partitions.tier.rounds.deletions.delay() else {
            return delete(broker, call, self);
        };
        let broker = Arc::clone(broker);
        Started::LongPoll(Box::pin(async move {
            delay.await;
            let started = delete(&broker, call, self);
            started.done().await
        }))
    }
}

fn delete(broker: &Broker, call: Call, request: DeleteRecordsRequest) -> Started {
    let access = call.access(broker);
    let submitted: Vec<_> = requested_offsets(request.topics)
        .into_iter()
        .map(|(topic, offsets)| {
            let checked = access.check(checks::delete_records::TOPIC, &topic);
            let submit = |(number, offset)| (number, checked.and_then(|()| submit(broker, &topic, number, offset)));
            let partitions: Vec<_> = offsets.into_iter().map(submit).collect();
            (topic, partitions)
        })
        .collect();

    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let node = Arc::clone(&broker.node);
    // The followers can take long, and their fetches must not wait behind this request.
    Started::LongPoll(Box::pin(async move {
        let mut response = DeleteRecordsResponse::default();
        for (name, submitted) in submitted {
            let mut partitions = Vec::new();
            for (number, submitted) in submitted {
                partitions.push(settle(&node, number, submitted, deadline).await);
            }
            response.topics.push(DeleteRecordsTopicResult { name, partitions });
        }
        call.respond(&response)
    }))
}

fn requested_offsets(topics: Vec<DeleteRecordsTopic>) -> RequestedOffsets {
    let mut requested = RequestedOffsets::new();
    for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let offsets = topic.partitions.iter().map(|partition| (partition.partition_index, partition.offset));
        requested.entry(topic.name).or_default().extend(offsets);
    }
    requested
}

fn submit(broker: &Broker, topic: &str, number: i32, offset: i64) -> Result<Submitted, ErrorCode> {
    let partition = broker.partitions.by_name(topic, number);
    if is_internal(topic) && !matches!(partition, Err(ErrorCode::UnknownTopicOrPartition)) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = partition?;

    let image = &broker.node.published().image;
    if controller::is_protected(image, topic) || controller::joins_partitions(image, topic) {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = partition.log.requested_start(offset).map_err(|error| error.code())?;
    if image.tiers.is_tiered(partition.topic_id) {
        return Ok(Submitted::Tiered(partition, offset));
    }
    delete_locally(&partition, offset).map(|flush| Submitted::Local(partition, offset, flush))
}

fn delete_locally(partition: &Partition, offset: i64) -> Result<Flush, ErrorCode> {
    let lsn = partition.log.delete_records(offset).map_err(|error| error.code())?;
    Ok(lsn.map(|lsn| partition.acknowledgements.wait_for_journal(lsn)))
}

async fn settle(
    node: &Node,
    number: i32,
    submitted: Result<Submitted, ErrorCode>,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let (low_watermark, error) = match low_watermark(node, submitted, deadline).await {
        Ok(offset) => (offset, ErrorCode::None),
        Err(error) => (NO_LOW_WATERMARK, error),
    };
    DeleteRecordsPartitionResult { partition_index: number, low_watermark, error_code: error.code() }
}

/// Tiering can be switched on or off at any moment. So the deletion must reach both the logs and the pointer.
async fn low_watermark(
    node: &Node,
    submitted: Result<Submitted, ErrorCode>,
    deadline: Instant,
) -> Result<i64, ErrorCode> {
    let (partition, offset, flush) = match submitted? {
        Submitted::Local(partition, offset, flush) => (partition, offset, flush),
        Submitted::Tiered(partition, offset) => {
            delete_below(node, &partition, offset).await?;
            delete_locally(&partition, offset).map(|flush| (partition, offset, flush))?
        }
    };

    if let Some(flushed) = flush
        && !flushed.await.unwrap_or(false)
    {
        return Err(ErrorCode::KafkaStorageError);
    }

    delete_below(node, &partition, offset).await?;
    let log_start = partition.log_start_offset();
    if let Some(replica) = &partition.replica {
        replica.deleted_below(log_start, deadline).await?;
    }
    Ok(log_start)
}
