//! Applies retention periodically (`log.retention.check.interval.ms`). The log directories decide what to delete.
//!
//! 1. `storage::retention` (pure), or a DeleteRecords request, determines the new log start offset.
//! 2. The journal stores the new offset. When it is durable, it takes effect and the client receives the response.
//! 3. The log renames the segments below it to `.deleted`, and removes them after `file.delete.delay.ms`.

use std::sync::Arc;
use std::time::Duration;

use config::Logs;
use quorum::watch;
use storage::LogDir;
use tokio::task::JoinHandle;

/// Checks these directories periodically until the broker stops.
pub(crate) fn spawn(dirs: Vec<Arc<LogDir>>, settings: &Logs, mut stopping: watch::Receiver<bool>) -> JoinHandle<()> {
    let first = milliseconds(settings.initial_task_delay_ms);
    let interval = milliseconds(settings.retention_check_interval_ms).max(Duration::from_millis(1));
    tokio::spawn(async move {
        let mut pause = first;
        while tokio::time::timeout(pause, stopping.wait_for(|stopping| *stopping)).await.is_err() {
            apply(&dirs).await;
            pause = interval;
        }
    })
}

fn milliseconds(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

async fn apply(dirs: &[Arc<LogDir>]) {
    for dir in dirs.iter().filter(|dir| dir.failure().is_none()) {
        let dir = Arc::clone(dir);
        let applied = quorum::spawn_blocking(move || {
            let path = dir.path().to_owned();
            dir.apply_retention().map_err(|error| (path, error))
        });
        if let Ok(Err((dir, error))) = applied.await {
            tracing::error!(dir = %dir.display(), %error, "cannot delete expired segments");
        }
    }
}
