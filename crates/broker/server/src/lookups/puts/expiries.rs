//! Tells the leader when its expiries need a round, and tells the operator how many wait.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::GetValueResponse;
use tokio::time::{Instant, sleep_until, timeout};

use super::reads::with_index;
use super::rounds::leadership;
use crate::lookups::rounds::WORK_TIMEOUT;
use crate::lookups::{IndexedTopic, Lookups, indexed, newest_metadata};

/// The wall clock can jump, and a timer does not notice that.
const SLEEP_MAX_MS: i64 = 1000;

/// Returns when this broker leads the topic and has a due expiry, but not before `earliest`.
pub(super) async fn await_due(lookups: &Lookups, topic: &IndexedTopic, earliest: Option<Instant>) {
    if let Some(earliest) = earliest {
        sleep_until(earliest).await;
    }

    loop {
        let indexes = topic.indexes.lock().await;
        let due_ms = indexes.led_ledger(lookups).and_then(lookup::Ledger::next_due_ms);
        drop(indexes);

        let Some(due_ms) = due_ms else {
            topic.index_advanced.notified().await;
            continue;
        };
        let wait_ms = due_ms.saturating_sub(lookups.node.host.clock.now_ms());
        if wait_ms <= 0 {
            return;
        }
        let wait = Duration::from_millis(wait_ms.min(SLEEP_MAX_MS).unsigned_abs());
        let _ = timeout(wait, topic.index_advanced.notified()).await;
    }
}

/// Answers a request with `counts_expiries`. The count stays unknown unless this broker leads the topic.
pub(in crate::lookups) async fn count_expiries(lookups: &Arc<Lookups>, name: &str) -> GetValueResponse {
    let count = async {
        let known = Arc::clone(newest_metadata(&lookups.node).image.topics.by_name(name)?);
        let partition = leadership(lookups, known.id).ok()?.partition;
        let topic = indexed(lookups, &known);
        with_index(lookups, &topic, &partition, |replica, _| Ok(replica.index.ledger.expiry_count())).await.ok()
    };
    let count = timeout(WORK_TIMEOUT, count).await.ok().flatten();
    GetValueResponse { expiry_count: count.map_or(-1, |count| count as i64), ..GetValueResponse::default() }
}
