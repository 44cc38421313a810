//! The background task of a group member. It sends the member's requests, and heartbeats while the caller is busy.
//! It uses its own connection: a join can take as long as a rebalance, and brokers handle the requests of a connection
//! in order.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::ErrorCode;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::exchange::{MemberRequest, MemberResponse, exchange};
use super::member::{BackgroundStep, Member, View};
use super::polled::PolledMember;
use crate::backoff::dice;
use crate::cluster::{Cluster, CoordinatorType};
use crate::connection::Connection;
use crate::consumer::GroupOptions;
use crate::consumer::subscription::counts;
use crate::error::ClientError;

/// The state that the caller and the task share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: GroupOptions,
    state: Mutex<State>,
    /// Notifies the caller about a response.
    response_received: Notify,
    /// Notifies the task about a change.
    changed: Notify,
}

#[derive(Debug)]
struct State {
    polled: PolledMember,
    coordinator: Option<Connection>,
    /// Whether a request is outstanding.
    has_outstanding: bool,
    /// When the task checks for due steps again. `None` if it waits for a change.
    next_check: Option<Instant>,
    topics: Vec<String>,
    regex: Option<String>,
}

impl State {
    /// Returns the member and the input for its decisions.
    fn with_view<'a>(&'a mut self, options: &'a GroupOptions) -> (&'a mut PolledMember, View<'a>) {
        let State { polled, topics, regex, .. } = self;
        (polled, View { options, topics, regex: regex.as_deref() })
    }
}

impl Shared {
    pub(super) fn new(options: GroupOptions, member: Box<dyn Member>) -> Shared {
        let state = State {
            polled: PolledMember::new(member),
            coordinator: None,
            has_outstanding: false,
            next_check: None,
            topics: Vec::new(),
            regex: None,
        };
        Shared { options, state: Mutex::new(state), response_received: Notify::new(), changed: Notify::new() }
    }

    /// Locks the state. Never await while holding the lock.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the member and wakes the task, because other steps may be due now.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut dyn Member) -> T) -> T {
        let changed = change(&mut *self.state().polled.member);
        self.changed.notify_one();
        changed
    }

    /// Reads from the member.
    pub(super) fn read<T>(&self, read: impl FnOnce(&dyn Member) -> T) -> T {
        read(&*self.state().polled.member)
    }

    /// Lets the member decide on a step, without waking the task.
    pub(super) fn decide<T>(&self, decide: impl FnOnce(&mut dyn Member, &View<'_>) -> T) -> T {
        let mut state = self.state();
        let (polled, view) = state.with_view(&self.options);
        decide(&mut *polled.member, &view)
    }

    /// Sets the subscription.
    pub(super) fn set_subscription(&self, topics: Vec<String>, regex: Option<String>) {
        let mut state = self.state();
        state.topics = topics;
        state.regex = regex;
    }

    /// Returns the error since the last call.
    pub(super) fn take_error(&self) -> Option<ClientError> {
        let failure = self.state().polled.take_error()?;
        self.changed.notify_one();
        Some(failure)
    }

    /// Returns after the next response.
    pub(super) async fn next_response(&self) {
        self.response_received.notified().await;
    }

    /// Returns the connection to the coordinator, if it is open.
    pub(super) fn coordinator(&self) -> Option<Connection> {
        self.state().coordinator.clone().filter(Connection::is_open)
    }

    pub(super) fn set_coordinator(&self, coordinator: Option<Connection>) {
        self.state().coordinator = coordinator;
    }

    /// Marks the caller as polling until the guard is dropped.
    pub(super) fn begin_poll(self: &Arc<Self>) -> PollGuard {
        self.state().polled.poll_started();
        PollGuard(self.clone())
    }

    fn background_step(&self) -> BackgroundStep {
        let mut state = self.state();
        let (polled, view) = state.with_view(&self.options);
        let next = polled.background_step(&view, Instant::now());
        state.next_check = if let BackgroundStep::Wait(until) = next { until } else { None };
        next
    }

    /// Marks the caller as busy. Wakes the task only if it would miss the end of the poll interval: polls are frequent.
    fn end_poll(&self, now: Instant) {
        let mut state = self.state();
        state.polled.poll_ended(now);
        let Some(poll_deadline) = now.checked_add(self.options.poll_interval_max) else { return };
        if state.next_check.is_none_or(|next_check| poll_deadline < next_check) {
            self.changed.notify_one();
        }
    }

    fn mark_outstanding(&self) {
        self.state().has_outstanding = true;
    }

    /// Passes a response or an error to the member.
    /// After most retriable errors, the next request searches for the coordinator again.
    fn on_response(&self, response: Result<MemberResponse, ClientError>, retry_at: Instant) {
        let mut state = self.state();
        state.has_outstanding = false;
        let is_gone =
            |error: &ClientError| error.is_retriable() && error.code() != Some(ErrorCode::CoordinatorLoadInProgress);
        if response.as_ref().is_err_and(is_gone) {
            state.coordinator = None;
        }

        state.polled.on_response(response, &self.options, Instant::now(), retry_at);
        self.response_received.notify_one();
    }

    fn fail(&self, error: ClientError) {
        self.state().polled.fail(error);
        self.response_received.notify_one();
    }

    /// Fails an outstanding request whose response will not arrive.
    fn abandon(&self) {
        if self.state().has_outstanding {
            // A new connection is necessary, because the broker may hold the old request until the rebalance ends.
            let lost = ClientError::refused(ErrorCode::CoordinatorNotAvailable);
            self.on_response(Err(lost), Instant::now());
        }
    }
}

/// Marks the caller as polling while it exists.
#[derive(Debug)]
pub(in crate::consumer) struct PollGuard(Arc<Shared>);

impl Drop for PollGuard {
    fn drop(&mut self) {
        self.0.end_poll(Instant::now());
    }
}

/// The background task. Dropping this stops it.
#[derive(Debug)]
pub(super) struct HeartbeatTask {
    task: JoinSet<()>,
    requests: mpsc::UnboundedSender<MemberRequest>,
}

impl HeartbeatTask {
    /// Creates a handle without a task.
    pub(super) fn new() -> HeartbeatTask {
        HeartbeatTask { task: JoinSet::new(), requests: mpsc::unbounded_channel().0 }
    }

    /// Starts the task if it is not running.
    pub(super) fn start(&mut self, shared: &Arc<Shared>, cluster: &Cluster) {
        while self.task.try_join_next().is_some() {}
        if !self.task.is_empty() {
            return;
        }

        shared.abandon();
        let (requests, queue) = mpsc::unbounded_channel();
        self.requests = requests;
        let task = HeartbeatLoop { shared: shared.clone(), queue, cluster: cluster.share_connections() };
        self.task.spawn(task.run());
    }

    /// Queues a request of the member for the coordinator.
    pub(super) fn request(&self, shared: &Shared, request: MemberRequest) {
        shared.mark_outstanding();
        // If the task has stopped, the next call of `start` fails this request.
        let _ = self.requests.send(request);
    }

    /// Stops the task. An outstanding request fails.
    pub(super) async fn stop(&mut self, shared: &Shared) {
        self.task.shutdown().await;
        shared.abandon();
    }
}

/// The state of the task.
struct HeartbeatLoop {
    shared: Arc<Shared>,
    queue: mpsc::UnboundedReceiver<MemberRequest>,
    cluster: Cluster,
}

impl HeartbeatLoop {
    async fn run(mut self) {
        loop {
            match self.shared.background_step() {
                BackgroundStep::Send(request) => self.request(request).await,
                BackgroundStep::CountPartitions(wanted) => self.count_partitions(&wanted).await,
                BackgroundStep::Leave(leave_request) => self.leave(leave_request).await,
                BackgroundStep::Wait(until) => {
                    if let Some(request) = self.wait(until).await {
                        self.request(request).await;
                    }
                }
            }
        }
    }

    /// Waits until a step is due, something changes, or the member has a request.
    async fn wait(&mut self, until: Option<Instant>) -> Option<MemberRequest> {
        let due = async {
            match until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(request) = self.queue.recv() => Some(request),
            () = self.shared.changed.notified() => None,
            () = due => None,
        }
    }

    async fn request(&mut self, request: MemberRequest) {
        self.shared.mark_outstanding();
        let response = self.exchange(request).await;
        self.shared.on_response(response, self.next_retry());
    }

    async fn exchange(&mut self, request: MemberRequest) -> Result<MemberResponse, ClientError> {
        let coordinator = self.coordinator().await?;
        exchange(&coordinator, request, self.shared.options.poll_interval_max).await
    }

    /// Returns the time for the next retry.
    fn next_retry(&self) -> Instant {
        Instant::now() + self.cluster.options().retry_backoff.pause(1, dice())
    }

    async fn coordinator(&mut self) -> Result<Connection, ClientError> {
        if let Some(connection) = self.shared.coordinator() {
            return Ok(connection);
        }

        let connection = connect_to_coordinator(&mut self.cluster, &self.shared.options.group_id).await?;
        self.shared.set_coordinator(Some(connection.clone()));
        Ok(connection)
    }

    async fn count_partitions(&mut self, wanted: &[String]) {
        match self.try_count_partitions(wanted).await {
            Ok(()) => self.shared.response_received.notify_one(),
            Err(error) if error.is_retriable() => sleep_until(self.next_retry()).await,
            Err(error) => self.shared.fail(error),
        }
    }

    async fn try_count_partitions(&mut self, wanted: &[String]) -> Result<(), ClientError> {
        // A single attempt, because heartbeats may be due before a retry. Missing topics have no partitions to assign.
        let metadata = self.cluster.metadata_until(Some(wanted), true, Instant::now()).await?;
        let counts = counts(&metadata.topics, |_| true)?;
        self.shared.change(|member| member.set_partition_counts(&counts))
    }

    async fn leave(&mut self, leave_request: Option<MemberRequest>) {
        tracing::warn!(
            "this member left the group {}: more than max.poll.interval.ms ({} ms) passed between two polls",
            self.shared.options.group_id,
            self.shared.options.poll_interval_max.as_millis()
        );

        let Some(leave_request) = leave_request else { return };
        if let Err(error) = self.exchange(leave_request).await {
            tracing::debug!(%error, "cannot tell the coordinator that this member leaves");
        }
    }
}

/// Opens a separate connection to the coordinator of a group.
pub(in crate::consumer) async fn connect_to_coordinator(
    cluster: &mut Cluster,
    group_id: &str,
) -> Result<Connection, ClientError> {
    let found = cluster.find_coordinator_once(CoordinatorType::Group, group_id).await?;
    cluster.connect_separately(found.node_id, Duration::ZERO).await
}
