//! Stores the [backups](::tier::backup) of the metadata, while this broker is the caretaker of the store.

use std::sync::Arc;
use std::time::Duration;

use ::tier::backup::{self, BackupName, Subject};
use ::tier::{Folder, seal};
use metadata::Image;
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
            stored = store_metadata(&node, &tier).await.ok().map(|()| seen.image.clone());
        }
        sleep(PAUSE.min(interval)).await;
        // Another caretaker can replace or delete the backups.
        stored = stored.filter(|_| has_work(&node.published().image));
    }
}

/// Does nothing without tiered topics. Reports its error.
pub(super) async fn store_metadata(node: &Node, tier: &Tier) -> Result<(), StoreError> {
    let Some(known) = folder(node, &node.published().image) else { return Ok(()) };
    let checked = tier.checked_backups.get_or_try_init(|| leave_lost_changes(node, &known)).await;
    checked.inspect_err(|error| tier.report(node, &known, &error.clone().into()))?;
    let committed = node.published();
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

/// Each start of a single node has a new epoch, and nobody else writes its backups. So a later backup proves that its directory is old.
async fn leave_lost_changes(node: &Node, folder: &Folder) -> Result<(), StoreError> {
    if !node.quorum.is_only_voter() || node.published().image.cluster.brokers().count() > 1 {
        return Ok(());
    }
    let _ = node.quorum.leadership().wait_for(|it| it.is_active).await;
    let (store, epoch, offset) = (node.tier_store()?, node.quorum.leadership().get().epoch, node.quorum.image().offset);
    let is_lost = |name: BackupName| name.subject == Subject::Metadata && (name.epoch >= epoch || name.offset > offset);
    if store.list(folder.as_str()).await?.iter().filter_map(|file| BackupName::parse(&file.key)).any(is_lost) {
        let folders = store.folders(&format!("{}/backup", node.cluster_id)).await?.len();
        let changed = node.change(|context, _| controller::leave_lost_changes(context, folders)).await;
        changed.map_err(|error| StoreError::Failed(error.to_string()))?;
        tracing::warn!(
            backup = folder.as_str(),
            "this node's data is older than its backup in the store, so it begins a second backup. To get the newer topics and \
             records back, keep the producers away, and run `yeoul storage restore` for an empty node"
        );
    }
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
