//! Descriptions of a group for DescribeGroups and monitoring.

use bytes::Bytes;
use protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};

use super::{CONSUMER, Group, Member, Phase};
use crate::subscription::assigned_partitions;
use crate::{GroupSummary, GroupType, MemberSummary};

impl Group {
    /// Describes the group and its members. Only a stable group shows the metadata of its members.
    pub fn describe(&self) -> DescribedGroup {
        let is_stable = self.phase == Phase::Stable;
        DescribedGroup {
            group_id: self.id.to_string(),
            group_state: self.phase.name().to_owned(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_data: if is_stable { self.protocol.clone().unwrap_or_default() } else { String::new() },
            members: self.members.values().map(|member| self.describe_member(member, is_stable)).collect(),
            ..DescribedGroup::default()
        }
    }

    pub(super) fn named_partitions(&self, member: &Member) -> Vec<(String, Vec<i32>)> {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return Vec::new();
        }
        assigned_partitions(member.assignment.clone()).unwrap_or_default()
    }

    fn describe_member(&self, member: &Member, is_stable: bool) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            member_metadata: if is_stable { member.metadata(self.protocol.as_deref()) } else { Bytes::new() },
            member_assignment: member.assignment.clone(),
        }
    }

    pub(super) fn summarize(&self) -> GroupSummary {
        let summary = |member: &Member| MemberSummary {
            id: member.id.to_string(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            client_software: member.presence.client_software.clone(),
            principal: member.presence.principal.clone(),
            // A member cannot send heartbeats while its JoinGroup waits.
            heard_ms: if member.awaiting_join.is_some() { Some(i64::MAX) } else { member.presence.heard_ms },
            joined_ms: member.presence.joined_ms,
            assignment: self.named_partitions(member),
        };

        GroupSummary {
            id: self.id.clone(),
            group_type: GroupType::Classic,
            state: self.phase.name(),
            state_since_ms: Some(self.phase_since_ms).filter(|since_ms| *since_ms >= 0),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: self.members.values().map(summary).collect(),
        }
    }
}
