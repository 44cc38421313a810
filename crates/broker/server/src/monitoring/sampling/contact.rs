//! Finds out which nodes answer. A healthy cluster needs a single request for this.

use std::time::Duration;

use client::describe_quorum_request;
use diagnostics::{Contact, Controller, Quorum};
use futures::future::{join, join_all};
use protocol::ErrorCode;
use tokio::time::timeout;

use crate::membership::voters;
use crate::node::Node;
use crate::node::controller_channel::has_error;

/// The time for a probe. It follows a request that has already waited for a second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the voters as the active controller describes them, or `None` if it does not answer in time.
pub(super) async fn ask_controller(node: &Node, time_limit: Duration) -> Option<Quorum> {
    // The only voter needs no connection to itself, and its address in the settings can be wrong.
    if node.quorum.is_only_voter() && node.is_active_controller() {
        return Some(Quorum::Active(vec![Controller { id: node.id, is_leader: true, is_up_to_date: true }]));
    }
    let response = timeout(time_limit, node.ask_controller(&describe_quorum_request())).await.ok()?.ok()?;
    let described = response.topics.iter().flat_map(|topic| &topic.partitions).find(|state| state.error_code == 0);
    let is_denied = has_error(&response, ErrorCode::ClusterAuthorizationFailed);
    described.map(Quorum::described).or(is_denied.then(|| Quorum::Active(Vec::new())))
}

/// Probes the brokers that have sent no reading, and the voters if no active controller has answered.
pub(super) async fn probe(node: &Node, quorum: Option<Quorum>, silent: Vec<i32>) -> Contact {
    let voters = async {
        match quorum {
            Some(quorum) => quorum,
            None if node.health.has_hanging_metadata.get() => Quorum::Unknown,
            None => Quorum::Absent(voters::probe_all(node).await),
        }
    };
    let brokers = silent.into_iter().map(async |id| (!node.reaches_broker(id, PROBE_TIMEOUT).await).then_some(id));
    let (quorum, unreachable) = join(voters, join_all(brokers)).await;
    Contact { quorum, unreachable: unreachable.into_iter().flatten().collect(), other_versions: Vec::new() }
}
