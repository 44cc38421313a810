//! Matches the regular expressions of consumer groups against the topic names, in the background.

use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use coordinator::{Request, TopicRegex};
use metadata::Image;
use protocol::ApiKey;
use tokio::sync::Semaphore;

use crate::Broker;
use crate::access::Access;
use crate::network::Peer;

/// The limit for waiting expressions. The coordinator requests a dropped expression again.
const WAITING_MAX: usize = 1_024;
/// The time for an expression. A usual expression needs a few microseconds for each topic.
const DURATION_MAX: Duration = Duration::from_secs(3);

/// Resolves expressions in the order of their arrival, on a single thread at most.
pub(crate) struct RegexResolver {
    places: Arc<Semaphore>,
    turn: Semaphore,
}

impl Default for RegexResolver {
    fn default() -> Self {
        RegexResolver { places: Arc::new(Semaphore::new(WAITING_MAX)), turn: Semaphore::new(1) }
    }
}

/// Finds the matching topics that the peer may describe, and passes them to the group's coordinator. Does not wait for it.
pub(crate) fn resolve(broker: Arc<Broker>, peer: Arc<Peer>, group_id: String, regex: Arc<str>) {
    let Ok(place) = Arc::clone(&broker.regex_resolver.places).try_acquire_owned() else { return };
    tokio::spawn(async move {
        let _permits = (place, broker.regex_resolver.turn.acquire().await);
        let broker = Arc::clone(&broker);
        // The work fails only if the runtime stops.
        let _ = quorum::spawn_blocking(move || resolve_now(&broker, &peer, group_id, regex)).await;
    });
}

fn resolve_now(broker: &Broker, peer: &Arc<Peer>, group_id: String, regex: Arc<str>) {
    // This image is at least as new as the image of the coordinator.
    let committed = broker.quorum.image();
    let access = Access::of(broker, peer, ApiKey::CONSUMER_GROUP_HEARTBEAT);
    match matching_topics(broker, &committed.image, &regex) {
        Ok(mut topics) => {
            topics.retain(|topic| access.allows(checks::consumer_group_heartbeat::TOPIC, topic));
            let metadata_offset = committed.offset - 1;
            drop(broker.groups.request(Request::RegexResolved { group_id, regex, topics, metadata_offset }));
        }
        Err(problem) => tracing::warn!(
            group = group_id,
            problem,
            hint = "simplify the expression, or subscribe to the topics by name",
            "a consumer group gets no new topics, because the broker cannot resolve its regular expression"
        ),
    }
}

fn matching_topics(broker: &Broker, image: &Image, regex: &str) -> Result<Vec<String>, &'static str> {
    let (regex, started) = (TopicRegex::new(regex)?, broker.host.clock.monotonic());
    let mut topics = Vec::new();
    for topic in image.topics.iter() {
        if broker.host.clock.monotonic() - started > DURATION_MAX {
            return Err("matching takes too long");
        }
        if regex.is_match(&topic.name) {
            topics.push(topic.name.to_string());
        }
    }
    Ok(topics)
}
