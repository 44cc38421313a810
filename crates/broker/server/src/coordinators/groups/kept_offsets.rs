//! Copies the offsets of a deleted topic from the backup to its kept copy, because the next backup lacks them.

use std::collections::BTreeMap;

use metadata::Image;
use protocol::Uuid;
use protocol::messages::{TierDeletionRecord, TierGroup, TierGroups, TierPoint};
use store::StoreError;
use tier::backup::Subject;
use tier::{Folder, seal};

use crate::node::Node;
use crate::partitions::tier::upload::backup;

/// The folders for the offsets of deleted topics, with the ids of these topics.
pub(super) type Copies = BTreeMap<Folder, Uuid>;

/// Coordinators remove offsets before the broker publishes the deletion, so this reads the quorum's metadata.
pub(super) fn copies(node: &Node) -> Copies {
    deleted(&node.quorum.image().image)
        .map(|it| (Folder::of_kept_offsets(&node.cluster_id, it.topic_id, it.generation), it.topic_id))
        .collect()
}

fn deleted(image: &Image) -> impl Iterator<Item = &TierDeletionRecord> {
    image.tiers.restorable().map(|(it, _)| it).filter(|it| image.topics.by_id(it.topic_id).is_none())
}

/// Gives each copy the start offsets of the share groups from the newest point. Call it before you store the next one.
pub(crate) async fn store_start_offsets(node: &Node, newest: &TierPoint) -> Result<(), StoreError> {
    let committed = node.quorum.image();
    let is_in_point = |it: &&TierDeletionRecord| newest.topics.iter().any(|topic| topic.topic_id == it.topic_id);
    for deletion in Vec::from_iter(deleted(&committed.image).filter(is_in_point)) {
        let groups = of_topic(&newest.share_groups, deletion.topic_id);
        if !groups.is_empty() {
            let folder = Folder::of_kept_start_offsets(&node.cluster_id, deletion.topic_id, deletion.generation);
            node.tier_store()?.put(&folder.key(0), seal(&TierGroups { time_ms: newest.time_ms, groups })).await?;
        }
    }
    Ok(())
}

/// Gives each copy its offsets from the newest backup of a partition of `__consumer_offsets`.
pub(super) async fn store(node: &Node, backups: &Folder, number: i32, copies: Copies) -> Result<(), StoreError> {
    if copies.is_empty() {
        return Ok(());
    }
    let newest = backup::newest::<TierGroups>(node, backups, Subject::Groups(number)).await?;
    let Some((_, newest)) = newest else { return Ok(()) };

    for (folder, topic_id) in copies {
        let kept = TierGroups { time_ms: newest.time_ms, groups: of_topic(&newest.groups, topic_id) };
        if kept.groups.is_empty() {
            continue;
        }
        // The first file stays, because a backup from the middle of the deletion has only some groups.
        let key = folder.key(number);
        let files = node.tier_store()?.list(folder.as_str()).await?;
        if !files.iter().any(|file| file.key == key) {
            node.tier_store()?.put(&key, seal(&kept)).await?;
        }
    }
    Ok(())
}

fn of_topic(all: &[TierGroup], topic_id: Uuid) -> Vec<TierGroup> {
    let groups = all.iter().map(|group| TierGroup {
        group_id: group.group_id.clone(),
        offsets: group.offsets.iter().filter(|it| it.topic_id == topic_id).cloned().collect(),
    });
    groups.filter(|it| !it.offsets.is_empty()).collect()
}
