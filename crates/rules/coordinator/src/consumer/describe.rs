//! Descriptions of a group for ConsumerGroupDescribe and monitoring.

use std::sync::Arc;

use protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use protocol::{ApiError, ErrorCode, PartitionId};

use super::record::{Member, Partitions, by_topic};
use super::{ConsumerGroup, is_classic};
use crate::catalog::Catalog;
use crate::group::CONSUMER;
use crate::kind::AnyGroup;
use crate::sessions::Presence;
use crate::{GroupCoordinatorState, GroupSummary, GroupType, LiveGroups, MemberSummary};

/// Builds the description of a group that is not available.
pub(crate) fn describe_error(group_id: String, rejection: impl Into<ApiError>) -> DescribedGroup {
    let ApiError { code, message } = rejection.into();
    DescribedGroup { group_id, error_code: code.code(), error_message: message, ..DescribedGroup::default() }
}

impl GroupCoordinatorState {
    pub(crate) fn describe_consumer_group(&self, live: &LiveGroups, group_id: String) -> DescribedGroup {
        let Some(group) = live.consumer_groups.get(group_id.as_str()) else {
            let rejection = if group_id.is_empty() {
                ErrorCode::InvalidGroupId.into()
            } else {
                live.no_such_group(&group_id, GroupType::Consumer, "Group")
            };
            return describe_error(group_id, rejection);
        };

        let members = group.saved.members.iter().map(|(id, member)| group.describe_member(id, member, &self.catalog));
        DescribedGroup {
            group_id,
            group_state: group.state().to_owned(),
            group_epoch: group.saved.group_epoch(),
            assignment_epoch: group.saved.assignment_epoch(),
            assignor_name: group.assignor(&self.settings).name().to_owned(),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }
}

impl ConsumerGroup {
    pub(super) fn summarize(&self, catalog: &Catalog) -> GroupSummary {
        let summary = |(id, member): (&Arc<str>, &Arc<Member>)| {
            let Presence { client_software, principal, joined_ms, heard_ms } = self.sessions.presence(id);
            MemberSummary {
                id: id.to_string(),
                instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                client_software,
                principal,
                heard_ms,
                joined_ms,
                assignment: self.named_partitions(id, catalog),
            }
        };

        GroupSummary {
            id: self.id.clone(),
            group_type: GroupType::Consumer,
            state: self.state(),
            state_since_ms: self.state_since_ms,
            protocol_type: CONSUMER.to_owned(),
            members: self.saved.members.iter().map(summary).collect(),
        }
    }

    pub(super) fn named_partitions(&self, member_id: &str, catalog: &Catalog) -> Vec<(String, Vec<i32>)> {
        let held: Partitions = self.assignment(member_id).held().copied().collect();
        let topics = with_names(held, catalog).topic_partitions.into_iter();
        topics.map(|topic| (topic.topic_name, topic.partitions)).collect()
    }

    fn describe_member(&self, id: &str, member: &Member, catalog: &Catalog) -> DescribedMember {
        let held: Partitions = self.assignment(id).held().copied().collect();
        let target = self.saved.targets.get(id).into_iter().flat_map(|target| target.iter().copied());
        DescribedMember {
            member_id: id.to_owned(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: self.assignment(id).epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.subscribed_topic_names.clone(),
            subscribed_topic_regex: member.subscribed_topic_regex.clone(),
            assignment: with_names(held, catalog),
            target_assignment: with_names(target, catalog),
            member_type: i8::from(!is_classic(member)),
        }
    }
}

/// Omits deleted topics.
pub(super) fn with_names(partitions: impl IntoIterator<Item = PartitionId>, catalog: &Catalog) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = catalog.image.topics.by_id(topic_id)?.name.to_string();
        Some(TopicPartitions { topic_id, topic_name, partitions })
    });
    Assignment { topic_partitions: topics.collect() }
}
