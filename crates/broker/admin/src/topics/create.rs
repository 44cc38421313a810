//! Creates a topic. Nobody loses anything, so the [`NewTopic`] is its own plan.

use client::{ClientError, Cluster, NewTopic};
use config::keys::topic::{CLEANUP_POLICY, YEOUL_DELETION_PROTECTION, YEOUL_GET_ENABLE, YEOUL_PUT_ENABLE};
use protocol::messages::create_topics_response::CreatableTopicResult;

const PUT_SETTINGS: [(&str, &str); 4] = [
    (CLEANUP_POLICY.name, "compact"),
    (YEOUL_GET_ENABLE.name, "true"),
    (YEOUL_PUT_ENABLE.name, "true"),
    (YEOUL_DELETION_PROTECTION.name, "true"),
];

/// Adds all that a topic with puts needs. The topic's own choices stay, and the controller refuses a conflicting one.
pub fn enable_puts(topic: &mut NewTopic) {
    if topic.assignment.is_empty() {
        topic.partitions.get_or_insert(1);
    }
    for (name, value) in PUT_SETTINGS {
        if !topic.configs.iter().any(|(own, _)| own == name) {
            topic.configs.push((name.to_owned(), value.to_owned()));
        }
    }
}

/// Returns the topic as the cluster would create it.
pub async fn plan(cluster: &mut Cluster, topic: &NewTopic) -> Result<CreatableTopicResult, ClientError> {
    cluster.request_topic(topic, true).await
}

/// Creates the topic.
pub async fn apply(cluster: &mut Cluster, topic: &NewTopic) -> Result<CreatableTopicResult, ClientError> {
    super::without_retries(cluster).request_topic(topic, false).await
}
