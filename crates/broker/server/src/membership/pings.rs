//! The shell of the [`FailureDetector`]: it sends and answers pings, probes suspects, and reports silent nodes to the
//! quorum and the controller.
//!
//! A ping waits for no disk and no commit, and the controller listener shares no budget with clients.
//! So a busy node is not silent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use controller::{FailureDetector, PING_INTERVAL_MS, uses_pings};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::ErrorCode;
use protocol::messages::{PingRequest, PingResponse};
use quorum::Leadership;
use tokio::time::{Instant, sleep_until};

use super::Membership;
use super::heartbeat_channel::next_leader;
use crate::node::Node;
use crate::node::broker_channel::NODE_CLIENT_ID;
use crate::node::connection_pool::{ConnectionPool, Destination};
use crate::node::outgoing::Route;

const INTERVAL: Duration = Duration::from_millis(PING_INTERVAL_MS);
/// After this time, a ping or a probe tries a new connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is canceled. It has no timer while the cluster uses no pings.
pub(crate) async fn run(node: Arc<Node>, membership: Arc<Membership>) {
    let mut published = node.published.clone();
    while published.wait_for(|published| uses_pings(&published.image)).await.is_ok() {
        node.health.has_pings.set(true);
        tokio::select! {
            biased;
            _ = published.wait_for(|published| !uses_pings(&published.image)) => {}
            () = run_rounds(&node, &membership) => {}
        }
        node.health.has_pings.set(false);
        node.quorum.set_silent_leader(None);
        *membership.failure_detector.lock() = FailureDetector::new(node.id);
    }
}

async fn run_rounds(node: &Node, membership: &Membership) {
    let pool = ConnectionPool::new(Route::Controller, 1).with_client_id(NODE_CLIENT_ID);
    let mut leader = Leadership::default();
    let mut next_round = Instant::now() + INTERVAL;
    let mut ping = FuturesUnordered::new();
    let mut probes = FuturesUnordered::new();
    let mut probing = BTreeSet::new();

    loop {
        let is_ping_due = tokio::select! {
            biased;
            next = next_leader(node, leader.clone()) => {
                let is_new = (next.epoch, next.leader_id) != (leader.epoch, leader.leader_id);
                if is_new && let Some(id) = next.leader_id {
                    membership.failure_detector.lock().follow(&node.quorum.image().image, id);
                }
                leader = next;
                ping.clear();
                true
            }
            Some(_) = ping.next() => false,
            Some(id) = probes.next() => {
                probing.remove(&id);
                continue;
            }
            () = sleep_until(next_round) => {
                next_round = Instant::now() + INTERVAL;
                membership.failure_detector.lock().next_round(&node.quorum.image().image);
                ping.is_empty()
            }
        };

        if is_ping_due {
            ping.push(send(node, membership, &pool, leader.clone()));
        }
        let probed = membership.failure_detector.lock().probed();
        probes.extend(probed.into_iter().filter(|id| probing.insert(*id)).map(|id| probe(node, membership, id)));
        report_silence(node, membership);
    }
}

/// Returns `None` unless another node has answered as the controller.
async fn send(node: &Node, membership: &Membership, pool: &ConnectionPool, leader: Leadership) -> Option<()> {
    let leader_id = leader.leader_id.filter(|id| *id != node.id)?;
    let lease = pool.lease(node, &Destination { epoch: leader.epoch.into(), address: leader.address? }).await.ok()?;
    let missed_brokers = membership.failure_detector.lock().missed();
    let request = PingRequest { sender: membership.incarnation.proof(), missed_brokers };
    let response = lease.call(&request, TIMEOUT).await.ok()?;
    let mut detector = membership.failure_detector.lock();
    detector.heard(leader_id);
    (response.error_code == 0).then(|| {
        detector.probe(&response.suspects);
        node.health.note_contact(node.host.clock.uptime_ms());
    })
}

async fn probe(node: &Node, membership: &Membership, broker_id: i32) -> i32 {
    if node.reaches_broker(broker_id, TIMEOUT).await {
        membership.failure_detector.lock().reached(broker_id);
    }
    broker_id
}

/// Answers the ping of a registered node. Fails with `NOT_CONTROLLER` unless this node leads the quorum.
pub(crate) fn answer(node: &Node, membership: &Membership, request: PingRequest) -> Result<PingResponse, ErrorCode> {
    let suspects = membership.failure_detector.lock().received(request.sender.node_id, &request.missed_brokers);
    if node.quorum.leadership().get().leader_id != Some(node.id) {
        return Err(ErrorCode::NotController);
    }
    let suspects = suspects.ok_or(ErrorCode::NotController)?;

    node.health.note_contact(node.host.clock.uptime_ms());
    if !request.missed_brokers.is_empty() {
        report_silence(node, membership);
    }
    Ok(PingResponse { error_code: 0, suspects })
}

fn report_silence(node: &Node, membership: &Membership) {
    let detector = membership.failure_detector.lock();
    node.quorum.set_silent_leader(detector.silent_controller(&node.config()));
    if !detector.silent_brokers(&node.quorum.image().image).is_empty() {
        membership.controller.sessions_changed.notify_one();
    }
}
