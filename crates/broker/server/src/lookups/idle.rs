//! Lets the job of an idle topic sleep, so that thousands of such topics cost no CPU.

use std::sync::Arc;
use std::time::Duration;

use protocol::Uuid;
use tasks::watch;
use tokio::sync::Notify;

use super::Lookups;

/// Retention wakes no watcher of a log.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Notes each change that can give a job new work. A busy topic has none, because it would slow each append.
pub(super) struct IdleWatch {
    wake: Arc<Notify>,
    wake_all: watch::Receiver<()>,
    _logs: Vec<storage::Watch>,
}

impl IdleWatch {
    pub(super) fn begin(lookups: &Lookups, topic_id: Uuid, wake: &Arc<Notify>) -> IdleWatch {
        let mut logs = Vec::new();
        for partition in lookups.partitions.served.of_topic(topic_id) {
            let wake = Arc::clone(wake);
            logs.push(partition.log.watch(Arc::new(move || wake.notify_one())));
        }
        IdleWatch { wake: Arc::clone(wake), wake_all: lookups.wake_all.subscribe(), _logs: logs }
    }

    pub(super) async fn changed(mut self) {
        tokio::select! {
            biased;
            () = self.wake.notified() => {}
            _ = self.wake_all.changed() => {}
            () = tokio::time::sleep(SLEEP_MAX) => {}
        }
    }
}
