//! OffsetDelete (KIP-496): deletes a group's offsets for topics to which no member is subscribed.

use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request};
use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::offset_delete_request::OffsetDeleteRequestPartition;
use protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::security::access::Access;

impl Handle for OffsetDeleteRequest {
    fn start(mut self, broker: &Arc<Broker>, call: Call) -> Started {
        let unknown = take_unknown(&broker.node.published().image, &call.access(broker), &mut self);
        // The coordinator checks the group even if no topic is left: an error of the group takes precedence.
        let reply = broker.coordinators.groups.request(Request::OffsetDelete(self));
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::OffsetDelete(deleted)) if deleted.error_code == 0 => {
                    OffsetDeleteResponse { topics: merged(unknown, deleted.topics), ..deleted }
                }
                Ok(Reply::OffsetDelete(refused)) => refused,
                other => OffsetDeleteResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}

/// Removes unknown and denied partitions from the request and returns errors for them.
fn take_unknown(image: &Image, access: &Access, request: &mut OffsetDeleteRequest) -> Vec<OffsetDeleteResponseTopic> {
    let mut unknown = Vec::new();
    for topic in &mut request.topics {
        let denial = access.check(checks::offset_delete::TOPIC, &topic.name).err();
        let known = if denial.is_none() { image.topics.by_name(&topic.name) } else { None };
        let exists = |partition: &OffsetDeleteRequestPartition| {
            known.is_some_and(|known| known.partition(partition.partition_index).is_some())
        };
        let (there, missing): (Vec<_>, Vec<_>) = std::mem::take(&mut topic.partitions).into_iter().partition(exists);
        topic.partitions = there;
        let partitions = missing.into_iter().map(|partition| OffsetDeleteResponsePartition {
            partition_index: partition.partition_index,
            error_code: denial.unwrap_or(ErrorCode::UnknownTopicOrPartition).code(),
        });
        let partitions: Vec<_> = partitions.collect();
        if !partitions.is_empty() {
            unknown.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    unknown
}

/// Merges both lists: unknown partitions first, then the coordinator's results. Each topic occurs once.
fn merged(
    mut topics: Vec<OffsetDeleteResponseTopic>,
    deleted: Vec<OffsetDeleteResponseTopic>,
) -> Vec<OffsetDeleteResponseTopic> {
    for topic in deleted {
        match topics.iter_mut().find(|known| known.name == topic.name) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => topics.push(topic),
        }
    }
    topics
}
