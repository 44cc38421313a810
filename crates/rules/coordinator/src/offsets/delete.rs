//! OffsetDelete and DeleteGroups.

use protocol::ErrorCode;
use protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::tombstone;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::withholding::Reassignable;
use crate::{GroupCoordinatorState, LiveGroups, Reply};

impl GroupCoordinatorState {
    /// Deletes offsets of topics to which no member subscribes.
    pub(crate) fn delete_offsets(
        &self,
        live: &mut LiveGroups,
        request: OffsetDeleteRequest,
        context: &mut Context,
    ) -> Reply {
        let group_id = request.group_id.as_str();
        if group_id.is_empty() {
            return deletion_error(ErrorCode::InvalidGroupId);
        }
        let Some(group) = live.find(group_id) else { return deletion_error(ErrorCode::GroupIdNotFound) };
        if let Err(error) = group.check_offset_deletion() {
            return deletion_error(error);
        }

        let topics = request.topics.into_iter().map(|topic| {
            let is_read = group.is_subscribed_to(&topic.name);
            self.delete_topic(group_id, topic, is_read, context)
        });
        let topics: Vec<_> = topics.collect();

        if let Some(withholding) = live.reassignable(group_id).map(Reassignable::withholding_mut) {
            for OffsetDeleteResponseTopic { name, partitions } in &topics {
                for deleted in partitions.iter().filter(|partition| partition.error_code == 0) {
                    withholding.end_skip(name, deleted.partition_index);
                }
            }
        }
        Reply::OffsetDelete(OffsetDeleteResponse { topics, ..OffsetDeleteResponse::default() })
    }

    fn delete_topic(
        &self,
        group_id: &str,
        topic: OffsetDeleteRequestTopic,
        is_read: bool,
        context: &mut Context,
    ) -> OffsetDeleteResponseTopic {
        let error = if is_read { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
        let mut partitions = Vec::new();
        for partition in topic.partitions {
            let partition_index = partition.partition_index;
            let is_known = self.group(group_id).is_some_and(|saved| saved.has_offset(&topic.name, partition_index));
            if !is_read && is_known {
                context.append(tombstone(group_id, &topic.name, partition_index));
            }
            partitions.push(OffsetDeleteResponsePartition { partition_index, error_code: error.code() });
        }
        OffsetDeleteResponseTopic { name: topic.name, partitions }
    }

    /// Deletes all offsets of deleted topics. A new topic with the same name has different records at these offsets.
    pub(crate) fn delete_topic_offsets(&self, topics: &[String], context: &mut Context) -> Reply {
        for (group_id, saved) in &self.groups {
            for record in topics.iter().flat_map(|topic| saved.tombstones(group_id, topic)) {
                context.append(record);
            }
        }
        Reply::TopicsDeleted(ErrorCode::None)
    }

    /// Deletes an empty group with its offsets.
    pub(crate) fn delete_group(&self, live: &mut LiveGroups, group_id: String, context: &mut Context) -> Reply {
        let error = match live.find(&group_id).map(AnyGroup::is_empty) {
            None => ErrorCode::GroupIdNotFound,
            Some(false) => ErrorCode::NonEmptyGroup,
            Some(true) => {
                if let Some(saved) = self.group(&group_id) {
                    let tombstones = saved.topics().into_iter().flat_map(|topic| saved.tombstones(&group_id, topic));
                    for record in tombstones {
                        context.append(record);
                    }
                }
                live.remove_group(&group_id, context);
                ErrorCode::None
            }
        };
        Reply::DeleteGroup(crate::state::deletion(group_id, error))
    }
}

fn deletion_error(error: ErrorCode) -> Reply {
    Reply::OffsetDelete(OffsetDeleteResponse { error_code: error.code(), ..OffsetDeleteResponse::default() })
}
