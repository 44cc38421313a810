//! Applies retention periodically (`log.retention.check.interval.ms`). The log directories decide what to delete.
//!
//! 1. `storage::RetentionRules` (pure), or a DeleteRecords request, determines the new log start offset.
//! 2. The journal stores the new offset. When it is durable, it takes effect and the client receives the response.
//! 3. The log renames the segments below it to `.deleted`, and removes them after `file.delete.delay.ms`.

use std::sync::Arc;
use std::time::Duration;

use protocol::Uuid;
use storage::LogDir;

use crate::node::{LastSuccess, Node, Phase};

/// Checks these directories periodically until the broker stops. The shutdown waits for a running check.
pub(crate) fn start(node: &Arc<Node>, dirs: Vec<Arc<LogDir>>) {
    node.scheduler.uninterrupted("retention", Phase::Broker, |success| run(Arc::clone(node), dirs, success));
}

async fn run(node: Arc<Node>, dirs: Vec<Arc<LogDir>>, success: LastSuccess) {
    let mut stopping = node.stopping.clone();
    let mut pause = milliseconds(node.config().logs.initial_task_delay_ms);
    let interval = milliseconds(node.config().logs.retention_check_interval_ms).max(Duration::from_millis(1));
    while tokio::time::timeout(pause, stopping.wait_for(|stopping| *stopping)).await.is_err() {
        success.record_if(apply(&node, &dirs).await);
        pause = interval;
    }
}

fn milliseconds(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Returns whether it has succeeded in all online directories.
async fn apply(node: &Node, dirs: &[Arc<LogDir>]) -> bool {
    let mut has_succeeded = true;
    for dir in dirs.iter().filter(|dir| dir.failure().is_none()) {
        let dir = Arc::clone(dir);
        let committed = node.quorum.image();
        let node_id = node.id;
        let lags = move |topic_id: Uuid, number| {
            let partition = committed.image.topics.by_id(topic_id).and_then(|topic| topic.partition(number));
            partition.is_some_and(|known| known.replicas.contains(&node_id) && !known.isr.contains(&node_id))
        };

        let applied = tasks::spawn_blocking(move || {
            dir.expire_quarantined_records(lags);
            let path = dir.path().to_owned();
            dir.apply_retention().map_err(|error| (path, error))
        });
        let result = applied.await;
        has_succeeded &= matches!(result, Ok(Ok(true)));
        if let Ok(Err((dir, error))) = result {
            tracing::error!(dir = %dir.display(), %error, "cannot delete expired segments");
        }
    }
    has_succeeded
}
