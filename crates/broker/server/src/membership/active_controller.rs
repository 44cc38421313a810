//! The shell of the active controller: it passes registrations, heartbeats, closed connections and the time to the
//! rules.

use std::sync::Arc;
use std::time::Duration;

use controller::{ActiveController, Arrival, Context, Decision, HeartbeatConnection};
use host::threads::Mutex;
use protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use quorum::{Address, Leadership, QuorumError};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{Membership, sleep_until, voters};
use crate::meters::LogLimiter;
use crate::node::{ChangeError, Node};

/// A timer that is later than this shows that the process was paused or overloaded.
const LATE_MS: i64 = 100;
/// The pause after a late timer or a failed tick. Meanwhile, the controller reads the heartbeats in its sockets.
const PAUSE: Duration = Duration::from_millis(250);

/// The state of the controller role.
pub(super) struct ControllerState {
    /// The rules, with the epoch of the quorum in which they are valid.
    active: Mutex<Option<(i32, ActiveController)>>,
    /// Signals that the next tick may be due earlier.
    pub(super) sessions_changed: Notify,
    refusals: LogLimiter,
}

impl Default for ControllerState {
    fn default() -> ControllerState {
        ControllerState {
            active: Mutex::new(None),
            sessions_changed: Notify::new(),
            refusals: LogLimiter::each_minute(),
        }
    }
}

/// Commits a decision of the rules. The first decision of an epoch creates the rules.
async fn commit<R: Send>(
    node: &Node,
    membership: &Membership,
    decide: impl FnOnce(&mut ActiveController, &Context<'_>, Arrival) -> Decision<R> + Send,
) -> Result<R, QuorumError> {
    let committed = node.commit(|context, next_offset| {
        let epoch = node.quorum.leader_epoch();
        let uptime_ms = node.host.clock.uptime_ms();
        let mut active = membership.controller.active.lock();
        active.take_if(|(known, _)| *known != epoch);
        let (_, controller) = active.get_or_insert_with(|| (epoch, activate(node, membership, context, uptime_ms)));
        decide(controller, context, Arrival { uptime_ms, next_offset })
    });
    Ok(committed.await?.reply)
}

fn activate(node: &Node, membership: &Membership, context: &Context<'_>, uptime_ms: i64) -> ActiveController {
    let mut controller = ActiveController::new(context, &node.cluster_id, uptime_ms);
    // The previous process of this node has ended, because this process holds the lock of the metadata log.
    if context.config.node.roles.broker && membership.incarnation.registration(context.image).is_none() {
        controller.broker_died(node.id);
    }
    controller
}

/// Answers BrokerRegistration.
pub(crate) async fn register(
    node: &Node,
    membership: &Membership,
    request: &BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let committed = commit(node, membership, |controller, context, arrival| {
        controller.detect_restart(context.image, request);
        controller.register_broker(context, request, node.quorum.kraft_version(), arrival)
    });
    let (response, refusal) = match committed.await {
        Ok(reply) => reply,
        Err(error) => return BrokerRegistrationResponse { error_code: error_code(error), ..Default::default() },
    };

    if let Some(refusal) = refusal
        && membership.controller.refusals.admit(node.host.clock.monotonic()).is_some()
    {
        tracing::warn!(
            broker = request.broker_id,
            reason = refusal.message_or_default(),
            "rejected the registration of a broker"
        );
    }
    response
}

/// Answers BrokerHeartbeat.
pub(crate) async fn heartbeat(
    node: &Node,
    membership: &Membership,
    request: &BrokerHeartbeatRequest,
    connection: HeartbeatConnection,
) -> BrokerHeartbeatResponse {
    let committed = commit(node, membership, |controller, context, arrival| {
        membership.failure_detector.lock().heard(request.broker_id);
        let decision = controller.heartbeat(context, request, connection, arrival);
        if !decision.records.is_empty() {
            membership.controller.sessions_changed.notify_one();
        }
        decision
    });
    committed
        .await
        .unwrap_or_else(|error| BrokerHeartbeatResponse { error_code: error_code(error), ..Default::default() })
}

/// Answers an AlterPartition that moves leaders.
pub(crate) async fn move_leaders(
    node: &Node,
    membership: &Membership,
    request: &AlterPartitionRequest,
) -> AlterPartitionResponse {
    let committed = commit(node, membership, |controller, context, arrival| {
        controller.move_leaders(context, request, arrival.uptime_ms)
    });
    committed
        .await
        .unwrap_or_else(|error| AlterPartitionResponse { error_code: error_code(error), ..Default::default() })
}

/// Returns the error code for a decision that the quorum did not commit.
pub(crate) fn error_code(error: QuorumError) -> i16 {
    ChangeError::from(error).code().code()
}

/// Reports that a connection of a controller listener has closed.
pub(crate) fn connection_closed(node: &Node, membership: &Membership, connection_id: u64) {
    let state = &membership.controller;
    if let Some((_, controller)) = &mut *state.active.lock() {
        controller.connection_closed(connection_id, node.host.clock.uptime_ms());
        state.sessions_changed.notify_one();
    }
}

/// Runs the ticks whenever this node is the active controller.
pub(crate) async fn run(node: Arc<Node>, membership: Arc<Membership>) {
    let mut leadership = node.quorum.leadership();
    let mut predecessor = None;
    loop {
        let current = leadership.get();
        let Leadership { leader_id, address, is_active, .. } = current.clone();
        predecessor = leader_id.filter(|id| *id != node.id).zip(address).or(predecessor);
        tokio::select! {
            biased;
            _ = leadership.wait_for(|next| *next != current) => {}
            () = lead(&node, &membership, predecessor.clone()), if is_active => {}
        }
    }
}

async fn lead(node: &Node, membership: &Membership, predecessor: Option<(i32, Address)>) {
    // The probe of a silent predecessor lasts until its timeout, and must not delay the ticks.
    let dead = tokio::select! {
        biased;
        dead = dead_broker(node, predecessor) => dead,
        () = run_ticks(node, membership, None) => None,
    };
    run_ticks(node, membership, dead).await;
}

async fn run_ticks(node: &Node, membership: &Membership, mut dead: Option<i32>) {
    loop {
        match tick(node, membership, dead.take()).await {
            Ok(due_ms) => wait_for_tick(node, membership, due_ms).await,
            Err(error) => {
                tracing::debug!(%error, "the controller cannot fence brokers or elect leaders");
                sleep(PAUSE).await;
            }
        }
    }
}

/// Returns the broker in the process of the previous leader, if this process has ended.
/// It had no connection to this controller.
async fn dead_broker(node: &Node, predecessor: Option<(i32, Address)>) -> Option<i32> {
    let (id, address) = predecessor?;
    node.quorum.image().image.cluster.broker(id).filter(|known| !known.fenced)?;
    voters::has_ended(node, &address).await.then_some(id)
}

/// Returns the uptime of the next tick.
async fn tick(node: &Node, membership: &Membership, dead: Option<i32>) -> Result<i64, QuorumError> {
    let committed = commit(node, membership, |controller, context, arrival| {
        let silent = membership.failure_detector.lock().silent_brokers(context.image);
        for id in dead.into_iter().chain(silent) {
            controller.broker_died(id);
        }
        let Decision { records, reply } = controller.tick(context, arrival.uptime_ms);
        Decision { records, reply: (reply, controller.next_tick_ms(context.image).max(arrival.uptime_ms)) }
    });

    let (fenced, due_ms) = committed.await?;
    if let Some(id) = fenced {
        tracing::warn!(
            broker = id,
            "fenced a broker, because its process has ended, is silent, or sends no heartbeats"
        );
    }
    Ok(due_ms)
}

async fn wait_for_tick(node: &Node, membership: &Membership, due_ms: i64) {
    tokio::select! {
        biased;
        () = membership.controller.sessions_changed.notified() => {}
        () = sleep_until(node, due_ms) => {}
    }
    if node.host.clock.uptime_ms().saturating_sub(due_ms) > LATE_MS {
        sleep(PAUSE).await;
    }
}
