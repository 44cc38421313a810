//! Describes share groups, and reads and changes their start offsets (KIP-932).

use std::collections::BTreeMap;

use protocol::TopicPartition;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use protocol::messages::share_group_describe_response::{Member, TopicPartitions};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest,
};

use super::{ByPartition, DescribedGroup, DescribedMember};
use crate::cluster::Cluster;
use crate::error::{ClientError, check};

/// The progress of a share group in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharePartitionOffset {
    /// The first offset that the group has not finished. `None` until a member fetches or a reset sets it.
    pub start_offset: Option<i64>,
    /// The epoch of the leader that last used the state.
    pub leader_epoch: Option<i32>,
    /// The number of records that the group has not finished (KIP-1226).
    pub lag: Option<i64>,
}

impl Cluster {
    /// Describes a share group. [`Cluster::last_rebalance`] returns its last rebalance.
    ///
    /// # Errors
    /// [`GroupIdNotFound`](protocol::ErrorCode::GroupIdNotFound) if no share group has this id.
    pub async fn describe_share_group(&mut self, group_id: &str) -> Result<DescribedGroup, ClientError> {
        let request = ShareGroupDescribeRequest { group_ids: vec![group_id.to_owned()], ..Default::default() };
        let (coordinator, group) =
            self.call_for_group(group_id, &request, |response| &response.groups, |group| group.error_code).await?;
        check(group.error_code, group.error_message.as_deref())?;

        Ok(DescribedGroup {
            group_id: group.group_id,
            state: group.group_state,
            protocol_type: "share".to_owned(),
            assignor: group.assignor_name,
            coordinator,
            epochs: Some((group.group_epoch, group.assignment_epoch)),
            members: group.members.into_iter().map(described_member).collect(),
            last_rebalance: None,
        })
    }

    /// Returns the progress of a share group in all its partitions. A group that does not exist has no partitions.
    ///
    /// # Errors
    /// If the coordinator rejects the request for the whole group.
    /// A partition whose state is unavailable has its own error.
    pub async fn share_group_offsets(
        &mut self,
        group_id: &str,
    ) -> Result<ByPartition<SharePartitionOffset>, ClientError> {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: group_id.to_owned(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let (_, group) =
            self.call_for_group(group_id, &request, |response| &response.groups, |group| group.error_code).await?;
        check(group.error_code, group.error_message.as_deref())?;
        let mut offsets = ByPartition::new();
        for topic in &group.topics {
            for partition in &topic.partitions {
                offsets.insert(
                    TopicPartition::new(topic.topic_name.as_str(), partition.partition_index),
                    partition_offset(partition),
                );
            }
        }
        Ok(offsets)
    }

    /// Sets the start offsets of a share group without members, and creates the group if necessary.
    /// Returns a result for each partition.
    ///
    /// # Errors
    /// If the coordinator rejects the request for the whole group.
    pub async fn alter_share_group_offsets(
        &mut self,
        group_id: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<ByPartition<()>, ClientError> {
        let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (TopicPartition { topic, partition: index }, offset) in offsets {
            let partition = AlterShareGroupOffsetsRequestPartition { partition_index: *index, start_offset: *offset };
            topics.entry(topic.to_string()).or_default().push(partition);
        }
        let topics = topics
            .into_iter()
            .map(|(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name, partitions });
        let request = AlterShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics: topics.collect() };

        let (_, response) =
            self.call_group_coordinator(group_id, &request, i16::MAX, |response| response.error_code).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut results = ByPartition::new();
        for topic in &response.responses {
            for partition in &topic.partitions {
                let result = check(partition.error_code, partition.error_message.as_deref());
                results.insert(TopicPartition::new(topic.topic_name.as_str(), partition.partition_index), result);
            }
        }
        Ok(results)
    }

    /// Deletes the start offsets and the delivery state of a share group without members.
    /// Returns a result for each topic.
    ///
    /// # Errors
    /// If the coordinator rejects the request for the whole group.
    pub async fn delete_share_group_offsets(
        &mut self,
        group_id: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<(), ClientError>>, ClientError> {
        let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: name.clone() });
        let request = DeleteShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics: topics.collect() };
        let (_, response) =
            self.call_group_coordinator(group_id, &request, i16::MAX, |response| response.error_code).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let topics = response.responses.into_iter();
        Ok(topics.map(|it| (it.topic_name, check(it.error_code, it.error_message.as_deref()))).collect())
    }
}

fn described_member(member: Member) -> DescribedMember {
    let partitions = |topic: TopicPartitions| {
        topic.partitions.into_iter().map(move |partition| TopicPartition::new(topic.topic_name.as_str(), partition))
    };
    DescribedMember {
        member_id: member.member_id,
        client_id: member.client_id,
        host: member.client_host,
        assigned: member.assignment.topic_partitions.into_iter().flat_map(partitions).collect(),
        epoch: Some(member.member_epoch),
        ..DescribedMember::default()
    }
}

fn partition_offset(found: &DescribeShareGroupOffsetsResponsePartition) -> Result<SharePartitionOffset, ClientError> {
    check(found.error_code, found.error_message.as_deref())?;
    if found.start_offset < 0 {
        return Ok(SharePartitionOffset::default());
    }

    Ok(SharePartitionOffset {
        start_offset: Some(found.start_offset),
        leader_epoch: Some(found.leader_epoch).filter(|epoch| *epoch >= 0),
        lag: Some(found.lag).filter(|lag| *lag >= 0),
    })
}
