//! Copies the offsets of a deleted topic from the backup to its kept copy, because the next backup lacks them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use protocol::Uuid;
use protocol::messages::{TierGroup, TierGroups, TierPoint};
use store::StoreError;
use tier::backup::Subject;
use tier::{Folder, seal};

use crate::node::Node;
use crate::partitions::tier::upload::backup;

/// The folders for the offsets of deleted topics, with the ids of these topics.
pub(super) type Copies = BTreeMap<Folder, Uuid>;

/// Coordinators remove offsets before the broker publishes the deletion, so this reads the quorum's metadata.
pub(super) fn copies(node: &Node) -> Copies {
    let committed = node.quorum.image();
    committed
        .image
        .deleted_with_copy()
        .map(|it| (Folder::of_kept_offsets(&node.cluster_id, it.topic_id, it.generation), it.topic_id))
        .collect()
}

/// Gives each copy the start offsets of the share groups from the newest point. Call it before you store the next one.
pub(crate) async fn store_start_offsets(node: &Node, newest: &TierPoint) -> Result<(), StoreError> {
    let committed = node.quorum.image();
    let in_point = BTreeSet::from_iter(newest.topics.iter().map(|it| it.topic_id));
    for deletion in Vec::from_iter(committed.image.deleted_with_copy().filter(|it| in_point.contains(&it.topic_id))) {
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
        store_once(node, &folder, number, &kept).await?;
    }
    Ok(())
}

/// Stores no empty file. The first file stays, because a coordinator in the middle of the deletion has only some
/// groups.
pub(crate) async fn store_once(
    node: &Node,
    folder: &Folder,
    name: impl Display,
    kept: &TierGroups,
) -> Result<(), StoreError> {
    if kept.groups.is_empty() {
        return Ok(());
    }

    let key = folder.key(name);
    let files = node.tier_store()?.files(folder.as_str()).await?;
    if !files.iter().any(|file| file.key == key) {
        node.tier_store()?.put(&key, seal(kept)).await?;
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
