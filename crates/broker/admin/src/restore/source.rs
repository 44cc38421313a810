//! The backups of the lost cluster's metadata, groups and schemas, and its newest point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Origin;
use config::keys::topic::{
    FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS, RETENTION_BYTES, RETENTION_MS,
    YEOUL_BACKUP_ENABLE, YEOUL_GET_ENABLE, YEOUL_GROWTH_ENDS, YEOUL_RESTORE_ORIGINS,
};
use metadata::{ConfigResource, Image, Topic};
use protocol::Uuid;
use protocol::messages::{
    ErasureRecord, KeptTopic, RestoreTierRequest, RestoredPartition, RestoredSetting, TierGroup, TierGroupOffset,
    TierGroups, TierMetadata, TierPoint, TierPointer, TierSchemaRecord, TierSchemas,
};
use protocol::records::{UNSEEN, key_hash};
use registry::backup::Compacted;
use store::{Store, StoreError};
use tier::Folder;
use tier::backup::{self, BackupName, Subject};
use tier::restore::LEADER_EPOCH_STEP;

use super::objects::{Fault, load, unless_damaged};
use super::report::{PartitionEnd, time};
use super::{Failure, Options, access_failure};
use crate::is_internal;
use crate::units::counted;

pub(super) struct Source {
    pub(super) store: Arc<dyn Store>,
    pub(super) cluster_id: String,
    /// The lost cluster's tier id.
    pub(super) id: Uuid,
    pub(super) backup: TierMetadata,
    pub(super) image: Image,
    /// The newest intact point. `None` without one, and for a deleted topic.
    pub(super) point: Option<(BackupName, TierPoint)>,
    /// The id that the only topic had before its deletion. `None` for a lost cluster.
    pub(super) former_topic_id: Option<Uuid>,
    /// The newer backups of the metadata, and the newer points, that are unusable.
    pub(super) damage: Vec<String>,
}

/// One of the folders with the records of a partition.
pub(super) struct StoredCopy {
    pub(super) generation: i64,
    pub(super) is_backup: bool,
    /// The folder can have newer records.
    pub(super) pointer: TierPointer,
}

/// The schemas to restore.
#[derive(Default)]
pub(super) struct StoredSchemas {
    /// `None` without an intact backup.
    pub(super) backup: Option<TierSchemas>,
    /// Whether the backup includes the point's copy.
    pub(super) has_moment: bool,
    pub(super) damage: Vec<String>,
}

impl Source {
    /// Never guesses between several backups: the newest one can be that of a rehearsal. `own_id` is the new cluster's.
    pub(super) async fn find(
        store: Arc<dyn Store>,
        options: &Options,
        own_id: Option<Uuid>,
    ) -> Result<Source, Failure> {
        let from = options.from.as_deref().unwrap_or_default();
        let folders = store.folders("").await.map_err(|error| access_failure(from, &error))?;

        let mut found = Vec::new();
        // Only root can read this folder of a mounted disk.
        for cluster_id in folders.into_iter().filter(|name| name != "lost+found") {
            let mut ids = store.folders(&format!("{cluster_id}/backup")).await?;
            ids.retain(|id| options.backup.as_ref().is_none_or(|wanted| [id, &cluster_id].contains(&wanted)));
            for id in ids.iter().filter_map(|id| id.parse().ok()).filter(|id| Some(*id) != own_id) {
                found.extend(Source::load(&store, &cluster_id, id, options.accept_loss).await?);
            }
        }

        let url = store::printable(from);
        if found.len() > 1 {
            found.sort_by_key(|it| it.backup.time_ms);
            let choices: String = found.iter().map(Source::choice).collect();
            return Err(Failure::Refused(format!("{url} has the backups of several clusters. Choose one:{choices}")));
        }

        let which = options.backup.as_ref().map(|id| format!(" `{id}`")).unwrap_or_default();
        let whose = if own_id.is_some_and(|id| !id.is_zero()) { " of another cluster" } else { "" };
        found.pop().ok_or_else(|| {
            Failure::Refused(format!(
                "{url} has no backup{which}{whose}. --from takes the `rsm.config.url` of a cluster that had the backup on, or a tiered topic"
            ))
        })
    }

    /// Reads the newest backup of the metadata, and the newest intact point. Returns `None` without a backup.
    pub(super) async fn load(
        store: &Arc<dyn Store>,
        cluster_id: &str,
        id: Uuid,
        accepts_loss: bool,
    ) -> Result<Option<Source>, Failure> {
        let prefix = backup::prefix(cluster_id, id);
        let mut damage = Vec::new();

        // One listing serves both, so that the point of a running source has no topic that the metadata lacks.
        let names = newest_first(&**store, &prefix).await?;
        for name in names.iter().filter(|it| it.subject == Subject::Metadata) {
            let key = format!("{prefix}/{name}");
            if let Some(backup) = unless_damaged::<TierMetadata>(load(&**store, &key).await, &mut damage)? {
                let image = backup::image_of(&backup).map_err(|error| Fault::damage(&key, error))?;
                // An older version continues the backup, and leaves the last points as they are.
                let point = if backup.takes_points {
                    newest_point(&**store, &prefix, &names, &mut damage).await?
                } else {
                    None
                };
                return Ok(Some(Source {
                    store: Arc::clone(store),
                    cluster_id: cluster_id.to_owned(),
                    id,
                    backup,
                    image,
                    point,
                    former_topic_id: None,
                    damage,
                }));
            } else if !accepts_loss {
                damage.push(
                    "With --accept-data-loss, the restore tries the previous backup, which can lack topics and erasures"
                        .to_owned(),
                );
                break;
            }
        }
        if damage.is_empty() { Ok(None) } else { Err(Failure::Refused(damage.join(". "))) }
    }

    /// Returns the id in the topic's folder and erasures.
    pub(super) fn stored_id(&self, topic: &Topic) -> Uuid {
        self.former_topic_id.unwrap_or(topic.id)
    }

    /// Returns the copy to which the partition's leader has uploaded last.
    pub(super) fn current_copy(&self, topic: &Topic, partition: i32) -> StoredCopy {
        let tiers = &self.image.tiers;
        StoredCopy {
            generation: tiers.generation(topic.id).unwrap_or_default(),
            is_backup: tiers.is_backed_up(topic.id),
            pointer: tiers.pointer(topic.id, partition).cloned().unwrap_or_default(),
        }
    }

    /// Returns the earlier copies of the same log, except those from which erased records could return.
    pub(super) fn kept_copies(&self, topic: &Topic, partition: i32) -> Vec<StoredCopy> {
        let mut copies = Vec::new();
        for (deletion, kept) in self.image.tiers.restorable().filter(|(it, _)| it.topic_id == topic.id) {
            if let Some(RestoredPartition { pointer, .. }) = kept.partitions.get(partition as usize)
                && !self.erasures(topic).any(|it| misses_spellings(&it, kept))
            {
                let generation = deletion.generation;
                copies.push(StoredCopy { generation, is_backup: kept.is_backup, pointer: pointer.clone() });
            }
        }
        copies
    }

    /// Returns the kept copies that a restore leaves behind. The backup of a topic that has moved into its tier is none
    /// of them, because its records return with the topic.
    pub(super) fn left_copies(&self) -> impl Iterator<Item = &KeptTopic> {
        let tiers = &self.image.tiers;
        let returns = move |topic: &Topic, kept: &KeptTopic| {
            let is_tiered = tiers.generation(topic.id).is_some() && !tiers.is_backed_up(topic.id);
            kept.is_backup && is_tiered && !self.erasures(topic).any(|it| misses_spellings(&it, kept))
        };
        tiers.restorable().filter_map(move |(deletion, kept)| match self.image.topics.by_id(deletion.topic_id) {
            Some(topic) if returns(topic, kept) => None,
            _ => Some(kept),
        })
    }

    fn choice(&self) -> String {
        let topics = counted(self.topics().count(), "topic");
        let time = time(self.backup.time_ms);
        format!("\n  --backup {}  cluster {}, {topics}, last written {time}", self.id, self.cluster_id)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.image.topics.iter().map(AsRef::as_ref).filter(|topic| !is_internal(&topic.name))
    }

    /// Returns the names of the backups, newest first. Fails without any.
    pub(super) async fn backups(&self) -> Result<Vec<BackupName>, Fault> {
        let names = newest_first(&*self.store, &backup::prefix(&self.cluster_id, self.id)).await?;
        if names.is_empty() { Err(vanished()) } else { Ok(names) }
    }

    /// Fails without the folder of the backups. It does not list that folder, which can have a receipt for each topic.
    pub(super) async fn check_presence(&self) -> Result<(), Fault> {
        let ids = self.store.folders(&format!("{}/backup", self.cluster_id)).await?;
        if ids.contains(&self.id.to_string()) { Ok(()) } else { Err(vanished()) }
    }

    pub(super) fn point(&self) -> Option<&TierPoint> {
        self.point.as_ref().map(|(_, point)| point)
    }

    /// Returns the groups to restore, and the damage. The coordinators' own backups have those that a point lacks.
    pub(super) async fn offsets(&self) -> Result<(Vec<TierGroup>, Vec<String>), Fault> {
        let Some(point) = self.point() else { return self.groups().await };
        let stuck = tier::point::stuck_offsets(point);
        let (mut groups, damage) = self.groups_of(|number| stuck.contains(&number)).await?;
        groups.extend(point.groups.iter().cloned());
        Ok((groups, damage))
    }

    /// Returns the groups of the newest intact backups, and the damage.
    pub(super) async fn groups(&self) -> Result<(Vec<TierGroup>, Vec<String>), Fault> {
        self.groups_of(|_| true).await
    }

    /// `is_wanted` selects the partitions of `__consumer_offsets`.
    async fn groups_of(&self, is_wanted: impl Fn(i32) -> bool) -> Result<(Vec<TierGroup>, Vec<String>), Fault> {
        let prefix = backup::prefix(&self.cluster_id, self.id);
        let mut groups = Vec::new();
        let mut damage = Vec::new();
        let mut done = Subject::Metadata;
        for name in self.backups().await? {
            if matches!(name.subject, Subject::Groups(number) if is_wanted(number))
                && name.subject != done
                && let Some(backup) =
                    unless_damaged::<TierGroups>(load(&*self.store, &format!("{prefix}/{name}")).await, &mut damage)?
            {
                groups.extend(backup.groups);
                done = name.subject;
            }
        }
        Ok((groups, damage))
    }

    /// Returns the offsets in a deleted topic, with its new name and id. A `folder` of its copy has those that the
    /// `backed_up` groups have lost. Read the backup first: the offsets move from there, so this order misses none.
    pub(super) async fn kept_groups(
        &self,
        topic: &Topic,
        mut backed_up: Vec<TierGroup>,
        folder: fn(&str, Uuid, i64) -> Folder,
        damage: &mut Vec<String>,
    ) -> Result<Vec<TierGroup>, Fault> {
        let old_id = self.stored_id(topic);
        let generation = self.image.tiers.generation(topic.id).unwrap_or_default();
        backed_up.extend(self.groups_in(&folder(&self.cluster_id, old_id, generation), damage).await?);

        // The start offsets of a share group come from several coordinators. For each partition, the last one counts.
        let mut by_id = BTreeMap::<String, BTreeMap<i32, TierGroupOffset>>::new();
        for group in backed_up {
            let offsets = by_id.entry(group.group_id).or_default();
            for old in group.offsets.into_iter().filter(|it| it.topic_id == old_id) {
                offsets.insert(
                    old.partition,
                    TierGroupOffset { topic: topic.name.to_string(), topic_id: topic.id, ..old },
                );
            }
        }
        let groups = by_id.into_iter();
        Ok(groups.map(|(group_id, offsets)| TierGroup { group_id, offsets: offsets.into_values().collect() }).collect())
    }

    async fn groups_in(&self, folder: &Folder, damage: &mut Vec<String>) -> Result<Vec<TierGroup>, Fault> {
        let mut groups = Vec::new();
        for file in self.store.list(folder.as_str()).await?.iter().filter(|it| !it.key.contains('#')) {
            let kept = unless_damaged::<TierGroups>(load(&*self.store, &file.key).await, damage)?;
            groups.extend(kept.unwrap_or_default().groups);
        }
        Ok(groups)
    }

    /// Returns the share groups that have start offsets in the point or in any kept copy.
    pub(super) async fn stored_share_groups(&self) -> Result<BTreeSet<String>, Fault> {
        let mut groups = self.point().map(|it| it.share_groups.clone()).unwrap_or_default();
        for (deletion, _) in self.image.tiers.restorable() {
            let folder = Folder::of_kept_start_offsets(&self.cluster_id, deletion.topic_id, deletion.generation);
            // The restore of that copy reports the damage.
            groups.extend(self.groups_in(&folder, &mut Vec::new()).await?);
        }
        Ok(groups.into_iter().map(|it| it.group_id).collect())
    }

    /// Returns the newest intact backup of the schemas, with those of the moment.
    pub(super) async fn schemas(&self) -> Result<StoredSchemas, Fault> {
        let names = self.backups().await?;
        let mut damage = Vec::new();
        let newest = names.iter().filter(|it| it.subject == Subject::Schemas);
        let Some(mut backup) = self.first_intact(newest, &mut damage).await? else {
            return Ok(StoredSchemas { damage, ..Default::default() });
        };

        let of_point = self.first_intact(self.name_of_point_schemas(&names).into_iter(), &mut damage).await?;
        let mut has_moment = false;
        match of_point.filter(|it| it.topic_id == backup.topic_id) {
            Some(of_point) if backup::is_erased_since(&self.image, &of_point) => {
                damage.extend(self.lost_schemas(of_point, &backup));
            }
            Some(of_point) => {
                let union = compacted(of_point.records).with_later(&compacted(backup.records));
                backup.records = union.records().map(|(key, value)| TierSchemaRecord { key, value }).collect();
                has_moment = true;
            }
            None => {}
        }
        Ok(StoredSchemas { backup: Some(backup), has_moment, damage })
    }

    /// Names the schemas that only the `rejected` copy has, except the erased ones.
    fn lost_schemas(&self, mut rejected: TierSchemas, newest: &TierSchemas) -> Option<String> {
        let erasures = self.image.erasures.iter().map(|it| &it.request);
        let later = erasures.filter(|it| it.topic_id == rejected.topic_id && it.time_ms >= rejected.time_ms);
        let erased_keys = BTreeSet::from_iter(later.flat_map(|it| &it.entries).map(|it| it.key_hash));
        rejected.records.retain(|it| !erased_keys.contains(&key_hash(rejected.topic_id, &it.key)));

        let lost = compacted(rejected.records).ids_missing_in(&compacted(newest.records.clone()));
        (!lost.is_empty()).then(|| {
            format!(
                "the schemas with the ids {lost:?}: they were deleted after the moment, and their last copy is older \
                 than an erasure in `{}`. Records that use them are unreadable. Repeat the command with \
                 --accept-data-loss, and then import these schemas with their old ids",
                registry::TOPIC
            )
        })
    }

    /// The `names` are those of [`Source::backups`].
    fn name_of_point_schemas<'a>(&self, names: &'a [BackupName]) -> Option<&'a BackupName> {
        let (point, _) = self.point.as_ref()?;
        names.iter().find(|it| it.subject == Subject::PointSchemas && it.offset <= point.offset)
    }

    async fn first_intact(
        &self,
        names: impl Iterator<Item = &BackupName>,
        damage: &mut Vec<String>,
    ) -> Result<Option<TierSchemas>, Fault> {
        let prefix = backup::prefix(&self.cluster_id, self.id);
        for name in names {
            if let Some(backup) = unless_damaged(load(&*self.store, &format!("{prefix}/{name}")).await, damage)? {
                return Ok(Some(backup));
            }
        }
        Ok(None)
    }

    /// Whether the backup of the schemas has the topic's records.
    pub(super) fn is_registry(&self, topic: &Topic) -> bool {
        &*topic.name == registry::TOPIC
            && topic.partition_count() == 1
            && self.image.tiers.generation(topic.id).is_none()
    }

    /// Returns the erasures of a topic with a copy. Any other topic starts again at offset 0, so its erasures name
    /// nothing.
    pub(super) fn erasures(&self, topic: &Topic) -> impl Iterator<Item = ErasureRecord> {
        let is_tiered = self.image.tiers.generation(topic.id).is_some();
        let erasures = self.image.erasures.iter().filter(move |it| is_tiered && it.request.topic_id == topic.id);
        erasures.map(|it| ErasureRecord::clone(&it.request))
    }

    /// Returns the request that would create a topic without records.
    pub(super) fn request(&self, topic: &Topic) -> RestoreTierRequest {
        let epochs = topic.partitions().map(|(_, it)| it.leader_epoch.saturating_add(LEADER_EPOCH_STEP));
        let replicas = topic.partitions().map(|(_, it)| it.target_replicas().len()).max().unwrap_or(1);
        RestoreTierRequest {
            topic_name: topic.name.to_string(),
            topic_id: topic.id,
            replication_factor: replicas.try_into().unwrap_or(i16::MAX),
            settings: self.settings(topic),
            partitions: epochs.map(|leader_epoch| RestoredPartition { leader_epoch, ..Default::default() }).collect(),
            ..Default::default()
        }
    }

    /// The inherited settings come first, so that the topic's own replace them. The throttles name former brokers.
    fn settings(&self, topic: &Topic) -> Vec<RestoredSetting> {
        let throttles = [LEADER_REPLICATION_THROTTLED_REPLICAS.name, FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name];
        let resource = ConfigResource::topic(&*topic.name);
        let own = self.image.configs.of(&resource).filter(|(name, _)| !throttles.contains(name));
        let own =
            own.map(|(name, value)| RestoredSetting { name: name.into(), value: value.into(), is_inherited: false });

        // An untiered topic is restored without its copies.
        let mut sources = Vec::new();
        if self.image.tiers.generation(topic.id).is_some() {
            let copy = ConfigResource::copy(topic.id);
            for (source, kind) in self.image.configs.of(&copy) {
                sources.push(RestoredSetting {
                    name: ConfigResource::RESTORED_COPY_SOURCE.into(),
                    value: source.into(),
                    is_inherited: kind == ConfigResource::INDIRECT_SOURCE,
                });
            }
        }

        let inherited =
            [(RETENTION_MS.name, self.backup.retention_ms), (RETENTION_BYTES.name, self.backup.retention_bytes)];
        // The retention would become the topic's own, and so begin to apply to a topic with lookups.
        let has_lookups = self.image.configs.of_topic(&topic.name).get(YEOUL_GET_ENABLE) == Some(true);
        let inherited = if has_lookups { &[][..] } else { &inherited };
        let inherited = inherited.iter().map(|&(name, value)| RestoredSetting {
            name: name.into(),
            value: value.to_string(),
            is_inherited: true,
        });

        let defaults = ConfigResource::topic(backup::DEFAULTS_TOPIC);
        let compaction = self.image.configs.of(&defaults).map(|(name, value)| RestoredSetting {
            name: name.into(),
            value: value.into(),
            is_inherited: true,
        });

        // Without the backup, the replicas would not load the copy.
        let backup =
            RestoredSetting { name: YEOUL_BACKUP_ENABLE.name.into(), value: "true".into(), is_inherited: true };
        let backup = self.image.tiers.is_backed_up(topic.id).then_some(backup);

        inherited.chain(compaction).chain(backup).chain(own).chain(sources).chain(self.origins(topic)).collect()
    }

    /// Returns the setting that adds this source to a topic's origins. `None` for a topic without a copy.
    fn origins(&self, topic: &Topic) -> Option<RestoredSetting> {
        self.image.tiers.generation(topic.id)?;
        let earlier = self.image.configs.of_topic(&topic.name).text(YEOUL_RESTORE_ORIGINS).unwrap_or_default();
        let value = Origin { backup_id: self.id, topic_id: self.stored_id(topic) }.appended_to(earlier);
        Some(RestoredSetting { name: YEOUL_RESTORE_ORIGINS.name.into(), value, is_inherited: false })
    }
}

/// A bare mount point must not pass for a loss.
fn vanished() -> Fault {
    Fault::Store(StoreError::Failed("the backup has vanished, as if its volume was unmounted".into()))
}

pub(super) fn compacted(records: Vec<TierSchemaRecord>) -> Compacted {
    Compacted::of(records.into_iter().map(|it| (it.key, it.value)))
}

/// Whether an erasure has covered a key in offsets that its search could not read, after the copy was made.
/// The copy can still have those records, also with spellings of the key that the search has never seen.
pub(super) fn misses_spellings(erasure: &ErasureRecord, copy: &KeptTopic) -> bool {
    erasure.time_ms >= copy.deleted_ms && erasure.entries.iter().any(|it| it.timestamp == UNSEEN)
}

async fn newest_first(store: &dyn Store, prefix: &str) -> Result<Vec<BackupName>, Fault> {
    let mut names: Vec<_> = store.files(prefix).await?.iter().filter_map(|it| BackupName::parse(&it.key)).collect();
    names.sort_by(|a, b| b.cmp(a));
    Ok(names)
}

/// Skips damaged points. The `names` are in the order of [`newest_first`].
async fn newest_point(
    store: &dyn Store,
    prefix: &str,
    names: &[BackupName],
    damage: &mut Vec<String>,
) -> Result<Option<(BackupName, TierPoint)>, Fault> {
    for name in names.iter().filter(|it| it.subject == Subject::Point) {
        if let Some(point) = unless_damaged(load(store, &format!("{prefix}/{name}")).await, damage)? {
            return Ok(Some((*name, point)));
        }
    }
    Ok(None)
}

/// Limits `yeoul.growth.ends` to the restored ends.
/// Otherwise a group would wait for lost records before it reads the added partitions.
pub(super) fn limit_growth(mut settings: Vec<RestoredSetting>, ends: &[PartitionEnd]) -> Vec<RestoredSetting> {
    let limit = |element: &str| {
        let (parent, end) = element.trim().rsplit_once(':')?;
        let restored = ends.get(parent.split_once(':')?.1.parse::<usize>().ok()?).map_or(0, |it| it.end_offset);
        Some(format!("{parent}:{}", restored.min(end.parse().ok()?)))
    };
    for setting in settings.iter_mut().filter(|it| it.name == YEOUL_GROWTH_ENDS.name) {
        setting.value = setting.value.split(',').filter_map(limit).collect::<Vec<_>>().join(",");
    }
    settings
}
