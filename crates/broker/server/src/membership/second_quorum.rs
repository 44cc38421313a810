//! Warns if a controller in the settings follows another leader with the same cluster id, as after a second
//! `--standalone`.

use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use futures::future::join_all;
use quorum::{Address, OtherVoters};
use tokio::time::sleep;

use super::voters::{cluster_at, probe_options};
use crate::meters::LogLimiter;
use crate::node::Node;

/// A controller that has only missed an election finds the new leader within this time.
const INTERVAL: Duration = Duration::from_secs(5);

/// A controller that names another leader.
#[derive(PartialEq, Eq)]
struct Rival {
    address: Address,
    leader_id: i32,
    /// The epoch in which this node leads.
    epoch: i32,
}

/// Compares the leaders while this node is the active controller.
/// If all controllers in the settings are voters, it sends no request.
pub(crate) async fn watch(node: Arc<Node>) {
    let mut leadership = node.quorum.leadership();
    let warnings = LogLimiter::each_minute();
    let mut previous = None;
    if in_settings(&node.config()).len() < 2 {
        return;
    }

    while let Ok(led) = leadership.wait_for(|leadership| leadership.is_active).await {
        let rival = find_rival(&node, led.epoch).await;
        if rival == previous
            && let Some(Rival { address, leader_id, .. }) = &rival
            && warnings.admit(node.host.clock.monotonic()).is_some()
        {
            tracing::warn!(
                hint = "format only one controller with --standalone. Stop the nodes of the quorum that you do not want, move their log \
                        directories aside, and add them as new controllers: see docs/how-to/operate/cluster.md#add-a-controller",
                "two quorums have the same cluster id: this node leads one, and the controller at {address} follows node {leader_id}"
            );
        }
        previous = rival;
        sleep(INTERVAL).await;
    }
}

async fn find_rival(node: &Node, epoch: i32) -> Option<Rival> {
    let outsiders = outsiders(&node.config(), &node.quorum.other_voters().await.ok()?);
    let clusters = join_all(outsiders.iter().map(|address| cluster_at(address, probe_options(node)))).await;
    outsiders.into_iter().zip(clusters).find_map(|(address, cluster)| {
        let leader_id = cluster.filter(|cluster| cluster.cluster_id == node.cluster_id)?.controller_id;
        (leader_id >= 0 && leader_id != node.id).then_some(Rival { address, leader_id, epoch })
    })
}

/// The controllers in the settings that are neither this node nor a voter.
fn outsiders(config: &BrokerConfig, voters: &OtherVoters) -> Vec<Address> {
    let own = &config.network.advertised_controllers;
    let is_own = |address: &Address| own.iter().any(|own| own.host == address.host && own.port == address.port);
    let is_voter = |address: &Address| voters.nodes.iter().any(|(_, voter)| voter == address);
    in_settings(config).into_iter().filter(|address| !is_own(address) && !is_voter(address)).collect()
}

fn in_settings(config: &BrokerConfig) -> Vec<Address> {
    let voters = config.node.voters.iter().map(|voter| (voter.host.clone(), voter.port));
    voters.chain(config.node.bootstrap_servers.iter().cloned()).map(|(host, port)| Address { host, port }).collect()
}
