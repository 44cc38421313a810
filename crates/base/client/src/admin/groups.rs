//! Lists, describes and deletes groups, and changes their committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::consumer_group_describe_response as consumer;
use protocol::messages::describe_groups_response as classic;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, LeaveGroupRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
};
use protocol::{ErrorCode, Request, TopicPartition};
use tokio::time::Instant;

use crate::cluster::{Cluster, Coordinator, CoordinatorType};
use crate::consumer::{COMMIT_BY_NAME_MAX, CommittedOffset, assigned_partitions, commit_topics, committed};
use crate::error::{ClientError, check, no_response};

/// The description of a classic group, a consumer group or a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedGroup {
    /// Its id.
    pub group_id: String,
    /// The state by Kafka's name, for example `Stable`.
    pub state: String,
    /// The protocol type of the members: `consumer`, `share`, or empty if the group never had members.
    pub protocol_type: String,
    /// The name of the assignor; empty if the group has no members.
    pub assignor: String,
    /// The coordinator of the group.
    pub coordinator: Coordinator,
    /// The group epoch and the assignment epoch. Classic groups have neither.
    pub epochs: Option<(i32, i32)>,
    /// The members, in the order of the response.
    pub members: Vec<DescribedMember>,
    /// Only Yeoul reports it, and only if the current coordinator has started it.
    pub last_rebalance: Option<LastRebalance>,
}

/// The start of a group's last rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRebalance {
    /// The kind of event, for example `member_joined`.
    pub cause: String,
    /// A sentence that names the event and the member.
    pub description: String,
    /// The time, in milliseconds since 1970.
    pub time_ms: i64,
}

fn last_rebalance(cause: String, description: String, time_ms: i64) -> Option<LastRebalance> {
    if cause.is_empty() {
        return None;
    }
    Some(LastRebalance { cause, description, time_ms })
}

/// The description of a group member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub member_id: String,
    /// The `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// The `client.id` of the member.
    pub client_id: String,
    /// Its address, for example `/127.0.0.1`.
    pub host: String,
    /// The partitions that it has now.
    pub assigned: Vec<TopicPartition>,
    /// The partitions of its target assignment. Only the consumer protocol has it.
    pub target: Option<Vec<TopicPartition>>,
    /// The regular expression of its subscription. Only the consumer protocol reports it.
    pub regex: Option<String>,
    /// Its member epoch. The classic protocol has none.
    pub epoch: Option<i32>,
    /// Whether it uses the consumer protocol, in a group of that protocol.
    /// `None` if the broker does not report it (KIP-1099).
    pub is_upgraded: Option<bool>,
}

/// `member_type` of a classic member in a group of the consumer protocol.
const CLASSIC_MEMBER: i8 = 0;

impl Cluster {
    /// Lists the groups of all brokers, of every type.
    ///
    /// # Errors
    /// If one broker is still unreachable or loading its groups after the time for retries. The list is never partial.
    pub async fn list_groups(&mut self) -> Result<Vec<ListedGroup>, ClientError> {
        let deadline = self.retry_deadline();
        loop {
            // If a broker has died, its groups move to brokers that have already responded.
            match self.list_groups_once().await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                groups => return groups,
            }
        }
    }

    async fn list_groups_once(&mut self) -> Result<Vec<ListedGroup>, ClientError> {
        let mut groups = Vec::new();
        for broker in self.metadata(Some(&[]), false).await?.brokers {
            let response = self.node(broker.node_id).await?.call(&ListGroupsRequest::default()).await?;
            check(response.error_code, None)?;
            groups.extend(response.groups);
        }
        Ok(groups)
    }

    /// Describes a group.
    ///
    /// # Errors
    /// [`ErrorCode::GroupIdNotFound`] if the group does not exist. Old brokers describe a dead group instead.
    pub async fn describe_group(&mut self, group_id: &str) -> Result<DescribedGroup, ClientError> {
        match self.describe_consumer_group(group_id).await {
            Err(ClientError::UnsupportedApi(_)) => self.describe_classic_group(group_id).await,
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
                self.describe_classic_group(group_id).await
            }
            Err(first) if first.code() == Some(ErrorCode::GroupIdNotFound) => {
                // Like Kafka's client, report that a group of another type is not a consumer group.
                let classic = self.describe_classic_group(group_id).await;
                classic.map_err(|error| if error.code() == first.code() { first } else { error })
            }
            described => described,
        }
    }

    async fn describe_consumer_group(&mut self, group_id: &str) -> Result<DescribedGroup, ClientError> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group_id.to_owned()],
            include_last_rebalance: true,
            ..Default::default()
        };
        let (coordinator, group) =
            self.call_for_group(group_id, &request, |response| &response.groups, |group| group.error_code).await?;
        check(group.error_code, group.error_message.as_deref())?;
        Ok(described(group, coordinator))
    }

    async fn describe_classic_group(&mut self, group_id: &str) -> Result<DescribedGroup, ClientError> {
        let (coordinator, group) = self.call_describe_groups(group_id).await?;
        check(group.error_code, group.error_message.as_deref())?;
        described_classic(group, coordinator)
    }

    /// Returns the last rebalance of a group of any type.
    /// Only Yeoul reports it, and only if the current coordinator has started it.
    ///
    /// # Errors
    /// Only if no coordinator responds. An error code for the group, such as GROUP_ID_NOT_FOUND, yields `None`.
    pub async fn last_rebalance(&mut self, group_id: &str) -> Result<Option<LastRebalance>, ClientError> {
        // For other types than classic groups, the response has these fields next to its error.
        let (_, group) = self.call_describe_groups(group_id).await?;
        Ok(last_rebalance(group.rebalance_cause, group.rebalance_description, group.rebalance_time_ms))
    }

    async fn call_describe_groups(
        &mut self,
        group_id: &str,
    ) -> Result<(Coordinator, classic::DescribedGroup), ClientError> {
        let request = DescribeGroupsRequest {
            groups: vec![group_id.to_owned()],
            include_last_rebalance: true,
            ..Default::default()
        };
        self.call_for_group(group_id, &request, |response| &response.groups, |group| group.error_code).await
    }

    /// Removes members from a classic group or a consumer group (KIP-571).
    /// A member that has already left is not an error.
    ///
    /// # Errors
    /// The first other error of a member, such as FENCED_INSTANCE_ID, or that of the group.
    /// The other members may be removed then.
    pub async fn remove_members(&mut self, group_id: &str, members: &[DescribedMember]) -> Result<(), ClientError> {
        let identity = |member: &DescribedMember| MemberIdentity {
            // A static member gets a new member id when it restarts.
            member_id: if member.instance_id.is_some() { String::new() } else { member.member_id.clone() },
            group_instance_id: member.instance_id.clone(),
            reason: Some("an administrator removed the member".to_owned()),
        };
        let members = members.iter().map(identity).collect();
        let request = LeaveGroupRequest { group_id: group_id.to_owned(), members, ..Default::default() };
        let (_, response) =
            self.call_group_coordinator(group_id, &request, i16::MAX, |response| response.error_code).await?;
        let codes = response.members.iter().map(|member| member.error_code).chain([response.error_code]);
        for code in codes {
            if code != ErrorCode::UnknownMemberId.code() {
                check(code, None)?;
            }
        }
        Ok(())
    }

    /// Returns all committed offsets of a group. A group that does not exist has none.
    ///
    /// # Errors
    /// GROUP_AUTHORIZATION_FAILED at once, or the last error if the coordinator is still missing or loading after the
    /// time for retries.
    pub async fn group_offsets(
        &mut self,
        group_id: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
        let deadline = Instant::now() + self.options().retry_for;
        loop {
            let connection = self.coordinator(group_id).await?;
            match committed::fetch(&connection, group_id).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                offsets => return offsets,
            }
        }
    }

    /// Commits offsets for a group without members.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID if the group has members. Otherwise the error of the first partition that fails, while the
    /// other offsets may be committed. Repeating the call is safe.
    pub async fn alter_group_offsets(
        &mut self,
        group_id: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }

        let request = OffsetCommitRequest {
            group_id: group_id.to_owned(),
            topics: commit_topics(offsets),
            ..OffsetCommitRequest::default()
        };

        let code = |response: &OffsetCommitResponse| {
            let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            answers.find(|partition| partition.error_code != 0).map_or(0, |partition| partition.error_code)
        };
        let (_, response) = self.call_group_coordinator(group_id, &request, COMMIT_BY_NAME_MAX, code).await?;
        check(code(&response), None)
    }

    /// Asks Yeoul to move a group forward to these offsets, also while it has members. `member_id` marks the commit as
    /// a skip. Returns the partitions whose skip still waits; repeat the call until there are none.
    /// A negative offset changes nothing.
    ///
    /// # Errors
    /// The error of the first partition that fails. INCONSISTENT_GROUP_PROTOCOL if the members are no plain consumers,
    /// and UNKNOWN_MEMBER_ID from Apache Kafka.
    pub async fn skip_offsets(
        &mut self,
        group_id: &str,
        member_id: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<BTreeSet<TopicPartition>, ClientError> {
        let request = OffsetCommitRequest {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
            // With a negative generation, Apache Kafka would store the offsets of an empty group, also those that move
            // it backward.
            generation_id_or_member_epoch: i32::MAX,
            topics: commit_topics(offsets),
            ..OffsetCommitRequest::default()
        };

        let waits = ErrorCode::RebalanceInProgress.code();
        let code = |response: &OffsetCommitResponse| {
            let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            codes.find(|code| ![0, waits].contains(code)).unwrap_or(0)
        };
        let (_, response) = self.call_group_coordinator(group_id, &request, COMMIT_BY_NAME_MAX, code).await?;
        check(code(&response), None)?;

        let waiting = response.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|it| it.error_code == waits);
            partitions.map(|it| TopicPartition::new(topic.name.as_str(), it.partition_index))
        });
        Ok(waiting.collect())
    }

    /// Deletes a group and its committed offsets.
    ///
    /// # Errors
    /// NON_EMPTY_GROUP if it has members. GROUP_ID_NOT_FOUND if it does not exist, also if a lost response made this
    /// call repeat its own request.
    pub async fn delete_group(&mut self, group_id: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest { groups_names: vec![group_id.to_owned()] };
        let (_, result) =
            self.call_for_group(group_id, &request, |response| &response.results, |result| result.error_code).await?;
        check(result.error_code, result.error_message.as_deref())
    }

    /// Deletes committed offsets of a group. Returns a result for each partition.
    ///
    /// # Errors
    /// If the coordinator rejects the request for the whole group.
    pub async fn delete_group_offsets(
        &mut self,
        group_id: &str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<(), ClientError>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
        for TopicPartition { topic, partition: partition_index } in partitions {
            let partition = OffsetDeleteRequestPartition { partition_index: *partition_index };
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, Vec<_>)| OffsetDeleteRequestTopic { name: name.to_owned(), partitions };
        let request =
            OffsetDeleteRequest { group_id: group_id.to_owned(), topics: topics.into_iter().map(topic).collect() };

        let (_, response) =
            self.call_group_coordinator(group_id, &request, i16::MAX, |response| response.error_code).await?;
        check(response.error_code, None)?;
        let mut results = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                results.insert(
                    TopicPartition::new(topic.name.as_str(), partition.partition_index),
                    check(partition.error_code, None),
                );
            }
        }
        Ok(results)
    }

    /// Sends a request that lists only this group, and returns the group's entry in the response.
    /// The caller checks its error code.
    pub(super) async fn call_for_group<R: Request, Entry: Clone>(
        &mut self,
        group_id: &str,
        request: &R,
        entries: fn(&R::Response) -> &[Entry],
        code: fn(&Entry) -> i16,
    ) -> Result<(Coordinator, Entry), ClientError> {
        let first_code = |response: &R::Response| entries(response).first().map_or(0, code);
        let (coordinator, response) = self.call_group_coordinator(group_id, request, i16::MAX, first_code).await?;
        let entry = entries(&response).first().ok_or_else(no_response)?;
        Ok((coordinator, entry.clone()))
    }

    /// Sends a request to the coordinator of a group. Retries while the response has a retriable error code.
    ///
    /// # Errors
    /// If no coordinator responds within the time for retries. The caller must check the error code of the response.
    pub async fn call_group_coordinator<R: Request>(
        &mut self,
        group_id: &str,
        request: &R,
        version_max: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(Coordinator, R::Response), ClientError> {
        let group = (CoordinatorType::Group, group_id);
        let deadline = self.retry_deadline();
        self.call_coordinator(group, request, version_max, deadline, code).await
    }
}

fn described(group: consumer::DescribedGroup, coordinator: Coordinator) -> DescribedGroup {
    let member = |member: consumer::Member| DescribedMember {
        member_id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assigned: topic_partitions(member.assignment),
        target: Some(topic_partitions(member.target_assignment)),
        regex: member.subscribed_topic_regex.filter(|regex| !regex.is_empty()),
        epoch: Some(member.member_epoch),
        is_upgraded: (member.member_type >= 0).then_some(member.member_type != CLASSIC_MEMBER),
    };

    DescribedGroup {
        last_rebalance: last_rebalance(group.rebalance_cause, group.rebalance_description, group.rebalance_time_ms),
        group_id: group.group_id,
        state: group.group_state,
        protocol_type: "consumer".to_owned(),
        assignor: group.assignor_name,
        coordinator,
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn topic_partitions(assignment: consumer::Assignment) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in assignment.topic_partitions {
        for partition in topic.partitions {
            partitions.push(TopicPartition::new(topic.topic_name.as_str(), partition));
        }
    }
    partitions
}

fn described_classic(group: classic::DescribedGroup, coordinator: Coordinator) -> Result<DescribedGroup, ClientError> {
    let are_consumers = group.protocol_type == "consumer";
    let member = |member: classic::DescribedGroupMember| {
        // Only consumers use the consumer protocol for their assignments.
        let assigned = if are_consumers { assigned_partitions(&member.member_assignment)? } else { Vec::new() };
        Ok(DescribedMember {
            member_id: member.member_id,
            instance_id: member.group_instance_id,
            client_id: member.client_id,
            host: member.client_host,
            assigned,
            ..DescribedMember::default()
        })
    };

    Ok(DescribedGroup {
        group_id: group.group_id,
        state: group.group_state,
        protocol_type: group.protocol_type,
        assignor: group.protocol_data,
        coordinator,
        epochs: None,
        last_rebalance: last_rebalance(group.rebalance_cause, group.rebalance_description, group.rebalance_time_ms),
        members: group.members.into_iter().map(member).collect::<Result<_, ClientError>>()?,
    })
}
