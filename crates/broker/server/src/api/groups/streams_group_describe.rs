//! StreamsGroupDescribe (KIP-1071).

use std::sync::Arc;

use authorizer::{ResourceType, checks};
use coordinator::{Reply, Request};
use protocol::ErrorCode;
use protocol::messages::streams_group_describe_response::DescribedGroup;
use protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use crate::Broker;
use crate::api::{Call, Handle, operations};
use crate::coordinators::groups;
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

const DENIED_TOPICS: &str = "The described group uses topics that the client is not authorized to describe.";
/// The status of a requested topology description. Kafka stores descriptions only with a Java plugin.
const DESCRIPTION_NOT_STORED: i8 = 1;

impl Handle for StreamsGroupDescribeRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        call.note_admin();
        let access = call.access(broker);
        let described: Vec<_> =
            self.group_ids.iter().map(|group_id| describe(broker, &access, &self, group_id.clone())).collect();
        call.awaiting_broker(async move {
            StreamsGroupDescribeResponse { groups: join_many(described).await, ..Default::default() }
        })
    }
}

/// Sends the request now. The future returns the response.
fn describe(
    broker: &Broker,
    access: &Access,
    request: &StreamsGroupDescribeRequest,
    group_id: String,
) -> impl Future<Output = DescribedGroup> + use<> {
    let checked = groups::check_streams_protocol(&broker.node).map_err(|_| ErrorCode::UnsupportedVersion);
    let checked = checked.and_then(|()| access.check(checks::streams_group_describe::GROUP, &group_id));
    let reply = checked
        .map(|()| broker.coordinators.groups.request(Request::DescribeStreamsGroup { group_id: group_id.clone() }));
    let access = access.clone();
    let with_operations = request.include_authorized_operations;
    let topology_description_status = if request.include_topology_description { DESCRIPTION_NOT_STORED } else { 0 };
    async move {
        match async { reply?.await }.await {
            Ok(Reply::DescribeStreamsGroup(group)) if group.error_code != 0 => group,
            Ok(Reply::DescribeStreamsGroup(group)) => match check_topics(&access, &group) {
                Ok(()) => {
                    let authorized_operations =
                        operations::if_requested(with_operations, &access, ResourceType::Group, &group_id);
                    DescribedGroup { authorized_operations, topology_description_status, ..group }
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
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let mut topics = subtopologies.flat_map(|subtopology| {
        let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        (subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics))
            .chain(internal.map(|topic| &topic.name))
    });
    topics.try_for_each(|topic| access.check(checks::streams_group_describe::TOPIC, topic))
}
