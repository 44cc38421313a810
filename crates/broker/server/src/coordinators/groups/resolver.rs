//! Matches the regular expressions of consumer groups against the topic names, in the background.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use authorizer::checks;
use coordinator::{Request, TopicRegex};
use host::threads::Mutex;
use metadata::Image;
use protocol::ApiKey;
use quota::Holder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Groups;
use crate::coordinators::Coordinators;
use crate::network::Peer;
use crate::node::Node;
use crate::security::access::{Access, Authorizer};

/// The limit for the waiting expressions of a connection. The coordinator requests a dropped expression again.
const WAITING_MAX: usize = 32;
/// The limit for connections with waiting expressions.
const CONNECTIONS_MAX: usize = 1_024;
/// The time for an expression. A usual expression needs a few microseconds for each topic.
const DURATION_MAX: Duration = Duration::from_secs(3);

/// Resolves expressions on a single thread at most.
/// Connections take turns, so that slow expressions of a client cannot starve others.
pub(crate) struct RegexResolver {
    all: Queue,
    by_connection: Mutex<BTreeMap<u64, Weak<Queue>>>,
}

/// A limited number of waiters, in the order of their arrival.
struct Queue {
    places: Arc<Semaphore>,
    turn: Arc<Semaphore>,
}

impl Queue {
    fn new(places: usize) -> Queue {
        Queue { places: Arc::new(Semaphore::new(places)), turn: Arc::new(Semaphore::new(1)) }
    }

    /// Waits for the turn, which lasts while the permits exist. `None` if the queue is full.
    async fn enter(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        Some([place, Arc::clone(&self.turn).acquire_owned().await.ok()?])
    }
}

impl Default for RegexResolver {
    fn default() -> Self {
        RegexResolver { all: Queue::new(CONNECTIONS_MAX), by_connection: Mutex::default() }
    }
}

impl RegexResolver {
    /// Runs the work in the connection's turn. Drops it if a queue is full.
    async fn in_turn(&self, connection_id: u64, work: impl Future<Output = ()>) {
        let own = self.queue_of(connection_id);
        let Some(_own_turn) = own.enter().await else { return };
        let Some(_turn) = self.all.enter().await else { return };
        work.await;
    }

    fn queue_of(&self, connection_id: u64) -> Arc<Queue> {
        let mut queues = self.by_connection.lock();
        if let Some(known) = queues.get(&connection_id).and_then(Weak::upgrade) {
            return known;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Queue::new(WAITING_MAX));
        queues.insert(connection_id, Arc::downgrade(&queue));
        queue
    }
}

/// Finds the matching topics that the peer may describe, and passes them to the group's coordinator.
/// Does not wait for it.
pub(crate) fn resolve(
    node: Arc<Node>,
    authorizer: Option<Arc<Authorizer>>,
    coordinators: Arc<Coordinators>,
    peer: Arc<Peer>,
    holder: Holder,
    group_id: String,
    regex: Arc<str>,
) {
    tokio::spawn(async move {
        let groups = Arc::clone(&coordinators.groups);
        let connection_id = peer.connection_id;
        // The work fails only if the runtime stops.
        let work = async {
            tasks::spawn_blocking(move || {
                resolve_now(&node, authorizer.as_ref(), &groups, &peer, &holder, group_id, regex)
            })
            .await
            .unwrap_or_default()
        };
        coordinators.regex_resolver.in_turn(connection_id, work).await;
    });
}

fn resolve_now(
    node: &Node,
    authorizer: Option<&Arc<Authorizer>>,
    groups: &Groups,
    peer: &Arc<Peer>,
    holder: &Holder,
    group_id: String,
    regex: Arc<str>,
) {
    // This image is at least as new as the image of the coordinator.
    let committed = node.quorum.image();
    let access = Access::of(node, authorizer, peer, ApiKey::CONSUMER_GROUP_HEARTBEAT);

    match matching_topics(node, &committed.image, &regex) {
        Ok(mut topics) => {
            topics.retain(|topic| access.allows(checks::consumer_group_heartbeat::TOPIC, topic));
            let metadata_offset = committed.offset - 1;
            drop(groups.request_for(Some(holder), Request::RegexResolved { group_id, regex, topics, metadata_offset }));
        }
        Err(problem) => tracing::warn!(
            group = group_id,
            problem,
            hint = "simplify the expression, or subscribe to the topics by name",
            "a consumer group gets no new topics, because the broker cannot resolve its regular expression"
        ),
    }
}

fn matching_topics(node: &Node, image: &Image, regex: &str) -> Result<Vec<String>, &'static str> {
    let regex = TopicRegex::new(regex)?;
    let started = node.host.clock.monotonic();
    let mut topics = Vec::new();
    for topic in image.topics.iter() {
        if node.host.clock.monotonic() - started > DURATION_MAX {
            return Err("matching takes too long");
        }
        if regex.is_match(&topic.name) {
            topics.push(topic.name.to_string());
        }
    }
    Ok(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_with_many_expressions_delays_another_connection_by_a_single_expression() {
        let resolver = RegexResolver::default();
        let order = &Mutex::new(Vec::new());
        let work = |connection_id| {
            resolver.in_turn(connection_id, async move {
                tokio::task::yield_now().await;
                order.lock().push(connection_id);
            })
        };
        futures::future::join_all([1; 20].into_iter().chain([2]).map(work)).await;
        let order = order.lock();
        assert!(order[..3].contains(&2), "{order:?}");
    }
}
