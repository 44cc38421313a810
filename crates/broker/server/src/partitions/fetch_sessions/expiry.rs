//! Releases the fetch sessions of clients that have disappeared.

use std::sync::Arc;
use std::time::Duration;

use crate::node::{Node, Phase};
use crate::partitions::fetch_sessions::{FetchSessions, UNUSED_MIN_MS};

const INTERVAL: Duration = Duration::from_millis(UNUSED_MIN_MS.unsigned_abs());

/// Checks periodically until the broker stops.
pub(crate) fn start(node: &Node, sessions: &Arc<FetchSessions>) {
    let sessions = Arc::clone(sessions);
    let clock = Arc::clone(&node.host.clock);
    node.scheduler.every("fetch-session-expiry", Phase::Broker, INTERVAL, move || {
        sessions.release_unused(clock.uptime_ms());
        std::future::ready(true)
    });
}
