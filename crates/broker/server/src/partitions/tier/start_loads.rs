//! Asks the store on behalf of the publisher. After a failure, the publisher repeats its request if it still needs the
//! answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::tier::objects_from;
use ::tier::start::was_aborted;
use futures::StreamExt;
use futures::future::join3;
use host::threads::Mutex;
use protocol::messages::TierEpoch;
use storage::ProducerEntry;
use storage::files::producer_snapshot;
use tokio::sync::oneshot;

use super::status::CATCH_UP_TIMEOUT;
use super::{Tier, TierError};
use crate::node::inbox::Inbox;
use crate::node::{Node, Phase, Retry};
use crate::partitions::replication::PartitionId;
use crate::partitions::{Partitions, Tiered};

/// The number of concurrent requests of each kind.
/// It also limits the logs that start together, while new metadata waits.
const LOADS_MAX: usize = 32;
const RETRY: Retry = Retry::after(Duration::from_secs(1));

/// A producer id and the first offset of its transaction.
pub(super) type Transaction = (i64, i64);

/// The publisher's requests. A partition waits for the tier's end, so these do not queue behind the others.
#[derive(Default)]
pub(super) struct Loads {
    pub(super) ends: Inbox<PartitionId, Wanted>,
    pub(super) manifests: Inbox<PartitionId, Wanted>,
    /// The publisher takes all of them at once.
    pub(super) answers: Mutex<Vec<Answer>>,
}

pub(super) enum Wanted {
    /// Whether this broker's store has the committed manifest.
    Manifest,
    /// The state at the tier's end, with the outcomes of these transactions.
    End(Vec<Transaction>),
}

/// The result of a successful request.
pub(crate) struct Loaded {
    pub(super) tiered: Tiered,
    /// `None` for [`Wanted::Manifest`].
    pub(super) end: Option<TierEnd>,
}

/// What a log needs to continue the tier.
#[derive(Default)]
pub(super) struct TierEnd {
    pub(super) producers: Vec<ProducerEntry>,
    pub(super) epochs: Vec<TierEpoch>,
    /// Whether each transaction was committed.
    pub(super) commits: BTreeMap<Transaction, bool>,
}

/// Tells the publisher to check a partition again.
pub(crate) struct Answer {
    pub(crate) id: PartitionId,
    pub(crate) loaded: Option<Loaded>,
    /// The publisher drops this after the check.
    _checked: oneshot::Sender<()>,
}

struct Loader {
    node: Arc<Node>,
    tier: Arc<Tier>,
    wake: Box<dyn Fn() + Send + Sync>,
}

/// Answers the publisher's requests until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions, wake: Box<dyn Fn() + Send + Sync>) {
    let loader = Loader { node: Arc::clone(node), tier: Arc::clone(&partitions.tier), wake };
    let replicas = Arc::clone(&partitions.replicas);
    node.scheduler.spawn("tier-start", Phase::Broker, async move {
        let Loads { ends, manifests, .. } = &loader.tier.loads;
        join3(loader.serve(ends), loader.serve(manifests), loader.repeat_checks(replicas.below_tier())).await;
    });
}

impl Loader {
    async fn serve(&self, inbox: &Inbox<PartitionId, Wanted>) {
        loop {
            inbox.filled().await;
            let answer = |(id, wanted)| async move { self.answer(id, self.load(id, wanted).await).await };
            futures::stream::iter(inbox.take()).for_each_concurrent(LOADS_MAX, answer).await;
        }
    }

    async fn repeat_checks(&self, inbox: &Inbox<PartitionId, ()>) {
        loop {
            inbox.filled().await;
            futures::stream::iter(inbox.take()).for_each_concurrent(LOADS_MAX, |(id, ())| self.answer(id, None)).await;
        }
    }

    async fn answer(&self, id: PartitionId, loaded: Option<Loaded>) {
        let (checked, has_ended) = oneshot::channel();
        {
            let mut answers = self.tier.loads.answers.lock();
            answers.push(Answer { id, loaded, _checked: checked });
            // With further calls, later answers would overtake the metadata in the publisher's queue.
            if answers.len() == 1 {
                (self.wake)();
            }
        }
        let _ = has_ended.await;
    }

    async fn load(&self, id: PartitionId, wanted: Wanted) -> Option<Loaded> {
        // The leader deletes the manifests of older pointers.
        let newest = || Tiered::in_image(&self.node.quorum.image().image, &self.node.cluster_id, id);
        let tiered = newest().filter(Tiered::has_records)?;
        let loaded = match wanted {
            Wanted::Manifest => self.find_manifest(&tiered).await.map(|()| None).map_err(TierError::Unseen),
            Wanted::End(open) => self.load_end(&tiered, open).await.map(Some).map_err(|it| TierError::Start(it.into())),
        };
        match loaded {
            Ok(end) => return Some(Loaded { tiered, end }),
            Err(error) => self.pause_after(&error, &tiered, newest).await,
        }
        None
    }

    /// A missing manifest is no fault if the leader has replaced it. In a wrong store, the newest one is missing too.
    async fn pause_after(&self, error: &TierError, tiered: &Tiered, newest: impl Fn() -> Option<Tiered>) {
        RETRY.wait().await;
        let Some(probed) = newest().filter(Tiered::has_records) else { return };
        let is_fault = match self.find_manifest(&probed).await {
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

    /// Reads past the cache, and only one byte.
    async fn find_manifest(&self, Tiered { folder, pointer }: &Tiered) -> Result<(), store::StoreError> {
        self.node.tier_store()?.get_range(&folder.key(&pointer.manifest), 0..1).await.map(drop)
    }

    async fn load_end(
        &self,
        Tiered { folder, pointer }: &Tiered,
        open: Vec<Transaction>,
    ) -> Result<TierEnd, TierError> {
        let manifest = self.tier.manifest(&self.node, folder, &pointer.manifest).await?;
        let unfit = |reason| TierError::NoProducers { key: folder.key(&pointer.manifest), reason };
        let last = manifest.objects.last().filter(|last| last.end_offset == pointer.end);
        let last = last.ok_or_else(|| unfit(format!("no object ends at offset {}", pointer.end)))?;
        let last_index = self.tier.index(&self.node, folder, last).await?;
        let producers = match &last_index.producers[..] {
            [] => Vec::new(),
            snapshot => producer_snapshot::decode(snapshot).map_err(|error| unfit(error.to_string()))?,
        };
        let mut commits = BTreeMap::new();
        for (producer_id, first_offset) in open {
            // The last object can lack records of the transaction, and retention can have deleted its first ones.
            let first = objects_from(&manifest, first_offset.max(pointer.start)).first().unwrap_or(last);
            let indexes = [&self.tier.index(&self.node, folder, first).await?, &last_index];
            let is_aborted = indexes.iter().any(|index| was_aborted(index, producer_id, first_offset));
            commits.insert((producer_id, first_offset), !is_aborted);
        }
        Ok(TierEnd { producers, epochs: manifest.epochs.clone(), commits })
    }
}
