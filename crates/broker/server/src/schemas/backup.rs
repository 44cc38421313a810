//! Stores a [backup](tier::backup) of `_schemas` after each change, while the cluster has tiered topics.
//! Later records wait for it.
//!
//! Nodes that start from old directories take over the newer records in the tier. So they take over the newer
//! schemas too. So does the winner of an unclean election, before its backup replaces the former leader's.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use metadata::Image;
use protocol::messages::{TierSchemaRecord, TierSchemas};
use protocol::records::{BatchError, Batches, records};
use protocol::{ErrorCode, PartitionId};
use registry::backup::{Compacted, highest_lost_id};
use registry::{Outcome, Record, Response, TOPIC};
use storage::Log;
use store::StoreError;
use tier::backup::{BackupName, Subject, image_of, is_erased_since};
use tier::{Folder, seal};
use tokio::time::{Instant, sleep};

use super::feed::{self, Bookmark};
use super::follower::DECOMPRESSED_BYTES_MAX;
use super::{PATIENCE, RETRY, Schemas, Unavailable, catch_up, writer};
use crate::node::{Node, Phase, Retry, long_work};
use crate::partitions::tier::upload::backup::{checked_folder, delete_old, folder, newest, newest_first};

const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause between the warnings about an append that only an operator can allow.
const REJECTION_RETRY: Retry = Retry::after(Duration::from_secs(10));

#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Registry(#[from] Unavailable),
}

/// Fails while a leader that has lost all schemas has not read their backup. A new schema could take a lost version,
/// and that conflict would keep all schemas from returning.
pub(super) fn check_recovered(schemas: &Schemas, end: Bookmark) -> Result<(), Unavailable> {
    let node = &schemas.node;
    let has_lost_all = end.offset == 0 && end.leader_epoch > 0 && writer::saved_id(node) > 0;
    let is_compared = schemas.compared_epoch.load(Ordering::Acquire) == end.leader_epoch;
    if has_lost_all && !is_compared && folder(node, &node.published().image).is_some() {
        return Err(Unavailable::now("the topic _schemas is empty, and waits for its backup. Check `yeoul status`"));
    }
    Ok(())
}

/// Runs until the node stops. It has a timer only on the leader of `_schemas`, and only with tiered topics.
pub(crate) async fn run(schemas: Arc<Schemas>) {
    let node = &schemas.node;
    let mut published = schemas.node.published.clone();
    node.scheduler.spawn("schema-backup-barrier", Phase::Broker, release_records(Arc::clone(&schemas)));
    while let Err(obstacle) = recover(&schemas).await {
        pause_after(&schemas, obstacle).await;
    }
    while let Ok(seen) = published.wait_for(|it| duty(node, &it.image).is_some()).await {
        let Some(current) = duty(node, &seen.image) else { continue };
        tokio::select! {
            biased;
            _ = published.wait_for(|it| duty(node, &it.image).as_ref() != Some(&current)) => {}
            Err(obstacle) = follow(&schemas, current.1) => pause_after(&schemas, obstacle).await,
        }
    }
}

async fn release_records(schemas: Arc<Schemas>) {
    let mut confirmed = None;
    loop {
        let check = async { await_backup(&schemas, &mut confirmed).await.map(drop) };
        schemas.partitions.tier.schema_barrier.release_after(check).await;
    }
}

/// The folder and the end of the last backup that a wait has found in the store.
pub(crate) type Confirmation = Option<(Folder, Bookmark)>;

/// Returns the partition of `_schemas` if it has no leader, or if the store still lacks a schema after a wait.
pub(crate) async fn late_partition(
    schemas: &Schemas,
    confirmed: &mut Confirmation,
) -> Result<Option<PartitionId>, StoreError> {
    let committed = schemas.node.quorum.image();
    let Some(topic) = committed.image.topics.by_name(TOPIC) else { return Ok(None) };

    let is_offline = topic.partition(0).is_some_and(|known| known.leading_broker().is_none());
    let is_late = is_offline || await_backup(schemas, confirmed).await?;
    Ok(is_late.then_some(PartitionId::new(topic.id, 0)))
}

/// Returns the newest backup, unless the points have these schemas already.
/// A point needs its own copy, because later backups lack the schemas that are deleted after its moment.
/// A restore rejects a copy from before an erasure, so that needs a successor even with equal records.
pub(crate) async fn changed_since_point(node: &Node, folder: &Folder) -> Result<Option<TierSchemas>, StoreError> {
    let Some((_, current)) = newest::<TierSchemas>(node, folder, Subject::Schemas).await? else { return Ok(None) };
    let of_point = newest::<TierSchemas>(node, folder, Subject::PointSchemas).await?;
    let of_point = of_point.filter(|(_, it)| !is_erased_since(&node.quorum.image().image, it));
    let is_equal = of_point.is_some_and(|(_, it)| it.topic_id == current.topic_id && it.records == current.records);
    Ok(if is_equal { None } else { Some(current) })
}

/// Waits until the store has all acknowledged schemas. Returns whether their backup is still late.
/// It gives up if only the registry fails, because that must not stop the tier.
async fn await_backup(schemas: &Schemas, confirmed: &mut Confirmation) -> Result<bool, StoreError> {
    let node = &schemas.node;
    let Some((folder, start)) = locate(node, &node.quorum.image().image) else { return Ok(false) };
    let Ok(portion) = feed::read(schemas, Bookmark { offset: i64::MAX, ..start }, false).await else {
        return Ok(false);
    };

    // A new leader's high watermark can be too low, but each backup of its epoch has all earlier records.
    let end = Bookmark { offset: portion.high_watermark, ..start };
    let wanted = Some((folder.clone(), end));
    if *confirmed != wanted {
        // The backup waits for this too, which must not use up the patience.
        node.tier_store()?.await_ownership().await?;
    }

    let deadline = Instant::now() + PATIENCE;
    while *confirmed != wanted && Instant::now() < deadline {
        if newest_first(node, &folder, Subject::Schemas).await?.first() >= Some(&name_at(end)) {
            confirmed.clone_from(&wanted);
        } else {
            RETRY.wait().await;
        }
    }
    Ok(*confirmed != wanted)
}

fn name_at(end: Bookmark) -> BackupName {
    BackupName { subject: Subject::Schemas, epoch: end.leader_epoch, offset: end.offset }
}

async fn pause_after(schemas: &Schemas, obstacle: Obstacle) {
    let (Obstacle::Store(error), Some(folder)) = (obstacle, folder(&schemas.node, &schemas.node.published().image))
    else {
        return RETRY.wait().await;
    };
    schemas.partitions.tier.report(&schemas.node, &folder, &error.into());
    sleep(PAUSE_MAX).await;
}

/// Like [`locate`], if this broker must write the backups.
fn duty(node: &Node, image: &Image) -> Option<(Folder, Bookmark)> {
    locate(node, image).filter(|(_, start)| start.leader == node.id)
}

/// Returns the folder of the backups, and the start of the topic at its leader.
fn locate(node: &Node, image: &Image) -> Option<(Folder, Bookmark)> {
    let topic = image.topics.by_name(TOPIC).filter(|topic| topic.partition_count() == 1)?;
    folder(node, image).zip(Bookmark::start_of(image, topic))
}

async fn follow(schemas: &Schemas, start: Bookmark) -> Result<(), Obstacle> {
    let node = &schemas.node;
    let tier = &schemas.partitions.tier;
    let Some(folder) = checked_folder(node, tier).await? else { return Ok(()) };
    let log = || start.partition(&schemas.partitions).map(|it| Arc::clone(&it.log)).map_err(Unavailable::from);
    if let Some((name, backup)) = newest::<TierSchemas>(node, &folder, Subject::Schemas).await? {
        if backup.topic_id != start.topic_id {
            // An operator has deleted the former topic while it was unprotected. Its backups can have higher positions.
            let names = newest_first(node, &folder, Subject::Schemas).await?;
            node.tier_store()?.delete(&Vec::from_iter(names.into_iter().map(|name| folder.key(name)))).await?;
        } else if let Some(offset) = first_lost_offset(&*log()?, name, backup.last_epoch)
            // A deposed leader can find the backup of its successor.
            && name.epoch <= start.leader_epoch
        {
            // Clients can change schemas meanwhile. They must get no lost id, and their deletions must last.
            writer::save_id(node, highest_lost_id(backup.highest_id)).await?;
            let own = read(schemas, start).await?;
            let mut lost = schemas_of(backup.records.clone());
            replay(schemas, Bookmark { offset, ..start }, &mut lost, |it| it.as_ref().is_none_or(Bytes::is_empty))
                .await?;
            if !add_lost(schemas, own, &lost, backup.highest_id).await? {
                set_aside(node, &folder, name, &backup).await?;
            }
        }
    }

    schemas.compared_epoch.store(start.leader_epoch, Ordering::Release);
    loop {
        let begun = Instant::now();
        let (compacted, end) = read(schemas, start).await?;

        let backup = TierSchemas {
            time_ms: node.host.clock.now_ms(),
            topic_id: start.topic_id,
            highest_id: compacted.highest_id.max(writer::saved_id(node)),
            last_epoch: log()?.listed_epoch(end.offset - 1).unwrap_or(-1),
            records: compacted.records().map(|(key, value)| TierSchemaRecord { key, value }).collect(),
        };
        node.tier_store()?.put(&folder.key(name_at(end)), long_work::run_blocking(|| seal(&backup))).await?;
        drop((compacted, backup));
        delete_old(node, tier, &folder).await;

        // Many changes in a row share a backup.
        sleep(PAUSE_MAX.min(begun.elapsed() * 4)).await;
        while feed::read(schemas, end, true).await.map_err(Unavailable::from)?.high_watermark == end.offset {}
    }
}

/// Stores a backup under a name that no newer backup replaces.
async fn set_aside(node: &Node, folder: &Folder, name: BackupName, backup: &TierSchemas) -> Result<(), StoreError> {
    let key = folder.key(format!("conflict-{name}"));
    node.tier_store()?.put(&key, long_work::run_blocking(|| seal(backup))).await?;
    tracing::warn!(key, "saved the last copy of the lost schemas. This object stays until you delete it");
    Ok(())
}

/// Returns the first offset of a backup that the leader's log lacks (KIP-101). The contents cannot tell a loss from a
/// later deletion. `last_epoch` is that of the backup's last record.
fn first_lost_offset(log: &Log, backup: BackupName, last_epoch: i32) -> Option<i64> {
    let (epoch, end) = log.end_offset_for_epoch(last_epoch).unwrap_or((last_epoch, log.log_end_offset()));
    (epoch != last_epoch || end < backup.offset).then_some(end.min(backup.offset))
}

fn schemas_of(records: Vec<TierSchemaRecord>) -> Compacted {
    long_work::run_blocking(|| Compacted::of(records.into_iter().map(|it| (it.key, it.value))))
}

/// Returns the committed records of the topic, and their end.
async fn read(schemas: &Schemas, topic: Bookmark) -> Result<(Compacted, Bookmark), Unavailable> {
    let mut compacted = Compacted::default();
    let end = replay(schemas, Bookmark { offset: 0, ..topic }, &mut compacted, |_| true).await?;
    Ok((compacted, end))
}

/// Applies the committed records with a wanted value from `at` on, and returns the end of the topic.
async fn replay(
    schemas: &Schemas,
    mut at: Bookmark,
    compacted: &mut Compacted,
    is_wanted: fn(&Option<Bytes>) -> bool,
) -> Result<Bookmark, Unavailable> {
    loop {
        let portion = feed::read(schemas, at, false).await?;
        if !portion.is_latest {
            return Err(ErrorCode::OffsetNotAvailable.into());
        }

        let add = || {
            Batches::new(&portion.batches).try_fold(portion.high_watermark, |_, batch| {
                let (header, batch) = batch?;
                for record in records(&portion.batches.slice_ref(batch), DECOMPRESSED_BYTES_MAX)? {
                    let record = record?;
                    if is_wanted(&record.value) {
                        compacted.apply(record.offset, record.key.unwrap_or_default(), record.value);
                    }
                }
                Ok::<_, BatchError>(header.next_offset())
            })
        };
        at.offset = long_work::run_blocking(add).map_err(Unavailable::now)?;
        if at.offset >= portion.high_watermark {
            return Ok(at);
        }
    }
}

/// Succeeds when the registry knows every id of the backups.
/// Only the leader can change that, so the other brokers wait for it.
async fn recover(schemas: &Arc<Schemas>) -> Result<(), Obstacle> {
    let Some(backup) = highest_backup(schemas).await? else { return Ok(()) };
    let lost = schemas_of(backup.records);
    while let Err(error) = take_over(schemas, &lost, backup.highest_id).await {
        sleep(if error.is_lasting { PAUSE_MAX } else { RETRY.pause() }).await;
    }
    Ok(())
}

async fn take_over(schemas: &Arc<Schemas>, lost: &Compacted, highest_id: i32) -> Result<(), Unavailable> {
    let topic = match &*catch_up(schemas).await? {
        known if known.logged_id >= lost.highest_id && known.state.highest_id() >= highest_id => return Ok(()),
        // An earlier attempt has met a conflict, and has skipped the ids.
        known if known.state.highest_id() >= highest_lost_id(highest_id) => return Ok(()),
        known if let Some(position) = known.position => position,
        _ => writer::create_topic(schemas).await?,
    };
    topic.partition(&schemas.partitions)?;
    add_lost(schemas, read(schemas, topic).await?, lost, highest_id).await?;
    Ok(())
}

/// Appends the records that the topic lacks, and skips the ids that the lost log can have used after its backup.
/// Returns `false` if a conflict has kept the records out.
async fn add_lost(
    schemas: &Schemas,
    (own, end): (Compacted, Bookmark),
    lost: &Compacted,
    highest_id: i32,
) -> Result<bool, Unavailable> {
    let skipped = highest_lost_id(highest_id);
    let missing = lost.missing_in(&own);
    let fits = missing.is_ok();
    match missing {
        Ok(mut records) => {
            if own.highest_id < lost.highest_id {
                records.extend(lost.reservations(skipped));
            }
            append_lost(schemas, end, records).await?;
        }
        Err(reason) => tracing::warn!(
            reason,
            "the topic _schemas is in conflict with its backup in the store, so tiered records can lack their schemas. \
             See docs/how-to/develop/schemas.md#restore-the-schemas"
        ),
    }
    writer::save_id(&schemas.node, skipped).await?;
    Ok(fits)
}

/// A rejection is an error, because the next backup would replace the only copy of the records.
async fn append_lost(schemas: &Schemas, end: Bookmark, records: Vec<Record>) -> Result<(), Unavailable> {
    if records.is_empty() {
        return Ok(());
    }
    let outcome = Outcome { highest_id: None, records, response: Response { status: 200, body: String::new() } };
    let response = writer::execute(schemas, end, &outcome).await?.filter(|it| it.status < 500);
    let Response { status, body: reason } = response.ok_or(ErrorCode::RequestTimedOut)?;
    if status != 200 {
        tracing::warn!(
            reason,
            "the topic _schemas is older than its backup in the store, and rejects the newer schemas"
        );
        REJECTION_RETRY.wait().await;
        return Err(Unavailable::lasting(reason));
    }
    tracing::warn!("the topic _schemas was older than its backup in the store, and has the newer schemas again");
    Ok(())
}

/// Returns the backup with the highest id, among those whose records this cluster can have in its tier.
async fn highest_backup(schemas: &Schemas) -> Result<Option<TierSchemas>, StoreError> {
    let node = &schemas.node;
    let mut found = Vec::new();
    if folder(node, &node.published().image).is_none() {
        return Ok(None);
    }
    for id in node
        .tier_store()?
        .folders(&format!("{}/backup", node.cluster_id))
        .await?
        .iter()
        .filter_map(|id| id.parse().ok())
    {
        let folder = Folder::of_backups(&node.cluster_id, id);
        let Some((_, backup)) = newest::<TierSchemas>(node, &folder, Subject::Schemas).await? else { continue };
        let is_current = checked_folder(node, &schemas.partitions.tier).await?.as_ref() == Some(&folder);
        let own = &node.published().image;
        let is_related = if is_current {
            // Otherwise an operator has deleted the topic.
            own.topics.by_id(backup.topic_id).is_some()
        } else {
            // A restored cluster can share the store and the cluster id, but it has other generations.
            let other = newest(node, &folder, Subject::Metadata).await?.and_then(|(_, it)| image_of(&it).ok());
            other.is_none_or(|other| {
                own.tiers.topics().any(|(id, _)| own.tiers.generation(id) == other.tiers.generation(id))
            })
        };
        if is_related {
            found.push(backup);
        }
    }
    Ok(found.into_iter().max_by_key(|it| (it.highest_id, it.time_ms)))
}
