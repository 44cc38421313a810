//! Sends operations to the share coordinators of other brokers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use coordinator::share_state::{Operation, SharePartitionKey};
use protocol::{ApiKey, ErrorCode, PartitionId};
use tokio::sync::oneshot;

use super::lanes::Lanes;
use super::state_messages::{ByTopic, StateRequest, StateResult};
use crate::node::Node;

/// The limit for the requests of a lane that are in flight.
const REQUESTS_MAX: usize = 4;
/// The limit for the operations of a request.
const OPERATIONS_MAX: usize = 500;

/// The operations that wait for other brokers.
#[derive(Default)]
pub(crate) struct StateChannel(Lanes<LaneId, Waiting, REQUESTS_MAX>);

/// A request has a single destination, API and group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LaneId {
    node_id: i32,
    api: ApiKey,
    group_id: Arc<str>,
}

struct Waiting {
    partition: PartitionId,
    operation: Operation,
    reply: oneshot::Sender<StateResult>,
}

/// Removes the operations for the next request. A response has a single result for each partition.
fn next_batch(waiting: &mut VecDeque<Waiting>) -> BTreeMap<PartitionId, Waiting> {
    waiting.retain(|waiting| !waiting.reply.is_closed());
    let mut batch = BTreeMap::new();
    while batch.len() < OPERATIONS_MAX
        && let Some(next) = waiting.pop_front_if(|next| !batch.contains_key(&next.partition))
    {
        batch.insert(next.partition, next);
    }
    batch
}

/// Sends an operation once, in a request of type `R`. Fails with `NETWORK_EXCEPTION` if there is no result.
pub(super) async fn send<R: StateRequest>(
    node: &Arc<Node>,
    channel: &Arc<StateChannel>,
    node_id: i32,
    key: &SharePartitionKey,
    operation: Operation,
) -> StateResult {
    let id = LaneId { node_id, api: R::API_KEY, group_id: Arc::clone(&key.group_id) };
    let (reply, result) = oneshot::channel();
    let waiting = Waiting { partition: PartitionId::new(key.topic_id, key.partition), operation, reply };
    if channel.0.push(id.clone(), waiting) {
        tokio::spawn(run_sender::<R>(Arc::clone(node), Arc::clone(channel), id));
    }
    result.await.unwrap_or_else(|_| Err(ErrorCode::NetworkException.into()))
}

async fn run_sender<R: StateRequest>(node: Arc<Node>, channel: Arc<StateChannel>, id: LaneId) {
    while let Some(batch) = channel.0.take(&id, next_batch) {
        let mut operations = ByTopic::new();
        let mut replies = BTreeMap::new();
        for Waiting { partition: PartitionId { topic_id, partition: index }, operation, reply } in batch.into_values() {
            match operations.last_mut() {
                Some((last, entries)) if *last == topic_id => entries.push((index, operation)),
                _ => operations.push((topic_id, vec![(index, operation)])),
            }
            replies.insert(PartitionId::new(topic_id, index), reply);
        }

        let request = R::new(id.group_id.to_string(), operations);
        let response = node.ask_broker(id.node_id, &request).await;
        for (topic_id, results) in response.map(R::results).unwrap_or_default() {
            for (index, result) in results {
                // The caller may have given up.
                let _ = replies.remove(&PartitionId::new(topic_id, index)).map(|reply| reply.send(result));
            }
        }
    }
}
