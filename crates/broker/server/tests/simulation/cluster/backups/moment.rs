//! Runs the code of `yeoul backup restore` on a past state of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin::restore::{OfflineRestore, Options};
use bytes::Bytes;
use host::Host;
use host::sim::SeededRandom;
use metadata::{Image, Topic};
use protocol::Uuid;
use protocol::messages::{RestoredPartition, TierGroup, TierManifest, TierPoint};
use tier::backup::{BackupName, Subject};
use tier::{Folder, ManifestName};

use super::super::absence::KEYS_TOPIC;
use super::super::bucket::Bucket;
use super::super::clients::Clients;
use super::super::puts::SHOP_TOPIC;
use super::super::stored::StoredLog;
use super::super::unclean::UNCLEAN_TOPIC;
use super::points::EVENTS_TOPIC;
use crate::clients::TOPIC;
use crate::support::CLUSTER_ID;
use crate::world::{STARTED_MS, now_ms};

/// The state that remains if the cluster loses all its disks now.
pub struct Moment {
    pub time_ms: i64,
    pub objects: BTreeMap<String, Bytes>,
    /// The erasures that are complete.
    pub receipts: Vec<Uuid>,
    pub expired_below_ms: i64,
    pub uploading_topics: BTreeSet<Arc<str>>,
    pub has_outdated_leader: bool,
}

/// Where the restored records end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    /// At the newest point, as without a flag.
    Point,
    /// As with `--newest`.
    Newest,
}

/// The result of a restore.
#[derive(Default)]
pub struct Restored {
    pub image: Image,
    /// The partitions of the checked topics. A restore refuses a topic whose first copy is unfinished.
    pub copies: Vec<PartitionCopy>,
    pub point: Option<TierPoint>,
    /// For [`Target::Newest`], the offsets in the coordinators' own backups.
    pub groups: Vec<TierGroup>,
    /// The subjects that have a schema.
    pub subjects: BTreeSet<String>,
}

/// A partition as a restore returns it.
pub struct PartitionCopy {
    pub topic: &'static str,
    pub topic_id: Uuid,
    pub number: i32,
    pub log: StoredLog,
    /// Whether the restore reports that the records end at the point.
    pub is_at_moment: bool,
    /// Where the tail backups begin, or the objects beyond the last stable offset of the point.
    pub objects_end: i64,
    /// Where the markers of the restore begin.
    pub end: i64,
    pub partition: RestoredPartition,
    /// The files for the new store, by name.
    pub files: BTreeMap<String, Bytes>,
}

impl Moment {
    pub fn now(clients: &Clients) -> Moment {
        let requested = clients.erasures.requested.borrow();
        let objects = clients.tiers.bucket.state().objects.clone();
        Moment {
            time_ms: now_ms(),
            objects,
            receipts: requested.iter().filter(|(_, it)| it.confirmed_by.is_some()).map(|(id, _)| *id).collect(),
            expired_below_ms: clients.history.expired_below_ms(),
            uploading_topics: clients.tiers.uploading_topics(),
            has_outdated_leader: clients.has_outdated_leader.get(),
        }
    }

    /// The time as in the log of the simulation.
    pub fn seconds(&self) -> f64 {
        (self.time_ms - STARTED_MS) as f64 / 1000.0
    }

    /// Returns the names of the points, the oldest first.
    pub fn points(&self) -> BTreeSet<BackupName> {
        self.objects.keys().filter_map(|key| BackupName::parse(key)).filter(|it| it.subject == Subject::Point).collect()
    }

    /// Keeps the newest records.
    pub fn restore(&self) -> Restored {
        self.restore_to(Target::Newest)
    }

    /// Takes no simulated time. Fails at any damage, because no fault damages the store.
    pub fn restore_to(&self, target: Target) -> Restored {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
        runtime.block_on(self.read(target))
    }

    /// A cluster that has returned from a snapshot has several backups. The operator chooses the newest.
    fn backup_id(&self) -> Option<&str> {
        let backups = self.objects.keys().filter_map(|key| Some((BackupName::parse(key)?, key)));
        let (_, key) = backups.filter(|(name, _)| name.subject == Subject::Metadata).max()?;
        key.rsplit('/').nth(1)
    }

    async fn read(&self, target: Target) -> Restored {
        let Some(id) = self.backup_id() else { return Restored::default() };
        let title = format!("a restore at {}", self.seconds());
        let bucket = Bucket::default();
        bucket.state().objects = self.objects.clone();
        let host = Host { random: Arc::new(SeededRandom::new(0)), ..Host::real() };
        let options = Options {
            from: Some("s3://simulated".to_owned()),
            backup: Some(id.to_string()),
            newest: target == Target::Newest,
            ..Options::default()
        };
        let restore = OfflineRestore::open(&host, bucket.operator(), &options).await.expect(&title);
        let image = restore.image().clone();

        let (groups, damage) = match target {
            Target::Point => restore.offsets().await.expect(&title),
            Target::Newest => restore.groups().await.expect(&title),
        };
        assert!(damage.is_empty(), "{title} finds {damage:?}");
        let (schemas, damage) = restore.schemas().await.expect(&title);
        assert!(damage.is_empty(), "{title} finds {damage:?}");
        let subjects = schemas.iter().flat_map(|it| &it.records).filter_map(|it| subject_of(&it.key)).collect();

        let mut copies = Vec::new();
        for name in [TOPIC, KEYS_TOPIC, UNCLEAN_TOPIC, EVENTS_TOPIC, SHOP_TOPIC] {
            let topic = image.topics.by_name(name).filter(|it| image.tiers.generation(it.id).is_some());
            let Some(topic) = topic else { continue };
            let mut partitions = Vec::new();
            for (number, _) in topic.partitions() {
                partitions.extend(self.copy(&restore, name, topic, number).await);
            }
            if partitions.len() == topic.partitions().count() {
                copies.extend(partitions);
            }
        }
        assert!(bucket.state().objects == self.objects, "{title} changes its source");
        Restored { image, copies, point: restore.point().cloned(), groups, subjects }
    }

    /// Returns `None` if the first copy is unfinished.
    async fn copy(
        &self,
        restore: &OfflineRestore<'_>,
        name: &'static str,
        topic: &Topic,
        number: i32,
    ) -> Option<PartitionCopy> {
        let title = format!("{name}-{number} after a restore at {}", self.seconds());
        let bucket = Bucket::default();
        let store = bucket.operator();
        let folder = Folder::new(CLUSTER_ID, topic.id, 0, number);
        let (partition, end, is_at_moment, damage) =
            restore.copy(topic, number, (&*store, folder.clone())).await.expect(&title);
        assert!(damage.iter().all(|it| it.starts_with("the first copy is unfinished")), "{title}: {damage:?}");
        if !damage.is_empty() {
            return None;
        }

        let stored = std::mem::take(&mut bucket.state().objects);
        let pointer = &partition.pointer;
        let manifest: TierManifest = tier::unseal(stored[&folder.key(&pointer.manifest)].clone()).expect(&title);
        let batches = Vec::from_iter(manifest.objects.iter().map(|it| &stored[&folder.log_key(it)][..])).concat();
        let log = StoredLog::new(title, pointer.start, &batches.into()).expect("the batches are intact");

        // Only the object with the tail backups is named after the new manifest.
        let manifest_name = ManifestName::parse(&pointer.manifest).expect("the name is valid");
        let tail = manifest.objects.last().filter(|it| it.name == manifest_name.object(it.base_offset).to_string());
        let objects_end = tail.map_or(end, |it| it.base_offset);
        let files = stored.into_iter().filter_map(|(key, it)| Some((folder.file(&key)?.to_owned(), it))).collect();
        Some(PartitionCopy {
            topic: name,
            topic_id: topic.id,
            number,
            log,
            is_at_moment,
            objects_end,
            end,
            partition,
            files,
        })
    }
}

fn subject_of(key: &[u8]) -> Option<String> {
    let key = serde_json::from_slice::<serde_json::Value>(key).ok().filter(|it| it["keytype"] == "SCHEMA")?;
    key["subject"].as_str().map(str::to_owned)
}
