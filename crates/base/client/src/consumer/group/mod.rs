//! Membership of a consumer in a group. This side executes the steps that need the caller, such as assigning
//! partitions. A background task does the rest, even while the caller is busy.

mod classic;
mod commit;
pub(crate) mod committed;
mod consumer;
mod embedded;
mod exchange;
mod heartbeat;
mod member;
mod polled;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::{ErrorCode, TopicPartition};
use tokio::time::{Instant, timeout};

use super::subscription::{Subscription, Topics};
use super::{GroupOptions, GroupProtocol};
use crate::backoff::dice;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::ClientError;
use classic::ClassicMember;
use commit::TopicIds;
pub(crate) use commit::{COMMIT_BY_NAME_MAX, commit_topics};
use consumer::ConsumerMember;
pub(crate) use embedded::assigned_partitions;
use exchange::{MemberResponse, exchange};
use heartbeat::{HeartbeatTask, Shared};
pub(super) use heartbeat::{PollGuard, connect_to_coordinator};
use member::{Identity, Member, PollStep, TopicNames};

/// Since this version of ConsumerGroupHeartbeat, the coordinator evaluates topic expressions.
const REGEX_FROM: i16 = 1;

/// A change to the assignment of a member.
#[derive(Debug)]
pub(super) enum Change {
    /// The partitions with their committed offsets.
    Assigned(Vec<(TopicPartition, Option<i64>)>),
    Revoked(Vec<TopicPartition>),
}

/// The group membership of a consumer.
#[derive(Debug)]
pub(super) struct Membership {
    /// The state that the background task shares.
    shared: Arc<Shared>,
    heartbeat: HeartbeatTask,
    subscription: Subscription,
    /// Whether the coordinator evaluates expressions, as far as known.
    may_send_regex: bool,
    names: TopicNames,
    /// The time of the next attempt after an error.
    retry_at: Instant,
    /// Number of consecutive failures.
    failures: u32,
    /// No step is due before this time. `None` means that only a response or a change makes one due.
    next_step_at: Option<Instant>,
    commit_due: Instant,
    committed: BTreeMap<TopicPartition, i64>,
    changes: Vec<Change>,
}

impl Membership {
    pub(super) fn new(options: GroupOptions, topics: Topics, creates_topics: bool) -> Membership {
        let now = Instant::now();
        let member: Box<dyn Member> = match &options.protocol {
            GroupProtocol::Classic => Box::new(ClassicMember::new(now)),
            GroupProtocol::Consumer { member_id, remote_assignor } => {
                Box::new(ConsumerMember::new(*member_id, remote_assignor.clone(), now))
            }
        };
        Membership {
            subscription: Subscription::new(topics, creates_topics),
            may_send_regex: matches!(options.protocol, GroupProtocol::Consumer { .. }),
            shared: Arc::new(Shared::new(options, member)),
            heartbeat: HeartbeatTask::new(),
            names: TopicNames::new(),
            retry_at: now,
            failures: 0,
            next_step_at: Some(now),
            commit_due: now,
            committed: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    /// Tells the group that the caller is polling, until the guard is dropped.
    pub(super) fn begin_poll(&self) -> PollGuard {
        self.shared.begin_poll()
    }

    pub(super) fn commits_automatically(&self) -> bool {
        self.shared.options.auto_commit_interval.is_some()
    }

    /// Returns the assignment changes since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// Executes all due steps: commits, updates the subscription, and continues a rebalance.
    /// Cancelling it is safe: the next call continues.
    pub(super) async fn run_due_steps(
        &mut self,
        cluster: &mut Cluster,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        self.take_error()?;
        if Instant::now() < self.retry_at {
            return Ok(());
        }

        match self.execute_steps(cluster, offsets).await {
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "not part of the group yet");
                cluster.warn(&error);
                self.shared.set_coordinator(None);
                self.failures = self.failures.saturating_add(1);
                self.retry_at = Instant::now() + cluster.options().retry_backoff.pause(self.failures, dice());
                Ok(())
            }
            done => {
                self.failures = 0;
                done
            }
        }
    }

    async fn execute_steps(
        &mut self,
        cluster: &mut Cluster,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        self.commit_if_due(cluster, offsets).await?;
        self.refresh_topics(cluster).await?;

        loop {
            let coordinator = self.coordinator(cluster).await?;
            self.heartbeat.start(&self.shared, cluster);
            self.take_error()?;

            let regex = if self.may_send_regex { self.subscription.expression() } else { None };
            self.shared.set_subscription(self.subscription.names(), regex.map(str::to_owned));

            let step = self.shared.decide(|member, view| member.next_step(view, &self.names, Instant::now()))?;
            match step {
                PollStep::Wait(until) => {
                    self.next_step_at = until;
                    return Ok(());
                }
                PollStep::Send(request) => self.heartbeat.request(&self.shared, request),
                step => self.execute(step, cluster, &coordinator, offsets).await?,
            }
        }
    }

    async fn execute(
        &mut self,
        step: PollStep,
        cluster: &mut Cluster,
        coordinator: &Connection,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        match step {
            PollStep::LookUpNames(ids) => self.names.extend(cluster.topic_names(&ids).await?),
            PollStep::Revoke(partitions) => self.revoke(cluster, partitions, offsets).await,
            PollStep::DropLost(partitions) => self.revoke_partitions(partitions),
            PollStep::Assign(partitions) => self.assign(coordinator, partitions).await?,
            PollStep::Wait(_) | PollStep::Send(_) => {}
        }
        Ok(())
    }

    /// Requests the partition counts of the subscribed topics, unless the coordinator evaluates the expression itself.
    async fn refresh_topics(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if self.may_send_regex && self.subscription.expression().is_some() {
            return Ok(());
        }
        if self.subscription.refresh(cluster).await?.is_some() {
            // Members other than the leader rejoin too. The coordinator decides whether to rebalance.
            self.shared.change(|member| member.on_subscription_change());
        }
        Ok(())
    }

    async fn coordinator(&mut self, cluster: &mut Cluster) -> Result<Connection, ClientError> {
        if let Some(connection) = self.shared.coordinator() {
            return Ok(connection);
        }

        let connection = connect_to_coordinator(cluster, &self.shared.options.group_id).await?;
        let version = connection.version::<ConsumerGroupHeartbeatRequest>(i16::MAX);
        self.may_send_regex &= version.is_ok_and(|version| version >= REGEX_FROM);
        self.shared.set_coordinator(Some(connection.clone()));
        Ok(connection)
    }

    /// Returns an error of the background task, once.
    fn take_error(&self) -> Result<(), ClientError> {
        self.shared.take_error().map_or(Ok(()), Err)
    }

    async fn revoke(
        &mut self,
        cluster: &mut Cluster,
        partitions: Vec<TopicPartition>,
        offsets: &[(TopicPartition, i64)],
    ) {
        if self.commits_automatically() {
            // The last chance to commit before other members get the partitions.
            // If the commit is late, those members read some records again.
            let last: Vec<_> = offsets.iter().filter(|(tp, _)| partitions.contains(tp)).cloned().collect();
            if let Err(error) = self.commit_once(cluster, &last).await {
                tracing::debug!(%error, "cannot commit the offsets of revoked partitions");
            }
        }
        self.revoke_partitions(partitions);
    }

    fn revoke_partitions(&mut self, partitions: Vec<TopicPartition>) {
        self.shared.change(|member| member.on_revoked());
        self.committed.retain(|tp, _| !partitions.contains(tp));
        self.changes.push(Change::Revoked(partitions));
    }

    async fn assign(&mut self, coordinator: &Connection, partitions: Vec<TopicPartition>) -> Result<(), ClientError> {
        let group = &self.shared.options.group_id;
        // The group may have removed this member in the meantime.
        let Some(identity) = self.identity() else { return Ok(()) };
        let fetched = committed::fetch_as(coordinator, group, identity, &partitions, &self.names).await;
        let committed = match fetched {
            Ok(committed) => committed,
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) => return self.shared.change(|member| member.on_error(error)),
        };

        if !self.shared.change(|member| member.on_assigned()) {
            return Ok(());
        }

        let offset = |tp: &TopicPartition| committed.get(tp).map(|committed| committed.offset);
        let assigned: Vec<_> = partitions.into_iter().map(|tp| (tp.clone(), offset(&tp))).collect();
        let known = assigned.iter().filter_map(|(tp, offset)| Some((tp.clone(), (*offset)?)));
        self.committed.extend(known);
        self.commit_due = Instant::now() + self.shared.options.auto_commit_interval.unwrap_or_default();
        self.changes.push(Change::Assigned(assigned));
        Ok(())
    }

    fn identity(&self) -> Option<Identity> {
        self.shared.read(|member| member.identity())
    }

    async fn commit_if_due(
        &mut self,
        cluster: &mut Cluster,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        let Some(interval) = self.shared.options.auto_commit_interval else { return Ok(()) };
        if Instant::now() < self.commit_due || !self.shared.read(|member| member.is_stable()) {
            return Ok(());
        }

        self.commit_due = Instant::now() + interval;
        match self.commit_once(cluster, offsets).await {
            // The member left the group a moment ago.
            Err(ClientError::NotMember) => Ok(()),
            Err(error) if !error.is_retriable() => self.shared.change(|member| member.on_error(error)),
            done => done,
        }
    }

    /// Commits the offsets that have changed. Retries after retriable errors.
    pub(super) async fn commit(
        &mut self,
        cluster: &mut Cluster,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        let deadline = Instant::now() + cluster.options().retry_for;
        loop {
            match self.commit_once(cluster, offsets).await {
                Err(error) if error.code() == Some(ErrorCode::StaleMemberEpoch) => {
                    self.shared.change(|member| member.on_error(error))?;
                    self.send_heartbeat(cluster).await?;
                }
                Err(error) if error.is_retriable() && cluster.pause(deadline).await => {
                    self.shared.set_coordinator(None);
                }
                done => return done,
            }
            if deadline <= Instant::now() {
                return Err(ClientError::refused(ErrorCode::StaleMemberEpoch));
            }
        }
    }

    async fn commit_once(
        &mut self,
        cluster: &mut Cluster,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<(), ClientError> {
        let is_new = |(tp, offset): &&(TopicPartition, i64)| self.committed.get(tp) != Some(offset);
        let changed: Vec<(TopicPartition, i64)> = offsets.iter().filter(is_new).cloned().collect();
        if changed.is_empty() {
            return Ok(());
        }

        let identity = self.identity().ok_or(ClientError::NotMember)?;
        let coordinator = self.coordinator(cluster).await?;
        let ids: TopicIds<'_> = self.names.iter().map(|(id, name)| (name.as_str(), *id)).collect();
        commit::commit(&coordinator, &self.shared.options, identity, &changed, &ids).await?;
        self.committed.extend(changed);
        Ok(())
    }

    /// Sends a heartbeat to get the current member epoch.
    async fn send_heartbeat(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.run_due_steps(cluster, &[]).await?;
        self.wait(cluster.options().request_timeout).await;
        self.take_error()
    }

    /// Stops the background task, so that only this side sends requests.
    pub(super) async fn stop_task(&mut self) {
        self.heartbeat.stop(&self.shared).await;
    }

    pub(super) async fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.stop_task().await;
        let leave_request = self.shared.read(|member| member.leave_request(&self.shared.options));
        let Some(leave_request) = leave_request else { return Ok(()) };

        let coordinator = self.coordinator(cluster).await?;
        let code = match exchange(&coordinator, leave_request, Duration::ZERO).await? {
            MemberResponse::Leave(left) => ErrorCode::from(left.error_code),
            MemberResponse::ConsumerHeartbeat(left) => ErrorCode::from(left.error_code),
            _ => ErrorCode::None,
        };
        match code {
            ErrorCode::None | ErrorCode::UnknownMemberId => Ok(()),
            code => Err(ClientError::refused(code)),
        }
    }

    fn time_to_next_step(&self, now: Instant) -> Duration {
        let until = self.next_step_at.map_or(Duration::MAX, |until| until.saturating_duration_since(now));
        until.max(self.retry_at.saturating_duration_since(now)).max(Duration::from_millis(1))
    }

    /// Waits until a step is due, at most this long.
    pub(super) async fn wait(&mut self, at_most: Duration) {
        let within = at_most.min(self.time_to_next_step(Instant::now()));
        // A timeout is not an error.
        let _ = timeout(within, self.shared.next_response()).await;
    }
}
