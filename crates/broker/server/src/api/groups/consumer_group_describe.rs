//! ConsumerGroupDescribe (KIP-848, KIP-1099).

use std::sync::Arc;

use authorizer::{ResourceType, checks};
use coordinator::{Reply, Request};
use protocol::ErrorCode;
use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use crate::Broker;
use crate::api::{Call, Handle, operations};
use crate::coordinators::groups;
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

pub(in crate::api) const DENIED_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

impl Handle for ConsumerGroupDescribeRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.note_admin();
        let access = call.access(broker);
        let described: Vec<_> =
            self.group_ids.iter().map(|group_id| describe(broker, &access, &self, group_id.clone())).collect();
        call.awaiting_broker(async move {
            ConsumerGroupDescribeResponse { groups: join_many(described).await, ..Default::default() }
        })
    }
}

/// Sends the request now. The future returns the response.
fn describe(
    broker: &Broker,
    access: &Access,
    request: &ConsumerGroupDescribeRequest,
    group_id: String,
) -> impl Future<Output = DescribedGroup> + use<> {
    let checked = groups::check_consumer_protocol(&broker.node).map_err(|_| ErrorCode::UnsupportedVersion);
    let checked = checked.and_then(|()| access.check(checks::consumer_group_describe::GROUP, &group_id));
    let reply = checked
        .map(|()| broker.coordinators.groups.request(Request::DescribeConsumerGroup { group_id: group_id.clone() }));
    let rebalance =
        if request.include_last_rebalance { broker.coordinators.groups.last_rebalance(&group_id) } else { None };
    let access = access.clone();
    let with_operations = request.include_authorized_operations;

    async move {
        match async { reply?.await }.await {
            Ok(Reply::DescribeConsumerGroup(group)) if group.error_code != 0 => group,
            Ok(Reply::DescribeConsumerGroup(group)) => match check_topics(&access, &group) {
                Ok(()) => {
                    let (rebalance_cause, rebalance_description, rebalance_time_ms) = rebalance.unwrap_or_default();
                    let authorized_operations =
                        operations::if_requested(with_operations, &access, ResourceType::Group, &group_id);
                    DescribedGroup {
                        authorized_operations,
                        rebalance_cause,
                        rebalance_description,
                        rebalance_time_ms,
                        ..group
                    }
                }
                Err(error) => {
                    let error_message = Some(DENIED_TOPICS.to_owned());
                    DescribedGroup { group_id, error_code: error.code(), error_message, ..Default::default() }
                }
            },
            other => DescribedGroup { group_id, error_code: error_code_of(&other), ..Default::default() },
        }
    }
}

fn check_topics(access: &Access, group: &DescribedGroup) -> Result<(), ErrorCode> {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    topics.try_for_each(|topic| access.check(checks::consumer_group_describe::TOPIC, &topic.topic_name))
}
