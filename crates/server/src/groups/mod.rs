//! The group coordinators of this broker. This module does the I/O for the decisions of the [`coordinator`].
//!
//! Each partition of `__consumer_offsets` that this broker leads has one [`Coordinator`](coordinator::Coordinator) behind a lock that is
//! held for microseconds, and one small task that sleeps until a deadline, a flush or a load. An empty partition has neither before its
//! first request.
//!
//! | event | handling |
//! |---|---|
//! | request | decided at once; the response is sent when all records that it depends on are durable on all in-sync replicas |
//! | records | appended in the order of the decisions, with one append for each decision, so that the log contains all or none of its records |
//! | flushed | the journal thread puts the outcome into the partition's mailbox and wakes its task |
//! | append lost | the same; all later decisions are discarded, and the partition loads again after a delay that grows with repeated failures |
//! | loading | by the task if the log is in memory, otherwise by a blocking thread |
//!
//! Group members get the same errors for a failed append as from Kafka (see `coordinator`), and retry: `NOT_COORDINATOR` for
//! `KAFKA_STORAGE_ERROR`, and `INVALID_COMMIT_OFFSET_SIZE` or `UNKNOWN_SERVER_ERROR` for records that are too large. The journal accepts a
//! coordinator's appends even while producers have to wait ([`Origin::Coordinator`](storage::Origin)), so that groups stay alive.

mod leadership;
mod load;
mod mailbox;
mod partition;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{GroupCoordinatorState, Reply, Request, Settings, group_partition};
use engine::ReplicatedState;
use host::Host;
use host::threads::RwLock;
use protocol::ErrorCode;
use storage::Log;
use tokio::sync::{Semaphore, oneshot};

use leadership::{Leadership, PartitionLog, Shared};

/// The limit for partitions that are read from disk at the same time.
const LOADS_MAX: usize = 4;

/// The coordinators of all partitions of `__consumer_offsets` that this broker leads.
pub struct Groups {
    shared: Shared,
    /// Builds the error responses to requests that no partition handles.
    without_groups: GroupCoordinatorState,
    leading: RwLock<Leading>,
}

/// The partitions of `__consumer_offsets` that this broker leads.
struct Leading {
    /// The number of partitions of the topic. 0 until the topic exists.
    partition_count: i32,
    partitions: BTreeMap<i32, Leadership>,
    has_stopped: bool,
}

impl Groups {
    /// Creates the coordinators without a partition. `partition_count` is that of `__consumer_offsets`, or 0 if it does not exist.
    pub fn new(host: Host, settings: Settings, partition_count: i32) -> Groups {
        Groups {
            without_groups: GroupCoordinatorState::new(settings.clone()),
            shared: Shared {
                clock: host.clock,
                settings: Arc::new(settings),
                loads: Arc::new(Semaphore::new(LOADS_MAX)),
            },
            leading: RwLock::new(Leading { partition_count, partitions: BTreeMap::new(), has_stopped: false }),
        }
    }

    /// Sets the number of partitions of `__consumer_offsets`. 0 if it does not exist.
    pub fn set_partition_count(&self, partition_count: i32) {
        self.leading.write().partition_count = partition_count;
    }

    /// Returns the partition that a group belongs to. None while `__consumer_offsets` does not exist.
    pub fn partition_of(&self, group_id: &str) -> Option<i32> {
        let count = self.leading.read().partition_count;
        (count > 0).then(|| group_partition(group_id, count))
    }

    /// Starts to coordinate the groups of a partition. Its log is loaded in the background; until then, requests fail with
    /// `COORDINATOR_LOAD_IN_PROGRESS`. If this broker already leads the partition with the same log, only the epoch changes. Must be called
    /// within a tokio runtime.
    pub fn lead(&self, partition: i32, leader_epoch: i32, log: Arc<Log>) {
        let mut leading = self.leading.write();
        if leading.has_stopped {
            return;
        }
        if let Some(leadership) = leading.partitions.get_mut(&partition) {
            if leadership.has_log(&log) {
                return leadership.set_leader_epoch(leader_epoch);
            }
            leadership.resign(ErrorCode::NotCoordinator);
        }
        let leadership = Leadership::new(PartitionLog { log, leader_epoch }, &self.shared);
        leading.partitions.insert(partition, leadership);
    }

    /// Stops coordinating the groups of a partition. Waiting requests fail with the error: `NOT_COORDINATOR` if another broker now leads
    /// it.
    pub fn resign(&self, partition: i32, error: ErrorCode) {
        let leadership = self.leading.write().partitions.remove(&partition);
        if let Some(leadership) = leadership {
            leadership.resign(error);
        }
    }

    /// Stops all coordinators. Waiting and later requests fail with `COORDINATOR_NOT_AVAILABLE`.
    pub fn stop(&self) {
        let leadership = {
            let mut leading = self.leading.write();
            leading.has_stopped = true;
            std::mem::take(&mut leading.partitions)
        };
        leadership.values().for_each(|partition| partition.resign(ErrorCode::CoordinatorNotAvailable));
    }

    /// Removes the committed offsets of deleted topics, also from partitions that are still being loaded. Does not wait for it.
    pub fn topics_deleted(&self, topics: &[String]) {
        for leadership in self.leading.read().partitions.values() {
            leadership.forget_topics(topics);
        }
    }

    /// Returns the partitions whose groups this broker coordinates, in order.
    pub fn partitions_led(&self) -> Vec<i32> {
        self.leading.read().partitions.keys().copied().collect()
    }

    /// Sends a request to the coordinator of its group. The request takes effect now, before the future is polled; the response can take as
    /// long as a rebalance. It contains `NOT_COORDINATOR` if another broker coordinates the group, and `COORDINATOR_NOT_AVAILABLE` if there
    /// is no coordinator. The future itself fails only if the coordinator ended without a response.
    pub fn request(&self, request: Request) -> impl Future<Output = Result<Reply, ErrorCode>> + Send + use<> {
        let partition = request.group_id().and_then(|group_id| self.partition_of(group_id));
        let reply = match partition {
            Some(partition) => self.start(partition, request),
            None => self.refuse(request, ErrorCode::CoordinatorNotAvailable),
        };
        await_reply(reply)
    }

    /// Sends a request to the coordinator of a partition, like [`request`](Groups::request).
    pub fn request_in_partition(
        &self,
        partition: i32,
        request: Request,
    ) -> impl Future<Output = Result<Reply, ErrorCode>> + Send + use<> {
        await_reply(self.start(partition, request))
    }

    fn start(&self, partition: i32, request: Request) -> oneshot::Receiver<Reply> {
        let leading = self.leading.read();
        match leading.partitions.get(&partition) {
            Some(leadership) if leadership.needs_coordinator_for(&request) => {}
            Some(leadership) => return leadership.request(request),
            None => return self.refuse(request, leading.absence_error()),
        }
        drop(leading);
        let mut leading = self.leading.write();
        let absence_error = leading.absence_error();
        match leading.partitions.get_mut(&partition) {
            Some(leadership) => leadership.activate(&self.shared).request(request),
            None => self.refuse(request, absence_error),
        }
    }

    fn refuse(&self, request: Request, error: ErrorCode) -> oneshot::Receiver<Reply> {
        ready_reply(self.without_groups.refuse(request, error))
    }
}

impl Leading {
    /// Returns the error for a partition that is not coordinated here.
    fn absence_error(&self) -> ErrorCode {
        if self.has_stopped { ErrorCode::CoordinatorNotAvailable } else { ErrorCode::NotCoordinator }
    }
}

async fn await_reply(reply: oneshot::Receiver<Reply>) -> Result<Reply, ErrorCode> {
    reply.await.map_err(|_| ErrorCode::NotCoordinator)
}

/// Returns the error code for a missing or unexpected reply.
pub(crate) fn error_code_of(reply: &Result<Reply, ErrorCode>) -> i16 {
    reply.as_ref().err().unwrap_or(&ErrorCode::UnknownServerError).code()
}

/// Returns a receiver for a reply that already exists.
fn ready_reply(reply: Reply) -> oneshot::Receiver<Reply> {
    let (sender, receiver) = oneshot::channel();
    // The receiver exists, so sending cannot fail.
    let _ = sender.send(reply);
    receiver
}

impl Drop for Groups {
    fn drop(&mut self) {
        self.stop();
    }
}
