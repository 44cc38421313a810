//! DescribeGroups (KIP-345, KIP-430, KIP-1043).

use std::sync::Arc;

use authorizer::{ResourceType, checks};
use coordinator::{Reply, Request};
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use super::{Call, Handle, operations};
use crate::Broker;
use crate::access::Access;
use crate::coordinators::error_code_of;
use crate::long_work::join_many;
use crate::network::Started;

impl Handle for DescribeGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let (version, with_operations) = (call.version, self.include_authorized_operations);
        let (groups, access) = (self.groups.into_iter(), call.access(broker));
        let described: Vec<_> =
            groups.map(|group_id| describe(broker, &access, version, group_id, with_operations)).collect();
        call.settling(
            async move { DescribeGroupsResponse { groups: join_many(described).await, ..Default::default() } },
        )
    }
}

/// Sends the request now. The future returns the response.
fn describe(
    broker: &Broker,
    access: &Access,
    version: i16,
    group_id: String,
    with_operations: bool,
) -> impl Future<Output = DescribedGroup> + use<> {
    let checked = access.check(checks::describe_groups::GROUP, &group_id);
    let reply = checked.map(|()| broker.groups.request(Request::DescribeGroup { version, group_id: group_id.clone() }));
    let access = access.clone();
    async move {
        match async { reply?.await }.await {
            Ok(Reply::DescribeGroup(group)) => DescribedGroup {
                authorized_operations: operations::if_requested(
                    with_operations && group.error_code == 0,
                    &access,
                    ResourceType::Group,
                    &group_id,
                ),
                ..group
            },
            other => DescribedGroup { group_id, error_code: error_code_of(&other), ..Default::default() },
        }
    }
}
