//! The share coordinators of this broker.
//! `docs/internals/decisions/share-groups.md#state-and-dead-letters` explains their design.

use std::sync::Arc;

use bytes::Bytes;
use coordinator::share_state::{
    Operation, Outcome, Prune, Record, Reply, Request, ShareCoordinatorState, SharePartitionKey,
};
use futures::FutureExt;
use metadata::Image;
use protocol::{ApiError, EncodeError, ErrorCode, Uuid};

use crate::coordinators::shell::{CoordinatorState, TopicCoordinators};
use crate::node::internal_topics::SHARE_GROUP_STATE;
use crate::node::{Node, Phase};
use crate::partitions::Partitions;

/// The coordinators of all partitions of `__share_group_state` that this broker leads.
pub(crate) type ShareStates = TopicCoordinators<ShareCoordinatorState>;

impl ShareStates {
    /// Passes an operation to its coordinator now. The future completes when the outcome is committed.
    pub(crate) fn execute(
        &self,
        key: SharePartitionKey,
        operation: Operation,
    ) -> impl Future<Output = Result<Outcome, ApiError>> + Send + use<> {
        let partition = self.partition_of(&key.to_string()).unwrap_or(-1);
        let action = action(&operation);
        self.request_in_partition(partition, Request::Partition(key, operation)).map(move |reply| match reply {
            Ok(Reply::Decided(result)) => result,
            Ok(Reply::Failed(code)) | Err(code) => {
                Err(ApiError::new(code, format!("Unable to {action}: {}", code.message())))
            }
        })
    }

    /// Removes the state of deleted topics, also from partitions that are still being loaded. Does not wait for it.
    pub(crate) fn topics_deleted(&self, topic_ids: Vec<Uuid>) {
        self.announce(&Request::TopicsDeleted(topic_ids));
    }

    /// Replaces the metadata image.
    pub(crate) fn set_image(&self, image: &Image) {
        let image = Arc::new(image.clone());
        self.configure(|state| state.image = Arc::clone(&image));
    }
}

fn action(operation: &Operation) -> &'static str {
    match operation {
        Operation::Initialize { .. } => "initialize share group state",
        Operation::Read { .. } => "read share group state",
        Operation::Write(_) => "write share group state",
        Operation::Delete => "delete share group state",
        Operation::Summarize { .. } => "read share group state summary",
    }
}

impl CoordinatorState for ShareCoordinatorState {
    const TOPIC: &str = SHARE_GROUP_STATE;

    fn to_batches(&self, records: &[Record], now_ms: i64) -> Result<Vec<Bytes>, EncodeError> {
        self.encode(records, now_ms)
    }

    fn limit_batches(&mut self, batch_bytes_max: usize) {
        self.batch_bytes_max = batch_bytes_max;
    }

    fn commit_timeout_ms(&self) -> i64 {
        self.settings.commit_timeout_ms
    }

    fn key(_: &Request) -> Option<&str> {
        None
    }

    fn reply_if_empty(_: &Request) -> Option<Reply> {
        None
    }

    fn needs_replicas(request: &Request) -> bool {
        matches!(request, Request::Partition(_, Operation::Initialize { .. } | Operation::Write(_) | Operation::Delete))
    }

    /// `COORDINATOR_NOT_AVAILABLE` reports a commit timeout, after which the records stay in the log.
    fn must_repeat(reply: &Reply) -> bool {
        matches!(reply, Reply::Failed(error) if *error != ErrorCode::CoordinatorNotAvailable)
    }
}

/// Starts the tasks that delete the records which the coordinators no longer need.
pub(crate) fn start(node: &Arc<Node>, partitions: &Arc<Partitions>, share_states: &Arc<ShareStates>) {
    super::kept_starts::start(node, &partitions.tier, share_states);

    let partitions = Arc::clone(partitions);
    let share_states = Arc::clone(share_states);

    node.scheduler.spawn("share-state-pruning", Phase::Broker, async move {
        loop {
            for (sender, message) in share_states.messages().await {
                prune(&partitions, sender.partition, message);
            }
        }
    });
}

/// The coordinator repeats its message at each interval, so a failure needs no retry.
fn prune(partitions: &Partitions, number: i32, Prune { log_start_offset }: Prune) {
    let Ok(partition) = partitions.by_name(SHARE_GROUP_STATE, number) else { return };
    if let Err(error) = partition.log.delete_records(log_start_offset) {
        tracing::warn!(partition = %partition.log.id(), %error, "cannot delete outdated share state");
    }
}
