//! Descriptions of a group for ShareGroupDescribe and monitoring.

use std::sync::Arc;

use protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use protocol::{ApiError, ErrorCode};

use super::record::Member;
use super::{ShareGroup, assignor};
use crate::catalog::Catalog;
use crate::consumer::by_topic;
use crate::kind::AnyGroup;
use crate::sessions::Presence;
use crate::{GroupCoordinatorState, GroupSummary, GroupType, LiveGroups, MemberSummary};

impl GroupCoordinatorState {
    pub(super) fn describe_share_group(&self, live: &LiveGroups, group_id: &str) -> Result<DescribedGroup, ApiError> {
        let group = live.share_groups.get(group_id).ok_or_else(|| match group_id {
            "" => ErrorCode::InvalidGroupId.into(),
            _ => live.no_such_group(group_id, GroupType::Share, "Group"),
        })?;

        let members = group.saved.members.iter().map(|(id, member)| group.describe_member(id, member, &self.catalog));
        Ok(DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state().to_owned(),
            group_epoch: group.saved.group_epoch(),
            assignment_epoch: group.saved.assignment_epoch(),
            assignor_name: assignor::NAME.to_owned(),
            members: members.collect(),
            ..DescribedGroup::default()
        })
    }
}

impl ShareGroup {
    pub(super) fn summarize(&self, catalog: &Catalog) -> GroupSummary {
        let summary = |(id, member): (&Arc<str>, &Arc<Member>)| {
            let Presence { client_software, principal, joined_ms, heard_ms } = self.sessions.presence(id);
            MemberSummary {
                id: id.to_string(),
                instance_id: None,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                client_software,
                principal,
                heard_ms,
                joined_ms,
                assignment: self
                    .assigned_topics(id, catalog)
                    .map(|topic| (topic.topic_name, topic.partitions))
                    .collect(),
            }
        };

        GroupSummary {
            id: self.id.clone(),
            group_type: GroupType::Share,
            state: self.state(),
            state_since_ms: self.state_since_ms,
            protocol_type: self.protocol_type().to_owned(),
            members: self.saved.members.iter().map(summary).collect(),
        }
    }

    fn describe_member(&self, id: &str, member: &Member, catalog: &Catalog) -> DescribedMember {
        DescribedMember {
            member_id: id.to_owned(),
            rack_id: member.rack_id.clone(),
            member_epoch: self.saved.assignment(id).epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.subscribed_topic_names.clone(),
            assignment: Assignment { topic_partitions: self.assigned_topics(id, catalog).collect() },
        }
    }

    /// Omits deleted topics.
    fn assigned_topics(&self, member_id: &str, catalog: &Catalog) -> impl Iterator<Item = TopicPartitions> {
        let topics = by_topic(self.saved.assignment(member_id).partitions.iter().copied());
        topics.into_iter().filter_map(|(topic_id, partitions)| {
            let topic_name = catalog.image.topics.by_id(topic_id)?.name.to_string();
            Some(TopicPartitions { topic_id, topic_name, partitions })
        })
    }
}
