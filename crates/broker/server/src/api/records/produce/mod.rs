//! Produce (KIP-98, KIP-219, KIP-467, KIP-516): appends each batch to its log, and responds when it is stored.
//!
//! # When a request is answered
//!
//! - acks=0: never. A rejected batch closes the connection.
//! - acks=1: after the leader's flush. While the leader hands its partition over, it also waits as for acks=all.
//! - acks=all: after the leader's flush, when the high watermark has reached the end of each batch.
//!
//! A topic with `yeoul.acks.flush=false` does not wait for the flush: the page cache is enough. The request's
//! `timeout_ms` limits the wait for the followers, but not the wait for the leader's flush. See `Outcome::settle`.
//!
//! # The way of a request
//!
//! 1. `network::connection` reads a frame, and charges it and its estimated results to the client's share in a
//!    `network::pool`.
//! 2. `rules` checks the permissions and finds the log of each partition. A batch of a transaction may first wait for
//!    its coordinator (`transaction`).
//! 3. `storage::Log::append` checks each batch, writes its offset and leader epoch into it, and passes it to the disk.
//!    While the journal is busy or the log moves to another directory, the batch waits. It also waits once for an
//!    unknown schema id (`validation`). A compressed batch waits while all cores decompress (`decompression`).
//! 4. `log_dirs::acknowledgements` wakes the request after the flush.
//!    With acks=all, it then waits for the high watermark.

mod decompression;
mod late_retry;
mod order;
mod records;
mod rules;
mod transaction;
mod validation;

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use protocol::messages::produce_request::TopicProduceData;
use protocol::messages::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::records::BatchHeader;
use protocol::{ErrorCode, Message, Reader, Uuid};
use storage::{AppendError, AppendInfo, AppendResult, LogDir, Origin, PendingAppend};
use tokio::time::Instant;

use self::decompression::{Decompression, needs_codec};
use self::rules::{ACKS_ALL, Rules};
use self::validation::CatchUp;
use crate::Broker;
use crate::api::{Call, new_leaders};
use crate::coordinators::transactions::verification::Verification;
use crate::log_dirs::acknowledgements::Acknowledgements;
use crate::log_dirs::producer_memory::{NO_ROOM, NO_ROOM_MESSAGE};
use crate::network::{CloseReason, Done, Replicating, Started};
use crate::node::hold::HoldPass;
use crate::node::long_work::{self, TURN_MAX};
use crate::partitions::{JournalTurn, Partition};

const GROWN_BYTES_MAX: usize = 1 << 20;

/// Decodes and starts a request. The log then changes the batches in place, in the memory of the frame.
pub(in crate::api) fn start(broker: &Arc<Broker>, call: Call, reader: Reader) -> Started {
    let frame = reader.into_rest();
    let mut request = match ProduceRequest::decode(&mut Reader::new(frame.clone()), call.version) {
        Ok(request) => request,
        Err(error) => return Started::Done(Done::Close(error.into())),
    };

    if let Some(throttle) = &call.throttle {
        throttle.charge_bytes(call.request_bytes);
    }

    let records = records::take(&mut request, frame, broker.node.config.load().node.log_dirs.len());
    let mut work = Work::new(broker, &call, request, records);
    if !work.needs_coordinator() {
        work.append(None);
    }

    if work.needs_coordinator() || work.catch_up.is_due() {
        return Started::AwaitingBroker(Box::pin(async move { work.append_when_ready().await.replicate(call) }));
    }
    if work.is_waiting() {
        return Started::Exclusive(Box::pin(work.finish_when_ready(call)));
    }
    // Each batch is appended or rejected. The request waits for nothing, for the flush, or also for the followers.
    match work.into_outcome() {
        outcome if outcome.unacknowledged.is_empty() => Started::Done(outcome.finish(&call)),
        outcome if !outcome.has_followers() => Started::Pipelined(Box::pin(outcome.settle(call))),
        outcome => Started::Done(outcome.replicate(call)),
    }
}

/// The batch for a partition, and its state.
struct PartitionBatch {
    topic: usize,
    index: i32,
    bytes: usize,
    state: BatchState,
}

impl PartitionBatch {
    fn append_if_ready(&mut self, pass: &mut Pass<'_>) {
        self.state = match self.take_state() {
            BatchState::Waiting(pending) if !pass.is_paused() && pass.may_append_to(&pending.partition.log_dir) => {
                append(pending, self.index, pass)
            }
            unchanged => unchanged,
        };
    }

    /// Starts again if the partition has another log or leader epoch now, or a marker.
    /// A verification does not survive such a change.
    fn refresh(&mut self, broker: &Broker, verification: Option<&Verification>) {
        let successor =
            self.waiting().and_then(|pending| pending.successor(broker).or_else(|| pending.overtaken(verification?)));
        self.state = match (self.take_state(), successor) {
            (BatchState::Waiting(pending), Some(partition)) => {
                BatchState::begin(broker, verification, partition, pending.records)
                    .unwrap_or_else(|error| BatchState::Refused(refused(self.index, error)))
            }
            (unchanged, _) => unchanged,
        };
    }

    fn waiting(&self) -> Option<&Pending> {
        if let BatchState::Waiting(pending) = &self.state { Some(pending) } else { None }
    }

    fn take_state(&mut self) -> BatchState {
        std::mem::replace(&mut self.state, BatchState::Refused(PartitionProduceResponse::default()))
    }
}

/// A batch before its append.
struct Pending {
    partition: Arc<Partition>,
    records: BytesMut,
    origin: Origin,
}

impl Pending {
    fn note_failure(&self, error: ErrorCode) {
        order::note_failure(&self.partition, BatchHeader::parse(&self.records).ok(), error);
    }

    fn successor(&self, broker: &Broker) -> Option<Arc<Partition>> {
        let Partition { log, leader_epoch, .. } = &*self.partition;
        let current = broker.partitions.served.current(&self.partition)?;
        (current.leader_epoch != *leader_epoch || !Arc::ptr_eq(&current.log, log)).then_some(current)
    }

    /// Returns the partition if a marker has overtaken the batch, and the coordinator must confirm it again.
    fn overtaken(&self, verification: &Verification) -> Option<Arc<Partition>> {
        let Origin::Transaction(guard) = self.origin else { return None };
        verification.must_repeat(&self.partition.log, guard).then(|| Arc::clone(&self.partition))
    }
}

enum BatchState {
    /// The batch waits for the transaction coordinator.
    Unverified(Pending),
    /// The batch waits: the journal is busy, the log is moving to another log directory, the request must catch up
    /// with the registry, or all cores decompress.
    Waiting(Pending),
    Appended(Arc<Partition>, AppendResult),
    Refused(PartitionProduceResponse),
}

/// A request whose batches are being appended.
struct Work {
    broker: Arc<Broker>,
    hold_pass: HoldPass,
    acks: i16,
    deadline: Instant,
    /// Topic names and ids, in the order of the request.
    topics: Vec<(String, Uuid)>,
    batches: Vec<PartitionBatch>,
    verification: Option<Verification>,
    catch_up: CatchUp,
    decompression: Decompression,
    /// Whether the request has used up its time on a worker thread, so that it continues on its own thread.
    is_long: bool,
}

/// One pass over the waiting batches of a request.
struct Pass<'a> {
    broker: &'a Broker,
    hold_pass: HoldPass,
    verification: Option<&'a Verification>,
    catch_up: &'a mut CatchUp,
    decompression: &'a mut Decompression,
    now_ms: i64,
    /// The log directories that this pass has met, and whether each has room for the request.
    log_dirs: Vec<(Arc<LogDir>, bool)>,
    /// What the topics' `compression.type` has added to the batches since then.
    grown_bytes: usize,
}

impl Pass<'_> {
    /// Whether all remaining batches must wait, which keeps their order.
    fn is_paused(&self) -> bool {
        self.catch_up.is_due() || self.decompression.is_due()
    }

    /// Asks each journal only once, because all cores share the lock of its queue.
    fn may_append_to(&mut self, log_dir: &Arc<LogDir>) -> bool {
        if let Some((_, has_room)) = self.log_dirs.iter().find(|(known, _)| Arc::ptr_eq(known, log_dir)) {
            return *has_room;
        }
        let has_room = !log_dir.journal().is_busy();
        self.log_dirs.push((Arc::clone(log_dir), has_room));
        has_room
    }

    /// A journal has promised room only for the bytes of the request, so the pass asks again if its batches grow.
    fn note_growth(&mut self, bytes: usize) {
        self.grown_bytes += bytes;
        if self.grown_bytes > GROWN_BYTES_MAX {
            self.grown_bytes = 0;
            // A refusal stays, which keeps the order of a partition's batches.
            self.log_dirs.retain(|(_, has_room)| !has_room);
        }
    }
}

impl Work {
    /// `records` contains the records of all partitions, in the order of the request.
    fn new(broker: &Arc<Broker>, call: &Call, request: ProduceRequest, records: Vec<BytesMut>) -> Work {
        let rules = Rules::of(broker, call, &request, &records);
        let mut records = records.into_iter();
        let mut topics = Vec::with_capacity(request.topic_data.len());
        let mut batches = Vec::new();
        // The response omits topics without partitions.
        for topic in request.topic_data.into_iter().filter(|topic| !topic.partition_data.is_empty()) {
            let topic_index = topics.len();
            topics.push((topic.name.clone(), topic.topic_id));
            batches.extend(split(broker, call, &rules, &topic, topic_index, &mut records));
        }
        debug_assert_eq!(records.len(), 0, "each partition of the request has taken its records");

        let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let verification = rules.verification.unwrap_or_default();
        Work {
            broker: Arc::clone(broker),
            hold_pass: call.hold_pass,
            acks: request.acks,
            deadline,
            topics,
            batches,
            verification,
            catch_up: CatchUp::Unneeded,
            decompression: Decompression::Unneeded,
            is_long: false,
        }
    }

    fn needs_coordinator(&self) -> bool {
        self.verification.is_some() && self.batches.iter().any(|batch| matches!(batch.state, BatchState::Unverified(_)))
    }

    fn is_waiting(&self) -> bool {
        self.batches.iter().any(|batch| matches!(batch.state, BatchState::Waiting(..)))
    }

    /// Appends all waiting batches. Some may have to wait longer: see [`BatchState::Waiting`].
    /// `turn` is the turn in one of the log directories.
    fn append(&mut self, turn: Option<&JournalTurn>) {
        let clock = &self.broker.node.host.clock;
        let now_ms = clock.now_ms();
        let begun = clock.monotonic();
        let mut batches = self.batches.iter_mut().filter(|batch| batch.waiting().is_some()).peekable();
        let verification = self.verification.as_ref();
        let mut pass = Pass {
            broker: &self.broker,
            hold_pass: self.hold_pass,
            verification,
            catch_up: &mut self.catch_up,
            decompression: &mut self.decompression,
            now_ms,
            log_dirs: Vec::from_iter(turn.map(|turn| (Arc::clone(&turn.log_dir), true))),
            grown_bytes: 0,
        };

        while let Some(batch) = batches.next() {
            batch.append_if_ready(&mut pass);
            // Decompressing a batch of some kilobytes can produce hundreds of megabytes.
            if batches.peek().is_some() && !pass.is_paused() && clock.monotonic() - begun > TURN_MAX {
                self.is_long = true;
                long_work::run_blocking(|| {
                    for batch in batches {
                        // Other requests get the permit between two batches.
                        pass.decompression.release();
                        batch.append_if_ready(&mut pass);
                    }
                });
                break;
            }
        }
        self.decompression.release();
    }

    async fn finish_when_ready(self, call: Call) -> Done {
        // A wait for a permit is no reason to delay the connection's next request until the flush.
        let is_pipelined = self.decompression.is_due();
        let outcome = self.append_when_ready().await;
        if is_pipelined || outcome.has_followers() { outcome.replicate(call) } else { outcome.settle(call).await }
    }

    /// Appends the remaining batches as soon as possible.
    async fn append_when_ready(mut self) -> Outcome {
        let mut turn = None;
        loop {
            // The request keeps its turn while it waits for a permit. It could otherwise alternate between both queues.
            if self.decompression.is_due() {
                Box::pin(self.append_with_permit(turn.take())).await;
                continue;
            }

            // No other wait may keep the turn.
            turn = None;
            if self.needs_coordinator() {
                self.verify().await;
            } else if self.catch_up.is_due() {
                self.catch_up = Box::pin(CatchUp::run(&self.broker)).await;
            } else if let Some(partition) = self.first_waiting() {
                turn = self.await_turn(&partition).await;
            } else {
                return self.into_outcome();
            }

            self.refresh();
            self.append(turn.as_ref());
        }
    }

    fn refresh(&mut self) {
        for batch in &mut self.batches {
            batch.refresh(&self.broker, self.verification.as_ref());
        }
    }

    /// The wait has no deadline. As in Kafka, `timeout_ms` does not limit the time on the CPU.
    async fn append_with_permit(&mut self, turn: Option<JournalTurn>) {
        self.decompression = Decompression::wait(&self.broker).await;
        self.refresh();
        if self.is_long { long_work::run_blocking(|| self.append(turn.as_ref())) } else { self.append(turn.as_ref()) }
    }

    async fn await_turn(&mut self, partition: &Partition) -> Option<JournalTurn> {
        let ready = partition.await_turn(self.waiting_bytes(&partition.log_dir));
        let Ok(turn) = tokio::time::timeout_at(self.deadline, ready).await else {
            self.time_out();
            return None;
        };
        turn
    }

    fn first_waiting(&self) -> Option<Arc<Partition>> {
        self.batches.iter().find_map(PartitionBatch::waiting).map(|pending| Arc::clone(&pending.partition))
    }

    /// Returns the size of the records that wait for a log directory.
    fn waiting_bytes(&self, log_dir: &Arc<LogDir>) -> usize {
        let waiting = self.batches.iter().filter_map(PartitionBatch::waiting);
        waiting
            .filter(|pending| Arc::ptr_eq(&pending.partition.log_dir, log_dir))
            .map(|pending| pending.records.len())
            .sum()
    }

    fn time_out(&mut self) {
        for batch in &mut self.batches {
            if let Some(pending) = batch.waiting() {
                pending.note_failure(ErrorCode::RequestTimedOut);
                batch.state = BatchState::Refused(refused(batch.index, ErrorCode::RequestTimedOut));
            }
        }
    }

    fn into_outcome(self) -> Outcome {
        let mut unacknowledged = Unacknowledged::default();
        let mut uncommitted = Vec::new();
        let mut responses: Vec<TopicProduceResponse> = self
            .topics
            .into_iter()
            .map(|(name, topic_id)| TopicProduceResponse { name, topic_id, ..Default::default() })
            .collect();

        for batch in self.batches {
            let response = match batch.state {
                BatchState::Appended(partition, appended) => {
                    unacknowledged.add(self.acks, &partition, &appended);
                    let response = accepted(batch.index, &partition, &appended);
                    // A single replica has no `replica`. With acks=all it counts too, because a reassignment can
                    // add followers during the flush. With acks=1, only a handover causes a wait.
                    let may_await_followers = self.acks == ACKS_ALL || (self.acks != 0 && partition.replica.is_some());
                    if may_await_followers {
                        let place = (batch.topic, responses[batch.topic].partition_responses.len());
                        let end_offset = appended.last_offset + 1;
                        uncommitted.push(Uncommitted { place, partition, end_offset, bytes: batch.bytes });
                    }
                    response
                }
                BatchState::Refused(response) => response,
                BatchState::Unverified(_) | BatchState::Waiting(_) => refused(batch.index, ErrorCode::RequestTimedOut),
            };
            responses[batch.topic].partition_responses.push(response);
        }

        let response = ProduceResponse { responses, ..Default::default() };
        Outcome { broker: self.broker, acks: self.acks, deadline: self.deadline, response, unacknowledged, uncommitted }
    }
}

/// Returns the batches of a topic, or errors for those that are rejected.
fn split(
    broker: &Broker,
    call: &Call,
    rules: &Rules,
    topic: &TopicProduceData,
    topic_index: usize,
    records: &mut impl Iterator<Item = BytesMut>,
) -> Vec<PartitionBatch> {
    let batches = topic.partition_data.iter().zip(records).map(|(data, records)| {
        let bytes = records.len();
        let admitted = rules.admit(broker, call, topic, data.index, records);
        let state = admitted.unwrap_or_else(|error| BatchState::Refused(refused(data.index, error)));
        PartitionBatch { topic: topic_index, index: data.index, bytes, state }
    });
    batches.collect()
}

fn append(Pending { partition, records, origin }: Pending, index: i32, pass: &mut Pass<'_>) -> BatchState {
    let Pass { broker, verification, now_ms, .. } = *pass;
    let info = AppendInfo { leader_epoch: partition.leader_epoch, now_ms, origin };
    let size = records.len();
    let header = BatchHeader::parse(&records).ok();
    if needs_codec(header.as_ref(), &partition.log) && !pass.decompression.try_acquire(broker) {
        return BatchState::Waiting(Pending { partition, records, origin });
    }

    let appended = match validation::append(broker, pass.hold_pass, &partition, records, info) {
        (Err(AppendError::Frozen(records)), _) => return BatchState::Waiting(Pending { partition, records, origin }),
        (Err(AppendError::UnknownSchema(records)), faults) => {
            return pass.catch_up.judge(Pending { partition, records, origin }, index, &faults);
        }
        (Err(error), _)
            if error.code() == ErrorCode::OutOfOrderSequenceNumber
                && let Some(header) = &header =>
        {
            // The search reads the disk, which can hang.
            pass.decompression.release();
            late_retry::find(&partition, header, error)
        }
        (done, _) => done,
    };

    partition.meter.produced();
    match appended {
        Ok(appended) => {
            pass.note_growth(appended.stored_bytes.saturating_sub(size));
            BatchState::Appended(partition, appended)
        }
        // The request contains no leader epoch, so the client must not learn which epoch was wrong.
        Err(AppendError::Leadership(_)) => BatchState::Refused(refused(index, ErrorCode::NotLeaderOrFollower)),
        Err(error) => {
            let code = match (&error, verification) {
                (AppendError::Producer(error), Some(verification)) => verification.client_error(*error),
                _ => error.code(),
            };
            partition.meter.produce_failed(code, size);
            let code = order::note_rejection(broker, &partition, header, code);
            BatchState::Refused(PartitionProduceResponse {
                error_code: code.code(),
                ..append_error(&partition, index, &error)
            })
        }
    }
}

fn accepted(index: i32, partition: &Partition, appended: &AppendResult) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: partition.tier().map_or(appended.local_log_start_offset, |tier| tier.pointer.start),
        ..Default::default()
    }
}

fn refused(index: i32, error: ErrorCode) -> PartitionProduceResponse {
    let error_message = (error == NO_ROOM).then(|| NO_ROOM_MESSAGE.to_owned());
    PartitionProduceResponse { index, error_code: error.code(), error_message, base_offset: -1, ..Default::default() }
}

fn append_error(partition: &Partition, index: i32, error: &AppendError) -> PartitionProduceResponse {
    let log = &partition.log;
    let faults = error.record_errors().iter();
    let record_errors = faults.map(|fault| BatchIndexAndErrorMessage {
        batch_index: fault.batch_index,
        batch_index_error_message: Some(fault.message_for(log.id())),
    });
    let log_start_offset = if includes_log_start(error.code()) { partition.log_start_offset() } else { -1 };
    PartitionProduceResponse {
        log_start_offset,
        record_errors: record_errors.collect(),
        error_message: Some(error.message_for(log.id())),
        ..refused(index, error.code())
    }
}

/// Whether Kafka's response contains the log start offset for this error.
fn includes_log_start(error: ErrorCode) -> bool {
    !matches!(
        error,
        ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::KafkaStorageError
    )
}

/// The appends that the leader's own storage must acknowledge before the response is sent, by log directory.
/// [`Uncommitted`] has the wait for the followers.
#[derive(Default)]
struct Unacknowledged {
    /// The first topic with an appended batch.
    topic: Option<Arc<str>>,
    appends: Vec<(Arc<Acknowledgements>, Vec<PendingAppend>)>,
}

impl Unacknowledged {
    fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }

    fn add(&mut self, acks: i16, partition: &Partition, appended: &AppendResult) {
        self.topic.get_or_insert_with(|| Arc::clone(&partition.log.id().topic));
        if acks != 0 {
            let acknowledgements = &partition.acknowledgements;
            let pending = appended.pending.clone();
            match self.appends.iter_mut().find(|(known, _)| Arc::ptr_eq(known, acknowledgements)) {
                Some((_, appends)) => appends.push(pending),
                None => self.appends.push((Arc::clone(acknowledgements), vec![pending])),
            }
        }
    }

    /// Returns whether all records were acknowledged.
    async fn acknowledged(&mut self) -> bool {
        let wait = |(acknowledgements, appends): (Arc<Acknowledgements>, _)| acknowledgements.wait(appends);
        let waits: Vec<_> = std::mem::take(&mut self.appends).into_iter().map(wait).collect();
        let mut all = true;
        for wait in waits {
            all &= wait.await.unwrap_or(false);
        }
        all
    }
}

/// A batch that must reach all in-sync replicas. With acks=1, it must do so only while its leader hands over.
struct Uncommitted {
    /// The indexes of the topic and the partition in the response.
    place: (usize, usize),
    partition: Arc<Partition>,
    end_offset: i64,
    bytes: usize,
}

/// A request whose batches are appended or rejected.
struct Outcome {
    broker: Arc<Broker>,
    acks: i16,
    deadline: Instant,
    /// The response for the case that all replicas store the appended batches.
    response: ProduceResponse,
    unacknowledged: Unacknowledged,
    uncommitted: Vec<Uncommitted>,
}

impl Outcome {
    /// Whether the request has acks=all and a batch in a replicated partition. Other requests can still wait for
    /// followers: see [`Outcome::settle`].
    fn has_followers(&self) -> bool {
        self.acks == ACKS_ALL && self.uncommitted.iter().any(|batch| batch.partition.replica.is_some())
    }

    /// Hands [`Outcome::settle`] to the connection, which can start its next request meanwhile. It copies no records.
    fn replicate(self, call: Call) -> Done {
        let appended_bytes = self.uncommitted.iter().map(|batch| batch.bytes).sum();
        let listed: usize = self.response.responses.iter().map(|topic| topic.partition_responses.len()).sum();
        let result_bytes = (listed - self.uncommitted.len()) * size_of::<PartitionProduceResponse>();
        let response = Box::pin(self.settle(call));
        Done::Replicating(Replicating { appended_bytes, result_bytes, response })
    }

    /// Waits for the leader's flush and then for the followers, and returns the response.
    async fn settle(mut self, call: Call) -> Done {
        // The leader's own flush comes first. The waits for the followers rely on it.
        if !self.unacknowledged.acknowledged().await {
            // The wait does not tell which append is lost, so all accepted batches get the error.
            for batch in &self.uncommitted {
                batch.partition.log.expect_late_retries();
            }
            let partitions = self.response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses);
            for partition in partitions.filter(|partition| partition.error_code == 0) {
                *partition = refused(partition.index, ErrorCode::KafkaStorageError);
            }
        } else if self.has_followers() {
            let flushed = Instant::now();
            self.await_followers().await;
            return self.finish(&call).noting(|notes| notes.followers = flushed.elapsed());
        } else {
            // This waits only during a handover (acks=1), or if a single replica has gained followers (acks=all).
            self.await_followers().await;
        }
        self.finish(&call)
    }

    async fn await_followers(&mut self) {
        for Uncommitted { place, partition, end_offset, .. } in &self.uncommitted {
            let stored = match &partition.replica {
                Some(replica) if self.acks != ACKS_ALL => {
                    replica.acknowledged(partition.leader_epoch, *end_offset, self.deadline).await
                }
                _ => self.broker.partitions.served.committed(partition, *end_offset, self.deadline).await,
            };
            if let Err(error) = stored {
                partition.log.expect_late_retries();
                self.response.responses[place.0].partition_responses[place.1].error_code = error.code();
            }
        }
    }

    fn finish(mut self, call: &Call) -> Done {
        if self.acks == 0 {
            return without_response(&self.response);
        }
        new_leaders::add_to_produce(&self.broker, call, &mut self.response);
        call.respond(&self.response).noting(|notes| notes.subject = self.unacknowledged.topic)
    }
}

/// With acks=0 there is no response, and an error closes the connection instead.
fn without_response(response: &ProduceResponse) -> Done {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.find(|partition| partition.error_code != 0) {
        None => Done::NoResponse,
        Some(failed) => {
            let error = ErrorCode::from(failed.error_code);
            Done::Close(CloseReason(format!("a batch with acks=0 was rejected with {}", error.name())))
        }
    }
}
