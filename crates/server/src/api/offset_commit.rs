//! OffsetCommit (KIP-211, KIP-345, KIP-848): forwards offsets of existing topics to the group coordinator.

use std::sync::Arc;

use coordinator::{Reply, Request};
use futures::future::{BoxFuture, OptionFuture};
use metadata::{Image, Topic};
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::{Call, Handle};
use crate::Broker;
use crate::coordinators::error_code_of;
use crate::network::Started;

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

impl Handle for OffsetCommitRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let version = call.version;
        let send = |request| broker.groups.request(Request::OffsetCommit { version, request });
        call.settling(commit(&broker.published().image, version >= TOPIC_IDS_SINCE, self, send))
    }
}

/// Passes the offsets of existing partitions to `send` now. The future returns the response for all partitions.
pub(super) fn commit<F: Future<Output = Result<Reply, ErrorCode>> + Send + 'static>(
    image: &Image,
    with_ids: bool,
    request: OffsetCommitRequest,
    send: impl FnOnce(OffsetCommitRequest) -> F,
) -> BoxFuture<'static, OffsetCommitResponse> {
    let (known, unknown) = split(image, with_ids, request);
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

/// Separates the existing partitions for the coordinator from the errors for unknown ones.
fn split(
    image: &Image,
    with_ids: bool,
    request: OffsetCommitRequest,
) -> (OffsetCommitRequest, Vec<OffsetCommitResponseTopic>) {
    let (mut known, mut unknown) = (Vec::new(), Vec::new());
    for mut topic in request.topics {
        let found = if with_ids {
            image.topics.by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)
        } else {
            image.topics.by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
        };
        match found {
            Ok(found) => {
                topic.topic_id = found.id;
                topic.name = found.name.to_string();
                let missing = take_missing_partitions(found, &mut topic);
                let error = ErrorCode::UnknownTopicOrPartition;
                unknown.extend((!missing.partitions.is_empty()).then(|| refuse(&missing, error.code())));
                known.extend((!topic.partitions.is_empty()).then_some(topic));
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
    partitions.for_each(|partition| partition.error_code = error_code);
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
