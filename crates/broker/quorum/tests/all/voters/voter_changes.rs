//! Controllers join and leave a running quorum.

use std::ops::Range;
use std::sync::Arc;

use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use protocol::{ErrorCode, Uuid};
use quorum::{Address, Quorum, RequestContext, VoterStatus};

use crate::voters::cluster::{Cluster, address, pause};
use crate::voters::{listener, simulate, submit_changes};

const CONTEXT: RequestContext<'static> = RequestContext { version: 0, listener_name: listener::NAME };

#[derive(Clone, Copy)]
enum Change {
    Add,
    Remove,
}

impl Change {
    /// Returns `None` if the quorum has stopped.
    async fn send(self, quorum: Arc<Quorum>, id: usize, voter_directory_id: Uuid) -> Option<ErrorCode> {
        let voter_id = id as i32;
        let cluster_id = None;
        let Address { host, port } = address(id);
        let code = match self {
            Change::Add => {
                let listeners = vec![Listener { name: listener::NAME.to_owned(), host, port }];
                let request = AddRaftVoterRequest {
                    cluster_id,
                    timeout_ms: 30_000,
                    voter_id,
                    voter_directory_id,
                    listeners,
                    ack_when_committed: true,
                };
                quorum.add_raft_voter(&request, CONTEXT).await.ok()?.error_code
            }
            Change::Remove => {
                let request = RemoveRaftVoterRequest { cluster_id, voter_id, voter_directory_id };
                quorum.remove_raft_voter(&request, CONTEXT).await.ok()?.error_code
            }
        };
        Some(code.into())
    }

    async fn expect(self, cluster: &Cluster, id: usize, expected: ErrorCode) {
        let leader = cluster.quorum(cluster.leader().await);
        let directory_id = cluster.nodes[id].settings.directory_id;
        assert_eq!(self.send(leader, id, directory_id).await, Some(expected), "node {id}");
    }

    /// Changes the voters one by one, while the leader decides other changes.
    async fn apply(self, cluster: &Cluster, ids: Range<usize>) {
        for id in ids {
            submit_changes(cluster, 3).await;
            self.expect(cluster, id, ErrorCode::None).await;
        }
    }
}

fn voters(cluster: &Cluster) -> Vec<usize> {
    let voters = cluster
        .running()
        .filter(|(_, quorum)| matches!(quorum.voter_status().get(), VoterStatus::Voter | VoterStatus::OnlyVoter));
    voters.map(|(id, _)| id).collect()
}

fn controllers(cluster: &Cluster) -> Vec<usize> {
    (0..cluster.nodes.len()).filter(|id| *id != cluster.observer()).collect()
}

/// Adds spare controllers. All nodes know them, because a node can miss any number of changes.
pub fn prepare_random_changes(cluster: &mut Cluster) {
    cluster.add_controllers(2);
    let addresses: Vec<_> = controllers(cluster).into_iter().map(address).collect();
    for node in cluster.nodes.iter_mut() {
        node.network.bootstrap_servers = addresses.clone();
    }
}

/// Starts to add or remove a voter, or to raise `kraft.version`. The change is often in flight when this returns.
pub async fn submit_random_change(cluster: &Cluster) {
    let controllers = controllers(cluster);
    for quorum in cluster.active().into_iter().map(|leader| cluster.quorum(leader)) {
        let id = controllers[cluster.random.below(controllers.len() as u64) as usize];
        let change = if voters(cluster).contains(&id) { Change::Remove } else { Change::Add };
        match quorum.kraft_version() {
            0 => drop(tokio::spawn(async move { quorum.move_voters_to_log(listener::NAME).await })),
            _ => drop(tokio::spawn(change.send(quorum, id, cluster.nodes[id].settings.directory_id))),
        }
    }
    pause(cluster.random.below(40)).await;
}

#[test]
fn all_nodes_follow_a_quorum_that_grows_to_five_and_shrinks_to_a_voter_outside_their_settings() {
    simulate(20, 1, 0, async |cluster| {
        cluster.add_controllers(4);
        cluster.snapshot_after(300);
        cluster.start_all().await;
        Change::Add.expect(cluster, 2, ErrorCode::UnsupportedVersion).await;
        cluster.quorum(0).move_voters_to_log(listener::NAME).await.expect("the only voter leads");
        Change::Add.apply(cluster, 2..6).await;
        cluster.settle().await;
        assert_eq!(voters(cluster), [0, 2, 3, 4, 5]);
        Change::Remove.apply(cluster, 0..1).await;
        cluster.stop(0).await;
        Change::Remove.apply(cluster, 2..5).await;
        Change::Remove.expect(cluster, 5, ErrorCode::VoterNotFound).await;
        cluster.settle().await;
        cluster.stop_all().await;
        for id in 1..6 {
            cluster.repair(id).await;
        }
        assert_eq!((cluster.settle().await, voters(cluster)), (5, vec![5]));
    });
}

#[test]
fn the_leader_refuses_changes_that_would_stop_the_quorum() {
    simulate(21, 3, 1, async |cluster| {
        cluster.start_all().await;
        let leader = cluster.settle().await;
        let stopped = (leader + 1) % 3;
        let running = (leader + 2) % 3;
        cluster.stop(stopped).await;
        cluster.add_controllers(1);
        Change::Add.expect(cluster, 4, ErrorCode::RequestTimedOut).await;
        Change::Add.expect(cluster, running, ErrorCode::DuplicateVoter).await;
        Change::Remove.expect(cluster, running, ErrorCode::RequestTimedOut).await;
        Change::Remove.expect(cluster, stopped, ErrorCode::None).await;
    });
}

#[test]
fn controllers_join_by_themselves_also_with_a_new_disk() {
    simulate(22, 3, 1, async |cluster| {
        cluster.add_controllers(2);
        for node in cluster.nodes.iter_mut() {
            node.settings.auto_join = true;
        }
        for _ in 0..2 {
            cluster.start_all().await;
            cluster.until("all controllers vote", || voters(cluster) == controllers(cluster)).await;
            let leader = cluster.settle().await;
            cluster.stop(leader).await;
            cluster.replace_disk(leader);
        }
    });
}
