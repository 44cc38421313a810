//! The shutdown of a node: first the broker, which needs the quorum for it, then the controller, then the log
//! directories.

use std::sync::Arc;
use std::time::Duration;

use storage::StorageError;

use super::{Server, log_dirs};
use crate::membership::{single_node, voters};
use crate::monitoring::status::Stage;
use crate::node::{Node, Phase};
use crate::partitions::tier::upload::last_upload;

/// The time that connections have to receive their last responses when the broker stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

impl Server {
    /// Shuts down cleanly: hands leaderships to other nodes, finishes pending requests, and writes all batches to
    /// segment files.
    ///
    /// # Errors
    /// The error of the first log directory that cannot close. The others are closed anyway, and the next start
    /// recovers this one as after a crash. A directory that has failed before is no error.
    pub async fn stop(mut self) -> Result<(), StorageError> {
        self.status.advance(Stage::Stopping);
        self.stop_broker().await;
        self.shutdown.stop(Phase::Membership).await;

        let Server { broker, network, cleaner, queue, publisher, http, shutdown, .. } = self;
        stop_quorum(&broker.node).await;
        network.stop(STOP_TIMEOUT).await;
        if let Some(audit) = &broker.security.audit {
            audit.stop().await;
        }

        // Retention must not meet closed logs. On a hanging disk, an earlier wait would keep this node in the quorum.
        shutdown.finish(Phase::Broker).await;
        crate::lookups::store_snapshots(&broker.lookups, &broker.log_dirs.directories).await;
        queue.close();
        broker.partitions.served.clear();

        let epoch = broker.node.epoch();
        let directories = Arc::clone(&broker.log_dirs.directories);
        let closed = tasks::spawn_blocking(move || {
            // The publisher and the cleaner write to the logs, so they end before the directories close.
            let _ = publisher.join();
            if let Some(cleaner) = cleaner.as_ref() {
                cleaner.stop();
            }
            log_dirs::close(&directories, epoch)
        });
        let closed = closed.await.unwrap_or(Err(StorageError::Closed));

        shutdown.stop(Phase::Last).await;
        drop(http);
        closed
    }

    async fn stop_broker(&mut self) {
        let broker = Arc::clone(&self.broker);
        let Some(heartbeats) = self.heartbeats.take() else { return self.stop_serving().await };
        // The upload needs the leaderships, so it precedes their handover.
        last_upload::run(&broker.node, &broker.partitions.tier, Box::pin(crate::points::take_last(&broker.points)))
            .await;

        if single_node::is_single(&broker.node) {
            self.shutdown.stop(Phase::Heartbeats).await;
            self.stop_serving().await;
            single_node::leave(&broker.node).await;
        } else {
            heartbeats.shut_down(&broker.node).await;
            self.shutdown.stop(Phase::Heartbeats).await;
            self.stop_serving().await;
        }
    }

    async fn stop_serving(&mut self) {
        self.shutdown.cancel(Phase::Broker);
        self.broker.coordinators.stop();
        // The wait for busy jobs must not delay the coordinators.
        self.shutdown.stop(Phase::Broker).await;
        self.network.stop_listeners(0..self.addresses.len(), STOP_TIMEOUT).await;

        self.broker.partitions.moves.stop();
        let movers = std::mem::take(&mut self.movers);
        let _ = tasks::spawn_blocking(move || {
            for mover in movers {
                drop(mover.join());
            }
        })
        .await;
    }
}

async fn stop_quorum(node: &Node) {
    tokio::select! {
        biased;
        () = node.quorum.stop() => {}
        () = voters::majority_unreachable(node) => node.quorum.stop_without_successor().await,
    }
}
