//! Expires inactive producer ids (`producer.id.expiration.ms`), so that the memory for producer state is limited.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::Broker;

/// Checks periodically until the broker stops.
pub(crate) fn start(broker: &Arc<Broker>) {
    tokio::spawn(run(Arc::downgrade(broker)));
}

async fn run(broker: Weak<Broker>) {
    while let Some((pause, mut stopping)) = broker.upgrade().map(|broker| {
        let pause_ms = broker.node.config().logs.producer_id_expiration_check_interval_ms;
        (Duration::from_millis(u64::try_from(pause_ms).unwrap_or(1)), broker.node.stopping.clone())
    }) {
        tokio::select! {
            biased;
            () = tokio::time::sleep(pause) => {}
            _ = stopping.wait_for(|stopping| *stopping) => return,
        }
        if let Some(broker) = broker.upgrade() {
            expire(&broker);
        }
    }
}

/// Expires the inactive producers of all partitions. Each log is locked while its producers are checked.
fn expire(broker: &Broker) {
    let (now_ms, expiration_ms) =
        (broker.node.host.clock.now_ms(), i64::from(broker.node.config().logs.producer_id_expiration_ms));
    let logs = broker.directories.online().flat_map(|opened| opened.dir.logs());
    let expired: usize = logs.map(|log| log.expire_producers(now_ms, expiration_ms)).sum();
    if expired > 0 {
        tracing::debug!(expired, "expired inactive producer ids");
        crate::log_dirs::producer_memory::recount(broker);
    }
}
