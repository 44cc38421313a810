//! Checks whether the other controllers run. The results shorten waits and explain them; the safety of the quorum does
//! not depend on them.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, ClientOptions, Connection};
use futures::future::join_all;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use quorum::{Address, OtherVoters, VoterStatus};
use storage::LogDir;
use tokio::time::{sleep, timeout};

use crate::meters::LogLimiter;
use crate::node::outgoing::Route;
use crate::node::{LastSuccess, Node};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval of the checks while this node stops.
const STOP_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a stopping node waits for controllers that accept no connection. It outlasts a lost packet.
const UNREACHABLE_MS_MAX: i64 = 1_200;
/// The time before the first report that this node waits for the quorum.
const FIRST_REPORT: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The time in which a new controller can join the voters without a warning.
const OBSERVER_QUIET: Duration = Duration::from_secs(10);
const OBSERVER_WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// The interval at which a node stores the high watermark of the metadata log.
const STORE_INTERVAL: Duration = Duration::from_secs(5);
const LOST_QUORUM_HINT: &str = ". A controller that has lost its metadata log does not vote. If half or more of them have lost it for good, \
     see `yeoul storage recover-quorum --help`";
const TAKEOVER_HINT: &str = "start the other node. If that is impossible, switch its machine off, and restart this node with \
     `yeoul server FILE --take-over`. If the other machine has taken over, this node is outdated and must never do that. \
     See docs/how-to/operate/two-brokers.md#continue-on-one-of-two-machines";
/// The interval at which one of two voters checks the other, unless it is the active controller.
const ALONE_INTERVAL: Duration = Duration::from_secs(4);
/// The endpoint type of controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;

pub(super) fn probe_options(node: &Node) -> ClientOptions {
    node.client_options(Route::Controller, node.id.to_string(), PROBE_TIMEOUT)
}

/// The result of an attempt to connect to a controller.
#[derive(PartialEq)]
enum Probe {
    Reached,
    Unreachable,
    Ended,
}

async fn probe(node: &Node, address: &Address) -> Probe {
    let options = probe_options(node);
    let is_plaintext = options.security.is_plaintext();
    match Connection::open(&address.to_string(), options).await {
        Err(error) if shows_end(&error, is_plaintext) => Probe::Ended,
        Err(ClientError::Connect { .. }) => Probe::Unreachable,
        _ => Probe::Reached,
    }
}

/// Whether no process serves a controller's address.
pub(super) async fn has_ended(node: &Node, address: &Address) -> bool {
    probe(node, address).await == Probe::Ended
}

/// Whether a process may serve a controller's address.
/// A paused or starting process accepts connections, but does not respond.
pub(crate) async fn may_run(address: &Address, options: ClientOptions) -> bool {
    let address = address.to_string();
    let is_plaintext = options.security.is_plaintext();
    let accepts = matches!(timeout(options.connect_timeout, options.sockets.connect(&address)).await, Ok(Ok(_)));
    accepts && !Connection::open(&address, options).await.is_err_and(|error| shows_end(&error, is_plaintext))
}

/// Silence is no evidence. A proxy without a process behind it accepts the connection and then closes it. A running
/// node does the same after a failed handshake or login, so on a secured listener only a refusal is evidence.
fn shows_end(error: &ClientError, is_plaintext: bool) -> bool {
    match error {
        ClientError::Connect { source, .. } => source.kind() == ErrorKind::ConnectionRefused,
        error => is_plaintext && matches!(error, ClientError::Disconnected(_)),
    }
}

/// Waits until so many controllers have ended that the others cannot commit a change.
pub(crate) async fn majority_ended(node: &Node) {
    loop {
        sleep(STOP_INTERVAL).await;
        let voters = node.quorum.other_voters().await.unwrap_or_default();
        let ended = join_all(voters.nodes.iter().map(|(_, address)| has_ended(node, address))).await;
        if ended.into_iter().filter(|has_ended| *has_ended).count() > voters.failures_max {
            return;
        }
    }
}

/// Like [`majority_ended`], but also counts controllers that stay unreachable, as stopped containers do.
/// Only for a node that stops: these controllers may still run.
pub(crate) async fn majority_unreachable(node: &Node) {
    let mut majority = Majority { reached_ms: node.host.clock.uptime_ms() };
    loop {
        sleep(STOP_INTERVAL).await;
        let voters = node.quorum.other_voters().await.unwrap_or_default();
        let probes = join_all(voters.nodes.iter().map(|(_, address)| probe(node, address))).await;
        if majority.is_lost_after(
            &probes,
            voters.failures_max,
            node.health.heartbeat.get(),
            node.host.clock.uptime_ms(),
        ) {
            return;
        }
    }
}

/// The last contact of a stopping node with a majority of the controllers.
struct Majority {
    reached_ms: i64,
}

impl Majority {
    /// Notes a round of probes, and the time of the last successful heartbeat.
    fn is_lost_after(&mut self, probes: &[Probe], failures_max: usize, heartbeat_ms: i64, uptime_ms: i64) -> bool {
        if probes.iter().filter(|probe| **probe != Probe::Reached).count() <= failures_max {
            self.reached_ms = uptime_ms;
        }
        // Slow DNS or TLS fails each probe, although the open connections work.
        self.reached_ms = self.reached_ms.max(heartbeat_ms);
        let ended = probes.iter().filter(|probe| **probe == Probe::Ended).count();
        ended > failures_max || uptime_ms - self.reached_ms >= UNREACHABLE_MS_MAX
    }
}

/// Logs periodically for which controllers this node waits. Returns only with a reason why the wait cannot end.
pub(crate) async fn explain_wait(node: &Node, on_wait: Option<fn(&str)>) -> String {
    sleep(FIRST_REPORT).await;
    // An ordinary election ends before the second report.
    let mut hint = "";
    loop {
        let voters = node.quorum.other_voters().await.unwrap_or_default();
        let cluster_ids =
            join_all(voters.nodes.iter().map(|(_, address)| cluster_id_at(address, probe_options(node)))).await;
        let status = match diagnose(&node.cluster_id, &voters, &cluster_ids) {
            Ok(status) => status + hint,
            Err(reason) => return reason,
        };
        hint = LOST_QUORUM_HINT;
        tracing::info!("{status}");
        if let Some(report) = on_wait {
            report(&status);
        }
        sleep(REPORT_INTERVAL).await;
    }
}

/// Warns periodically while this controller does not vote, because its operator may rely on its vote.
pub(crate) async fn warn_while_not_voting(node: Arc<Node>) {
    let _ = node.quorum.caught_up().await;
    let mut status = node.quorum.voter_status();
    let votes = |status: &VoterStatus| matches!(status, VoterStatus::OnlyVoter | VoterStatus::Voter);
    while status.wait_for(|status| !votes(status)).await.is_ok() {
        let mut pause = OBSERVER_QUIET;
        while timeout(pause, status.wait_for(votes)).await.is_err() {
            pause = OBSERVER_WARNING_INTERVAL;
            let hint = match status.get() {
                // A further witness must not vote.
                VoterStatus::Observer if !node.is_observing_controller() => continue,
                VoterStatus::Recovering => {
                    "it started with an empty metadata log, and must reach a majority of the other voters. Start them, and check their addresses"
                }
                _ => {
                    "add it with `yeoul metadata-quorum add-controller`, and pass its settings file as --command-config. If it replaces a failed controller or returns after a takeover, restart it with --replace"
                }
            };
            tracing::warn!(
                hint,
                "this controller is only an observer: it does not vote, and cannot take over from a failed controller"
            );
        }
    }
}

/// Names the takeover while the other of exactly two voters does not respond.
pub(crate) async fn warn_while_alone(node: Arc<Node>) {
    let mut leadership = node.quorum.leadership();
    let warnings = LogLimiter::each_minute();
    while leadership.wait_for(|leadership| !leadership.is_active).await.is_ok() {
        sleep(ALONE_INTERVAL).await;
        let voters = node.quorum.other_voters().await.unwrap_or_default();
        if let [other @ (_, address)] = &voters.nodes[..]
            && node.quorum.voter_status().get() == VoterStatus::Voter
            && !voters.are_all_needed
            && cluster_at(address, probe_options(&node)).await.is_none()
            && warnings.admit(node.host.clock.monotonic()).is_some()
        {
            tracing::warn!(hint = TAKEOVER_HINT, "a quorum of two voters needs both, but {}", describe(other, None));
        }
    }
}

/// Stores the high watermark of the metadata log, so that this node notices a leader without these records even after a
/// crash.
pub(crate) async fn store_high_watermark(node: Arc<Node>, dir: Arc<LogDir>, success: LastSuccess) {
    let mut published = node.published.clone();
    while published.changed().await.is_ok() {
        sleep(STORE_INTERVAL).await;
        if !node.quorum.is_only_voter() {
            let dir = Arc::clone(&dir);
            // An older offset is valid too, and the directory reports a failed disk itself.
            let stored = tasks::spawn_blocking(move || dir.store_high_watermarks()).await;
            success.record_if(matches!(stored, Ok(Ok(()))));
        }
    }
}

/// Returns the id of each voter, and whether it accepts a connection. Empty if this node does not know the voters.
pub(crate) async fn probe_all(node: &Node) -> Vec<(i32, bool)> {
    let Ok(Ok(others)) = timeout(PROBE_TIMEOUT, node.quorum.other_voters()).await else { return Vec::new() };
    let probe = async |(id, address): &(Option<i32>, Address)| {
        Some(((*id)?, Connection::open(&address.to_string(), probe_options(node)).await.is_ok()))
    };
    let is_voter = node.config().node.roles.controller && node.quorum.voter_status().get() != VoterStatus::Observer;
    let others = join_all(others.nodes.iter().map(probe)).await.into_iter().flatten();
    let mut voters: Vec<_> = others.chain(is_voter.then_some((node.id, true))).collect();
    voters.sort_unstable();
    voters
}

/// Returns the cluster id of a controller that responds.
pub(crate) async fn cluster_id_at(address: &Address, options: ClientOptions) -> Option<String> {
    cluster_at(address, options).await.map(|cluster| cluster.cluster_id)
}

/// Returns the cluster as a controller sees it, if the controller responds.
pub(crate) async fn cluster_at(address: &Address, options: ClientOptions) -> Option<DescribeClusterResponse> {
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    let response = Connection::open(&address.to_string(), options).await.ok()?.call(&request).await.ok()?;
    (response.error_code == 0).then_some(response)
}

/// Describes the wait. Fails if too many controllers belong to other clusters.
fn diagnose(own_id: &str, voters: &OtherVoters, cluster_ids: &[Option<String>]) -> Result<String, String> {
    let missing = voters.nodes.iter().zip(cluster_ids).filter(|(_, id)| id.as_deref() != Some(own_id));
    let missing = missing.map(|(node, id)| describe(node, id.as_deref())).collect::<Vec<_>>().join(", ");
    if cluster_ids.iter().flatten().filter(|id| *id != own_id).count() > voters.failures_max {
        return Err(format!(
            "the log directories of this node belong to cluster {own_id}, but {missing}. Check the addresses of the controllers, and \
             format all nodes with the same --cluster-id"
        ));
    }

    if missing.is_empty() {
        return Ok("waiting for the controllers to elect a leader, and for its metadata".to_owned());
    }
    if voters.are_all_needed {
        return Ok(format!(
            "waiting for all controllers, because the metadata log of this node is empty: {missing}. Only in a new cluster, \
             --allow-missing-voters starts without them"
        ));
    }
    Ok(format!("waiting for a majority of the controllers: {missing}"))
}

fn describe((id, address): &(Option<i32>, Address), cluster_id: Option<&str>) -> String {
    let name = id.map_or_else(|| "the controller".to_owned(), |id| format!("node {id}"));
    match cluster_id {
        Some(other) => format!("{name} at {address} belongs to cluster {other}"),
        None => format!("{name} at {address} does not respond"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diagnosis(cluster_ids: [Option<&str>; 2]) -> Result<String, String> {
        let nodes = [2, 3].map(|id| (Some(id), Address { host: format!("host{id}"), port: 9093 })).into();
        diagnose(
            "ours",
            &OtherVoters { nodes, failures_max: 1, majority: Some(2), are_all_needed: false },
            &cluster_ids.map(|id| id.map(str::to_owned)),
        )
    }

    #[test]
    fn a_failed_login_is_no_evidence_of_death() {
        let (address, mechanism, why) = Default::default();
        assert!(!shows_end(&client::SecurityError::Login { address, mechanism, why }.into(), false));
        let closed = ClientError::Disconnected(String::new());
        assert!(shows_end(&closed, true) && !shows_end(&closed, false));
        let refused = ClientError::Connect { address: String::new(), source: ErrorKind::ConnectionRefused.into() };
        assert!(shows_end(&refused, false));
    }

    #[test]
    fn a_voter_with_an_empty_log_names_the_missing_voters_and_the_flag() {
        let nodes = vec![(Some(2), Address { host: "host2".to_owned(), port: 9093 })];
        let status =
            diagnose("ours", &OtherVoters { nodes, failures_max: 0, majority: Some(2), are_all_needed: true }, &[None])
                .unwrap();
        assert!(
            status.contains("node 2 at host2:9093 does not respond. Only in a new cluster, --allow-missing-voters")
        );
    }

    #[test]
    fn a_node_waits_unless_the_majority_belongs_to_other_clusters() {
        let status = diagnosis([None, Some("theirs")]).unwrap();
        assert!(
            status.ends_with("node 2 at host2:9093 does not respond, node 3 at host3:9093 belongs to cluster theirs")
        );
        assert!(diagnosis([Some("ours"); 2]).unwrap().contains("elect a leader"));
        assert!(diagnosis([Some("theirs"); 2]).unwrap_err().contains("--cluster-id"));
    }

    #[test]
    fn a_stopping_node_waits_while_probes_or_heartbeats_reach_a_majority() {
        let mut majority = Majority { reached_ms: 0 };
        let unreachable = [Probe::Ended, Probe::Unreachable];
        assert!(!majority.is_lost_after(&[Probe::Ended, Probe::Reached], 1, 0, 5_000));
        assert!(!majority.is_lost_after(&unreachable, 1, 0, 4_999 + UNREACHABLE_MS_MAX));
        assert!(!majority.is_lost_after(&unreachable, 1, 9_000, 9_001));
        assert!(majority.is_lost_after(&unreachable, 1, 9_000, 9_000 + UNREACHABLE_MS_MAX));
    }

    #[test]
    fn a_stopping_node_does_not_wait_for_a_majority_that_has_ended() {
        let mut majority = Majority { reached_ms: 0 };
        assert!(majority.is_lost_after(&[Probe::Ended, Probe::Ended], 1, 0, 0));
    }
}
