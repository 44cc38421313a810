//! Deletes a topic.

use std::collections::BTreeSet;

use client::{ClientError, Cluster};
use config::keys::topic::{YEOUL_DELETION_PROTECTION, YEOUL_REGISTRY_HIGHEST_ID};
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::{ErrorCode, Uuid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::extents::Extents;
use super::loss::{Loss, Survey};
use super::settings::Settings;
use super::{Failure, Refusal, Topic, check, find, find_planned, refuse};

/// The effects of deleting a topic.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// The name of the topic.
    pub topic: String,
    /// The topic id.
    #[schemars(with = "String")]
    pub topic_id: Uuid,
    /// The number of brokers with a replica.
    pub brokers: usize,
    /// The groups with members that read the topic.
    pub active_groups: Vec<String>,
    /// The other groups that lose their committed offsets.
    pub inactive_groups: Vec<String>,
    /// All messages that exist now.
    pub loss: Loss,
}

/// Returns the effects of deleting a topic. It fails for a protected topic.
pub async fn plan(cluster: &mut Cluster, name: &str) -> Result<Plan, Failure> {
    let topic = find(cluster, name).await?;
    let settings = Settings::read_if_permitted(cluster, name).await?;
    if is_protected(name, &topic, &settings) {
        return refuse(Refusal::Protected);
    }

    let extents = Extents::list(cluster, &topic, |_| true).await;
    let survey = Survey::take(cluster, extents, &settings).await;
    let groups = |is_active: bool| {
        let chosen = survey.readers.groups.iter().filter(|(_, reader)| reader.is_active == is_active);
        chosen.map(|(id, _)| id.clone()).collect()
    };
    Ok(Plan {
        topic: name.to_owned(),
        topic_id: topic.topic_id,
        brokers: BTreeSet::from_iter(topic.partitions.iter().flat_map(|it| &it.replica_nodes)).len(),
        active_groups: groups(true),
        inactive_groups: groups(false),
        loss: survey.loss(&survey.extents.ends()),
    })
}

/// By default, Yeoul protects the topics with the cluster's own state. Apache Kafka lacks the setting.
fn is_protected(name: &str, topic: &Topic, settings: &Settings) -> bool {
    let has_schemas = topic.partitions.len() == 1 || settings.get(YEOUL_REGISTRY_HIGHEST_ID).is_some_and(|id| id > 0);
    match settings.get(YEOUL_DELETION_PROTECTION) {
        Some(is_set) if settings.own.contains_key(YEOUL_DELETION_PROTECTION.name) => is_set,
        Some(_) => topic.is_internal || (name == registry::TOPIC && has_schemas),
        None => false,
    }
}

/// Deletes the topic, also the messages that have arrived after the plan.
pub async fn apply(cluster: &mut Cluster, previewed: &Plan) -> Result<(), Failure> {
    find_planned(cluster, &previewed.topic, previewed.topic_id).await?;
    previewed.loss.check_arrivals(&plan(cluster, &previewed.topic).await?.loss)?;
    previewed.loss.check_groups(cluster, &previewed.topic).await?;

    let topics = vec![DeleteTopicState { name: None, topic_id: previewed.topic_id }];
    let timeout_ms = cluster.options().request_timeout.as_millis().try_into().unwrap_or(i32::MAX);
    let request = DeleteTopicsRequest { topics, timeout_ms, ..Default::default() };
    let result = cluster.current_connection().await?.call(&request).await?.responses.pop();
    let result = result.ok_or(ClientError::refused(ErrorCode::UnknownServerError))?;
    if result.error_code == ErrorCode::TopicDeletionDisabled.code() {
        check(result.error_code, Some("The controller has delete.topic.enable=false".to_owned()))?;
    }
    Ok(check(result.error_code, result.error_message)?)
}
