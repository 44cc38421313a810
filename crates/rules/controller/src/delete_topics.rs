//! DeleteTopics (KIP-4; with topic ids: KIP-516).

use std::collections::BTreeMap;

use config::keys::topic::YEOUL_REGISTRY_HIGHEST_ID;
use metadata::Topic;
use protocol::messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use protocol::messages::{DeleteTopicsRequest, RemoveTopicRecord};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::create_topics::config_record;
use crate::{Context, Decision, coordinator_topics, protection};

/// A topic in a request: a name up to version 5, a name or an id in later versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TopicReference {
    Empty,
    Name(String),
    Id(Uuid),
    Both(String, Uuid),
}

impl TopicReference {
    /// A user who deletes by id may lack the permission to learn the name.
    fn shown_name(&self) -> &str {
        if let TopicReference::Name(name) = self { name } else { "TOPIC" }
    }
}

/// Decides a request to delete topics. Each topic has its own result, in the order of the request. A topic that the
/// request contains twice is not deleted and has one result.
pub fn delete_topics(
    context: &mut Context<'_>,
    request: &DeleteTopicsRequest,
    version: i16,
) -> Decision<DeleteTopicsResponse> {
    let references = references(request);
    if !context.config.topics.may_be_deleted {
        return Decision::unchanged(disabled(&references, version));
    }

    let mut counts: BTreeMap<&TopicReference, usize> = BTreeMap::new();
    for topic in &references {
        *counts.entry(topic).or_default() += 1;
    }

    let mut records = Vec::new();
    let mut responses = Vec::new();
    for topic in &references {
        // Only the first occurrence of a reference gets a result.
        let Some(count) = counts.remove(topic) else { continue };
        match find(context, topic, count) {
            Ok(found) if is_also_referenced_otherwise(&references, found) => {
                // One result for both references.
                if matches!(topic, TopicReference::Id(_)) {
                    responses.push(duplicate_result(found));
                }
            }
            Ok(found) if let Err(refusal) = protection::check_deletion(context.image, found, topic.shown_name()) => {
                responses.push(refused(topic, &refusal));
            }
            Ok(found) => {
                records.push(RemoveTopicRecord { topic_id: found.id }.into());
                // The records of other topics keep their schema ids, so a new `_schemas` must continue above them.
                if &*found.name == coordinator_topics::SCHEMAS
                    && let Some(id) = context.image.configs.of_topic(&found.name).get(YEOUL_REGISTRY_HIGHEST_ID)
                {
                    records.push(config_record(&found.name, YEOUL_REGISTRY_HIGHEST_ID.to_string(), id.to_string()));
                }
                responses.push(deleted(found));
            }
            Err(refusal) => responses.push(refused(topic, &refusal)),
        }
    }
    Decision { records, reply: DeleteTopicsResponse { responses, ..Default::default() } }
}

fn references(request: &DeleteTopicsRequest) -> Vec<TopicReference> {
    let by_name = request.topic_names.iter().cloned().map(TopicReference::Name);
    let states = request.topics.iter().map(|topic| match (&topic.name, topic.topic_id) {
        (None, id) if id.is_zero() => TopicReference::Empty,
        (Some(name), id) if id.is_zero() => TopicReference::Name(name.clone()),
        (None, id) => TopicReference::Id(id),
        (Some(name), id) => TopicReference::Both(name.clone(), id),
    });
    by_name.chain(states).collect()
}

fn find<'a>(context: &Context<'a>, reference: &TopicReference, count: usize) -> Result<&'a Topic, ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let topics = &context.image.topics;
    let (found, error) = match reference {
        TopicReference::Empty => return invalid("Neither topic name nor id were specified."),
        TopicReference::Both(..) => return invalid("You may not specify both topic name and topic id."),
        TopicReference::Name(_) if count > 1 => return invalid("Duplicate topic name."),
        TopicReference::Id(_) if count > 1 => return invalid("Duplicate topic id."),
        TopicReference::Name(name) => (topics.by_name(name), ErrorCode::UnknownTopicOrPartition),
        TopicReference::Id(id) => (topics.by_id(*id), ErrorCode::UnknownTopicId),
    };

    let message = match error {
        ErrorCode::UnknownTopicId => "This server does not host this topic ID.",
        _ => "This server does not host this topic-partition.",
    };
    found.map(|topic| &**topic).ok_or_else(|| ApiError::new(error, message))
}

/// Whether a request contains both the name and the id of a topic.
fn is_also_referenced_otherwise(all: &[TopicReference], found: &Topic) -> bool {
    all.contains(&TopicReference::Id(found.id)) && all.contains(&TopicReference::Name(found.name.to_string()))
}

fn duplicate_result(topic: &Topic) -> DeletableTopicResult {
    let message = "The provided topic name maps to an ID that was already supplied.";
    DeletableTopicResult {
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: Some(message.to_owned()),
        ..deleted(topic)
    }
}

/// The response with `delete.topic.enable=false`. Old versions have no error code for it.
fn disabled(references: &[TopicReference], version: i16) -> DeleteTopicsResponse {
    let error = if version < 3 { ErrorCode::InvalidRequest } else { ErrorCode::TopicDeletionDisabled };
    let response = |topic: &TopicReference| refused(topic, &error.into());
    DeleteTopicsResponse { responses: references.iter().map(response).collect(), ..Default::default() }
}

fn deleted(topic: &Topic) -> DeletableTopicResult {
    DeletableTopicResult {
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        error_message: None,
        ..Default::default()
    }
}

fn refused(reference: &TopicReference, refusal: &ApiError) -> DeletableTopicResult {
    let (name, topic_id) = match reference.clone() {
        TopicReference::Empty => (None, Uuid::ZERO),
        TopicReference::Name(name) => (Some(name), Uuid::ZERO),
        TopicReference::Id(id) => (None, id),
        TopicReference::Both(name, id) => (Some(name), id),
    };
    let error_message = refusal.message.clone();
    DeletableTopicResult { name, topic_id, error_code: refusal.code.code(), error_message, ..Default::default() }
}
