//! Descriptions of a group for StreamsGroupDescribe and monitoring.

use std::sync::Arc;

use protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology, TaskIds, TaskOffset,
    TopicInfo, Topology as DescribedTopology,
};
use protocol::messages::{streams_group_heartbeat_request as request, streams_group_topology_value as stored};
use protocol::{ApiError, ErrorCode};

use super::reconcile::roles;
use super::record::Member;
use super::task::{Role, Task, to_lists};
use super::topology::Topology;
use super::{StreamsGroup, assignor};
use crate::catalog::Catalog;
use crate::consumer::sorted;
use crate::kind::AnyGroup;
use crate::sessions::Presence;
use crate::{GroupCoordinatorState, GroupSummary, GroupType, LiveGroups, MemberSummary};

/// Builds the description of a group that is not available.
pub(crate) fn describe_error(group_id: String, rejection: impl Into<ApiError>) -> DescribedGroup {
    let ApiError { code, message } = rejection.into();
    DescribedGroup { group_id, error_code: code.code(), error_message: message, ..DescribedGroup::default() }
}

impl GroupCoordinatorState {
    pub(crate) fn describe_streams_group(&self, live: &LiveGroups, group_id: String) -> DescribedGroup {
        let Some(group) = live.streams_groups.get(group_id.as_str()) else {
            let rejection = if group_id.is_empty() {
                ErrorCode::InvalidGroupId.into()
            } else {
                live.no_such_group(&group_id, GroupType::Streams, "Group")
            };
            return describe_error(group_id, rejection);
        };

        DescribedGroup {
            group_id,
            group_state: group.state().to_owned(),
            group_epoch: group.saved.group_epoch(),
            assignment_epoch: group.saved.assignment_epoch(),
            topology: group.saved.topology.as_ref().map(|topology| group.describe_topology(topology, &self.catalog)),
            members: group.saved.members.iter().map(|(id, member)| group.describe_member(id, member)).collect(),
            assignor_name: Some(assignor::NAME.to_owned()),
            ..DescribedGroup::default()
        }
    }
}

impl StreamsGroup {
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
            group_type: GroupType::Streams,
            state: self.state(),
            state_since_ms: self.state_since_ms,
            protocol_type: self.protocol_type().to_owned(),
            members: self.saved.members.iter().map(summary).collect(),
        }
    }

    /// The input partitions of a member's active tasks.
    pub(super) fn named_partitions(&self, member_id: &str, catalog: &Catalog) -> Vec<(String, Vec<i32>)> {
        let [active, ..] = self.input_partitions(roles(&self.saved.assignment(member_id).assigned), catalog);
        active.into_iter().map(|input| (input.topic, input.partitions)).collect()
    }

    /// A ready group shows the real sizes of its internal topics.
    /// Other groups show the sizes of the request, which can be zero.
    fn describe_topology(&self, topology: &Topology, catalog: &Catalog) -> DescribedTopology {
        let size = |topic: &stored::TopicInfo| {
            let existing = if self.is_ready() { catalog.image.topics.by_name(&topic.name) } else { None };
            existing.and_then(|topic| i32::try_from(topic.partition_count()).ok()).unwrap_or(topic.partitions)
        };
        let topics = |topics: &[stored::TopicInfo]| {
            let mut topics: Vec<TopicInfo> = topics.iter().map(|topic| describe_topic(topic, size(topic))).collect();
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            topics
        };

        let subtopologies = topology.subtopologies().map(|(id, subtopology)| Subtopology {
            subtopology_id: id.to_string(),
            source_topics: sorted(subtopology.source_topics.clone()),
            repartition_sink_topics: sorted(subtopology.repartition_sink_topics.clone()),
            state_changelog_topics: topics(&subtopology.state_changelog_topics),
            repartition_source_topics: topics(&subtopology.repartition_source_topics),
        });
        DescribedTopology { epoch: topology.epoch(), subtopologies: Some(subtopologies.collect()) }
    }

    fn describe_member(&self, id: &str, member: &Member) -> DescribedMember {
        let assignment = self.saved.assignment(id);
        let offsets = self.task_offsets.get(id);
        let tags = member.client_tags.iter().map(|tag| KeyValue { key: tag.key.clone(), value: tag.value.clone() });
        DescribedMember {
            member_id: id.to_owned(),
            member_epoch: assignment.epoch,
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topology_epoch: member.topology_epoch,
            process_id: member.process_id.clone(),
            user_endpoint: (member.user_endpoint.as_ref())
                .map(|endpoint| Endpoint { host: endpoint.host.clone(), port: endpoint.port }),
            client_tags: tags.collect(),
            task_offsets: offsets.iter().flat_map(|offsets| &offsets.current.list).map(describe_offset).collect(),
            task_end_offsets: offsets.iter().flat_map(|offsets| &offsets.end.list).map(describe_offset).collect(),
            assignment: describe_tasks(roles(&assignment.assigned)),
            target_assignment: describe_tasks(self.saved.target(id).iter().map(|(task, role)| (task, *role))),
            is_classic: false,
        }
    }
}

fn describe_topic(topic: &stored::TopicInfo, partitions: i32) -> TopicInfo {
    let configs =
        topic.topic_configs.iter().map(|config| KeyValue { key: config.key.clone(), value: config.value.clone() });
    TopicInfo {
        name: topic.name.clone(),
        partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
    }
}

fn describe_offset(reported: &request::TaskOffset) -> TaskOffset {
    TaskOffset {
        subtopology_id: reported.subtopology_id.clone(),
        partition: reported.partition,
        offset: reported.offset,
    }
}

fn describe_tasks<'a>(tasks: impl Iterator<Item = (&'a Task, Role)>) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] =
        to_lists(tasks, |id, partitions| TaskIds { subtopology_id: id.to_string(), partitions });
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}
