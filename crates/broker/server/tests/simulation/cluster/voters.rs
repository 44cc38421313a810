//! A client that adds and removes voters of the metadata quorum (KIP-853).
//! It also swaps the voter of a replaced machine.

use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest};
use protocol::{ErrorCode, Uuid};
use tracing::info;

use super::clients::METADATA_TOPIC;
use super::connections::{Connections, accepted};
use super::events::Event;
use super::layout::controller_endpoint;
use crate::support::CLUSTER_ID;

/// A node id and a directory id.
type Voter = (i32, Uuid);

pub async fn run(mut connections: Connections<'_>) {
    let clients = connections.clients;
    while clients.continues_after(2_500).await {
        let id = clients.any_of(&Vec::from_iter(clients.layout.staying_controllers()));
        if clients.layout.is_removable_voter(id) && clients.random.below(2) == 0 {
            retire(&mut connections, id).await;
        } else {
            complete_quorum(&mut connections).await;
        }
    }
    connections.retry(complete_quorum).await;
}

/// Succeeds when the quorum no longer needs a node.
pub async fn retire(connections: &mut Connections<'_>, id: i32) -> Option<()> {
    let clients = connections.clients;
    if !clients.layout.is_controller(id) {
        return Some(());
    }
    // A leader also describes an uncommitted removal, so only the response to a removal is proof.
    let voter = describe(connections).await?.into_iter().find(|voter| voter.0 == id);
    remove(connections, voter.unwrap_or((id, clients.directory_id(id)?))).await
}

/// Succeeds when each staying controller votes with its current disk.
async fn complete_quorum(connections: &mut Connections<'_>) -> Option<()> {
    let clients = connections.clients;
    let voters = describe(connections).await?;
    let wanted = clients.layout.staying_controllers().map(|id| Some((id, clients.directory_id(id)?)));
    for missing in wanted.collect::<Option<Vec<_>>>()?.into_iter().filter(|voter| !voters.contains(voter)) {
        if let Some(replaced) = voters.iter().find(|voter| voter.0 == missing.0) {
            remove(connections, *replaced).await?;
            clients.events.add(Event::SwappedVoter);
        }
        add(connections, missing).await?;
    }
    Some(())
}

async fn describe(connections: &mut Connections<'_>) -> Option<Vec<Voter>> {
    let topic = TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions: vec![PartitionData::default()] };
    let response = connections.ask_any_broker(&DescribeQuorumRequest { topics: vec![topic] }, 2).await?;
    accepted("DescribeQuorum", response.error_code, &[])?;
    let quorum = &response.topics[0].partitions[0];
    accepted("DescribeQuorum", quorum.error_code, &[])?;
    connections.clients.history.add_leader(METADATA_TOPIC, 0, quorum.leader_epoch, quorum.leader_id);
    Some(quorum.current_voters.iter().map(|voter| (voter.replica_id, voter.replica_directory_id)).collect())
}

async fn add(connections: &mut Connections<'_>, (voter_id, voter_directory_id): Voter) -> Option<()> {
    info!(voter_id, %voter_directory_id, "the operator adds a voter");
    let quorum::Endpoint { name, host, port } = controller_endpoint(voter_id);
    let request = AddRaftVoterRequest {
        cluster_id: Some(CLUSTER_ID.to_owned()),
        timeout_ms: 1_000,
        voter_id,
        voter_directory_id,
        listeners: vec![Listener { name, host, port }],
        ..Default::default()
    };
    let error_code = connections.ask_any_broker(&request, 0).await?.error_code;
    accepted("AddRaftVoter", error_code, &[ErrorCode::DuplicateVoter])?;
    connections.clients.events.add(Event::AddedVoter);
    Some(())
}

async fn remove(connections: &mut Connections<'_>, (voter_id, voter_directory_id): Voter) -> Option<()> {
    info!(voter_id, %voter_directory_id, "the operator removes a voter");
    let request = RemoveRaftVoterRequest { cluster_id: Some(CLUSTER_ID.to_owned()), voter_id, voter_directory_id };
    let error_code = connections.ask_any_broker(&request, 0).await?.error_code;
    if error_code == ErrorCode::VoterNotFound.code() {
        // The only voter gets this error too.
        return describe(connections).await?.iter().all(|voter| voter.0 != voter_id).then_some(());
    }
    accepted("RemoveRaftVoter", error_code, &[])?;
    connections.clients.events.add(Event::RemovedVoter);
    Some(())
}
