//! OffsetCommit (KIP-211, KIP-345, KIP-848): forwards offsets of existing topics to the group coordinator.

use std::sync::Arc;

use authorizer::{Check, checks};
use coordinator::{Reply, Request, SKIP_MEMBER_ID};
use futures::future::{BoxFuture, OptionFuture};
use metadata::{Image, Topic};
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::monitoring::changes::PossibleReset;
use crate::network::Started;
use crate::security::access::Access;

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

impl Handle for OffsetCommitRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let version = call.version;
        let send = |request: OffsetCommitRequest| {
            let reset = PossibleReset::begin(broker, &call.peer, &request);
            let request = match request.member_id.as_str() {
                SKIP_MEMBER_ID => Request::Skip(request),
                _ => Request::OffsetCommit { version, caller: call.committer(), request },
            };
            let reply = broker.coordinators.groups.request_for(Some(&call.holder()), request);
            async move {
                let reply = reply.await;
                if let Some(reset) = reset {
                    Box::pin(reset.finish(&reply)).await;
                }
                reply
            }
        };

        let rules = TopicRules {
            with_ids: version >= TOPIC_IDS_SINCE,
            access: call.access(broker),
            check: checks::offset_commit::TOPIC,
        };
        let response = commit(&broker.node.published().image, &rules, self, send);
        call.pipelined(response)
    }
}

/// How a request names its topics, and the permission that each of them needs.
pub(in crate::api) struct TopicRules {
    pub(in crate::api) with_ids: bool,
    pub(in crate::api) access: Access,
    pub(in crate::api) check: Check,
}

impl TopicRules {
    fn find<'a>(&self, image: &'a Image, topic: &OffsetCommitRequestTopic) -> Result<&'a Arc<Topic>, ErrorCode> {
        if self.with_ids {
            self.access.check_topic_id(self.check, topic.topic_id)?;
            return image.topics.by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId);
        }
        self.access.check(self.check, &topic.name)?;
        image.topics.by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

/// Passes the offsets of existing partitions to `send` now. The future returns the response for all partitions.
pub(in crate::api) fn commit<F: Future<Output = Result<Reply, ErrorCode>> + Send + 'static>(
    image: &Image,
    rules: &TopicRules,
    request: OffsetCommitRequest,
    send: impl FnOnce(OffsetCommitRequest) -> F,
) -> BoxFuture<'static, OffsetCommitResponse> {
    let (known, unknown) = split(image, rules, request);
    let all = refused(&known.topics, ErrorCode::UnknownServerError.code());
    let reply = OptionFuture::from((!known.topics.is_empty()).then(|| send(known)));

    Box::pin(async move {
        let committed = match reply.await {
            Some(Ok(Reply::OffsetCommit(response))) => response.topics,
            Some(other) => with_error(all, error_code_of(&other)),
            None => Vec::new(),
        };
        OffsetCommitResponse { topics: merged(unknown, committed), ..Default::default() }
    })
}

/// Separates the existing partitions for the coordinator from the errors for unknown and denied ones.
fn split(
    image: &Image,
    rules: &TopicRules,
    request: OffsetCommitRequest,
) -> (OffsetCommitRequest, Vec<OffsetCommitResponseTopic>) {
    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for mut topic in request.topics {
        match rules.find(image, &topic) {
            Ok(found) => {
                topic.topic_id = found.id;
                topic.name = found.name.to_string();
                let missing = take_missing_partitions(found, &mut topic);
                if !missing.partitions.is_empty() {
                    unknown.push(refuse(&missing, ErrorCode::UnknownTopicOrPartition.code()));
                }
                if !topic.partitions.is_empty() {
                    known.push(topic);
                }
            }
            Err(error) => unknown.push(refuse(&topic, error.code())),
        }
    }
    (OffsetCommitRequest { topics: known, ..request }, unknown)
}

fn take_missing_partitions(known: &Topic, topic: &mut OffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partitions = std::mem::take(&mut topic.partitions);
    let exists = |partition: &OffsetCommitRequestPartition| known.partition(partition.partition_index).is_some();
    let (there, missing) = partitions.into_iter().partition(exists);
    topic.partitions = there;
    OffsetCommitRequestTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions: missing }
}

/// Returns the same error for all partitions.
pub(in crate::api) fn refused_request(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    OffsetCommitResponse { topics: refused(&request.topics, error.code()), ..Default::default() }
}

fn refused(topics: &[OffsetCommitRequestTopic], error_code: i16) -> Vec<OffsetCommitResponseTopic> {
    topics.iter().map(|topic| refuse(topic, error_code)).collect()
}

/// Returns the same error for all partitions of a topic.
fn refuse(topic: &OffsetCommitRequestTopic, error_code: i16) -> OffsetCommitResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| OffsetCommitResponsePartition { partition_index: partition.partition_index, error_code });
    OffsetCommitResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions: partitions.collect() }
}

fn with_error(mut topics: Vec<OffsetCommitResponseTopic>, error_code: i16) -> Vec<OffsetCommitResponseTopic> {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in partitions {
        partition.error_code = error_code;
    }
    topics
}

/// Merges both lists: unknown partitions first, then the coordinator's results. Each topic occurs once.
fn merged(
    mut topics: Vec<OffsetCommitResponseTopic>,
    committed: Vec<OffsetCommitResponseTopic>,
) -> Vec<OffsetCommitResponseTopic> {
    if topics.is_empty() {
        // Keep the coordinator's list unchanged, even if the request contained a topic twice.
        return committed;
    }
    for topic in committed {
        match topics.iter_mut().find(|known| known.name == topic.name && known.topic_id == topic.topic_id) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => topics.push(topic),
        }
    }
    topics
}
