//! Reports this broker's log directories to the controller (KIP-858): the directory of each replica, and failed
//! directories.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::Assignment;
use protocol::{ErrorCode, Uuid};
use tokio::sync::mpsc::UnboundedReceiver;

use super::Membership;
use crate::log_dirs::directories::Directories;
use crate::node::{Node, Retry};

/// The delay before a failed report is retried.
const RETRY: Retry = Retry::after(Duration::from_secs(1));
/// Apache Kafka's controller accepts no more assignments in a request.
const ASSIGNMENTS_MAX: usize = 2250;

/// The newest unreported assignment of each partition.
type Unreported = BTreeMap<(Uuid, i32), Assignment>;

/// Reports assignments until the broker stops.
pub(crate) async fn run(node: Arc<Node>, mut assigned: UnboundedReceiver<Assignment>) {
    let mut unreported = Unreported::new();
    let mut retry = RETRY;
    loop {
        while unreported.is_empty() || !assigned.is_empty() {
            let Some(new) = assigned.recv().await else { return };
            unreported.insert((new.topic_id, new.partition), new);
        }
        if let Err(error) = report_some(&node, &mut unreported).await {
            if retry.should_warn() {
                tracing::warn!(error, "cannot report the log directories to the controller; retrying");
            }
            retry.wait().await;
        }
    }
}

/// Reports an offline directory in the next heartbeat, and ends a node that needs it, also during its start.
pub(crate) fn report_failure(membership: &Membership, directories: &Directories) {
    membership.directories_changed.notify_one();
    if let Some(reason) = fatal_reason(directories) {
        membership.fail(reason);
    }
}

/// Explains why the node cannot run with its remaining log directories.
pub(crate) fn fatal_reason(directories: &Directories) -> Option<String> {
    let error = directories.fatal_failure()?;
    Some(format!(
        "{error}; the broker cannot run without this log directory: repair or replace the disk and start the broker again"
    ))
}

/// Sends one request. Errors of single partitions need no retry: they mean that the replica no longer exists.
async fn report_some(node: &Node, unreported: &mut Unreported) -> Result<(), String> {
    let assignments = unreported.values().copied().take(ASSIGNMENTS_MAX).collect();
    let request = controller::assignment_request(node.id, node.epoch(), assignments);
    let response = node.change_or_ask(&request, |context| controller::assign_replicas_to_dirs(context, &request));
    match ErrorCode::from(response.await.map_err(|error| error.to_string())?.error_code) {
        // An old `metadata.version` has no directories, and a stale epoch never becomes valid.
        ErrorCode::None | ErrorCode::UnsupportedVersion | ErrorCode::StaleBrokerEpoch => {}
        error => return Err(error.name().to_owned()),
    }

    for _ in 0..unreported.len().min(ASSIGNMENTS_MAX) {
        unreported.pop_first();
    }
    Ok(())
}
