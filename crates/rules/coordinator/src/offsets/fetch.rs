//! OffsetFetch: returns committed offsets. The response waits until all earlier commits are durable.
//! After a commit has timed out, the response omits the commits that are not replicated, and does not wait.

use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, Uuid};

use super::new_partitions::START_MARK;
use crate::{CommittedOffset, GroupCoordinatorState, SavedGroup};

/// From this version on, a request contains several groups.
const GROUPS_FROM: i16 = 8;
/// From this version on, the response has a field for the group's error.
const GROUP_ERROR_FROM: i16 = 2;
/// The offset of a partition without a commit.
const NO_OFFSET: i64 = -1;

/// Returns the groups in a request of any version.
pub fn offset_fetch_groups(version: i16, request: OffsetFetchRequest) -> Vec<OffsetFetchRequestGroup> {
    if version >= GROUPS_FROM {
        return request.groups;
    }

    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    vec![OffsetFetchRequestGroup { group_id: request.group_id, topics, ..Default::default() }]
}

/// Builds the response for this version. Versions below 8 contain one group. Version 1 has error codes only for
/// partitions; later versions omit the partitions of a failed group.
pub fn offset_fetch_response(version: i16, mut groups: Vec<OffsetFetchResponseGroup>) -> OffsetFetchResponse {
    if version >= GROUP_ERROR_FROM {
        let failed = groups.iter_mut().filter(|group| group.error_code != 0);
        for group in failed {
            group.topics.clear();
        }
    }

    if version >= GROUPS_FROM {
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }

    let Some(group) = groups.into_iter().next() else { return OffsetFetchResponse::default() };
    let error_code = group.error_code;
    let topics = group.topics.into_iter().map(|topic| old_topic(topic, error_code));
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: if version >= GROUP_ERROR_FROM { error_code } else { 0 },
        ..OffsetFetchResponse::default()
    }
}

fn old_topic(topic: OffsetFetchResponseTopics, group_error: i16) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        // The reply of a failed group can contain an offset that was never committed.
        committed_offset: if group_error == 0 { partition.committed_offset } else { NO_OFFSET },
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: if group_error == 0 { partition.error_code } else { group_error },
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}

/// Builds the response for a group whose offsets are not available.
pub(crate) fn fetch_error(request: OffsetFetchRequestGroup, error: ErrorCode) -> OffsetFetchResponseGroup {
    let topics = request.topics.unwrap_or_default().into_iter().map(|topic| OffsetFetchResponseTopics {
        partitions: topic.partition_indexes.iter().map(|partition| fetched(*partition, None)).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    });
    OffsetFetchResponseGroup { group_id: request.group_id, topics: topics.collect(), error_code: error.code() }
}

impl GroupCoordinatorState {
    /// Returns the offsets of a group. Unknown groups, topics and partitions have offset -1 and no error.
    pub(crate) fn fetch_offsets(
        &self,
        request: OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        if let Some(group) = self.consumer_group(&request.group_id)
            && let Err(error) = group.check_fetch(&request)
        {
            return fetch_error(request, error);
        }
        if let Some(group) = self.streams_group(&request.group_id)
            && let Err(error) = group.check_fetch(&request)
        {
            return fetch_error(request, error);
        }

        let mut topics = match request.topics {
            Some(topics) => topics.into_iter().map(|topic| self.fetch_topic(&request.group_id, topic)).collect(),
            None => self.fetch_all(&request.group_id),
        };
        if require_stable && let Some(saved) = self.group(&request.group_id) {
            for topic in topics.iter_mut() {
                hide_unstable(saved, topic);
            }
        }
        OffsetFetchResponseGroup { group_id: request.group_id, topics, ..Default::default() }
    }

    fn fetch_topic(&self, group_id: &str, topic: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
        let offsets = self.offsets(group_id);
        let partitions = topic.partition_indexes.iter().map(|partition| {
            let offset = offsets.and_then(|offsets| offsets.get(&topic.name, *partition));
            fetched(*partition, offset.filter(|offset| is_of_topic(offset, topic.topic_id)))
        });
        let partitions = partitions.collect();
        OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
    }

    fn fetch_all(&self, group_id: &str) -> Vec<OffsetFetchResponseTopics> {
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        for (name, partition, offset) in self.offsets(group_id).into_iter().flat_map(|offsets| offsets.iter()) {
            if topics.last().is_none_or(|last| last.name != name) {
                topics.push(OffsetFetchResponseTopics {
                    name: name.to_owned(),
                    topic_id: offset.topic_id,
                    partitions: Vec::new(),
                });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(fetched(partition, Some(offset)));
            }
        }
        topics
    }
}

/// Replaces the offsets that an open transaction may change with an error, so that the consumer retries.
fn hide_unstable(saved: &SavedGroup, topic: &mut OffsetFetchResponseTopics) {
    for partition in &mut topic.partitions {
        if saved.is_pending(&topic.name, partition.partition_index) {
            *partition = fetched(partition.partition_index, None);
            partition.error_code = ErrorCode::UnstableOffsetCommit.code();
        }
    }
}

/// Whether the offset was committed for this topic, not for an earlier one with the same name.
/// A zero id matches every topic.
fn is_of_topic(offset: &CommittedOffset, topic_id: Uuid) -> bool {
    offset.topic_id.is_zero() || topic_id.is_zero() || offset.topic_id == topic_id
}

fn fetched(partition_index: i32, offset: Option<&CommittedOffset>) -> OffsetFetchResponsePartitions {
    let metadata = offset.map(|offset| &offset.metadata).filter(|text| *text != START_MARK);
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: offset.map_or(NO_OFFSET, |offset| offset.offset),
        committed_leader_epoch: offset.map_or(-1, |offset| offset.leader_epoch),
        metadata: Some(metadata.cloned().unwrap_or_default()),
        error_code: 0,
    }
}
