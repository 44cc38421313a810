//! Stores the [backups](::tier::backup) of the metadata, while this broker is the caretaker of the store.

use std::sync::Arc;
use std::time::Duration;

use ::tier::backup::{self, BackupName, Subject};
use ::tier::{Folder, seal};
use metadata::Image;
use quorum::CommittedImage;
use store::StoreError;
use tokio::time::{Instant, sleep};

use super::Tier;
use crate::node::{Node, long_work};

/// Many changes in a row share a backup.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns the folder of the backups. `None` without tiered topics, because the cluster then writes none.
pub(crate) fn folder(node: &Node, image: &Image) -> Option<Folder> {
    image.tiers.topics().next().and(image.tiers.id()).map(|id| Folder::of_backups(&node.cluster_id, id))
}

/// Runs until the node stops. Without tiered topics, it has no timer.
pub(crate) async fn run(node: Arc<Node>, tier: Arc<Tier>) {
    let has_work = |image: &Image| folder(&node, image).is_some() && image.cluster.tier_caretaker() == Some(node.id);
    let (mut published, mut stored, mut compared_at) = (node.published.clone(), None::<Image>, Instant::now());
    while let Ok(seen) = published.wait_for(|committed| has_work(&committed.image)).await {
        // The leaders delete pieces one interval after a new start, so that start must be in the store sooner.
        let interval = Duration::from_millis(node.config().tier.backup_interval_ms) / 2;
        let compares_all = compared_at.elapsed() >= interval;
        compared_at = if compares_all { Instant::now() } else { compared_at };
        if stored.as_ref().is_none_or(|old| backup::is_urgent(old, &seen.image) || (compares_all && *old != seen.image))
        {
            stored = store_metadata(&node, &tier, &seen).await.ok().map(|()| seen.image.clone());
        }
        sleep(PAUSE.min(interval)).await;
        // Another caretaker can replace or delete the backups.
        stored = stored.filter(|_| has_work(&node.published().image));
    }
}

/// Does nothing without tiered topics. Reports its error.
pub(super) async fn store_metadata(node: &Node, tier: &Tier, committed: &CommittedImage) -> Result<(), StoreError> {
    let Some(folder) = folder(node, &committed.image) else { return Ok(()) };
    let name = BackupName { subject: Subject::Metadata, epoch: committed.epoch, offset: committed.offset };
    let encode = || backup::of_image(&committed.image, &node.config(), node.host.clock.now_ms()).map(|it| seal(&it));
    let stored = async {
        let sealed = long_work::run_blocking(encode).map_err(|error| StoreError::Failed(error.to_string()))?;
        node.tier_store()?.put(&folder.key(name), sealed).await
    };
    stored.await.inspect_err(|error| tier.report(node, &folder, &error.clone().into()))?;
    delete_old(node, tier, &folder).await;
    Ok(())
}

/// Deletes the replaced backups of all subjects. After an error, the next backup does that.
pub(crate) async fn delete_old(node: &Node, tier: &Tier, folder: &Folder) {
    let deleted = async {
        let store = node.tier_store()?;
        let keys = store.list(folder.as_str()).await?.into_iter().map(|file| file.key).collect();
        store.delete(&backup::garbage(keys)).await
    };
    deleted.await.unwrap_or_else(|error| tier.report(node, folder, &error.into()));
}
