//! Share consumer (KIP-932). The members of a share group read the same partitions, and acknowledge each record.
//!
//! This file and `heartbeat` do the I/O. The other files contain the rules.

mod acknowledgements;
mod acquired;
mod deliveries;
mod heartbeat;
mod member;
mod session;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::ShareFetchRequest;
use protocol::{ErrorCode, PartitionId, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::subscription::Subscription;
use super::{ConsumerOptions, ConsumerRecord, Topics};
use crate::cluster::{Cluster, leader_of, millis};
use crate::connection::Connection;
use crate::error::ClientError;
pub use acknowledgements::{AcknowledgeType, AcknowledgedRange};
use deliveries::{Deliveries, is_temporary};
use heartbeat::HeartbeatTask;
use member::ShareMember;
use session::{Session, SessionRequest, SessionResponse};

/// How much longer than `wait_max` to wait for a response in one poll.
const EXTRA_WAIT: Duration = Duration::from_millis(100);

/// The partitions to fetch, by the node id of their leader.
type Wanted = BTreeMap<i32, BTreeSet<PartitionId>>;
/// The node id of a leader, and the result of a request to it.
type Exchange = (i32, Result<SessionResponse, ClientError>);

/// How a leader applies [`ConsumerOptions::poll_records_max`], with the number in requests (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// The leader acquires whole batches, so it can exceed the limit.
    BatchOptimized = 0,
    /// The leader does not exceed the limit. The consumer fetches from one leader at a time.
    RecordLimit = 1,
}

/// Settings of a member of a share group. The start position and the isolation level are settings of the group.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    /// The group id.
    pub group_id: String,
    /// The member id: a random UUID.
    pub member_id: Uuid,
    /// How strictly leaders limit the number of records.
    pub acquire_mode: AcquireMode,
    /// The maximum time between two calls of [`ShareConsumer::poll`].
    /// After this time the member leaves the group until the next call.
    pub poll_interval_max: Duration,
}

/// The result of the acknowledgements of one partition in one request.
#[derive(Debug)]
pub struct AcknowledgeOutcome {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The acknowledged offsets, in ascending order.
    pub ranges: Vec<AcknowledgedRange>,
    /// After an error, the group can deliver the records again.
    /// The consumer does not retry, because a lost lock does not return.
    pub result: Result<(), ClientError>,
}

/// A member of a share group.
#[derive(Debug)]
pub struct ShareConsumer {
    cluster: Cluster,
    options: ConsumerOptions,
    acquire_mode: AcquireMode,
    /// The fields that all fetch requests have in common.
    template: ShareFetchRequest,
    subscription: Subscription,
    heartbeats: HeartbeatTask,
    deliveries: Deliveries,
    /// A separate connection for each session: a fetch may wait for records, and a session ends with its connection.
    connections: HashMap<i32, Connection>,
    requests: JoinSet<Exchange>,
    /// The leader of the last fetch with [`AcquireMode::RecordLimit`].
    last_leader: i32,
    /// The error for the next poll without records.
    error: Option<ClientError>,
}

impl ShareConsumer {
    /// Joins a share group. A background task sends heartbeats until the consumer is closed or dropped.
    ///
    /// Of the `options`, only `wait_max`, `fetch_bytes_max`, `poll_records_max` and `rack` apply.
    pub fn subscribe(
        cluster: Cluster,
        options: ConsumerOptions,
        share: &ShareOptions,
        topics: Vec<String>,
    ) -> ShareConsumer {
        let member = ShareMember::new(share, &options.rack, topics.clone());
        ShareConsumer {
            heartbeats: HeartbeatTask::start(member, cluster.share_connections(), share.poll_interval_max),
            template: fetch_template(&options, share),
            cluster,
            options,
            acquire_mode: share.acquire_mode,
            subscription: Subscription::new(Topics::Named(topics), true),
            deliveries: Deliveries::default(),
            connections: HashMap::new(),
            requests: JoinSet::new(),
            last_leader: -1,
            error: None,
        }
    }

    /// Sends the queued acknowledgements and returns the next records. Returns no records after a response without
    /// records, or after `wait_max`. It waits for a cluster that does not respond.
    ///
    /// A record stays locked until the caller acknowledges it, its lock expires, or the consumer closes. Cancelling
    /// this call loses no records.
    ///
    /// # Errors
    /// Only errors that a retry does not resolve, such as a missing permission or a corrupt batch.
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, ClientError> {
        self.heartbeats.note_poll();
        let read = self.read().await;
        self.heartbeats.note_poll();
        match read {
            Err(error) if is_temporary(&error) => {
                self.cluster.warn(&error);
                self.cluster.pause(Instant::now() + self.options.wait_max + EXTRA_WAIT * 2).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }

    async fn read(&mut self) -> Result<Vec<ConsumerRecord>, ClientError> {
        while let Some(Ok(exchange)) = self.requests.try_join_next() {
            self.on_exchange(exchange);
        }

        let wanted = if self.deliveries.needs_records() { self.wanted().await? } else { Wanted::new() };
        self.send_requests(&wanted);

        if !self.deliveries.has_records() && (self.error.is_none() || !self.requests.is_empty()) {
            tokio::select! {
                Some(Ok(exchange)) = self.requests.join_next() => self.on_exchange(exchange),
                () = self.heartbeats.changed() => {}
                () = sleep(self.options.wait_max + EXTRA_WAIT) => {}
            }
        }

        let records = self.deliveries.take_records(self.options.poll_records_max)?;
        if records.is_empty()
            && let Some(error) = self.error.take()
        {
            return Err(error);
        }
        Ok(records)
    }

    /// Returns the partitions to fetch now, and connects to their leaders. A missing leader does not block the others.
    async fn wanted(&mut self) -> Result<Wanted, ClientError> {
        self.subscription.refresh(&mut self.cluster).await?;
        let assignment: Vec<PartitionId> = self.heartbeats.assignment()?.into_iter().collect();

        let mut wanted = Wanted::new();
        for partitions in assignment.chunk_by(|one, other| one.topic_id == other.topic_id) {
            if let Err(error) = self.add_by_leader(partitions, &mut wanted).await {
                self.note_error(error);
            }
        }

        for leader in wanted.keys().copied().collect::<Vec<_>>() {
            if let Err(error) = self.connect(leader).await {
                wanted.remove(&leader);
                self.note_error(error);
            }
        }

        Ok(match self.acquire_mode {
            AcquireMode::BatchOptimized => wanted,
            AcquireMode::RecordLimit => self.next_leader_of(wanted).into_iter().collect(),
        })
    }

    /// Adds the partitions of one topic to their leaders.
    async fn add_by_leader(&mut self, partitions: &[PartitionId], wanted: &mut Wanted) -> Result<(), ClientError> {
        let Some(first) = partitions.first() else { return Ok(()) };
        let topic = self.topic_name(first.topic_id).await?;
        let known = self.cluster.partitions_until(&topic, false, Instant::now()).await?;

        let mut result = Ok(());
        for partition in partitions {
            match leader_of(&known, partition.partition) {
                Ok(leader) => {
                    wanted.entry(leader).or_default().insert(*partition);
                }
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }

    async fn topic_name(&mut self, topic_id: Uuid) -> Result<Arc<str>, ClientError> {
        if !self.deliveries.names.contains_key(&topic_id) {
            let found = self.cluster.topic_names(&[topic_id]).await?;
            self.deliveries.names.extend(found.into_iter().map(|(id, name)| (id, name.into())));
        }
        self.deliveries.names.get(&topic_id).cloned().ok_or(ClientError::refused(ErrorCode::UnknownTopicId))
    }

    /// Selects the leaders in turn, while no other fetch is outstanding.
    fn next_leader_of(&mut self, mut wanted: Wanted) -> Option<(i32, BTreeSet<PartitionId>)> {
        if self.deliveries.sessions.values().any(Session::is_fetching) {
            return None;
        }

        let next = wanted.keys().find(|leader| **leader > self.last_leader).or(wanted.keys().next());
        self.last_leader = *next?;
        wanted.remove_entry(&self.last_leader)
    }

    async fn connect(&mut self, leader: i32) -> Result<(), ClientError> {
        let is_busy = self.deliveries.sessions.get(&leader).is_some_and(Session::is_busy);
        if is_busy || self.connections.get(&leader).is_some_and(Connection::is_open) {
            return Ok(());
        }

        self.deliveries.restart(leader);
        let connection = self.cluster.connect_separately(leader, self.options.wait_max).await?;
        self.connections.insert(leader, connection);
        Ok(())
    }

    /// Sends the next request of each session: a fetch of its wanted partitions, or only its acknowledgements.
    fn send_requests(&mut self, wanted: &Wanted) {
        let none = BTreeSet::new();
        self.send_each(|leader, session, template| session.next(wanted.get(&leader).unwrap_or(&none), template));
    }

    fn send_each(&mut self, next: impl Fn(i32, &mut Session, &ShareFetchRequest) -> Option<SessionRequest>) {
        for (&leader, session) in &mut self.deliveries.sessions {
            // A session without a connection is closed and fetches nothing, so it has no request.
            if let Some(request) = next(leader, session, &self.template)
                && let Some(connection) = self.connections.get(&leader).cloned()
            {
                self.requests.spawn(async move { (leader, exchange(&connection, request).await) });
            }
        }
    }

    fn on_exchange(&mut self, (leader, response): Exchange) {
        if matches!(response, Err(ClientError::TimedOut { .. })) {
            // Otherwise the requests for the new leader could wait for the same broker.
            self.cluster.disconnect(leader);
            self.connections.remove(&leader);
        }
        if let Err(error) = self.deliveries.on_response(leader, response) {
            self.note_error(error);
        }
    }

    /// Keeps the more severe error for the caller. The leaders may have changed.
    fn note_error(&mut self, error: ClientError) {
        for topic in self.deliveries.names.values() {
            self.cluster.forget(topic);
        }
        if self.error.as_ref().is_none_or(is_temporary) {
            self.error = Some(error);
        }
    }

    /// Queues the acknowledgement of a record from the last poll. The next poll, commit or close sends it.
    pub fn acknowledge(&mut self, record: &ConsumerRecord, kind: AcknowledgeType) {
        self.deliveries.acknowledge(record, kind);
    }

    /// Sends the queued acknowledgements without waiting.
    /// A session with an outstanding request sends them in a later call.
    pub fn start_commit(&mut self) {
        self.send_requests(&Wanted::new());
    }

    /// Sends the queued acknowledgements, and waits until [`take_outcomes`](ShareConsumer::take_outcomes) has all
    /// results.
    pub async fn commit(&mut self) {
        self.start_commit();
        while self.deliveries.sessions.values().any(Session::is_acknowledging)
            && let Some(Ok(exchange)) = self.requests.join_next().await
        {
            self.on_exchange(exchange);
            self.start_commit();
        }
    }

    /// Returns the results of acknowledgements since the last call.
    /// Call it regularly: the consumer keeps the results until then.
    pub fn take_outcomes(&mut self) -> Vec<AcknowledgeOutcome> {
        self.deliveries.take_outcomes()
    }

    /// Sends the queued acknowledgements and closes the sessions, which releases all other records. Then leaves the
    /// group. Returns the remaining results of acknowledgements, and the result of leaving.
    pub async fn close(mut self) -> (Vec<AcknowledgeOutcome>, Result<(), ClientError>) {
        loop {
            self.send_each(|_, session, template| session.close(template));
            let Some(Ok(exchange)) = self.requests.join_next().await else { break };
            self.on_exchange(exchange);
        }
        (self.take_outcomes(), self.heartbeats.leave().await)
    }
}

fn fetch_template(options: &ConsumerOptions, share: &ShareOptions) -> ShareFetchRequest {
    let records_max = i32::try_from(options.poll_records_max).unwrap_or(i32::MAX);
    ShareFetchRequest {
        group_id: Some(share.group_id.clone()),
        member_id: Some(share.member_id.to_string()),
        max_wait_ms: millis(options.wait_max),
        min_bytes: 1,
        max_bytes: options.fetch_bytes_max,
        max_records: records_max,
        batch_size: records_max,
        share_acquire_mode: share.acquire_mode as i8,
        ..ShareFetchRequest::default()
    }
}

async fn exchange(connection: &Connection, request: SessionRequest) -> Result<SessionResponse, ClientError> {
    match request {
        SessionRequest::Fetch(request) => {
            let response = connection.call(&request).await?;
            connection.throttle(response.throttle_time_ms);
            Ok(SessionResponse::Fetch(response))
        }
        SessionRequest::Acknowledge(request) => connection.call(&request).await.map(SessionResponse::Acknowledge),
    }
}

#[cfg(test)]
mod tests;
