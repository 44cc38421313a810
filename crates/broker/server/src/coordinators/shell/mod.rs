//! Does the I/O for the decisions of the [`coordinator`] crate.
//! Groups and transactions differ only in their [`CoordinatorState`].
//!
//! Each partition of an internal topic that this broker leads has one [`Runtime`](coordinator_runtime::Runtime) behind
//! a lock that is held for microseconds, and one small task that sleeps until a deadline, a flush or a load. An empty
//! partition has neither before its first request.
//!
//! | event | handling |
//! |---|---|
//! | request | decided at once; the response is sent when all records that it depends on are durable on all in-sync replicas |
//! | records | appended in the order of the decisions, with one append for each input, so that its records share a flush |
//! | message | queued for its delivery when all earlier records are committed; its outcome returns as a request |
//! | flushed | the journal thread puts the outcome into the partition's mailbox and wakes its task |
//! | append lost | the same; all later decisions are discarded, and the partition loads again after a delay that grows with repeated failures |
//! | loading | by the task if the log is in memory, otherwise by a blocking thread |
//!
//! Clients get the same errors for a failed append as from Kafka (see `coordinator`), and retry: `NOT_COORDINATOR` for
//! `KAFKA_STORAGE_ERROR`, and `INVALID_COMMIT_OFFSET_SIZE` or `UNKNOWN_SERVER_ERROR` for records that are too large.
//! The journal accepts a coordinator's appends even while producers have to wait
//! ([`Origin::Coordinator`](storage::Origin)), so that groups stay alive.

mod leadership;
mod load;
mod mailbox;
mod memory;
mod partition;
mod state;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::group_partition;
use futures::future::join_all;
use host::threads::{Mutex, RwLock};
use host::{Clock, Host};
use metadata::Image;
use protocol::ErrorCode;
use quota::Holder;
use tokio::sync::{Semaphore, oneshot};

use leadership::Leadership;
pub use leadership::PartitionLog;
use mailbox::Mailbox;
use partition::Partition;
pub use state::CoordinatorState;

use crate::node::hold::HoldPass;
use crate::security::client_state::Table;

/// The limit for partitions of a topic that are read from disk at the same time.
const LOADS_MAX: usize = 4;

/// The coordinators of all partitions of an internal topic that this broker leads.
pub struct TopicCoordinators<S: CoordinatorState> {
    shared: Arc<Shared<S>>,
    leading: RwLock<Leading<S>>,
}

/// The parts that all partitions share.
struct Shared<S: CoordinatorState> {
    clock: Arc<dyn Clock>,
    /// The state of an empty log, with the current settings. Its holder takes no other lock.
    empty_state: Mutex<S>,
    /// Limits the partitions that are read from disk at the same time.
    loads: Arc<Semaphore>,
    messages: Mailbox<(Sender, S::Message)>,
    /// `None` if the state counts in no table.
    table: Option<Arc<Table>>,
}

/// The partitions that this broker leads.
struct Leading<S: CoordinatorState> {
    /// The number of partitions of the topic. 0 if it is unknown.
    partition_count: i32,
    partitions: BTreeMap<i32, Leadership<S>>,
    has_stopped: bool,
}

/// The coordinator that has sent a message.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    pub(crate) partition: i32,
    /// The leader epoch at the time of the message.
    pub(crate) leader_epoch: i32,
}

/// The changes of an internal topic that its coordinators must follow.
pub trait CoordinatedTopic {
    /// Returns the name of the topic.
    fn name(&self) -> &'static str;

    /// Sets the number of partitions.
    fn set_partition_count(&self, partition_count: i32);

    /// Starts to coordinate a partition. Requests fail with `COORDINATOR_LOAD_IN_PROGRESS` while its log loads in the
    /// background. A partition that already has this log keeps its state. Must be called within a tokio runtime.
    fn lead(&self, partition: i32, partition_log: PartitionLog);

    /// Stops coordinating a partition. Waiting requests fail with `NOT_COORDINATOR`.
    fn resign(&self, partition: i32);
}

impl<S: CoordinatorState> CoordinatedTopic for TopicCoordinators<S> {
    fn name(&self) -> &'static str {
        S::TOPIC
    }

    fn set_partition_count(&self, partition_count: i32) {
        self.leading.write().partition_count = partition_count;
    }

    fn lead(&self, partition: i32, partition_log: PartitionLog) {
        let mut leading = self.leading.write();
        if leading.has_stopped {
            return;
        }
        if let Some(leadership) = leading.partitions.get_mut(&partition) {
            if leadership.has_log(&partition_log.log) {
                return leadership.update(partition_log);
            }
            leadership.resign(ErrorCode::NotCoordinator);
        }
        leading.partitions.insert(partition, Leadership::new(partition_log, &self.shared));
    }

    fn resign(&self, partition: i32) {
        let leadership = self.leading.write().partitions.remove(&partition);
        if let Some(leadership) = leadership {
            leadership.resign(ErrorCode::NotCoordinator);
        }
    }
}

impl<S: CoordinatorState> TopicCoordinators<S> {
    /// Creates the coordinators without a partition. `partition_count` is 0 if it is unknown.
    pub fn new(host: Host, empty_state: S, partition_count: i32) -> Self {
        Self::limited(host, empty_state, partition_count, None)
    }

    /// Like [`new`](Self::new), and counts the state in a table.
    pub(crate) fn limited(host: Host, empty_state: S, partition_count: i32, table: Option<Arc<Table>>) -> Self {
        TopicCoordinators {
            shared: Arc::new(Shared {
                clock: host.clock,
                empty_state: Mutex::new(empty_state),
                loads: Arc::new(Semaphore::new(LOADS_MAX)),
                messages: Mailbox::new(),
                table,
            }),
            leading: RwLock::new(Leading { partition_count, partitions: BTreeMap::new(), has_stopped: false }),
        }
    }

    /// Returns the partition of a key. `None` while the number of partitions is unknown.
    pub fn partition_of(&self, key: &str) -> Option<i32> {
        let count = self.leading.read().partition_count;
        (count > 0).then(|| group_partition(key, count))
    }

    /// Returns the partitions that this broker coordinates, in order.
    pub fn partitions_led(&self) -> Vec<i32> {
        self.leading.read().partitions.keys().copied().collect()
    }

    /// Stops all coordinators. Waiting and later requests fail with `COORDINATOR_NOT_AVAILABLE`.
    pub fn stop(&self) {
        let leadership = {
            let mut leading = self.leading.write();
            leading.has_stopped = true;
            std::mem::take(&mut leading.partitions)
        };
        for partition in leadership.values() {
            partition.resign(ErrorCode::CoordinatorNotAvailable);
        }
    }

    /// Changes the settings of all current and future coordinators.
    pub(crate) fn configure(&self, change: impl Fn(&mut S)) {
        change(&mut self.shared.empty_state.lock());
        for partition in self.leading.read().active() {
            partition.configure(&change);
        }
    }

    /// Reads the state of a partition with its uncommitted changes. Requests wait meanwhile, so `read` must be short.
    /// Returns `None` while the log loads, and the default if the partition is empty or another broker leads it.
    pub fn peek<T: Default>(&self, partition: i32, read: impl FnOnce(&S, &S::Live) -> T) -> Option<T> {
        let active = self.leading.read().partitions.get(&partition).and_then(Leadership::active).cloned();
        active.map_or_else(|| Some(T::default()), |partition| partition.peek(read))
    }

    /// Returns the estimated memory of a key. 0 if this broker does not have its state.
    pub(crate) fn key_bytes(&self, key: &str) -> usize {
        let read = |partition| self.peek(partition, |state, live| state.key_bytes(live, key));
        self.partition_of(key).and_then(read).unwrap_or(0)
    }

    /// Whether the state uses at least half of its table.
    pub(crate) fn is_table_half_full(&self) -> bool {
        let Some(table) = &self.shared.table else { return false };
        let bytes_max = table.limit().bytes_max;
        table.ledger.lock().bytes() >= bytes_max / 2
    }

    /// Passes a request to each partition that is not empty.
    /// A partition that is loading, or that loses the append, repeats it later.
    pub fn announce(&self, request: &S::Request) {
        for partition in self.leading.read().active() {
            partition.announce(request.clone());
        }
    }

    /// Waits for messages of the coordinators. Only a single task may wait.
    pub(crate) async fn messages(&self) -> Vec<(Sender, S::Message)> {
        self.shared.messages.notified().await;
        self.shared.messages.take()
    }

    /// Passes the outcome of a message to its sender.
    pub(crate) fn report(&self, _: HoldPass, sender: Sender, outcome: S::Request) {
        drop(self.start(sender.partition, outcome, None));
    }

    /// Sends a request to the coordinator of its key. The request takes effect now, before the future is polled.
    ///
    /// The reply contains `NOT_COORDINATOR` if another broker coordinates the key, and `COORDINATOR_NOT_AVAILABLE` if
    /// there is no coordinator. The future itself fails only if the coordinator ended without a reply.
    pub fn request(&self, request: S::Request) -> impl Future<Output = Result<S::Reply, ErrorCode>> + Send + use<S> {
        self.request_for(None, request)
    }

    /// Like [`request`](Self::request), for a request that can enlarge the state. The growth counts for `sender`.
    pub(crate) fn request_for(
        &self,
        sender: Option<&Holder>,
        request: S::Request,
    ) -> impl Future<Output = Result<S::Reply, ErrorCode>> + Send + use<S> {
        await_reply(match S::key(&request).and_then(|key| self.partition_of(key)) {
            Some(partition) => self.start(partition, request, sender),
            None => self.refuse(request, ErrorCode::CoordinatorNotAvailable),
        })
    }

    /// Sends a request to the coordinator of a partition, like [`request`](Self::request).
    pub fn request_in_partition(
        &self,
        partition: i32,
        request: S::Request,
    ) -> impl Future<Output = Result<S::Reply, ErrorCode>> + Send + use<S> {
        await_reply(self.start(partition, request, None))
    }

    /// Sends a request to all partitions that this broker leads, like [`request`](Self::request).
    pub(crate) fn request_in_all(
        &self,
        request: &S::Request,
    ) -> impl Future<Output = Vec<Result<S::Reply, ErrorCode>>> + Send + use<S> {
        join_all(
            self.partitions_led().into_iter().map(|partition| self.request_in_partition(partition, request.clone())),
        )
    }

    /// Like [`request_in_partition`](Self::request_in_partition), but fails with the error of `check`. The coordinator
    /// appends nothing between the check and the records of this request.
    pub(crate) fn request_checked(
        &self,
        partition: i32,
        request: S::Request,
        sender: Option<&Holder>,
        check: &dyn Fn(&PartitionLog) -> Result<(), ErrorCode>,
    ) -> impl Future<Output = Result<S::Reply, ErrorCode>> + Send + use<S> {
        let reply = match self.activate(partition) {
            Ok(partition) => partition.request_checked(request, sender, check),
            Err(error) => Ok(self.refuse(request, error)),
        };
        async { await_reply(reply?).await }
    }

    fn start(&self, partition: i32, request: S::Request, sender: Option<&Holder>) -> oneshot::Receiver<S::Reply> {
        if let Some(reply) = S::reply_if_empty(&request)
            && self.is_empty(partition)
        {
            return ready_reply(reply);
        }
        match self.activate(partition) {
            Ok(partition) => partition.request(request, sender),
            Err(error) => self.refuse(request, error),
        }
    }

    fn is_empty(&self, partition: i32) -> bool {
        matches!(self.leading.read().partitions.get(&partition), Some(Leadership::Empty(_)))
    }

    /// Returns the coordinator of a partition. Takes the write lock only to create it.
    fn activate(&self, partition: i32) -> Result<Arc<Partition<S>>, ErrorCode> {
        let leading = self.leading.read();
        let error = leading.absence_error();
        if let Some(active) = leading.partitions.get(&partition).ok_or(error)?.active() {
            return Ok(Arc::clone(active));
        }
        drop(leading);
        Ok(self.leading.write().partitions.get_mut(&partition).ok_or(error)?.activate(&self.shared))
    }

    fn refuse(&self, request: S::Request, error: ErrorCode) -> oneshot::Receiver<S::Reply> {
        ready_reply(self.shared.empty_state().refuse(request, error))
    }
}

impl<S: CoordinatorState> Drop for TopicCoordinators<S> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<S: CoordinatorState> Shared<S> {
    fn empty_state(&self) -> S {
        self.empty_state.lock().clone()
    }
}

impl<S: CoordinatorState> Leading<S> {
    fn active(&self) -> impl Iterator<Item = &Arc<Partition<S>>> {
        self.partitions.values().filter_map(Leadership::active)
    }

    /// Returns the error for a partition that is not coordinated here.
    fn absence_error(&self) -> ErrorCode {
        if self.has_stopped { ErrorCode::CoordinatorNotAvailable } else { ErrorCode::NotCoordinator }
    }
}

/// Returns the partition of an internal topic whose leader coordinates a key.
pub(crate) fn partition_in<'a>(image: &'a Image, topic: &str, key: &str) -> Option<&'a metadata::Partition> {
    let topic = image.topics.by_name(topic)?;
    let number = group_partition(key, i32::try_from(topic.partition_count()).ok()?);
    topic.partition(number).map(Arc::as_ref)
}

/// Returns the error code for a missing or unexpected reply.
pub(crate) fn error_code_of<R>(reply: &Result<R, ErrorCode>) -> i16 {
    reply.as_ref().err().unwrap_or(&ErrorCode::UnknownServerError).code()
}

async fn await_reply<R>(reply: oneshot::Receiver<R>) -> Result<R, ErrorCode> {
    reply.await.map_err(|_| ErrorCode::NotCoordinator)
}

/// Returns a receiver for a reply that already exists.
fn ready_reply<R>(reply: R) -> oneshot::Receiver<R> {
    let (sender, receiver) = oneshot::channel();
    // The receiver exists, so sending cannot fail.
    let _ = sender.send(reply);
    receiver
}
