//! Applies `controller_mutation_rate` (KIP-599) to a decision about topics.
//!
//! Each function calls `admit` with the number of partitions of each valid topic, in the order of the response. If
//! `admit` returns false, the topic fails with THROTTLING_QUOTA_EXCEEDED, and its records are removed.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse, MetadataRecord,
};
use protocol::{ErrorCode, Uuid};

use crate::Decision;

const EXCEEDED: ErrorCode = ErrorCode::ThrottlingQuotaExceeded;
const MESSAGE: &str = "The throttling quota has been exceeded.";

/// Limits the result of [`create_topics`](crate::create_topics()).
pub fn limit_created_topics(decision: &mut Decision<CreateTopicsResponse>, admit: &mut dyn FnMut(usize) -> bool) {
    let mut rejected = BTreeSet::new();
    for topic in decision.reply.topics.iter_mut().filter(|topic| topic.error_code == 0) {
        if !admit(usize::try_from(topic.num_partitions).unwrap_or(0)) {
            rejected.insert(topic.topic_id);
            *topic = CreatableTopicResult {
                name: std::mem::take(&mut topic.name),
                error_code: EXCEEDED.code(),
                error_message: Some(MESSAGE.to_owned()),
                configs: Some(Vec::new()),
                ..Default::default()
            };
        }
    }
    remove_records(&mut decision.records, &rejected);
}

/// Limits the result of [`create_partitions`](crate::create_partitions()). `image` is the image of the decision.
pub fn limit_created_partitions(
    image: &Image,
    request: &CreatePartitionsRequest,
    decision: &mut Decision<CreatePartitionsResponse>,
    admit: &mut dyn FnMut(usize) -> bool,
) {
    let counts: BTreeMap<&str, i32> = request.topics.iter().map(|topic| (&*topic.name, topic.count)).collect();
    let mut rejected = BTreeSet::new();
    for result in decision.reply.results.iter_mut().filter(|result| result.error_code == 0) {
        let Some((topic, count)) = image.topics.by_name(&result.name).zip(counts.get(&*result.name)) else { continue };
        let added = usize::try_from(*count).unwrap_or(0).saturating_sub(topic.partition_count());
        if !admit(added) {
            rejected.insert(topic.id);
            result.error_code = EXCEEDED.code();
            result.error_message = Some(MESSAGE.to_owned());
        }
    }
    remove_records(&mut decision.records, &rejected);
}

/// Limits the result of [`delete_topics`](crate::delete_topics()). `image` is the image of the decision.
pub fn limit_deleted_topics(
    image: &Image,
    decision: &mut Decision<DeleteTopicsResponse>,
    admit: &mut dyn FnMut(usize) -> bool,
) {
    let mut rejected = BTreeSet::new();
    for result in decision.reply.responses.iter_mut().filter(|result| result.error_code == 0) {
        let Some(topic) = image.topics.by_id(result.topic_id) else { continue };
        if !admit(topic.partition_count()) {
            rejected.insert(result.topic_id);
            result.error_code = EXCEEDED.code();
            result.error_message = Some(MESSAGE.to_owned());
        }
    }
    remove_records(&mut decision.records, &rejected);
}

fn remove_records(records: &mut Vec<MetadataRecord>, rejected: &BTreeSet<Uuid>) {
    // The settings of a new topic follow its TopicRecord.
    let mut topic_id = Uuid::ZERO;
    records.retain(|record| {
        topic_id = match record {
            MetadataRecord::Topic(record) => record.topic_id,
            MetadataRecord::Partition(record) => record.topic_id,
            MetadataRecord::RemoveTopic(record) => record.topic_id,
            _ => topic_id,
        };
        !rejected.contains(&topic_id)
    });
}
