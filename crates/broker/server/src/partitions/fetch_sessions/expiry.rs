//! Releases the fetch sessions of clients that have disappeared.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::node::Node;
use crate::partitions::fetch_sessions::{FetchSessions, UNUSED_MIN_MS};

const INTERVAL: Duration = Duration::from_millis(UNUSED_MIN_MS.unsigned_abs());

/// Checks periodically until the broker stops.
pub(crate) fn start(node: &Node, sessions: &Arc<FetchSessions>) {
    let (sessions, clock, mut stopping) =
        (Arc::downgrade(sessions), Arc::clone(&node.host.clock), node.stopping.clone());
    tokio::spawn(async move {
        while timeout(INTERVAL, stopping.wait_for(|stopping| *stopping)).await.is_err()
            && let Some(sessions) = sessions.upgrade()
        {
            sessions.release_unused(clock.uptime_ms());
        }
    });
}
