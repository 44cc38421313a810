//! The background task of a producer. It sends due batches and retries failed ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};
use protocol::{ApiError, ErrorCode, Records, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::batch::{Batch, Identity};
use super::pipeline::Pipeline;
use super::queue::Queue;
use super::transactional::SharedTransaction;
use super::{Command, ProducerOptions, Shared};
use crate::backoff::dice;
use crate::cluster::{Cluster, Partition, leader_of, millis};
use crate::connection::Connection;
use crate::error::{ClientError, check};

/// The last version of Produce that uses topic names.
const PRODUCE_VERSION_MAX: i16 = 12;

/// The errors that the content of a batch causes.
const INVALID_BATCH: [ErrorCode; 4] =
    [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge, ErrorCode::InvalidRecord, ErrorCode::InvalidTimestamp];

type Sent = (Vec<(TopicPartition, Batch)>, Result<ProduceResponse, ClientError>);

pub(super) struct SenderTask {
    cluster: Cluster,
    options: ProducerOptions,
    shared: Arc<Shared>,
    /// The producer id for partitions without a sequence number.
    identity: Option<Identity>,
    /// The transaction of the records, if the producer is transactional.
    transaction: Option<SharedTransaction>,
    queues: BTreeMap<TopicPartition, Queue>,
    /// By node id.
    pipelines: BTreeMap<i32, Pipeline>,
    requests: JoinSet<(i32, Sent)>,
    flushes: Vec<oneshot::Sender<()>>,
}

impl Drop for SenderTask {
    /// Fails all collected records and wakes waiting callers.
    fn drop(&mut self) {
        self.shared.accumulator().close();
        self.shared.memory_released.notify_waiters();
    }
}

impl SenderTask {
    pub(super) fn new(
        cluster: Cluster,
        options: ProducerOptions,
        shared: Arc<Shared>,
        transaction: Option<SharedTransaction>,
    ) -> SenderTask {
        SenderTask {
            cluster,
            options,
            shared,
            identity: None,
            transaction,
            queues: BTreeMap::new(),
            pipelines: BTreeMap::new(),
            requests: JoinSet::new(),
            flushes: Vec::new(),
        }
    }

    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let shared = self.shared.clone();
        let mut open = true;
        while open || !self.is_idle() {
            let wake = self.next_retry();
            tokio::select! {
                command = commands.recv(), if open => match command {
                    Some(command) => self.execute(command).await,
                    None => open = false,
                },
                () = shared.work.notified() => {}
                Some(sent) = self.requests.join_next() => if let Ok((leader, sent)) = sent {
                    self.pipelines.entry(leader).or_default().in_flight -= 1;
                    self.complete(sent);
                },
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }

            self.take_due(!open || !self.flushes.is_empty());
            while self.send_ready().await {}

            if self.is_idle() {
                for done in self.flushes.drain(..) {
                    let _ = done.send(());
                }
            }
        }
    }

    async fn execute(&mut self, command: Command) {
        match command {
            Command::Find(topic, deadline, mut found) => tokio::select! {
                partitions = self.partitions(&topic, deadline) => {
                    let _ = found.send(partitions.map(drop));
                }
                // Stops if the caller no longer waits for the metadata.
                () = found.closed() => {}
            },
            Command::Flush(done) => self.flushes.push(done),
        }
    }

    /// Returns the partitions of a topic and updates the accumulator.
    async fn partitions(&mut self, topic: &Arc<str>, deadline: Instant) -> Result<Vec<Partition>, ClientError> {
        let partitions = self.cluster.partitions_until(topic, true, deadline).await?;
        let count = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        let offline = partitions.iter().filter(|known| known.leader < 0).map(|known| known.partition);
        self.shared.accumulator().set_partitions(topic, count, offline.collect());
        Ok(partitions)
    }

    fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.queues.values().all(Queue::is_empty) && self.shared.accumulator().is_empty()
    }

    fn next_retry(&self) -> Option<Instant> {
        let lingers = self.shared.accumulator().next_due(|tp| is_free(&self.queues, tp));
        self.queues.values().filter_map(|queue| queue.not_before).chain(lingers).min()
    }

    /// Takes due batches from the accumulator, or all.
    /// A partition with a batch to send keeps its open batch, which can grow.
    fn take_due(&mut self, all: bool) {
        let is_free = |tp: &TopicPartition| is_free(&self.queues, tp);
        let due = self.shared.accumulator().take_due(Instant::now(), all, is_free);
        for (tp, batch) in due {
            self.queues.entry(tp).or_default().sealed.push_back(batch);
        }
    }

    fn has_room(&self, leader: i32) -> bool {
        self.pipelines.get(&leader).is_none_or(|pipeline| pipeline.in_flight < self.options.in_flight_max.get())
    }

    /// Sends the next batch of each ready partition, with one request for each leader.
    /// Returns whether more batches can be ready.
    async fn send_ready(&mut self) -> bool {
        let now = Instant::now();
        let mut partitions: Vec<TopicPartition> = Vec::new();
        for (tp, queue) in &mut self.queues {
            if queue.poll_ready(now) {
                partitions.push(tp.clone());
            }
        }
        partitions.retain(|tp| self.queues[tp].leader.is_none_or(|leader| self.has_room(leader)));

        let transaction = self.add_to_transaction(&partitions).await;
        let mut by_leader: BTreeMap<i32, Vec<(TopicPartition, Batch)>> = BTreeMap::new();
        for tp in &partitions {
            let prepared = match &transaction {
                Ok(()) => self.prepare(tp).await,
                Err(error) => Err(copy_error(error)),
            };
            self.queues.entry(tp.clone()).or_default().leader = prepared.as_ref().ok().copied();
            match prepared {
                Ok(leader) if !self.has_room(leader) => {}
                Ok(leader) => by_leader.entry(leader).or_default().extend(self.take(tp.clone())),
                Err(error) => {
                    if let Some((tp, batch)) = self.take(tp.clone()) {
                        self.complete_one(tp, batch, Err(error));
                    }
                }
            }
        }

        for (leader, batches) in by_leader {
            match self.cluster.node(leader).await {
                Ok(connection) => self.spawn(leader, connection, batches),
                // The batches were not sent, so they keep their retries for the next leader.
                Err(error) => self.complete((batches, Err(error))),
            }
        }

        partitions.iter().any(|tp| self.queues[tp].leader.is_some())
    }

    /// Adds partitions to the transaction, if there is one.
    async fn add_to_transaction(&mut self, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        match &self.transaction {
            Some(transaction) if !partitions.is_empty() => {
                transaction.add_partitions(&mut self.cluster, partitions).await
            }
            _ => Ok(()),
        }
    }

    /// Returns the leader of a partition, and gets a producer id if necessary.
    /// A single attempt: the whole batch is retried later.
    async fn prepare(&mut self, tp: &TopicPartition) -> Result<i32, ClientError> {
        let partitions = self.partitions(&tp.topic, Instant::now()).await?;
        if self.options.idempotent {
            self.identify(tp).await?;
        }
        leader_of(&partitions, tp.partition)
    }

    /// Sets the producer id of a partition's queue. Requests one from the cluster if there is none.
    async fn identify(&mut self, tp: &TopicPartition) -> Result<(), ClientError> {
        if let Some(transaction) = &self.transaction {
            self.queues.entry(tp.clone()).or_default().set_identity(transaction.identity());
            return Ok(());
        }
        if self.queues.get(tp).is_none_or(|queue| queue.identity.is_some()) {
            return Ok(());
        }

        let identity = match self.identity {
            Some(identity) => identity,
            None => self.new_identity().await?,
        };
        self.identity = Some(identity);
        self.queues.entry(tp.clone()).or_default().identity = Some(identity);
        Ok(())
    }

    async fn new_identity(&mut self) -> Result<Identity, ClientError> {
        let request = InitProducerIdRequest {
            // An empty string would be a valid transactional id.
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        let response = self.cluster.call_any_until(&request, Instant::now()).await?;
        check(response.error_code, None)?;
        let id = response.producer_id;
        let epoch = response.producer_epoch;
        Ok(Identity { id, epoch, is_transactional: false })
    }

    fn take(&mut self, tp: TopicPartition) -> Option<(TopicPartition, Batch)> {
        let batch = self.queues.get_mut(&tp)?.take()?;
        Some((tp, batch))
    }

    fn spawn(&mut self, leader: i32, connection: Connection, mut batches: Vec<(TopicPartition, Batch)>) {
        let request = self.request(&mut batches);
        let acks = self.options.acks;
        let version_max = self.transaction.as_ref().map_or(PRODUCE_VERSION_MAX, SharedTransaction::produce_version_max);
        let call = send(connection.clone(), request, acks, version_max);
        let response = self.pipelines.entry(leader).or_default().push(connection, call);
        self.requests.spawn(async move { (leader, (batches, response.await)) });
    }

    fn request(&mut self, batches: &mut [(TopicPartition, Batch)]) -> ProduceRequest {
        let mut topics: Vec<TopicProduceData> = Vec::new();
        for (tp, batch) in batches {
            let queue = self.queues.entry(tp.clone()).or_default();
            // A batch with a producer id is a retry, and keeps the sequence number in its encoding.
            let sequence = if batch.identity.is_some() { 0 } else { queue.take_sequence(batch.count()) };
            let records = batch.encode(queue.identity, sequence);
            let data = PartitionProduceData { index: tp.partition, records: Records::Bytes(records) };
            match topics.last_mut().filter(|last| last.name == *tp.topic) {
                Some(last) => last.partition_data.push(data),
                None => topics.push(TopicProduceData {
                    name: tp.topic.to_string(),
                    partition_data: vec![data],
                    ..TopicProduceData::default()
                }),
            }
        }

        let timeout_ms = millis(self.cluster.options().request_timeout);
        let transactional_id = self.transaction.as_ref().map(SharedTransaction::id);
        ProduceRequest { transactional_id, acks: self.options.acks, timeout_ms, topic_data: topics }
    }

    fn complete(&mut self, (batches, response): Sent) {
        match response {
            Ok(response) => self.complete_each(batches, &response),
            Err(error) => {
                for (tp, batch) in batches {
                    self.complete_one(tp, batch, Err(copy_error(&error)));
                }
            }
        }
    }

    fn complete_each(&mut self, batches: Vec<(TopicPartition, Batch)>, response: &ProduceResponse) {
        for (tp, batch) in batches {
            let result = match partition_response(response, &tp) {
                Some(response) => outcome(&tp.topic, response),
                None if self.options.acks == 0 => Ok(-1),
                None => Err(ClientError::refused(ErrorCode::UnknownServerError)),
            };
            self.complete_one(tp, batch, result);
        }
    }

    fn complete_one(&mut self, tp: TopicPartition, batch: Batch, result: Result<i64, ClientError>) {
        let Some(queue) = self.queues.get_mut(&tp) else { return };
        match result {
            Ok(base_offset) => {
                queue.note_success(&batch);
                self.shared.release(batch.bytes);
                batch.succeed(tp.partition, base_offset);
            }
            Err(error) => queue.note_failure(batch, error),
        }

        self.retry_or_fail(&tp);
    }

    /// Retries or fails the oldest failed batch of a partition.
    fn retry_or_fail(&mut self, tp: &TopicPartition) {
        let Some(queue) = self.queues.get_mut(tp) else { return };
        let Some((mut batch, error)) = queue.take_failure() else { return };
        self.cluster.forget(&tp.topic);

        let now = Instant::now();
        let in_time = batch.opened + self.options.delivery_timeout > now && batch.sent <= self.options.retries;
        let is_out_of_order = error.code() == Some(ErrorCode::OutOfOrderSequenceNumber);
        // If an earlier batch was still in flight, this one can have arrived first.
        let may_have_overtaken = is_out_of_order && batch.place > 0;

        if is_out_of_order && batch.follows_gap {
            batch.reopen(self.options.compression);
            queue.retry_later(batch, now);
        } else if (error.is_retriable() || may_have_overtaken) && in_time {
            let pause = self.cluster.options().retry_backoff.pause(batch.sent, dice());
            queue.retry_later(batch, now + pause);
        } else {
            // After other failures, the broker can have this batch and the later ones.
            // A new producer id would duplicate them.
            if error.code().is_some_and(|code| INVALID_BATCH.contains(&code)) {
                queue.note_gap();
            }

            // Wakes the task for the next batch.
            queue.not_before = Some(now);
            queue.reset_identity();
            self.identity = None;

            if let Some(transaction) = &self.transaction {
                transaction.on_batch_failed(&error);
            }
            self.shared.release(batch.bytes);
            batch.fail(error);
        }
    }
}

/// Whether a partition has no batch to send or in flight.
fn is_free(queues: &BTreeMap<TopicPartition, Queue>, tp: &TopicPartition) -> bool {
    queues.get(tp).is_none_or(Queue::is_empty)
}

async fn send(
    connection: Connection,
    request: ProduceRequest,
    acks: i16,
    version_max: i16,
) -> Result<ProduceResponse, ClientError> {
    if acks == 0 {
        connection.send_without_response(&request, version_max).await?;
        return Ok(ProduceResponse::default());
    }

    let response = connection.call_up_to(&request, version_max).await?;
    connection.throttle(response.throttle_time_ms);
    Ok(response)
}

fn partition_response<'a>(response: &'a ProduceResponse, tp: &TopicPartition) -> Option<&'a PartitionProduceResponse> {
    let topic = response.responses.iter().find(|topic| *topic.name == *tp.topic)?;
    topic.partition_responses.iter().find(|partition| partition.index == tp.partition)
}

/// Returns the base offset. A duplicate without a known offset is a success.
fn outcome(topic: &str, response: &PartitionProduceResponse) -> Result<i64, ClientError> {
    match ErrorCode::from(response.error_code) {
        ErrorCode::None => Ok(response.base_offset),
        ErrorCode::DuplicateSequenceNumber => Ok(-1),
        code @ ErrorCode::TopicAuthorizationFailed => Err(ClientError::refused_for(topic, code)),
        code => Err(ClientError::Refused(ApiError { code, message: response.error_message.clone() })),
    }
}

/// Copies the error of a request for each of its batches.
fn copy_error(error: &ClientError) -> ClientError {
    match error {
        ClientError::Refused(error) => ClientError::Refused(error.clone()),
        ClientError::Security(error) => error.clone().into(),
        error if error.is_retriable() => {
            ClientError::Refused(ApiError::new(ErrorCode::NetworkException, error.to_string()))
        }
        error => ClientError::Refused(ApiError::new(ErrorCode::UnknownServerError, error.to_string())),
    }
}
