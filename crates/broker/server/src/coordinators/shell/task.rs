//! The task of a partition: deadlines, flushes, loads.

use std::sync::{Arc, Weak};

use tasks::spawn_blocking;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::mailbox::Mailbox;
use super::partition::{AppendOutcome, Partition, Step};
use super::{CoordinatorState, load};

/// Runs until this broker no longer leads the partition. While asleep, the task holds only the mailbox.
pub(super) async fn run(
    partition: Weak<Partition<impl CoordinatorState>>,
    mailbox: Arc<Mailbox<AppendOutcome>>,
    loads: Arc<Semaphore>,
) {
    while let Some(leadership) = partition.upgrade() {
        match leadership.next_step() {
            Step::End => return,
            Step::Load => load_now(leadership, &loads).await,
            Step::Sleep(duration) => {
                drop(leadership);
                match duration {
                    Some(duration) => drop(timeout(duration, mailbox.notified()).await),
                    None => mailbox.notified().await,
                }
            }
        }
    }
}

async fn load_now(partition: Arc<Partition<impl CoordinatorState>>, loads: &Semaphore) {
    let log = partition.log();
    if !log.is_cold(log.local_log_start_offset()) {
        return load::run(&partition);
    }
    // The semaphore is never closed, and loading without a permit would be harmless.
    let _permit = loads.acquire().await;
    let loading = partition.clone();
    if let Err(error) = spawn_blocking(move || load::run(&loading)).await {
        tracing::error!(partition = %partition.log().id(), %error, "loading a coordinator failed");
        partition.fail_load();
    }
}
