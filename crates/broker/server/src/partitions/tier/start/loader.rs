//! Asks the store on behalf of the publisher. After a failure, the publisher repeats its request if it still needs the
//! answer.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ::tier::Folder;
use diagnostics::ReplicaFault;
use futures::StreamExt;
use futures::future::join5;
use host::threads::Mutex;
use protocol::PartitionId;
use protocol::messages::alter_partition_request::PartitionData;
use tokio::sync::oneshot;

use super::backup_load::{BackupLoad, BackupLoader, LoadError};
use super::tier_end::{TierEnd, Transaction, find_manifest};
use crate::node::inbox::Inbox;
use crate::node::{Node, Phase, Retry};
use crate::partitions::replication::{Replicas, withdrawals};
use crate::partitions::tier::errors::CATCH_UP_TIMEOUT;
use crate::partitions::tier::read::salvage::stored_copy;
use crate::partitions::tier::{Tier, TierError};
use crate::partitions::{CommittedTier, Partitions};

/// The number of concurrent requests of each kind.
/// It also limits the logs that start together, while new metadata waits.
const LOADS_MAX: usize = 32;
const RETRY: Retry = Retry::after(Duration::from_secs(1));
const BACKUP_RETRY: Retry = Retry::exponential(Duration::from_secs(1), Duration::from_secs(10));

/// The publisher's requests. A partition waits for the tier's end, so these do not queue behind the others.
#[derive(Default)]
pub(crate) struct Loads {
    pub(super) ends: Inbox<PartitionId, StoreRequest>,
    pub(super) manifests: Inbox<PartitionId, StoreRequest>,
    pub(super) backups: Inbox<PartitionId, Weak<BackupLoad>>,
    /// See [`controller::loss_report`].
    pub(super) losses: Inbox<PartitionId, PartitionData>,
    /// The backed-up replicas that wait for the store.
    pub(super) faults: Mutex<BTreeMap<PartitionId, ReplicaFault>>,
    /// The publisher takes all of them at once.
    pub(super) answers: Mutex<Vec<Answer>>,
}

/// What the publisher needs from the store.
pub(super) enum StoreRequest {
    /// Whether this broker's store has the committed manifest.
    Manifest,
    /// The state at the tier's end, with the outcomes of these transactions.
    End(Vec<Transaction>),
}

/// The result of a successful request.
pub(super) enum StoreReply {
    /// This folder has the committed manifest.
    Manifest(Folder),
    /// The state at the end of this pointer. It was the newest one when the loader took the request.
    End(CommittedTier, TierEnd),
}

/// Tells the publisher to check a partition again.
pub(super) struct Answer {
    pub(super) id: PartitionId,
    /// `None` after a failure, and if the store was not asked.
    pub(super) reply: Option<StoreReply>,
    /// The publisher drops this after the check.
    _checked: oneshot::Sender<()>,
}

struct Loader {
    node: Arc<Node>,
    tier: Arc<Tier>,
    replicas: Arc<Replicas>,
    backups: BackupLoader,
    wake: Box<dyn Fn() + Send + Sync>,
}

/// Answers the publisher's requests until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions, wake: Box<dyn Fn() + Send + Sync>) {
    let loader = Arc::new(Loader {
        node: Arc::clone(node),
        tier: Arc::clone(&partitions.tier),
        replicas: Arc::clone(&partitions.replicas),
        backups: BackupLoader::new(node, &partitions.tier),
        wake,
    });

    node.scheduler.spawn("tier-start", Phase::Broker, async move {
        let Loads { ends, manifests, .. } = &loader.tier.loads;
        let checks = loader.repeat_checks(loader.replicas.below_tier());
        join5(loader.serve(ends), loader.serve(manifests), checks, loader.start_backup_loads(), loader.report_losses())
            .await;
    });
}

impl Loader {
    async fn serve(&self, inbox: &Inbox<PartitionId, StoreRequest>) {
        loop {
            inbox.filled().await;
            let answer = |(id, request)| async move { self.answer(id, self.load(id, request).await).await };
            futures::stream::iter(inbox.take()).for_each_concurrent(LOADS_MAX, answer).await;
        }
    }

    /// The publisher's next check repeats a lost or rejected report.
    async fn report_losses(&self) {
        loop {
            self.tier.loads.losses.filled().await;
            let reports =
                Vec::from_iter(self.tier.loads.losses.take().into_iter().map(|(id, report)| (id.topic_id, report)));
            withdrawals::send(&self.node, &reports).await;

            RETRY.wait().await;
            for (topic_id, report) in reports {
                self.replicas.below_tier().put(PartitionId::new(topic_id, report.partition_index), ());
            }
        }
    }

    async fn start_backup_loads(self: &Arc<Self>) {
        loop {
            self.tier.loads.backups.filled().await;
            for load in self.tier.loads.backups.take().values().filter_map(Weak::upgrade) {
                self.node.scheduler.spawn("backup-load", Phase::Broker, Arc::clone(self).load_backup(load));
            }
        }
    }

    /// Runs until the load is complete or cancelled.
    async fn load_backup(self: Arc<Self>, load: Arc<BackupLoad>) {
        let mut retry = BACKUP_RETRY;
        let mut begun = None;
        while !load.has_ended() {
            let copy = stored_copy(&self.node, load.id);
            if let Err(error) = Box::pin(self.backups.attempt(&load, &mut begun)).await {
                load.has_failed.store(true, Ordering::Release);
                retry.wait().await;
                retry.back_off();
                // A new manifest explains missing files.
                if !load.has_ended() && stored_copy(&self.node, load.id) == copy {
                    self.report_failure(&load, &error);
                }
            }
            self.answer(load.id, None).await;
        }
    }

    fn report_failure(&self, load: &BackupLoad, error: &LoadError) {
        let error = TierError::Load { partition: load.log.id().to_string(), cause: error.to_string() };
        self.tier.report(&self.node, &load.folder, &error);
        // Another in-sync replica may be whole. The partition then needs no store.
        self.replicas.withdraw(load.id);
    }

    async fn repeat_checks(&self, inbox: &Inbox<PartitionId, ()>) {
        loop {
            inbox.filled().await;
            futures::stream::iter(inbox.take()).for_each_concurrent(LOADS_MAX, |(id, ())| self.answer(id, None)).await;
        }
    }

    async fn answer(&self, id: PartitionId, reply: Option<StoreReply>) {
        let (checked, has_ended) = oneshot::channel();
        {
            let mut answers = self.tier.loads.answers.lock();
            answers.push(Answer { id, reply, _checked: checked });
            // With further calls, later answers would overtake the metadata in the publisher's queue.
            if answers.len() == 1 {
                (self.wake)();
            }
        }
        let _ = has_ended.await;
    }

    async fn load(&self, id: PartitionId, request: StoreRequest) -> Option<StoreReply> {
        let newest = || stored_copy(&self.node, id);
        let tiered = newest().filter(CommittedTier::has_records)?;

        let error = match request {
            StoreRequest::Manifest => match find_manifest(&self.node, &tiered).await {
                Ok(()) => return Some(StoreReply::Manifest(tiered.folder.clone())),
                Err(error) => TierError::Unseen(error),
            },
            StoreRequest::End(open) => match self.tier.load_end(&self.node, &tiered, open).await {
                Ok(end) => return Some(StoreReply::End(tiered.clone(), end)),
                Err(error) => TierError::Start(error.into()),
            },
        };

        self.pause_after(&error, &tiered, newest).await;
        None
    }

    /// A missing manifest is no fault if the leader has replaced it. In a wrong store, the newest one is missing too.
    async fn pause_after(&self, error: &TierError, tiered: &CommittedTier, newest: impl Fn() -> Option<CommittedTier>) {
        RETRY.wait().await;
        let Some(probed) = newest().filter(CommittedTier::has_records) else { return };

        let is_fault = match find_manifest(&self.node, &probed).await {
            Ok(()) => probed == *tiered,
            Err(store::StoreError::NotFound(_)) => {
                self.node.catches_up(CATCH_UP_TIMEOUT).await && newest() == Some(probed)
            }
            Err(_) => true,
        };

        if is_fault {
            self.tier.report(&self.node, &tiered.folder, error);
        }
    }
}

impl Tier {
    /// Returns the replicas that have no role until they have loaded their backups.
    pub(crate) fn faults(&self) -> Vec<ReplicaFault> {
        self.loads.faults.lock().values().cloned().collect()
    }
}
