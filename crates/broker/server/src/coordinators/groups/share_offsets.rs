//! Reads the start offsets of share groups from the share coordinators, and the end offsets for their lag from the
//! partitions' leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::share_state::{SharePartitionKey, StateSummary};
use coordinator::{ShareReply, ShareRequest};
use metadata::{Image, Topic};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestedTopic;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use protocol::{ErrorCode, Uuid};

use super::log_offsets::{Bound, Key, log_offsets};
use super::share_state;
use crate::coordinators::Coordinators;
use crate::coordinators::share::persister::Persister;
use crate::node::Node;
use crate::node::long_work::join_many;
use crate::partitions::Partitions;

/// Stands for a start offset or a count that the share coordinator does not know.
const UNKNOWN: i32 = -1;

type Summaries<'a> = BTreeMap<Key<'a>, Result<StateSummary, ErrorCode>>;

/// Describes all initialized partitions of a group. This broker must coordinate the group.
pub(crate) async fn describe_all(
    node: &Node,
    local: &Partitions,
    coordinators: &Coordinators,
    group_id: &str,
) -> DescribedGroup {
    let partitions =
        match share_state::request(&coordinators.groups, ShareRequest::ListPartitions(group_id.to_owned())).await {
            Ok(ShareReply::Partitions(partitions)) => Vec::from_iter(partitions),
            Ok(_) => return failed_group(group_id, ErrorCode::UnknownServerError),
            Err(rejection) => return failed_group(group_id, rejection.code),
        };

    let published = node.published();
    let topics = partitions.chunk_by(|first, second| first.topic_id == second.topic_id).filter_map(|chunk| {
        let topic_name = published.image.topics.by_id(chunk[0].topic_id)?.name.to_string();
        Some(RequestedTopic { topic_name, partitions: chunk.iter().map(|id| id.partition).collect() })
    });
    let topics: Vec<_> = topics.collect();
    describe(node, local, coordinators, group_id, &topics).await
}

/// Describes these partitions. A partition that has no state, or does not exist, has the start offset -1.
pub(crate) async fn describe(
    node: &Node,
    local: &Partitions,
    coordinators: &Coordinators,
    group_id: &str,
    topics: &[RequestedTopic],
) -> DescribedGroup {
    let published = node.published();
    let summaries = summarize(&coordinators.persister, &published.image, group_id.into(), topics).await;
    let started = summaries.iter().filter(|(_, summary)| summary.as_ref().is_ok_and(has_lag));
    let started: Vec<Key> = started.map(|(key, _)| *key).collect();
    let ends = log_offsets(node, local, &published.image, started, Bound::End).await;

    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|number| {
            let key = (topic.topic_name.as_str(), *number);
            describe_partition(*number, summaries.get(&key), ends.get(&key))
                .unwrap_or_else(|error| failed_partition(*number, error))
        });
        let topic_id = published.image.topics.by_name(&topic.topic_name).map_or(Uuid::ZERO, |topic| topic.id);
        DescribedTopic { topic_name: topic.topic_name.clone(), topic_id, partitions: partitions.collect() }
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by_key(|topic| topic.topic_id.is_zero());
    DescribedGroup { group_id: group_id.to_owned(), topics, ..Default::default() }
}

pub(crate) fn failed_group(group_id: &str, error: ErrorCode) -> DescribedGroup {
    let error_code = error.code();
    let error_message = Some(error.message().to_owned());
    DescribedGroup { group_id: group_id.to_owned(), error_code, error_message, ..Default::default() }
}

pub(crate) fn failed_partition(partition_index: i32, error: ErrorCode) -> DescribedPartition {
    let error_code = error.code();
    let error_message = Some(error.message().to_owned());
    DescribedPartition { error_code, error_message, ..without_state(partition_index) }
}

fn without_state(partition_index: i32) -> DescribedPartition {
    DescribedPartition { partition_index, start_offset: UNKNOWN.into(), ..Default::default() }
}

fn has_lag(summary: &StateSummary) -> bool {
    summary.start_offset != i64::from(UNKNOWN) && summary.delivery_complete_count != UNKNOWN
}

/// The lag omits the records after the start offset whose delivery is complete (KIP-1226).
fn describe_partition(
    number: i32,
    summary: Option<&Result<StateSummary, ErrorCode>>,
    end: Option<&Result<i64, ErrorCode>>,
) -> Result<DescribedPartition, ErrorCode> {
    let Some(summary) = summary.copied().transpose()? else { return Ok(without_state(number)) };
    let StateSummary { start_offset, leader_epoch, delivery_complete_count, .. } = summary;
    let lag = end
        .copied()
        .transpose()?
        .map_or(UNKNOWN.into(), |end| end.saturating_sub(start_offset).saturating_sub(delivery_complete_count.into()));
    Ok(DescribedPartition { start_offset, leader_epoch, lag, ..without_state(number) })
}

/// Omits partitions that do not exist.
async fn summarize<'a>(
    persister: &Persister,
    image: &'a Image,
    group_id: Arc<str>,
    topics: &[RequestedTopic],
) -> Summaries<'a> {
    let mut operations = Vec::new();
    for requested in topics {
        let Some(topic) = image.topics.by_name(&requested.topic_name) else { continue };
        let existing = requested.partitions.iter().filter(|number| topic.partition(**number).is_some());
        operations.extend(existing.map(|number| summarize_partition(persister, Arc::clone(&group_id), topic, *number)));
    }
    join_many(operations).await.into_iter().collect()
}

async fn summarize_partition<'a>(
    persister: &Persister,
    group_id: Arc<str>,
    topic: &'a Topic,
    partition: i32,
) -> (Key<'a>, Result<StateSummary, ErrorCode>) {
    let summary = persister.summarize(&SharePartitionKey { group_id, topic_id: topic.id, partition }).await;
    ((&*topic.name, partition), summary.map_err(|error| error.code))
}
