//! Releases the fetch sessions of clients that have disappeared.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::Broker;
use crate::partitions::fetch_sessions::UNUSED_MIN_MS;

const INTERVAL: Duration = Duration::from_millis(UNUSED_MIN_MS.unsigned_abs());

/// Checks periodically until the broker stops.
pub(crate) fn start(broker: &Arc<Broker>) {
    let (broker, mut stopping) = (Arc::downgrade(broker), broker.node.stopping.clone());
    tokio::spawn(async move {
        while timeout(INTERVAL, stopping.wait_for(|stopping| *stopping)).await.is_err()
            && let Some(broker) = broker.upgrade()
        {
            broker.fetch_sessions.release_unused(broker.node.host.clock.uptime_ms());
        }
    });
}
