//! AlterShareGroupOffsets, DeleteShareGroupOffsets, and the first step of DeleteGroups. All need an empty group.

use std::collections::BTreeMap;

use coordinator_runtime::Token;
use protocol::messages::{AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest};
use protocol::{ApiError, ErrorCode, Uuid};

use super::{ShareGroup, StateChange, TopicChange};
use crate::context::Context;
use crate::group::STRING_BYTES_MAX;
use crate::kind::AnyGroup;
use crate::{LiveGroups, rejection};

impl LiveGroups {
    /// Starts to set the start offsets of partitions. Creates the group if it does not exist.
    pub(super) fn alter_share_offsets(
        &mut self,
        token: Token,
        request: &AlterShareGroupOffsetsRequest,
        context: &mut Context,
    ) -> Result<StateChange, ApiError> {
        check_group_id(&request.group_id)?;
        self.with_share_group(&request.group_id, context, |group, context| {
            group.check_empty()?;
            let topics = existing_partitions(request, context);
            if topics.keys().any(|id| group.is_deleting(*id, context)) {
                let message = "The broker is deleting the offsets of a topic. Repeat the request.";
                return Err(ApiError::truncated(ErrorCode::CoordinatorLoadInProgress, message));
            }

            group.start_initialization(token, topics, context).map_err(|_| {
                if context.lacked_room.get() {
                    return rejection::no_room();
                }
                let message =
                    "The partitions of the group exceed max.message.bytes of __consumer_offsets. Raise this setting.";
                ApiError::truncated(ErrorCode::UnknownServerError, message)
            })
        })
    }

    /// Starts to delete the state of topics.
    pub(super) fn delete_share_offsets(
        &mut self,
        token: Token,
        request: &DeleteShareGroupOffsetsRequest,
        context: &mut Context,
    ) -> Result<StateChange, ApiError> {
        check_group_id(&request.group_id)?;
        let group = self.share_group(&request.group_id, "Group")?;
        group.check_empty()?;
        let topics = request.topics.iter().filter_map(|topic| context.catalog.image.topics.by_name(&topic.topic_name));
        Ok(group.start_deletion(token, &topics.map(|topic| topic.id).collect(), context))
    }

    /// Starts to delete all state of an empty share group.
    /// Returns `None` if there is no such group, or if it has no state.
    pub(crate) fn delete_share_state(
        &mut self,
        token: Token,
        group_id: &str,
        context: &mut Context,
    ) -> Option<StateChange> {
        let group = self.share_groups.get_mut(group_id).filter(|group| group.is_empty())?;
        let state = group.saved.state_partitions();
        let ids = state.initializing.keys().chain(state.initialized.keys()).chain(state.deleting.keys());
        let change = group.start_deletion(token, &ids.copied().collect(), context);
        if change.topics.is_empty() { None } else { Some(change) }
    }
}

impl ShareGroup {
    fn check_empty(&self) -> Result<(), ApiError> {
        if self.is_empty() { Ok(()) } else { Err(ApiError::new(ErrorCode::NonEmptyGroup, "The group is not empty.")) }
    }
}

/// The decoder replaces each invalid byte of a text with three bytes, so an id can exceed the key of a record.
fn check_group_id(group_id: &str) -> Result<(), ApiError> {
    if (1..=STRING_BYTES_MAX).contains(&group_id.len()) { Ok(()) } else { Err(ErrorCode::InvalidGroupId.into()) }
}

/// The last offset applies if a request repeats a partition.
fn existing_partitions(request: &AlterShareGroupOffsetsRequest, context: &Context) -> BTreeMap<Uuid, TopicChange> {
    let mut topics = BTreeMap::new();
    for requested in &request.topics {
        let Some(topic) = context.catalog.image.topics.by_name(&requested.topic_name) else { continue };
        for partition in &requested.partitions {
            if topic.partition(partition.partition_index).is_none() {
                continue;
            }
            let change = topics.entry(topic.id).or_insert_with(|| TopicChange::of(topic, []));
            change.start_offsets.insert(partition.partition_index, partition.start_offset);
        }
    }
    topics
}
