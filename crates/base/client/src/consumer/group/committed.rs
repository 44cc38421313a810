//! Reads the committed offsets of a group.

use std::collections::BTreeMap;

use protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{TopicPartition, Uuid};

use super::member::{Identity, TopicNames};
use crate::connection::Connection;
use crate::error::{ClientError, check};

/// The last version of OffsetFetch that uses topic names; later ones use topic ids.
const BY_NAME_MAX: i16 = 9;
/// The first version of OffsetFetch that can wait for transactions (KIP-447).
const STABLE_FROM: i16 = 7;
/// The first version of OffsetFetch that supports several groups (KIP-709).
const GROUPS_FROM: i16 = 8;

/// A committed offset of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch at the time of the commit, if the member sent it.
    pub leader_epoch: Option<i32>,
    /// Whether the client has stored a state of its own with the offset.
    pub has_metadata: bool,
}

/// Returns all committed offsets, also if an open transaction will change them.
pub(crate) async fn fetch(
    connection: &Connection,
    group_id: &str,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
    let version = connection.version::<OffsetFetchRequest>(BY_NAME_MAX)?;
    let response = connection.call_up_to(&request(group_id, None, version), version).await?;
    read(response, &TopicNames::new())
}

/// Returns the offsets at which a member continues.
/// Fails with a retriable error while a transaction has pending offsets.
pub(super) async fn fetch_as(
    connection: &Connection,
    group_id: &str,
    identity: Identity,
    partitions: &[TopicPartition],
    names: &TopicNames,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let version_max = if identity.is_by_epoch { i16::MAX } else { BY_NAME_MAX };
    let version = connection.version::<OffsetFetchRequest>(version_max)?;
    let mut request = request(group_id, Some(partitions), version);
    request.require_stable = version >= STABLE_FROM;
    if identity.is_by_epoch {
        add_member(&mut request, &identity, names);
    }

    let response = connection.call_up_to(&request, version).await?;
    read(response, names)
}

/// The coordinator checks the epoch, so that a member does not get the offset of a partition that now belongs to
/// another member.
fn add_member(request: &mut OffsetFetchRequest, identity: &Identity, names: &TopicNames) {
    let id = |name: &str| names.iter().find(|(_, known)| *known == name).map(|(id, _)| *id);
    for group in &mut request.groups {
        group.member_id = Some(identity.member_id.clone());
        group.member_epoch = identity.epoch;
        for topic in group.topics.iter_mut().flatten() {
            topic.topic_id = id(&topic.name).unwrap_or_default();
        }
    }
}

fn request(group_id: &str, partitions: Option<&[TopicPartition]>, version: i16) -> OffsetFetchRequest {
    let topics = partitions.map(|partitions| {
        let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for TopicPartition { topic, partition } in partitions {
            topics.entry(topic.to_string()).or_default().push(*partition);
        }
        topics
    });

    if version < GROUPS_FROM {
        let topic = |(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
        return OffsetFetchRequest {
            group_id: group_id.to_owned(),
            topics: topics.map(|topics| topics.into_iter().map(topic).collect()),
            ..OffsetFetchRequest::default()
        };
    }

    let topic = |(name, partition_indexes)| OffsetFetchRequestTopics {
        name,
        partition_indexes,
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: group_id.to_owned(),
        topics: topics.map(|topics| topics.into_iter().map(topic).collect()),
        ..OffsetFetchRequestGroup::default()
    };
    OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() }
}

fn read(
    response: OffsetFetchResponse,
    names: &TopicNames,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
    check(response.error_code, None)?;

    let mut offsets = BTreeMap::new();
    // The versions before `GROUPS_FROM` fill `topics`, and the later ones fill `groups`.
    for topic in response.topics {
        for partition in topic.partitions {
            check(partition.error_code, None)?;
            let metadata = partition.metadata.as_deref();
            if let Some(offset) = known(partition.committed_offset, partition.committed_leader_epoch, metadata) {
                offsets.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), offset);
            }
        }
    }

    for group in response.groups {
        check(group.error_code, None)?;
        for topic in group.topics {
            let name = name_of(topic.name, topic.topic_id, names);
            for partition in topic.partitions {
                check(partition.error_code, None)?;
                let metadata = partition.metadata.as_deref();
                if let Some(offset) = known(partition.committed_offset, partition.committed_leader_epoch, metadata) {
                    offsets.insert(TopicPartition::new(name.as_str(), partition.partition_index), offset);
                }
            }
        }
    }
    Ok(offsets)
}

/// Returns the name of a topic from a response that has either its name or its id.
fn name_of(name: String, id: Uuid, names: &TopicNames) -> String {
    if id.is_zero() { name } else { names.get(&id).cloned().unwrap_or(name) }
}

/// Converts the fields of a partition. The value -1 stands for none.
fn known(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> Option<CommittedOffset> {
    if offset < 0 {
        return None;
    }

    // confluent-kafka ends even an empty text with NUL.
    let has_metadata = metadata.is_some_and(|text| !text.trim_end_matches('\0').is_empty());
    let leader_epoch = (leader_epoch >= 0).then_some(leader_epoch);
    Some(CommittedOffset { offset, leader_epoch, has_metadata })
}
