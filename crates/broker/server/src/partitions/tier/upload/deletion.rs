//! Deletes the folders of topics that are no longer tiered, while this broker is the cluster's caretaker of the store.

use std::sync::Arc;
use std::time::Duration;

use ::tier::Folder;
use ::tier::deletion::{may_delete_backups, may_delete_topic};
use metadata::{Image, Tiers};
use protocol::messages::{CommitTierRequest, TierDeletionRecord};
use store::StoreError;

use crate::node::{Node, Retry};
use crate::partitions::tier::Tier;

/// This pause also lets the leaders end their uploads, so that the first deletion usually leaves nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY: Retry = Retry::after(Duration::from_secs(5));

/// Runs until the node stops. Without deletions, it has no timer.
pub(crate) async fn run(node: Arc<Node>, tier: Arc<Tier>) {
    let has_work =
        |image: &Image| image.tiers.deletions().next().is_some() && image.cluster.tier_caretaker() == Some(node.id);
    let mut published = node.published.clone();
    while let Ok(seen) = published.wait_for(|committed| has_work(&committed.image)).await {
        // The writes that also wait for the ownership must end before the listing. The sweep reports any error.
        let _ = async { node.tier_store()?.await_ownership().await }.await;
        tokio::time::sleep(CHECK_INTERVAL).await;

        let deletions = controller::expired_copies(&seen.image, node.host.clock.now_ms());
        if !deletions.is_empty() {
            // The next round repeats a failed commit.
            let _ = node.commit_tier(CommitTierRequest { deletions, ..Default::default() }).await;
        }

        for deletion in Vec::from_iter(controller::due_tier_deletions(&seen.image, node.host.clock.now_ms())) {
            match sweep(&node, &seen.image.tiers, &deletion).await {
                // After a failed commit, the deletion is still due.
                Ok(true) => {
                    _ = node.commit_tier(CommitTierRequest { deletions: vec![deletion], ..Default::default() }).await
                }
                Ok(false) => break,
                Err(error) => {
                    let folder = Folder::new(&node.cluster_id, deletion.topic_id, deletion.generation, 0);
                    tier.report(&node, &folder, &error.into());
                    RETRY.wait().await;
                }
            }
        }
    }
}

/// Deletes a topic's folder, and after the last tiered topic also the backups.
/// Returns false if the metadata did not confirm it.
pub(super) async fn sweep(node: &Node, seen: &Tiers, deletion: &TierDeletionRecord) -> Result<bool, StoreError> {
    let &TierDeletionRecord { topic_id, generation, .. } = deletion;
    let is_deleted = |current: &Tiers| may_delete_topic(seen, current, deletion);
    let topic = Folder::of_topic(&node.cluster_id, topic_id, generation);
    // The listing of a whole topic can be too large.
    for partition in node.tier_store()?.folders(&topic).await? {
        if !delete_if(node, &format!("{topic}/{partition}"), is_deleted).await? {
            return Ok(false);
        }
    }

    match seen.id() {
        Some(id) if may_delete_backups(seen) => {
            delete_if(node, &::tier::backup::prefix(&node.cluster_id, id), may_delete_backups).await
        }
        _ => Ok(true),
    }
}

/// Checks the controller's metadata after the listing, so that a broker with old metadata deletes no new object.
async fn delete_if(node: &Node, prefix: &str, holds: impl Fn(&Tiers) -> bool) -> Result<bool, StoreError> {
    let store = node.tier_store()?;
    let keys = Vec::from_iter(store.list(prefix).await?.into_iter().map(|listed| listed.key));
    if node.catch_up().await.is_err() || !holds(&node.published().image.tiers) {
        return Ok(false);
    }
    store.delete(&keys).await.map(|()| true)
}
