//! DescribeShareGroupOffsets (KIP-932, KIP-1226).

use std::sync::Arc;

use authorizer::checks::describe_share_group_offsets::{GROUP, TOPIC};
use protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup, DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup, DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups::{self, share_offsets};
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

impl Handle for DescribeShareGroupOffsetsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let broker = Arc::clone(broker);
        call.awaiting_broker(async move {
            let described: Vec<_> = self.groups.into_iter().map(|group| describe(&broker, &access, group)).collect();
            DescribeShareGroupOffsetsResponse { groups: join_many(described).await, ..Default::default() }
        })
    }
}

async fn describe(broker: &Arc<Broker>, access: &Access, group: RequestedGroup) -> DescribedGroup {
    let checked = groups::check_share_groups(&broker.node).map_err(|rejection| rejection.code);
    if let Err(error) = checked.and_then(|()| access.check(GROUP, &group.group_id)) {
        return share_offsets::failed_group(&group.group_id, error);
    }
    let Some(topics) = group.topics else {
        let mut described =
            share_offsets::describe_all(&broker.node, &broker.partitions, &broker.coordinators, &group.group_id).await;
        described.topics.retain(|topic| access.allows(TOPIC, &topic.topic_name));
        return described;
    };

    let (permitted, denied): (Vec<_>, Vec<_>) =
        topics.into_iter().partition(|topic| access.check(TOPIC, &topic.topic_name).is_ok());
    let mut described =
        share_offsets::describe(&broker.node, &broker.partitions, &broker.coordinators, &group.group_id, &permitted)
            .await;
    described.topics.extend(denied.into_iter().map(denied_topic));
    described
}

fn denied_topic(topic: RequestedTopic) -> DescribedTopic {
    let partitions = topic.partitions.iter().map(|number| share_offsets::failed_partition(*number, TOPIC.error));
    DescribedTopic { partitions: partitions.collect(), topic_name: topic.topic_name, ..Default::default() }
}
