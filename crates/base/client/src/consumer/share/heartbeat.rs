//! The background task that keeps a share consumer in its group while the caller is busy.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::PartitionId;
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::member::ShareMember;
use crate::backoff::dice;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::consumer::group::connect_to_coordinator;
use crate::error::{ClientError, check};

/// The caller's side of the task. Dropping it stops the task.
#[derive(Debug)]
pub(super) struct HeartbeatTask {
    task: JoinSet<Result<(), ClientError>>,
    stop: oneshot::Sender<()>,
    polled: watch::Sender<Instant>,
    assignment: watch::Receiver<BTreeSet<PartitionId>>,
    errors: mpsc::Receiver<ClientError>,
}

impl HeartbeatTask {
    /// Starts the task, which joins the group.
    pub(super) fn start(member: ShareMember, cluster: Cluster, poll_interval_max: Duration) -> HeartbeatTask {
        let (stop, stopped) = oneshot::channel();
        let (polled, last_poll) = watch::channel(Instant::now());
        let (assigned, assignment) = watch::channel(BTreeSet::new());
        let (failed, errors) = mpsc::channel(1);

        let mut heartbeats =
            HeartbeatLoop { member, cluster, coordinator: None, poll_interval_max, last_poll, assigned, failed };
        let mut task = JoinSet::new();
        task.spawn(async move {
            tokio::select! {
                () = heartbeats.run() => {}
                _ = stopped => {}
            }
            heartbeats.leave().await
        });
        HeartbeatTask { task, stop, polled, assignment, errors }
    }

    /// Restarts the time of `max.poll.interval.ms`.
    pub(super) fn note_poll(&self) {
        self.polled.send_replace(Instant::now());
    }

    /// Returns the assigned partitions.
    ///
    /// # Errors
    /// The coordinator has rejected a heartbeat with an error that is not retriable.
    pub(super) fn assignment(&mut self) -> Result<BTreeSet<PartitionId>, ClientError> {
        if let Ok(error) = self.errors.try_recv() {
            return Err(error);
        }
        Ok(self.assignment.borrow_and_update().clone())
    }

    /// Waits for an assignment that differs from the last returned one.
    pub(super) async fn changed(&mut self) {
        if self.assignment.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Leaves the group.
    pub(super) async fn leave(mut self) -> Result<(), ClientError> {
        drop(self.stop);
        self.task.join_next().await.and_then(Result::ok).unwrap_or(Ok(()))
    }
}

/// The state of the task.
struct HeartbeatLoop {
    member: ShareMember,
    cluster: Cluster,
    coordinator: Option<Connection>,
    poll_interval_max: Duration,
    last_poll: watch::Receiver<Instant>,
    assigned: watch::Sender<BTreeSet<PartitionId>>,
    failed: mpsc::Sender<ClientError>,
}

impl HeartbeatLoop {
    async fn run(&mut self) {
        loop {
            let pause = match self.heartbeat().await {
                Ok(pause) => pause,
                Err(error) => self.on_error(error).await,
            };
            self.publish_assignment();

            sleep(pause.min(self.time_to_poll())).await;
            if self.time_to_poll().is_zero() {
                self.leave_until_next_poll().await;
            }
        }
    }

    async fn heartbeat(&mut self) -> Result<Duration, ClientError> {
        let coordinator = self.coordinator().await?;
        let response = coordinator.call(&self.member.heartbeat()).await;
        self.member.on_response(response)
    }

    /// Passes an error that is not retriable to the caller. Returns the pause before the next heartbeat.
    async fn on_error(&mut self, error: ClientError) -> Duration {
        self.coordinator = None;
        if !error.is_retriable() && self.failed.send(error).await.is_ok() {
            // A retry is useful only after the caller has seen the error.
            let _ = self.failed.reserve().await;
        }
        self.cluster.options().retry_backoff.pause(1, dice())
    }

    fn publish_assignment(&self) {
        if *self.assigned.borrow() != self.member.assignment {
            self.assigned.send_replace(self.member.assignment.clone());
        }
    }

    /// Returns the rest of `max.poll.interval.ms`.
    fn time_to_poll(&mut self) -> Duration {
        self.poll_interval_max.saturating_sub(self.last_poll.borrow_and_update().elapsed())
    }

    async fn leave_until_next_poll(&mut self) {
        tracing::warn!(
            "this member left the group {}: more than max.poll.interval.ms ({} ms) passed between two polls",
            self.member.group_id(),
            self.poll_interval_max.as_millis()
        );

        if let Err(error) = self.leave().await {
            tracing::debug!(%error, "cannot tell the coordinator that this member leaves");
        }
        self.publish_assignment();
        let _ = self.last_poll.changed().await;
    }

    async fn leave(&mut self) -> Result<(), ClientError> {
        let Some(request) = self.member.leave() else { return Ok(()) };
        let response = self.send(&request).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    async fn send(&mut self, request: &ShareGroupHeartbeatRequest) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        self.coordinator().await?.call(request).await
    }

    async fn coordinator(&mut self) -> Result<Connection, ClientError> {
        if let Some(open) = self.coordinator.clone().filter(Connection::is_open) {
            return Ok(open);
        }
        let connection = connect_to_coordinator(&mut self.cluster, self.member.group_id()).await?;
        Ok(self.coordinator.insert(connection).clone())
    }
}
