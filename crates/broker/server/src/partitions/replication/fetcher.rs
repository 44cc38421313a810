//! Fetches the records of all partitions that have the same leader, log directory and [`Lane`]. In-sync replicas that
//! receive bulk have a separate fetcher.
//!
//! The fetcher sends its next request only when the disk has the last response, so a slow disk delays only its own
//! partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{ClientError, Connection};
use futures::future::join_all;
use protocol::messages::fetch_request::{FetchPartition, ReplicaState};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use protocol::records::BatchHeader;
use protocol::{ErrorCode, PartitionId, Records, Uuid};
use replica::{Allowance, EpochEnd, FetchAnswer, FetchPosition};
use storage::Log;
use thiserror::Error;
use tokio::time::{Instant, timeout};

use super::fetch_plan::{FAILURES_BEFORE_WARNING, FetchPlan, NextFetch, Producers};
use super::lanes::Lane;
use super::local_replica::{DiskWork, FetchedRecords};
use super::move_throttle::REPORT_INTERVAL;
use super::{LocalReplica, Replicas, by_topic, truncations};
use crate::log_dirs::directories::OpenDirectory;
use crate::node::Node;
use crate::node::inbox::Inbox;
use crate::node::outgoing::Route;
use crate::partitions::small_parts::SmallParts;

/// The timestamps with which ListOffsets asks for the log start offset and the log end offset.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// A throttled fetcher notices a new rate after this time.
const RATE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After this many responses with only errors, a fetcher connects again.
/// An outdated DNS answer can have led it to another broker.
const REFUSALS_MAX: u32 = 5;

/// New positions. `None` removes the partition from the fetcher.
pub(super) type FetcherInbox = Inbox<PartitionId, Option<NextFetch>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    leader: i32,
    directory: Uuid,
    /// Below `num.replica.fetchers`.
    number: u32,
    pub(super) lane: Lane,
    /// Whether it serves the in-sync replicas that receive bulk.
    pub(super) is_bulk: bool,
}

impl FetcherId {
    pub(super) fn of(
        PartitionId { topic_id, partition }: PartitionId,
        leader: i32,
        directory: Uuid,
        fetchers: u32,
        lane: Lane,
    ) -> FetcherId {
        // A leader often has every third partition, so the partition number alone could always select the same fetcher.
        let hash = crc32c::crc32c_append(partition.unsigned_abs(), &topic_id.0);
        FetcherId { leader, directory, number: hash % fetchers.max(1), lane, is_bulk: false }
    }

    pub(super) fn in_lane(self, lane: Lane) -> FetcherId {
        FetcherId { lane, is_bulk: false, ..self }
    }

    pub(super) fn for_bulk(self, is_bulk: bool) -> FetcherId {
        FetcherId { is_bulk, ..self }
    }

    /// Whether producers of small batches wait for each round of this fetcher.
    fn serves_small_writes(self) -> bool {
        self.lane == Lane::InSync && !self.is_bulk
    }
}

/// The reason why a request has no usable response.
#[derive(Debug, Error)]
enum Failure {
    #[error(transparent)]
    Connection(#[from] ClientError),
    #[error("the leader responded with {}", .0.name())]
    Response(ErrorCode),
    #[error("the leader has no listener {0}: set the same inter.broker.listener.name on all brokers")]
    NoListener(String),
    #[error("this broker is not registered yet")]
    Unregistered,
}

/// The part of a response for a partition.
struct Answered {
    replica: Arc<LocalReplica>,
    position: FetchPosition,
    answer: FetchAnswer,
    records: FetchedRecords,
}

struct Fetcher {
    node: Arc<Node>,
    replicas: Arc<Replicas>,
    id: FetcherId,
    plan: FetchPlan,
    /// A connection without a request in flight.
    connection: Option<Connection>,
    /// The number of requests that failed in a row.
    failures: u32,
    /// The duration of the last fetch and its flush, until the fetcher has paused for it.
    work: Option<Duration>,
    /// The earliest time of the next report about producers, on the monotonic clock.
    next_report: Duration,
    /// The consecutive responses in which each partition has an error.
    refusals: u32,
}

/// Runs until it is canceled.
pub(super) async fn run(node: Arc<Node>, replicas: Arc<Replicas>, id: FetcherId, inbox: Arc<FetcherInbox>) {
    let mut config = node.config().replication.clone();
    // A replica outside the ISR must fetch as much as the fetcher for bulk, or it might never catch up.
    if id.is_bulk || matches!(id.lane, Lane::Recovery | Lane::Reassignment) {
        config.fetch_partition_bytes_max = config.bulk_fetch_partition_bytes_max;
    }

    let plan = FetchPlan::new(config);
    let mut fetcher = Fetcher {
        node,
        replicas,
        id,
        plan,
        connection: None,
        failures: 0,
        work: None,
        next_report: Duration::ZERO,
        refusals: 0,
    };
    let mut was_interrupted = false;
    loop {
        let mut request = fetcher.next_request(&inbox).await;

        // The leader holds a request for `replica.fetch.wait.max.ms`. Producers of a new partition must not wait that
        // long, so a change interrupts the request. The next request is not held and has time to complete, so that
        // frequent changes cannot starve the fetcher.
        let wait_max = fetcher.node.config().replication.fetch_wait_max;
        let grace = if was_interrupted { wait_max } else { Duration::ZERO };
        if was_interrupted {
            request.max_wait_ms = 0;
        }

        let sent = Instant::now();
        let fetched = tokio::select! {
            biased;
            fetched = fetcher.fetch(request) => Some(fetched),
            () = async { inbox.filled().await; tokio::time::sleep(grace).await } => None,
        };
        was_interrupted = fetched.is_none();

        match fetched {
            Some(Ok(response)) => {
                let answers = fetcher.read(response).await;
                fetcher.count_refusal(&answers);
                store(&fetcher.node, id, sent, answers).await;
                fetcher.work = (id.lane == Lane::Reassignment).then(|| sent.elapsed());
            }
            Some(Err(failure)) => fetcher.pause_after(&failure, &inbox).await,
            None => fetcher.plan.restart_session(),
        }
    }
}

impl Fetcher {
    /// Waits until there is a partition to fetch.
    async fn next_request(&mut self, inbox: &FetcherInbox) -> FetchRequest {
        loop {
            let allowed_bytes = self.wait_for_quota().await;
            let now = self.node.host.clock.monotonic();
            let changes = inbox.take();
            let producers = changes.values().flatten().map(|next| next.producers).max().unwrap_or(Producers::Idle);
            let is_slow = producers == Producers::Outpacing;

            for (id, next) in changes {
                match next {
                    Some(next) => self.plan.insert(id, next, now),
                    None => self.plan.remove(id),
                }
            }

            let pause = self.pause_for(producers, now);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
                continue;
            }

            if let Some(request) = self.plan.next_request(now) {
                return FetchRequest { max_bytes: allowed_bytes.min(self.response_bytes_max(is_slow)), ..request };
            }
            match self.plan.delay(now) {
                Some(delay) => timeout(delay, inbox.filled()).await.unwrap_or_default(),
                None => {
                    self.connection = None;
                    self.failures = 0;
                    self.plan.restart_session();
                    inbox.filled().await;
                }
            }
        }
    }

    /// Returns the time until the turn of a reassignment. The fetchers of all lanes report their producers.
    fn pause_for(&mut self, producers: Producers, now: Duration) -> Duration {
        let throttle = &self.replicas.move_throttle;
        if producers != Producers::Idle && self.next_report <= now {
            self.next_report = now + REPORT_INTERVAL;
            throttle.lock().note_producers(now);
        }

        match self.work.take() {
            Some(work) if producers != Producers::Outpacing => throttle.lock().reserve_turn(now, work),
            _ => Duration::ZERO,
        }
    }

    fn response_bytes_max(&self, has_slow_replica: bool) -> i32 {
        let config = &self.node.config().replication;
        let is_small = matches!(self.id.lane, Lane::Reassignment | Lane::Throttled) && !has_slow_replica;
        config.fetch_response_bytes_max.min(if is_small { config.fetch_partition_bytes_max } else { i32::MAX })
    }

    fn throttled_rate(&self) -> Option<u64> {
        if self.id.lane != Lane::Throttled {
            return None;
        }
        self.node.config().replication.follower_throttled_rate
    }

    /// Returns the bytes that the throttle allows for the next response.
    async fn wait_for_quota(&self) -> i32 {
        while let Some(rate) = self.throttled_rate() {
            let now = self.node.host.clock.monotonic();
            let allowance = self.replicas.follower_quota.lock().allowance(self.id, now, rate);
            match allowance {
                Allowance::Bytes(bytes) => return i32::try_from(bytes).unwrap_or(i32::MAX),
                Allowance::After(delay) => tokio::time::sleep(delay.min(RATE_CHECK_INTERVAL)).await,
            }
        }
        i32::MAX
    }

    /// Canceling this closes the connection.
    async fn fetch(&mut self, mut request: FetchRequest) -> Result<FetchResponse, Failure> {
        self.complete(&mut request)?;
        let connection = match self.connection.take() {
            Some(refusing) if self.refusals == REFUSALS_MAX => self.connect().await.unwrap_or(refusing),
            Some(connection) => connection,
            None => self.connect().await?,
        };

        let response = connection.call(&request).await?;
        self.connection = Some(connection);
        match ErrorCode::from(response.error_code) {
            ErrorCode::None => Ok(response),
            error => Err(Failure::Response(error)),
        }
    }

    /// Adds the broker epoch (KIP-903), and the log start offsets that became durable after the replicas chose their
    /// positions.
    fn complete(&self, request: &mut FetchRequest) -> Result<(), Failure> {
        let replica_epoch = self.node.epoch();
        if replica_epoch < 0 {
            return Err(Failure::Unregistered);
        }
        request.replica_state = ReplicaState { replica_id: self.node.id, replica_epoch };
        request.include_arrivals = true;

        for topic in &mut request.topics {
            for partition in &mut topic.partitions {
                let replica = self.replicas.get(PartitionId::new(topic.topic_id, partition.partition));
                if let Some(replica) = replica {
                    add_offsets(partition, &replica.log());
                }
            }
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let config = self.node.config();
        let committed = self.node.quorum.image();
        let address = self.node.inter_broker_address(&committed, self.id.leader);
        let address = address.ok_or_else(|| Failure::NoListener(config.network.inter_broker_listener.clone()))?;

        let client_id = format!("broker-{}-fetcher-{}", self.node.id, self.id.number);
        let mut options = self.node.client_options(Route::InterBroker, client_id, config.replication.socket_timeout);
        // The first batch of a response can exceed `replica.fetch.response.max.bytes`.
        let requested = usize::try_from(config.replication.fetch_response_bytes_max).unwrap_or(0);
        options.response_bytes_max += requested.max(config.limits.request_bytes_max);
        Ok(Connection::open(&address.to_string(), options).await?)
    }

    fn count_refusal(&mut self, answers: &[Answered]) {
        let is_refused = !answers.is_empty() && answers.iter().all(|it| matches!(it.answer, FetchAnswer::Error(_)));
        self.refusals = if is_refused { self.refusals % REFUSALS_MAX + 1 } else { 0 };
        if self.refusals == REFUSALS_MAX {
            self.plan.restart_session();
        }
    }

    async fn pause_after(&mut self, failure: &Failure, inbox: &FetcherInbox) {
        if self.failures == FAILURES_BEFORE_WARNING {
            tracing::warn!(leader = self.id.leader, error = %failure, "the follower cannot fetch from a leader; retrying");
        }
        self.failures = self.failures.saturating_add(1);
        self.plan.restart_session();
        let _ = timeout(self.plan.backoff(self.failures), inbox.filled()).await;
    }

    async fn read(&mut self, response: FetchResponse) -> Vec<Answered> {
        self.failures = 0;
        self.plan.continue_session(response.session_id);

        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let sizes = partitions.map(|data| data.records.len());
        let frame_bytes = sizes.clone().sum();
        let mut small_parts = SmallParts::new(frame_bytes, sizes, self.node.config.load().node.log_dirs.len());

        if let Some(rate) = self.throttled_rate() {
            let now = self.node.host.clock.monotonic();
            self.replicas.follower_quota.lock().record(self.id, now, rate, frame_bytes);
        }

        let mut answers = Vec::new();
        for topic in response.responses {
            answers.extend(topic.partitions.into_iter().filter_map(|data| {
                let id = PartitionId::new(topic.topic_id, data.partition_index);
                let position = self.plan.take_answered(id)?;
                let replica = self.replica(id)?;
                let answer = answer_in(&data, &replica);
                let batches = records_in(data.records, &mut small_parts);
                Some(Answered {
                    replica,
                    position,
                    answer,
                    records: FetchedRecords { batches, arrivals: data.arrivals },
                })
            }));
        }

        self.add_offset_ranges(&mut answers).await;
        if frame_bytes > 0
            && let Some(witness) = &self.replicas.shared.witness
            && let Some(first) = answers.first()
        {
            witness.measure(first.replica.directory().dir, frame_bytes).await;
            join_all(answers.iter_mut().map(|answered| self.copy_history(answered))).await;
        }
        answers
    }

    /// A witness stores the producers of the history before its first batch, because a returning broker takes its base
    /// snapshot from the witness.
    async fn copy_history(&self, answered: &mut Answered) {
        let FetchPosition { offset, last_fetched_epoch, leader_epoch, .. } = answered.position;
        let Ok(first) = BatchHeader::parse(&answered.records.batches) else { return };
        if last_fetched_epoch.is_some() || first.base_offset <= offset {
            return;
        }

        let end = first.next_offset();
        if let Err(error) =
            truncations::copy_base_snapshot(&self.node, self.id.leader, &answered.replica, leader_epoch, end).await
        {
            answered.answer = FetchAnswer::Error(error);
            answered.records = FetchedRecords::default();
        }
    }

    /// Returns a replica, unless it was deleted or has moved to another log directory.
    fn replica(&self, id: PartitionId) -> Option<Arc<LocalReplica>> {
        self.replicas.get(id).filter(|replica| replica.directory().id == self.id.directory)
    }

    /// OFFSET_OUT_OF_RANGE contains no offsets, so the follower asks for them.
    /// If that fails, the answer remains an error.
    async fn add_offset_ranges(&self, answers: &mut [Answered]) {
        let is_outside = |answered: &&mut Answered| answered.answer == FetchAnswer::Error(ErrorCode::OffsetOutOfRange);
        let outside: Vec<_> = answers.iter_mut().filter(is_outside).collect();
        if outside.is_empty() {
            return;
        }

        let starts = self.list_offsets(&outside, EARLIEST).await;
        let ends = self.list_offsets(&outside, LATEST).await;
        for answered in outside {
            let key = (answered.replica.log().id().topic.to_string(), answered.replica.id.partition);
            if let Some((&log_start, &log_end)) = starts.get(&key).zip(ends.get(&key)) {
                answered.answer = FetchAnswer::OutOfRange { log_start, log_end };
            }
        }
    }

    /// Returns the leader's offsets by topic name and partition number.
    async fn list_offsets(&self, answers: &[&mut Answered], timestamp: i64) -> BTreeMap<(String, i32), i64> {
        let partitions = answers.iter().map(|Answered { replica, position, .. }| {
            let partition_index = replica.id.partition;
            let current_leader_epoch = position.leader_epoch;
            (
                replica.log().id().topic.to_string(),
                ListOffsetsPartition { partition_index, current_leader_epoch, timestamp },
            )
        });
        let topics = by_topic(partitions, |name, partitions| ListOffsetsTopic { name, partitions });
        let request = ListOffsetsRequest { replica_id: self.node.id, topics, ..Default::default() };

        let mut offsets = BTreeMap::new();
        let Some(connection) = &self.connection else { return offsets };
        for topic in connection.call(&request).await.unwrap_or_default().topics {
            let found = topic.partitions.iter().filter(|found| found.error_code == 0);
            offsets.extend(found.map(|found| ((topic.name.clone(), found.partition_index), found.offset)));
        }
        offsets
    }
}

fn add_offsets(partition: &mut FetchPartition, log: &Log) {
    partition.log_start_offset = log.local_log_start_offset();
    // The leader then reports each new high watermark at once.
    // Only followers with consumers need this additional round trip.
    if log.has_consumers() {
        partition.high_watermark = log.high_watermark();
    }
}

fn answer_in(data: &PartitionData, replica: &LocalReplica) -> FetchAnswer {
    let leader = EpochEnd { epoch: data.diverging_epoch.epoch, end_offset: data.diverging_epoch.end_offset };
    let high_watermark = data.high_watermark;
    let log_start = data.log_start_offset;
    match ErrorCode::from(data.error_code) {
        ErrorCode::None if leader.epoch >= 0 => {
            FetchAnswer::DivergingEpoch { leader, local: replica.epoch_end(leader.epoch) }
        }
        ErrorCode::None if overlaps(&data.records, &replica.log()) => FetchAnswer::OverlappingRecords { log_start },
        ErrorCode::None => FetchAnswer::Records { empty: data.records.is_empty(), high_watermark, log_start },
        error => FetchAnswer::Error(error),
    }
}

fn overlaps(records: &Records, log: &Log) -> bool {
    let Records::Bytes(bytes) = records else { return false };
    BatchHeader::parse(bytes).is_ok_and(|first| first.base_offset < log.log_end_offset()) && log.size_bytes() > 0
}

fn records_in(records: Records, small_parts: &mut SmallParts) -> Bytes {
    match records {
        Records::Bytes(bytes) => small_parts.copy(&bytes).map_or(bytes, Bytes::from),
        _ => Bytes::new(),
    }
}

/// Passes the answers to the replicas, and waits for the flush.
/// The replicas then put their new positions into the inbox. `sent` is the time of the request.
async fn store(node: &Arc<Node>, id: FetcherId, sent: Instant, answers: Vec<Answered>) {
    let Some(first) = answers.first() else { return };
    let OpenDirectory { dir, acknowledgements, .. } = first.replica.directory();

    let mut appended = Vec::new();
    let mut diverged = Vec::new();
    for Answered { replica, position, answer, records } in &answers {
        match replica.fetch_answered(position, *answer, records) {
            Some(DiskWork::Flush(pending)) => appended.push(pending),
            Some(DiskWork::Truncate(truncation)) => diverged.push((Arc::clone(replica), truncation)),
            None => {}
        }
    }

    if !diverged.is_empty() {
        truncations::start(node, id.leader, diverged);
    }

    if id.serves_small_writes() && !appended.is_empty() {
        dir.journal().note_fetch((id.leader, id.number), sent.elapsed());
    }

    // After a failed flush, the log discards the records, and the follower fetches them again.
    let _ = acknowledgements.wait(appended).await;
    for answered in answers.iter() {
        answered.replica.log_advanced();
    }

    // The next request reports the log start offset, and the leader then confirms DeleteRecords.
    // So a crash must no longer bring the deleted records back.
    if let Some(lsn) = answers.iter().filter_map(|answered| answered.replica.take_new_log_start()).max() {
        let _ = acknowledgements.wait_for_journal(lsn).await;
    }
}
