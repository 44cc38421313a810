//! Initializes the state of a share partition again after a loss of records, or of the state itself.

use coordinator::share_state::{SharePartitionKey, StoredState};
use coordinator::{ShareReply, ShareRequest};
use protocol::ApiError;
use protocol::messages::ShareGroupDescribeRequest;
use protocol::messages::share_group_describe_response::DescribedGroup;

use super::delivery::Delivery;
use super::driver::STORE_RETRY;
use super::persister::Persister;
use crate::coordinators::groups::{Groups, share_state};
use crate::coordinators::shell::partition_in;
use crate::node::Node;
use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::partitions::Partition;
use crate::partitions::tier::TierReader;

/// Returns the first offset at which the log lacks a record that the state describes.
///
/// New records can have taken these offsets already. They have a higher epoch than the last writer of the state.
pub(super) async fn first_lost_offset(
    reader: TierReader<'_>,
    partition: &Partition,
    stored: &StoredState,
) -> Option<i64> {
    let writer_epoch = stored.writer_epoch.unwrap_or(-1);
    let of_writer = STORE_RETRY.until_ok(|| reader.end_of_epoch(partition, writer_epoch), drop).await;
    Some(of_writer.map_or_else(|| partition.log.log_end_offset(), |(_, end_offset)| end_offset))
        .filter(|end| stored.exceeds(*end))
}

/// Replaces the state, because no write can lower its offsets.
pub(super) async fn move_back(
    persister: &Persister,
    delivery: &Delivery,
    state_epoch: i32,
    start_offset: i64,
) -> Result<(), ApiError> {
    persister.initialize(&delivery.key, state_epoch, start_offset).await?;
    let group = &*delivery.key.group_id;
    let partition = delivery.partition();
    tracing::warn!(
        group,
        topic = &*partition.log.id().topic,
        partition = delivery.key.partition,
        start_offset,
        "a share group moves back, because its progress lies beyond the records of the partition, as after an unclean election"
    );
    Ok(())
}

/// Replaces a lost state. The epoch 0 cannot overwrite a later initialization by the group.
pub(super) async fn start_again(persister: &Persister, delivery: &Delivery, start_offset: i64) -> Result<(), ApiError> {
    persister.initialize(&delivery.key, 0, start_offset).await?;
    let group = &*delivery.key.group_id;
    let partition = delivery.partition();
    tracing::warn!(
        group,
        topic = &*partition.log.id().topic,
        partition = delivery.key.partition,
        start_offset,
        hint = "to choose another offset, stop the members and run `yeoul share-groups --reset-offsets`",
        "a share group starts again by share.auto.offset.reset, because __share_group_state has lost its progress"
    );
    Ok(())
}

/// Whether a member has the partition. A group assigns only initialized partitions, and deletes state only while it has
/// no members. So the missing state of an assigned partition is lost.
pub(super) async fn is_assigned(node: &Node, groups: &Groups, key: &SharePartitionKey) -> bool {
    let members = describe(node, groups, &key.group_id).await.into_iter().flat_map(|group| group.members);
    let mut topics = members.flat_map(|member| member.assignment.topic_partitions);
    topics.any(|topic| topic.topic_id == key.topic_id && topic.partitions.contains(&key.partition))
}

async fn describe(node: &Node, groups: &Groups, group_id: &str) -> Option<DescribedGroup> {
    let coordinator = partition_in(&node.published().image, CONSUMER_OFFSETS, group_id)?.leader;
    if coordinator != node.id {
        let request = ShareGroupDescribeRequest { group_ids: vec![group_id.to_owned()], ..Default::default() };
        return node.ask_broker(coordinator, &request).await.ok()?.groups.pop();
    }
    match share_state::request(groups, ShareRequest::Describe(group_id.to_owned())).await {
        Ok(ShareReply::Description(group)) => Some(group),
        _ => None,
    }
}
