//! Creates the topics that the coordinators need. Topics that clients create automatically share the limit and the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::meters::LogLimiter;
use crate::node::{ChangeError, Node, internal_topics};

/// The limit for topics that wait for a controller on another node. Clients request further topics again.
const FORWARDED_MAX: usize = 1_000;
pub(crate) const TIMEOUT_MS: i32 = 30_000;

/// The topics whose creation this broker has forwarded, until the response arrives.
pub(crate) struct TopicCreations {
    forwarded: Mutex<BTreeSet<String>>,
    /// Limits how often the broker logs that it cannot create a topic automatically.
    warnings: LogLimiter,
}

impl Default for TopicCreations {
    fn default() -> TopicCreations {
        TopicCreations { forwarded: Mutex::default(), warnings: LogLimiter::each_minute() }
    }
}

impl TopicCreations {
    /// Returns the topics that the caller must forward, and release afterwards.
    pub(crate) fn claim(&self, mut names: Vec<String>) -> Vec<String> {
        let mut forwarded = self.forwarded.lock();
        names.retain(|name| forwarded.len() < FORWARDED_MAX && forwarded.insert(name.clone()));
        names
    }

    pub(crate) fn release(&self, name: &str) {
        self.forwarded.lock().remove(name);
    }
}

/// Starts to create a topic that this broker needs, unless that is in progress.
/// The caller waits for the metadata, and calls again.
pub(crate) fn request_topic(node: &Arc<Node>, creations: &Arc<TopicCreations>, topic: CreatableTopic) {
    let Some(name) = creations.claim(vec![topic.name.clone()]).pop() else { return };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let node = Arc::clone(node);
    let creations = Arc::clone(creations);
    tokio::spawn(async move {
        if !node.is_active_controller() {
            log_failures(&node, &creations, &send(&node, &request).await);
        } else if let Ok(response) = node.change(|context, _| controller::create_topics(context, &request)).await {
            log_failures(&node, &creations, &response);
        }
        creations.release(&name);
    });
}

/// Sends a request with the permissions of this broker, and waits until this broker has applied the change.
pub(crate) async fn send(node: &Node, request: &CreateTopicsRequest) -> CreateTopicsResponse {
    let failed = |error: ChangeError| refused(request, error.code(), Some(error.to_string()));
    node.applied(node.ask_controller(request).await.unwrap_or_else(failed)).await
}

/// Returns the same error for all topics.
pub(crate) fn refused(
    request: &CreateTopicsRequest,
    error: ErrorCode,
    error_message: Option<String>,
) -> CreateTopicsResponse {
    let refused = |topic: &CreatableTopic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code: error.code(),
        error_message: error_message.clone(),
        configs: Some(Vec::new()),
        ..Default::default()
    };
    CreateTopicsResponse { topics: request.topics.iter().map(refused).collect(), ..Default::default() }
}

pub(crate) fn log_failures(node: &Node, creations: &TopicCreations, response: &CreateTopicsResponse) {
    for topic in response.topics.iter().filter(|topic| has_failed(topic)) {
        log_uncreated(node, creations, topic);
    }
}

pub(crate) fn has_failed(topic: &CreatableTopicResult) -> bool {
    !matches!(topic.error_code.into(), ErrorCode::None | ErrorCode::TopicAlreadyExists)
}

/// Clients request a missing topic again and again, and may wait for it without an error.
fn log_uncreated(node: &Node, creations: &TopicCreations, topic: &CreatableTopicResult) {
    if creations.warnings.admit(node.host.clock.monotonic()).is_none() {
        return;
    }
    let needs_brokers = topic.error_code == ErrorCode::InvalidReplicationFactor.code();
    let settings = internal_topics::single_node_settings(&topic.name);
    let hint = needs_brokers.then(|| format!("start more brokers; a single node needs {settings}"));
    let reason = topic.error_message.as_deref().unwrap_or_default();
    tracing::warn!(topic = %topic.name, reason, hint, "cannot create a topic automatically");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_forwarded_once_and_the_waiting_topics_are_limited() {
        let topics = TopicCreations::default();
        let names = |count: usize| (0..count).map(|number| number.to_string()).collect();
        assert_eq!(topics.claim(names(1)), ["0"]);
        assert_eq!(topics.claim(names(2 * FORWARDED_MAX)).len(), FORWARDED_MAX - 1);
        topics.release("7");
        assert_eq!(topics.claim(names(2 * FORWARDED_MAX)), ["7"]);
    }
}
