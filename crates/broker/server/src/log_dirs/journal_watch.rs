//! The watchdog of the journals: it reports a journal that makes no progress although appends wait.

use std::sync::Arc;
use std::time::Duration;

use storage::LogDir;

use crate::node::{Phase, Scheduler};

const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the journals every second. It ends last, because the shutdown waits for the journals too.
pub(crate) fn start(scheduler: &Arc<Scheduler>, dirs: Vec<Arc<LogDir>>) {
    scheduler.every("journal-watchdog", Phase::Last, INTERVAL, move || {
        for dir in &dirs {
            dir.watch_writes();
        }
        std::future::ready(true)
    });
}
