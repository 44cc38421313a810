//! The watchdog of the journals: it reports a journal that makes no progress although appends wait.

use std::sync::{Arc, Weak};
use std::time::Duration;

use storage::LogDir;

const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the journals every second until their directories are closed. It continues during shutdown, because shutdown waits for the
/// journals too.
pub(crate) fn start(dirs: &[Arc<LogDir>]) {
    let dirs = dirs.iter().map(Arc::downgrade).collect();
    tokio::spawn(run(dirs));
}

async fn run(mut dirs: Vec<Weak<LogDir>>) {
    while !dirs.is_empty() {
        tokio::time::sleep(INTERVAL).await;
        dirs.retain(|dir| {
            dir.upgrade().is_some_and(|dir| {
                dir.watch_writes();
                true
            })
        });
    }
}
