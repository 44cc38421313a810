//! Creates the missing topics that Metadata, FindCoordinator, StreamsGroupHeartbeat and the broker itself need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ErrorCode, Message};
use tokio::time::timeout;

use crate::Broker;
use crate::api::Call;
use crate::api::auditing::record_automatic_topics;
use crate::api::forwarding::{forward_change, send_change};
use crate::api::throttling::Mutations;
use crate::node::internal_topics;

/// The time that a client waits for a controller on another node. The client's other requests wait too.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The limit for topics that wait for a controller on another node. Clients request further topics again.
const FORWARDED_MAX: usize = 1_000;
/// The limit for remembered failures. Further topics are tried again at each heartbeat.
const FAILURES_MAX: usize = 1_000;
/// An error can quote a setting from the client.
const FAILURE_BYTES_MAX: usize = 1_024;
const TIMEOUT_MS: i32 = 30_000;

/// The topics whose creation this broker has forwarded, until the response arrives.
#[derive(Default)]
pub(crate) struct AutomaticTopics {
    forwarded: Mutex<BTreeSet<String>>,
    /// The internal topics of streams groups that the controller has refused: the error, and the uptime of the next attempt.
    failures: Mutex<BTreeMap<String, (String, Duration)>>,
}

impl AutomaticTopics {
    /// Returns the topics that the caller must forward, and release afterwards.
    fn claim(&self, mut names: Vec<String>) -> Vec<String> {
        let mut forwarded = self.forwarded.lock();
        names.retain(|name| forwarded.len() < FORWARDED_MAX && forwarded.insert(name.clone()));
        names
    }

    fn release(&self, name: &str) {
        self.forwarded.lock().remove(name);
    }

    /// Returns the errors of those topics that must not be tried again yet.
    fn failures_of(&self, topics: &[CreatableTopic], now: Duration) -> BTreeMap<String, String> {
        let mut failures = self.failures.lock();
        failures.retain(|_, (_, retry_at)| *retry_at > now);
        topics.iter().filter_map(|topic| Some((topic.name.clone(), failures.get(&topic.name)?.0.clone()))).collect()
    }

    fn note_failures(&self, response: &CreateTopicsResponse, retry_at: Duration) {
        let mut failures = self.failures.lock();
        for topic in response.topics.iter().filter(|topic| has_failed(topic)).take(FAILURES_MAX - failures.len()) {
            let message = topic.error_message.as_deref().unwrap_or(ErrorCode::from(topic.error_code).message());
            let message = &message[..message.floor_char_boundary(FAILURE_BYTES_MAX)];
            failures.insert(topic.name.clone(), (message.to_owned(), retry_at));
        }
    }
}

/// The principal whose permissions and quota the controller checks.
#[derive(Clone, Copy)]
pub(in crate::api) enum Creator {
    Client,
    /// The broker creates the topics of its coordinators as itself.
    Broker,
}

/// Creates topics for a client. If this fails or takes long, the topics are still unknown when the response is built.
pub(in crate::api) async fn create(broker: &Arc<Broker>, call: &Call, creator: Creator, names: Vec<String>) {
    if broker.node.is_active_controller() {
        create_here(broker, call, creator, &request(broker, names)).await;
        return;
    }
    let request = request(broker, broker.automatic_topics.claim(names));
    if !request.topics.is_empty() {
        let (broker, call) = (Arc::clone(broker), call.clone());
        let creation = tokio::spawn(async move {
            forward(&broker, call, creator, &request).await;
            request.topics.iter().for_each(|topic| broker.automatic_topics.release(&topic.name));
        });
        let _ = timeout(WAIT_MAX, creation).await;
    }
}

/// Starts to create a topic that this broker needs, unless that is in progress. The caller waits for the metadata, and calls again.
pub(crate) fn request_topic(broker: &Arc<Broker>, topic: CreatableTopic) {
    let Some(name) = broker.automatic_topics.claim(vec![topic.name.clone()]).pop() else { return };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let broker = Arc::clone(broker);
    tokio::spawn(async move {
        if !broker.node.is_active_controller() {
            log_failures(&broker, &send_change(&request, &broker).await);
        } else if let Ok(response) = broker.node.change(|context, _| controller::create_topics(context, &request)).await
        {
            log_failures(&broker, &response);
        }
        broker.automatic_topics.release(&name);
    });
}

/// Starts to create the internal topics of a streams group for a client. Returns the errors of topics that have failed less than
/// `retry_after` ago, and skips those topics.
pub(in crate::api) fn create_in_background(
    broker: &Arc<Broker>,
    call: &Call,
    topics: &[CreatableTopic],
    retry_after: Duration,
) -> BTreeMap<String, String> {
    let failures = broker.automatic_topics.failures_of(topics, broker.node.host.clock.monotonic());
    let names = topics.iter().map(|topic| &topic.name).filter(|name| !failures.contains_key(*name));
    let claimed = BTreeSet::from_iter(broker.automatic_topics.claim(names.cloned().collect()));
    if !claimed.is_empty() {
        let topics = topics.iter().filter(|topic| claimed.contains(&topic.name)).cloned().collect();
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        tokio::spawn(create_claimed(Arc::clone(broker), call.clone(), request, retry_after));
    }
    failures
}

async fn create_claimed(broker: Arc<Broker>, call: Call, request: CreateTopicsRequest, retry_after: Duration) {
    let response = match broker.node.is_active_controller() {
        true => create_here(&broker, &call, Creator::Client, &request).await,
        false => forward(&broker, call, Creator::Client, &request).await,
    };
    broker.automatic_topics.note_failures(&response, broker.node.host.clock.monotonic() + retry_after);
    request.topics.iter().for_each(|topic| broker.automatic_topics.release(&topic.name));
}

/// Returns an empty response if this broker is no longer the active controller.
async fn create_here(
    broker: &Broker,
    call: &Call,
    creator: Creator,
    request: &CreateTopicsRequest,
) -> CreateTopicsResponse {
    let start_offset = broker.node.quorum.high_watermark();
    let decided = broker.node.change(|context, _| {
        let decision = controller::create_topics(context, request);
        match creator {
            Creator::Client => Mutations::of(broker, call).limit(decision, controller::limit_created_topics),
            Creator::Broker => decision,
        }
    });
    (decided.await)
        .inspect(|response| report(broker, call, request, response, start_offset))
        .inspect_err(|error| tracing::warn!(%error, "cannot create topics automatically"))
        .unwrap_or_default()
}

fn request(broker: &Broker, names: Vec<String>) -> CreateTopicsRequest {
    let config = broker.node.config();
    let topics = names.into_iter().map(|name| internal_topics::creatable(&config, name)).collect();
    CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false }
}

async fn forward(broker: &Broker, call: Call, creator: Creator, request: &CreateTopicsRequest) -> CreateTopicsResponse {
    let (call, start_offset) =
        (Call { version: CreateTopicsRequest::MAX_VERSION, ..call }, broker.node.quorum.high_watermark());
    let response = match creator {
        Creator::Client => forward_change(request, broker, &call).await,
        Creator::Broker => send_change(request, broker).await,
    };
    report(broker, &call, request, &response, start_offset);
    response
}

/// Records the new topics in the audit trail, and logs the failures.
fn report(
    broker: &Broker,
    call: &Call,
    request: &CreateTopicsRequest,
    response: &CreateTopicsResponse,
    start_offset: i64,
) {
    record_automatic_topics(broker, call, request, response, start_offset);
    log_failures(broker, response);
}

fn log_failures(broker: &Broker, response: &CreateTopicsResponse) {
    response.topics.iter().filter(|topic| has_failed(topic)).for_each(|topic| log_uncreated(broker, topic));
}

fn has_failed(topic: &CreatableTopicResult) -> bool {
    !matches!(topic.error_code.into(), ErrorCode::None | ErrorCode::TopicAlreadyExists)
}

/// Clients request a missing topic again and again, and may wait for it without an error.
fn log_uncreated(broker: &Broker, topic: &CreatableTopicResult) {
    if broker.meters.uncreated_topics.admit(broker.node.host.clock.monotonic()).is_none() {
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
        let topics = AutomaticTopics::default();
        let names = |count: usize| (0..count).map(|number| number.to_string()).collect();
        assert_eq!(topics.claim(names(1)), ["0"]);
        assert_eq!(topics.claim(names(2 * FORWARDED_MAX)).len(), FORWARDED_MAX - 1);
        topics.release("7");
        assert_eq!(topics.claim(names(2 * FORWARDED_MAX)), ["7"]);
    }
}
