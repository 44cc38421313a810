//! Sends the requests of this broker to the active controller.
//!
//! A request has a connection for itself, because a controller answers the requests of a connection in order.
//! Heartbeats do not use this channel: the controller watches their connection.

use std::future::pending;
use std::time::Duration;

use client::{ClientError, REPORT_CLIENT_ID, describe_quorum_request};
use controller::{Context, Decision};
use protocol::messages::{CommitTierRequest, CommitTierResponse, ConfirmErasureRequest};
use protocol::{ApiKey, ErrorCode, Request, Struct};
use quorum::{Leadership, QuorumError, VoterStatus};
use tokio::time::timeout;

use super::connection_pool::{ConnectionPool, Destination};
use super::outgoing::Route;
use super::{ChangeError, Node, Retry};

/// The limit for the connections of a pool.
const CONNECTIONS_MAX: usize = 4;
/// The pause before another attempt with the same controller.
const RETRY: Retry = Retry::after(Duration::from_millis(50));
/// The time for a client's request. Clients wait 30 seconds by default, and must receive the reason of a failure before
/// that.
const FORWARDED_TIMEOUT: Duration = Duration::from_secs(25);
/// The time for a request of the broker itself. Its sender tries again.
const OWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a response waits until this broker has applied the change.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(2);

/// The connections to the active controller. The requests in one pool cannot delay those in another.
pub(crate) struct ControllerChannel {
    in_sync_replicas: ConnectionPool,
    forwarded: ConnectionPool,
    /// The controller offers Yeoul's own APIs only to a special client id.
    private: ConnectionPool,
    others: ConnectionPool,
}

impl Default for ControllerChannel {
    fn default() -> ControllerChannel {
        let pool = || ConnectionPool::new(Route::Controller, CONNECTIONS_MAX);
        let private = pool().with_client_id(REPORT_CLIENT_ID);
        ControllerChannel { in_sync_replicas: pool(), forwarded: pool(), private, others: pool() }
    }
}

impl ControllerChannel {
    fn pool_and_timeout(&self, key: ApiKey) -> (&ConnectionPool, Duration) {
        match key {
            ApiKey::ALTER_PARTITION => (&self.in_sync_replicas, OWN_TIMEOUT),
            ApiKey::ENVELOPE | ApiKey::CREATE_TOPICS => (&self.forwarded, FORWARDED_TIMEOUT),
            _ if key.is_private() => (&self.private, OWN_TIMEOUT),
            _ => (&self.others, OWN_TIMEOUT),
        }
    }
}

fn leader_of(leadership: &Leadership) -> Option<Destination> {
    Some(Destination { epoch: leadership.epoch.into(), address: leadership.address.clone()? })
}

impl Node {
    /// Whether this node decides changes itself.
    pub(crate) fn is_active_controller(&self) -> bool {
        self.quorum.leadership().get().is_active
    }

    /// Whether this controller has started with an empty disk, and does not vote yet.
    pub(crate) fn is_recovering_controller(&self) -> bool {
        self.quorum.voter_status().get() == VoterStatus::Recovering
    }

    /// Whether this controller only copies the log, because it is not among the voters.
    /// Of several witnesses, only one needs a vote.
    pub(crate) fn is_observing_controller(&self) -> bool {
        let is_further_witness = self.is_witness() && self.quorum.image().image.cluster.witnesses().len() > 1;
        self.config().node.roles.controller
            && !is_further_witness
            && self.quorum.voter_status().get() == VoterStatus::Observer
    }

    /// Decides a request here if this node is the active controller, and otherwise [sends](Node::ask_controller) it.
    pub(crate) async fn change_or_ask<R: Request<Response: Send> + Sync>(
        &self,
        request: &R,
        decide: impl FnOnce(&mut Context<'_>) -> Decision<R::Response> + Send,
    ) -> Result<R::Response, ChangeError> {
        if self.is_active_controller() {
            return self.change(|context, _| decide(context)).await;
        }
        self.ask_controller(request).await
    }

    /// Reports that this node has finished erasures, or why it cannot.
    /// After an error, repeat the call: a repetition changes nothing.
    pub(crate) async fn confirm_erasure(&self, request: ConfirmErasureRequest) -> Result<(), ErrorCode> {
        let now_ms = self.host.clock.now_ms();
        let decided = self.change_or_ask(&request, |context| {
            controller::confirm_erasure(context.image, &request, controller::Requester::NODE, now_ms)
        });
        match ErrorCode::from(decided.await.map_err(|error| error.code())?.error_code) {
            ErrorCode::None => Ok(()),
            error => Err(error),
        }
    }

    /// Sends CommitTier with the id and the epoch of this broker. [`controller::commit_tier`] has the rules.
    ///
    /// This broker may apply the change after the response. After an error, the change may still be committed.
    pub(crate) async fn commit_tier(&self, request: CommitTierRequest) -> Result<(), ErrorCode> {
        let request = CommitTierRequest { broker_id: self.id, broker_epoch: self.epoch(), ..request };
        let decided = self.change_or_ask(&request, |context| self.decide_tier(context, &request));
        match ErrorCode::from(decided.await.map_err(|error| error.code())?.error_code) {
            ErrorCode::None => Ok(()),
            error => Err(error),
        }
    }

    /// Decides CommitTier on the active controller.
    pub(crate) fn decide_tier(
        &self,
        context: &mut Context<'_>,
        request: &CommitTierRequest,
    ) -> Decision<CommitTierResponse> {
        let own = controller::MetadataLog {
            end_offset: self.quorum.log().log_end_offset(),
            epoch: self.quorum.leader_epoch(),
            last_batch_ms: request.newest_backup.as_ref().and_then(|backup| self.last_batch_ms(backup.end_offset)),
        };
        controller::commit_tier(context, request, own)
    }

    /// Returns the timestamp of the metadata batch before an offset, if this node can read it. Blocks on disk I/O.
    pub(crate) fn last_batch_ms(&self, end_offset: i64) -> Option<i64> {
        let batch = super::long_work::run_blocking(|| self.quorum.log().batch_with_epoch(end_offset.max(1) - 1));
        batch.ok()?.filter(|it| it.base_offset < end_offset).map(|it| it.max_timestamp)
    }

    /// Sends a request to the controller listener of the active controller.
    /// This broker may apply the change after the response.
    ///
    /// Repeats the request after NOT_CONTROLLER, a lost connection or an election, until a timeout. Sends
    /// AlterPartition at most once, because a rejected repetition would hide the success of the first request. After
    /// any error, the change may still be committed.
    pub(crate) async fn ask_controller<R: Request>(&self, request: &R) -> Result<R::Response, ChangeError> {
        let (pool, time_max) = self.controller_channel.pool_and_timeout(R::API_KEY);
        let failure = "the metadata quorum has no leader; check that a majority of the controllers runs".to_owned();
        let mut exchange = Exchange { node: self, pool, is_sent: false, failure };
        let mut stopping = self.stopping.clone();
        let response = tokio::select! {
            biased;
            response = timeout(time_max, exchange.run(request)) => response.ok().flatten(),
            _ = stopping.wait_for(|stopping| *stopping) => return Err(ChangeError::Stopping),
            error = self.quorum.ended() => return Err(error.into()),
        };
        response.ok_or(ChangeError::Unanswered(exchange.failure))
    }

    /// Waits until this broker has applied all changes that were committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), ChangeError> {
        let offset = self.committed_offset().await?;
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            applied = self.await_published(offset) => applied,
            _ = stopping.wait_for(|stopping| *stopping) => Err(ChangeError::Stopping),
        }
    }

    /// Returns whether [`catch_up`](Node::catch_up) succeeds in time.
    pub(crate) async fn catches_up(&self, time_limit: Duration) -> bool {
        matches!(timeout(time_limit, Box::pin(self.catch_up())).await, Ok(Ok(())))
    }

    /// The only voter needs no connection to itself, and its address in the settings can be wrong.
    async fn committed_offset(&self) -> Result<i64, ChangeError> {
        if self.quorum.is_only_voter() && self.is_active_controller() {
            return Ok(self.quorum.image().offset);
        }
        let response = self.ask_controller(&describe_quorum_request()).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let described = partitions.find(|partition| partition.error_code == 0 && partition.high_watermark >= 0);
        Ok(described.ok_or(QuorumError::NotController)?.high_watermark)
    }

    /// Returns a response of the active controller when this broker has applied its change, or after
    /// [`APPLY_WAIT_MAX`].
    pub(crate) async fn applied<R: Struct>(&self, response: R) -> R {
        if may_be_unapplied(&response) {
            // The change is committed, so the response is correct also if this wait fails.
            self.catches_up(APPLY_WAIT_MAX).await;
        }
        response
    }

    /// Waits until this node knows a leader other than `previous`.
    async fn next_leader(&self, previous: Option<&Destination>) -> Destination {
        let other = |leadership: &Leadership| leader_of(leadership).filter(|leader| Some(leader) != previous);
        let found = self.quorum.leadership().wait_for(|leadership| other(leadership).is_some()).await;
        match found.ok().as_ref().and_then(other) {
            Some(leader) => leader,
            None => pending().await,
        }
    }
}

/// The attempts to send one request.
struct Exchange<'a> {
    node: &'a Node,
    pool: &'a ConnectionPool,
    /// Whether a controller may have received the request.
    is_sent: bool,
    /// The reason why there is no response so far.
    failure: String,
}

impl Exchange<'_> {
    async fn run<R: Request>(&mut self, request: &R) -> Option<R::Response> {
        let node = self.node;
        while !(self.is_sent && R::API_KEY == ApiKey::ALTER_PARTITION) {
            let leader = node.next_leader(None).await;
            self.failure = format!("the controller at {} did not respond in time", leader.address);
            self.failure = tokio::select! {
                biased;
                attempt = self.attempt(&leader, request) => match attempt {
                    Ok(response) if !has_error(&response, ErrorCode::NotController) => return Some(response),
                    Ok(_) => format!("{} responds: {}", leader.address, QuorumError::NotController),
                    Err(error) => error.to_string(),
                },
                // A paused or unreachable leader does not close its connections.
                _ = node.next_leader(Some(&leader)) => "the metadata quorum has a new leader".to_owned(),
            };
            tracing::debug!(api = %R::API_KEY, reason = self.failure, "a request to the active controller failed");
            let _ = timeout(RETRY.pause(), node.next_leader(Some(&leader))).await;
        }
        None
    }

    async fn attempt<R: Request>(&mut self, leader: &Destination, request: &R) -> Result<R::Response, ClientError> {
        let lease = self.pool.lease(self.node, leader).await?;
        self.is_sent = true;
        lease.call(request, FORWARDED_TIMEOUT).await
    }
}

/// Whether the response reports a change, or a topic that another client may have created a moment ago.
fn may_be_unapplied(response: &impl Struct) -> bool {
    [ErrorCode::None, ErrorCode::TopicAlreadyExists].into_iter().any(|code| has_error(response, code))
}

/// Whether any part of a response has this error code.
pub(crate) fn has_error(response: &impl Struct, error: ErrorCode) -> bool {
    let mut is_found = false;
    response.visit_errors(&mut |code| is_found |= code == error.code());
    is_found
}
