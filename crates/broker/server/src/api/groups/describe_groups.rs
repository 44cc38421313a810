//! DescribeGroups (KIP-345, KIP-430, KIP-1043).

use std::sync::Arc;

use authorizer::{ResourceType, checks};
use coordinator::{Reply, Request};
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use crate::Broker;
use crate::api::{Call, Handle, operations};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

impl Handle for DescribeGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.note_admin();
        let groups = self.groups.iter().cloned();
        let access = call.access(broker);
        let described: Vec<_> =
            groups.map(|group_id| describe(broker, &access, call.version, &self, group_id)).collect();
        call.awaiting_broker(async move {
            DescribeGroupsResponse { groups: join_many(described).await, ..Default::default() }
        })
    }
}

/// Sends the request now. The future returns the response.
fn describe(
    broker: &Broker,
    access: &Access,
    version: i16,
    request: &DescribeGroupsRequest,
    group_id: String,
) -> impl Future<Output = DescribedGroup> + use<> {
    let checked = access.check(checks::describe_groups::GROUP, &group_id);
    let reply = checked
        .map(|()| broker.coordinators.groups.request(Request::DescribeGroup { version, group_id: group_id.clone() }));
    let rebalance =
        if request.include_last_rebalance { broker.coordinators.groups.last_rebalance(&group_id) } else { None };
    let access = access.clone();
    let with_operations = request.include_authorized_operations;

    async move {
        match async { reply?.await }.await {
            Ok(Reply::DescribeGroup(mut group)) => {
                // A share group or a streams group is not found here, but its tool gets the last rebalance from this
                // request.
                (group.rebalance_cause, group.rebalance_description, group.rebalance_time_ms) =
                    rebalance.unwrap_or_default();
                if group.error_code == 0 {
                    group.authorized_operations =
                        operations::if_requested(with_operations, &access, ResourceType::Group, &group_id);
                }
                group
            }
            other => DescribedGroup { group_id, error_code: error_code_of(&other), ..Default::default() },
        }
    }
}
