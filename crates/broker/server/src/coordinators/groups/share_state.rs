//! Executes the changes that share groups request from the share coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::share_state::SharePartitionKey;
use coordinator::{Reply, Request, ShareReply, ShareRequest, StateAction, StateChange};
use protocol::{ApiError, ErrorCode, PartitionId};
use quota::Holder;

use super::Groups;
use crate::coordinators::Coordinators;
use crate::coordinators::share::persister::Persister;
use crate::coordinators::shell::error_code_of;
use crate::node::Node;
use crate::node::long_work::join_many;

/// The errors of a change, by partition.
pub(crate) type Failures = BTreeMap<PartitionId, ApiError>;

/// Sends a request to the coordinator of a share group now. The future returns the reply.
pub(crate) fn request(
    groups: &Groups,
    request: ShareRequest,
) -> impl Future<Output = Result<ShareReply, ApiError>> + Send + use<> {
    request_for(groups, None, request)
}

/// Like [`request`], for a request that can enlarge the group. The growth counts for `sender`.
pub(crate) fn request_for(
    groups: &Groups,
    sender: Option<&Holder>,
    request: ShareRequest,
) -> impl Future<Output = Result<ShareReply, ApiError>> + Send + use<> {
    let reply = groups.request_for(sender, Request::Share(request));
    async move {
        match reply.await {
            Ok(Reply::Share(reply)) => reply,
            other => Err(ErrorCode::from(error_code_of(&other)).into()),
        }
    }
}

/// Sends a request that changes offsets, and executes its change.
pub(crate) async fn change(
    node: &Arc<Node>,
    coordinators: &Coordinators,
    sender: Option<&Holder>,
    change_request: ShareRequest,
) -> Result<(StateChange, Failures), ApiError> {
    let ShareReply::Change(change) = request_for(&coordinators.groups, sender, change_request).await? else {
        return Err(ErrorCode::UnknownServerError.into());
    };
    let failures =
        if change.topics.is_empty() { Failures::new() } else { start(node, coordinators, change.clone()).await? };
    Ok((change, failures))
}

/// Executes a change in the background, so that a closed connection cannot interrupt it. The future waits until the
/// group has stored the outcome.
pub(crate) fn start(
    node: &Arc<Node>,
    coordinators: &Coordinators,
    change: StateChange,
) -> impl Future<Output = Result<Failures, ApiError>> + Send + use<> {
    let task = tokio::spawn(execute(
        Arc::clone(node),
        Arc::clone(&coordinators.groups),
        Arc::clone(&coordinators.persister),
        change,
    ));
    // The task fails only if the runtime stops.
    async { task.await.unwrap_or_else(|_| Err(ErrorCode::CoordinatorNotAvailable.into())) }
}

async fn execute(
    node: Arc<Node>,
    groups: Arc<Groups>,
    persister: Arc<Persister>,
    change: StateChange,
) -> Result<Failures, ApiError> {
    // The group coordinator learns of new partitions before the rest of the broker.
    node.await_published(node.quorum.image().offset).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    let operations = change.topics.iter().flat_map(|(topic_id, topic)| {
        let offsets = topic.start_offsets.iter();
        offsets.map(|(number, start_offset)| {
            change_partition(&persister, &change, PartitionId::new(*topic_id, *number), *start_offset)
        })
    });
    let operations: Vec<_> = operations.collect();
    let failures: Failures = join_many(operations).await.into_iter().flatten().collect();
    if let Some(error) = failures.values().next()
        && !node.stopping.get()
    {
        warn(&change, error);
    }
    request(&groups, ShareRequest::StateChanged(change, failures.keys().copied().collect())).await?;
    Ok(failures)
}

/// Returns the partition with its error if the change fails.
async fn change_partition(
    persister: &Persister,
    change: &StateChange,
    id: PartitionId,
    start_offset: i64,
) -> Option<(PartitionId, ApiError)> {
    let PartitionId { topic_id, partition } = id;
    let key = SharePartitionKey { group_id: Arc::clone(&change.group_id), topic_id, partition };
    let result = match change.action {
        StateAction::Initialize(state_epoch) => persister.initialize(&key, state_epoch, start_offset).await,
        StateAction::Delete => persister.delete(&key).await,
    };
    result.err().map(|error| (id, error))
}

fn warn(change: &StateChange, error: &ApiError) {
    let group = &*change.group_id;
    let error = error.code.name();
    let hint = "check that the topic __share_group_state exists and has leaders; \
                it needs as many brokers as share.coordinator.state.topic.replication.factor";
    let verb = if change.action == StateAction::Delete { "delete" } else { "initialize" };
    tracing::warn!(group, error, hint, "the broker cannot {verb} the state of some partitions of a share group");
}
