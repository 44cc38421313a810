//! ShareGroupDescribe (KIP-932).

use std::sync::Arc;

use authorizer::{ResourceType, checks};
use coordinator::{ShareReply, ShareRequest};
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use protocol::{ApiError, ErrorCode};

use crate::Broker;
use crate::api::groups::consumer_group_describe::DENIED_TOPICS;
use crate::api::{Call, Handle, operations};
use crate::coordinators::groups::{self, share_state};
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

impl Handle for ShareGroupDescribeRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let with_operations = self.include_authorized_operations;
        let described: Vec<_> =
            self.group_ids.into_iter().map(|group_id| describe(broker, &access, group_id, with_operations)).collect();
        call.awaiting_broker(async move {
            ShareGroupDescribeResponse { groups: join_many(described).await, ..Default::default() }
        })
    }
}

/// Sends the request now. The future returns the response.
fn describe(
    broker: &Broker,
    access: &Access,
    group_id: String,
    with_operations: bool,
) -> impl Future<Output = DescribedGroup> + use<> {
    let checked = groups::check_share_groups(&broker.node)
        .and_then(|()| Ok(access.check(checks::share_group_describe::GROUP, &group_id)?));
    let reply =
        checked.map(|()| share_state::request(&broker.coordinators.groups, ShareRequest::Describe(group_id.clone())));
    let access = access.clone();

    async move {
        match async { reply?.await }.await.and_then(|reply| permitted(&access, reply)) {
            Ok(group) => DescribedGroup {
                authorized_operations: operations::if_requested(
                    with_operations,
                    &access,
                    ResourceType::Group,
                    &group_id,
                ),
                ..group
            },
            Err(ApiError { code, message }) => {
                DescribedGroup { group_id, error_code: code.code(), error_message: message, ..Default::default() }
            }
        }
    }
}

/// Returns the description if the client may describe all assigned topics.
fn permitted(access: &Access, reply: ShareReply) -> Result<DescribedGroup, ApiError> {
    let ShareReply::Description(group) = reply else { return Err(ErrorCode::UnknownServerError.into()) };
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let checked = topics.try_for_each(|topic| access.check(checks::share_group_describe::TOPIC, &topic.topic_name));
    checked.map(|()| group).map_err(|error| ApiError::new(error, DENIED_TOPICS))
}
