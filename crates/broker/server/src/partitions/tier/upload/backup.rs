//! Stores the [backups](::tier::backup) of the metadata, while this broker is the caretaker of the store.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::tier::backup::{self, BackupName, Subject};
use ::tier::schedule::scan_pause;
use ::tier::{Folder, seal, unseal};
use host::threads::Mutex;
use metadata::{Image, LeaderRecovery};
use protocol::Message;
use protocol::messages::commit_tier_request::NewestBackup;
use protocol::messages::{CommitTierRequest, TierMetadata};
use store::StoreError;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};

use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::node::{LastSuccess, Node, long_work};
use crate::partitions::tier::{Tier, TierError};

/// Many changes in a row share a backup.
const PAUSE: Duration = Duration::from_secs(1);
/// A copy of an idle cluster passes for the original for at most this long.
const TOKEN_INTERVAL_MS: i64 = 3_600_000;

/// Makes tail backups and uploads wait for the backup of the schemas.
/// Otherwise, a restored cluster could not decode their records.
#[derive(Default)]
pub(crate) struct SchemaBackupBarrier {
    waiting: Mutex<Vec<oneshot::Sender<Result<(), StoreError>>>>,
    added: Notify,
}

impl SchemaBackupBarrier {
    /// Returns when the records that were committed before this call may enter the store.
    pub(super) async fn wait(&self, node: &Node) -> Result<(), TierError> {
        if node.quorum.image().image.topics.by_name(registry::TOPIC).is_none() {
            return Ok(());
        }
        let (sender, released) = oneshot::channel();
        self.waiting.lock().push(sender);
        self.added.notify_one();
        Ok(released.await.or(Err(TierError::Stopping))??)
    }

    /// Waits for callers of `wait`. Only then runs `check`, and gives them its result.
    pub(crate) async fn release_after(&self, check: impl Future<Output = Result<(), StoreError>>) {
        self.added.notified().await;
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let result = check.await;
        for sender in waiting {
            drop(sender.send(result.clone()));
        }
    }
}

/// The partitions of `__consumer_offsets` that can lack offsets of the backup, with the epochs of their elections.
/// An empty log alone proves no loss, because a partition without groups has one too.
#[derive(Default)]
pub(crate) struct UncleanElections(Mutex<BTreeMap<i32, i32>>);

impl UncleanElections {
    /// Call it before a coordinator starts with this image. Followers note an election too, since they can lead next.
    pub(crate) fn note(&self, image: &Image) {
        let mut epochs = self.0.lock();
        match image.topics.by_name(CONSUMER_OFFSETS) {
            Some(topic) if image.tiers.id().is_some() && image.tiers.has_copies() => {
                let unclean = topic.partitions().filter(|(_, it)| it.leader_recovery == LeaderRecovery::Recovering);
                epochs.extend(unclean.map(|(number, it)| (number, it.leader_epoch)));
            }
            _ => epochs.clear(),
        }
    }

    /// Notes that the coordinator of this epoch has the backup's offsets.
    pub(crate) fn settle(&self, partition: i32, leader_epoch: i32) {
        self.0.lock().retain(|number, epoch| *number != partition || *epoch > leader_epoch);
    }

    pub(crate) fn contains(&self, partition: i32) -> bool {
        self.0.lock().contains_key(&partition)
    }
}

/// Returns the folder of the backups. `None` without tiered topics, because the cluster then writes none.
pub(crate) fn folder(node: &Node, image: &Image) -> Option<Folder> {
    let tier_id = image.tiers.id()?;
    image.tiers.has_copies().then(|| Folder::of_backups(&node.cluster_id, tier_id))
}

/// Runs until the node stops. Without tiered topics, it has no timer.
pub(crate) async fn run(node: Arc<Node>, tier: Arc<Tier>, success: LastSuccess) {
    let has_work = |image: &Image| folder(&node, image).is_some() && image.cluster.tier_caretaker() == Some(node.id);
    let mut published = node.published.clone();
    let mut stored = None::<Image>;
    let mut compared_at = Instant::now();
    let mut renewed_ms = node.host.clock.uptime_ms();

    while let Ok(seen) = published.wait_for(|committed| has_work(&committed.image)).await {
        // A restore brings deleted records back until the store has their partition's new start.
        let interval = Duration::from_millis(node.config().tier.backup_interval_ms) / 2;

        let compares_all = compared_at.elapsed() >= interval;
        if compares_all {
            compared_at = Instant::now();
        }
        // An unchanged image compares in constant time, so an idle cluster visits no topic.
        let is_outdated = |old: &Image| *old != seen.image && (compares_all || backup::is_urgent(old, &seen.image));
        if stored.as_ref().is_none_or(is_outdated) {
            stored = store_metadata(&node, &tier).await.ok().map(|()| seen.image.clone());
        }
        success.record_if(stored.is_some());

        // Only an owner has stored a backup, so a copy never catches up with the token.
        if stored.is_some() && node.host.clock.uptime_ms() - renewed_ms >= TOKEN_INTERVAL_MS {
            let request = CommitTierRequest { renews_token: true, ..Default::default() };
            if node.commit_tier(request).await.is_ok() {
                renewed_ms = node.host.clock.uptime_ms();
            }
        }

        sleep(scan_pause(PAUSE, seen.image.topics.len()).min(interval)).await;
        // Another caretaker can replace or delete the backups.
        if stored.is_some() && !has_work(&node.published().image) {
            stored = None;
        }
    }
}

/// Like [`folder`], but never returns a folder with changes that the cluster has lost. Reports its error.
pub(crate) async fn checked_folder(node: &Node, tier: &Tier) -> Result<Option<Folder>, StoreError> {
    let seen = node.published();
    let Some(known) = folder(node, &seen.image) else { return Ok(None) };
    let checked = tier.checked_backups.get_or_try_init(|| bar_if_behind(node)).await;
    checked.inspect_err(|error| tier.report(node, &known, &error.clone().into()))?;
    Ok(folder(node, &node.published().image))
}

/// Does nothing without tiered topics. Reports its error.
pub(crate) async fn store_metadata(node: &Node, tier: &Tier) -> Result<(), StoreError> {
    if checked_folder(node, tier).await?.is_none() {
        return Ok(());
    }

    let committed = node.published();
    let Some(folder) = folder(node, &committed.image) else { return Ok(()) };

    let name = BackupName { subject: Subject::Metadata, epoch: committed.epoch, offset: committed.offset };
    let last_batch_ms = node.last_batch_ms(committed.offset).unwrap_or(-1);
    let encode = || {
        backup::of_image(&committed.image, &node.config(), node.host.clock.now_ms())
            .map(|it| seal(&TierMetadata { last_batch_ms, ..it }))
    };

    let stored = async {
        let sealed = long_work::run_blocking(encode).map_err(|error| StoreError::Failed(error.to_string()))?;
        node.tier_store()?.put(&folder.key(name), sealed).await
    };
    stored.await.inspect_err(|error| tier.report(node, &folder, &error.clone().into()))?;
    delete_old(node, tier, &folder).await;
    Ok(())
}

/// Shows the newest backup to the controller. Only its log is sure to have every committed change, so lag never passes
/// for a loss.
pub(crate) async fn bar_if_behind(node: &Node) -> Result<(), StoreError> {
    // A copy that has deleted all its topics needs the comparison too.
    let Some(tier_id) = node.published().image.tiers.id() else { return Ok(()) };
    let folder = Folder::of_backups(&node.cluster_id, tier_id);
    let newest_backup = Some(NewestBackup { tier_id, ..read_newest(node, &folder).await? });

    let request = CommitTierRequest { newest_backup, ..Default::default() };
    let is_decided = || async { node.commit_tier(request.clone()).await.is_ok() && node.catch_up().await.is_ok() };
    // A broker often becomes the caretaker while the active controller stops, so the first answer can be lost.
    let is_answered = is_decided().await;
    if !is_answered && !is_decided().await {
        return Err(StoreError::Failed("the backup waits for the controller. Check `yeoul status`".into()));
    }

    if node.published().image.tiers.id() != Some(tier_id) {
        tracing::warn!(
            backup = folder.as_str(),
            "the cluster's data is older than its backup in the store, so it is barred from uploads and deletions. If \
             this is a copy of another cluster, stop it. To get the newer topics and records back, keep the producers away, \
             and run `yeoul backup restore` for an empty cluster. To continue with this data, as after a recovery of the \
             quorum, run `yeoul storage claim --execute --bootstrap-server HOST:PORT`"
        );
    }
    Ok(())
}

/// Without a backup, the position is zero, which each log has.
async fn read_newest(node: &Node, folder: &Folder) -> Result<NewestBackup, StoreError> {
    let store = node.tier_store()?;
    let empty = NewestBackup {
        backup_folders: store.folders(&format!("{}/backup", node.cluster_id)).await?.len() as u16,
        owner_branch: store.heartbeat(store.await_id().await?).await?.branch,
        ..Default::default()
    };

    let Some(&newest) = newest_first(node, folder, Subject::Metadata).await?.first() else { return Ok(empty) };
    let TierMetadata { last_batch_ms, token, .. } = unseal(store.get(&folder.key(newest)).await?).unwrap_or_default();
    Ok(NewestBackup { epoch: newest.epoch, end_offset: newest.offset, last_batch_ms, token, ..empty })
}

/// Deletes the replaced backups of all subjects. After an error, the next backup does that.
pub(crate) async fn delete_old(node: &Node, tier: &Tier, folder: &Folder) {
    let deleted = async {
        let store = node.tier_store()?;
        let keys = store.files(folder.as_str()).await?.into_iter().map(|file| file.key).collect();
        store.delete(&backup::garbage(keys)).await
    };
    deleted.await.unwrap_or_else(|error| tier.report(node, folder, &error.into()));
}

/// Skips damaged backups.
pub(crate) async fn newest<M: Message>(
    node: &Node,
    folder: &Folder,
    subject: Subject,
) -> Result<Option<(BackupName, M)>, StoreError> {
    for name in newest_first(node, folder, subject).await? {
        if let Ok(backup) = unseal(node.tier_store()?.get(&folder.key(name)).await?) {
            return Ok(Some((name, backup)));
        }
    }
    Ok(None)
}

pub(crate) async fn newest_first(
    node: &Node,
    folder: &Folder,
    subject: Subject,
) -> Result<Vec<BackupName>, StoreError> {
    let files = node.tier_store()?.files(folder.as_str()).await?;
    let mut names =
        Vec::from_iter(files.iter().filter_map(|file| BackupName::parse(&file.key)).filter(|it| it.subject == subject));
    names.sort_by_key(|name| Reverse(*name));
    Ok(names)
}
