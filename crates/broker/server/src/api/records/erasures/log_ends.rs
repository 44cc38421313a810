//! Refuses the erasure of a future record. Its leader would keep it, and its followers would drop it.

use std::collections::BTreeMap;

use controller::offsets_to_check;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{EraseRecordsRequest, ListOffsetsRequest};
use protocol::{ApiError, ErrorCode};

use crate::Broker;

/// The timestamp that selects the high watermark.
const LATEST: i64 = -1;

/// Checks that the offsets exist. A final refusal needs current metadata, because the topic or the leader epoch can be
/// new, and a deposed leader has an old high watermark.
pub(super) async fn check(broker: &Broker, request: &EraseRecordsRequest) -> Result<(), ApiError> {
    let Err(refusal) = compare(broker, request).await else { return Ok(()) };
    if refusal.code == ErrorCode::LeaderNotAvailable {
        return Err(refusal);
    }

    if Box::pin(broker.node.catch_up()).await.is_err() {
        return Err(ApiError::new(ErrorCode::NotController, client::OUTDATED_BROKER));
    }
    compare(broker, request).await
}

/// Compares the offsets with the high watermarks of their leaders.
async fn compare(broker: &Broker, request: &EraseRecordsRequest) -> Result<(), ApiError> {
    let published = broker.node.published();
    let topic = &request.topic_name;
    let offsets = offsets_to_check(&published.image, request)?;

    let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
    for &partition_index in offsets.keys() {
        let known = published.image.topics.by_id(request.topic_id).and_then(|it| it.partition(partition_index));
        if let Some((leader, current_leader_epoch)) = known.and_then(|it| Some((it.leading_broker()?, it.leader_epoch)))
        {
            let wanted = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp: LATEST };
            by_leader.entry(leader).or_default().push(wanted);
        }
    }

    let mut ends = BTreeMap::new();
    for (leader, partitions) in by_leader {
        ends.extend(high_watermarks(broker, leader, ListOffsetsTopic { name: topic.clone(), partitions }).await);
    }

    for (number, offset) in offsets {
        let Some(&end) = ends.get(&number) else {
            let message =
                format!("No leader of {topic}-{number} has confirmed that offset {offset} exists. Try again.");
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
        };
        if offset >= end {
            let message =
                format!("Offset {offset} of {topic}-{number} is out of range: the partition ends before offset {end}.");
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
        }
    }
    Ok(())
}

/// Omits the partitions for which the leader does not answer.
async fn high_watermarks(broker: &Broker, leader: i32, topic: ListOffsetsTopic) -> Vec<(i32, i64)> {
    if leader == broker.node.id {
        let own = |wanted: &ListOffsetsPartition| {
            let led = broker.partitions.by_name(&topic.name, wanted.partition_index).ok()?;
            broker.partitions.check_current(&led).and(led.check(replica::Replica::check_latest_offset)).ok()?;
            Some((wanted.partition_index, led.log.high_watermark()))
        };
        return topic.partitions.iter().filter_map(own).collect();
    }
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = broker.node.ask_broker(leader, &request).await.unwrap_or_default();
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.filter(|it| it.error_code == 0).map(|it| (it.partition_index, it.offset)).collect()
}
