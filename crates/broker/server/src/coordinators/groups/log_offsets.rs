//! Reads the first or the last offset of partitions from their leaders.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::node::Node;
use crate::node::long_work::join_many;
use crate::partitions::Partitions;

/// A topic name and a partition number.
pub(super) type Key<'a> = (&'a str, i32);
type LogOffsets<'a> = BTreeMap<Key<'a>, Result<i64, ErrorCode>>;

/// An offset of a log, with the timestamp that selects it in ListOffsets.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    /// The log start offset.
    Start = -2,
    /// The high watermark.
    End = -1,
}

pub(super) async fn log_offsets<'a>(
    node: &Node,
    local: &Partitions,
    image: &Image,
    partitions: Vec<Key<'a>>,
    bound: Bound,
) -> LogOffsets<'a> {
    let mut by_leader = BTreeMap::<_, BTreeSet<Key>>::new();
    for (topic, number) in partitions {
        let partition = image.topics.by_name(topic).and_then(|topic| topic.partition(number));
        let leader = partition.map(|partition| partition.leader).filter(|leader| *leader >= 0);
        by_leader.entry(leader).or_default().insert((topic, number));
    }
    let answers: Vec<_> =
        by_leader.into_iter().map(|(leader, keys)| ask_leader(node, local, image, leader, keys, bound)).collect();
    join_many(answers).await.into_iter().flatten().collect()
}

async fn ask_leader<'a>(
    node: &Node,
    local: &Partitions,
    image: &Image,
    leader: Option<i32>,
    keys: BTreeSet<Key<'a>>,
    bound: Bound,
) -> LogOffsets<'a> {
    if leader == Some(node.id) {
        return keys.into_iter().map(|key| (key, own_offset(local, image, key, bound))).collect();
    }

    let response = match leader {
        Some(leader) => node.ask_broker(leader, &list_offsets(&keys, bound)).await,
        None => Err(ErrorCode::LeaderNotAvailable),
    };

    let mut found = LogOffsets::new();
    for topic in response.iter().flat_map(|response| &response.topics) {
        found.extend(topic.partitions.iter().map(|partition| {
            let offset =
                if partition.error_code == 0 { Ok(partition.offset) } else { Err(partition.error_code.into()) };
            ((topic.name.as_str(), partition.partition_index), offset)
        }));
    }
    let missing = Err(response.as_ref().err().copied().unwrap_or(ErrorCode::UnknownTopicOrPartition));
    keys.into_iter().map(|key| (key, found.get(&key).copied().unwrap_or(missing))).collect()
}

fn own_offset(local: &Partitions, image: &Image, (topic, number): Key, bound: Bound) -> Result<i64, ErrorCode> {
    // This broker can still serve a deleted topic of that name.
    let topic = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let led = local.by_id(topic.id, number)?;
    match bound {
        Bound::Start => Ok(led.log_start_offset()),
        // The high watermark of a new leader can be too low.
        Bound::End => led.check(replica::Replica::check_latest_offset).map(|()| led.log.high_watermark()),
    }
}

fn list_offsets(keys: &BTreeSet<Key>, bound: Bound) -> ListOffsetsRequest {
    let keys = Vec::from_iter(keys);
    let partition =
        |partition_index| ListOffsetsPartition { partition_index, timestamp: bound as i64, ..Default::default() };
    let topics = keys.chunk_by(|first, second| first.0 == second.0).map(|chunk| ListOffsetsTopic {
        name: chunk[0].0.to_owned(),
        partitions: chunk.iter().map(|(_, number)| partition(*number)).collect(),
    });
    ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }
}
