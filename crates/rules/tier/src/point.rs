//! A *point* describes the whole cluster at one moment. It has a *cut* for each partition, the offsets of the groups,
//! and the producers whose commit is decided. `docs/internals/decisions/backup.md#one-moment` has the reasons.
//!
//! A *round* takes a point. It asks the [`leaders`] for their cuts, waits until the store has the records of each
//! ([`CutState`]), and stores the result of [`assemble`].
//!
//! A restore takes the newest intact point, and then for each partition:
//!
//! 1. [`cut_of`] finds the offsets that the partition had at that moment.
//! 2. [`can_return`] decides whether the store still has exactly these records.
//! 3. [`narrow`] removes all other records from the [`Plan`].
//!
//! If one of the first two steps fails, the partition gets its newest records, and the restore reports that.

use std::collections::{BTreeMap, BTreeSet};

use config::keys::topic::REMOTE_LOG_COPY_DISABLE;
use metadata::{Image, RESTORE_POINTS, Topic};
use protocol::messages::{
    TierCut, TierEpoch, TierGroup, TierGroupOffset, TierObject, TierPartitionId, TierPoint, TierPointPart,
    TierPointTopic,
};
use protocol::{PartitionId, Uuid};

use crate::copy::is_first_copy_unfinished;
use crate::objects_from;
use crate::restore::{Plan, end_of};
use crate::tail_backups::{chain, epoch_before};

/// After rounds have failed for this time, they omit the partitions that delay them.
pub const PATIENCE_MS: i64 = 600_000;
/// The first round that omits a partition needs some time too.
const MARGIN_MS: i64 = 60_000;

const CONSUMER_OFFSETS: &str = "__consumer_offsets";
const SHARE_GROUP_STATE: &str = "__share_group_state";
const COORDINATOR_TOPICS: [&str; 3] = [CONSUMER_OFFSETS, SHARE_GROUP_STATE, "__transaction_state"];

/// The leader of a partition, and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// `None` if no broker leads it.
    pub broker: Option<i32>,
    /// The leader epoch.
    pub epoch: i32,
}

/// Whether each running broker answers the rounds.
pub fn are_known(image: &Image) -> bool {
    let mut running = image.cluster.brokers().filter(|it| !it.fenced);
    running.all(|broker| broker.features.iter().any(|it| it.name == RESTORE_POINTS))
}

/// Whether the cluster runs rounds.
pub fn are_taken(image: &Image) -> bool {
    image.tiers.topics().next().is_some() && !image.tiers.is_barred() && are_known(image)
}

/// Whether rounds cut a partition. They omit topics without a copy, first copies and paused tiers.
pub fn covers(image: &Image, topic: &Topic, partition: i32) -> bool {
    let Some(generation) = image.tiers.generation(topic.id) else { return false };
    if image.tiers.is_tiered(topic.id) {
        return image.configs.of_topic(&topic.name).get(REMOTE_LOG_COPY_DISABLE) != Some(true);
    }

    let pointer = image.tiers.pointer(topic.id, partition).cloned().unwrap_or_default();
    !is_first_copy_unfinished(generation, &pointer)
}

/// Returns the partitions that a round reads: those that it [covers], and those of the coordinators.
pub fn leaders(image: &Image) -> BTreeMap<PartitionId, Leadership> {
    let mut leaders = BTreeMap::new();
    for topic in image.topics.iter() {
        let has_coordinators = COORDINATOR_TOPICS.contains(&&*topic.name);
        for (number, known) in topic.partitions() {
            if has_coordinators || covers(image, topic, number) {
                let leadership = Leadership { broker: known.leading_broker(), epoch: known.leader_epoch };
                leaders.insert(PartitionId::new(topic.id, number), leadership);
            }
        }
    }
    leaders
}

/// Leaves only the [`leaders`] that are still current. Returns the partitions that are new, or have another leader.
pub fn keep_unchanged(
    asked: &mut BTreeMap<PartitionId, Leadership>,
    current: &BTreeMap<PartitionId, Leadership>,
) -> Vec<PartitionId> {
    asked.retain(|id, leadership| current.get(id).copied() == Some(*leadership));
    current.keys().copied().filter(|id| !asked.contains_key(id)).collect()
}

/// Returns how long a copy keeps records for the newest point, if no further point has its partition.
pub fn wait_max_ms(interval_ms: i64) -> i64 {
    interval_ms.saturating_mul(2).saturating_add(PATIENCE_MS + MARGIN_MS)
}

/// Whether the rounds are overdue. A healthy cluster's point is at most two intervals old.
pub fn is_late(age_ms: i64, interval_ms: i64) -> bool {
    age_ms > interval_ms.saturating_mul(2).max(PATIENCE_MS)
}

/// Returns the epochs for a cut. They identify the records from `objects_end` on, and the last record.
///
/// The leader's own epoch is always among them, because its tail backup can continue beyond the cut.
pub fn epochs_of_cut(mut epochs: Vec<TierEpoch>, objects_end: i64, end: i64, leader_epoch: i32) -> Vec<TierEpoch> {
    // Of the epochs that begin below the offset, only the last one stays.
    let begun = epochs.partition_point(|it| it.start_offset < objects_end.min(end));
    epochs.drain(..begun.saturating_sub(1));

    if epochs.last().is_none_or(|last| last.epoch < leader_epoch) {
        epochs.push(TierEpoch { epoch: leader_epoch, start_offset: end });
    }
    epochs
}

/// What a leader knows about the cuts that its copy can serve.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopyLimits {
    /// The log can have deleted records below this offset before the store had them.
    pub intact_start: i64,
    /// In a full copy, records up to this offset can have displaced earlier ones.
    pub compacted_end: i64,
    /// Whether the tail backups have left a history to the uploads, which have not stored it yet.
    pub lacks_history: bool,
}

/// Whether the store has the records of a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutState {
    /// It has them.
    Stored,
    /// The tail backups have not reached the end yet.
    Waiting,
    /// The first upload of a tiered partition is unfinished, so the point omits it.
    Skipped,
    /// It will never have them.
    Lost,
}

impl CopyLimits {
    /// `stored_end` is the end of the leader's last complete round of tail backups.
    pub fn state_of(self, cut: &TierCut, stored_end: Option<i64>) -> CutState {
        if cut.start_offset >= cut.end_offset {
            return CutState::Stored;
        }
        if self.lacks_history {
            return CutState::Skipped;
        }
        if cut.start_offset < self.intact_start || cut.end_offset < self.compacted_end {
            return CutState::Lost;
        }

        if stored_end >= Some(cut.end_offset) { CutState::Stored } else { CutState::Waiting }
    }
}

/// Builds a point without its time. `parts` has the answers of the leaders in `image`, and `previous` is the newest
/// point in the store. A partition without an answer counts as stuck.
pub fn assemble(image: &Image, parts: BTreeMap<PartitionId, TierPointPart>, previous: &TierPoint) -> TierPoint {
    let stuck = leaders(image).into_keys().filter(|id| !parts.contains_key(id));
    let topics = image.topics.iter().map(|it| TierPointTopic {
        topic_id: it.id,
        name: it.name.to_string(),
        partition_count: it.partition_count() as i32,
    });
    let committing = BTreeSet::from_iter(parts.values().flat_map(|it| &it.committing_producers).copied());
    let mut point = TierPoint {
        topics: topics.collect(),
        stuck: stuck.map(|PartitionId { topic_id, partition }| TierPartitionId { topic_id, partition }).collect(),
        committing_producers: committing.iter().copied().collect(),
        ..Default::default()
    };

    let mut offsets = Offsets::default();
    let mut share_offsets = Offsets::default();
    // The previous point has the last copy of a stuck coordinator's start offsets. Each answer replaces its own.
    if stuck_in(&point, SHARE_GROUP_STATE).next().is_some() {
        share_offsets.add_all(image, previous.share_groups.clone());
    }
    for part in parts.into_values() {
        offsets.add_all(image, part.groups);
        // They are in the order of the log, in which the last commit wins.
        for pending in part.pending_offsets.into_iter().filter(|it| committing.contains(&it.producer_id)) {
            offsets.add_all(image, vec![TierGroup { group_id: pending.group_id, offsets: vec![pending.offset] }]);
        }
        share_offsets.add_all(image, part.share_groups);

        // The log of a coordinator has no copy. It also grows while idle consumers repeat their commits.
        if !part.is_skipped && image.tiers.generation(part.cut.topic_id).is_some() {
            point.cuts.push(part.cut);
        }
    }
    TierPoint { groups: offsets.into_groups(), share_groups: share_offsets.into_groups(), ..point }
}

/// The offsets by group and partition.
#[derive(Default)]
struct Offsets(BTreeMap<String, BTreeMap<PartitionId, TierGroupOffset>>);

impl Offsets {
    /// Gives each offset both the name and the id of its topic. Drops the offsets of deleted topics.
    fn add_all(&mut self, image: &Image, groups: Vec<TierGroup>) {
        for group in groups {
            let known = self.0.entry(group.group_id).or_default();
            for offset in group.offsets {
                let topic = match offset.topic_id {
                    Uuid::ZERO => image.topics.by_name(&offset.topic),
                    id => image.topics.by_id(id),
                };
                let Some(topic) = topic else { continue };
                let named = TierGroupOffset { topic: topic.name.to_string(), topic_id: topic.id, ..offset };
                known.insert(PartitionId::new(topic.id, named.partition), named);
            }
        }
    }

    fn into_groups(self) -> Vec<TierGroup> {
        let groups = self.0.into_iter().filter(|(_, offsets)| !offsets.is_empty());
        groups.map(|(group_id, offsets)| TierGroup { group_id, offsets: offsets.into_values().collect() }).collect()
    }
}

fn stuck_in<'a>(point: &'a TierPoint, topic: &str) -> impl Iterator<Item = i32> + use<'a> {
    let topic_id = point.topics.iter().find(|it| it.name == topic).map(|it| it.topic_id);
    point.stuck.iter().filter(move |it| Some(it.topic_id) == topic_id).map(|it| it.partition)
}

/// Returns the partitions of `__consumer_offsets` whose groups a point lacks.
pub fn stuck_offsets(point: &TierPoint) -> BTreeSet<i32> {
    stuck_in(point, CONSUMER_OFFSETS).collect()
}

/// Returns the names of the internal partitions that a point lacks: those of the coordinators, and of the schemas.
pub fn stuck_internal_partitions(point: &TierPoint) -> Vec<String> {
    let names = |topic: &'static str| stuck_in(point, topic).map(move |number| format!("{topic}-{number}"));
    COORDINATOR_TOPICS.into_iter().chain(["_schemas"]).flat_map(names).collect()
}

/// Returns a partition that keeps a restore from reaching the moment of a new point.
pub fn first_omitted(image: &Image, point: &TierPoint) -> Option<PartitionId> {
    if let Some(stuck) = point.stuck.first() {
        return Some(PartitionId::new(stuck.topic_id, stuck.partition));
    }

    let copied = image.topics.iter().filter(|it| image.tiers.generation(it.id).is_some());
    let mut partitions =
        copied.flat_map(|topic| topic.partitions().map(move |(number, _)| PartitionId::new(topic.id, number)));
    partitions.find(|id| cut_of(point, *id).is_none())
}

/// Returns `None` if the point omits the partition. A partition that is younger than the point was empty.
pub fn cut_of(point: &TierPoint, PartitionId { topic_id, partition }: PartitionId) -> Option<TierCut> {
    // The cuts are in order, because `assemble` takes them from a sorted map.
    if let Ok(index) = point.cuts.binary_search_by_key(&(topic_id, partition), |it| (it.topic_id, it.partition)) {
        return Some(point.cuts[index].clone());
    }

    let existed = point.topics.iter().any(|it| it.topic_id == topic_id && partition < it.partition_count);
    if existed {
        return None;
    }
    Some(TierCut { topic_id, partition, ..Default::default() })
}

/// Whether the store still has a partition as it was at a cut.
///
/// Only the objects and the tail backups count. They stay for a point although the log has a higher start.
pub fn can_return(plan: &Plan, cut: &TierCut) -> bool {
    if cut.start_offset < 0 || cut.start_offset > cut.end_offset {
        return false;
    }
    // An empty partition needs nothing from the store.
    if cut.start_offset == cut.end_offset {
        return true;
    }

    let manifest = &plan.manifest;
    let objects = objects_from(manifest, cut.start_offset);
    let lacks_start = objects.first().is_some_and(|first| first.base_offset > cut.start_offset);
    // In a later full copy, a record beyond the cut can have displaced the value that its key had at the cut.
    let is_compacted_beyond = cut.end_offset < manifest.compacted_end;
    if lacks_start || is_compacted_beyond {
        return false;
    }

    let objects_end = end_of(manifest).max(cut.start_offset);
    if objects_end >= cut.end_offset {
        // After an unclean election, the objects can have other records at these offsets.
        let stored = epoch_before(&manifest.epochs, cut.end_offset);
        let wanted = epoch_before(&cut.epochs, cut.end_offset);
        let is_unknown = stored < 0 || wanted < 0;
        return stored == wanted || is_unknown;
    }

    // The tail backups must lead from the objects to the cut without a gap, and belong to the log that was cut.
    let last_epoch = if objects.is_empty() { -1 } else { epoch_before(&manifest.epochs, objects_end) };
    let tail_backups = chain(&plan.tail_backups, objects_end, last_epoch, &cut.epochs);
    tail_backups.last().is_some_and(|last| last.end_offset >= cut.end_offset)
}

/// Limits a plan to a cut to which it [can return](can_return).
///
/// Moves the objects beyond the last stable offset into the result. A restore must read them batch by batch, because
/// their indexes know the outcomes of transactions that were open at the cut.
pub fn narrow(plan: &mut Plan, cut: &TierCut) -> Vec<TierObject> {
    let has_records = cut.start_offset < cut.end_offset;
    let needs_tail_backups = has_records && end_of(&plan.manifest) < cut.end_offset;
    plan.tail_backups.retain(|it| needs_tail_backups && it.base_offset < cut.end_offset);

    // These epochs choose among the tail backups of several leaders.
    plan.newest_tail_backup.epochs.clone_from(&cut.epochs);
    plan.stored_end = cut.end_offset;
    plan.manifest.log_start_offset = cut.start_offset;

    let objects = &mut plan.manifest.objects;
    objects.retain(|it| has_records && it.end_offset > cut.start_offset && it.base_offset < cut.end_offset);

    let stable_count = objects.partition_point(|it| it.end_offset <= cut.stable_offset.min(cut.end_offset));
    objects.split_off(stable_count)
}
