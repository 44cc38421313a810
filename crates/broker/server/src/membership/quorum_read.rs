//! Proves without a clock that this broker knows each committed change of the metadata.
//!
//! A committed record is in the logs of a majority of the voters. So metadata that has reached the log ends of any
//! majority contains it. The active controller alone proves nothing, because it may have a successor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::threads::Mutex;
use lookup::Obstacle;
use protocol::ErrorCode;
use protocol::messages::{ReadMetadataEndRequest, ReadMetadataEndResponse};
use quorum::Address;
use tokio::time::{sleep, timeout};

use super::Membership;
use super::health::may_be_outdated;
use crate::node::Node;
use crate::node::broker_channel::{NODE_CLIENT_ID, OTHER_VERSION};
use crate::node::connection_pool::{ConnectionPool, Destination};
use crate::node::outgoing::Route;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The head start of the last majority. Asking all voters would abandon a request, which closes its connection.
const HEAD_START: Duration = Duration::from_millis(100);
const CONNECTIONS_MAX: usize = 8;
const UNCONFIRMED: &str = "no majority of the controllers confirms who leads its partitions";
const NO_VOTERS: &str = "this broker does not know the voters of the static quorum. Set its controller.quorum.voters";

/// The connections to the voters of the metadata quorum, by node id.
#[derive(Default)]
pub(super) struct Voters {
    pools: Mutex<BTreeMap<i32, Arc<ConnectionPool>>>,
    last_majority: Mutex<BTreeSet<i32>>,
}

impl Voters {
    fn pool(&self, voter_id: i32) -> Arc<ConnectionPool> {
        let new = || Arc::new(ConnectionPool::new(Route::Controller, CONNECTIONS_MAX).with_client_id(NODE_CLIENT_ID));
        Arc::clone(self.pools.lock().entry(voter_id).or_insert_with(new))
    }
}

/// Whether the majority includes voters that cannot tell the end of their log: Apache Kafka, and older builds.
#[derive(Clone, Copy, PartialEq)]
enum OldVoters {
    Ignored,
    Counted,
}

/// Why a voter does not count for the majority.
enum Failure {
    NoAnswer,
    OtherVersion,
}

/// Returns when the newest metadata of this broker has each change that was committed before the call.
pub(crate) async fn confirm_metadata(node: &Node, membership: &Membership) -> Result<(), Obstacle> {
    confirm(node, membership, OldVoters::Ignored).await
}

/// The same for the published metadata. It also succeeds with old voters, but then proves nothing.
pub(crate) async fn confirm_published(node: &Node, membership: &Membership) -> Result<(), Obstacle> {
    confirm(node, membership, OldVoters::Counted).await?;
    let offset = node.quorum.image().offset;
    match timeout(TIMEOUT, node.await_published(offset)).await {
        Ok(Ok(())) => Ok(()),
        _ => Err("this broker has not applied the newest metadata".into()),
    }
}

/// Whether the published metadata names no former leader, as far as this broker can ever find out.
pub(crate) async fn confirms_leaders(node: &Node, membership: &Membership) -> bool {
    match confirm_published(node, membership).await {
        Ok(()) => true,
        Err(obstacle) => obstacle.is_lasting && !may_be_outdated(node),
    }
}

async fn confirm(node: &Node, membership: &Membership, old: OldVoters) -> Result<(), Obstacle> {
    if node.quorum.is_only_voter() && node.is_active_controller() {
        return Ok(());
    }
    timeout(TIMEOUT, Box::pin(reach_majority(node, membership, old))).await.or(Err(UNCONFIRMED))?
}

async fn reach_majority(node: &Node, membership: &Membership, old: OldVoters) -> Result<(), Obstacle> {
    let quorum = &node.quorum;
    let voters = quorum.other_voters().await.or(Err(UNCONFIRMED))?;
    let majority = voters.majority.ok_or_else(|| Obstacle { reason: NO_VOTERS.to_owned(), is_lasting: true })?;
    let mut attempts = FuturesUnordered::from_iter([reach_log_end(node, membership, node.id, None, old)]);
    for (voter_id, address) in &voters.nodes {
        attempts.push(reach_log_end(node, membership, voter_id.ok_or(UNCONFIRMED)?, Some(address.clone()), old));
    }

    let mut reached = BTreeSet::new();
    let mut reason = UNCONFIRMED.to_owned();
    while reached.len() < majority {
        match attempts.next().await {
            Some(Ok(voter_id)) => _ = reached.insert(voter_id),
            Some(Err(Failure::OtherVersion)) => reason = format!("{UNCONFIRMED}, because one {OTHER_VERSION}"),
            Some(Err(Failure::NoAnswer)) => {}
            None => return Err(reason.into()),
        }
    }
    *membership.voters.last_majority.lock() = reached;
    // The new records can name other voters, which may have committed more.
    let is_unchanged = quorum.other_voters().await.is_ok_and(|later| later == voters);
    if is_unchanged { Ok(()) } else { Err(UNCONFIRMED.into()) }
}

/// Returns the voter's id when this broker's metadata has reached the end of the voter's log.
/// This node has no address, and counts only if it votes.
async fn reach_log_end(
    node: &Node,
    membership: &Membership,
    voter_id: i32,
    address: Option<Address>,
    old: OldVoters,
) -> Result<i32, Failure> {
    let end_offset = match address {
        Some(address) => ask(node, membership, voter_id, address, old).await?,
        None => node.quorum.voter_log_end().ok_or(Failure::NoAnswer)?,
    };
    if node.quorum.image().offset < end_offset {
        node.await_published(end_offset).await.or(Err(Failure::NoAnswer))?;
    }
    Ok(voter_id)
}

async fn ask(
    node: &Node,
    membership: &Membership,
    voter_id: i32,
    address: Address,
    old: OldVoters,
) -> Result<i64, Failure> {
    let voters = &membership.voters;
    let is_spare = {
        let last_majority = voters.last_majority.lock();
        !last_majority.is_empty() && !last_majority.contains(&voter_id)
    };
    if is_spare {
        sleep(HEAD_START).await;
    }

    let request = ReadMetadataEndRequest { sender: membership.incarnation.proof(), voter_id };
    let pool = voters.pool(voter_id);
    let lease = pool.lease(node, &Destination { epoch: 0, address }).await.or(Err(Failure::NoAnswer))?;
    match lease.call(&request, TIMEOUT).await {
        Ok(response) if response.error_code == 0 => Ok(response.end_offset),
        Err(client::ClientError::UnsupportedApi(_)) if old == OldVoters::Counted => Ok(0),
        Err(client::ClientError::UnsupportedApi(_)) => Err(Failure::OtherVersion),
        _ => Err(Failure::NoAnswer),
    }
}

/// Answers another broker with the end of the metadata log. Fails unless this node is the voter that it means.
pub(crate) fn answer_metadata_end(
    node: &Node,
    request: ReadMetadataEndRequest,
) -> Result<ReadMetadataEndResponse, ErrorCode> {
    match node.quorum.voter_log_end() {
        Some(end_offset) if request.voter_id == node.id => Ok(ReadMetadataEndResponse { error_code: 0, end_offset }),
        _ => Err(ErrorCode::NotController),
    }
}
