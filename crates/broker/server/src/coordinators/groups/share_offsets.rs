//! Reads the start offsets of share groups from the share coordinators, and the end offsets for their lag from the
//! partitions' leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::share_state::{SharePartitionKey, StateSummary};
use coordinator::{ShareReply, ShareRequest};
use metadata::{Image, Topic};
use protocol::messages::ListOffsetsRequest;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestedTopic;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{ErrorCode, Uuid};

use super::share_state;
use crate::coordinators::Coordinators;
use crate::coordinators::share::persister::Persister;
use crate::node::Node;
use crate::node::long_work::join_many;
use crate::partitions::Partitions;

/// The timestamp that selects the high watermark.
const LATEST: i64 = -1;
/// Stands for a start offset or a count that the share coordinator does not know.
const UNKNOWN: i32 = -1;

/// A topic name and a partition number.
type Key<'a> = (&'a str, i32);
type Summaries<'a> = BTreeMap<Key<'a>, Result<StateSummary, ErrorCode>>;
type EndOffsets<'a> = BTreeMap<Key<'a>, Result<i64, ErrorCode>>;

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
    let ends = end_offsets(node, local, &published.image, started).await;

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

async fn end_offsets<'a>(node: &Node, local: &Partitions, image: &Image, partitions: Vec<Key<'a>>) -> EndOffsets<'a> {
    let mut by_leader = BTreeMap::<_, BTreeSet<Key>>::new();
    for (topic, number) in partitions {
        let partition = image.topics.by_name(topic).and_then(|topic| topic.partition(number));
        let leader = partition.map(|partition| partition.leader).filter(|leader| *leader >= 0);
        by_leader.entry(leader).or_default().insert((topic, number));
    }
    let answers: Vec<_> = by_leader.into_iter().map(|(leader, keys)| ask_leader(node, local, leader, keys)).collect();
    join_many(answers).await.into_iter().flatten().collect()
}

async fn ask_leader<'a>(
    node: &Node,
    local: &Partitions,
    leader: Option<i32>,
    keys: BTreeSet<Key<'a>>,
) -> EndOffsets<'a> {
    if leader == Some(node.id) {
        let own_end = |(topic, number)| local.by_name(topic, number).map(|led| led.log.high_watermark());
        return keys.into_iter().map(|key| (key, own_end(key))).collect();
    }

    let response = match leader {
        Some(leader) => node.ask_broker(leader, &list_offsets(&keys)).await,
        None => Err(ErrorCode::LeaderNotAvailable),
    };

    let mut found = EndOffsets::new();
    for topic in response.iter().flat_map(|response| &response.topics) {
        found.extend(topic.partitions.iter().map(|partition| {
            let end = if partition.error_code == 0 { Ok(partition.offset) } else { Err(partition.error_code.into()) };
            ((topic.name.as_str(), partition.partition_index), end)
        }));
    }
    let missing = Err(response.as_ref().err().copied().unwrap_or(ErrorCode::UnknownTopicOrPartition));
    keys.into_iter().map(|key| (key, found.get(&key).copied().unwrap_or(missing))).collect()
}

fn list_offsets(keys: &BTreeSet<Key>) -> ListOffsetsRequest {
    let keys = Vec::from_iter(keys);
    let partition = |partition_index| ListOffsetsPartition { partition_index, timestamp: LATEST, ..Default::default() };
    let topics = keys.chunk_by(|first, second| first.0 == second.0).map(|chunk| ListOffsetsTopic {
        name: chunk[0].0.to_owned(),
        partitions: chunk.iter().map(|(_, number)| partition(*number)).collect(),
    });
    ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }
}
