//! Producer. Callers append records to batches; a background task sends them.

mod accumulator;
mod batch;
mod pipeline;
mod queue;
mod receipt;
mod sender;
mod transaction;
mod transactional;

use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::records::Header;
use protocol::{ApiError, ErrorCode};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout_at};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::partitioner::Partitioner;
use accumulator::{Accumulator, Appended};
pub use receipt::{Delivery, DeliveryResult, Receipt};
use sender::SenderTask;
pub use transaction::TransactionError;
use transactional::SharedTransaction;
pub use transactional::{GroupMember, TransactionOptions, TransactionalProducer};

/// Settings of a producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// When the broker responds: 0 never, 1 after the leader has written the records, -1 after all in-sync replicas
    /// have.
    pub acks: i16,
    /// Whether the broker discards duplicates. Requires acks of -1.
    pub idempotent: bool,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// Maximum size of a batch, except for a single larger record.
    pub batch_bytes: usize,
    /// The compression of batches.
    pub compression: Compression,
    /// Chooses the partition of records that do not name one.
    pub partitioner: Partitioner,
    /// Maximum time between [`Producer::send`] and the result of a record. The metadata lookup for a new topic has a
    /// separate limit, [`ClientOptions::retry_for`](crate::ClientOptions::retry_for).
    pub delivery_timeout: Duration,
    /// Maximum number of retries of a batch.
    pub retries: u32,
    /// Maximum number of requests to a broker that wait for their responses. A partition has at most five batches in
    /// them, and without idempotence only one.
    pub in_flight_max: NonZeroUsize,
    /// Maximum size of a record with its headers.
    pub request_bytes_max: usize,
    /// Memory for records without a result. If it is full, callers wait up to
    /// [`ClientOptions::retry_for`](crate::ClientOptions::retry_for). It also limits the size of a record.
    pub buffer_bytes: usize,
}

impl Default for ProducerOptions {
    fn default() -> ProducerOptions {
        ProducerOptions {
            acks: -1,
            idempotent: true,
            linger: Duration::from_millis(5),
            batch_bytes: 16_384,
            compression: Compression::None,
            partitioner: Partitioner::Murmur2,
            delivery_timeout: Duration::from_secs(120),
            retries: u32::MAX,
            in_flight_max: queue::IN_FLIGHT_MAX,
            request_bytes_max: 1 << 20,
            buffer_bytes: 32 << 20,
        }
    }
}

/// A record to send.
#[derive(Clone, Debug, Default)]
pub struct ProducerRecord {
    /// The topic. The broker creates it if that is enabled.
    pub topic: Arc<str>,
    /// The partition. If `None`, the partitioner chooses it.
    pub partition: Option<i32>,
    /// The key, which determines the partition.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
    /// The timestamp in milliseconds since 1970.
    pub timestamp: i64,
}

enum Command {
    /// Look up the number of partitions of a topic, until this deadline.
    Find(Arc<str>, Instant, oneshot::Sender<Result<(), ClientError>>),
    Flush(oneshot::Sender<()>),
}

/// The state that callers and the task share.
#[derive(Debug)]
struct Shared {
    accumulator: Mutex<Accumulator>,
    /// Notifies the task about a full batch or a new one.
    work: Notify,
    /// Notifies callers about free memory.
    memory_released: Notify,
}

impl Shared {
    fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees the memory of records that have a result, and wakes waiting callers.
    fn release(&self, bytes: usize) {
        self.accumulator().release(bytes);
        self.memory_released.notify_waiters();
    }
}

/// A Kafka producer.
#[derive(Debug)]
pub struct Producer {
    shared: Arc<Shared>,
    /// How long a call may wait for metadata or buffer memory.
    block_within: Duration,
    commands: mpsc::Sender<Command>,
    task: JoinHandle<()>,
}

/// Size of the command queue.
const QUEUE_COMMANDS: usize = 256;

impl Producer {
    /// Starts a producer. It takes over the connections of `cluster`.
    pub fn new(cluster: Cluster, options: ProducerOptions) -> Producer {
        Producer::start(cluster, options, None)
    }

    fn start(cluster: Cluster, options: ProducerOptions, transaction: Option<SharedTransaction>) -> Producer {
        let (commands, queue) = mpsc::channel(QUEUE_COMMANDS);
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(Accumulator::new(options.clone())),
            work: Notify::new(),
            memory_released: Notify::new(),
        });
        let block_within = cluster.options().retry_for;
        let task = tokio::spawn(SenderTask::new(cluster, options, shared.clone(), transaction).run(queue));
        Producer { shared, block_within, commands, task }
    }

    /// Appends a record to a batch. Waits while the buffer is full or the topic is unknown.
    /// The receipt returns the result.
    pub async fn send(&self, record: ProducerRecord) -> Receipt {
        // Lets other tasks run if the caller sends in a tight loop.
        consume_budget().await;

        let mut deadline = None;
        loop {
            match self.append(&record) {
                Appended::Taken(receipt) => return receipt,
                Appended::BufferFull => {
                    let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.block_within);
                    if timeout_at(deadline, self.wait_for_memory()).await.is_err() {
                        return Receipt::of_failure(buffer_full(self.block_within));
                    }
                }
                Appended::UnknownTopic => {
                    let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.block_within);
                    if let Err(error) = self.find(&record.topic, deadline).await {
                        return Receipt::of_failure(error);
                    }
                }
            }
        }
    }

    fn append(&self, record: &ProducerRecord) -> Appended {
        let mut accumulator = self.shared.accumulator();
        let appended = accumulator.append(record, Instant::now);
        let must_notify = accumulator.take_notification();
        drop(accumulator);

        if must_notify {
            self.shared.work.notify_one();
        }
        appended
    }

    async fn wait_for_memory(&self) {
        let mut memory_released = std::pin::pin!(self.shared.memory_released.notified());
        // Register before checking, so that no notification is missed.
        memory_released.as_mut().enable();
        if !self.shared.accumulator().has_memory() {
            memory_released.await;
        }
    }

    /// Requests the number of partitions of a topic from the task.
    async fn find(&self, topic: &Arc<str>, deadline: Instant) -> Result<(), ClientError> {
        let (found, answer) = oneshot::channel();
        // If the task has ended, it has dropped the sender.
        let _ = self.commands.send(Command::Find(topic.clone(), deadline, found)).await;
        answer.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Sends all batches immediately, and returns when every record has a result.
    pub async fn flush(&self) {
        let (done, flushed) = oneshot::channel();
        if self.commands.send(Command::Flush(done)).await.is_ok() {
            let _ = flushed.await;
        }
    }

    /// Flushes and stops the producer.
    pub async fn close(self) {
        drop(self.commands);
        let _ = self.task.await;
    }
}

/// The error for a record that found no free buffer memory in time.
fn buffer_full(within: Duration) -> ClientError {
    let message = format!("the buffer of the producer was full for {} ms", within.as_millis());
    ClientError::Refused(ApiError::new(ErrorCode::RequestTimedOut, message))
}

/// The error for records of a stopped producer.
fn ended() -> ClientError {
    ClientError::Refused(ApiError::new(ErrorCode::UnknownServerError, "the producer was closed"))
}
