//! Reads a partition's copy in the store after the brokers have lost records or offsets.

use ::tier::tail_backups::{self, TailBackupName};
use ::tier::{Folder, chunks_from, objects_from, unseal};
use bytes::Bytes;
use protocol::PartitionId;
use protocol::messages::TierTailBackup;
use protocol::records::Batches;
use storage::Log;
use store::StoreError;

use crate::node::Node;
use crate::partitions::CommittedTier;
use crate::partitions::tier::{Tier, TierError, tier_epochs};

/// The store's part of a log, from some offset on.
pub(crate) struct StoredRun {
    /// Unverified batches, from the first one that ends at or after the offset.
    pub(crate) batches: Bytes,
    /// The store has no further batch below this offset.
    pub(crate) end_offset: i64,
}

impl StoredRun {
    fn new(run: &Bytes, offset: i64, end_offset: i64) -> StoredRun {
        let below = Batches::new(run).map_while(Result::ok).take_while(|(header, _)| header.next_offset() <= offset);
        StoredRun { batches: run.slice(below.map(|(_, batch)| batch.len()).sum::<usize>()..), end_offset }
    }

    fn empty(end_offset: i64) -> StoredRun {
        StoredRun { batches: Bytes::new(), end_offset }
    }
}

impl Tier {
    /// Reads the chunk or the tail backup with an offset of a log.
    pub(crate) async fn stored_run(&self, node: &Node, log: &Log, offset: i64) -> Result<StoredRun, TierError> {
        let copy = stored_copy(node, PartitionId::new(log.id().topic_id, log.id().partition));
        let Some(CommittedTier { folder, pointer }) = copy else { return Ok(StoredRun::empty(i64::MAX)) };
        if offset < pointer.start {
            return Ok(StoredRun::empty(pointer.start));
        }
        if offset >= pointer.end {
            return Ok(read_tail(node, &folder, log, offset).await?);
        }

        let manifest = self.manifest(node, &folder, &pointer.manifest).await?;
        let Some(object) = objects_from(&manifest, offset).first() else { return Ok(StoredRun::empty(pointer.end)) };
        let index = self.index(node, &folder, object).await?;
        let chunk = chunks_from(&index, offset).iter().find(|chunk| chunk.bytes > 0);
        let Some(chunk) = chunk else { return Ok(StoredRun::empty(object.end_offset)) };

        let start = chunk.position.unsigned_abs();
        let positions = start..start + u64::from(chunk.bytes.unsigned_abs());
        let run = node.tier_store()?.get_range(&folder.log_key(object), positions).await?;
        Ok(StoredRun::new(&run, offset, chunk.end_offset))
    }
}

async fn read_tail(node: &Node, folder: &Folder, log: &Log, offset: i64) -> Result<StoredRun, StoreError> {
    let epochs = tier_epochs(&log.epochs());
    let names = tail_backup_names(node, folder).await?;
    let next = names.into_iter().filter(|name| name.end_offset > offset && name.belongs_to(&epochs)).min();
    let Some(name) = next else { return Ok(StoredRun::empty(i64::MAX)) };
    if name.base_offset > offset {
        return Ok(StoredRun::empty(name.base_offset));
    }

    // A damaged tail backup has no batches.
    let stored: TierTailBackup = unseal(node.tier_store()?.get(&name.key(folder)).await?).unwrap_or_default();
    Ok(StoredRun::new(&stored.batches, offset, name.end_offset))
}

pub(crate) async fn tail_backup_names(node: &Node, folder: &Folder) -> Result<Vec<TailBackupName>, StoreError> {
    let listed = node.tier_store()?.list(&tail_backups::prefix(folder)).await?;
    Ok(listed.iter().filter_map(|file| TailBackupName::parse(&file.key)).collect())
}

/// Returns the offset after the last record of a partition in the store. `None` without a copy.
pub(crate) async fn stored_end(node: &Node, id: PartitionId) -> Result<Option<i64>, StoreError> {
    let Some(CommittedTier { folder, pointer }) = stored_copy(node, id) else { return Ok(None) };
    let newest = tail_backups::newest(&tail_backup_names(node, &folder).await?);
    Ok(Some(newest.map_or(0, |name| name.end_offset).max(pointer.end)))
}

/// Returns the newest pointer of a tiered or backed-up partition. The leader deletes the manifests of older pointers.
pub(crate) fn stored_copy(node: &Node, id: PartitionId) -> Option<CommittedTier> {
    CommittedTier::in_image(&node.quorum.image().image, &node.cluster_id, id)
}
