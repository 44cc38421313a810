//! Copies the offsets of a deleted topic from the backup to its kept copy, because the next backup lacks them.

use std::collections::BTreeMap;

use protocol::Uuid;
use protocol::messages::{TierGroup, TierGroups};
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
    let image = &committed.image;
    let deleted = image.tiers.restorable().filter(|(it, _)| image.topics.by_id(it.topic_id).is_none());
    deleted
        .map(|(it, _)| (Folder::of_kept_offsets(&node.cluster_id, it.topic_id, it.generation), it.topic_id))
        .collect()
}

/// Gives each copy its offsets from the newest backup of a partition of `__consumer_offsets`.
pub(super) async fn store(node: &Node, backups: &Folder, number: i32, copies: Copies) -> Result<(), StoreError> {
    if copies.is_empty() {
        return Ok(());
    }
    let newest = backup::newest::<TierGroups>(node, backups, Subject::Groups(number)).await?;
    let Some((_, newest)) = newest else { return Ok(()) };

    for (folder, topic_id) in copies {
        let kept = of_topic(&newest, topic_id);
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

fn of_topic(all: &TierGroups, topic_id: Uuid) -> TierGroups {
    let groups = all.groups.iter().map(|group| TierGroup {
        group_id: group.group_id.clone(),
        offsets: group.offsets.iter().filter(|it| it.topic_id == topic_id).cloned().collect(),
    });
    TierGroups { time_ms: all.time_ms, groups: groups.filter(|it| !it.offsets.is_empty()).collect() }
}
