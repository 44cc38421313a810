//! A partition of an internal topic that this broker leads. It costs almost nothing while it is empty.

use std::sync::Arc;

use protocol::ErrorCode;
use storage::Log;

use super::partition::Partition;
use super::{CoordinatorState, Shared, load, task};

/// The log of a partition, and the conditions for appends.
#[derive(Clone)]
pub struct PartitionLog {
    /// The log.
    pub log: Arc<Log>,
    /// The leader epoch for appends.
    pub leader_epoch: i32,
    /// Whether the partition has at least `min.insync.replicas`.
    pub has_enough_in_sync: bool,
}

impl PartitionLog {
    /// Adopts new conditions. The leader epoch never decreases.
    pub(super) fn update(&mut self, current: PartitionLog) {
        *self = PartitionLog { leader_epoch: self.leader_epoch.max(current.leader_epoch), ..current };
    }

    fn is_empty(&self) -> bool {
        self.log.local_log_start_offset() >= self.log.log_end_offset()
    }
}

/// The state of a partition that this broker leads.
pub(super) enum Leadership<S: CoordinatorState> {
    /// The log is empty. The partition gets a coordinator, a task and a timer at the first request.
    Empty(PartitionLog),
    /// The partition has a coordinator.
    Active(Arc<Partition<S>>),
}

impl<S: CoordinatorState> Leadership<S> {
    /// Creates the state of a partition that this broker now leads.
    pub(super) fn new(partition_log: PartitionLog, shared: &Arc<Shared<S>>) -> Self {
        if partition_log.is_empty() {
            Leadership::Empty(partition_log)
        } else {
            Leadership::Active(activate(partition_log, shared))
        }
    }

    /// Whether the partition uses this log.
    pub(super) fn has_log(&self, log: &Arc<Log>) -> bool {
        match self {
            Leadership::Empty(partition_log) => Arc::ptr_eq(&partition_log.log, log),
            Leadership::Active(partition) => Arc::ptr_eq(partition.log(), log),
        }
    }

    /// Continues with the same log, in a later epoch or with other in-sync replicas.
    pub(super) fn update(&mut self, current: PartitionLog) {
        match self {
            Leadership::Empty(partition_log) => partition_log.update(current),
            Leadership::Active(partition) => partition.update(current),
        }
    }

    /// Fails all waiting requests with the error, and ends.
    pub(super) fn resign(&self, error: ErrorCode) {
        if let Some(partition) = self.active() {
            partition.resign(error);
        }
    }

    /// Returns the coordinator if it exists.
    pub(super) fn active(&self) -> Option<&Arc<Partition<S>>> {
        match self {
            Leadership::Empty(_) => None,
            Leadership::Active(partition) => Some(partition),
        }
    }

    /// Returns the coordinator. Creates it if it does not exist.
    pub(super) fn activate(&mut self, shared: &Arc<Shared<S>>) -> Arc<Partition<S>> {
        let partition = match self {
            Leadership::Active(partition) => return partition.clone(),
            Leadership::Empty(partition_log) => activate(partition_log.clone(), shared),
        };
        *self = Leadership::Active(partition.clone());
        partition
    }
}

/// Creates a coordinator and its task. If the log is empty, the coordinator is ready when this returns.
fn activate<S: CoordinatorState>(partition_log: PartitionLog, shared: &Arc<Shared<S>>) -> Arc<Partition<S>> {
    let is_empty = partition_log.is_empty();
    let partition = Partition::new(partition_log, shared.clone());
    if is_empty && partition.begin_load() {
        load::run(&partition);
    }
    let mailbox = partition.mailbox().clone();
    tokio::spawn(task::run(Arc::downgrade(&partition), mailbox, shared.loads.clone()));
    partition
}
