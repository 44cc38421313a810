//! Finds and checks the dead letter topic of a share group. Pure.

use config::keys::group::{
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE, ERRORS_DEADLETTERQUEUE_TOPIC_NAME, YEOUL_SHARE_LETTERS_AUTHOR,
};
use config::keys::topic::{ERRORS_DEADLETTERQUEUE_GROUP_ENABLE, MESSAGE_TIMESTAMP_TYPE};
use config::{BrokerConfig, TopicConfig};
use metadata::{ConfigResource, Image};
use protocol::Uuid;
use protocol::messages::create_topics_request::CreatableTopic;
use thiserror::Error;

use crate::node::internal_topics::setting;

/// The place for the letters of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// The broker must create the topic with this name.
    Missing(String),
    Partition(LetterPartition),
}

/// A partition of a dead letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LetterPartition {
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    /// -1 if it has no leader.
    pub(super) leader: i32,
    /// `max.message.bytes`.
    pub(super) batch_bytes_max: usize,
}

/// The reason why the settings permit no letters.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum TopicError {
    #[error("the group no longer has errors.deadletterqueue.topic.name")]
    Unset,
    #[error("the name of the topic {0} starts with __; change errors.deadletterqueue.topic.name of the group")]
    Internal(String),
    #[error("the topic {0} does not accept dead letters; set {ERRORS_DEADLETTERQUEUE_GROUP_ENABLE}=true for the topic")]
    Disabled(String),
    #[error(
        "the topic {0} does not exist; create it with {ERRORS_DEADLETTERQUEUE_GROUP_ENABLE}=true, or set \
         errors.deadletterqueue.auto.create.topics.enable=true"
    )]
    Missing(String),
    #[error("the name of the topic {0} does not start with {1}, as errors.deadletterqueue.topic.name.prefix requires")]
    Prefix(String, String),
    #[error(
        "the user in {YEOUL_SHARE_LETTERS_AUTHOR} has chosen the topic {0}, but lacks Write on it, or Read on the \
         group's topic; grant both, or let another user set errors.deadletterqueue.topic.name again"
    )]
    Forbidden(String),
}

/// Returns the name of a group's dead letter topic.
pub(super) fn name<'a>(image: &'a Image, group_id: &str) -> Option<&'a str> {
    image.configs.of_group(group_id).text(ERRORS_DEADLETTERQUEUE_TOPIC_NAME).filter(|name| !name.is_empty())
}

/// Whether a group's letters contain the keys and values of their records.
pub(super) fn copies_records(image: &Image, group_id: &str) -> bool {
    image.configs.of_group(group_id).get(ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE) != Some(false)
}

/// Returns the destination for a partition of the source.
/// As in Kafka, it is that index modulo the number of partitions.
pub(super) fn destination(
    image: &Image,
    config: &BrokerConfig,
    group_id: &str,
    source_index: i32,
) -> Result<Destination, TopicError> {
    let name = name(image, group_id).ok_or(TopicError::Unset)?.to_owned();
    let settings = &config.share_groups;
    let resource = ConfigResource::topic(&*name);
    if name.starts_with("__") {
        return Err(TopicError::Internal(name));
    }
    if !name.starts_with(&settings.dead_letter_prefix) {
        return Err(TopicError::Prefix(name, settings.dead_letter_prefix.clone()));
    }

    let topic = match image.topics.by_name(&name) {
        Some(topic) if image.configs.of_topic(&name).get(ERRORS_DEADLETTERQUEUE_GROUP_ENABLE) == Some(true) => topic,
        Some(_) => return Err(TopicError::Disabled(name)),
        None if settings.creates_dead_letter_topics => return Ok(Destination::Missing(name)),
        None => return Err(TopicError::Missing(name)),
    };

    let index = source_index % i32::try_from(topic.partition_count()).unwrap_or(i32::MAX).max(1);
    let overrides = image.configs.of(&resource).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(Destination::Partition(LetterPartition {
        topic_id: topic.id,
        index,
        leader: topic.partition(index).map_or(-1, |partition| partition.leader),
        batch_bytes_max: TopicConfig::resolve(config, &overrides).max_message_bytes as usize,
    }))
}

/// Returns the request that creates a dead letter topic, with the controller's default partitions and replicas.
pub(super) fn creatable(name: String) -> CreatableTopic {
    let configs =
        vec![setting(ERRORS_DEADLETTERQUEUE_GROUP_ENABLE, true), setting(MESSAGE_TIMESTAMP_TYPE, "CreateTime")];
    CreatableTopic { name, num_partitions: -1, replication_factor: -1, configs, ..Default::default() }
}
