//! Commits offsets for a group member or an administrator.

use std::collections::BTreeMap;

use protocol::messages::OffsetCommitRequest;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::{TopicPartition, Uuid};

use super::member::Identity;
use crate::connection::Connection;
use crate::consumer::GroupOptions;
use crate::error::{ClientError, check};

/// The last version of OffsetCommit that uses topic names; later ones use topic ids.
pub(crate) const COMMIT_BY_NAME_MAX: i16 = 9;

/// Topic ids by name, as far as known.
pub(super) type TopicIds<'a> = BTreeMap<&'a str, Uuid>;

/// Commits the offsets of the next records to read.
pub(super) async fn commit(
    connection: &Connection,
    options: &GroupOptions,
    identity: Identity,
    offsets: &[(TopicPartition, i64)],
    ids: &TopicIds<'_>,
) -> Result<(), ClientError> {
    let has_all_ids = offsets.iter().all(|(tp, _)| ids.contains_key(&*tp.topic));
    let mut topics = commit_topics(offsets);
    for topic in &mut topics {
        topic.topic_id = ids.get(topic.name.as_str()).copied().unwrap_or_default();
    }
    let request = OffsetCommitRequest {
        group_id: options.group_id.clone(),
        generation_id_or_member_epoch: identity.epoch,
        member_id: identity.member_id,
        group_instance_id: options.instance_id.clone(),
        topics,
        ..OffsetCommitRequest::default()
    };

    let version_max = if has_all_ids { i16::MAX } else { COMMIT_BY_NAME_MAX };
    let response = connection.call_up_to(&request, version_max).await?;
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        check(partition.error_code, None)?;
    }
    Ok(())
}

/// Groups offsets by topic for a request.
pub(crate) fn commit_topics(offsets: &[(TopicPartition, i64)]) -> Vec<OffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, offset) in offsets {
        topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: *offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(String::new()),
        });
    }

    let topic = |(name, partitions): (&str, Vec<_>)| OffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions,
        ..OffsetCommitRequestTopic::default()
    };
    topics.into_iter().map(topic).collect()
}
