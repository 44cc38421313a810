//! `yeoul.deletion.protection`: refuses the requests that would remove a topic's records.

use config::keys::ValueType;
use config::keys::topic::{
    CLEANUP_POLICY, MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS, REMOTE_LOG_COPY_DISABLE, REMOTE_STORAGE_ENABLE,
    RETENTION_BYTES, RETENTION_MS, YEOUL_BACKUP_DELETED_RETENTION_MS, YEOUL_BACKUP_ENABLE, YEOUL_DELETION_PROTECTION,
    YEOUL_GET_ENABLE, YEOUL_PUT_ENABLE, YEOUL_REGISTRY_HIGHEST_ID,
};
use config::{Overrides, Scope, TopicConfig, setting};
use metadata::{ConfigResource, Image, ResourceType, Topic};
use protocol::messages::ConfigRecord;
use protocol::{ApiError, ErrorCode};

use crate::Context;
use crate::coordinator_topics::{SCHEMAS, state_in};

const FROZEN: [&str; 10] = [
    CLEANUP_POLICY.name,
    REMOTE_LOG_COPY_DISABLE.name,
    REMOTE_STORAGE_ENABLE.name,
    RETENTION_BYTES.name,
    RETENTION_MS.name,
    YEOUL_BACKUP_DELETED_RETENTION_MS.name,
    YEOUL_BACKUP_ENABLE.name,
    YEOUL_DELETION_PROTECTION.name,
    // Without lookups, `retention.bytes` applies again.
    YEOUL_GET_ENABLE.name,
    // Puts end for good, and producers can then overwrite their values.
    YEOUL_PUT_ENABLE.name,
];
/// A topic with puts is the only copy of its history.
const FROZEN_WITH_PUTS: [&str; 2] = [MAX_COMPACTION_LAG_MS.name, MIN_COMPACTION_LAG_MS.name];

/// Whether DeleteTopics and DeleteRecords must answer `POLICY_VIOLATION` for a topic.
pub fn is_protected(image: &Image, topic: &str) -> bool {
    image.configs.of_topic(topic).get(YEOUL_DELETION_PROTECTION) == Some(true)
}

/// Whether lookups join several partitions of a topic. DeleteRecords must then answer `POLICY_VIOLATION`, because it
/// could remove the newest record of a key, and uncover an older value in another partition.
pub fn joins_partitions(image: &Image, topic: &str) -> bool {
    let has_lookups = image.configs.of_topic(topic).get(YEOUL_GET_ENABLE) == Some(true);
    has_lookups && image.topics.by_name(topic).is_some_and(|topic| topic.partition_count() > 1)
}

/// Refuses to delete a protected topic. A topic with the cluster's own state is protected by default. `shown_name` is
/// its name in the message.
pub(crate) fn check_deletion(image: &Image, topic: &Topic, shown_name: &str) -> Result<(), ApiError> {
    match image.configs.of_topic(&topic.name).get(YEOUL_DELETION_PROTECTION) {
        Some(true) => Err(refusal(shown_name, "it cannot be deleted")),
        None if let Some(state) = cluster_state_in(image, topic) => {
            Err(refusal(shown_name, &format!("it cannot be deleted: it contains {state}")))
        }
        _ => Ok(()),
    }
}

/// Whether DeleteTopics refuses a topic, by its setting or by default.
pub fn refuses_deletion(image: &Image, topic: &str) -> bool {
    image.topics.by_name(topic).is_some_and(|found| check_deletion(image, found, topic).is_err())
}

/// Refuses to begin the retention of a topic with the cluster's own state. The older AlterConfigs would do that by
/// accident, because it deletes each setting that it omits. A topic that already has a retention can still change.
pub(crate) fn check_retention(
    context: &Context<'_>,
    topic: &Topic,
    before: &Overrides,
    after: &Overrides,
) -> Result<(), ApiError> {
    let Some(state) = cluster_state_in(context.image, topic) else { return Ok(()) };

    let has_retention = |settings| TopicConfig::resolve(context.config, settings).has_retention();
    let protection = after.get(YEOUL_DELETION_PROTECTION.name).and_then(|text| bool::from_text(text));
    if protection != Some(false) && has_retention(after) && !has_retention(before) {
        return Err(refusal(&topic.name, &format!("its records cannot expire: it contains {state}")));
    }
    Ok(())
}

/// Returns what other topics and their clients would lose with this topic.
fn cluster_state_in(image: &Image, topic: &Topic) -> Option<&'static str> {
    if &*topic.name != SCHEMAS {
        return state_in(&topic.name);
    }

    // The registry rejects several partitions, but the topic can have grown after a registration.
    let has_registered = image.configs.of_topic(SCHEMAS).get(YEOUL_REGISTRY_HIGHEST_ID).is_some();
    (topic.partition_count() == 1 || has_registered).then_some("the schemas that decode the records of other topics")
}

fn refusal(topic: &str, consequence: &str) -> ApiError {
    let message = format!(
        "Topic {topic} is protected, so {consequence}. To end the protection, run `yeoul topics alter {topic} --bootstrap-server BROKER \
         --config {YEOUL_DELETION_PROTECTION}=false`."
    );
    ApiError::new(ErrorCode::PolicyViolation, message)
}

/// Refuses to change a frozen setting of a protected topic, or the default from which it inherits one.
pub(crate) fn check_change(image: &Image, resource: &ConfigResource, records: &[ConfigRecord]) -> Result<(), ApiError> {
    let is_topic = resource.resource_type == ResourceType::TOPIC;
    if is_topic && records.iter().any(|it| sets(it, YEOUL_DELETION_PROTECTION.name, false)) {
        return Ok(());
    }

    let changes = records.iter().filter(|it| it.value.as_deref() != image.configs.get(resource, &it.name));
    // A new backup and new lookups endanger no record.
    let is_harmless =
        |it: &ConfigRecord| sets(it, YEOUL_BACKUP_ENABLE.name, true) || sets(it, YEOUL_GET_ENABLE.name, true);
    for ConfigRecord { name, .. } in changes.filter(|it| !is_harmless(it)) {
        if is_topic && is_frozen(image, &resource.name, name) {
            return Err(refusal(&resource.name, &format!("its `{name}` cannot change")));
        }
        if resource.resource_type == ResourceType::BROKER
            && let Some(topic) = inheriting_topic(image, name)
        {
            return Err(refusal(topic, &format!("`{name}`, which it inherits, cannot change")));
        }
    }
    Ok(())
}

fn is_frozen(image: &Image, topic: &str, name: &str) -> bool {
    let is_listed = FROZEN.contains(&name) || (FROZEN_WITH_PUTS.contains(&name) && image.configs.has_puts(topic));
    is_listed && is_protected(image, topic)
}

fn sets(record: &ConfigRecord, name: &str, value: bool) -> bool {
    record.name == name && record.value.as_deref().and_then(bool::from_text) == Some(value)
}

/// Returns a protected topic that gets a frozen setting from this broker setting.
fn inheriting_topic<'a>(image: &'a Image, default: &str) -> Option<&'a str> {
    let mut rows = FROZEN.iter().chain(&FROZEN_WITH_PUTS).filter_map(|name| setting(Scope::Topic, name));
    let frozen = rows.find(|row| row.synonyms.contains(&default))?;
    let mut protected = image.configs.of_type(ResourceType::TOPIC).filter(|it| is_frozen(image, &it.name, frozen.name));
    protected.find(|it| image.configs.get(it, frozen.name).is_none()).map(|it| it.name.as_str())
}
