//! Leads an erasure through the tier.
//!
//! 1. A broker confirms its own place only after its [`Write`]s from before the erasure have ended.
//! 2. When all brokers have confirmed, no new copy can arise.
//!    Each leader [rewrites](super::rewrite) its folder, and confirms the partition.
//! 3. The caretaker deletes the topic's former folders, stores a backup that has the erasure, and confirms the tier.
//! 4. The store can complete an abandoned write even later. So each sweep of a leader checks the new tail backups.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::threads::Mutex;
use metadata::{Erasure, Erasures, Image};
use protocol::messages::{ConfirmErasureRequest, ErasurePlace, ErasureRecord};
use protocol::records::ErasedRecords;
use protocol::{PartitionId, Uuid};
use quorum::CommittedImage;
use store::StoreError;
use tokio::time::sleep;

use super::leader::Leader;
use super::{backup, deletion};
use crate::node::{Node, Rest, Retry};
use crate::partitions::tier::Tier;

/// The partitions that finish within this time share a confirmation.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const RETRY: Retry = Retry::after(Duration::from_secs(2));

/// The erasures of a leader's partition.
#[derive(Default)]
pub(super) struct Work {
    pub(super) due: Vec<Arc<ErasureRecord>>,
    pub(super) done: Vec<Uuid>,
    /// Why the last attempt has failed, until it is sent to the controller.
    pub(super) obstacle: Option<String>,
    /// The uptime before which the uploads have their turn, after a failure. Otherwise 0.
    pub(super) retry_ms: i64,
    pub(super) rest: Rest,
}

/// A running write of records to the store. It lasts until it is dropped.
pub(crate) struct Write {
    id: PartitionId,
    /// The erasures that the logs obeyed when the write began.
    obeyed: Erasures,
}

/// The running writes of a broker.
pub(crate) type Writes = Mutex<Vec<Weak<Write>>>;

impl Write {
    /// Returns the records that this write must leave out.
    pub(super) fn erased(&self) -> ErasedRecords {
        records_of(self.id, self.obeyed.iter().map(|erasure| &erasure.request))
    }

    /// Returns when an erasure waits for the end of this write.
    pub(super) async fn outdated(&self, node: &Node) {
        let waits = |erasure: &Erasure| erasure.awaits(node.id) && self.can_copy(&erasure.request);
        let _ = node.published.clone().wait_for(|it| it.image.erasures.iter().any(waits)).await;
    }

    fn can_copy(&self, request: &ErasureRecord) -> bool {
        request.topic_id == self.id.topic_id
            && self.obeyed.get(request.erasure_id).is_none()
            && request.entries.iter().any(|entry| entry.partition == self.id.partition)
    }
}

pub(super) fn records_of<'a>(id: PartitionId, requests: impl Iterator<Item = &'a Arc<ErasureRecord>>) -> ErasedRecords {
    let entries = requests.filter(|request| request.topic_id == id.topic_id).flat_map(|request| &request.entries);
    ErasedRecords::new(id.topic_id, entries.filter(|entry| entry.partition == id.partition))
        .with_wildcard(columns::key::json_wildcard)
}

/// Returns the records that a leader has already removed from the folder of a partition.
pub(super) fn removed_records(id: PartitionId, erasures: &Erasures) -> ErasedRecords {
    let is_rewritten = |tier: &ErasurePlace| !tier.pending_partitions.contains(&id.partition);
    let rewritten = erasures.iter().filter(|it| it.places.get(&ErasurePlace::TIER).is_some_and(is_rewritten));
    records_of(id, rewritten.map(|erasure| &erasure.request))
}

impl Leader {
    /// Call it before reading the records.
    pub(super) fn begin_write(&self) -> Arc<Write> {
        let mut writes = self.tier.writes.lock();
        let write = Arc::new(Write { id: self.term.id, obeyed: self.node.published().image.erasures.clone() });
        writes.retain(|write| write.strong_count() > 0);
        writes.push(Arc::downgrade(&write));
        write
    }
}

impl Tier {
    /// Whether a running or a future write of this broker can still copy the records of an erasure.
    pub(crate) fn can_copy(&self, node: &Node, request: &ErasureRecord) -> bool {
        let writes = self.writes.lock();
        let image = &node.published().image;
        (image.tiers.id().is_some() && image.erasures.get(request.erasure_id).is_none())
            || writes.iter().filter_map(Weak::upgrade).any(|write| write.can_copy(request))
    }
}

/// Runs until the node stops. It has a timer only while an erasure waits for nothing before the tier.
pub(crate) async fn run(node: Arc<Node>, tier: Arc<Tier>) {
    let mut published = node.published.clone();
    while let Ok(seen) = published.wait_for(|committed| due(&committed.image).next().is_some()).await {
        for report in exchange_with_leaders(&tier, &seen.image) {
            // The next round repeats a lost confirmation.
            let _ = node.confirm_erasure(report).await;
        }

        let rewritten = due(&seen.image).filter(|(_, partitions)| partitions.is_empty());
        let rewritten = Vec::from_iter(rewritten.map(|(request, _)| &**request));
        if !rewritten.is_empty() && seen.image.cluster.tier_caretaker() == Some(node.id) {
            confirm_tier(&node, &tier, &seen, &rewritten).await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn due(image: &Image) -> impl Iterator<Item = (&Arc<ErasureRecord>, &[i32])> {
    image.erasures.iter().filter_map(|it| Some((&it.request, controller::partitions_to_rewrite(image, it)?)))
}

fn report_for(requests: &[&ErasureRecord]) -> ConfirmErasureRequest {
    let erasure_ids = requests.iter().map(|request| request.erasure_id).collect();
    ConfirmErasureRequest { erasure_ids, node_id: ErasurePlace::TIER, ..Default::default() }
}

/// Gives the leaders of this broker their work, and returns their results.
fn exchange_with_leaders(tier: &Tier, image: &Image) -> Vec<ConfirmErasureRequest> {
    let leaders = tier.leaders.progress.lock().clone();
    let mut reports = Vec::new();
    let mut blocked = Vec::new();
    for (request, partitions) in due(image) {
        let mut report = report_for(&[request]);
        for &number in partitions {
            let Some(leader) = leaders.get(&PartitionId::new(request.topic_id, number)) else { continue };
            let mut progress = leader.lock();
            if progress.erasures.done.contains(&request.erasure_id) {
                report.tier_partitions.push(number);
                continue;
            }

            if progress.erasures.due.iter().all(|known| known.erasure_id != request.erasure_id) {
                progress.erasures.due.push(Arc::clone(request));
            }
            progress.has_work.notify_one();
            if let Some(obstacle) = &progress.erasures.obstacle {
                report.obstacle = format!("{}-{number}: {obstacle}", request.topic_name);
                blocked.push(leader);
            }
        }
        if !report.tier_partitions.is_empty() || !report.obstacle.is_empty() {
            reports.push(report);
        }
    }

    for leader in blocked {
        leader.lock().erasures.obstacle = None;
    }
    reports
}

async fn confirm_tier(node: &Node, tier: &Tier, seen: &CommittedImage, requests: &[&ErasureRecord]) {
    let report = match finish(node, tier, seen, requests).await {
        Ok(None) => return,
        Ok(Some(keeps_versions)) => ConfirmErasureRequest { keeps_versions, ..report_for(requests) },
        Err(error) => ConfirmErasureRequest { obstacle: error.to_string(), ..report_for(requests) },
    };

    for ids in report.erasure_ids.chunks(ConfirmErasureRequest::ERASURES_AT_ONCE) {
        if node.confirm_erasure(ConfirmErasureRequest { erasure_ids: ids.to_vec(), ..report.clone() }).await.is_err() {
            return RETRY.wait().await;
        }
    }
    if !report.obstacle.is_empty() {
        RETRY.wait().await;
    }
}

/// Returns whether the store keeps old versions, or `None` if the metadata was outdated.
async fn finish(
    node: &Node,
    tier: &Tier,
    seen: &CommittedImage,
    requests: &[&ErasureRecord],
) -> Result<Option<bool>, StoreError> {
    let tiers = &seen.image.tiers;
    // An upload can have ended after the first deletion of a folder.
    for former in Vec::from_iter(tiers.deletions().filter(|it| requests.iter().any(|r| r.topic_id == it.topic_id))) {
        if !deletion::sweep(node, tiers, former).await? {
            return Ok(None);
        }
    }

    // The store can still complete a write that has timed out. A restore then needs the erasure.
    backup::store_metadata(node, tier).await?;
    node.tier_store()?.keeps_versions().await.map(Some)
}
