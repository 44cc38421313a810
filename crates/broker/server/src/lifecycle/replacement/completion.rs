//! Completes a replacement while the node runs.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use config::Listener;
use metadata::{Image, Index};
use protocol::ErrorCode;
use protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, add_raft_voter_request};
use quorum::VoterStatus;
use tokio::time::sleep;

use super::{REQUEST_TIMEOUT, RETRY, survey};
use crate::Broker;
use crate::node::outgoing::Route;

const REPORT_INTERVAL: Duration = Duration::from_secs(2);

type Failure = Box<dyn Error + Send + Sync>;

/// Makes a controller a voter, and waits for the replicas of a broker.
/// `endpoints` are the advertised controller listeners.
pub(crate) async fn complete(broker: Arc<Broker>, endpoints: Vec<Listener>) {
    join_voters(Arc::clone(&broker), endpoints).await;
    let id = broker.node.id;
    let leaderless = wait_for_replicas(&broker).await.leaderless;
    if leaderless > 0 {
        let hint = "`yeoul topics describe --unavailable-partitions` lists them";
        tracing::warn!(
            partitions = leaderless,
            hint,
            "replacing node {id}: cannot copy partitions that have no leader"
        );
    }
    tracing::info!("replacing node {id}: complete");
}

/// Makes a controller a voter, if it is an observer.
pub(crate) async fn join_voters(broker: Arc<Broker>, endpoints: Vec<Listener>) {
    let status = broker.node.quorum.voter_status().wait_for(|status| *status != VoterStatus::Recovering).await;
    if broker.node.config().node.roles.controller && status == Ok(VoterStatus::Observer) {
        let warn = |reason| tracing::warn!(%reason, "node {} cannot join the voters; retrying", broker.node.id);
        RETRY.until_ok(|| replace_voter(&broker, &endpoints), warn).await;
    }
}

/// Removes the predecessor first, because two voters cannot have the same node id.
async fn replace_voter(broker: &Broker, endpoints: &[Listener]) -> Result<(), Failure> {
    let voter_id = broker.node.id;
    let own_directory = broker.node.quorum.directory_id();
    let options = broker.node.client_options(Route::Controller, voter_id.to_string(), REQUEST_TIMEOUT);
    let survey = survey(&broker.node.quorum, &broker.node.config(), &options).await?;
    if survey.has_other_witness(&broker.node.quorum.image().image, voter_id) {
        return Ok(());
    }

    survey.check_vacancy(voter_id, Some(own_directory))?;
    if let Some(voter_directory_id) = survey.voter_directory(voter_id) {
        if voter_directory_id == own_directory {
            return Ok(());
        }
        let request =
            RemoveRaftVoterRequest { cluster_id: Some(broker.node.cluster_id.clone()), voter_id, voter_directory_id };
        let response = broker.node.ask_controller(&request).await?;
        check(response.error_code, response.error_message)?;
    }

    let response = broker.node.ask_controller(&addition(broker, endpoints)).await?;
    check(response.error_code, response.error_message)
}

fn addition(broker: &Broker, endpoints: &[Listener]) -> AddRaftVoterRequest {
    let listener = |Listener { name, host, port, .. }| add_raft_voter_request::Listener { name, host, port };
    AddRaftVoterRequest {
        cluster_id: Some(broker.node.cluster_id.clone()),
        timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
        voter_id: broker.node.id,
        voter_directory_id: broker.node.quorum.directory_id(),
        listeners: endpoints.iter().cloned().map(listener).collect(),
        ack_when_committed: true,
    }
}

fn check(error_code: i16, message: Option<String>) -> Result<(), Failure> {
    match ErrorCode::from(error_code) {
        ErrorCode::None => Ok(()),
        error => Err(format!("{}: {}", error.name(), message.as_deref().unwrap_or(error.message())).into()),
    }
}

/// The replicas of a broker, by state.
#[derive(Default)]
struct ReplicaCounts {
    in_sync: usize,
    copying: usize,
    leaderless: usize,
}

impl ReplicaCounts {
    fn of(image: &Image, node_id: i32) -> ReplicaCounts {
        let mut counts = ReplicaCounts::default();
        for (_, _, partition) in image.topics.indexed(Index::Broker(node_id)) {
            if !image.cluster.is_assigned(partition, node_id) {
                continue;
            }
            if partition.leading_broker().is_none() {
                counts.leaderless += 1;
            } else if partition.isr.contains(&node_id) {
                counts.in_sync += 1;
            } else {
                counts.copying += 1;
            }
        }
        counts
    }
}

async fn wait_for_replicas(broker: &Broker) -> ReplicaCounts {
    loop {
        let counts = ReplicaCounts::of(&broker.node.published().image, broker.node.id);
        if counts.copying == 0 {
            return counts;
        }

        let logs = broker.log_dirs.directories.online().flat_map(|opened| opened.dir.logs());
        let megabytes = logs.map(|log| log.size_bytes()).sum::<u64>() / 1_000_000;
        let id = broker.node.id;
        let in_sync = counts.in_sync;
        let total = counts.in_sync + counts.copying;
        tracing::info!("replacing node {id}: {in_sync} of {total} replicas are in sync, {megabytes} MB on disk");
        sleep(REPORT_INTERVAL).await;
    }
}
