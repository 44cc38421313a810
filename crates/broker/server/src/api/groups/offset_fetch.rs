//! OffsetFetch (KIP-447, KIP-709, KIP-848): reads committed offsets from the coordinator of each group.

use std::future::ready;
use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request, offset_fetch_groups, offset_fetch_response};
use futures::FutureExt;
use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups::lost_offsets;
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::node::long_work::join_many;
use crate::security::access::Access;

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

impl Handle for OffsetFetchRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let version = call.version;
        let require_stable = self.require_stable;
        let groups = offset_fetch_groups(version, self).into_iter();
        let access = call.access(broker);
        let fetched = groups.map(|group| match access.check(checks::offset_fetch::GROUP, &group.group_id) {
            Ok(()) if may_have_moved(broker, &group.group_id) => {
                ready(refused_group(group, ErrorCode::NotCoordinator)).right_future()
            }
            Ok(()) if lost_offsets::are_awaited(&broker.partitions, &broker.coordinators.groups, &group.group_id) => {
                ready(refused_group(group, ErrorCode::CoordinatorLoadInProgress)).right_future()
            }
            Ok(()) => fetch(broker, &access, version, group, require_stable).left_future(),
            Err(error) => ready(refused_group(group, error)).right_future(),
        });
        let fetched: Vec<_> = fetched.collect();

        call.awaiting_broker(async move {
            let groups: Vec<OffsetFetchResponseGroup> = join_many(fetched).await;
            let response: OffsetFetchResponse = offset_fetch_response(version, groups);
            response
        })
    }
}

/// Whether another broker can have newer offsets of a group that this broker coordinates.
fn may_have_moved(broker: &Broker, group_id: &str) -> bool {
    let Some(number) = broker.coordinators.groups.partition_of(group_id) else { return false };
    broker.partitions.by_name(CONSUMER_OFFSETS, number).is_ok_and(|led| broker.partitions.check_current(&led).is_err())
}

/// Sends the request now. The future returns the response.
fn fetch(
    broker: &Arc<Broker>,
    access: &Access,
    version: i16,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> impl Future<Output = OffsetFetchResponseGroup> + use<> {
    let with_ids = version >= TOPIC_IDS_SINCE;
    let denied = take_denied(access, with_ids, &mut group);
    let published = broker.node.published();
    let is_for_all = group.topics.is_none();
    let access = access.clone();
    let unknown = if with_ids {
        name_topics(&published.image, &mut group)
    } else {
        identify_topics(&published.image, &mut group)
    };

    let group_id = group.group_id.clone();
    let broker = Arc::clone(broker);
    let reply = broker.coordinators.groups.request(Request::OffsetFetch { request: group, require_stable });

    async move {
        let mut fetched = match reply.await {
            Ok(Reply::OffsetFetch(fetched)) => fetched,
            other => {
                return OffsetFetchResponseGroup { group_id, error_code: error_code_of(&other), ..Default::default() };
            }
        };

        if is_for_all {
            fetched.topics.retain(|topic| access.allows(checks::offset_fetch::TOPIC, &topic.name));
        }
        if with_ids {
            fill_in_ids(&broker.node.published().image, &mut fetched.topics);
        }
        fetched.topics.extend(unknown.into_iter().chain(denied));
        fetched
    }
}

/// Old versions have no error code for the group, so they need the partitions.
fn refused_group(group: OffsetFetchRequestGroup, error: ErrorCode) -> OffsetFetchResponseGroup {
    let topics = group.topics.iter().flatten().map(|topic| refused_topic(topic, error)).collect();
    OffsetFetchResponseGroup { group_id: group.group_id, topics, error_code: error.code() }
}

/// Removes the denied topics from the request and returns errors for them.
fn take_denied(access: &Access, with_ids: bool, group: &mut OffsetFetchRequestGroup) -> Vec<OffsetFetchResponseTopics> {
    let mut denied = Vec::new();
    let check = checks::offset_fetch::TOPIC;
    let mut keep = |topic: &OffsetFetchRequestTopics| {
        let checked =
            if with_ids { access.check_topic_id(check, topic.topic_id) } else { access.check(check, &topic.name) };
        if let Err(error) = checked {
            denied.push(refused_topic(topic, error));
        }
        checked.is_ok()
    };
    if let Some(topics) = &mut group.topics {
        topics.retain(&mut keep);
    }
    denied
}

/// Sets the topic names for the ids. Removes unknown topics from the request and returns errors for them.
fn name_topics(image: &Image, group: &mut OffsetFetchRequestGroup) -> Vec<OffsetFetchResponseTopics> {
    let mut unknown = Vec::new();
    if let Some(topics) = &mut group.topics {
        topics.retain_mut(|topic| match image.topics.by_id(topic.topic_id) {
            Some(known) => {
                topic.name = known.name.to_string();
                true
            }
            None => {
                unknown.push(refused_topic(topic, ErrorCode::UnknownTopicId));
                false
            }
        });
    }
    unknown
}

/// Sets the current topic ids for the names. Offsets of a deleted topic with the same name, which a crash can leave
/// behind, are then ignored.
fn identify_topics(image: &Image, group: &mut OffsetFetchRequestGroup) -> Vec<OffsetFetchResponseTopics> {
    for topic in group.topics.iter_mut().flatten() {
        topic.topic_id = image.topics.by_name(&topic.name).map(|known| known.id).unwrap_or_default();
    }
    Vec::new()
}

fn refused_topic(topic: &OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|partition| OffsetFetchResponsePartitions {
        partition_index: *partition,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code: error.code(),
    });
    OffsetFetchResponseTopics { name: topic.name.clone(), topic_id: topic.topic_id, partitions: partitions.collect() }
}

/// Sets the current topic ids for offsets that were committed without an id. Removes topics that no longer exist.
fn fill_in_ids(image: &Image, topics: &mut Vec<OffsetFetchResponseTopics>) {
    topics.retain_mut(|topic| {
        if topic.topic_id.is_zero() {
            topic.topic_id = image.topics.by_name(&topic.name).map(|known| known.id).unwrap_or_default();
        }
        !topic.topic_id.is_zero()
    });
}

#[cfg(test)]
mod tests {
    use metadata::Loader;
    use protocol::Uuid;
    use protocol::messages::TopicRecord;

    use super::*;

    #[test]
    fn a_name_refers_to_the_current_topic_with_that_name() {
        let mut loader = Loader::default();
        let topic = TopicRecord { name: "t".to_owned(), topic_id: Uuid([7; 16]) };
        loader.apply(&topic.into()).expect("it is the first");
        let named = |name: &str| OffsetFetchRequestTopics { name: name.to_owned(), ..Default::default() };
        let topics = Some(vec![named("t"), named("gone")]);
        let mut group = OffsetFetchRequestGroup { topics, ..Default::default() };
        assert!(identify_topics(loader.image(), &mut group).is_empty());
        let ids: Vec<Uuid> = group.topics.iter().flatten().map(|topic| topic.topic_id).collect();
        assert_eq!(ids, [Uuid([7; 16]), Uuid::ZERO]);
    }
}
